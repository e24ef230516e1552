/* What `migrate` does to a data directory before its store is converted or gets another version.
 *
 * An older server judges some requests differently, so the store first gets the committed entries.
 * Such a server also refuses a cluster version above its own, in the store and in any entry that it
 * replays (test/spec/walkthroughs.md, 9), so a lower one is a change outside the log (dir/dir.h). A
 * newer server raises the version again by itself. Thread: one at a time. */
#ifndef OFFLINE_DOWNGRADE_H
#define OFFLINE_DOWNGRADE_H

#include "offline/dir/dir.h"

struct offline_migration {
    etcd_version target; /* 0: the version stays */
    bool to_upstream;    /* the store becomes bbolt, and the cluster gets the version */
    bool to_lmdb;        /* the store becomes ours */
    bool force;          /* what would be refused is a warning */
};

/* Checks that the open directory can be migrated, and catches up (dir/dir.h) if that matters and is
 * possible. Changes nothing. Errors: E_UNSUPPORTED the member has diverged, a start has work to
 * finish, the cluster has several members, or a store of 3.4 is to get a version; `members_error`
 * if an old store is to become ours without its WAL; those of offline_dir_prepare(). */
int offline_migration_check(struct offline_dir *d, const struct offline_migration *m,
                            struct errmsg *em);

/* After that check: if the version falls, applies the committed entries and lowers the cluster
 * version. `d` is open for writing. Errors: as offline_dir_change(). */
int offline_downgrade(struct offline_dir *d, const struct offline_migration *m, struct errmsg *em);

#endif
