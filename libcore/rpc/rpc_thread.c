/* Dispatch: from a path to its method, from a call to its end.
 *
 * The rule that keeps lifetimes simple: a `struct rpc_call` is freed at one place, when it has neither a client nor a
 * wait. A wait always comes back; if the client went first, only the bookkeeping is left to do. */
#include "rpc/rpc_cluster.h"
#include "rpc/rpc_int.h"

#include "base/assert.h"
#include "base/prefetch.h"
#include "base/unzeroed.h"
#include "etcdserverpb.pb-c.h"
#include "node/node_admit.h"
#include "node/node_repair.h"
#include "os/meter.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "rpc/admit/checks.h"
#include "rpc/observe/trace.h"

enum {
    ANSWER_BYTES_MAX = INT32_MAX,    /* upstream's send limit; large ranges are sources instead */
    ANSWER_KEPT_BYTES = 1024 * 1024, /* a larger buffer is not kept for the next answer */
    POOL_IDLE_BYTES_MAX = 4 * 1024 * 1024,
    YIELDED_PER_ROUND = 4 /* slices of some 100 us each, with the pages of their rows at hand */
};

const struct rpc_method rpc__methods[] = {
#define RPC(...) {__VA_ARGS__},
#include "rpc/rpc.def"
#undef RPC
};
const size_t rpc__method_count = sizeof rpc__methods / sizeof *rpc__methods;

const struct rpc_method *rpc__find(struct bytes service, struct bytes name, bool *service_known)
{
    *service_known = false;
    for (size_t i = 0; i < rpc__method_count; i++) {
        if (!bytes_eq(service, bytes_str(rpc__methods[i].service))) continue;
        *service_known = true;
        if (bytes_eq(name, bytes_str(rpc__methods[i].name))) return &rpc__methods[i];
    }
    return NULL;
}

/* --- lifetime ------------------------------------------------------------------------------------ */

static void release(struct rpc_call *c)
{
    if (c->call != NULL || c->resume != NULL || c->unparking) return;
    if (c->account.audit != NULL) rpc__audit_release(c);
    if (c->method->drop != NULL) c->method->drop(c);
    if (c->admitted > 0) node_admit_done(c->t->member->admit, c->admitted);
    rpc__answer_free(c->answer);
    apply_result_free(c->job.wait.result);
    rcbuf_unref(c->timed.entry);
    rcbuf_unref(c->parked);
    rpc__kept_leases_free(c);
    rpc__write_probe_free(c);
    rpc__deletion_free(c);
    buf_deinit(&c->id.name);
    grpc_pool_put(c->t->pool, c, sizeof *c + c->token.len);
}

static void end(struct rpc_call *c, enum grpc_code code, const char *text)
{
    if (c->trace != NULL) rpc__trace_end(c, code, text);
    if (c->account.audit != NULL) rpc__audit_end(c, code, text);
    rpc__count_handled(c, code);
    list_remove(&c->failover.link);
    c->call = NULL;
    release(c);
}

/* An unary call counts as one message sent also when it failed: so counts upstream. */
static void count_unsent(struct rpc_call *c)
{
    if (c->method->kind == GRPC_UNARY) rpc__count_sent(c, 0);
}

/* The end of a stream of many messages counts as one more received: so counts upstream. */
static void count_end(struct rpc_call *c)
{
    if (c->method->kind == GRPC_BIDI && !c->heard_out) rpc__count_received(c, 0);
    c->heard_out = true;
}

/* Returns whether `rc` is one of the errors of making a response. */
static bool fails_response(int rc)
{
    return rc == E_NOMEM || rc == E_TOOBIG || rc == E_CORRUPT;
}

void rpc__finish(struct rpc_call *c, int rc)
{
    /* The member is about to step aside, and another one has the row. A write may have taken
     * effect, so its client must not be told to repeat it there. */
    const struct node_status *node = c->t->member->node;
    if (rc == E_CORRUPT && node != NULL && node_repairs(node))
        rc = c->timed.entry != NULL ? E_TIMEOUT : E_STEPPED_ASIDE;
    if (c->applied && fails_response(rc)) rc = E_RESPONSE_FAILED;
    if (rc != 0) count_unsent(c);
    if (rc != 0) rpc__log_denial(c, rc);
    rpc__timed_end(c, err_grpc_code(rc));
    c->failover.refused = rc == E_STEPPED_ASIDE && c->failover.client != GRPC_FAILOVER_NONE;
    if (rc == E_INTR) {
        c->transport->reset(c);
    } else if (rc == E_STEPPED_ASIDE && (c == c->t->failover.fresh.call || c->failover.dismissed)) {
        c->transport->send_away(c);
    } else {
        c->transport->finish(c, err_grpc_code(rc),
                             bytes_str(rpc__failover_text(c->method, c->failover.client, rc)));
    }
    end(c, err_grpc_code(rc), rc == 0 ? "" : err_text(rc));
}

