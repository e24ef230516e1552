/* The Election service: a lock whose owner publishes a value (recipe: lock/lock.h). */
#include "pb/pack.h"
#include "rpc/lock/sequence.h"
#include "v3electionpb.pb-c.h"

static void refuse(struct rpc_sequence *seq, enum grpc_code code, const char *text)
{
    rpc__sequence_set_error(seq, code, bytes_str(text));
    rpc__sequence_fail(seq);
}

void rpc__election_campaign(struct rpc_call *c, struct bytes msg)
{
    const V3electionpb__CampaignRequest *r =
        rpc__unpack(c, &v3electionpb__campaign_request__descriptor, msg);
    struct rpc_sequence *seq = r == NULL ? NULL : rpc__sequence_new(c, r->name, r->lease, r->value);
    if (seq == NULL) return;
    seq->campaign = true;
    rpc__contend(seq);
}

/* --- Proclaim and Resign ---------------------------------------------------------------------- */

/* Gives a sequence and fills `*claim`, which borrows from `leader`; or ends the call. */
static struct rpc_sequence *
leader_sequence(struct rpc_call *c, const V3electionpb__LeaderKey *leader, struct lock_claim *claim)
{
    if (leader == NULL) {
        rpc__fail_text(c, GRPC_UNKNOWN, "\"leader\" field must be provided");
        return NULL;
    }
    if (leader->rev <= 0) { /* it would match a key that is gone, and none that exists */
        rpc__fail_text(
            c, GRPC_INVALID_ARGUMENT,
            "\"leader.rev\" field must be provided; pass the leader that Campaign returned");
        return NULL;
    }
    *claim = (struct lock_claim){.key = bytes_of(leader->key.data, leader->key.len),
                                 .lease = leader->lease,
                                 .revision = leader->rev};
    return rpc__sequence_new(c, RPC_NO_BYTES, 0, RPC_NO_BYTES);
}

static void on_proclaimed(struct rpc_sequence *seq, const void *response)
{
    const Etcdserverpb__TxnResponse *r = response;
    V3electionpb__ProclaimResponse out = V3ELECTIONPB__PROCLAIM_RESPONSE__INIT;
    out.header = r->header;
    if (r->succeeded) {
        rpc__sequence_reply(seq, &out.base);
    } else {
        refuse(seq, GRPC_UNKNOWN, "election: not leader");
    }
}

void rpc__election_proclaim(struct rpc_call *c, struct bytes msg)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_proclaimed};
    struct lock_claim claim;
    const V3electionpb__ProclaimRequest *r =
        rpc__unpack(c, &v3electionpb__proclaim_request__descriptor, msg);
    struct rpc_sequence *seq = r == NULL ? NULL : leader_sequence(c, r->leader, &claim);
    if (seq == NULL) return;
    const struct bytes value = bytes_of(r->value.data, r->value.len);
    rpc__sequence_start(seq, &STEP, lock_put_proclaim(&claim, value, rpc__sequence_request(seq)));
}

static void on_resigned(struct rpc_sequence *seq, const void *response)
{
    V3electionpb__ResignResponse out = V3ELECTIONPB__RESIGN_RESPONSE__INIT;
    out.header = ((const Etcdserverpb__TxnResponse *)response)->header;
    rpc__sequence_reply(seq, &out.base);
}

void rpc__election_resign(struct rpc_call *c, struct bytes msg)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Txn",
                                         .response = &etcdserverpb__txn_response__descriptor,
                                         .on_response = on_resigned};
    struct lock_claim claim;
    const V3electionpb__ResignRequest *r =
        rpc__unpack(c, &v3electionpb__resign_request__descriptor, msg);
    struct rpc_sequence *seq = r == NULL ? NULL : leader_sequence(c, r->leader, &claim);
    if (seq != NULL)
        rpc__sequence_start(seq, &STEP, lock_put_resign(&claim, rpc__sequence_request(seq)));
}

/* --- Leader ----------------------------------------------------------------------------------- */

static struct rpc_sequence *name_sequence(struct rpc_call *c, struct bytes msg)
{
    const V3electionpb__LeaderRequest *r =
        rpc__unpack(c, &v3electionpb__leader_request__descriptor, msg);
    return r == NULL ? NULL : rpc__sequence_new(c, r->name, 0, RPC_NO_BYTES);
}

static void find_leader(struct rpc_sequence *seq, const struct rpc_step *step, int64_t revision)
{
    lock_search_owner(&seq->search, &seq->claim, revision);
    rpc__sequence_search(seq, step);
}

static void on_leader_not_found(struct rpc_sequence *seq)
{
    if (!seq->compacted) {
        rpc__sequence_fail(seq);
        return;
    }
    seq->code = GRPC_OK;
    find_leader(seq, seq->step, 0);
}

/* Returns as rpc__sequence_found(). `seq->header` then has the revision that was read. */
static bool leader_is_found(struct rpc_sequence *seq, const Etcdserverpb__RangeResponse *r)
{
    if (!rpc__sequence_found(seq, r)) return false;
    seq->header = *r->header;
    seq->header.revision = seq->search.revision;
    return true;
}

