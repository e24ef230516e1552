/* Transactions that etcd 3.6 or older may have permitted, and that this server may deny.
 *
 * Releases such as 3.4.23 check no permission for a nested txn, nor for the prev_kv or the lease of
 * a put in a txn. An entry does not record its outcome, so if such a txn is only in the WAL, nobody
 * but that release can apply it as it did. Thread: any that may block. */
#ifndef V2_OLD_TXN_H
#define V2_OLD_TXN_H

#include "v2/legacy.h"

/* What the store says about the entries of its WAL. */
struct v2_old_txns_opts {
    raft_index applied;
    bool auth_enabled;
    bool only_committed; /* an entry counts only if the WAL records its commit */
};

/* Checks the entries after `applied` in the WAL of an old directory. A WAL that cannot be read
 * passes, since its readers report that.
 * Errors: E_UNSUPPORTED there is such a txn, and `em` has the steps to take. */
int v2_check_old_txns(const struct v2_legacy_dir *d, struct v2_old_txns_opts store,
                      struct errmsg *em);

/* Returns whether the data of a normal entry is such a txn, of another user than root. */
bool v2_is_old_txn(struct bytes entry);

#endif
