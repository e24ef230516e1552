/* Work on rows that takes several cores, such as compressing them. Rows are copied into a ring of
 * batches: one fills, the others have a thread each, and the oldest is collected when its place is
 * needed. Inside of the module. Thread: one, apart from `work`. */
#ifndef CONVERT_RING_H
#define CONVERT_RING_H

#include "backend/row.h"
#include "env/parallel.h"

enum { CONVERT__BATCHES_MAX = 8 }; /* by then, reading and building are the limit */

struct convert__batch {
    struct buf items, rows;
    bool wanted; /* some row needs `work` */
    void *thread;
    /* For `work`. */
    struct row_writer writer;
    struct row_reader reader;
    struct buf bodies;
    int rc;
    struct errmsg why; /* may stay empty after an error */
};

/* The caller sets the first four fields. `parallel` and `collect` may be NULL. */
struct convert__ring {
    const struct parallel *parallel;
    void (*work)(void *batch);
    /* Gets the batches in order, after their work has succeeded. */
    int (*collect)(void *arg, struct convert__batch *b, struct errmsg *em);
    void *arg;
    size_t count, filling;
    bool waiting; /* some batch has rows */
    struct convert__batch batch[CONVERT__BATCHES_MAX];
};

/* A place in a batch. All zeros is before its first row. */
struct convert__place {
    size_t index, offset;
    struct record row;
    struct row_head *head; /* `work` may change it */
};

/* Borrows `alloc`, which is used only without `r->parallel`, until the deinit. */
void convert__ring_init(struct convert__ring *r, const struct alloc *alloc);

/* Waits for the threads, and drops the rows that were not collected. All zeros is allowed. */
void convert__ring_deinit(struct convert__ring *r);

/* Copies a row and its head. A batch in which no row is `wanted` is only collected.
 * Errors, which may be those of an earlier row: E_NOMEM, E_TOOBIG; of `work` and `collect`. */
int convert__ring_put(struct convert__ring *r, struct record row, const struct row_head *head,
                      bool wanted, struct errmsg *em);

/* Collects all rows. Errors: of `work` and `collect`. */
int convert__ring_flush(struct convert__ring *r, struct errmsg *em);

/* Moves `*at` to the next row. Returns false after the last. */
bool convert__batch_next(const struct convert__batch *b, struct convert__place *at);

/* The `work` for revisions that are given with their compressed bodies: it decompresses each, which
 * verifies the checksum of its value. Its errors: E_CORRUPT, E_NOMEM. */
void convert__verify_batch(void *batch);

#endif