static void end_wait(struct rpc_call *c)
{
    struct rpc_thread *t = c->t;
    meter_step();
    void (*resume)(struct rpc_call * c) = c->resume;
    c->resume = NULL;
    rpc__pending_add(t, -1);
    t->now_ns = 0;
    if (c->account.audit != NULL) rpc__audit_resume(c);
    if (c->call == NULL) {
        release(c);
    } else {
        if (c->trace != NULL) rpc__trace_resume(c);
        resume(c);
        arena_reset(&t->scratch);
    }
}

static void on_wait_done(struct task *task)
{
    enum { TOUCHED_BYTES = 384 };
    struct rpc_call *c = (struct rpc_call *)(void *)task;
    struct rpc_thread *t = c->t;
    /* With many calls in flight, what the response needs has left the cache during the wait. */
    prefetch_range(c->call, TOUCHED_BYTES);
    __builtin_prefetch(c->timed.entry);
    if (rpc__failover_holds(c)) return;
    const bool wanted = c->call != NULL;
    end_wait(c);
    if (wanted) rpc_thread_submit(t);
}

void rpc__wait(struct rpc_call *c, void (*resume)(struct rpc_call *c))
{
    ASSERT(c->resume == NULL);
    c->resume = resume;
    rpc__pending_add(c->t, 1);
    c->job.wait.rc = 0;
    c->job.wait.loop = c->t->loop;
    c->job.wait.task.run = on_wait_done;
}

void rpc__work(struct rpc_call *c, void (*work)(struct rpc_job *job),
               void (*resume)(struct rpc_call *c))
{
    const struct rpc_member *m = c->t->member;
    rpc__wait(c, resume);
    c->job.work = work;
    m->work(m->arg, &c->job);
}

void rpc__chain(struct rpc_thread *t, struct rpc_wait *w)
{
    w->next = NULL;
    *t->chain_end = w;
    t->chain_end = &w->next;
}

static bool needs_log(enum rpc_ask ask)
{
    return ask == RPC_ASK_PROPOSE || ask == RPC_ASK_PROPOSE_REVOKE || ask == RPC_ASK_CONF_CHANGE ||
           ask == RPC_ASK_PROMOTE || ask == RPC_ASK_READ;
}

void rpc__ask(struct rpc_call *c, enum rpc_ask ask, struct rcbuf *entry, uint64_t id,
              void (*resume)(struct rpc_call *c))
{
    struct rpc_wait *w = &c->job.wait;
    rpc__wait(c, resume);
    if (c->trace != NULL) rpc__trace_ask(c, ask);
    w->ask = ask;
    w->entry = entry;
    memset(&w->waiter, 0, sizeof w->waiter);
    w->waiter.request_id = id;
    w->waiter.moves = c->failover.client != GRPC_FAILOVER_NONE && ask != RPC_ASK_LEASE;
    w->waiter.unwanted = &c->deserted;
    if (c->account.audit != NULL) rpc__audit_ask(c);
    if (c == c->t->failover.fresh.call && needs_log(ask)) {
        c->t->failover.fresh.refused = true;
    } else {
        rpc__chain(c->t, w);
    }
}

bool rpc_thread_fed(struct rpc_thread *t)
{
    t->now_ns = 0;
    return t->chain != NULL || !list_empty(&t->keepalives);
}

void rpc_thread_submit(struct rpc_thread *t)
{
    rpc__keepalives_ask(t);
    t->now_ns = 0;
    struct rpc_wait *chain = t->chain;
    if (chain == NULL) return;
    t->chain = NULL;
    t->chain_end = &t->chain;
    t->member->submit(t->member->arg, chain);
}

void rpc__yield(struct rpc_call *c, void (*resume)(struct rpc_call *c))
{
    struct rpc_thread *t = c->t;
    struct rpc_wait *w = &c->job.wait;
    rpc__wait(c, resume);
    if (t->yielded == NULL) loop_post(t->loop, &t->yield_task);
    w->next = NULL;
    *t->yielded_end = w;
    t->yielded_end = &w->next;
}

