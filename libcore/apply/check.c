/* The shape of requests, and what they cost.
 *
 * Nested txns are walked with a stack of frames. Overlaps of one branch are in check_overlap.c. */
#include "apply/apply_int.h"
#include "apply/check_int.h"
#include "apply/walk.h"

/* ---- single requests ------------------------------------------------------------------------- */

int apply_check_range(const Etcdserverpb__RangeRequest *r)
{
    if (r->key.len == 0) return E_EMPTY_KEY;
    int order = (int)r->sort_order;
    int target = (int)r->sort_target;
    if (order < 0 || order > ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND) {
        return E_INVALID_SORT_OPTION;
    }
    if (target < 0 || target > ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE) {
        return E_INVALID_SORT_OPTION;
    }
    return 0;
}

int apply_check_range_stream(const Etcdserverpb__RangeRequest *r)
{
    int rc = apply_check_range(r);
    if (rc < 0) return rc;
    bool by_key = r->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY;
    bool descends = r->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    if (!by_key || descends) return E_RANGE_STREAM_SORT;
    bool filtered = r->min_mod_revision != 0 || r->max_mod_revision != 0 ||
                    r->min_create_revision != 0 || r->max_create_revision != 0;
    return filtered ? E_RANGE_STREAM_FILTER : 0;
}

int apply_check_put(const Etcdserverpb__PutRequest *r)
{
    if (r->key.len == 0) return E_EMPTY_KEY;
    if (r->ignore_value && r->value.len != 0) return E_VALUE_PROVIDED;
    if (r->ignore_lease && r->lease != 0) return E_LEASE_PROVIDED;
    return 0;
}

int apply_check_delete_range(const Etcdserverpb__DeleteRangeRequest *r)
{
    return r->key.len == 0 ? E_EMPTY_KEY : 0;
}

int apply_check_size(size_t bytes, size_t bytes_max)
{
    return bytes > bytes_max ? E_REQUEST_TOO_LARGE : 0;
}

/* ---- txns: limits and single ops ------------------------------------------------------------- */

/* Apply must treat an unknown result as true, and ignore the operand of another target, because
 * upstream's members do. An operand of zero is accepted, since it means the same as none. Clients
 * for PHP and Crystal write that zero as the text "0" in `value`. */
static int check_compare(const Etcdserverpb__Compare *c)
{
    if (c->key.len == 0) return E_EMPTY_KEY;
    if ((unsigned)c->result > ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL ||
        (unsigned)c->target > ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE)
        return E_COMPARE_UNKNOWN;
    /* The operands are numbered in the order of their targets, and the numbers share a union. */
    const int operand = (int)c->target_union_case - ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
    if (operand < 0 || operand == (int)c->target) return 0;
    if (c->target_union_case != ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE)
        return c->version == 0 ? 0 : E_COMPARE_OPERAND;
    const struct bytes text = bytes_of(c->value.data, c->value.len);
    return text.len == 0 || bytes_eq(text, bytes_str("0")) ? 0 : E_COMPARE_OPERAND;
}

/* Checks a txn when it is entered. Its first note is the limit left for the txns inside it. */
static int txn_enter(struct apply__level *l, size_t ops_max)
{
    const Etcdserverpb__TxnRequest *txn = l->txn;
    size_t n = txn->n_compare;
    if (n < txn->n_success) n = txn->n_success;
    if (n < txn->n_failure) n = txn->n_failure;
    if (n > ops_max) return E_TOO_MANY_OPS;
    for (size_t i = 0; i < txn->n_compare; i++) {
        int rc = check_compare(txn->compare[i]);
        if (rc < 0) return rc;
    }
    l->notes[0] = ops_max - n;
    return 0;
}

static int check_op(const Etcdserverpb__RequestOp *op)
{
    switch ((int)op->request_case) {
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
        return apply_check_range(op->request_range);
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT: return apply_check_put(op->request_put);
    case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE:
        return apply_check_delete_range(op->request_delete_range);
    default: return E_KEY_NOT_FOUND;
    }
}

static int check_ops(const Etcdserverpb__TxnRequest *r, size_t ops_max, const struct alloc *alloc)
{
    struct apply__walk w;
    apply__walk_init(&w, r, alloc);
    int rc;
    while ((rc = apply__walk_next(&w)) > 0) {
        if (rc == APPLY__ENTER) {
            rc = txn_enter(w.level, w.parent == NULL ? ops_max : w.parent->notes[0]);
        } else if (rc == APPLY__OP) {
            rc = check_op(w.op);
        }
        if (rc < 0) break;
    }
    apply__walk_deinit(&w);
    return rc;
}

int apply_check_txn(const Etcdserverpb__TxnRequest *r, size_t ops_max, const struct alloc *alloc)
{
    int rc = check_ops(r, ops_max, alloc);
    if (rc == 0) rc = apply__check_overlap(r->success, r->n_success, alloc);
    if (rc == 0) rc = apply__check_overlap(r->failure, r->n_failure, alloc);
    return rc;
}

int apply_txn_settle(Etcdserverpb__TxnRequest *r, const struct alloc *alloc)
{
    struct apply__walk w;
    apply__walk_init(&w, r, alloc);
    int rc;
    while ((rc = apply__walk_next(&w)) > 0) {
        if (rc == APPLY__OP &&
            w.op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE &&
            w.op->request_range->revision < 0)
            w.op->request_range->revision = 0;
    }
    apply__walk_deinit(&w);
    return rc;
}

/* ---- what a txn is --------------------------------------------------------------------------- */

static bool all_ranges(Etcdserverpb__RequestOp *const *ops, size_t n, bool serializable)
{
    for (size_t i = 0; i < n; i++) {
        if (ops[i]->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) return false;
        if (serializable && !ops[i]->request_range->serializable) return false;
    }
    return true;
}

bool apply_txn_is_readonly(const Etcdserverpb__TxnRequest *r)
{
    return all_ranges(r->success, r->n_success, false) &&
           all_ranges(r->failure, r->n_failure, false);
}

bool apply_txn_is_serializable(const Etcdserverpb__TxnRequest *r)
{
    if (r->n_success + r->n_failure == 0) return false;
    return all_ranges(r->success, r->n_success, true) && all_ranges(r->failure, r->n_failure, true);
}

/* ---- cost ------------------------------------------------------------------------------------ */

/* What upstream takes for the metadata of a key. */
#define COST_KEY_OVERHEAD 256

uint64_t apply_cost_put(size_t key_bytes, size_t value_bytes)
{
    return (uint64_t)COST_KEY_OVERHEAD + key_bytes + value_bytes;
}
