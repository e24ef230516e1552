/* The Election service: a lock whose owner publishes a value (recipe: lock/lock.h). */
#include "pb/pack.h"
#include "rpc/rpc_errand.h"
#include "v3electionpb.pb-c.h"

static void refuse(struct rpc_errand *e, enum grpc_code code, const char *text)
{
    rpc__errand_set_error(e, code, bytes_str(text));
    rpc__errand_fail(e);
}

void rpc__election_campaign(struct rpc_call *c, struct bytes msg)
{
    const V3electionpb__CampaignRequest *r =
        rpc__unpack(c, &v3electionpb__campaign_request__descriptor, msg);
    struct rpc_errand *e = r == NULL ? NULL : rpc__errand_new(c, r->name, r->lease, r->value);
    if (e == NULL) return;
    e->campaign = true;
    rpc__contend(e);
}

/* --- Proclaim and Resign ---------------------------------------------------------------------- */

/* Gives an errand and fills `*claim`, which borrows from `leader`; or ends the call. */
static struct rpc_errand *leader_errand(struct rpc_call *c, const V3electionpb__LeaderKey *leader,
                                        struct lock_claim *claim)
{
    if (leader == NULL) {
        rpc__fail_text(c, GRPC_UNKNOWN, "\"leader\" field must be provided");
        return NULL;
    }
    *claim = (struct lock_claim){.key = bytes_of(leader->key.data, leader->key.len),
                                 .lease = leader->lease,
                                 .revision = leader->rev};
    return rpc__errand_new(c, RPC_NO_BYTES, 0, RPC_NO_BYTES);
}

static void on_proclaimed(struct rpc_errand *e, const void *response)
{
    const Etcdserverpb__TxnResponse *r = response;
    V3electionpb__ProclaimResponse out = V3ELECTIONPB__PROCLAIM_RESPONSE__INIT;
    out.header = r->header;
    if (r->succeeded) {
        rpc__errand_reply(e, &out.base);
    } else {
        refuse(e, GRPC_UNKNOWN, "election: not leader");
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
    struct rpc_errand *e = r == NULL ? NULL : leader_errand(c, r->leader, &claim);
    if (e == NULL) return;
    const struct bytes value = bytes_of(r->value.data, r->value.len);
    rpc__errand_start(e, &STEP, lock_put_proclaim(&claim, value, rpc__errand_request(e)));
}

static void on_resigned(struct rpc_errand *e, const void *response)
{
    V3electionpb__ResignResponse out = V3ELECTIONPB__RESIGN_RESPONSE__INIT;
    out.header = ((const Etcdserverpb__TxnResponse *)response)->header;
    rpc__errand_reply(e, &out.base);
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
    struct rpc_errand *e = r == NULL ? NULL : leader_errand(c, r->leader, &claim);
    if (e != NULL) rpc__errand_start(e, &STEP, lock_put_resign(&claim, rpc__errand_request(e)));
}

/* --- Leader ----------------------------------------------------------------------------------- */

static struct rpc_errand *name_errand(struct rpc_call *c, struct bytes msg)
{
    const V3electionpb__LeaderRequest *r =
        rpc__unpack(c, &v3electionpb__leader_request__descriptor, msg);
    return r == NULL ? NULL : rpc__errand_new(c, r->name, 0, RPC_NO_BYTES);
}

static void on_leader(struct rpc_errand *e, const void *response)
{
    const Etcdserverpb__RangeResponse *r = response;
    if (r->n_kvs == 0) {
        refuse(e, GRPC_UNKNOWN, "election: no leader");
        return;
    }
    V3electionpb__LeaderResponse out = V3ELECTIONPB__LEADER_RESPONSE__INIT;
    out.header = r->header;
    out.kv = r->kvs[0];
    rpc__errand_reply(e, &out.base);
}

void rpc__election_leader(struct rpc_call *c, struct bytes msg)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Range",
                                         .response = &etcdserverpb__range_response__descriptor,
                                         .on_response = on_leader};
    struct rpc_errand *e = name_errand(c, msg);
    if (e != NULL) rpc__errand_start(e, &STEP, lock_put_owner(&e->claim, rpc__errand_request(e)));
}

