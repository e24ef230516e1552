/* Verifies a store's file in slices, between its commits.
 *
 * Each slice reads the newest state with our own page reader, so it needs no read transaction, and
 * damaged pages cannot crash it. The sums of the rows that have been read are kept in step with
 * later commits. At the end of a table they must equal its tally, which shows a lost or stale page.
 *
 * Thread: the writer's, between two write transactions. */
#ifndef BACKEND_SCRUB_H
#define BACKEND_SCRUB_H

#include "backend/backend.h"

enum { BACKEND_SCRUB_KEY_BYTES_MAX = 24 };

/* The first row that a pass has not read. All zeros is its beginning. */
struct backend_scrub_place {
    uint8_t table; /* enum table; TABLE_COUNT: the pass is complete */
    uint8_t key_bytes;
    uint8_t key[BACKEND_SCRUB_KEY_BYTES_MAX];
    uint64_t rows; /* before it, in all tables; only for showing progress */
};

/* Makes the next slice start at `place`. A table that is entered in its middle is not compared with
 * its tally. A place that cannot be counts as the beginning. */
void backend_scrub_seek(struct backend_lmdb *b, const struct backend_scrub_place *place);

struct backend_scrub_slice {
    struct backend_scrub_place place; /* after it */
    uint64_t total_rows;
};

/* Verifies about `bytes` of further rows, read through `disk`. A large table of users or roles may
 * make it more. Errors: E_CORRUPT, E_IO, E_NOMEM and others of the disk; `em` names the file. */
int backend_scrub(struct backend_lmdb *b, const struct disk *disk, size_t bytes,
                  struct backend_scrub_slice *out, struct errmsg *em);

#endif
