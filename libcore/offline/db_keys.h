/* The keys of a store as they were at a revision, in key order, straight from the file.
 *
 * A file has rows in the order of revisions only, so the newest row of every wanted key is picked out in one pass and put in
 * order (db_sort.h: on disk where memory does not hold it); long values are fetched when their turn
 * comes. A single key needs the pass only. */
#ifndef OFFLINE_DB_KEYS_H
#define OFFLINE_DB_KEYS_H

#include "base/buf.h"
#include "offline/db_file.h"
#include "pb/kv.h"

struct offline_keys_opts {
    struct bytes key; /* borrowed for the call, as is end */
    struct bytes end; /* as in a range request: empty: one key; one zero byte: all keys >= key */
    int64_t revision; /* 0: the latest */
};

/* Returns whether `key` is in the range of `o`. The empty key never is. */
bool offline_keys_in_range(const struct offline_keys_opts *o, struct bytes key);

struct offline_keys;

/* Owner:   borrows `db` until offline_keys_close(); gives `*out`.
 * Errors:  E_COMPACTED, E_FUTURE_REV (upstream's words in `em`); E_CORRUPT; E_NOMEM, E_IO, E_NOSPACE of the temporary file. */
int offline_keys_open(struct offline_db *db, const struct offline_keys_opts *o,
                      struct offline_keys **out, struct errmsg *em);
void offline_keys_close(struct offline_keys *k); /* NULL is allowed */

/* The revision that is shown. */
int64_t offline_keys_revision(const struct offline_keys *k);
/* How many keys there are in all. */
uint64_t offline_keys_count(const struct offline_keys *k);

/* The next key; spans are valid until the next call. E_NOTFOUND behind the last. Errors: E_CORRUPT, E_IO, E_NOMEM. */
int offline_keys_next(struct offline_keys *k, struct pb_kv *out, struct errmsg *em);

/* Calls `each` for the stored revisions of the keys with `prefix`, in key order, with the length of
 * key and value. `history` means that a compaction to the current revision would remove the row;
 * the other rows are the current keys. Errors: as offline_keys_open(); what `each` returned. */
typedef int (*offline_row_fn)(void *arg, struct bytes key, uint64_t bytes, bool history);
int offline_keys_rows(struct offline_db *db, struct bytes prefix, offline_row_fn each, void *arg,
                      struct errmsg *em);

#endif
