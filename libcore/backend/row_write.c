/* Turns a row into records, and chooses where to split it (backend/row.h).
 *
 * Readers accept any split, so the sizes here can change without a new format. A compressed row
 * fills the leaves that it meets, because whole pages would waste much of what was saved. An
 * uncompressed row is split only at whole pages, which a compaction frees as they are. */
#include "backend/row.h"
#include "backend/row_again.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "pb/wire.h"

enum {
    FIELD_VALUE = 5, /* of mvccpb.KeyValue */
    FIELD_LEASE = 6,
    NODE_HEAD_BYTES = 8,
    OFFSET_BYTES = 2,
    INLINE_NODE_BYTES_MAX = ROW_PAGE_ROOM / 2 - OFFSET_BYTES, /* LMDB's me_nodemax */
    PAGE_PAYLOAD_BYTES = ROW_PAGE_ROOM - ROW_TRAILER_BYTES,
    PACKED_PAGE_BYTES_MIN = PAGE_PAYLOAD_BYTES / 16 * 15, /* such a rest gets a page of its own */
    PIECE_BYTES_MIN = 192,                                /* a smaller gap in a leaf stays empty */
    KEPT_BYTES_MAX = 2 * 1024 * 1024,
    PART_COUNT = 4
};

#define VALUE_BYTES_MAX ((size_t)INT32_MAX - ROW_HEAD_BYTES)

void row_writer_init(struct row_writer *w, const struct alloc *alloc, struct backend_encoding e)
{
    *w = (struct row_writer){.encoding = e};
    buf_init(&w->packed, alloc, INT32_MAX);
    buf_init(&w->record, alloc, INT32_MAX);
}

void row_writer_deinit(struct row_writer *w)
{
    row_compress_deinit(w);
    buf_deinit(&w->packed);
    buf_deinit(&w->record);
}

struct bytes row_piece_key(const uint8_t *revision, uint32_t offset,
                           uint8_t out[ROW_PIECE_KEY_BYTES])
{
    ASSERT(offset >= ROW_HEAD_BYTES);
    memcpy(out, revision, ROW_REVISION_BYTES);
    out[ROW_REVISION_BYTES] = ROW_PIECE_MARK;
    endian_store_be32(out + ROW_REVISION_BYTES + 1, offset);
    return bytes_of(out, ROW_PIECE_KEY_BYTES);
}

uint8_t row_tag(enum table t, enum row_kind kind)
{
    ASSERT((unsigned)t < TABLE_COUNT);
    return (uint8_t)((unsigned)t << 4 | kind);
}

uint32_t row_checksum(uint32_t payload_crc, uint8_t tag, struct bytes key)
{
    return crc32c_update(crc32c_update(payload_crc, &tag, 1), key.data, key.len);
}

uint32_t row_sum(enum table t, struct bytes key, uint32_t value_crc)
{
    return row_checksum(value_crc, row_tag(t, ROW_WHOLE), key);
}

struct row row_of_body(struct bytes revision, const struct row_head *head, struct bytes body)
{
    return (struct row){.key = revision,
                        .value = {.bytes = body,
                                  .whole_bytes = head->value_bytes,
                                  .whole_crc = head->value_crc,
                                  .saved_bytes = head->value_bytes - head->body_bytes},
                        .sum = row_sum(TABLE_KEY, revision, head->value_crc)};
}

size_t row_leaf_bytes(struct record r)
{
    size_t node = NODE_HEAD_BYTES + r.key.len + r.bytes.len;
    if (node > INLINE_NODE_BYTES_MAX) node = NODE_HEAD_BYTES + r.key.len + sizeof(uint64_t);
    return node + node % 2 + OFFSET_BYTES;
}

size_t row_inline_bytes_max(struct bytes key)
{
    ASSERT(key.len < INLINE_NODE_BYTES_MAX - NODE_HEAD_BYTES);
    return INLINE_NODE_BYTES_MAX - NODE_HEAD_BYTES - key.len;
}

/* --- records ---------------------------------------------------------------------------------- */

/* Ends the record in `w->record`, which has room for that, and gives it to the sink. `*checksum` is
 * the initial CRC, and becomes the record's. */
static int emit(struct row_writer *w, struct bytes key, uint8_t tag, uint32_t *checksum,
                const struct record_sink *sink)
{
    struct buf *b = &w->record;
    ASSERT(b->cap - b->len >= ROW_TRAILER_BYTES);
    b->data[b->len++] = tag;
    *checksum = crc32c_update(crc32c_update(*checksum, b->data, b->len), key.data, key.len);
    endian_store_le32(b->data + b->len, *checksum);
    b->len += sizeof *checksum;
    return sink->put(sink->arg, (struct record){key, buf_bytes(b)});
}

