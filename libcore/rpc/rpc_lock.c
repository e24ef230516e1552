/* The Lock service, and the wait that it shares with Election.Campaign (recipe: lock/lock.h).
 *
 *   grant a lease (if none is given) -> enqueue -> [adopt] -> check <-> watch
 *                                                             check -> [adopt]
 *
 * Enqueue, adopt and check reply when the claim owns the lock. Once the call has written the key,
 * every failure and the departure of the client lead to its withdrawal. */
#include "pb/pack.h"
#include "rpc/rpc_errand.h"
#include "v3electionpb.pb-c.h"
#include "v3lockpb.pb-c.h"

enum {
    DEFAULT_TTL_S = 60,  /* of the lease for a request that names none, as upstream */
    WITHDRAWALS_MAX = 30 /* of three tries each, which outlast a partition of several minutes */
};

static void enqueue(struct rpc_errand *e);
static void adopt(struct rpc_errand *e);
static void check(struct rpc_errand *e);
static void withdraw(struct rpc_errand *e);

/* --- the two ends of a wait ------------------------------------------------------------------- */

/* A key that stays behind gets the lock, and keeps it for as long as its lease is renewed. If the
 * caller has lost the right to delete it, the member does so as root, as it expires leases. That
 * lends no right: the withdrawal touches only the key that this call was allowed to write. */
static void on_not_withdrawn(struct rpc_errand *e)
{
    if (e->denied) {
        e->metadata.token = (struct bytes){.data = NULL};
        e->common_name = AUTH_ROOT;
    } else {
        rpc__errand_report(e);
    }
    if ((e->passing || e->denied) && ++e->withdrawals < WITHDRAWALS_MAX) {
        withdraw(e);
    } else {
        rpc__errand_fail(e);
    }
}

static void on_older(struct rpc_errand *e, const void *response)
{
    const Etcdserverpb__RangeResponse *r = response;
    e->claim.written = r->n_kvs > 0 ? e->checked_revision : 0;
    withdraw(e);
}

/* A key has stayed if its turn has come and the latest write is another's. */
static void on_withdrawn(struct rpc_errand *e, const void *response)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Range",
                                         .response = &etcdserverpb__range_response__descriptor,
                                         .on_response = on_older,
                                         .on_failure = on_not_withdrawn,
                                         .completes = true,
                                         .repeatable = true};
    e->checked_revision = lock_read_withdraw(&e->claim, response);
    if (e->checked_revision == 0) {
        rpc__errand_fail(e);
        return;
    }
    int rc = lock_put_older(&e->claim, e->checked_revision, rpc__errand_request(e));
    rpc__errand_start(e, &STEP, rc);
}

static void withdraw(struct rpc_errand *e)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_withdrawn,
                                         .on_failure = on_not_withdrawn,
                                         .completes = true,
                                         .repeatable = true};
    if (e->claim.written == 0) {
        rpc__errand_fail(e);
        return;
    }
    /* A client that requires a leader is told at once; its key is deleted when there is one. */
    if (e->metadata.wants_leader) rpc__errand_report(e);
    e->metadata.wants_leader = false;
    rpc__errand_start(e, &STEP, lock_put_withdraw(&e->claim, rpc__errand_request(e)));
}

static void expire(struct rpc_errand *e)
{
    rpc__errand_set_error(e, GRPC_UNKNOWN, bytes_str("mutex: session is expired"));
    rpc__errand_fail(e);
}

/* A call that has found its key is a repeat, and the first call's withdrawal may have come late. */
static void key_is_gone(struct rpc_errand *e)
{
    (e->claim.written != e->claim.revision ? enqueue : expire)(e);
}

static void withdraw_because(struct rpc_errand *e, const char *text)
{
    rpc__errand_set_error(e, GRPC_UNKNOWN, bytes_str(text));
    withdraw(e);
}

static void reply_elected(struct rpc_errand *e)
{
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;
    V3electionpb__CampaignResponse response = V3ELECTIONPB__CAMPAIGN_RESPONSE__INIT;
    leader.name = rpc__binary(e->name);
    leader.key = rpc__binary(e->claim.key);
    leader.rev = e->claim.revision;
    leader.lease = e->claim.lease;
    response.header = &e->header; /* that of the enqueue, as upstream */
    response.leader = &leader;
    rpc__errand_reply(e, &response.base);
}

static void reply_owner(struct rpc_errand *e, Etcdserverpb__ResponseHeader *header)
{
    if (e->campaign) {
        reply_elected(e);
        return;
    }
    V3lockpb__LockResponse response = V3LOCKPB__LOCK_RESPONSE__INIT;
    response.header = header;
    response.key = rpc__binary(e->claim.key);
    rpc__errand_reply(e, &response.base);
}

/* --- waiting ---------------------------------------------------------------------------------- */

static void on_watched(struct rpc_errand *e, const void *response)
{
    const Etcdserverpb__WatchResponse *r = response;
    if (r->n_events > 0 || r->compact_revision != 0) {
        check(e);
    } else if (r->canceled) {
        withdraw_because(e, r->cancel_reason);
    } else if (r->created && !e->watches_own_key) {
        /* A waiter whose lease ends learns it now, not when its turn would have come. */
        e->watches_own_key = true;
        int rc = lock_put_watch_delete(e->claim.key, e->checked_revision, rpc__errand_request(e));
        if (rc < 0) {
            withdraw_because(e, err_text(rc));
        } else if (rpc_local_sendable(e->call)) {
            rpc_local_send(e->call, buf_bytes(&e->request));
        }
    }
}

