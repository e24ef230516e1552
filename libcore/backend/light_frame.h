/* Writes light frames: standard zstd frames that are cheap to decompress.
 *
 * libzstd's decoder spends its time on the tables that a block describes, and on each match. No
 * setting of its encoder avoids the tables. A light frame describes none, and has fewer matches.
 * doc/decisions/store-format.md has the figures.
 *
 * Thread: one at a time per writer. */
#ifndef BACKEND_LIGHT_FRAME_H
#define BACKEND_LIGHT_FRAME_H

#include "base/buf.h"

enum { LIGHT_PLAIN_BYTES_MAX = 64 * 1024 };

struct light_writer;

/* Gives a writer for light_writer_free(), or NULL without memory. Borrows `alloc` until then. */
struct light_writer *light_writer_new(const struct alloc *alloc);
void light_writer_free(struct light_writer *w); /* NULL is allowed */

/* Appends a frame of `plain`, which has 1 to LIGHT_PLAIN_BYTES_MAX bytes. The `first_bytes`, which
 * are fewer, get a block of their own. Borrows all. Errors: those of buf_reserve(). */
int light_frame_put(struct light_writer *w, struct bytes plain, size_t first_bytes,
                    struct buf *out);

#endif
