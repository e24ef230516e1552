/* The head of a row stream, and its reader (backend/row_stream.h). Nothing in it is trusted. */
#include "backend/row_stream.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"

#define MARK "etcd-r/1"

enum { FORMAT_AT = 8, COMPRESSION_AT = 9, DENSE_AT = 10, HEAD_SUM_AT = 18 };
enum { KEY_BYTES_AT = 0, PAYLOAD_BYTES_AT = 4, TAG_AT = 8, CHECKSUM_AT = 9 };

_Static_assert(HEAD_SUM_AT + 4 == ROW_STREAM_HEAD_BYTES, "a checksum ends the head");
_Static_assert(CHECKSUM_AT + 4 == ROW_STREAM_FRAME_BYTES, "the key follows the checksum");

/* --- the head --------------------------------------------------------------------------------- */

struct bytes row_stream_head(struct row_stream_settings sender, uint8_t out[ROW_STREAM_HEAD_BYTES])
{
    memcpy(out, MARK, FORMAT_AT);
    out[FORMAT_AT] = ROW_STREAM_FORMAT;
    out[COMPRESSION_AT] = (uint8_t)sender.compression;
    endian_store_le64(out + DENSE_AT, sender.dense_bytes);
    endian_store_le32(out + HEAD_SUM_AT, crc32c(bytes_of(out, HEAD_SUM_AT)));
    return bytes_of(out, ROW_STREAM_HEAD_BYTES);
}

bool row_stream_begins(struct bytes start)
{
    return start.len >= ROW_STREAM_HEAD_BYTES && memcmp(start.data, MARK, FORMAT_AT) == 0 &&
           endian_load_le32(start.data + HEAD_SUM_AT) == crc32c(bytes_of(start.data, HEAD_SUM_AT));
}

bool row_stream_is_known(struct bytes start)
{
    return row_stream_begins(start) && start.data[FORMAT_AT] == ROW_STREAM_FORMAT;
}

/* --- frames ----------------------------------------------------------------------------------- */

static int garbled(const char *why, struct errmsg *em)
{
    errmsg_set(em, "%s", why);
    return E_PROTO;
}

static int take_compressed(const struct row_stream_reader *r, struct record rec, struct errmsg *em)
{
    struct row_head head;
    const char *why = row_read_head(ROW_STREAM_FORMAT, rec.bytes, &head);
    if (why == NULL && head.codec == ROW_CODEC_NONE) why = "a record has a wrong tag";
    if (why == NULL && rec.bytes.len - ROW_HEAD_BYTES != head.body_bytes)
        why = "the row's lengths disagree";
    if (why != NULL) return row_damaged(TABLE_KEY, rec, why, em);
    const struct row row =
        row_of_body(rec.key, &head, bytes_of(rec.bytes.data + ROW_HEAD_BYTES, head.body_bytes));
    return r->row(r->arg, TABLE_KEY, &row, &head);
}

static int take_tally(struct row_stream_reader *r, struct record rec, struct errmsg *em)
{
    r->at = ROW_STREAM_AT_END;
    return rec.key.len == 0 && tally_read(rec.bytes, 1, &r->tally, NULL) == 0
               ? 0
               : garbled("the digests at the end are invalid", em);
}

static int take_frame(struct row_stream_reader *r, struct bytes frame, struct errmsg *em)
{
    const struct bytes key =
        bytes_of(frame.data + ROW_STREAM_FRAME_BYTES, endian_load_le32(frame.data + KEY_BYTES_AT));
    const struct record rec = {
        key, bytes_of(key.data + key.len, frame.len - ROW_STREAM_FRAME_BYTES - key.len)};
    const uint8_t tag = frame.data[TAG_AT];
    const uint32_t checksum = endian_load_le32(frame.data + CHECKSUM_AT);
    const bool intact = checksum == row_checksum(crc32c(rec.bytes), tag, key);
    if (!intact) return garbled("a frame fails its checksum", em);
    if (tag == ROW_STREAM_END_TAG) return take_tally(r, rec, em);
    if (tag >> 4 >= TABLE_COUNT) return garbled("a frame names an unknown table", em);
    const enum table t = (enum table)(tag >> 4);
    if (tag == row_tag(t, ROW_FIRST) && row_is_revision(t, key)) return take_compressed(r, rec, em);
    if (tag != row_tag(t, ROW_WHOLE)) return row_damaged(t, rec, "a record has a wrong tag", em);
    const struct row row = {.key = key, .value = backend_brief_of(rec.bytes), .sum = checksum};
    return r->row(r->arg, t, &row, NULL);
}

