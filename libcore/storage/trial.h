/* Finds out whether a start would load a store, without the memory that a start takes.
 *
 * The caller scans the store, and passes each row to a trial, which gives it to the loaders of a
 * start (tables.h). Revisions are only parsed, and no key index is built. A row that fails does not
 * end the trial, so all faults can be listed. Every check of a store that is not in use takes its
 * verdict from here.
 *
 * Thread: one at a time. */
#ifndef STORAGE_TRIAL_H
#define STORAGE_TRIAL_H

#include "storage/tables.h"

/* In the caller's storage, and not to be moved. */
struct storage_trial {
    struct storage_state state; /* after the end; `members` is NULL if they cannot be read */
    /* private */
    struct storage_load load;
    struct backend face;
};

/* Call storage_trial_deinit() in any case. Errors: E_NOMEM. */
int storage_trial_init(struct storage_trial *t, const struct alloc *alloc);
void storage_trial_deinit(struct storage_trial *t);

/* Borrows a row of any table. Errors: E_CORRUPT a start refuses it, and `em` says why; E_NOMEM. */
int storage_trial_row(struct storage_trial *t, enum table table, struct bytes key,
                      struct bytes value, struct errmsg *em);

/* Returns whether one of the rows so far has loaded the lease `id`. */
bool storage_trial_has_lease(const struct storage_trial *t, int64_t id);

/* After the last row, reads the small tables through `face`. Errors: the same, and the disk's. */
int storage_trial_end(struct storage_trial *t, const struct backend *face, struct errmsg *em);

#endif
