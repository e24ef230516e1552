/* The Lock service, and the wait that it shares with Election.Campaign (recipe: lock/lock.h).
 *
 *   grant a lease (if none is given) -> enqueue -> [adopt] -> check <-> watch
 *                                                             check -> [adopt]
 *
 * A search follows an enqueue, adoption or check that has met a key of another name. A lease that
 * the call has granted is renewed during the wait, and before the reply.
 *
 * Enqueue, adopt and check reply when the claim owns the lock. Once the call has written the key,
 * every failure and the departure of the client lead to its withdrawal. */
#include "pb/pack.h"
#include "rpc/lock/renewal.h"
#include "rpc/lock/sequence.h"
#include "v3electionpb.pb-c.h"
#include "v3lockpb.pb-c.h"

enum {
    WITHDRAWALS_MAX = 30 /* of three tries each, which outlast a partition of several minutes */
};

static void enqueue(struct rpc_sequence *seq);
static void adopt(struct rpc_sequence *seq);
static void check(struct rpc_sequence *seq);
static void withdraw(struct rpc_sequence *seq);

/* --- the two ends of a wait ------------------------------------------------------------------- */

/* A key that stays behind gets the lock, and keeps it for as long as its lease is renewed. If the
 * caller has lost the right to delete it, the member does so as root, as it expires leases. That
 * lends no right: the withdrawal touches only the key that this call was allowed to write. */
static void on_not_withdrawn(struct rpc_sequence *seq)
{
    if (seq->denied) {
        seq->metadata.token = (struct bytes){.data = NULL};
        seq->common_name = AUTH_ROOT;
    } else {
        rpc__sequence_report(seq);
    }
    if ((seq->passing || seq->denied) && ++seq->withdrawals < WITHDRAWALS_MAX) {
        withdraw(seq);
    } else {
        rpc__sequence_fail(seq);
    }
}

static void on_older(struct rpc_sequence *seq, const void *response)
{
    if (!rpc__sequence_found(seq, response)) return;
    seq->claim.written = seq->search.key.len > 0 ? seq->kept_revision : 0;
    withdraw(seq);
}

static void find_older(struct rpc_sequence *seq, int64_t revision);

/* A contender that is older now was also older at the time of the write. */
static void on_no_older(struct rpc_sequence *seq)
{
    if (seq->compacted) {
        find_older(seq, 0);
    } else {
        on_not_withdrawn(seq);
    }
}

static void find_older(struct rpc_sequence *seq, int64_t revision)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Range",
                                         .response = &etcdserverpb__range_response__descriptor,
                                         .on_response = on_older,
                                         .on_failure = on_no_older,
                                         .completes = true,
                                         .repeatable = true};
    lock_search_predecessor(&seq->search, &seq->claim, revision);
    rpc__sequence_search(seq, &STEP);
}

/* A key has stayed unless its latest write is known not to have won the lock. */
static void on_withdrawn(struct rpc_sequence *seq, const void *response)
{
    seq->kept_revision = lock_read_withdraw(&seq->claim, response);
    if (seq->kept_revision == 0) {
        rpc__sequence_fail(seq);
    } else {
        find_older(seq, seq->kept_revision);
    }
}

static void withdraw(struct rpc_sequence *seq)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_withdrawn,
                                         .on_failure = on_not_withdrawn,
                                         .completes = true,
                                         .repeatable = true};
    if (seq->claim.written == 0) {
        rpc__sequence_fail(seq);
        return;
    }
    rpc__sequence_start(seq, &STEP, lock_put_withdraw(&seq->claim, rpc__sequence_request(seq)));
}

static void expire(struct rpc_sequence *seq)
{
    rpc__sequence_set_error(seq, GRPC_UNKNOWN, bytes_str("mutex: session is expired"));
    rpc__sequence_fail(seq);
}

/* A call that has found its key is a repeat, and the first call's withdrawal may have come late. */
static void key_is_gone(struct rpc_sequence *seq)
{
    (seq->claim.written != seq->claim.revision ? enqueue : expire)(seq);
}

static void withdraw_because(struct rpc_sequence *seq, const char *text)
{
    rpc__sequence_set_error(seq, GRPC_UNKNOWN, bytes_str(text));
    withdraw(seq);
}

static void reply_elected(struct rpc_sequence *seq)
{
    V3electionpb__LeaderKey leader = V3ELECTIONPB__LEADER_KEY__INIT;
    V3electionpb__CampaignResponse response = V3ELECTIONPB__CAMPAIGN_RESPONSE__INIT;
    leader.name = pb_binary(seq->name);
    leader.key = pb_binary(seq->claim.key);
    leader.rev = seq->claim.revision;
    leader.lease = seq->claim.lease;
    response.header = &seq->header;
    response.leader = &leader;
    rpc__sequence_reply(seq, &response.base);
}

