/* A member's durable state as a whole: the order in which the WAL, .snap files and the store are
 * written, and what a start makes of them.
 *
 * The module starts no thread and does not know the store's file format, so the server and the
 * simulator run the same code. This header covers writing; see also storage/start.h,
 * storage/tables.h and storage/transfer.h. */
#ifndef STORAGE_STORAGE_H
#define STORAGE_STORAGE_H

#include "node/node_raft.h"
#include "snap/datadir.h"
#include "wal/wal.h"

/* Where a member keeps its state. Both parts are borrowed for the life of the member. */
struct storage {
    const struct datadir *dir;
    const struct wal_opts *opts; /* also the disk, allocator and log output of the other files */
};

static inline struct snap_opts storage_snap_opts(const struct storage *s)
{
    return (struct snap_opts){.disk = s->opts->disk, .alloc = s->opts->alloc, .log = s->opts->log};
}

/* Writes node's outputs to an open WAL, in batches. Belongs to the WAL thread. */
struct storage_writer {
    struct wal *wal;
    /* Writes a .snap file as snap_write() does. Called by the WAL thread and by workers. */
    int (*write_snap)(void *arg, const struct snap_content *content, struct errmsg *em);
    void *arg;
    raft_index received_index; /* of the last snapshot from a leader */
    bool sync_asked;           /* by a write of this batch */
    /* Those of the last PERSIST that had any, for the records of snapshots. */
    uint8_t terms[NODE_TERMS_BYTES_MAX];
    size_t terms_len;
};

/* Adds a borrowed PERSIST to the batch.
 * Errors: E_AGAIN no space for a .snap file, and the WAL is as before; those of wal_save(). */
int storage_write(struct storage_writer *w, const struct node_persist *p, struct errmsg *em);

/* A snapshot of the member's own state, as NODE_APPLY_SNAPSHOT describes it. All is borrowed. */
struct storage_snapshot {
    raft_index index;
    raft_term term;
    const struct raft_conf_state *conf;
    const struct membership *members;
};

/* Writes the snapshot's .snap file. Any thread. Errors: E_NOMEM, those of `write_snap`. */
int storage_write_snap_file(const struct storage_writer *w, const struct storage_snapshot *snap,
                            const struct alloc *alloc, struct errmsg *em);

/* Adds the snapshot's record to the batch, after its file is written. Errors: as wal_save(). */
int storage_write_snap_record(struct storage_writer *w, const struct storage_snapshot *snap,
                              struct errmsg *em);

/* Returns true if the batch may be reported to node only after storage_sync(). */
bool storage_sync_due(const struct storage_writer *w);

/* Makes the batch durable. Errors: as wal_sync(). */
int storage_sync(struct storage_writer *w, struct errmsg *em);

/* Releases the segments that a start from the durable snapshot at `index` does not need. Upstream
 * keeps one more when a segment begins exactly there, and so does this unless `frugal`. */
void storage_release(struct storage_writer *w, raft_index index, bool frugal);

/* Renames the store, if there is one, to db.broken, in place of an earlier one. Any thread.
 * Errors: those of the disk. */
int storage_keep_broken(const struct storage *s, struct errmsg *em);

/* Removes the mark of a rebuild from the WAL. If that fails, the next start tries again.
 * Any thread. */
void storage_end_rebuild(const struct storage *s);

/* These delete the oldest .snap files, or released segments, down to `count` (0: keep all).
 * Failures are only logged, since they cost nothing but space. Any thread. */
void storage_purge_snaps(const struct storage *s, size_t count);
/* Returns as wal_purge_except() does, but 0 after an error. */
int storage_purge_wal(const struct storage *s, struct wal_keep keep);

#endif
