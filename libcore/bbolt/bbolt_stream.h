/* Reads the rows of a bbolt file while its bytes arrive, without storing them.
 *
 * In bbolt only the root bucket tells whose a leaf is, and our writer puts that last. So this works
 * only for a file that lists its contents in its first page (bbolt_writer_list_contents()), which
 * doc/formats/bbolt.md describes. Nothing in the file is trusted. Memory: the longest run of pages.
 *
 * Thread: any, one at a time. */
#ifndef BBOLT_BBOLT_STREAM_H
#define BBOLT_BBOLT_STREAM_H

#include "bbolt/bbolt.h"

enum { BBOLT_STREAM_HEAD_BYTES = 512 };

/* Returns true if `head`, the first BBOLT_STREAM_HEAD_BYTES or more of a file, lists contents. */
bool bbolt_lists_contents(struct bytes head);

/* Borrows both spans; an error ends the reading. Rows come table by table. Their order is checked
 * within a page only, and they count only if bbolt_stream_end() succeeds. */
typedef int (*bbolt_stream_row_fn)(void *arg, enum table t, struct bytes key, struct bytes value);

struct bbolt_stream;

/* Gives a reader, which borrows `alloc` and `arg`. Errors: E_NOMEM. */
int bbolt_stream_new(const struct alloc *alloc, struct bbolt_stream **out, bbolt_stream_row_fn row,
                     void *arg);
void bbolt_stream_free(struct bbolt_stream *s); /* NULL is allowed */

/* Borrows the next bytes of the file, cut anywhere.
 * Errors, after which only the free is left: E_CORRUPT; E_NOMEM; those of `row`. */
int bbolt_stream_put(struct bbolt_stream *s, struct bytes piece, struct errmsg *em);

/* Returns the size that the file claims. It is known before the first row. */
uint64_t bbolt_stream_total_bytes(const struct bbolt_stream *s);

/* Returns the number of bytes that wait for the rest of their page. */
size_t bbolt_stream_held_bytes(const struct bbolt_stream *s);

/* Reports that no byte follows. Errors: E_CORRUPT pages or rows are missing. */
int bbolt_stream_end(const struct bbolt_stream *s, struct errmsg *em);

#endif
