/* Builds a new LMDB file from sorted rows, front to back, without LMDB.
 *
 * For conversions and restores: the file is written once, in order, through `struct disk`; pages are full, none is free, and
 * memory is two pages a level. LMDB itself would write each page twice (the tree's upper pages move with
 * every transaction) and keep the dirty ones in memory. backend_walk() accepts the result, LMDB opens it.
 *
 * The two meta pages are written when all else is durable; so a file that begins with them is whole. */
#ifndef BACKEND_BUILD_H
#define BACKEND_BUILD_H

#include <stdint.h>

#include "backend/encoding.h"
#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "env/backend.h"
#include "env/disk.h"

struct backend_build;
struct row;
struct row_head;
struct tally;

/* Starts. `file` is open for writing and empty. Format 0 stands for BACKEND_FORMAT_MAX.
 *
 * Owner:   borrows all until backend_build_free(); gives `*out`. Thread: any one. Errors: E_NOMEM. */
int backend_build_new(const struct alloc *alloc, const struct disk *disk, struct disk_file *file,
                      struct backend_encoding encoding, struct backend_build **out);
void backend_build_free(struct backend_build *b); /* NULL is allowed */

/* Chooses how later rows are compressed (row.h). A new builder is dense: its source may have been,
 * and the copy must fit the same quota. */
void backend_build_set_effort(struct backend_build *b, enum backend_effort effort);

/* Has backend_build_put_packed() compress the rows of these codecs (row_retried_codecs()) again,
 * with `effort`, and keep the smaller result. A new builder has none. */
void backend_build_set_retried(struct backend_build *b, unsigned codecs,
                               enum backend_effort effort);

/* Lets so many bytes of short and long values stay uncompressed (row.h). A new builder has none. */
void backend_build_set_spare(struct backend_build *b, uint64_t bytes);

/* Adds a row: one table after the other, in any order, keys rising in each, one byte at least.
 * Borrows both spans.
 * Errors: E_CORRUPT rows are out of order, or a key is reserved (row.h);
 * E_TOOBIG too many long keys with one head (see build.c), a value over 2 GiB; E_NOMEM; E_NOSPACE, E_IO, ...: only
 * backend_build_free() is left. */
int backend_build_put(struct backend_build *b, enum table t, struct bytes key, struct bytes value,
                      struct errmsg *em);

/* The same for a revision that is compressed already: `row` has the body that follows `head`
 * (row.h). The file must have a format with that codec. */
int backend_build_put_packed(struct backend_build *b, const struct row *row,
                             const struct row_head *head, struct errmsg *em);

/* Ends the last table, and points `*out` at the tally of all rows, which lives as long as `b`. No
 * row may follow. Errors: as backend_build_put(). */
int backend_build_tally(struct backend_build *b, const struct tally **out, struct errmsg *em);

/* Ends the file; it is durable when this returns 0. Errors: as backend_build_put(). */
int backend_build_end(struct backend_build *b, struct errmsg *em);

/* Bytes of the file so far. */
uint64_t backend_build_bytes(const struct backend_build *b);

#endif
