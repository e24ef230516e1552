/* Reading the rows that a write will need (apply/probe.h). */
#include "apply/probe.h"

#include "apply/apply_int.h"
#include "apply/walk.h"

enum { ROWS_PER_WALK = 32 }; /* that a step through the index counts as, if it is not the last */

static bool may_read(const struct apply_probe *p)
{
    if (p->rows_left <= 0 || p->bytes_left <= 0) return false;
    return p->gate.may_read == NULL || p->gate.may_read(p->gate.arg);
}

/* Reads by parts, so that a long value needs no memory of its size. */
static int read_value(struct mvcc_view *v, const struct mvcc_row *row, size_t *whole_bytes)
{
    struct backend_part part = {.bytes = BYTES_EMPTY};
    size_t at = 0;
    do {
        const int rc = mvcc_view_part(v, row, at, &part, NULL);
        if (rc < 0) return rc;
        at += part.bytes.len;
    } while (at < part.whole_bytes);
    *whole_bytes = at;
    return 0;
}

static int read_ready(struct apply_probe *p, struct mvcc_range *range, bool values, size_t *at)
{
    for (struct backend_brief kv; *at < mvcc_range_ready(range); (*at)++) {
        if (!may_read(p)) return E_AGAIN;
        const struct mvcc_row *row = mvcc_range_row(range, *at);
        int rc = values ? read_value(range->v, row, &kv.whole_bytes)
                        : mvcc_view_brief(range->v, row, BACKEND_NEED_VERIFIED, &kv, NULL);
        if (rc < 0) return rc;
        p->rows_left--;
        p->bytes_left -= (int64_t)kv.whole_bytes;
    }
    mvcc_view_rest(range->v);
    return 0;
}

/* With `values`, applying the entry will decompress the rows, so that is tried too. */
static int read_rows(struct apply_probe *p, struct mvcc_range_opts o, int64_t revision, bool values)
{
    struct mvcc_view view;
    struct mvcc_range range;
    size_t at = 0;
    int rc = 0;
    if (mvcc_view_open(p->mvcc, revision, &view) < 0) return 0;
    o.window = MVCC_SLICE_KEYS;
    mvcc_range_init(&range, &view, &o);
    for (int more = 1; more > 0 && rc == 0;) {
        more = mvcc_range_step(&range, MVCC_SLICE_KEYS, NULL);
        rc = more < 0 ? more : read_ready(p, &range, values, &at);
        if (more > 0) p->rows_left -= ROWS_PER_WALK;
        if (rc == 0 && more > 0 && p->rows_left <= 0) rc = E_AGAIN;
    }
    mvcc_range_deinit(&range);
    mvcc_view_close(&view);
    return rc == E_CORRUPT || rc == E_AGAIN ? rc : 0;
}

static struct mvcc_range_opts keys(ProtobufCBinaryData key, ProtobufCBinaryData end)
{
    return (struct mvcc_range_opts){.key = apply__bytes(key), .end = apply__bytes(end)};
}

static int probe_put(struct apply_probe *p, const Etcdserverpb__PutRequest *q)
{
    const bool reads = q->ignore_value || q->ignore_lease || (q->prev_kv && p->responses);
    return reads ? read_rows(p, (struct mvcc_range_opts){.key = apply__bytes(q->key)}, 0,
                             q->ignore_value)
                 : 0;
}

static int probe_delete(struct apply_probe *p, const Etcdserverpb__DeleteRangeRequest *q)
{
    return q->prev_kv && p->responses ? read_rows(p, keys(q->key, q->range_end), 0, false) : 0;
}

/* A sort by value reads the rows while the entry is applied. */
static int probe_range(struct apply_probe *p, const Etcdserverpb__RangeRequest *q)
{
    const bool sorts = q->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
    const bool shows = p->responses && !q->count_only && !q->keys_only;
    const bool in_order = q->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY &&
                          q->sort_order != ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    struct mvcc_range_opts o = keys(q->key, q->range_end);
    if (in_order) o.limit = q->limit;
    return sorts || shows ? read_rows(p, o, q->revision, sorts) : 0;
}

static int probe_op(struct apply_probe *p, const Etcdserverpb__RequestOp *op)
{
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
        return probe_put(p, op->request_put);
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
        return probe_delete(p, op->request_delete_range);
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)
        return probe_range(p, op->request_range);
    return 0;
}

static int probe_compares(struct apply_probe *p, const Etcdserverpb__TxnRequest *q)
{
    int rc = 0;
    for (size_t i = 0; i < q->n_compare && rc == 0; i++) {
        const Etcdserverpb__Compare *c = q->compare[i];
        const bool values = c->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
        if (values || c->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE)
            rc = read_rows(p, keys(c->key, c->range_end), 0, values);
    }
    return rc;
}

static int probe_txn(struct apply_probe *p, const Etcdserverpb__TxnRequest *q)
{
    struct apply__walk walk;
    int rc = 0;
    apply__walk_init(&walk, q, p->alloc);
    for (int event; rc == 0 && (event = apply__walk_next(&walk)) > APPLY__END;) {
        if (event == APPLY__ENTER) rc = probe_compares(p, walk.level->txn);
        if (event == APPLY__OP) rc = probe_op(p, walk.op);
    }
    apply__walk_deinit(&walk);
    return rc;
}

int apply_probe(struct apply_probe *p, const ProtobufCMessage *request)
{
    const void *q = request;
    if (request->descriptor == &etcdserverpb__put_request__descriptor) return probe_put(p, q);
    if (request->descriptor == &etcdserverpb__txn_request__descriptor) return probe_txn(p, q);
    ASSERT(request->descriptor == &etcdserverpb__delete_range_request__descriptor);
    return probe_delete(p, q);
}
