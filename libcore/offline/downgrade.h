/* Takes a cluster of one member down to an older version, so that an older server of upstream starts from its directory.
 *
 * Such a server refuses a cluster version above its own, in the store and in any entry that it replays (walkthroughs.md 9). So the
 * member gets a snapshot at its consistent index, behind which the replay begins, and then the store gets the lower version. A crash
 * in between leaves the old version and one snapshot more. A newer server raises the version again by itself. */
#ifndef OFFLINE_DOWNGRADE_H
#define OFFLINE_DOWNGRADE_H

#include "convert/convert.h"
#include "offline/db_file.h"

/* Lowers the cluster version of the stopped member in `dir` to `to`; one that is no higher is left alone. Borrows all.
 *
 * Errors: E_UNSUPPORTED the cluster has more members, or the log sets a version that the store does not have yet: nothing was
 *         changed; those of offline_db_open(), offline_db_scan(), wal_open() and of the disk. */
int offline_downgrade(const struct offline_opts *o, const struct datadir *dir,
                      struct convert_version to, bool dry_run, struct errmsg *em);

/* Writes a raft snapshot at `applied`, the store's consistent index: the .snap file and its record
 * in the WAL. Errors: E_CORRUPT the WAL ends before that index; those of wal_open() and the
 * disk. */
struct membership;
int offline_raft_snapshot(const struct offline_opts *opts, const struct datadir *dir,
                          const struct membership *members, struct wal_snapshot applied,
                          struct errmsg *em);

#endif
