/* What changed between two states of one LMDB file, without looking at what did not.
 *
 * LMDB never writes to a page that a state has which a reader still holds: a change gives the page, and all above it,
 * a new number. So a page that both states have is the same page, with all below it, and is passed over. What is left is
 * about as much as was written between the two, whatever the size of the store.
 *
 * Both states go in step, in key order. Where both stand in front of a subtree, equal numbers skip it, else the higher one (or
 * both) is entered; rows are compared with rows. A side that is in the middle of a leaf when the other is in front of one makes
 * that one enter it: one page more, then both are in step again. */
#ifndef BACKEND_DIFF_H
#define BACKEND_DIFF_H

#include <stdbool.h>

#include "backend/file.h"

struct backend_diff;

/* A record that was added, replaced or deleted; see row.h. */
struct backend_change {
    enum table table;
    bool del;
    struct bytes key; /* valid until the next call */
};

/* Compares `from`, which some read transaction held ever since, with `to`, the same file later, likewise held.
 *
 * Owner:   borrows both until backend_diff_free(); gives `*out`. Thread: one at a time. Errors: E_NOMEM. */
int backend_diff_new(const struct alloc *alloc, struct backend_file *from, struct backend_file *to,
                     struct backend_diff **out);
void backend_diff_free(struct backend_diff *d); /* NULL is allowed */

/* The next change, in order of table and key: 1, or 0 behind the last. A row may come that is as it was.
 * Errors: E_CORRUPT (backend_file_fault() says what), E_NOMEM, E_IO. */
int backend_diff_next(struct backend_diff *d, struct backend_change *out);

#endif
