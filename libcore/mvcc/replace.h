/* Replacing the whole store while it is being read, for a snapshot received from the leader.
 *
 * The first store of a process stays the handle of every reader. Functions that any thread may call
 * (the numbers, opening a view or a hash) forward to the newest store. A view that is already open
 * keeps reading the store that it was opened on. The writer uses the newest store directly. */
#ifndef MVCC_REPLACE_H
#define MVCC_REPLACE_H

#include "mvcc/mvcc.h"

struct mvcc_pin;

/* Makes `fresh`, a loaded store with the same index lock, the one that `first` forwards to. No
 * entry and no compaction may be open. The caller keeps owning every store, and frees them all
 * with mvcc_free() when no reader is left. Apply actor. */
void mvcc_replace(struct mvcc *first, struct mvcc *fresh);

/* Returns true if no view or hold is left on a store that was replaced. Any thread. */
bool mvcc_unused(struct mvcc *old);

/* Frees the index and the runs of an unused store; its backend may be closed afterwards. This
 * takes long for many keys. Any one thread. */
void mvcc_release(struct mvcc *old);

/* Keeps the newest store's backend open, for reading its tables directly. Unlike a view it does
 * not delay compactions. */
struct mvcc_hold {
    const struct backend *backend;
    struct mvcc_pin *pin; /* NULL: not open */
    const struct mvcc *store;
};

/* Opens a hold in the caller's storage. Any thread. Errors: E_NOMEM. */
int mvcc_hold_open(struct mvcc *m, struct mvcc_hold *out);

/* Makes a hold, open or not, one on the newest store that does delay compactions above `rev`, each
 * for READ_PIN_MAX_MS at most. It must have no read transaction. Any thread.
 * Errors: E_NOMEM, and the hold is closed. */
int mvcc_hold_keep(struct mvcc *m, int64_t rev, struct mvcc_hold *h);

/* Returns a value that changes whenever the store is replaced. Any thread. */
const void *mvcc_identity(const struct mvcc *m);

/* Closes a hold, if it is open. Its read transactions must have ended. Any thread. */
void mvcc_hold_close(struct mvcc_hold *h);

#endif
