/* A client that holds a lease, and with it a lock by the recipe of lock/lock.h. It stays with one
 * member for as long as that responds, so it keeps renewing at a leader that is cut off. */
#include <inttypes.h>

#include "sim.h"

enum { LOCK_OPS_MAX = 2 };

/* A TxnResponse with the first row of each range. */
struct response {
    Etcdserverpb__TxnResponse txn;
    Etcdserverpb__ResponseHeader header;
    Etcdserverpb__ResponseOp *list[LOCK_OPS_MAX];
    struct part {
        Etcdserverpb__ResponseOp op;
        Etcdserverpb__RangeResponse range;
        Mvccpb__KeyValue kv;
        Mvccpb__KeyValue *kvs;
    } parts[LOCK_OPS_MAX];
};

static void respond(const struct apply_result *result, struct response *r)
{
    *r = (struct response){.header = {.revision = result->revision}};
    r->txn.header = &r->header;
    r->txn.succeeded = result->ops[0].succeeded;
    r->txn.responses = r->list;
    r->txn.n_responses = result->op_count - 1;
    for (size_t i = 0; i < r->txn.n_responses; i++) {
        const struct apply_op *op = &result->ops[i + 1];
        struct part *p = &r->parts[i];
        r->list[i] = &p->op;
        if (op->kind != APPLY_OP_RANGE) continue;
        p->op.response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
        p->op.response_range = &p->range;
        p->kvs = &p->kv;
        p->range.kvs = &p->kvs;
        p->range.n_kvs = op->row_count > 0;
        if (op->row_count == 0) continue;
        /* Every key of the range is a contender's, and only its revisions matter. */
        p->kv.key = (ProtobufCBinaryData){2, (uint8_t *)(uintptr_t) "c/"};
        p->kv.create_revision = op->rows[0].create;
        p->kv.mod_revision = op->rows[0].mod;
    }
}

/* --- the lock --------------------------------------------------------------------------------- */

static void own(struct client *c, int64_t revision)
{
    const struct ref *r = &c->sim->ref;
    const struct ref_change *oldest = NULL;
    for (size_t i = 0; i < r->key_count; i++) {
        const struct ref_change *row = ref_get(r, &r->keys[i], revision);
        if (row == NULL || !ref_key_in(row->key, c->claim.prefix, c->claim.prefix_end)) continue;
        if (oldest == NULL || row->create < oldest->create) oldest = row;
    }
    if (oldest == NULL || oldest->lease != c->lease)
        world_fail(&c->sim->world, "lock: lease %" PRId64 " is given a lock out of turn", c->lease);
    c->sim->counts[c->lock == LESSEE_QUEUED ? COUNT_AWAITED_LOCKS : COUNT_LOCKS]++;
    c->lock = LESSEE_OWNS;
}

static void enter(struct client *c, int state, int64_t revision)
{
    if (state == LOCK_OWNED) own(c, revision);
    if (state == LOCK_WAITING) c->lock = LESSEE_QUEUED;
    if (state == LOCK_SHARED) c->lock = LESSEE_SHARES;
    if (state == LOCK_EXPIRED) c->lock = LESSEE_IDLE;
}

static void enqueued(struct client *c, int error, const struct apply_result *result)
{
    struct response r;
    if (error < 0) return;
    respond(result, &r);
    enter(c, lock_read_enqueue(&c->claim, &r.txn), result->revision);
}

static void adopted(struct client *c, int error, const struct apply_result *result)
{
    struct response r;
    if (error < 0) return;
    respond(result, &r);
    enter(c, lock_read_adopt(&c->claim, &r.txn), result->revision);
}

static void checked(struct client *c, int error, const struct apply_result *result)
{
    struct response r;
    struct bytes predecessor;
    if (error < 0) return;
    respond(result, &r);
    enter(c, lock_read_check(&c->claim, &r.txn, &predecessor), result->revision);
}

static void lock_step(struct client *c)
{
    struct buf *txn = &c->sim->scratch;
    buf_reset(txn);
    if (c->lock == LESSEE_IDLE) {
        (void)lock_put_enqueue(&c->claim, BYTES_EMPTY, txn);
        call_propose(c, FIELD_TXN, buf_bytes(txn), enqueued);
    } else if (c->lock == LESSEE_SHARES) {
        (void)lock_put_adopt(&c->claim, &BYTES_EMPTY, txn);
        call_propose(c, FIELD_TXN, buf_bytes(txn), adopted);
    } else if (c->lock == LESSEE_QUEUED) {
        (void)lock_put_check(&c->claim, txn);
        call_read(c, buf_bytes(txn), false, checked);
    } else {
        (void)lock_put_resign(&c->claim, txn);
        call_propose(c, FIELD_TXN, buf_bytes(txn), NULL);
        c->lock = LESSEE_IDLE;
    }
}

/* --- the lease -------------------------------------------------------------------------------- */

static bool is_replaced_leader(struct host *h)
{
    return h->p != NULL && atomic_load(&h->p->status.leader) && sim_leader(h->sim) != h;
}

/* The client may then turn to a replaced leader, which has never heard of the lease. */
static void granted(struct client *c, int error, const struct apply_result *result)
{
    struct sim *s = c->sim;
    if (error < 0) {
        c->lease = 0;
        return;
    }
    ref_promise(&s->ref, c->lease, c->sent_us + result->ops[0].ttl_s * WORLD_S);
    for (struct host *h = s->hosts; h < s->hosts + NET_HOSTS; h++) {
        if (is_replaced_leader(h)) (void)client_connect_to(c, h);
    }
}

static void grant(struct client *c)
{
    struct sim *s = c->sim;
    Etcdserverpb__LeaseGrantRequest q = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    if (s->last_lease + 1 == REF_LEASES_MAX) return;
    q.id = c->lease = ++s->last_lease;
    q.ttl = world_between(&s->world, 2, s->plan.checkpoint_us != 0 ? 4 : 3);
    c->lock = LESSEE_IDLE;
    (void)lock_claim_init(&c->claim, bytes_str("c"), c->lease, &s->arena);
    call_propose(c, FIELD_LEASE_GRANT, client_encode(c, &q.base), granted);
}

static void give_up(struct client *c)
{
    Etcdserverpb__LeaseRevokeRequest q = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    q.id = c->lease;
    c->sim->ref.leases[c->lease].given_up = true;
    c->lease = 0;
    call_propose(c, FIELD_LEASE_REVOKE, client_encode(c, &q.base), NULL);
}

/* After a failure the client often leaves the lease to expire, as if it were cut off too. */
static void renewed(struct client *c, int error, const struct apply_result *result)
{
    if (error == 0) return;
    if (error == E_LEASE_NOT_FOUND || world_chance(&c->sim->world, 70)) c->lease = 0;
    c->host = NULL;
}

void lessee_step(struct client *c)
{
    struct world *w = &c->sim->world;
    if (c->sim->healing || (!client_is_connected(c) && !client_connect(c))) return;
    uint64_t pick = world_below(w, 100);
    /* The worst case: it renews at a replaced leader for as long as it can, and never again. */
    bool was_misled = c->misled;
    c->misled = is_replaced_leader(c->host);
    if (was_misled && !c->misled) c->lease = 0;
    if (c->misled) pick = 99;
    if (c->lease == 0)
        grant(c);
    else if (pick < 2)
        give_up(c);
    else if (pick < 5)
        c->lease = 0;
    else if (pick < 35 && c->sim->plan.locks)
        lock_step(c);
    else
        call_renew(c, renewed);
}
