/* See row_part.h. A part is one frame, or some pieces of an uncompressed row; the first also
 * has the row's front, and the last its back. Every record is verified before it is used, and the
 * checksum of a decompressed value before its last part is given. */
#include "backend/row_part.h"

#include <zstd.h>

#include "backend/row_lz4.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"

static int damaged(struct row_cursor *c, const char *why)
{
    struct errmsg em;
    int rc = row_damaged(TABLE_KEY, (struct record){c->row.key, c->row.value.bytes}, why, &em);
    c->source->damaged(c->arg, em.text);
    return rc;
}

/* --- the stored bytes ------------------------------------------------------------------------- */

static int source_failed(struct row_cursor *c, int rc)
{
    return rc == E_NOTFOUND ? damaged(c, "a part of the row is missing") : rc;
}

/* Moves to the piece that has byte `at` of the body, which starts at `*start`. A compaction may
 * split a row again, so all that is known is that it starts less than a page earlier. */
static int find_piece(struct row_cursor *c, size_t at, struct record *rec, size_t *start)
{
    uint8_t name[ROW_PIECE_KEY_BYTES];
    const size_t from = ROW_HEAD_BYTES + (at > ROW_PAGE_ROOM ? at - ROW_PAGE_ROOM : 0);
    int rc = c->source->seek(c->arg, row_piece_key(c->reader.key, (uint32_t)from, name), rec);
    for (size_t i = 0; rc == 0 && i <= ROW_PAGE_ROOM && rec->key.len == sizeof name; i++) {
        *start = endian_load_be32(rec->key.data + ROW_REVISION_BYTES + 1) - ROW_HEAD_BYTES;
        if (*start > at) break;
        if (*start + rec->bytes.len > at + ROW_TRAILER_BYTES) return 0;
        rc = c->source->next(c->arg, rec);
    }
    return rc < 0 ? rc : E_NOTFOUND;
}

/* Appends the body from `*at` to the end of a record, and moves `*at` there. `*follows` is true
 * while the source is at the piece before. */
static int append_record(struct row_cursor *c, size_t *at, bool *follows, struct buf *to)
{
    ASSERT(*at < c->reader.head.body_bytes);
    struct bytes payload = c->reader.first_body;
    size_t start = 0;
    if (*at >= payload.len) {
        struct record rec;
        start = *at;
        int rc = *follows ? c->source->next(c->arg, &rec) : find_piece(c, *at, &rec, &start);
        if (rc < 0) return source_failed(c, rc);
        const char *why = row_verify_piece(&c->reader, rec, start, &payload);
        if (why != NULL) return damaged(c, why);
        *follows = true;
    }
    const size_t skipped = *at - start;
    ASSERT(skipped < payload.len);
    *at = start + payload.len;
    return buf_put(to, payload.data + skipped, payload.len - skipped) < 0 ? E_NOMEM : 0;
}

/* --- the middle of a part: these append it to the reader's value, and move `*at` past it ------ */

static int append_plain(struct row_cursor *c, size_t *at)
{
    const size_t from = *at;
    bool follows = false;
    int rc = 0;
    while (rc == 0 && *at < c->reader.head.body_bytes && *at - from < BACKEND_PART_BYTES)
        rc = append_record(c, at, &follows, &c->reader.value);
    return rc;
}

/* Returns the stored length of the frame that `r->frame` begins with, or 0 if it is incomplete. */
static size_t frame_bytes(const struct row_reader *r)
{
    if (r->head.codec == ROW_CODEC_LZ4) return row_lz4_frame_bytes(buf_bytes(&r->frame));
    const size_t n = ZSTD_findFrameCompressedSize(r->frame.data, r->frame.len);
    return ZSTD_isError(n) ? 0 : n;
}

/* Returns what that frame decompresses to, unless it is the row's last. */
static uint64_t content_bytes(const struct row_reader *r)
{
    if (r->head.codec == ROW_CODEC_LZ4) return BACKEND_PART_BYTES;
    return ZSTD_getFrameContentSize(r->frame.data, r->frame.len);
}

/* The value has `left` more bytes before its back. */
static int append_frame(struct row_cursor *c, size_t *at, size_t left)
{
    struct row_reader *r = &c->reader;
    bool follows = false;
    size_t packed = 0;
    size_t end = *at;
    buf_reset(&r->frame);
    do {
        if (end == r->head.body_bytes) return damaged(c, "the value does not decompress");
        int rc = append_record(c, &end, &follows, &r->frame);
        if (rc < 0) return rc;
        packed = frame_bytes(r);
    } while (packed == 0);
    *at += packed;
    const uint64_t len = *at == r->head.body_bytes ? left : content_bytes(r);
    if (len > left) return damaged(c, "the row's lengths disagree");
    if (buf_reserve(&r->value, len + r->head.back_bytes + BACKEND_SLACK_BYTES) < 0) return E_NOMEM;
    int rc = row_decompress(r, bytes_of(r->frame.data, packed), r->value.data + r->value.len, len);
    if (rc == 0) r->value.len += len;
    return rc == E_CORRUPT ? damaged(c, "the value does not decompress") : rc;
}

/* --- parts ------------------------------------------------------------------------------------ */