/* A few of those that yielded have their turn, the others in rounds to come: a hundred long lists must not make a round a
 * hundred slices long. */
static void on_yielded(struct task *task)
{
    struct rpc_thread *t =
        (struct rpc_thread *)(void *)((char *)task - offsetof(struct rpc_thread, yield_task));
    struct rpc_wait *first = t->yielded;
    struct rpc_wait **cut = &t->yielded;
    for (int i = 0; i < YIELDED_PER_ROUND && *cut != NULL; i++)
        cut = &(*cut)->next;
    t->yielded = *cut;
    if (t->yielded == NULL) t->yielded_end = &t->yielded;
    *cut = NULL;
    if (t->yielded != NULL) loop_post(t->loop, &t->yield_task);
    while (first != NULL) {
        struct rpc_wait *next = first->next; /* the wait is free for another once it is done */
        on_wait_done(&first->task);
        first = next;
    }
}

/* --- answers -------------------------------------------------------------------------------------- */

void rpc__fail(struct rpc_call *c, int rc)
{
    rpc__output(c);
    rpc__finish(c, rc);
}

void rpc__fail_text(struct rpc_call *c, enum grpc_code code, const char *text)
{
    rpc__output(c);
    count_unsent(c);
    rpc__timed_end(c, code);
    c->transport->finish(c, code, bytes_str(text));
    end(c, code, text);
}

void rpc__reply(struct rpc_call *c, struct bytes msg)
{
    rpc__output(c);
    int rc = rpc__send(c, msg);
    if (rc == 0) rpc__count_sent(c, msg.len);
    c->timed.bytes = msg.len;
    struct buf *out = &c->t->out;
    if (out->cap > ANSWER_KEPT_BYTES) {
        buf_deinit(out);
        buf_init(out, c->t->alloc, ANSWER_BYTES_MAX);
    }
    rpc__finish(c, rc);
}

void rpc__reply_source(struct rpc_call *c, const struct grpc_source *source, int64_t revision)
{
    rpc__output(c);
    int rc = rpc__send_pinned(c, source, revision);
    if (rc == 0) rpc__count_sent(c, source->len);
    c->timed.bytes = source->len;
    rpc__finish(c, rc);
    if (rc < 0) source->release(source->arg);
}

void rpc__reply_pb(struct rpc_call *c, const ProtobufCMessage *msg)
{
    buf_reset(&c->t->out);
    int rc = pb_pack(msg, &c->t->out);
    if (rc < 0) {
        rpc__fail(c, rc);
    } else {
        rpc__reply(c, buf_bytes(&c->t->out));
    }
}

void *rpc__unpack(struct rpc_call *c, const ProtobufCMessageDescriptor *d, struct bytes msg)
{
    return rpc__unpack_in(c, d, msg, &c->t->scratch);
}

void *rpc__unpack_in(struct rpc_call *c, const ProtobufCMessageDescriptor *d, struct bytes msg,
                     struct arena *arena)
{
    bool is_txn = d == &etcdserverpb__txn_request__descriptor;
    const struct pb_unpack_opts opts = {.bounds = is_txn ? &pb_bounds_txn : NULL,
                                        .alias = arena == &c->t->scratch};
    ProtobufCMessage *out = NULL;
    struct errmsg em UNZEROED;
    em.text[0] = '\0'; /* an initializer would clear all of it, for every request */
    int rc = pb_unpack_opts(d, msg, &opts, arena, &out, &em);
    if (rc == 0) return out;
    if (rc == E_PROTO || rc == E_TOOBIG) {
        bool unary = c->method->kind == GRPC_UNARY; /* grpc-go words the two apart */
        errmsg_prefix(&em, "grpc: %s",
                      unary ? "error unmarshalling request"
                            : "failed to unmarshal the received message");
        rpc__fail_text(c, rc == E_PROTO ? GRPC_INTERNAL : GRPC_RESOURCE_EXHAUSTED, em.text);
    } else {
        rpc__fail(c, rc);
    }
    return NULL;
}

struct rpc_header rpc__header(const struct rpc_thread *t, int64_t revision)
{
    const struct rpc_member *m = t->member;
    return (struct rpc_header){m->cluster_id, m->member_id, revision, m->term(m->arg)};
}

