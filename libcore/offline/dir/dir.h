/* Opens a data directory for a tool, and changes the store in it. Every tool opens its directory
 * here, so that all tools see the data that the member's next start would serve.
 *
 * The server's own start code (storage/start.h) decides which file is the store, whether the WAL
 * belongs to that store, and which entries the store has not applied yet. Those entries are the
 * "tail". The members of a store of etcd 3.5 or older are corrected as in the server's conversion
 * (v2/correction.h), if the WAL is read. Opening a directory changes no file.
 * Thread: one at a time. */
#ifndef OFFLINE_DIR_H
#define OFFLINE_DIR_H

#include "offline/db_replace.h"
#include "offline/dir/paths.h"
#include "storage/start.h"
#include "storage/transfer.h"
#include "v2/correction.h"

enum offline_dir_use {
    OFFLINE_DIR_STORE,  /* only the store and the markers; works with any WAL */
    OFFLINE_DIR_READ,   /* also the WAL; takes no lock */
    OFFLINE_DIR_WRITE,  /* also locks the store against servers, until offline_dir_unlock() */
    OFFLINE_DIR_REWRITE /* only member/snap/db, locked, for a copy that keeps every row */
};

/* Work that a crash has interrupted, and that the next start finishes. */
enum offline_dir_work {
    OFFLINE_DIR_SETTLED,
    OFFLINE_DIR_CONVERTING, /* the store is db.upstream */
    OFFLINE_DIR_INSTALLING, /* the store is INDEX.snap.db */
    OFFLINE_DIR_REBUILDING  /* the store is missing, or older than the newest snapshot */
};

/* An error that does not keep a directory from being opened. */
struct offline_dir_error {
    int rc;
    struct errmsg em;
};

/* The caller provides the struct, and only reads it. It has pointers into itself, so it must not be
 * moved. */
struct offline_dir {
    const struct offline_opts *o;
    struct datadir paths;
    /* These four are also set if the store cannot be opened. */
    char store_path[STORAGE_PATH_BYTES_MAX];
    enum offline_dir_work work;
    bool diverged;  /* member/diverged exists */
    bool rejoining; /* member/rejoin exists */

    struct offline__target store;
    struct storage_state state;       /* its `members` are NULL if they cannot be read */
    struct offline_dir_error refusal; /* why the server does not start here */

    /* The store is of etcd 3.5 or older, and why `state.members` are then not corrected. */
    bool is_old;
    struct offline_dir_error members_error;

    /* The tail. It can often be read even if the server refuses to start. */
    bool has_wal;
    struct offline_dir_error tail_error;
    struct wal_snapshot stored; /* the store's last entry */
    const struct raft_entry *tail;
    size_t tail_count;
    uint64_t member_id;

    /* The store with the tail, or its committed part; set by offline_dir_catch_up(). */
    struct offline_db *current; /* store.db itself, if there was nothing to apply */
    struct membership *members;
    struct wal_snapshot applied;
    size_t in_doubt; /* the last so many of its entries are not known to be committed */

    /* private */
    enum offline_dir_use use;
    bool unlocked;
    struct wal_opts wal;
    struct storage_start start;
    struct v2_correction correction;
};

/* Opens the data directory `root` (paths.h), with the WAL in `wal_dir`, or in member/wal if
 * that is NULL or "". Call offline_dir_close() also after an error.
 *
 * Owner:  borrows `o` until offline_dir_close().
 * Errors: those of offline_db_open(); E_CONFIG a restore has not finished; E_EXIST there are two
 *         stores of upstream's. */
int offline_dir_open(struct offline_dir *d, const struct offline_opts *o, const char *root,
                     const char *wal_dir, enum offline_dir_use use, struct errmsg *em);

void offline_dir_unlock(struct offline_dir *d);
void offline_dir_close(struct offline_dir *d);

/* Reads the consistent index, the versions and the members of a store into the zeroed `*out`. Call
 * storage_state_deinit() also after an error. Errors: E_CORRUPT, E_NOMEM, E_IO. */
int offline_dir_read_state(struct offline_db *db, struct storage_state *out, struct errmsg *em);

/* Returns true if a restore has made this directory and no member has started on it. The WAL then
 * has no entries after the store, so a tool does not need to find the WAL. */
bool offline_dir_is_unused_restore(const struct offline_dir *d);