/* --- Observe: read the leader, follow the changes until its key is deleted, and read again ---- */

static void read_leader(struct rpc_errand *e);

static bool is_leader_key(const struct rpc_errand *e, const Mvccpb__KeyValue *kv)
{
    return bytes_eq(buf_bytes(&e->leader_key), bytes_of(kv->key.data, kv->key.len));
}

/* Sends the leader's key, unless the client has it already. The call must be writable. */
static int report(struct rpc_errand *e, Etcdserverpb__ResponseHeader *header, Mvccpb__KeyValue *kv)
{
    if (is_leader_key(e, kv) && kv->mod_revision == e->leader_revision) return 0;
    V3electionpb__LeaderResponse response = V3ELECTIONPB__LEADER_RESPONSE__INIT;
    response.header = header;
    response.kv = kv;
    struct buf *out = rpc__errand_request(e);
    buf_reset(&e->leader_key);
    e->leader_revision = kv->mod_revision;
    int rc = buf_put(&e->leader_key, kv->key.data, kv->key.len);
    if (rc == 0) rc = pb_pack(&response.base, out);
    if (rc == 0) rc = rpc__send(e->c, buf_bytes(out));
    if (rc == 0) rpc__count_sent(e->c, out->len);
    rpc__output(e->c);
    return rc;
}

static void on_writable(struct rpc_call *c)
{
    if (c->state != NULL) rpc__errand_resume(c->state);
}

/* Returns false if the client is slow; the current response is then handled again later. */
static bool has_buffer_space(struct rpc_errand *e)
{
    if (rpc__writable(e->c)) return true;
    e->paused = true;
    e->c->on_writable = on_writable;
    return false;
}

static void on_changes(struct rpc_errand *e, const void *response)
{
    const Etcdserverpb__WatchResponse *r = response;
    int rc = 0;
    bool deposed = false;
    for (; e->event_at < r->n_events && rc == 0 && !deposed; e->event_at++) {
        const Mvccpb__Event *event = r->events[e->event_at];
        bool vacant = e->leader_key.len == 0;
        if (!vacant && !is_leader_key(e, event->kv)) continue;
        if (!has_buffer_space(e)) return;
        Etcdserverpb__ResponseHeader header = *r->header;
        if (vacant) header.revision = event->kv->mod_revision;
        deposed = event->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
        if (!deposed) rc = report(e, &header, event->kv);
    }
    e->event_at = 0;
    if (rc < 0) {
        refuse(e, err_grpc_code(rc), err_text(rc));
    } else if (deposed || r->compact_revision != 0) {
        read_leader(e);
    } else if (r->canceled) {
        refuse(e, GRPC_CANCELED, r->cancel_reason);
    }
}

static void on_observed_leader(struct rpc_errand *e, const void *response)
{
    static const struct rpc_step WATCH = {.service = "etcdserverpb.Watch",
                                          .method = "Watch",
                                          .response = &etcdserverpb__watch_response__descriptor,
                                          .on_response = on_changes};
    const Etcdserverpb__RangeResponse *r = response;
    if (!has_buffer_space(e)) return;
    if (r->n_kvs == 0) buf_reset(&e->leader_key);
    int rc = r->n_kvs == 0 ? 0 : report(e, r->header, r->kvs[0]);
    if (rc == 0) rc = lock_put_watch_all(&e->claim, r->header->revision, rpc__errand_request(e));
    rpc__errand_start(e, &WATCH, rc);
}

static void read_leader(struct rpc_errand *e)
{
    static const struct rpc_step STEP = {.service = "etcdserverpb.KV",
                                         .method = "Range",
                                         .response = &etcdserverpb__range_response__descriptor,
                                         .on_response = on_observed_leader,
                                         .repeatable = true};
    rpc__errand_start(e, &STEP, lock_put_owner(&e->claim, rpc__errand_request(e)));
}

void rpc__election_observe(struct rpc_call *c, struct bytes msg)
{
    struct rpc_errand *e = name_errand(c, msg);
    if (e != NULL) read_leader(e);
}