static void on_leader(struct rpc_sequence *seq, const void *response)
{
    const Etcdserverpb__RangeResponse *r = response;
    if (!leader_is_found(seq, r)) return;
    if (seq->search.key.len == 0) {
        refuse(seq, GRPC_UNKNOWN, "election: no leader");
        return;
    }
    V3electionpb__LeaderResponse out = V3ELECTIONPB__LEADER_RESPONSE__INIT;
    out.header = &seq->header;
    out.kv = r->kvs[0];
    rpc__sequence_reply(seq, &out.base);
}

void rpc__election_leader(struct rpc_call *c, struct bytes msg)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Range",
                                         .response = &etcdserverpb__range_response__descriptor,
                                         .on_response = on_leader,
                                         .on_failure = on_leader_not_found};
    struct rpc_sequence *seq = name_sequence(c, msg);
    if (seq != NULL) find_leader(seq, &STEP, 0);
}

/* --- Observe: read the leader, follow the changes until its key is deleted, and read again ---- */

/* The successor is read at the revision of that deletion, so that none of its values is missed. */
static void read_leader(struct rpc_sequence *seq, int64_t revision);

static bool is_leader_key(const struct rpc_sequence *seq, const Mvccpb__KeyValue *kv)
{
    return bytes_eq(buf_bytes(&seq->leader_key), bytes_of(kv->key.data, kv->key.len));
}

/* Sends the leader's key, unless the client has it already. The call must be writable. */
static int report(struct rpc_sequence *seq, Etcdserverpb__ResponseHeader *header,
                  Mvccpb__KeyValue *kv)
{
    if (is_leader_key(seq, kv) && kv->mod_revision == seq->leader_revision) return 0;
    V3electionpb__LeaderResponse response = V3ELECTIONPB__LEADER_RESPONSE__INIT;
    response.header = header;
    response.kv = kv;
    struct buf *out = rpc__sequence_request(seq);
    buf_reset(&seq->leader_key);
    seq->leader_revision = kv->mod_revision;
    int rc = buf_put(&seq->leader_key, kv->key.data, kv->key.len);
    if (rc == 0) rc = pb_pack(&response.base, out);
    if (rc == 0) rc = rpc__send(seq->c, buf_bytes(out));
    if (rc == 0) rpc__count_sent(seq->c, out->len);
    rpc__output(seq->c);
    return rc;
}

static void on_writable(struct rpc_call *c)
{
    if (c->state != NULL) rpc__sequence_resume(c->state);
}

/* Returns false if the client is slow; the current response is then handled again later. */
static bool has_buffer_space(struct rpc_sequence *seq)
{
    if (rpc__writable(seq->c)) return true;
    seq->paused = true;
    seq->c->on_writable = on_writable;
    return false;
}

static void on_changes(struct rpc_sequence *seq, const void *response)
{
    const Etcdserverpb__WatchResponse *r = response;
    int rc = 0;
    int64_t deposed_at = 0;
    for (; seq->event_at < r->n_events && rc == 0 && deposed_at == 0; seq->event_at++) {
        const Mvccpb__Event *event = r->events[seq->event_at];
        bool vacant = seq->leader_key.len == 0;
        if (vacant ? !lock_contends(&seq->claim, event->kv) : !is_leader_key(seq, event->kv))
            continue;
        if (!has_buffer_space(seq)) return;
        Etcdserverpb__ResponseHeader header = *r->header;
        if (vacant) header.revision = event->kv->mod_revision;
        if (event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE) deposed_at = event->kv->mod_revision;
        if (deposed_at == 0) rc = report(seq, &header, event->kv);
    }
    seq->event_at = 0;
    if (rc < 0) {
        refuse(seq, err_grpc_code(rc), err_text(rc));
    } else if (deposed_at != 0 || r->compact_revision != 0) {
        seq->unshed = true;
        read_leader(seq, deposed_at);
    } else if (r->canceled) {
        refuse(seq, GRPC_CANCELED, r->cancel_reason);
    }
}

static void on_observed_leader(struct rpc_sequence *seq, const void *response)
{
    static const struct rpc_step WATCH = {.service = "etcdserverpb.Watch",
                                          .method = "Watch",
                                          .response = &etcdserverpb__watch_response__descriptor,
                                          .on_response = on_changes};
    const Etcdserverpb__RangeResponse *r = response;
    if (!has_buffer_space(seq) || !leader_is_found(seq, r)) return;
    const bool vacant = seq->search.key.len == 0;
    if (vacant) buf_reset(&seq->leader_key);
    int rc = vacant ? 0 : report(seq, &seq->header, r->kvs[0]);
    if (rc == 0)
        rc = lock_put_watch_all(&seq->claim, seq->header.revision, rpc__sequence_request(seq));
    rpc__sequence_start(seq, &WATCH, rc);
}

static void read_leader(struct rpc_sequence *seq, int64_t revision)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Range",
                                         .response = &etcdserverpb__range_response__descriptor,
                                         .on_response = on_observed_leader,
                                         .on_failure = on_leader_not_found,
                                         .repeatable = true};
    find_leader(seq, &STEP, revision);
}

void rpc__election_observe(struct rpc_call *c, struct bytes msg)
{
    struct rpc_sequence *seq = name_sequence(c, msg);
    if (seq != NULL) read_leader(seq, 0);
}
