/* The row stream, in which one of our members sends its store to another. Rows stay compressed as
 * they are stored. A stream exists only on the wire: backups, and snapshots for any other receiver,
 * are bbolt files, which a receiver saves whole before it converts them.
 *
 * Both requests go to the receiver's peer port, with the header X-Etcd-Cluster-ID:
 *
 *   POST /etcd-c/rows      offers the head. The response is 200 with the body "send rows", or 409.
 *                          After anything but the first, also silence, the sender uses bbolt.
 *   POST /etcd-c/snapshot  has the MsgSnap and then the stream, and is answered as /raft/snapshot
 *                          is. The receiver checks the head again.
 *
 * The receiver accepts if the sender's store has format 3. It encodes the rows again if it has
 * another --store-compression or a smaller quota; release 0.8.0 refuses them then. After a damaged
 * row or a wrong digest, it accepts no offer until it has received a store. The sender then has to
 * write bbolt, meets the damage, and is repaired.
 *
 * Integers are little-endian. crc, tags, heads, bodies and the format record are those of
 * doc/formats/lmdb.md.
 *
 *   head   "etcd-r/1"; u8 store format, 3; u8 compression: 0 auto, 1 zstd, 2 none; u64 half the
 *          quota, or all ones without one; u32 crc(0, the 18 bytes before)
 *   frame  u32 key length; u32 payload length; u8 tag; u32 crc(0, payload, tag, key); key; payload
 *
 * One frame follows for each row, table by table and in key order, and is shorter than 2 GiB. Keys
 * are the rows' own: the receiver makes the stand-ins for long keys, and splits long rows into
 * pieces. The tag gives the payload:
 *
 *   the table, and 1  the row's value; the checksum is that of the row as a single record
 *   `key`, and 2      the head and the whole body of a compressed revision, whose codec is not 0
 *   255               the sender's format record, with transaction 1 and an empty key. This frame
 *                     is the last, and no byte may follow it.
 *
 * The sender verifies every record, and the digest of every table.
 * Neither end decompresses here, so the receiver must still do that to verify a compressed value,
 * and must compare the sender's tally with its own. Thread: one at a time per object. */
#ifndef BACKEND_ROW_STREAM_H
#define BACKEND_ROW_STREAM_H

#include "backend/row.h"

enum {
    ROW_STREAM_FORMAT = 3, /* of the stores at both ends */
    ROW_STREAM_HEAD_BYTES = 22,
    ROW_STREAM_FRAME_BYTES = 13, /* before a frame's key */
    ROW_STREAM_END_TAG = 0xff
};

/* All that decides how a member compresses its rows. */
struct row_stream_settings {
    enum backend_compression compression;
    uint64_t dense_bytes; /* half the member's quota */
};

/* --- the head --------------------------------------------------------------------------------- */

/* Returns, in `out`, the head of a stream from a member with these settings. */
struct bytes row_stream_head(struct row_stream_settings sender, uint8_t out[ROW_STREAM_HEAD_BYTES]);

/* Returns true if `start` begins with an intact head. */
bool row_stream_begins(struct bytes start);

/* Returns true if that head also names ROW_STREAM_FORMAT. */
bool row_stream_is_known(struct bytes start);

/* --- writing ---------------------------------------------------------------------------------- */

struct row_stream_writer;

/* Gives a writer of all that `read` sees, a transaction of backend/backend.h. Borrows `alloc` and
 * `read` until the free.
 * Errors: E_NOMEM; E_CORRUPT; E_UNSUPPORTED the store does not have ROW_STREAM_FORMAT. */
int row_stream_writer_new(const struct alloc *alloc, struct backend_read *read,
                          struct row_stream_settings sender, struct row_stream_writer **out,
                          struct errmsg *em);
void row_stream_writer_free(struct row_stream_writer *w); /* NULL is allowed */

/* Points `*piece` at the next bytes of the stream, until the next call. It is empty at the end.
 * Every record is verified, and each table is compared with its tally.
 * Errors, after which only the free is left: those of a cursor (env/backend.h); E_TOOBIG. */
int row_stream_write(struct row_stream_writer *w, struct bytes *piece, struct errmsg *em);

/* --- reading ---------------------------------------------------------------------------------- */

/* Borrows a row that has passed its checksum; an error ends the reading. `head` is NULL unless the
 * row is compressed, as backend_build_put_packed() takes it. The order is not checked. */
typedef int (*row_stream_row_fn)(void *arg, enum table t, const struct row *row,
                                 const struct row_head *head);

struct row_stream_reader {
    row_stream_row_fn row;
    void *arg;
    enum { ROW_STREAM_AT_HEAD, ROW_STREAM_AT_FRAME, ROW_STREAM_AT_END } at;
    struct buf held;                   /* a frame that was cut by the end of a piece */
    struct tally tally;                /* at the end: what the sender has committed */
    struct row_stream_settings sender; /* after the head; `compression` may be unknown here */
};

/* Borrows `alloc` and `arg` until the deinit. */
void row_stream_reader_init(struct row_stream_reader *r, const struct alloc *alloc,
                            row_stream_row_fn row, void *arg);
void row_stream_reader_deinit(struct row_stream_reader *r);

/* Borrows the next bytes of the stream, cut anywhere.
 * Errors, after which only the deinit is left: E_PROTO these are not the bytes that were sent;
 * E_CORRUPT the sender has sent an invalid row; E_NOMEM; those of `row`. */
int row_stream_read(struct row_stream_reader *r, struct bytes piece, struct errmsg *em);

/* Reports that no byte follows. `built` is the tally of what the caller has made of the rows.
 * Errors: E_PROTO the stream is incomplete; E_CORRUPT the sender has committed other rows. */
int row_stream_read_end(const struct row_stream_reader *r, const struct tally *built,
                        struct errmsg *em);

#endif
