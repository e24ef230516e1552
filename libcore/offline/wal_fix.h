/* Repair of a log whose end is damaged: the last segment is cut off behind its last good record, and kept as it was beside it.
 *
 * The segment is locked before anything is judged, so that no server can start in between. Entries that anything shows to
 * be committed, in the log behind the damage, or in the store, are dropped only by force. */
#ifndef OFFLINE_WAL_FIX_H
#define OFFLINE_WAL_FIX_H

#include "membership/membership.h"
#include "offline/wal_check.h"

struct offline_wal_fix {
    const struct wal_opts *wal;
    const char *dir;
    uint64_t committed;               /* what a store shows to be committed, or 0 */
    const struct membership *members; /* of that store, or NULL */
    bool dry_run;                     /* only judge; nothing is locked then */
    bool force;
};

enum offline_wal_fixed {
    OFFLINE_WAL_NOTHING, /* nothing to truncate; an empty last segment gets its header */
    OFFLINE_WAL_CUT,     /* done, or with `dry_run` what would be done */
    OFFLINE_WAL_REFUSED, /* see report and force */
    OFFLINE_WAL_SHARED   /* refused in spite of `force`: the cluster has other voters */
};

/* Judges and repairs; `*report` is what was found before. `*kept` is the copy's name ("" while there is none). A copy from an
 * earlier repair is kept as NAME.broken.1, .2, ...
 *
 * Errors: E_LOCKED a server holds the log; those of offline_wal_check(); of the disk, then the log is as before, or cut and
 *         the copy whole. */
int offline_wal_repair(const struct offline_wal_fix *f, struct offline_wal_report *report,
                       enum offline_wal_fixed *done, char kept[OFFLINE_WAL_NAME_BYTES],
                       struct errmsg *em);

#endif