/* --- bytes ------------------------------------------------------------------------------------ */

/* Returns the length of the next head or frame, as far as its first bytes `start` tell. */
static uint64_t measure(const struct row_stream_reader *r, struct bytes start)
{
    if (r->at == ROW_STREAM_AT_HEAD) return ROW_STREAM_HEAD_BYTES;
    if (start.len < ROW_STREAM_FRAME_BYTES) return ROW_STREAM_FRAME_BYTES;
    return (uint64_t)ROW_STREAM_FRAME_BYTES + endian_load_le32(start.data + KEY_BYTES_AT) +
           endian_load_le32(start.data + PAYLOAD_BYTES_AT);
}

static int take(struct row_stream_reader *r, struct bytes unit, struct errmsg *em)
{
    if (r->at == ROW_STREAM_AT_FRAME) return take_frame(r, unit, em);
    r->at = ROW_STREAM_AT_FRAME;
    r->sender.compression = (enum backend_compression)unit.data[COMPRESSION_AT];
    r->sender.dense_bytes = endian_load_le64(unit.data + DENSE_AT);
    return row_stream_begins(unit) ? 0 : garbled("it does not begin as a row stream", em);
}

/* Consumes a part of `piece`. Only a frame that is cut by the end of a piece is copied. */
static int read_some(struct row_stream_reader *r, struct bytes *piece, struct errmsg *em)
{
    if (r->at == ROW_STREAM_AT_END) return garbled("bytes follow its end", em);
    const uint64_t bytes = measure(r, r->held.len == 0 ? *piece : buf_bytes(&r->held));
    if (bytes > r->held.bytes_max) return garbled("a frame is too long", em);
    const size_t missing = (size_t)bytes - r->held.len;
    const struct bytes part = bytes_of(piece->data, piece->len < missing ? piece->len : missing);
    *piece = bytes_of(piece->data + part.len, piece->len - part.len);
    if (part.len == bytes) return take(r, part, em);
    int rc = buf_put_bytes(&r->held, part);
    if (rc < 0 || r->held.len < measure(r, buf_bytes(&r->held))) return rc;
    rc = take(r, buf_bytes(&r->held), em);
    buf_reset(&r->held);
    return rc;
}

int row_stream_read(struct row_stream_reader *r, struct bytes piece, struct errmsg *em)
{
    int rc = 0;
    while (rc == 0 && piece.len > 0)
        rc = read_some(r, &piece, em);
    return rc;
}

int row_stream_read_end(const struct row_stream_reader *r, const struct tally *built,
                        struct errmsg *em)
{
    int rc = r->at == ROW_STREAM_AT_END ? 0 : garbled("it ends early", em);
    for (enum table t = 0; t < TABLE_COUNT && rc == 0; t++)
        rc = tally_check(t, &r->tally.table[t], &built->table[t], em);
    return rc;
}

void row_stream_reader_init(struct row_stream_reader *r, const struct alloc *alloc,
                            row_stream_row_fn row, void *arg)
{
    *r = (struct row_stream_reader){.row = row, .arg = arg};
    buf_init(&r->held, alloc, INT32_MAX);
}

void row_stream_reader_deinit(struct row_stream_reader *r)
{
    buf_deinit(&r->held);
}
