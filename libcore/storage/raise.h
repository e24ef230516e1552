/* Raises the revision after a forced start whose member may lack acknowledged writes, so that no
 * client continues from a revision of the abandoned history (doc/decisions/restore.md).
 *
 * The kept entries have their results only at the old revisions, so they are applied first. These
 * are the steps, and every start continues them, with or without the flag:
 *
 *   1. member/raise gets the index of the last removal, and the new revision.
 *   2. The removals are written to the WAL (storage/force.h).
 *   3. All entries are applied to the store.
 *   4. A raft snapshot is recorded, so that a joiner gets the store and not the entries.
 *   5. One commit raises the store's revision, and marks it as compacted.
 *   6. The WAL records the new revision for a replay, and member/raise is removed.
 *
 * Thread: the one that starts the member. Arguments are borrowed. */
#ifndef STORAGE_RAISE_H
#define STORAGE_RAISE_H

#include "storage/applier.h"
#include "storage/start.h"

struct storage_raise {
    raft_index index; /* 0: none is pending */
    int64_t revision;
};

/* Step 1. Without space, it warns and returns 0. Errors: the others of the disk. */
int storage_raise_plan(const struct storage *s, struct storage_raise plan, struct errmsg *em);

/* Reads member/raise. A damaged one counts as none. Errors: those of the disk. */
int storage_raise_read(const struct storage *s, struct storage_raise *out, struct errmsg *em);

/* Takes steps 3 to 6 if they are pending, after storage_force(). Without space for them, or if the
 * store is too damaged, it warns and leaves the revision as it is for good.
 *
 * Returns 0 if nothing was pending. Returns 1 if the files have changed, so that the caller must
 * close the WAL and the store, and begin again with storage_open().
 * Errors: E_NOMEM; those of the disk and the backend. The next start then continues. */
int storage_raise(struct storage_start *st, const struct storage_applier_opts *store,
                  struct errmsg *em);

#endif
