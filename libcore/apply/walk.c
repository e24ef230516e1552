/* The walk over a txn, and the jobs that need nothing else: kept leases, cost and encoding. */
#include "apply/walk.h"

#include "apply/apply_int.h"
#include "pb/pack.h"
#include "pb/wire.h"

void apply__walk_init(struct apply__walk *w, const Etcdserverpb__TxnRequest *txn,
                      const struct alloc *alloc)
{
    w->root = txn;
    w->leaving = false;
    w->levels = STACK_IN(w->first, alloc);
}

void apply__walk_deinit(struct apply__walk *w)
{
    stack_deinit(&w->levels);
}

static int event(struct apply__walk *w, enum apply__event e)
{
    w->level = stack_top(&w->levels);
    w->parent = w->levels.count > 1 ? w->level - 1 : NULL;
    w->leaving = e == APPLY__LEAVE;
    return (int)e;
}

static int enter(struct apply__walk *w, const Etcdserverpb__TxnRequest *txn)
{
    struct apply__level *l = stack_push(&w->levels);
    if (l == NULL) return E_NOMEM;
    *l = (struct apply__level){.txn = txn};
    w->root = NULL;
    return event(w, APPLY__ENTER);
}

int apply__walk_next(struct apply__walk *w)
{
    if (w->root != NULL) return enter(w, w->root);
    ASSERT(w->levels.count > 0);
    if (w->leaving && --w->levels.count == 0) return APPLY__END;
    struct apply__level *l = stack_top(&w->levels);
    const Etcdserverpb__TxnRequest *t = l->txn;
    if (l->ops_begun == t->n_success + t->n_failure) return event(w, APPLY__LEAVE);
    size_t i = l->ops_begun++;
    w->op = i < t->n_success ? t->success[i] : t->failure[i - t->n_success];
    if (w->op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
        return enter(w, w->op->request_txn);
    }
    return event(w, APPLY__OP);
}

int apply_txn_kept_leases(const Etcdserverpb__TxnRequest *r, const struct alloc *alloc,
                          struct buf *out)
{
    struct apply__walk w;
    apply__walk_init(&w, r, alloc);
    int rc;
    while ((rc = apply__walk_next(&w)) > 0) {
        if (rc == APPLY__OP &&
            w.op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT &&
            w.op->request_put->ignore_lease) {
            rc = pb_put_bytes(out, 1, apply__bytes(w.op->request_put->key));
        }
        if (rc < 0) break;
    }
    apply__walk_deinit(&w);
    return rc;
}

/* ---- cost: a level's notes are the costs of its two branches ---- */

int apply__cost_txn(const Etcdserverpb__TxnRequest *r, const struct alloc *alloc,
                    int64_t (*extra)(void *arg, const Etcdserverpb__PutRequest *put), void *arg,
                    uint64_t *out)
{
    struct apply__walk w;
    apply__walk_init(&w, r, alloc);
    int rc;
    while ((rc = apply__walk_next(&w)) > 0) {
        uint64_t *costs = w.level->notes;
        if (rc == APPLY__LEAVE) {
            uint64_t dearer = costs[0] > costs[1] ? costs[0] : costs[1];
            if (w.parent == NULL) {
                *out = dearer;
            } else {
                w.parent->notes[apply__in_failure(w.parent)] += dearer;
            }
        } else if (rc == APPLY__OP &&
                   w.op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
            const Etcdserverpb__PutRequest *p = w.op->request_put;
            const int64_t more = extra != NULL ? extra(arg, p) : 0;
            if (more < 0) {
                rc = (int)more;
                break;
            }
            costs[apply__in_failure(w.level)] += apply_cost_put(p->key.len, p->value.len) +
                                                 (uint64_t)more;
        }
    }
    apply__walk_deinit(&w);
    return rc;
}

int apply_cost_txn(const Etcdserverpb__TxnRequest *r, const struct alloc *alloc, uint64_t *out)
{
    return apply__cost_txn(r, alloc, NULL, NULL, out);
}

/* ---- encoding: protobuf-c recurses, so it gets only the messages without a txn inside ---- */

enum { TXN_COMPARE = 1, TXN_SUCCESS = 2, TXN_FAILURE = 3, OP_TXN = 4 };
enum { NOTE_BYTES, NOTE_ORDINAL };

static uint32_t branch_field(const struct apply__level *l)
{
    return apply__in_failure(l) ? TXN_FAILURE : TXN_SUCCESS;
}