static int write_whole(struct row_writer *w, enum table t, struct record row,
                       const struct record_sink *sink, uint32_t *sum)
{
    buf_reset(&w->record);
    int rc = buf_reserve(&w->record, row.bytes.len + ROW_TRAILER_BYTES);
    if (rc == 0) rc = buf_put_bytes(&w->record, row.bytes);
    *sum = 0;
    return rc < 0 ? rc : emit(w, row.key, row_tag(t, ROW_WHOLE), sum, sink);
}

/* Returns how many of the `left` bytes go into the next record. */
static size_t piece_bytes(size_t left, size_t key_bytes, bool packs, size_t room)
{
    const size_t around = NODE_HEAD_BYTES + key_bytes + ROW_TRAILER_BYTES;
    if (left >= PAGE_PAYLOAD_BYTES) return PAGE_PAYLOAD_BYTES;
    if (!packs || left >= PACKED_PAGE_BYTES_MIN) return left;
    size_t node = INLINE_NODE_BYTES_MAX;
    if (room >= OFFSET_BYTES + around + PIECE_BYTES_MIN && room - OFFSET_BYTES < node)
        node = room - OFFSET_BYTES;
    return left < node - around ? left : node - around;
}

/* Moves the first `n` bytes of `parts` into `to`, which has room for them. */
static void take(struct bytes parts[PART_COUNT], size_t n, struct buf *to)
{
    for (size_t i = 0; n > 0; i++) {
        ASSERT(i < PART_COUNT);
        size_t some = parts[i].len < n ? parts[i].len : n;
        if (some == 0) continue;
        (void)buf_put(to, parts[i].data, some);
        parts[i] = bytes_of(parts[i].data + some, parts[i].len - some);
        n -= some;
    }
}

static int write_pieces(struct row_writer *w, struct bytes revision, const struct row_head *head,
                        struct bytes parts[PART_COUNT], const struct record_sink *sink)
{
    const size_t total = (size_t)ROW_HEAD_BYTES + head->body_bytes;
    uint8_t name[ROW_PIECE_KEY_BYTES];
    uint32_t first = 0;
    int rc = 0;
    for (size_t at = 0; rc == 0 && at < total;) {
        struct bytes key = at == 0 ? revision : row_piece_key(revision.data, (uint32_t)at, name);
        size_t n =
            piece_bytes(total - at, key.len, head->codec != ROW_CODEC_NONE, sink->room(sink->arg));
        uint32_t checksum = first;
        buf_reset(&w->record);
        rc = buf_reserve(&w->record, ROW_PAGE_ROOM);
        if (rc < 0) break;
        take(parts, n, &w->record);
        rc = emit(w, key, row_tag(TABLE_KEY, at == 0 ? ROW_FIRST : ROW_PIECE), &checksum, sink);
        if (at == 0) first = checksum;
        at += n;
    }
    return rc;
}

/* --- rows ------------------------------------------------------------------------------------- */

/* Returns the field `value` of a KeyValue, tag and length included. It is empty, and at the end,
 * unless `kv` has that field and at most the lease after it. */
static struct bytes middle_of(struct bytes kv)
{
    const struct bytes none = bytes_of(kv.data + kv.len, 0);
    struct bytes middle = none;
    struct pb_reader r = pb_reader_of(kv);
    for (;;) {
        const uint8_t *at = r.at;
        struct pb_field f;
        int rc = pb_next(&r, &f);
        if (rc <= 0) return rc == 0 ? middle : none;
        if (f.number == FIELD_VALUE && middle.len == 0) {
            middle = bytes_of(at, (size_t)(r.at - at));
        } else if ((f.number == FIELD_LEASE) != (middle.len > 0)) {
            return none;
        }
    }
}

void row_write_head(const struct row_head *h, uint8_t out[ROW_HEAD_BYTES])
{
    out[0] = h->codec;
    endian_store_le32(out + 1, h->value_bytes);
    endian_store_le32(out + 5, h->value_crc);
    endian_store_le32(out + 9, h->front_bytes);
    endian_store_le32(out + 13, h->back_bytes);
    endian_store_le32(out + 17, h->body_bytes);
}

int row_write_body(struct row_writer *w, struct bytes revision, const struct row_head *head,
                   struct bytes body, const struct record_sink *sink)
{
    ASSERT(body.len == head->body_bytes);
    uint8_t raw[ROW_HEAD_BYTES];
    row_write_head(head, raw);
    struct bytes parts[PART_COUNT] = {bytes_of(raw, sizeof raw), body};
    return write_pieces(w, revision, head, parts, sink);
}