size_t rpc__header_size(const struct rpc_header *h)
{
    size_t n = 0;
    if (h->cluster_id != 0) n += pb_uint_size(1, h->cluster_id);
    if (h->member_id != 0) n += pb_uint_size(2, h->member_id);
    if (h->revision != 0) n += pb_uint_size(3, (uint64_t)h->revision);
    if (h->term != 0) n += pb_uint_size(4, h->term);
    return n;
}

uint8_t *rpc__header_write(const struct rpc_header *h, uint8_t *at)
{
    if (h->cluster_id != 0) at = pb_write_uint(at, 1, h->cluster_id);
    if (h->member_id != 0) at = pb_write_uint(at, 2, h->member_id);
    if (h->revision != 0) at = pb_write_uint(at, 3, (uint64_t)h->revision);
    if (h->term != 0) at = pb_write_uint(at, 4, h->term);
    return at;
}

int rpc__header_put(const struct rpc_header *h, struct buf *out)
{
    uint8_t bytes[RPC_HEADER_BYTES_MAX];
    size_t len = (size_t)(rpc__header_write(h, bytes) - bytes);
    return pb_put_bytes(out, 1, bytes_of(bytes, len));
}

void rpc__header_fill(const struct rpc_thread *t, int64_t revision, Etcdserverpb__ResponseHeader *h)
{
    struct rpc_header v = rpc__header(t, revision);
    etcdserverpb__response_header__init(h);
    h->cluster_id = v.cluster_id;
    h->member_id = v.member_id;
    h->revision = v.revision;
    h->raft_term = v.term;
}

/* --- calls from a transport ------------------------------------------------------------------- */

int rpc__call_begin(struct rpc_thread *t, const struct rpc_method *method,
                    const struct rpc_metadata *metadata, bool unshed, struct rpc_call **out)
{
    bool away;
    const int rc = rpc__check_headers(t, method, metadata, unshed, &away);
    /* Its request tells which call this is a try of. The gate then refuses it. */
    const bool counted = rc == E_STEPPED_ASIDE && away &&
                         rpc__away_counts(metadata->library, method);
    if (rc < 0 && !counted) return rc;
    const struct bytes token = metadata->token;
    struct rpc_call *c = grpc_pool_get(t->pool, sizeof *c + token.len);
    if (c == NULL) return E_NOMEM;
    memset(c, 0, sizeof *c);
    c->t = t;
    c->method = method;
    if (token.data != NULL) c->token = bytes_of(memcpy(c + 1, token.data, token.len), token.len);
    c->wants_leader = metadata->wants_leader;
    c->unshed = unshed;
    c->id.refusal = rc;
    c->failover.away = away;
    rpc__failover_begin(c, metadata);
    c->timed.start_ns = rpc__now(t);
    rpc__count_started(t, method, metadata->api_version);
    if (t->member->tracer != NULL) rpc__trace_begin(c, metadata->traceparent);
    *out = c;
    return 0;
}

/* Gives a fresh call the answer that the raft half would, before any later call is handled. */
static void refuse_waits(struct rpc_fresh *fresh)
{
    while (fresh->refused) {
        struct rpc_wait *w = &fresh->call->job.wait;
        fresh->refused = false;
        rcbuf_unref(w->entry);
        w->entry = NULL;
        w->waiter.moves = false;
        w->rc = E_STEPPED_ASIDE;
        end_wait(fresh->call);
    }
}

void rpc__call_message(struct rpc_call *c, struct bytes msg)
{
    struct rpc_thread *t = c->t;
    if (!c->id.gated && c->id.refusal == 0) rpc__check_state_again(c);
    const struct rpc_fresh outer = t->failover.fresh; /* a handler may make a call of its own */
    t->failover.fresh = (struct rpc_fresh){.call = c->failover.away && !c->id.gated ? c : NULL};
    rpc__count_received(c, msg.len);
    if (c->trace != NULL) rpc__trace_message(c, msg);
    if (t->member->audit != NULL) rpc__audit_begin(c, msg);
    meter_step();
    t->handling = c;
    t->message = msg;
    const int rc = c->id.gated ? 0 : rpc__gate(c, msg);
    if (rc < 0) rpc__fail(c, rc);
    if (rc == 0) c->method->handle(c, msg);
    t->handling = NULL;
    refuse_waits(&t->failover.fresh);
    t->failover.fresh = outer;
    arena_reset(&t->scratch);
}

