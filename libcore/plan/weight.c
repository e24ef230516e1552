/* What a server with default limits would reject; see plan.h.
 *
 * No request reports a server's limits, and a dry run may have no server at all. So the operations
 * are measured as they would be sent, and the caller only warns. */
#include "base/limits.h"
#include "plan/plan_int.h"

/* A server measures a request with the header of its raft entry. This is the size of that header,
 * and of the request's own tag and length, for a request near the limit and without a user. */
enum {
    ENTRY_HEADER_BYTES = 18,
    REQUEST_BYTES_MAX = MAX_REQUEST_BYTES_DEFAULT - ENTRY_HEADER_BYTES
};

/* Adds `op`, or with `only_guard` its guard, to the transaction. */
static int add_to_txn(struct plan *p, const struct plan_op *op, bool only_guard)
{
    buf_reset(&p->weighed);
    const int rc = only_guard ? plan_op_put_guard(op, &p->weighed)
                              : plan_op_put(op, false, &p->weighed);
    if (rc < 0) return rc;
    p->txn.changes += !only_guard;
    p->txn.comparisons += op->guard != PLAN_OP_ALWAYS;
    p->txn.bytes += p->weighed.len;
    return 0;
}

static int weigh_alone(struct plan *p, const struct plan_op *op)
{
    buf_reset(&p->weighed);
    const int rc = plan_op_put(op, false, &p->weighed);
    if (rc == 0 && plan_op_request(buf_bytes(&p->weighed)).body.len > REQUEST_BYTES_MAX)
        plan_note(p, PLAN_NOTE_TOO_LARGE, op->key);
    return rc;
}

/* More bytes would not change the result. */
static struct bytes clipped(struct bytes s)
{
    if (s.len > MAX_REQUEST_BYTES_DEFAULT) s.len = MAX_REQUEST_BYTES_DEFAULT;
    return s;
}

int plan_weigh(struct plan *p, const struct plan_op *op)
{
    if (!p->rules.atomic && plan_op_size_max(op) <= REQUEST_BYTES_MAX) return 0;
    if (!plan__guards(p, PLAN_GUARD_SERVER_LIMITS)) return 0;
    struct plan_op short_op = *op;
    int rc = 0;
    short_op.key = clipped(op->key);
    short_op.value = clipped(op->value);
    if (!p->rules.atomic) return weigh_alone(p, &short_op);
    if (p->rules.compares && p->txn.comparisons == 0) {
        /* The end of a prefix is no longer than the prefix. */
        const struct plan_op guard = plan_prefix_guard(p, p->rules.prefix);
        rc = add_to_txn(p, &guard, true);
    }
    return rc < 0 ? rc : add_to_txn(p, &short_op, false);
}

bool plan_has_too_many_ops(const struct plan *p)
{
    return p->txn.changes > MAX_TXN_OPS_DEFAULT || p->txn.comparisons > MAX_TXN_OPS_DEFAULT;
}

bool plan_has_too_many_bytes(const struct plan *p)
{
    return p->txn.bytes > REQUEST_BYTES_MAX;
}
