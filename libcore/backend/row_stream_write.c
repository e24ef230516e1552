/* Writes a read transaction of the live store as a row stream (backend/row_stream.h). */
#include "backend/backend_int.h"
#include "backend/row_stream.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"

enum { PIECE_BYTES = 128 * 1024 }; /* the last row may exceed it */

struct row_stream_writer {
    struct backend_read *read;
    struct backend_cursor *cursor; /* in `table`; NULL: not opened yet */
    unsigned table;                /* TABLE_COUNT: the tally is next */
    struct tally tally;
    struct buf piece;
    bool given; /* the caller has seen `piece` */
};

struct frame {
    uint8_t tag;
    uint32_t checksum;
    struct bytes key, head, rest; /* the last two are its payload */
};

static int put_frame(struct buf *to, const struct frame *f)
{
    uint8_t start[ROW_STREAM_FRAME_BYTES];
    const int rc = buf_reserve(to, sizeof start + f->key.len + f->head.len + f->rest.len);
    if (rc < 0) return rc;
    endian_store_le32(start, (uint32_t)f->key.len);
    endian_store_le32(start + 4, (uint32_t)(f->head.len + f->rest.len));
    start[8] = f->tag;
    endian_store_le32(start + 9, f->checksum);
    (void)buf_put(to, start, sizeof start);
    (void)buf_put_bytes(to, f->key);
    (void)buf_put_bytes(to, f->head);
    return buf_put_bytes(to, f->rest);
}

/* For a frame that is not one stored record. The tally still has the stored sum of its row. */
static int put_with_new_checksum(struct buf *to, struct frame f)
{
    const uint32_t crc = crc32c_update(crc32c(f.head), f.rest.data, f.rest.len);
    f.checksum = row_checksum(crc, f.tag, f.key);
    return put_frame(to, &f);
}

static int put_row(struct buf *to, const struct row_cursor *c)
{
    const struct row *row = &c->row;
    uint8_t head[ROW_HEAD_BYTES];
    struct frame f = {.tag = row_tag(c->reader.table, ROW_WHOLE),
                      .checksum = row->sum,
                      .key = row->key,
                      .rest = row->value.bytes};
    if (row->value.in_place && !backend__needs_stand_in(row->key.len)) return put_frame(to, &f);
    if (row_is_packed(row)) {
        row_write_head(&c->reader.head, head);
        f.tag = row_tag(TABLE_KEY, ROW_FIRST);
        f.head = bytes_of(head, sizeof head);
    }
    return put_with_new_checksum(to, f);
}

static int put_tally(struct row_stream_writer *w)
{
    uint8_t raw[TALLY_BYTES];
    tally_write(&w->tally, 1, raw);
    w->table++;
    return put_with_new_checksum(
        &w->piece, (struct frame){.tag = ROW_STREAM_END_TAG, .rest = bytes_of(raw, sizeof raw)});
}

static int next_row(struct row_stream_writer *w)
{
    if (w->cursor != NULL) return backend__next(w->cursor, NULL, NULL);
    const int rc = backend__cursor_open(w->read, (enum table)w->table, &w->cursor);
    if (rc < 0) return rc;
    w->cursor->rows.reader.want = ROW_WANT_PACKED;
    w->cursor->rows.reader.kept_codecs =
        row_kept_codecs((struct backend_encoding){.format = ROW_STREAM_FORMAT});
    return backend__seek(w->cursor, BYTES_EMPTY, NULL, NULL);
}

static int step(struct row_stream_writer *w)
{
    if (w->table == TABLE_COUNT) return put_tally(w);
    const int rc = next_row(w);
    if (rc == 0) return put_row(&w->piece, &w->cursor->rows);
    if (rc != E_NOTFOUND) return rc;
    backend__cursor_close(w->cursor);
    w->cursor = NULL;
    w->table++;
    return 0;
}

static int failed(struct backend_read *read, int rc, struct errmsg *em)
{
    const struct backend face = backend_lmdb_face(read->store);
    return backend_read_failed(&face, read, rc, em);
}

int row_stream_write(struct row_stream_writer *w, struct bytes *piece, struct errmsg *em)
{
    int rc = 0;
    if (w->given) buf_reset(&w->piece);
    w->given = true;
    while (rc == 0 && w->table <= TABLE_COUNT && w->piece.len < PIECE_BYTES)
        rc = step(w);
    if (rc < 0) return failed(w->read, rc, em);
    *piece = buf_bytes(&w->piece);
    return 0;
}

int row_stream_writer_new(const struct alloc *alloc, struct backend_read *read,
                          struct row_stream_settings sender, struct row_stream_writer **out,
                          struct errmsg *em)
{
    uint8_t head[ROW_STREAM_HEAD_BYTES];
    if (backend__env_format(mdb_txn_env(read->txn)) != ROW_STREAM_FORMAT)
        return failed(read, E_UNSUPPORTED, em);
    struct row_stream_writer *w = alloc_zero(alloc, sizeof *w);
    if (w == NULL) return failed(read, E_NOMEM, em);
    w->read = read;
    buf_init(&w->piece, alloc, INT32_MAX);
    int rc = backend__read_tally(read, &w->tally);
    if (rc == 0) rc = buf_put_bytes(&w->piece, row_stream_head(sender, head));
    if (rc < 0) {
        row_stream_writer_free(w);
        return failed(read, rc, em);
    }
    *out = w;
    return 0;
}

void row_stream_writer_free(struct row_stream_writer *w)
{
    if (w == NULL) return;
    const struct alloc *alloc = w->piece.alloc;
    if (w->cursor != NULL) backend__cursor_close(w->cursor);
    buf_deinit(&w->piece);
    alloc_free(alloc, w, sizeof *w);
}
