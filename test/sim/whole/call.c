/* A client's call on its way through a host, and the check of its response against the model. */
#include <inttypes.h>

#include "apply/permit.h"
#include "apply/txn.h"
#include "base/assert.h"
#include "node/node_read.h"
#include "overload.h"
#include "pb/raftpb.h"
#include "pb/unpack.h"
#include "pb/wire.h"
#include "sim.h"

enum { MESSAGE_BYTES_MAX = 1 << 20 };

/* Lives in the host's region. */
struct call {
    struct host_wait wait; /* first */
    struct client *client; /* NULL: a leadership transfer */
    uint64_t id;
    raft_index floor; /* the highest index that any client had seen when the call began */
    int64_t sent_us;
    struct node_request request;
    uint64_t admitted; /* for overload_done() */

    /* Of a read. */
    struct arena arena;
    const Etcdserverpb__TxnRequest *txn;
    bool serializable;
    struct apply_read *read;
    struct ref_answer expected;

    /* Of a renewal or a list. */
    raft_index asked_at; /* what the member had applied then */
    struct node_lease_question question;
    struct node_renewal renewal;
};

static void call_replied(struct host *h, const struct node_reply *reply);

static struct call *call_new(struct host *h, struct client *c, client_done_fn done)
{
    struct call *call = host_wait_new(h, sizeof *call, call_replied);
    call->client = c;
    call->id = call->wait.waiter.request_id = node_ids_next(&h->p->ids);
    call->floor = h->sim->check.floor;
    call->sent_us = h->sim->world.now_us;
    arena_init(&call->arena, &h->region.alloc, MESSAGE_BYTES_MAX);
    if (c == NULL) return call;
    c->request_id = call->id;
    c->sent_us = call->sent_us;
    c->done = done;
    c->moves = false;
    return call;
}

static void call_end(struct host *h, struct call *call, int error, struct apply_result *result)
{
    struct client *c = call->client;
    world_note(&h->sim->world, "responds", h->id, call->id & UINT32_MAX, (uint64_t)-error);
    if (error == E_STEPPED_ASIDE) isolation_refused(h, &call->wait.waiter);
    if (c != NULL && c->request_id == call->id) {
        c->request_id = 0;
        if (c->done != NULL) c->done(c, error, error == 0 ? result : NULL);
    }
    apply_result_free(result);
    overload_done(h, call->admitted);
    arena_deinit(&call->arena);
    host_wait_free(h, call, sizeof *call);
}

static uint64_t number_of(const struct client *c)
{
    return (uint64_t)(c - c->sim->clients);
}

/* Three calls in four are those of a client that repeats a refused one elsewhere. */
static void draw_moves(struct call *call, bool reads)
{
    call->client->moves = call->wait.waiter.moves = call->sent_us % 4 != 0;
    call->client->reads = reads;
}

struct auth_caller call_identify(const struct client *c)
{
    struct auth *auth = auth_live_get(c->host->p->auth);
    struct auth_caller who = {.revision = 0};
    if (auth_enabled(auth)) who = (struct auth_caller){c->user, auth_revision(auth)};
    auth_unref(auth);
    return who;
}

/* --- the check -------------------------------------------------------------------------------- */

static bool is_denial(int error)
{
    return error == E_PERMISSION_DENIED || error == E_AUTH_OLD_REVISION || error == E_USER_EMPTY;
}

static void check_response(struct host *h, const struct ref_answer *expected, int error,
                           const struct apply_result *result)
{
    struct sim *s = h->sim;
    if (is_denial(error)) error = E_PERMISSION_DENIED;
    s->counts[COUNT_DENIALS] += error == E_PERMISSION_DENIED;
    if (error < 0 && expected->error == E_INVAL) return;
    if (error == expected->error && (error < 0 || ref_digest(result) == expected->digest)) return;
    bool permission = error == E_PERMISSION_DENIED || expected->error == E_PERMISSION_DENIED;
    world_fail(&s->world, "%s: member %" PRIu64 " responds with %s at entry %" PRIu64 ", not %s",
               permission ? "permission" : "linearizability", h->id,
               error < 0 ? err_symbol(error) : "a result", expected->index,
               expected->error < 0 ? err_symbol(expected->error) : "the model's result");
}