/* Returns the request in an op, or NULL. Its field number is the op's `request_case`. */
static const ProtobufCMessage *op_request(const Etcdserverpb__RequestOp *op)
{
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
        return &op->request_put->base;
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)
        return &op->request_range->base;
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
        return &op->request_delete_range->base;
    ASSERT(op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET);
    return NULL;
}

static size_t op_size(const Etcdserverpb__RequestOp *op)
{
    const ProtobufCMessage *m = op_request(op);
    return m == NULL ? 0 : pb_len_size(op->request_case, pb_packed_size(m));
}

static int measure_event(const struct apply__walk *w, int e, struct stack *sizes)
{
    uint64_t *notes = w->level->notes;
    if (e == APPLY__OP) {
        notes[NOTE_BYTES] += pb_len_size(TXN_SUCCESS, op_size(w->op));
    } else if (e == APPLY__ENTER) {
        for (size_t i = 0; i < w->level->txn->n_compare; i++) {
            size_t bytes = pb_packed_size(&w->level->txn->compare[i]->base);
            notes[NOTE_BYTES] += pb_len_size(TXN_COMPARE, bytes);
        }
        notes[NOTE_ORDINAL] = sizes->count;
        if (stack_push(sizes) == NULL) return E_NOMEM;
    } else {
        *(size_t *)stack_at(sizes, notes[NOTE_ORDINAL]) = notes[NOTE_BYTES];
        size_t op_bytes = pb_len_size(OP_TXN, notes[NOTE_BYTES]);
        if (w->parent != NULL) w->parent->notes[NOTE_BYTES] += pb_len_size(TXN_SUCCESS, op_bytes);
    }
    return 0;
}

/* Fills `sizes` with the encoded size of each txn, in the order in which they begin. */
static int measure(const Etcdserverpb__TxnRequest *r, struct stack *sizes)
{
    struct apply__walk w;
    apply__walk_init(&w, r, sizes->alloc);
    int rc;
    while ((rc = apply__walk_next(&w)) > 0 && (rc = measure_event(&w, rc, sizes)) == 0) {}
    apply__walk_deinit(&w);
    return rc;
}

static int put_op(struct buf *out, uint32_t number, const Etcdserverpb__RequestOp *op)
{
    const ProtobufCMessage *m = op_request(op);
    if (m == NULL) return pb_put_len(out, number, 0);
    const size_t bytes = pb_packed_size(m);
    int rc = pb_put_len(out, number, pb_len_size(op->request_case, bytes));
    if (rc == 0) rc = pb_put_len(out, op->request_case, bytes);
    return rc < 0 ? rc : pb_pack_sized(m, bytes, out);
}

static int put_txn_head(const struct apply__walk *w, size_t bytes, struct buf *out)
{
    int rc = 0;
    if (w->parent != NULL) {
        rc = pb_put_len(out, branch_field(w->parent), pb_len_size(OP_TXN, bytes));
        if (rc == 0) rc = pb_put_len(out, OP_TXN, bytes);
    }
    for (size_t i = 0; rc == 0 && i < w->level->txn->n_compare; i++) {
        rc = pb_pack_field(TXN_COMPARE, &w->level->txn->compare[i]->base, out);
    }
    return rc;
}

static int put_txns(const Etcdserverpb__TxnRequest *r, const struct stack *sizes, struct buf *out)
{
    struct apply__walk w;
    apply__walk_init(&w, r, sizes->alloc);
    const size_t *size = stack_at(sizes, 0);
    int rc;
    while ((rc = apply__walk_next(&w)) > 0) {
        if (rc == APPLY__ENTER) {
            rc = put_txn_head(&w, *size++, out);
        } else if (rc == APPLY__OP) {
            rc = put_op(out, branch_field(w.level), w.op);
        }
        if (rc < 0) break;
    }
    apply__walk_deinit(&w);
    return rc;
}

int apply_txn_pack(const Etcdserverpb__TxnRequest *r, const struct alloc *alloc, struct buf *out)
{
    size_t first[16];
    struct stack sizes = STACK_IN(first, alloc);
    size_t start = out->len;
    int rc = measure(r, &sizes);
    if (rc == 0) rc = put_txns(r, &sizes, out);
    if (rc == 0) ASSERT(out->len - start == *(size_t *)stack_at(&sizes, 0));
    if (rc < 0) out->len = start;
    stack_deinit(&sizes);
    return rc;
}