static void on_checked(struct rpc_errand *e, const void *response)
{
    static const struct rpc_step WATCH = {.service = "etcdserverpb.Watch",
                                          .method = "Watch",
                                          .response = &etcdserverpb__watch_response__descriptor,
                                          .on_response = on_watched,
                                          .on_failure = withdraw};
    const Etcdserverpb__TxnResponse *r = response;
    struct bytes predecessor = BYTES_EMPTY;
    int state = lock_read_check(&e->claim, r, &predecessor);
    if (state == LOCK_OWNED) {
        reply_owner(e, r->header);
    } else if (state == LOCK_WAITING) {
        e->watches_own_key = false;
        e->checked_revision = r->header->revision;
        int rc = lock_put_watch_delete(predecessor, e->checked_revision, rpc__errand_request(e));
        rpc__errand_start(e, &WATCH, rc);
    } else if (state == LOCK_SHARED) {
        adopt(e);
    } else if (state == LOCK_EXPIRED) {
        key_is_gone(e);
    } else {
        withdraw_because(e, err_text(state));
    }
}

static void check(struct rpc_errand *e)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_checked,
                                         .on_failure = withdraw,
                                         .repeatable = true};
    rpc__errand_start(e, &STEP, lock_put_check(&e->claim, rpc__errand_request(e)));
}

/* --- joining the queue ------------------------------------------------------------------------ */

/* Continues after an enqueue or an adoption. A call whose client has gone adopts nothing, so if it
 * arrives after its repeat, it leaves the key alone. */
static void proceed(struct rpc_errand *e, const Etcdserverpb__TxnResponse *r, int state)
{
    if (state < 0 || !rpc__errand_wanted(e)) {
        withdraw_because(e, err_text(state < 0 ? state : E_CANCELED));
        return;
    }
    if (state == LOCK_EXPIRED) {
        key_is_gone(e);
        return;
    }
    e->header = *r->header;
    if (state == LOCK_OWNED) {
        reply_owner(e, r->header);
    } else {
        (state == LOCK_SHARED ? adopt : check)(e);
    }
}

static void on_adopted(struct rpc_errand *e, const void *response)
{
    proceed(e, response, lock_read_adopt(&e->claim, response));
}

static void adopt(struct rpc_errand *e)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_adopted,
                                         .on_failure = withdraw,
                                         .completes = true};
    /* A campaign writes its value once; after that, the key has the value of a later call. */
    const struct bytes *value = e->campaign && e->claim.written == 0 ? &e->value : NULL;
    rpc__errand_start(e, &STEP, lock_put_adopt(&e->claim, value, rpc__errand_request(e)));
}

static void on_enqueued(struct rpc_errand *e, const void *response)
{
    proceed(e, response, lock_read_enqueue(&e->claim, response));
}

static void on_not_enqueued(struct rpc_errand *e)
{
    if (e->claim.revision == 0 || e->code != GRPC_NOT_FOUND) {
        rpc__errand_fail(e);
        return;
    }
    e->code = GRPC_OK; /* the key has gone with its lease, which has a message of its own */
    expire(e);
}

static void enqueue(struct rpc_errand *e)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_enqueued,
                                         .on_failure = on_not_enqueued,
                                         .completes = true};
    rpc__errand_start(e, &STEP, lock_put_enqueue(&e->claim, e->value, rpc__errand_request(e)));
}

static void on_granted(struct rpc_errand *e, const void *response)
{
    const Etcdserverpb__LeaseGrantResponse *r = response;
    if (lock_claim_init(&e->claim, e->name, r->id, &e->arena) == 0) {
        enqueue(e);
        return;
    }
    rpc__errand_set_error(e, GRPC_RESOURCE_EXHAUSTED, bytes_str(err_text(E_NOMEM)));
    rpc__errand_fail(e);
}

void rpc__contend(struct rpc_errand *e)
{
    static const struct rpc_step GRANT = {
        .service = "etcdserverpb.Lease",
        .method = "LeaseGrant",
        .response = &etcdserverpb__lease_grant_response__descriptor,
        .on_response = on_granted};
    if (e->claim.lease != 0) {
        enqueue(e);
        return;
    }
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = DEFAULT_TTL_S;
    rpc__errand_start(e, &GRANT, pb_pack(&request.base, rpc__errand_request(e)));
}

/* --- the handlers ----------------------------------------------------------------------------- */

void rpc__lock(struct rpc_call *c, struct bytes msg)
{
    const V3lockpb__LockRequest *r = rpc__unpack(c, &v3lockpb__lock_request__descriptor, msg);
    if (r == NULL) return;
    struct rpc_errand *e = rpc__errand_new(c, r->name, r->lease, RPC_NO_BYTES);
    if (e != NULL) rpc__contend(e);
}

static void on_unlocked(struct rpc_errand *e, const void *response)
{
    V3lockpb__UnlockResponse out = V3LOCKPB__UNLOCK_RESPONSE__INIT;
    out.header = ((const Etcdserverpb__DeleteRangeResponse *)response)->header;
    rpc__errand_reply(e, &out.base);
}

void rpc__unlock(struct rpc_call *c, struct bytes msg)
{
    static const struct rpc_step STEP = {
        .service = "etcdserverpb.KV",
        .method = "DeleteRange",
        .response = &etcdserverpb__delete_range_response__descriptor,
        .on_response = on_unlocked};
    const V3lockpb__UnlockRequest *r = rpc__unpack(c, &v3lockpb__unlock_request__descriptor, msg);
    if (r == NULL) return;
    struct rpc_errand *e = rpc__errand_new(c, RPC_NO_BYTES, 0, RPC_NO_BYTES);
    if (e == NULL) return;
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = r->key;
    rpc__errand_start(e, &STEP, pb_pack(&request.base, rpc__errand_request(e)));
}
