/* Sorts more records than memory holds.
 *
 * Records are byte strings, in the order of bytes_cmp(). They gather in one block of memory; when it is full it is sorted
 * and appended to a temporary file as a run; at the end the runs are merged. With few records no file is made. The
 * file is deleted as soon as it is open, so nothing stays behind whatever happens.
 * If the file cannot be created or its disk is full, the remaining runs stay in memory.
 *
 * Rejected: a hash table in parts on disk (grace hash join): no order, which keys need; and one pass over the store
 * for each part of the keys: no file, but a large store is read many times. */
#ifndef OFFLINE_DB_SORT_H
#define OFFLINE_DB_SORT_H

#include "base/buf.h"
#include "offline/db_file.h"

enum {
    OFFLINE_SORT_BYTES = 12 * 1024 * 1024,     /* of the block, records and places */
    OFFLINE_SORT_RECORD_BYTES_MAX = 64 << 20,  /* no key is longer than a request */
    OFFLINE_SORT_RUNS_MAX = 4096,              /* 48 GiB of records */
    OFFLINE_SORT_MERGE_BYTES = 8 * 1024 * 1024 /* of all windows while runs are merged */
};

struct offline_sort;

/* `memory_bytes` 0: OFFLINE_SORT_BYTES. Borrows `o` until offline_sort_free(); gives `*out`. E_NOMEM. */
int offline_sort_new(const struct offline_opts *o, size_t memory_bytes, struct offline_sort **out,
                     struct errmsg *em);
void offline_sort_free(struct offline_sort *s); /* NULL is allowed */

/* Copies a record. Errors: E_TOOBIG it is too long, or there are too many; E_NOMEM; of the temporary file. After any but E_TOOBIG for a
 * single record `s` can only be freed. */
int offline_sort_put(struct offline_sort *s, struct bytes record, struct errmsg *em);

/* No more records come. Errors: as above. */
int offline_sort_end(struct offline_sort *s, struct errmsg *em);

/* The least of those that are left; equal ones come one by one. Valid until the next call. E_NOTFOUND behind the last. */
int offline_sort_next(struct offline_sort *s, struct bytes *record, struct errmsg *em);

uint64_t offline_sort_count(const struct offline_sort *s); /* of all that were put */
size_t offline_sort_runs(const struct offline_sort *s);    /* on disk */

/* Returns true once the temporary file has failed, after which every record stays in memory. */
bool offline_sort_overflows(const struct offline_sort *s);

#endif
