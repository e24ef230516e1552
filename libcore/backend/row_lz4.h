/* The codec ROW_CODEC_LZ4 of store format 3 (doc/formats/lmdb.md).
 *
 * A value is cut into parts of 64 KiB. Each becomes a frame: a length, and one LZ4 block that may
 * refer to the dictionary but to no other part. So a reader can begin at any frame.
 *
 * All functions borrow their spans, and `packed` may be damaged. Thread: one at a time for each
 * compressor and for each window. */
#ifndef BACKEND_ROW_LZ4_H
#define BACKEND_ROW_LZ4_H

#include "base/alloc.h"
#include "base/buf.h"
#include "base/bytes.h"

struct row_lz4;

/* Gives a compressor, for row_lz4_free(), or NULL without memory. It borrows `alloc`. */
struct row_lz4 *row_lz4_new(const struct alloc *alloc);
void row_lz4_free(struct row_lz4 *z); /* NULL is allowed */

/* Writes the frames of `plain` to `to`. Returns their length, or 0 if it exceeds `most`. */
size_t row_lz4_compress(struct row_lz4 *z, struct bytes plain, uint8_t *to, size_t most);

/* Returns the length of the first frame of `packed`, or 0 if that frame is incomplete. */
size_t row_lz4_frame_bytes(struct bytes packed);

/* Decompresses whole frames to exactly `len` bytes. `window` is empty at first, and is kept for the
 * next call; it takes at most 128 KiB. Errors: E_CORRUPT, E_NOMEM. */
int row_lz4_decompress(struct buf *window, struct bytes packed, uint8_t *to, size_t len);

/* Decompresses up to `len` bytes from the beginning of a frame, and returns their number. */
size_t row_lz4_decompress_start(struct bytes packed, uint8_t *to, size_t len);

/* Returns true if the dictionary has saved more than about `bytes` in the first frame. */
bool row_lz4_dictionary_saves(struct bytes packed, size_t bytes);

#endif