/* Returns the head of `kv`, and the parts of its body. `w` has just compressed `middle`. */
static struct row_head lay_out(const struct row_writer *w, struct bytes kv, struct bytes middle,
                               struct bytes body[PART_COUNT - 1])
{
    const struct bytes front = bytes_of(kv.data, (size_t)(middle.data - kv.data));
    const struct bytes back = bytes_of(middle.data + middle.len, kv.len - front.len - middle.len);
    const struct bytes stored = w->codec != ROW_CODEC_NONE ? buf_bytes(&w->packed) : middle;
    body[0] = front;
    body[1] = back;
    body[2] = stored;
    return (struct row_head){.codec = (uint8_t)w->codec,
                             .value_bytes = (uint32_t)kv.len,
                             .value_crc = crc32c(kv),
                             .front_bytes = (uint32_t)front.len,
                             .back_bytes = (uint32_t)back.len,
                             .body_bytes = (uint32_t)(front.len + back.len + stored.len)};
}

bool row_may_shrink(enum table t, struct record row)
{
    return row_is_revision(t, row.key) && row.bytes.len >= ROW_COMPRESS_BYTES_MIN;
}

int row_pack(struct row_writer *w, struct bytes kv, struct row_head *head, struct buf *body)
{
    struct bytes parts[PART_COUNT] = {BYTES_EMPTY};
    if (kv.len > VALUE_BYTES_MAX) return E_TOOBIG;
    const struct bytes middle = middle_of(kv);
    int rc = row_compress(w, middle);
    if (rc < 0 || w->codec == ROW_CODEC_NONE) return rc;
    const struct row_head made = lay_out(w, kv, middle, parts);
    rc = buf_reserve(body, made.body_bytes);
    if (rc < 0) return rc;
    take(parts, made.body_bytes, body);
    *head = made;
    return 0;
}

static int pack_smaller(struct row_writer *w, struct row_reader *r, struct bytes old,
                        struct row_head *head, struct buf *body)
{
    const size_t around = (size_t)head->front_bytes + head->back_bytes;
    const size_t start = body->len;
    struct row_head made = *head;
    struct bytes kv;
    ASSERT(around <= old.len);
    if (head->codec == ROW_CODEC_LZ4 &&
        row_settles_for_lz4(w, bytes_of(old.data + around, old.len - around)))
        return 0;
    r->head = *head;
    int rc = row_expand_body(r, old, &kv);
    if (rc < 0) return rc;
    if (head->codec == ROW_CODEC_ZSTD_DICTIONARY &&
        row_settles_for_zstd_dictionary(w, middle_of(kv)))
        return 0;
    rc = row_pack(w, kv, &made, body);
    if (made.body_bytes < head->body_bytes)
        *head = made;
    else
        body->len = start;
    return rc;
}

int row_pack_again(struct row_writer *w, struct row_reader *r, struct bytes old,
                   struct row_head *head, struct buf *body)
{
    const enum backend_effort effort = w->effort;
    w->effort = w->retry_effort;
    const int rc = pack_smaller(w, r, old, head, body);
    w->effort = effort;
    return rc;
}

static int write_revision(struct row_writer *w, struct record row, const struct record_sink *sink,
                          uint32_t *sum)
{
    const struct bytes kv = row.bytes;
    const struct bytes middle = middle_of(kv);
    const int rc = row_compress(w, middle);
    if (rc < 0) return rc;
    if (w->codec == ROW_CODEC_NONE && kv.len <= PAGE_PAYLOAD_BYTES)
        return write_whole(w, TABLE_KEY, row, sink, sum);
    uint8_t raw[ROW_HEAD_BYTES];
    struct bytes parts[PART_COUNT] = {bytes_of(raw, sizeof raw)};
    const struct row_head head = lay_out(w, kv, middle, parts + 1);
    row_write_head(&head, raw);
    *sum = row_sum(TABLE_KEY, row.key, head.value_crc);
    return write_pieces(w, row.key, &head, parts, sink);
}

static void trim(struct buf *b)
{
    const struct alloc *alloc = b->alloc;
    if (b->cap <= KEPT_BYTES_MAX) return;
    buf_deinit(b);
    buf_init(b, alloc, INT32_MAX);
}

int row_write(struct row_writer *w, enum table t, struct record row, const struct record_sink *sink,
              struct table_tally *tally)
{
    ASSERT(row.key.len > 0);
    if (w->encoding.format == 1) return sink->put(sink->arg, row);
    if (row_is_piece(t, row.key)) return E_INVAL;
    if (row.bytes.len > VALUE_BYTES_MAX) return E_TOOBIG;
    struct row counted = {.key = row.key, .value = {.whole_bytes = row.bytes.len}};
    int rc = row_may_shrink(t, row) ? write_revision(w, row, sink, &counted.sum)
                                    : write_whole(w, t, row, sink, &counted.sum);
    if (rc == 0) tally_add(tally, &counted);
    trim(&w->packed);
    trim(&w->record);
    return rc;
}