/* The header is that of the deciding read, so its revision has all writes of earlier owners. */
static void reply_owner(struct rpc_sequence *seq)
{
    if (seq->campaign) {
        reply_elected(seq);
        return;
    }
    V3lockpb__LockResponse response = V3LOCKPB__LOCK_RESPONSE__INIT;
    response.header = &seq->header;
    response.key = pb_binary(seq->claim.key);
    rpc__sequence_reply(seq, &response.base);
}

static void on_renewed(struct rpc_sequence *seq, const void *response)
{
    const Etcdserverpb__LeaseKeepAliveResponse *r = response;
    (r->ttl > 0 ? reply_owner : expire)(seq);
}

static void own(struct rpc_sequence *seq)
{
    static const struct rpc_step STEP = {
        .service = "etcdserverpb.Lease",
        .method = "LeaseKeepAlive",
        .response = &etcdserverpb__lease_keep_alive_response__descriptor,
        .on_response = on_renewed,
        .on_failure = withdraw,
        .repeatable = true};
    if (seq->renewal == NULL || rpc__renewal_is_fresh(seq->renewal)) {
        reply_owner(seq);
        return;
    }
    rpc__sequence_start(seq, &STEP, rpc__renewal_put(seq->renewal, rpc__sequence_request(seq)));
}

/* --- waiting ---------------------------------------------------------------------------------- */

static void on_watched(struct rpc_sequence *seq, const void *response)
{
    const Etcdserverpb__WatchResponse *r = response;
    if (r->n_events > 0 || r->compact_revision != 0) {
        check(seq);
    } else if (r->canceled) {
        withdraw_because(seq, r->cancel_reason);
    } else if (r->created && !seq->watches_own_key) {
        /* A waiter whose lease ends learns it now, not when its turn would have come. */
        seq->watches_own_key = true;
        int rc =
            lock_put_watch_delete(seq->claim.key, seq->header.revision, rpc__sequence_request(seq));
        if (rc < 0) {
            withdraw_because(seq, err_text(rc));
        } else if (rpc_local_sendable(seq->call)) {
            rpc_local_send(seq->call, buf_bytes(&seq->request));
        }
    }
}

/* A member whose disk stalls ends its watches. The call stays, and its check is parked. */
static void on_not_watched(struct rpc_sequence *seq)
{
    if (!seq->passing || rpc__outlook(seq->t) > RPC_OUTLOOK_STALLED) {
        withdraw(seq);
        return;
    }
    seq->code = GRPC_OK;
    check(seq);
}

static void watch(struct rpc_sequence *seq, struct bytes predecessor)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.Watch",
                                         .method = "Watch",
                                         .response = &etcdserverpb__watch_response__descriptor,
                                         .on_response = on_watched,
                                         .on_failure = on_not_watched};
    seq->watches_own_key = false;
    int rc = lock_put_watch_delete(predecessor, seq->header.revision, rpc__sequence_request(seq));
    rpc__sequence_start(seq, &STEP, rc);
}

static void search(struct rpc_sequence *seq);

/* Takes the step for the claim's state at `seq->header`. The `predecessor` may be unknown. */
static void enter(struct rpc_sequence *seq, int state, struct bytes predecessor)
{
    if (state == LOCK_OWNED) {
        own(seq);
    } else if (state == LOCK_WAITING && predecessor.len > 0) {
        watch(seq, predecessor);
    } else if (state == LOCK_WAITING) {
        check(seq);
    } else if (state == LOCK_HIDDEN) {
        search(seq);
    } else if (state == LOCK_SHARED) {
        adopt(seq);
    } else if (state == LOCK_EXPIRED) {
        key_is_gone(seq);
    } else {
        withdraw_because(seq, err_text(state));
    }
}

static void on_searched(struct rpc_sequence *seq, const void *response)
{
    if (!rpc__sequence_found(seq, response)) return;
    const struct bytes predecessor = buf_bytes(&seq->search.key);
    enter(seq, lock_read_search(&seq->claim, predecessor), predecessor);
}

static void on_not_searched(struct rpc_sequence *seq)
{
    if (seq->compacted) seq->code = GRPC_OK;
    (seq->compacted ? check : withdraw)(seq);
}

static void search(struct rpc_sequence *seq)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Range",
                                         .response = &etcdserverpb__range_response__descriptor,
                                         .on_response = on_searched,
                                         .on_failure = on_not_searched,
                                         .repeatable = true};
    lock_search_predecessor(&seq->search, &seq->claim, seq->header.revision);
    rpc__sequence_search(seq, &STEP);
}

static void on_checked(struct rpc_sequence *seq, const void *response)
{
    const Etcdserverpb__TxnResponse *r = response;
    struct bytes predecessor = BYTES_EMPTY;
    const int state = lock_read_check(&seq->claim, r, &predecessor);
    if (state >= 0) seq->header = *r->header;
    enter(seq, state, predecessor);
}

static void check(struct rpc_sequence *seq)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_checked,
                                         .on_failure = withdraw,
                                         .repeatable = true};
    rpc__sequence_start(seq, &STEP, lock_put_check(&seq->claim, rpc__sequence_request(seq)));
}