/* Describes `d->work`, which is not OFFLINE_DIR_SETTLED. Returns static text. */
const char *offline_dir_work_text(const struct offline_dir *d);

/* Reports a text to `d->o->warn`. */
void offline_dir_warn(const struct offline_dir *d, const char *format, ...)
    __attribute__((format(printf, 2, 3)));

/* Warns if the member has diverged or has begun to rejoin, since its data may then not be the
 * cluster's. */
void offline_dir_warn_of_marks(const struct offline_dir *d);

/* --- the entries that are not applied yet (tail.c) -------------------------------------------- */

/* Returns the number of entries after `index` that carry a request. */
size_t offline_dir_requests_after(const struct offline_dir *d, raft_index index);

struct offline_catch_up {
    bool takes_all;  /* also the entries that are not known to be committed (replay/replay.h) */
    bool skips_v2;   /* requests of the v2 API are left out, instead of being an error */
    bool keeps_kind; /* the copy has the store's kind; otherwise it is LMDB */
    bool corrects;   /* wrong rows of members are reason enough for a copy */
};

/* Sets `current`, `members` and `applied`. If the tail has requests, they are applied to a
 * temporary copy of the store, which has the corrected members. After an error, the three
 * fields describe the store without the tail.
 * Errors: `tail_error`; E_CORRUPT the store is damaged, or an entry cannot be applied;
 *         E_UNSUPPORTED only an older etcd can apply one; those of writing the copy. */
int offline_dir_catch_up(struct offline_dir *d, struct offline_catch_up how, struct errmsg *em);

/* After a catch-up: warns of the entries that are not known to be committed, applied or not. */
void offline_dir_warn_of_uncommitted(const struct offline_dir *d);

/* Returns the size of the cluster, after offline_dir_catch_up(). This member counts even if the
 * store does not list it yet, so that a joiner is never taken for a cluster of one. */
size_t offline_dir_member_count(const struct offline_dir *d);

/* Gives `current`, or the store before a catch-up. Only offline_dir_close() may follow. */
struct offline_db *offline_dir_take(struct offline_dir *d);

/* --- changes that no raft entry describes (change.c), with OFFLINE_DIR_WRITE ------------------ */

/* Checks that the server would start on this store and WAL, and calls offline_dir_catch_up(). On an
 * error, `em` tells the user what to do first.
 * Errors: E_UNSUPPORTED, `refusal`, `members_error`, those of offline_dir_catch_up(). */
int offline_dir_prepare(struct offline_dir *d, struct offline_catch_up how, struct errmsg *em);

/* Replaces the store by `current`, if that has more entries. The WAL is synced first, since no
 * start accepts a store that is ahead of its WAL. If an applied entry would make upstream panic, a
 * snapshot is recorded as by offline_dir_cover_hazards().
 * Errors: those of the WAL and of convert_publish(). */
int offline_dir_apply(struct offline_dir *d, struct errmsg *em);

struct offline_change {
    struct convert_copy copy;         /* of the new store, whose consistent index is `applied` */
    const struct membership *members; /* of the new store */
    const char *name;                 /* of the temporary file, db.tmp.NAME */
    struct wal_change what;           /* for a later `restore --replay` */
};

/* Applies the tail, records a raft snapshot, and then replaces the store. The snapshot makes
 * joiners receive the changed store, since the old entries would rebuild the unchanged one
 * (storage/sendable.h). After an error or a crash, the directory holds the old data or the new.
 * `bytes` gets the new size, and may be NULL.
 * Errors: as offline_dir_apply(). */
int offline_dir_change(struct offline_dir *d, const struct offline_change *change, uint64_t *bytes,
                       struct errmsg *em);

/* Records a raft snapshot if the WAL has an applied entry on which upstream panics
 * (apply/hazard.h), so that upstream's start does not replay that entry. Also completes the header
 * of the last segment, without which upstream cannot start. Call this before any other change;
 * OFFLINE_DIR_READ is enough.
 * Errors: those of the WAL and of snap_write(). */
int offline_dir_cover_hazards(struct offline_dir *d, struct errmsg *em);

/* Records in the WAL that `applied` is committed, if the store was ours. A sole voter leaves that
 * to its next write, and upstream's forced start drops what follows the commit index. Needs no lock
 * on the store. Errors: those of the WAL. */
int offline_dir_record_commit(struct offline_dir *d, struct errmsg *em);

#endif
