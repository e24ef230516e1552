/* Makes a store of a row stream while it arrives, and writes nothing else.
 *
 * Thread: any that may block. */
#ifndef CONVERT_CONVERT_STREAM_H
#define CONVERT_CONVERT_STREAM_H

#include "backend/row_stream.h"
#include "convert/convert.h"

/* Yields the next piece of the stream, valid until the next call and empty at the end, or returns
 * an error. `unwritten_bytes` of the earlier pieces take no disk space yet. */
typedef int (*convert_piece_fn)(void *arg, uint64_t unwritten_bytes, struct bytes *piece);

/* Makes the store `to`, and syncs it, but not its directory. `next` gets `o->arg`; `o->progress`
 * and the overlay are not used. The rows stay as they are if the sender has `o->compression`, and
 * no larger quota. Otherwise they are compressed densely, or expanded. Every compressed row is
 * decompressed to verify it. The file becomes a store only if all rows pass, and add up to the
 * sender's tally. After an error the caller deletes `to`.
 * Errors: E_PROTO damage on the way; E_CORRUPT damage at the sender; those of `next`, of
 * backend_build_put() and of the disk. */
int convert_rows_to_lmdb(const struct convert_opts *o, const char *to, struct errmsg *em,
                         convert_piece_fn next);

#endif