/* --- joining the queue ------------------------------------------------------------------------ */

/* Continues after an enqueue or an adoption. A call whose client has gone adopts nothing, so if it
 * arrives after its repeat, it leaves the key alone. */
static void proceed(struct rpc_sequence *seq, const Etcdserverpb__TxnResponse *r, int state)
{
    if (state < 0 || !rpc__sequence_wanted(seq)) {
        withdraw_because(seq, err_text(state < 0 ? state : E_CANCELED));
        return;
    }
    seq->header = *r->header;
    enter(seq, state, BYTES_EMPTY);
}

static void on_adopted(struct rpc_sequence *seq, const void *response)
{
    proceed(seq, response, lock_read_adopt(&seq->claim, response));
}

static void adopt(struct rpc_sequence *seq)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_adopted,
                                         .on_failure = withdraw,
                                         .completes = true};
    /* A campaign writes its value once; after that, the key has the value of a later call. */
    const struct bytes *value = seq->campaign && seq->claim.written == 0 ? &seq->value : NULL;
    rpc__sequence_start(seq, &STEP, lock_put_adopt(&seq->claim, value, rpc__sequence_request(seq)));
}

static void on_enqueued(struct rpc_sequence *seq, const void *response)
{
    seq->unshed = true;
    proceed(seq, response, lock_read_enqueue(&seq->claim, response));
}

/* A member whose disk stalls fails the writes in flight, which may be committed all the same. The
 * enqueue is then repeated, and adopts its own key as a repeated call would. */
static void on_not_enqueued(struct rpc_sequence *seq)
{
    if (seq->admitted && seq->passing && rpc__outlook(seq->t) == RPC_OUTLOOK_STALLED) {
        seq->code = GRPC_OK;
        rpc__sequence_park(seq, RPC_OUTLOOK_STALLED);
        return;
    }
    if (seq->claim.revision == 0 || seq->code != GRPC_NOT_FOUND) {
        rpc__sequence_fail(seq);
        return;
    }
    seq->code = GRPC_OK; /* the key has gone with its lease, which has a message of its own */
    expire(seq);
}

static void enqueue(struct rpc_sequence *seq)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_enqueued,
                                         .on_failure = on_not_enqueued,
                                         .completes = true};
    rpc__sequence_start(seq, &STEP,
                        lock_put_enqueue(&seq->claim, seq->value, rpc__sequence_request(seq)));
}

static void on_granted(struct rpc_sequence *seq, const void *response)
{
    const Etcdserverpb__LeaseGrantResponse *r = response;
    if (lock_claim_init(&seq->claim, seq->name, r->id, &seq->arena) == 0) {
        enqueue(seq);
        return;
    }
    rpc__sequence_set_error(seq, GRPC_RESOURCE_EXHAUSTED, bytes_str(err_text(E_NOMEM)));
    rpc__sequence_fail(seq);
}

void rpc__contend(struct rpc_sequence *seq)
{
    static const struct rpc_step GRANT = {
        .service = "etcdserverpb.Lease",
        .method = "LeaseGrant",
        .response = &etcdserverpb__lease_grant_response__descriptor,
        .on_response = on_granted};
    seq->contends = true;
    seq->admitted = rpc__outlook(seq->t) == RPC_OUTLOOK_SERVES;
    if (seq->claim.lease != 0) {
        enqueue(seq);
        return;
    }
    Etcdserverpb__LeaseGrantRequest request = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    request.ttl = RPC_LOCK_TTL_S;
    int rc = rpc__renewal_new(seq, &seq->renewal);
    if (rc == 0) rc = pb_pack(&request.base, rpc__sequence_request(seq));
    rpc__sequence_start(seq, &GRANT, rc);
}

/* --- the handlers ----------------------------------------------------------------------------- */

void rpc__lock(struct rpc_call *c, struct bytes msg)
{
    const V3lockpb__LockRequest *r = rpc__unpack(c, &v3lockpb__lock_request__descriptor, msg);
    if (r == NULL) return;
    struct rpc_sequence *seq = rpc__sequence_new(c, r->name, r->lease, RPC_NO_BYTES);
    if (seq != NULL) rpc__contend(seq);
}

static void on_unlocked(struct rpc_sequence *seq, const void *response)
{
    V3lockpb__UnlockResponse out = V3LOCKPB__UNLOCK_RESPONSE__INIT;
    out.header = ((const Etcdserverpb__DeleteRangeResponse *)response)->header;
    rpc__sequence_reply(seq, &out.base);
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
    struct rpc_sequence *seq = rpc__sequence_new(c, RPC_NO_BYTES, 0, RPC_NO_BYTES);
    if (seq == NULL) return;
    Etcdserverpb__DeleteRangeRequest request = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    request.key = r->key;
    rpc__sequence_start(seq, &STEP, pb_pack(&request.base, rpc__sequence_request(seq)));
}
