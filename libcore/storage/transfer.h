/* Snapshots between members: describing one that is sent, and the files of one that is received.
 *
 * A receiver makes these calls in the steps that server/cluster/install.h numbers:
 *
 *   1. With the receive slot (node/node_transfer.h), storage_incoming_begin(). A body that cannot
 *      be converted while it arrives goes into a temporary file: storage_incoming_save().
 *      The caller converts the body into a synced store and loads its tables.
 *      storage_incoming_keep(): that store becomes INDEX.snap.db.
 *   2. node_raft_snapshot(). If it refuses, or after an error: storage_incoming_discard().
 *   3. storage_write() of the PERSIST that follows.
 *   5. After NODE_APPLY_INSTALL (step 4) the caller renames the store into place, durably, and
 *      calls storage_incoming_placed().
 *   6. node_apply_installed(), storage_incoming_end().
 *
 * After a crash before step 3 the old state is intact. After one between steps 3 and 5,
 * storage_finish_install() puts INDEX.snap.db in place. Upstream and our earlier releases leave a
 * bbolt file under that name. */
#ifndef STORAGE_TRANSFER_H
#define STORAGE_TRANSFER_H

#include <stdatomic.h>

#include "storage/storage.h"
#include "storage/tables.h"

enum { STORAGE_PATH_BYTES_MAX = DATADIR_PATH_BYTES_MAX + 32 };

/* Makes the snapshot of a SEND_SNAPSHOT describe the store as `read` sees it, which is what the
 * caller then sends. Any thread. Errors: E_AGAIN the store is older than the snapshot that raft
 * asks for, or of a later term than the message; E_NOMEM, E_CORRUPT, E_TOOBIG, those of the
 * backend. */
int storage_describe(const struct backend *b, struct backend_read *read, const struct alloc *alloc,
                     struct raft_message *m, struct errmsg *em);

enum storage_incoming_step {
    STORAGE_INCOMING_IDLE,
    STORAGE_INCOMING_RECEIVING, /* from step 1 on */
    STORAGE_INCOMING_KEPT,      /* from the end of step 1 on */
    STORAGE_INCOMING_PLACED     /* from step 5 on */
};

/* The one snapshot that is being received. Begins zeroed, and belongs to the thread that has the
 * current step. */
struct storage_incoming {
    _Atomic enum storage_incoming_step step;
    struct storage storage;
    bool paced; /* set by the caller: the files are written with DISK_PACED */
    char body[STORAGE_PATH_BYTES_MAX];  /* exists only after storage_incoming_save() */
    char store[STORAGE_PATH_BYTES_MAX]; /* its temporary name, and then INDEX.snap.db */
};

/* No other snapshot may be between steps 1 and 6. Any thread. */
void storage_incoming_begin(struct storage_incoming *in, const struct storage *s);

/* Yields the piece of the body that begins at `offset`, empty at the end, or returns an error. */
typedef int (*storage_piece_fn)(void *arg, uint64_t offset, struct bytes *piece);

/* Writes the body and syncs it. Errors: those of `next` and of the disk. */
int storage_incoming_save(struct storage_incoming *in, storage_piece_fn next, void *arg,
                          struct errmsg *em);

/* Checks the loaded `state` against the message, whose snapshot it may advance, and names the store
 * INDEX.snap.db. Errors: as storage_state_check() and node_snapshot_check(); of the disk. */
int storage_incoming_keep(struct storage_incoming *in, const struct storage_state *state,
                          struct raft_message *m, struct errmsg *em);

/* Deletes the files, and ends. The converted store must be closed. */
void storage_incoming_discard(struct storage_incoming *in);

/* Deletes every INDEX.snap.db below `index`, which the store has durably reached. One at `index`
 * may be about to replace a damaged store. A failure is only logged. Any thread. */
void storage_drop_received(const struct storage *s, raft_index index);

/* Deletes the body, and every INDEX.snap.db that the new store, at `index`, has made useless. */
void storage_incoming_placed(struct storage_incoming *in, raft_index index);

void storage_incoming_end(struct storage_incoming *in);

/* What storage_finish_install() needs to know about the store's file format. */
struct storage_format {
    /* Reads the store's consistent index: 0 if there is no store, UINT64_MAX if it is damaged. */
    int (*applied)(void *arg, raft_index *out, struct errmsg *em);
    /* Converts `from` into the new, synced store `to`. Returns 1, and writes nothing, if `from` is
     * a sound store already. */
    int (*convert)(void *arg, const char *from, const char *to, struct errmsg *em);
    void *arg;
};

/* Finds out whether there is any INDEX.snap.db. Errors: of the disk. */
int storage_has_received(const struct storage *s, bool *out);

/* Names in `body` the INDEX.snap.db that a start puts in the place of a store at index `applied`.
 * Changes nothing. Returns 1 if there is one, else 0. Errors: of the disk and of wal_survey(). */
int storage_find_received(const struct storage *s, raft_index applied,
                          char body[STORAGE_PATH_BYTES_MAX], struct errmsg *em);

/* Before the store is opened: replaces it by INDEX.snap.db if the WAL begins after it, and
 * deletes those that are not newer than the store.
 * Errors: those of `format`, of the disk and of wal_survey(). */
int storage_finish_install(const struct storage *s, const struct storage_format *format,
                           struct errmsg *em);

#endif
