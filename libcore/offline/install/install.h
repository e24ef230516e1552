/* `snapshot install`: checks a restored member, and puts its files in the place of a stopped
 * member's. The old files are set aside as a generation (swap.h), so that --undo can bring them
 * back.
 * Thread: one at a time. */
#ifndef OFFLINE_INSTALL_H
#define OFFLINE_INSTALL_H

#include "membership/membership.h"
#include "offline/db_file.h"
#include "offline/install/swap.h"

enum { OFFLINE_GENERATIONS_MAX = 64 /* the newest ones are read */ };

/* See data_name.h. */
#define OFFLINE_DATA_PREFIX "cluster-"
struct offline_data_name {
    char text[sizeof OFFLINE_DATA_PREFIX "0123456789abcdef-0123456789abcdef"];
    bool has_lineage;
};

struct offline_install {
    const struct offline_opts *opts;
    /* The data directory that a restore has made, or "-" for a tar archive of that directory on
     * standard input. With NULL, the member's files are only set aside. */
    const char *source;
    bool undoes;          /* brings a generation back, instead of `source` */
    unsigned undo_number; /* 0: `undo_name` names its data */
    const char *undo_name;
    const char *data_dir;
    const char *wal_dir; /* "": member/wal */
    const char *name;    /* that the source must have; "": the old store's, if readable */
    bool empty;          /* --empty: directories without a member are not a wrong path */
};

/* Describes a generation, to help the user choose one for an undo. A field that cannot be read is
 * zero. */
struct offline_generation {
    unsigned number;
    uint64_t cluster_id;
    struct offline_data_name name;
    uint64_t term;      /* of the last entry in its store */
    int64_t last_index; /* of its WAL */
    int64_t revision;   /* of the store, which after a crash lacks the last writes of the WAL */
    int64_t written_ms; /* when the store or the WAL was last modified */
    /* The member has entries from after its founding or restore, or its store is unreadable. */
    bool had_leader;
};

struct offline_installed {
    struct offline_swap swap;
    struct offline_generation generations[OFFLINE_GENERATIONS_MAX]; /* the newest first */
    size_t generation_count;
    struct offline_data_name in_place; /* of the member's present data, if that has had a leader */
    /* These describe `source`. All but `members` also describe what an undo has brought back. */
    struct membership *members;
    uint64_t member_id, cluster_id;
    int64_t revision;
};

/* Installs `job->source`, after finishing any interrupted installation. If that source is in place
 * already, nothing changes, so the command can be repeated safely.
 *
 * Owner:  on success, gives `out->members`, for membership_unref().
 * Errors: E_LOCKED the member, or another installation, is running; E_ACCES the member's files
 *         cannot be read; E_CONFIG the source or the directories are the wrong ones; E_CORRUPT the
 *         source is damaged; E_NOSPACE. These errors leave the member unchanged. After E_NOMEM or
 *         an error of the disk, a second call finishes the installation. */
int offline_install(const struct offline_install *job, struct offline_installed *out,
                    struct errmsg *em);

#endif
