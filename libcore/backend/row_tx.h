/* A write transaction of LMDB in terms of rows: it encodes them, and keeps the tally in step.
 *
 * The store's commits use it, and so does the copy that a defragmentation catches up. Keys and
 * values are the stored ones of backend_key.h. Functions return LMDB's codes, because the caller
 * decides by them whether a failure may be retried. MDB_CORRUPTED may come with a text in `damage`.
 *
 * Thread: one at a time, and a transaction stays on its thread. */
#ifndef BACKEND_ROW_TX_H
#define BACKEND_ROW_TX_H

#include <lmdb.h>

#include "backend/row.h"

struct row_tx {
    MDB_txn *txn; /* NULL while there is none */
    const MDB_dbi *dbi;
    struct row_writer writer;
    struct row_reader reader; /* of rows that are replaced or deleted */
    struct tally tally;       /* format 2: as of the changes so far */
    bool changed;
    bool deleted_compressed; /* the row of the last successful row_tx_del() */
    /* Stays while only revisions are deleted: the next record is mostly in the same leaf. */
    MDB_cursor *deleter;
    /* Appending to TABLE_KEY. */
    MDB_cursor *append; /* while only appends went there; LMDB frees it with the transaction */
    size_t leaf_count;
    size_t leaf_room; /* of the last leaf, as far as is known; it lasts between transactions */
    /* The row that is being put. */
    enum table table;
    bool appends;
    int sink_rc;
    struct errmsg damage;
};

void row_tx_init(struct row_tx *x, const struct alloc *alloc);
void row_tx_deinit(struct row_tx *x); /* all zeros is allowed */

/* Begins. New rows get the format of `env`. Borrows `dbi` until the transaction ends. */
int row_tx_begin(struct row_tx *x, MDB_env *env, const MDB_dbi *dbi,
                 enum backend_compression compression);

/* Adds or replaces a row. After an error of this or of row_tx_del(), only abort is left. */
int row_tx_put(struct row_tx *x, enum table t, struct record row);
/* MDB_NOTFOUND, which is not an error of the transaction, if the row is absent. */
int row_tx_del(struct row_tx *x, enum table t, struct bytes key);
/* Closes the cursor that row_tx_del() keeps. Call it before changing TABLE_KEY through LMDB. */
void row_tx_stop_deleting(struct row_tx *x);

/* Both end the transaction in any case. */
int row_tx_commit(struct row_tx *x);
void row_tx_abort(struct row_tx *x);

/* Reads the tally that transaction `txn_id` has committed, as `txn` sees it. */
int row_tx_read_tally(MDB_txn *txn, uint64_t txn_id, struct tally *out, struct errmsg *damage);

#endif
