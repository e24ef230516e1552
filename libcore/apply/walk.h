/* Inside of module apply: a walk over both branches and every level of a txn, in the order of the
 * wire format, without recursion and without a limit on depth. */
#ifndef APPLY_WALK_H
#define APPLY_WALK_H

#include <stdbool.h>

#include "base/stack.h"
#include "etcdserverpb.pb-c.h"

enum apply__event {
    APPLY__END,
    APPLY__ENTER, /* the txn of the top level begins */
    APPLY__OP,    /* `op` is the next op of the top level; never a txn */
    APPLY__LEAVE  /* the txn of the top level ends */
};

/* A txn that the walk is inside. */
struct apply__level {
    const Etcdserverpb__TxnRequest *txn;
    size_t ops_begun;  /* counted over both branches */
    uint64_t notes[2]; /* the caller's; zero at first */
};

struct apply__walk {
    const Etcdserverpb__RequestOp *op;
    struct apply__level *level;  /* the top level; valid until the next step */
    struct apply__level *parent; /* the level around it; NULL for the outermost */

    const Etcdserverpb__TxnRequest *root; /* until it is entered */
    bool leaving;
    struct stack levels;
    struct apply__level first[8];
};

/* Borrows `txn` and `alloc` until apply__walk_deinit(). `w` must not move. */
void apply__walk_init(struct apply__walk *w, const Etcdserverpb__TxnRequest *txn,
                      const struct alloc *alloc);
void apply__walk_deinit(struct apply__walk *w);

/* Returns the next enum apply__event. Errors: E_NOMEM. */
int apply__walk_next(struct apply__walk *w);

/* As apply_cost_txn(), with `extra` (may be NULL) added to the cost of each put. It returns
 * a number of bytes, or an error that ends the walk. */
int apply__cost_txn(const Etcdserverpb__TxnRequest *r, const struct alloc *alloc,
                    int64_t (*extra)(void *arg, const Etcdserverpb__PutRequest *put), void *arg,
                    uint64_t *out);

/* Whether the level's latest op is in its failure branch. */
static inline bool apply__in_failure(const struct apply__level *l)
{
    return l->ops_begun > l->txn->n_success;
}

#endif