int rpc__call_park(struct rpc_call *c, struct bytes msg)
{
    ASSERT(c->parked == NULL);
    c->parked = rcbuf_copy(c->t->alloc, msg);
    if (c->parked == NULL) return E_NOMEM;
    if (c->method->kind == GRPC_BIDI) rpc__hold(c);
    return 0;
}

void rpc__call_unpark(struct rpc_call *c)
{
    struct rpc_thread *t = c->t;
    struct rcbuf *msg = c->parked;
    if (c->job.wait.rc < 0) {
        rpc__fail(c, c->job.wait.rc);
        return;
    }
    c->parked = NULL;
    c->unparking = true;
    t->handling = c;
    t->message = rcbuf_bytes(msg);
    c->method->handle(c, t->message);
    t->handling = NULL;
    rcbuf_unref(msg);
    if (c->call != NULL && c->method->kind == GRPC_BIDI) rpc__release(c);
    c->unparking = false;
    release(c);
}

void rpc__call_half_close(struct rpc_call *c)
{
    count_end(c);
    /* A watch goes on without its client's side. */
    if (c->method->handle == rpc__lease_keep_alive) rpc__keepalive_half_close(c);
}

void rpc__call_cancel(struct rpc_call *c, enum grpc_code code)
{
    atomic_store(&c->job.unwanted, true);
    atomic_store(&c->deserted, true);
    count_unsent(c);
    count_end(c);
    rpc__timed_end(c, code);
    end(c, code, "");
}

void rpc__call_writable(struct rpc_call *c)
{
    void (*resume)(struct rpc_call * c) = c->on_writable;
    c->on_writable = NULL;
    /* Not from inside pull: the next round of the loop goes on. */
    if (resume != NULL) rpc__yield(c, resume);
}

size_t rpc_thread_budget(const struct rpc_member *member, size_t usual_bytes)
{
    return node_buffer_bytes(member->thread_memory_bytes, usual_bytes);
}

int rpc_thread_new(const struct rpc_member *member, struct loop *loop, const struct alloc *alloc,
                   void (*on_output)(void *arg, struct grpc_conn *conn), void *arg,
                   struct rpc_thread **out)
{
    struct rpc_thread *t = alloc_zero(alloc, sizeof *t);
    if (t == NULL) return E_NOMEM;
    t->pool = grpc_pool_new(alloc, rpc_thread_budget(member, POOL_IDLE_BYTES_MAX));
    t->member = member;
    t->loop = loop;
    t->alloc = alloc;
    if (t->pool == NULL || rpc__times_new(t) < 0 || rpc__counts_new(t) < 0) {
        rpc__times_free(t);
        grpc_pool_free(t->pool);
        alloc_free(alloc, t, sizeof *t);
        return E_NOMEM;
    }
    t->on_output = on_output;
    t->output_arg = arg;
    rpc__grpc_init(t);
    rpc__local_init(t);
    arena_init(&t->scratch, alloc, pb_bounds_txn.memory_max);
    buf_init(&t->out, alloc, ANSWER_BYTES_MAX);
    t->chain_end = &t->chain;
    t->yielded_end = &t->yielded;
    t->yield_task.run = on_yielded;
    list_init(&t->health_watches);
    list_init(&t->unsent.places);
    list_init(&t->keepalives);
    list_init(&t->keepalives_idle);
    list_init(&t->http_waits);
    rpc__http_init(t);
    int rc = rpc__watch_init(t);
    if (rc == 0) rc = rpc__failover_init(t);
    if (rc == 0) rc = rpc__spools_init(t);
    if (rc < 0) {
        rpc_thread_free(t);
        return rc;
    }
    *out = t;
    return 0;
}

void rpc_thread_free(struct rpc_thread *t)
{
    if (t == NULL) return;
    ASSERT(rpc_thread_pending(t) == 0);
    rpc__watch_deinit(t);
    rpc__failover_deinit(t);
    rpc__spools_deinit(t);
    rpc__auth_deinit(t);
    arena_deinit(&t->scratch);
    buf_deinit(&t->out);
    rpc__counts_free(t);
    rpc__times_free(t);
    grpc_pool_free(t->pool);
    alloc_free(t->alloc, t, sizeof *t);
}

size_t rpc_thread_pending(const struct rpc_thread *t)
{
    return atomic_load(&t->pending);
}

struct grpc_pool *rpc_thread_pool(struct rpc_thread *t)
{
    return t->pool;
}