static void check_proposal(struct host *h, const struct call *call, struct apply_result *result)
{
    struct sim *s = h->sim;
    const struct ref_answer *expected = map_u64_get(&s->ref.answers, call->id);
    if (expected == NULL) {
        world_fail(&s->world, "linearizability: member %" PRIu64 " responds before a commit",
                   h->id);
        return;
    }
    check_response(h, expected, result->error, result);
    check_write(&s->check, number_of(call->client), expected->index, call->floor);
    s->counts[COUNT_WRITES] += result->error == 0;
    call->client->wrote |= s->healing && result->error != E_QUOTA;
}

/* --- proposals -------------------------------------------------------------------------------- */

static void step_propose(struct host *h, struct job *job)
{
    struct call *call = job->u.object;
    call->request.waiter = &call->wait.waiter;
    int rc = node_raft_propose(h->p->raft, &call->request);
    rcbuf_unref(call->request.data);
    if (rc < 0) call_end(h, call, rc, NULL);
}

static void propose(struct host *h, struct call *call, struct buf *entry)
{
    call->request.data = rcbuf_copy(&h->region.alloc, buf_bytes(entry));
    buf_deinit(entry);
    host_post(h, LANE_RAFT, step_propose)->u.object = call;
}

void call_propose(struct client *c, uint32_t field, struct bytes message, client_done_fn done)
{
    struct host *h = c->host;
    struct call *call = call_new(h, c, done);
    const struct auth_caller who = call_identify(c);
    struct buf entry;
    int rc = field == FIELD_PUT ? overload_admit(h, message, &call->admitted) : 0;
    if (rc < 0) {
        call_end(h, call, rc, NULL);
        return;
    }
    buf_init(&entry, &h->region.alloc, MESSAGE_BYTES_MAX);
    (void)pb_put_len(&entry, field, message.len);
    (void)buf_put_bytes(&entry, message);
    Etcdserverpb__RequestHeader header = ETCDSERVERPB__REQUEST_HEADER__INIT;
    if (world_chance(&c->sim->world, 3)) /* as in etcd 3.0 */
        (void)pb_put_uint(&entry, FIELD_ID, call->id);
    else
        header.id = call->id;
    header.auth_revision = who.revision;
    if (who.user.len > 0) header.username = (char *)(uintptr_t)who.user.data;
    (void)pb_put_bytes(&entry, FIELD_HEADER, client_encode(c, &header.base));
    atomic_bool *unwanted = alloc_zero(&c->sim->region.alloc, sizeof *unwanted);
    (void)map_u64_put(&c->sim->unwanted, call->id, unwanted);
    call->wait.waiter.unwanted = unwanted;
    draw_moves(call, false);
    world_note(&c->sim->world, "proposes", h->id, call->id & UINT32_MAX, field);
    propose(h, call, &entry);
}

void call_change_members(struct client *c, enum pb_conf_change_type type, raft_id id, bool promotes)
{
    struct host *h = c->host;
    struct call *call = call_new(h, c, NULL);
    const struct bytes url = sim_peer_url(id);
    bool learner = type == PB_ADD_LEARNER_NODE;
    /* An entry without a limit is as upstream's. None is checked first, so refusals are logged. */
    const struct member_context context = {
        .member = {.id = id, .peer_urls = &url, .peer_url_count = 1, .is_learner = learner},
        .is_promote = promotes,
        .has_limit = learner && world_chance(&c->sim->world, 50),
        .learners_max = h->p->learners_max};
    struct buf *json = &c->sim->scratch;
    struct buf entry;
    buf_reset(json);
    if (type != PB_REMOVE_NODE) (void)member_put_context(&context, json);
    const struct pb_conf_change cc = {
        .id = call->id, .type = type, .node_id = id, .context = buf_bytes(json)};
    buf_init(&entry, &h->region.alloc, MESSAGE_BYTES_MAX);
    (void)pb_conf_change_put(&cc, &entry);
    call->request.kind = promotes ? NODE_REQUEST_PROMOTE : NODE_REQUEST_CONF_CHANGE;
    call->request.learner = id;
    atomic_bool *never_again = alloc_new(&c->sim->region.alloc, sizeof *never_again);
    atomic_init(never_again, true);
    (void)map_u64_put(&c->sim->unwanted, call->id, never_again);
    world_note(&c->sim->world, "changes members", h->id, id, type);
    propose(h, call, &entry);
}

