/* A start: from the WAL and a loaded store to both halves of the node.
 *
 *      storage_finish_install(), if there is a WAL (storage/transfer.h)
 *      storage_open()
 *      storage_force() (storage/force.h), and storage_raise() (storage/raise.h)
 *      storage_new_raft(), storage_new_apply()
 *      storage_start_deinit()
 *
 * Thread: the one that starts the member. */
#ifndef STORAGE_START_H
#define STORAGE_START_H

#include "storage/sendable.h"
#include "storage/storage.h"
#include "storage/tables.h"
#include "wal/wal_read.h"

/* The state of one start. The caller zeroes it, and sets `storage`. */
struct storage_start {
    struct storage storage;
    bool read_only;           /* set by storage_inspect(): nothing is locked or written */
    bool foreign;             /* the start is refused because the WAL is not this store's */
    bool unreadable;          /* the survey of the WAL has failed */
    bool rebuilds;            /* the store was lost, and is rebuilt from the whole WAL */
    bool awaits_repair;       /* nothing is applied until another member has sent its store */
    bool damaged;             /* the store is open in spite of damaged values */
    raft_index damaged_index; /* of that store, if other members may repair it */
    const char *advice_code;  /* of an error that has its own advice, or NULL; static */
    uint64_t member_id;
    uint64_t cluster_id;
    struct wal *wal;              /* NULL until the WAL is open; the caller closes it */
    struct wal_snapshot snapshot; /* after which the entries in `contents` begin */
    raft_index floor;             /* the snapshot's index before applied entries were skipped */
    raft_index newest_snapshot;
    raft_index rebuilt_at; /* call storage_end_rebuild() when the store has it durably; 0: never */
    struct storage_sendable sendable;
    struct wal_survey survey;
    struct wal_contents contents;
};

void storage_start_deinit(struct storage_start *st);

struct storage_open_opts {
    bool wal_exists;
    uint64_t member_id; /* for a new WAL */
    uint64_t cluster_id;
    /* Opens and loads the store (storage/tables.h), which sets `*state`. With `create`
     * it makes an empty one if there is none. It may call `walked`, unless that is NULL, once the
     * consistent index is loaded, so that the WAL is read while another thread builds the index.
     * Errors: E_NOENT, E_EOF or E_CORRUPT the store is lost; any other ends the start. */
    int (*open_store)(void *arg, bool create, int (*walked)(void *walked_arg), void *walked_arg,
                      struct errmsg *em);
    /* Likewise opens a new, empty store beside the damaged one, under a name that the next start
     * removes. NULL: the member must not start without its store. */
    int (*open_stand_in)(void *arg, struct errmsg *em);
    /* Likewise opens the damaged store itself, if every row's key is intact. May be NULL. */
    int (*open_damaged)(void *arg, struct errmsg *em);
    void *arg;
    struct storage_state *state;
};

/* Prepares the directory, and opens or creates the store and the WAL. `em` is required.
 * Errors: E_EXIST a store with data has no WAL; E_CORRUPT a lost store cannot be rebuilt; those of
 * `open_store`, of storage_state_check(), and of the steps below, which this function calls. */
int storage_open(struct storage_start *st, const struct storage_open_opts *o, struct errmsg *em);

/* For tools: returns what storage_open() and storage_new_raft() would for an intact store with
 * `state`, but locks and changes nothing. On success `st` is as after a start, without `wal`. */
int storage_inspect(struct storage_start *st, const struct storage_state *state, bool wal_exists,
                    struct errmsg *em);

/* Returns true if the store is as a restore writes it, and this server has not started on it. */
bool storage_is_unused_restore(const struct storage *s, const struct storage_state *state);

/* Checks, after storage_survey(), that a store which a restore has just written has the WAL of that
 * restore. The entries of another WAL would undo the restore. Errors: E_CONFIG. */
int storage_check_restored(struct storage_start *st, const struct storage_state *state,
                           struct errmsg *em);

/* Explains why a store with data cannot start without a WAL. Returns E_EXIST. */
int storage_refuse_without_wal(const struct storage *s, struct errmsg *em);

/* With the WAL open: checks that its entries lead to the store. Errors: as node_restore(). */
int storage_check_entries(struct storage_start *st, const struct storage_state *state,
                          struct errmsg *em);

/* Reads an existing WAL, changing nothing, and picks the newest committed snapshot record. May be
 * repeated. Errors: as wal_survey(). */
int storage_survey(struct storage_start *st, raft_index consistent_index, struct errmsg *em);

/* Upstream's words for a store that is older than the newest snapshot. */
#define STORAGE_NO_SNAPSHOT_FILE                                                                   \
    "failed to find database snapshot file (snap: snapshot file doesn't exist)"

/* Checks that a WAL which spans `snapshot` to `last` continues the store at `path`.
 * Errors: E_CORRUPT the WAL ends before the store; E_NOENT it begins after the store. */
int storage_check_reach(const char *path, raft_index consistent_index, raft_index last,
                        raft_index snapshot, struct errmsg *em);

/* Opens the surveyed WAL for writing if it continues the store, repairs a torn end, and makes what
 * it has found durable; with `read_only` it only reads it.
 * Errors: as storage_check_reach(), wal_survey_open() and wal_sync(). */
int storage_open_wal(struct storage_start *st, raft_index consistent_index, struct errmsg *em);

/* Creates the WAL of a new member. Errors: as wal_create(). */
int storage_create_wal(struct storage_start *st, uint64_t member_id, uint64_t cluster_id,
                       struct errmsg *em);

/* Syncs `dir` and up to `above` of its ancestors. A directory that cannot be opened or synced is
 * skipped, since this member cannot have created it. Errors: E_IO, E_TOOBIG. */
int storage_sync_dirs(const struct disk *d, const char *dir, size_t above, struct errmsg *em);

/* Syncs the store, the segments, the .snap files, the markers, and their directories.
 * Errors: E_NOMEM; those of the disk. */
int storage_sync_files(const struct storage *s, struct errmsg *em);

/* With the WAL open from its newest snapshot: gives the members as of its commit index.
 * Errors: E_NOTFOUND there is no voter but this member; E_CORRUPT, E_NOMEM,
 * those of snap_load_newest(). */
int storage_members_of_wal(const struct storage_start *st, struct membership **out,
                           struct errmsg *em);

/* Returns the open WAL and `state` as node takes them, without `conf`. It borrows from `st`. */
struct node_disk_state storage_disk_state(const struct storage_start *st,
                                          const struct storage_state *state);

/* Returns true if the member has no state yet, and so bootstraps or joins. */
bool storage_is_fresh(const struct storage_start *st, const struct storage_state *state);

struct storage_raft_opts {
    struct node_raft_opts node;
    const struct member *first; /* of a fresh member: those of its new cluster; none if it joins */
    size_t first_count;
};

/* Gives the raft half. Errors: E_NOMEM, E_CORRUPT, E_TOOBIG. */
int storage_new_raft(const struct storage_start *st, const struct storage_state *state,
                     const struct storage_raft_opts *opts, struct node_raft **out,
                     struct errmsg *em);

/* Gives the apply half. The indexes and the storage version of `opts` are set here.
 * Errors: as node_apply_new(). */
int storage_new_apply(const struct storage_start *st, const struct storage_state *state,
                      const struct node_apply_opts *opts, struct node_apply **out,
                      struct errmsg *em);

#endif
