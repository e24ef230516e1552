/* `snapshot restore`: new data directories of ours from a snapshot, one member at a time or a whole cluster at once.
 *
 * The targets are checked and marked first, so that no server starts empty there if the restore is
 * killed. The snapshot's SHA-256, pages and rows are all checked. A directory grows as
 * DATADIR/member.restore and becomes DATADIR/member by one rename; a WAL elsewhere grows in
 * WALDIR/wal.restore and moves up before that. What a failed
 * restore has made, it takes away again.
 *
 * What is written follows upstream byte for byte (bbolt-format.md 13), but the store, which is LMDB
 * unless `to_bbolt` is set. */
#ifndef OFFLINE_RESTORE_H
#define OFFLINE_RESTORE_H

#include "base/arena.h"
#include "config/cluster.h"
#include "membership/membership.h"
#include "offline/db_file.h"

/* Point-in-time recovery: the entries of a WAL that are applied to the snapshot first. */
struct offline_restore_replay {
    const char *wal_dir; /* holds the segments */
    /* Where to stop; at most one is set. Without both, at the last committed entry. */
    int64_t to_revision;
    uint64_t to_index;
    bool or_less;       /* with `to_index`: the committed entries may end before it */
    bool wants_end;     /* `to_index` is only the last that is known, so a later gap is an error */
    bool refuses_doubt; /* entries that suggest another history are an error, not a warning */
    /* Filled by offline_restore(): */
    bool doubted; /* it has failed with E_INVAL for that reason */
    /* It has failed with E_INVAL, and the WAL has a gap or is truncated. A replay up to `index`
     * would succeed; if that is 0, none would. */
    bool meets_gap;
    int64_t from_revision, revision; /* of the snapshot, and of the result */
    uint64_t from_index, index;
};

/* Where one member goes. */
struct offline_restore_target {
    const struct member *member; /* of the cluster */
    const char *data_dir;        /* absent or empty */
    const char *wal_dir;         /* absent, or an empty volume; NULL or "": member/wal */
};

/* What the snapshot has, after any replay. */
struct offline_restore_content {
    int64_t last_row; /* its revision, to which the bump is added, as upstream does */
    int64_t revision; /* that clients have seen; higher if a compaction has removed the last rows */
    const struct membership *members;
};

struct offline_restore {
    const struct offline_opts *opts;
    const char *snapshot;  /* plain or zstd-compressed */
    bool is_member;        /* `snapshot` is a data directory instead */
    const char *name;      /* of the snapshot in messages; NULL: its path */
    const char *spool_dir; /* for its decompressed copy; NULL: `opts->temp_dir` */
    const struct config_cluster *cluster;
    uint64_t bump_revision; /* only with mark_compacted, and the other way round */
    bool mark_compacted;
    bool skip_hash_check;
    bool to_bbolt;                         /* write upstream's store */
    bool dry_run;                          /* look at everything, make nothing */
    struct offline_restore_replay *replay; /* may be NULL */
    /* Called once the targets are marked, for slow work that finds the snapshot. It may change
     * `snapshot`, `is_member`, `name`, `spool_dir` and `*replay`; its error ends the restore.
     * May be NULL. */
    int (*find_source)(void *arg, struct errmsg *em);
    /* Called before anything is copied. It may set `cluster`, `bump_revision`, `mark_compacted`
     * and the targets' members. If there are no targets yet, it fills the caller's array and sets
     * `*count`. Its error ends the restore. May be NULL. */
    int (*complete)(void *arg, const struct offline_restore_content *content, size_t *count,
                    struct errmsg *em);
    bool wants_members; /* otherwise `content->members` is NULL */
    void *arg;
};

/* That the targets can take what comes. Errors: E_EXIST with upstream's words; of the disk. */
int offline_restore_check_targets(const struct offline_opts *o,
                                  const struct offline_restore_target *t, size_t count,
                                  struct errmsg *em);

/* Restores all targets or none: when one fails, those before it are taken away again.
 *
 * Errors: those of offline_restore_check_targets(), offline_db_open(), offline_db_scan();
 *         E_SNAP_HASH the SHA-256 is missing or another; E_UNSUPPORTED the snapshot has tables that
 *         our store has no place for; E_CORRUPT a start would refuse the result; E_CONFIG
 *         `wants_members`, but a voter may be missing from them; of the disk.
 *         With `replay`: E_INVAL the WAL does not continue
 *         the snapshot up to the target, and `em` names the revisions that are possible. No target
 *         has been touched then. */
int offline_restore(const struct offline_restore *r, const struct offline_restore_target *t,
                    size_t count, struct errmsg *em);

#endif