void call_repeated(struct host *h, uint64_t request_id)
{
    struct sim *s = h->sim;
    const atomic_bool *unwanted = map_u64_get(&s->unwanted, request_id);
    world_note(&s->world, "repeats", h->id, request_id & UINT32_MAX, 0);
    s->counts[COUNT_REPEATS]++;
    if (unwanted != NULL && atomic_load(unwanted))
        world_fail(&s->world,
                   "once: member %" PRIu64 " repeats a canceled write or a change of members",
                   h->id);
}

/* The server only sets the flag of a write, and every waiter stays until its response. */
void call_cancel(struct client *c)
{
    atomic_bool *unwanted = map_u64_get(&c->sim->unwanted, c->request_id);
    if (unwanted != NULL) atomic_store(unwanted, true);
    c->request_id = 0;
    if (c->done != NULL) c->done(c, E_CANCELED, NULL);
}

static void step_move_leader(struct host *h, struct job *job)
{
    struct call *call = call_new(h, NULL, NULL);
    int rc = node_raft_move_leader(h->p->raft, job->u.number, &call->wait.waiter);
    if (rc < 0) call_end(h, call, rc, NULL);
}

void call_move_leader(struct host *h, raft_id to)
{
    host_post(h, LANE_RAFT, step_move_leader)->u.number = to;
}

/* --- reads ------------------------------------------------------------------------------------ */

static void end_read(struct host *h, struct call *call, int error)
{
    struct sim *s = h->sim;
    struct apply_result *result = error == 0 ? apply_read_take(call->read) : NULL;
    /* A range at an old revision opens its view later, when a compaction may have passed it. */
    bool overtaken = error == E_COMPACTED &&
                     mvcc_compacted(h->p->mvcc) > s->ref.states[call->expected.index].compacted;
    if (!overtaken) check_response(h, &call->expected, error, result);
    /* A serializable read may be old, but no later linearizable one may be older. */
    check_read(&s->check, number_of(call->client), call->expected.index,
               call->serializable ? 0 : call->floor);
    call->client->served |= call->client->wrote && !call->serializable;
    s->counts[COUNT_READS] += error == 0;
    s->counts[COUNT_COMPACTED_READS] += error == E_COMPACTED;
    apply_read_free(call->read);
    call_end(h, call, error, result);
}

/* A read takes several turns of its thread, while the store changes under it. */
static void step_read(struct host *h, struct job *job)
{
    struct call *call = job->u.object;
    uint32_t budget = 1 + (uint32_t)world_below(&h->sim->world, 48);
    int rc = apply_read_step(call->read, &budget, NULL);
    if (rc > 0)
        host_post(h, LANE_IO, step_read)->u.object = call;
    else
        end_read(h, call, rc);
}

static void resume_read(void *arg, uint64_t life, void *payload)
{
    struct host *h = arg;
    if (h->life == life) host_post(h, LANE_IO, step_read)->u.object = payload;
}

/* The view stays open for long, as for a client that reads slowly and makes other calls. */
static void delay_read(struct host *h, struct call *call)
{
    struct world *w = &h->sim->world;
    if (call->client->request_id == call->id) call->client->request_id = 0;
    world_at(w, world_between(w, 0, 3 * WORLD_S),
             (struct world_event){.fn = resume_read, .arg = h, .life = h->life, .payload = call});
}

