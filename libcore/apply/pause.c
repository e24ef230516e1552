/* The pauses of an entry (apply/pause.h). */
#include "apply/pause.h"

#include "apply/apply_int.h"

static enum apply_pause range_pause(const struct mvcc_range *r)
{
    switch (r->state) {
    case MVCC_RANGE_WALK:
    case MVCC_RANGE_WALKED: return APPLY_PAUSE_RANGE_KEYS;
    case MVCC_RANGE_VALUES: return APPLY_PAUSE_RANGE_VALUES;
    case MVCC_RANGE_SORT: return APPLY_PAUSE_RANGE_SORT;
    case MVCC_RANGE_DONE: break;
    }
    return APPLY_PAUSE_RANGE_ROWS;
}

static enum apply_pause txn_pause(const struct apply_txn *x)
{
    if (x->phase == APPLY__CHECK) return APPLY_PAUSE_CHECK;
    if (x->phase == APPLY__COMPARE) {
        if (!x->range_open) return APPLY_PAUSE_PATH;
        const bool found = x->range.state == MVCC_RANGE_DONE;
        return found ? APPLY_PAUSE_COMPARE_ROWS : APPLY_PAUSE_COMPARE_KEYS;
    }
    ASSERT(x->phase == APPLY__EXEC);
    if (x->range_open) return range_pause(&x->range);
    return x->delete_open ? APPLY_PAUSE_DELETE : APPLY_PAUSE_OPS;
}

enum apply_pause apply_pause(const struct apply *a)
{
    if (a->stage == APPLY__CONF_OUT || a->stage == APPLY__CONF_IN) return APPLY_PAUSE_CONF;
    if (a->stage != APPLY__RUNNING) return APPLY_PAUSE_NONE;
    if (a->request.kind->op == APPLY_OP_LEASE_REVOKE) return APPLY_PAUSE_REVOKE;
    if (a->request.kind->op == APPLY_OP_LEASE_CHECKPOINT) return APPLY_PAUSE_CHECKPOINT;
    return txn_pause(&a->txn);
}

/* A txn reads rows only through these two views. */
void apply__txn_assert_no_reader(const struct apply_txn *x)
{
    ASSERT(mvcc_view_rests(x->base));
    ASSERT(!x->range_open || mvcc_view_rests(x->range.v));
}
