/* Inside of restore: the store's rows that change, and one member's directory. */
#ifndef OFFLINE_RESTORE_INT_H
#define OFFLINE_RESTORE_INT_H

#include "convert/copy.h"
#include "offline/db_file.h"
#include "offline/restore.h"
#include "os/filelock.h"
#include "snap/datadir.h"
#include "wal/wal_fs.h"

/* The rows that replace or remove those of the snapshot; all in `arena`. */
struct offline__restore_rows {
    struct bbolt_overlay *rows;
    size_t count;
    size_t cap;
};

/* Sets `*latest`, which must be 0, to the revision of the last row, without a scan.
 * Errors: E_CORRUPT, of the store. */
int offline__seek_latest(const struct backend *b, int64_t *latest);

/* Validates the store, and sets `*latest` in the same way. Errors: those of offline_db_scan(). */
int offline__scan_latest(struct offline_db *db, int64_t *latest, struct errmsg *em);

/* Replaces `*db`, the verified snapshot, by a temporary store with `replay` applied, and `*latest`
 * by its revision (replay/point_in_time.c). On an error both are unchanged. */
int offline__restore_replay(struct offline_restore_replay *replay, struct offline_db **db,
                            int64_t *latest, struct errmsg *em);

/* A member's store that was named as a file. */
struct offline__own_store {
    struct offline_db *db; /* the caller closes it, also after an error */
    bool has_later_writes; /* `db` now has writes that the file lacks */
    bool knows_members;    /* its rows of members can be trusted */
};

/* Replaces `s->db`, the store of the data directory `root`, by one with the entries of
 * that member's WAL (restore_wal.c). A WAL that is missing, damaged or of another store is only a
 * warning. Errors: those of offline_dir_open() and offline_dir_catch_up(), and of reading. */
int offline__restore_own_wal(const char *root, struct offline__own_store *s, struct errmsg *em);

#define OFFLINE__FIRST_SEGMENT "0000000000000000-0000000000000000.wal"
#define OFFLINE__WAL_RESTORING "wal.restore"

/* One target while it is made. */
struct offline__restore_dir {
    const struct offline_opts *o;
    char root[DATADIR_PATH_BYTES_MAX];
    size_t made_from; /* length of the first part of `root` that was not there; 0: all was */
    char building[DATADIR_PATH_BYTES_MAX]; /* ROOT/member.restore */
    char member[DATADIR_PATH_BYTES_MAX];   /* ROOT/member */
    char snap[DATADIR_PATH_BYTES_MAX];     /* BUILDING/snap */
    char db[DATADIR_PATH_BYTES_MAX];
    char wal[DATADIR_PATH_BYTES_MAX];       /* where the log is written */
    char wal_final[DATADIR_PATH_BYTES_MAX]; /* "": it goes with `building` */
    size_t wal_made_from;                   /* as made_from */
    bool was_marked;      /* by a restore that was killed; an undo keeps that mark */
    struct filelock lock; /* on `building`, while `begun` */
    bool begun, wal_placed, placed;
};

/* Names the places. E_TOOBIG. */
int offline__restore_dir_init(struct offline__restore_dir *d, const struct offline_opts *o,
                              const struct offline_restore_target *t, struct errmsg *em);
/* Makes the folders. */
int offline__restore_dir_begin(struct offline__restore_dir *d, struct errmsg *em);
/* Writes log and .snap file of `member`. */
int offline__restore_dir_log(struct offline__restore_dir *d, const struct config_cluster *c,
                             const struct member *member, struct errmsg *em);
/* Gives all its name; durable when it returns 0. */
int offline__restore_dir_place(struct offline__restore_dir *d, struct errmsg *em);
/* Releases the directory. With `undo`, first takes away whatever was made. */
void offline__restore_dir_end(struct offline__restore_dir *d, bool undo);

/* Makes the comparisons with which a replay begins. `latest` is the last revision of `db`.
 * Returns 1 if the WAL may not continue `db`: it has only other writes, which may all have failed.
 * Errors: E_INVAL the WAL does not continue `db`; E_NOMEM; those of the disk. */
int offline__replay_check(const char *wal_dir, struct offline_db *db, int64_t latest,
                          struct errmsg *em);

#endif