static void open_read(struct host *h, struct job *job)
{
    struct ref *ref = &h->sim->ref;
    struct call *call = job->u.object;
    struct auth *auth = auth_live_get(h->p->auth);
    const struct auth_caller who = {call->client->user, auth_revision(auth)};
    const struct apply_permit permit = {.auth = auth, .who = &who};
    int rc = 0;
    if (call->read == NULL)
        rc = apply_read_new(&h->region.alloc, h->p->mvcc, call->txn, &call->read);
    if (rc == 0) rc = apply_permit_txn(&permit, call->txn, &h->region.alloc);
    auth_unref(auth);
    call->expected = ref_read(ref, host_index(h), call->txn);
    if (!ref_may_txn(ref, &ref->states[host_index(h)].auth, &who, call->txn))
        call->expected.error = E_PERMISSION_DENIED;
    if (rc < 0)
        end_read(h, call, rc);
    else if (call->serializable && world_chance(&h->sim->world, 40))
        delay_read(h, call);
    else
        step_read(h, job);
}

static void step_read_index(struct host *h, struct job *job)
{
    struct call *call = job->u.object;
    int rc = node_raft_read(h->p->raft, &call->wait.waiter);
    if (rc < 0) call_end(h, call, rc, NULL);
}

static void begin_read(struct host *h, struct job *job)
{
    struct call *call = job->u.object;
    struct process *p = h->p;
    bool alone = !call->serializable &&
                 node_read_txn(&p->status, &h->region.alloc, p->mvcc, call->txn, &call->read) == 0;
    h->sim->counts[COUNT_READS_ALONE] += alone;
    if (call->serializable || alone)
        open_read(h, job);
    else
        host_post(h, LANE_RAFT, step_read_index)->u = job->u;
}

void call_read(struct client *c, struct bytes txn, bool serializable, client_done_fn done)
{
    struct host *h = c->host;
    struct call *call = call_new(h, c, done);
    ProtobufCMessage *message = NULL;
    int rc = pb_unpack(&etcdserverpb__txn_request__descriptor, txn, &call->arena, &message, NULL);
    ASSERT(rc == 0);
    call->txn = (const Etcdserverpb__TxnRequest *)message;
    call->serializable = serializable;
    if (!serializable) draw_moves(call, true);
    world_note(&c->sim->world, "reads", h->id, call->id & UINT32_MAX, serializable);
    host_post(h, LANE_IO, begin_read)->u.object = call;
}

static void step_ask(struct host *h, struct job *job);

static void call_replied(struct host *h, const struct node_reply *reply)
{
    struct call *call = (struct call *)reply->waiter;
    if (call->question.ask == NODE_LEASE_LIST && reply->error == 0) {
        host_post(h, LANE_APPLY, step_ask)->u.object = call;
        return;
    }
    if (call->txn != NULL && reply->error == 0) {
        host_post(h, LANE_IO, open_read)->u.object = call;
        return;
    }
    if (call->client == NULL) h->sim->counts[COUNT_TRANSFERS] += reply->error == 0;
    if (call->client != NULL && reply->result != NULL) check_proposal(h, call, reply->result);
    call_end(h, call, reply->error, reply->result);
}

/* --- questions about leases ------------------------------------------------------------------- */

static void step_ask(struct host *h, struct job *job)
{
    struct call *call = job->u.object;
    call->question.arg = call;
    call->question.renewals = &call->renewal;
    call->asked_at = host_index(h);
    buf_init(&call->question.list, &h->region.alloc, MESSAGE_BYTES_MAX);
    node_apply_ask(h->p->apply, &call->question);
}

void call_renew(struct client *c, client_done_fn done)
{
    struct call *call = call_new(c->host, c, done);
    call->renewal.id = c->lease;
    call->question = (struct node_lease_question){.ask = NODE_LEASE_RENEW, .count = 1};
    world_note(&c->sim->world, "renews", c->host->id, call->id & UINT32_MAX, (uint64_t)c->lease);
    host_post(c->host, LANE_APPLY, step_ask)->u.object = call;
}

void call_list(struct client *c, int64_t lease)
{
    struct call *call = call_new(c->host, c, NULL);
    call->question = (struct node_lease_question){
        .ask = lease != 0 ? NODE_LEASE_LEFT : NODE_LEASE_LIST, .id = lease, .keys = true};
    world_note(&c->sim->world, "lists", c->host->id, call->id & UINT32_MAX, (uint64_t)lease);
    if (lease != 0)
        host_post(c->host, LANE_APPLY, step_ask)->u.object = call;
    else
        host_post(c->host, LANE_RAFT, step_read_index)->u.object = call;
}

