/* `snapshot install`: puts a restored member in the place of a stopped one, whose files are set
 * aside (swap.h). Thread: one at a time. */
#ifndef OFFLINE_INSTALL_H
#define OFFLINE_INSTALL_H

#include "membership/membership.h"
#include "offline/db_file.h"
#include "offline/install/swap.h"

enum { OFFLINE_GENERATIONS_MAX = 64 /* the newest ones are read */ };

struct offline_install {
    const struct offline_opts *opts;
    /* A data directory that a restore has made; "-": a tar archive of one; NULL: none, so that the
     * member's files are only set aside. */
    const char *source;
    unsigned undo; /* not 0: the generation to bring back, instead of `source` */
    const char *data_dir;
    const char *wal_dir; /* "": member/wal */
    const char *name;    /* of the member; "": the one in the old store, if that can be read */
    bool empty;          /* the directories need not hold a member */
};

/* Files that are set aside, and that an undo can bring back. What cannot be read is zero. */
struct offline_generation {
    unsigned number;
    uint64_t cluster_id;
    int64_t revision;   /* of the store, which after a crash lacks the last writes of the WAL */
    int64_t written_ms; /* when the store or the WAL was last modified */
    bool had_leader;    /* it has entries from after its founding or restore, or it may have */
    bool has_served; /* it had one, and is not just a later restore that no client has written to */
    bool is_restore; /* its cluster is known to have begun with a restore */
};

struct offline_installed {
    struct offline_swap swap;
    struct offline_generation generations[OFFLINE_GENERATIONS_MAX]; /* the newest first */
    size_t generation_count;
    /* These describe `source`, and are zero without one. */
    struct membership *members;
    uint64_t member_id, cluster_id;
    int64_t revision;
};

/* Finishes an interrupted installation first. Installing what is in place already changes nothing.
 *
 * Owner:  on success, gives `out->members`, for membership_unref().
 * Errors: E_LOCKED the member, or another installation, is running; E_CONFIG the source or the
 *         directories are not the right ones; E_CORRUPT the source is damaged; E_NOSPACE. The
 *         member is as before after these. E_NOMEM, those of the disk: a repeat finishes it. */
int offline_install(const struct offline_install *job, struct offline_installed *out,
                    struct errmsg *em);

#endif
