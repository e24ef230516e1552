/* Verifies a newly written store before it replaces a user's data. Internal to the module.
 *
 * While the source is copied, `struct convert__expected` sums up the row count and the digest that
 * each table of the copy must have. convert__check() then reads the new file back, and compares
 * those sums, the consistent index, the members and any SHA-256 trailer.
 *
 * It also passes each row to the loaders of a server's start (storage/trial.h), and counts the
 * faults in a `struct convert__exam`. The copy may have as many faults as its source, so that a
 * damaged store can still be rescued, but no more. */
#ifndef CONVERT_CHECK_H
#define CONVERT_CHECK_H

#include "backend/row.h"
#include "convert/copy.h"
#include "storage/trial.h"

/* --- the rows that a copy must have ----------------------------------------------------------- */

/* Applies the overlay and the dropped rows of `copy` by itself, so that a writer's mistake with
 * them shows too. Begins zeroed, but for `copy`. */
struct convert__expected {
    const struct convert_copy *copy;
    struct tally kept; /* the rows of the source that remain */
    uint64_t key_rows; /* that the source has given */
};

/* Notes the source's next row of table `t`. A NULL `x` is allowed. */
void convert__expect(struct convert__expected *x, enum table t, struct bytes key,
                     struct bytes value);
/* The same for a revision that is compressed. */
void convert__expect_packed(struct convert__expected *x, const struct row *row);
/* Forgets the rows of a table that is read again. */
void convert__expect_again(struct convert__expected *x, enum table t);

/* --- what a start makes of a store ------------------------------------------------------------ */

enum convert__part { CONVERT__REVISIONS, CONVERT__LEASES, CONVERT__OTHER_TABLES, CONVERT__PARTS };

/* Counts what a start refuses. In the caller's storage, not to be moved. */
struct convert__exam {
    struct tally seen;
    uint64_t faults[CONVERT__PARTS];
    struct errmsg first[CONVERT__PARTS];
    struct storage_trial trial;
};

/* Call convert__exam_deinit() in any case. Errors: E_NOMEM. */
int convert__exam_begin(struct convert__exam *e, const struct alloc *alloc);
/* A walk_row_fn for all tables, whose `arg` is the exam. Errors: E_NOMEM. */
int convert__exam_row(void *arg, enum table t, struct bytes key, struct bytes value);
/* Reads the small tables through `face`. Errors: E_NOMEM, those of the disk. */
int convert__exam_end(struct convert__exam *e, const struct backend *face, struct errmsg *em);
void convert__exam_deinit(struct convert__exam *e);

/* --- the verdict ------------------------------------------------------------------------------ */

/* Reads the file `path` back, and checks it as publish.h describes. `before` is the exam of the
 * source; if it is NULL, `x->copy->from` is examined when that matters.
 * Errors: E_IO the file is not as it was meant; E_NOMEM, those of the disk. */
int convert__check(const struct convert_opts *o, const char *path,
                   const struct convert__expected *x, const struct convert__exam *before,
                   struct errmsg *em);

#endif