/* The call moves to the leader, which responds to the client directly. */
static void forward(struct host *h, struct call *call)
{
    struct host *leader = &h->sim->hosts[call->question.leader];
    if (!sim_connected(h->sim, h->id, leader->id)) {
        node_apply_ask_again(h->p->apply, &call->question);
        host_wake(h, LANE_APPLY);
        return;
    }
    buf_deinit(&call->question.list);
    struct call *moved = host_wait_new(leader, sizeof *moved, call_replied);
    *moved = *call;
    host_wait_free(h, call, sizeof *call);
    moved->question.from_peer = true;
    host_post(leader, LANE_APPLY, step_ask)->u.object = moved;
    h->sim->counts[COUNT_FORWARDED_RENEWALS]++;
}

/* The newest leader must keep the promise even if no further renewal or election extends it. */
static void check_expiry(struct sim *s, int64_t lease, int64_t promised_us)
{
    const struct host *leader = sim_leader(s);
    struct lease_info info;
    if (leader == NULL || !lease_find(leader->p->tables->leases, lease, &info)) return;
    if (apply_term(node_apply_core(leader->p->apply)) != atomic_load(&leader->p->status.term))
        return;
    if (info.expiry_ns >= host_now_ns(leader) + (promised_us - s->world.now_us) * 1000) return;
    world_fail(&s->world, "lease: leader %" PRIu64 " would let lease %" PRId64 " expire early",
               leader->id, lease);
}

static void end_renewal(struct host *h, struct call *call)
{
    struct sim *s = h->sim;
    const struct node_lease_question *q = &call->question;
    int error = q->error == 0 && call->renewal.ttl_s == 0 ? E_LEASE_NOT_FOUND : q->error;
    if (error == E_LEASE_NOT_FOUND && ref_lease_exists(&s->ref, call->renewal.id, s->ref.index)) {
        world_fail(&s->world, "lease: member %" PRIu64 " reports lease %" PRId64 " as gone", h->id,
                   call->renewal.id);
    }
    if (error == 0) {
        int64_t promised_us = call->sent_us + call->renewal.ttl_s * WORLD_S;
        ref_promise(&s->ref, call->renewal.id, promised_us);
        check_expiry(s, call->renewal.id, promised_us);
        s->counts[COUNT_RENEWALS]++;
        s->counts[COUNT_CUT_OFF_RENEWALS] += sim_leader(s) != h;
    }
    call_end(h, call, error, NULL);
}

static bool list_fits(const struct ref *ref, raft_index index, const struct node_lease_question *q)
{
    if (q->id != 0 && ref_lease_exists(ref, q->id, index) != (q->granted_s != 0)) return false;
    return ref_list_is(ref, index, q->id, buf_bytes(&q->list));
}

/* A list must show the model's state after one of the entries that were applied meanwhile, and
 * none older than a client had seen when the call began. */
static void end_list(struct host *h, struct call *call)
{
    struct node_lease_question *q = &call->question;
    bool fits = q->error < 0;
    const raft_index first = call->asked_at > call->floor ? call->asked_at : call->floor;
    for (raft_index index = first; !fits && index <= host_index(h); index++)
        fits = list_fits(&h->sim->ref, index, q);
    if (q->error == 0 && host_index(h) < call->floor)
        check_read(&h->sim->check, number_of(call->client), host_index(h), call->floor);
    if (!fits)
        world_fail(&h->sim->world, "lease: member %" PRIu64 " gives a list that was never true",
                   h->id);
    h->sim->counts[COUNT_LISTED_KEYS] += q->id != 0 && q->list.len > 0;
    buf_deinit(&q->list);
    call_end(h, call, q->error, NULL);
}

void call_answered(struct host *h, struct node_lease_question *q)
{
    if (q->leader != 0)
        forward(h, q->arg);
    else if (q->ask == NODE_LEASE_RENEW)
        end_renewal(h, q->arg);
    else
        end_list(h, q->arg);
}
