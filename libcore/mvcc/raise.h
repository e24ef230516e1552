/* Raising the revision of a store that is not in use, so that no client continues from a revision
 * of an abandoned history. A restore and a forced start do that. Any thread. */
#ifndef MVCC_RAISE_H
#define MVCC_RAISE_H

#include "env/backend.h"

typedef int (*mvcc_raise_put)(void *arg, enum table t, struct bytes key, struct bytes value);

/* Calls `put` for each row that makes `revision` both the store's current revision and its
 * compacted one. They are the rows of `etcdutl snapshot restore --bump-revision --mark-compacted`.
 * `revision` is above the store's, and `put` borrows its spans. Returns its first error. */
int mvcc_raise_rows(int64_t revision, mvcc_raise_put put, void *arg);

/* Commits those rows to `b`. A `struct mvcc` that was loaded from `b` must then be loaded again.
 * Errors: those of the backend, which is then unchanged. */
int mvcc_raise(const struct backend *b, int64_t revision, struct errmsg *em);

/* Returns true if the store has been raised to `revision`, and has not run since. A later backup
 * may end with the same rows, but has finished their compaction. A failed read gives false. */
bool mvcc_is_freshly_raised(const struct backend *b, struct backend_read *r, int64_t revision);

#endif
