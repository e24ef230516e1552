/* Which right each part of a request needs. */
#include "apply/permit.h"

#include "apply/apply_int.h"
#include "apply/walk.h"

static int permit_range(const struct apply_permit *p, enum auth_right right,
                        ProtobufCBinaryData key, ProtobufCBinaryData range_end)
{
    return auth_check_range(p->auth, p->who, right, apply__bytes(key), apply__bytes(range_end));
}

int apply_permit_lease(const struct apply_permit *p, lease_id id, enum auth_right right)
{
    ASSERT(p->auth != NULL);
    if (id == LEASE_NONE || p->leases == NULL || auth_check_root(p->auth, p->who) == 0) return 0;
    struct bytes key;
    for (bool more = lease_key_first(p->leases, id, &key); more;) {
        struct bytes end;
        int rc = auth_check_from(p->auth, p->who, right, key, &end);
        if (rc < 0 || end.len == 0) return rc;
        key = end;
        more = lease_of_key(p->leases, end) == id || lease_key_after(p->leases, id, end, &key);
    }
    return 0;
}

int apply__permit_put(const struct apply_permit *p, const struct apply__put *put)
{
    int rc = auth_check_range(p->auth, p->who, AUTH_WRITE, put->key, BYTES_EMPTY);
    if (rc == 0) rc = apply_permit_lease(p, put->lease, AUTH_WRITE);
    if (rc < 0 || !put->prev_kv) return rc;
    return auth_check_range(p->auth, p->who, AUTH_READ, put->key, BYTES_EMPTY);
}

int apply__permit_delete(const struct apply_permit *p, const Etcdserverpb__DeleteRangeRequest *r)
{
    int rc = permit_range(p, AUTH_WRITE, r->key, r->range_end);
    return rc == 0 && r->prev_kv ? permit_range(p, AUTH_READ, r->key, r->range_end) : rc;
}

static int permit_op(const struct apply_permit *p, const Etcdserverpb__RequestOp *op)
{
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) {
        return permit_range(p, AUTH_READ, op->request_range->key, op->request_range->range_end);
    }
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE) {
        return apply__permit_delete(p, op->request_delete_range);
    }
    if (op->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) return 0;
    struct apply__put put;
    apply__put_from(op->request_put, &put);
    return apply__permit_put(p, &put);
}

static int permit_compares(const struct apply_permit *p, const Etcdserverpb__TxnRequest *txn)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < txn->n_compare; i++) {
        rc = permit_range(p, AUTH_READ, txn->compare[i]->key, txn->compare[i]->range_end);
    }
    return rc;
}

int apply_permit_txn(const struct apply_permit *p, const Etcdserverpb__TxnRequest *txn,
                     const struct alloc *alloc)
{
    if (!auth_enabled(p->auth)) return 0;
    struct apply__walk w;
    apply__walk_init(&w, txn, alloc);
    int rc;
    while ((rc = apply__walk_next(&w)) > 0) {
        if (rc == APPLY__ENTER) {
            rc = permit_compares(p, w.level->txn);
        } else if (rc == APPLY__OP) {
            rc = permit_op(p, w.op);
        }
        if (rc < 0) break;
    }
    apply__walk_deinit(&w);
    return rc;
}
