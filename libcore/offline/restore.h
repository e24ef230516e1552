/* `snapshot restore`: new data directories of ours from a snapshot, one member at a time or a whole cluster at once.
 *
 * The targets are checked and marked first, so that no server starts empty there if the restore is
 * killed. The snapshot's SHA-256, pages and rows are all checked. A directory grows as
 * DATADIR/member.restore and becomes DATADIR/member by one rename; a WAL elsewhere grows in
 * WALDIR/wal.restore and moves up before that. What a failed
 * restore has made, it takes away again.
 *
 * What is written follows upstream byte for byte (bbolt-format.md 13), but the store, which is LMDB
 * unless `to_bbolt` is set.
 *
 * The caller makes every choice between the steps: new, mark, read, write, end. If the targets
 * depend on the content, mark follows read. After an error, only end may follow.
 * Thread: one at a time. */
#ifndef OFFLINE_RESTORE_H
#define OFFLINE_RESTORE_H

#include "base/arena.h"
#include "config/cluster.h"
#include "membership/membership.h"
#include "offline/db_file.h"

/* Point-in-time recovery: the entries of a WAL that are applied to the snapshot first. */
struct offline_restore_replay {
    const char *wal_dir; /* holds the segments */
    /* Where to stop; at most one is set. Without both, at the last entry. */
    int64_t to_revision;
    uint64_t to_index;
    bool or_less;       /* with `to_index`: the committed entries may end before it */
    bool wants_end;     /* `to_index` is only the last that is known, so a later gap is an error */
    bool ends_at_gap;   /* without a target: a gap ends the replay, and is not an error */
    bool refuses_doubt; /* entries that suggest another history are an error, not a warning */
    /* Filled by offline_restore_read(): */
    bool doubted; /* it has failed with E_INVAL for that reason */
    /* It has failed with E_INVAL, and the WAL has a gap or is truncated. A replay up to `index`
     * would succeed; if that is 0, none would. */
    bool meets_gap;
    int64_t from_revision, revision; /* of the snapshot, and of the result */
    uint64_t from_index, index;
};

struct offline_restore_mode {
    bool to_bbolt; /* write upstream's store */
    bool dry_run;  /* check everything, and write nothing */
};

/* Where one member goes. */
struct offline_restore_target {
    const char *data_dir; /* absent or empty */
    const char *wal_dir;  /* absent, or an empty volume; NULL or "": member/wal */
};

struct offline_restore_source {
    const char *snapshot;  /* plain or zstd-compressed */
    bool is_member;        /* `snapshot` is a data directory instead */
    const char *name;      /* of the snapshot in messages; NULL: its path */
    const char *spool_dir; /* for its decompressed copy; NULL: `temp_dir` of the options */
    bool skip_hash_check;
    bool wants_members;                    /* otherwise `members` of the content is NULL */
    struct offline_restore_replay *replay; /* may be NULL */
};

/* What the snapshot has, after any replay. */
struct offline_restore_content {
    int64_t last_row; /* its revision, to which the bump is added, as upstream does */
    int64_t revision; /* that clients have seen; higher if a compaction has removed the last rows */
    const struct membership *members;
    bool has_later_writes; /* from the WAL beside a member's store; a copy of the file lacks them */
};

/* The new cluster. */
struct offline_restore_plan {
    const struct config_cluster *cluster;
    const struct member *members; /* a part of the cluster's, with one for each target */
    uint64_t bump_revision;       /* unless 0, all earlier revisions are marked as compacted */
};

struct offline_restore;

/* Borrows `o` until offline_restore_end(), and gives `*out`. Errors: E_NOMEM. */
int offline_restore_new(const struct offline_opts *o, struct offline_restore_mode mode,
                        struct offline_restore **out);

/* Checks and marks the targets, once. Borrows them for the call.
 * Errors: E_EXIST a target is not empty; E_LOCKED another restore has it; those of the disk. */
int offline_restore_mark(struct offline_restore *r, const struct offline_restore_target *t,
                         size_t count, struct errmsg *em);

/* Opens the source, and applies any replay to a temporary copy. Without a replay, a member's own
 * store gets the WAL that lies beside it.
 *
 * Owner:  borrows what `source` points to, and lends `out->members`, until offline_restore_end().
 * Errors: those of offline_db_open() and offline_db_scan(); E_SNAP_HASH the SHA-256 is missing;
 *         E_CONFIG `wants_members`, but a voter may be missing from them; E_INVAL the WAL of
 *         `replay` does not continue the snapshot up to the target, and `em` names the revisions
 *         that are possible. */
int offline_restore_read(struct offline_restore *r, const struct offline_restore_source *source,
                         struct offline_restore_content *out, struct errmsg *em);

/* Writes all targets, and gives them their names. Borrows `plan` for the call.
 *
 * Errors: E_SNAP_HASH the SHA-256 is wrong; E_UNSUPPORTED the snapshot has tables that our store
 *         has no place for; E_CORRUPT a start would refuse the result; E_INVAL the bump is too
 *         large; those of the disk. */
int offline_restore_write(struct offline_restore *r, const struct offline_restore_plan *plan,
                          struct errmsg *em);

/* Frees `r`, which may be NULL. If `rc`, the result so far, is an error, first removes what the
 * restore has made. Returns `rc`, or the fault of the source that explains it. */
int offline_restore_end(struct offline_restore *r, int rc, struct errmsg *em);

#endif