/* Puts the part that starts at `*mark` into the reader's value, and moves the mark to its end. */
static int read_part(struct row_cursor *c, struct backend_mark *mark)
{
    const struct row_head *h = &c->reader.head;
    const struct bytes brief = c->row.value.bytes;
    const bool packed = h->codec != ROW_CODEC_NONE;
    struct buf *value = &c->reader.value;
    size_t at = mark->stored_at == 0 ? brief.len : mark->stored_at;
    buf_reset(value);
    if (mark->stored_at == 0 && buf_put(value, brief.data, h->front_bytes) < 0) return E_NOMEM;
    ASSERT(mark->value_at + value->len + h->back_bytes <= h->value_bytes);
    const size_t left = h->value_bytes - h->back_bytes - mark->value_at - value->len;
    int rc = packed ? append_frame(c, &at, left) : append_plain(c, &at);
    if (rc < 0) return rc;
    const bool last = at == h->body_bytes;
    if (last && buf_put(value, brief.data + h->front_bytes, h->back_bytes) < 0) return E_NOMEM;
    mark->stored_at = (uint32_t)at;
    mark->value_at += (uint32_t)value->len;
    if (!packed) return 0;
    mark->value_crc = crc32c_update(mark->value_crc, value->data, value->len);
    const bool wrong = mark->value_at == h->value_bytes && mark->value_crc != h->value_crc;
    return wrong ? damaged(c, "the value does not decompress") : 0;
}

/* Gives the front and the first few hundred bytes after it, if those are cheap to get. */
static int glance(struct row_cursor *c, struct backend_part *part)
{
    enum { STORED_BYTES = BACKEND_GLANCE_BYTES + 32 }; /* with the headers of frame and block */
    struct row_reader *r = &c->reader;
    size_t at = c->row.value.bytes.len;
    bool follows = false;
    buf_reset(&r->frame);
    buf_reset(&r->value);
    int rc = buf_reserve(&r->value, (size_t)r->head.front_bytes + STORED_BYTES) < 0 ? E_NOMEM : 0;
    while (rc == 0 && at < r->head.body_bytes && r->frame.len < STORED_BYTES)
        rc = append_record(c, &at, &follows, &r->frame);
    if (rc < 0) return rc;
    if (r->frame.len > STORED_BYTES) r->frame.len = STORED_BYTES;
    (void)buf_put(&r->value, c->row.value.bytes.data, r->head.front_bytes);
    if (r->head.codec == ROW_CODEC_NONE) {
        (void)buf_put_bytes(&r->value, buf_bytes(&r->frame));
    } else {
        /* With space for all of the block, zstd would go on to decode the next one. */
        r->value.len += row_decompress_start(r, buf_bytes(&r->frame), r->value.data + r->value.len,
                                             BACKEND_GLANCE_BYTES - 1);
    }
    *part =
        (struct backend_part){.bytes = buf_bytes(&r->value), .whole_bytes = r->head.value_bytes};
    return 0;
}

int row_part_read(struct row_cursor *c, size_t offset, struct backend_part *part)
{
    const struct backend_brief *row = &c->row.value;
    if (offset >= row->whole_bytes) return damaged(c, "the row's lengths disagree");
    if (row->bytes.len == row->whole_bytes) {
        int rc = backend_part_of(row->bytes, offset, part);
        part->in_place = row->in_place;
        return rc;
    }
    if (part->glance && row->whole_bytes - row->bytes.len > ROW_ONE_BLOCK_BYTES_MAX)
        return glance(c, part);
    ASSERT(part->start.value_at <= offset);
    struct backend_part p = {.whole_bytes = row->whole_bytes, .encoding = c->reader.first_checksum};
    if (part->encoding == p.encoding) p.end = offset < part->end.value_at ? part->start : part->end;
    while (p.end.value_at <= offset) {
        p.start = p.end;
        int rc = read_part(c, &p.end);
        if (rc < 0) return rc;
    }
    p.bytes = bytes_of(c->reader.value.data + (offset - p.start.value_at), p.end.value_at - offset);
    *part = p;
    return 0;
}

int row_part_read_all(struct row_cursor *c, uint8_t *to)
{
    struct row_reader *r = &c->reader;
    const struct bytes brief = c->row.value.bytes;
    struct bytes stored;
    ASSERT(r->want == ROW_WANT_BRIEF && brief.len < c->row.value.whole_bytes);
    if (r->first_body.len == r->head.body_bytes) {
        stored = bytes_of(r->first_body.data + brief.len, r->first_body.len - brief.len);
    } else {
        bool follows = r->body_seen == r->first_body.len;
        const size_t len = r->head.body_bytes - brief.len;
        buf_reset(&r->frame);
        if (len <= ROW_RESERVED_BYTES_MAX) (void)buf_reserve(&r->frame, len);
        for (size_t at = brief.len; at < r->head.body_bytes;) {
            const int rc = append_record(c, &at, &follows, &r->frame);
            if (rc < 0) return rc;
        }
        stored = buf_bytes(&r->frame);
    }
    const int rc = row_expand(r, brief.data, stored, to);
    return rc == E_CORRUPT ? damaged(c, "the value does not decompress") : rc;
}
