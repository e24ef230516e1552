/* Lease keep-alives. All client streams with the same credentials share one stream to the cluster,
 * a keeper. Requests that arrive while their lease is being renewed share the next renewal: the
 * response on its way may be older than a revocation, and its TTL began before they asked. */
#include "proxy/proxy_int.h"

#include "base/assert.h"

enum { PENDING_MAX = 1024 }; /* requests of one client stream; further ones wait unread */

struct keeper {
    struct proxy *p;
    struct bytes name; /* in the proxy's map */
    struct origin origin;
    struct forward *forward;
    struct forward *sentinel; /* ends when the cluster has no leader, if the clients need one */
    struct list clients;
    struct map_u64 renewals; /* by lease ID */
    struct list unsent;
    struct list sent;
    struct job job;
    struct loop_timer *pause; /* before a stream is opened again */
    struct backoff pauses;
    uint64_t election_ns; /* for proxy__awaits_election() */
    bool has_worked;
    bool singly; /* one renewal at a time, to find the one that the server rejects */
    size_t bytes;
};

struct renewal {
    struct list link;    /* in `unsent` or `sent` */
    struct list waiters; /* that arrived before it was last sent */
    struct list later;   /* the others */
    int64_t lease;
};

struct client {
    struct list link; /* in its keeper */
    struct call *call;
    struct keeper *keeper;
    struct list waiters;
    struct job job;
    size_t pending;
    bool half_closed;
    bool lost_response; /* for lack of memory */
};

/* One request of a client. */
struct waiter {
    struct list in_renewal;
    struct list in_client;
    struct client *client;
};

static struct renewal *first_of(struct list *renewals)
{
    return LIST_OBJECT(renewals->next, struct renewal, link);
}

static struct waiter *first_waiter(struct renewal *r)
{
    return LIST_OBJECT(r->waiters.next, struct waiter, in_renewal);
}

static void waiter_free(struct waiter *w)
{
    list_remove(&w->in_renewal);
    list_remove(&w->in_client);
    w->client->pending--;
    proxy__release(w->client->call->p, w, sizeof *w);
}

static void renewal_free(struct keeper *k, struct renewal *r)
{
    ASSERT(list_empty(&r->waiters));
    ASSERT(list_empty(&r->later));
    (void)map_u64_remove(&k->renewals, (uint64_t)r->lease);
    list_remove(&r->link);
    proxy__release(k->p, r, sizeof *r);
}

/* Frees a renewal whose waiters have their responses, unless later ones need it again. */
static void renewal_end(struct keeper *k, struct renewal *r)
{
    if (list_empty(&r->later)) {
        renewal_free(k, r);
        return;
    }
    list_remove(&r->link);
    list_push_back(&k->unsent, &r->link);
    proxy__defer(k->p, &k->job);
}

/* --- the stream to the cluster ---------------------------------------------------------------- */

static void keeper_free(struct keeper *k)
{
    proxy__forward_cancel(&k->forward);
    proxy__forward_cancel(&k->sentinel);
    list_splice_back(&k->unsent, &k->sent);
    while (!list_empty(&k->unsent))
        renewal_free(k, first_of(&k->unsent));
    (void)map_bytes_remove(&k->p->keepers, k->name);
    map_u64_deinit(&k->renewals);
    list_remove(&k->job.link);
    if (k->pause != NULL) loop_timer_close(k->pause);
    proxy__release(k->p, k, k->bytes);
}

static void on_keeper_job(struct job *job)
{
    struct keeper *k = LIST_OBJECT(job, struct keeper, job);
    if (list_empty(&k->clients)) {
        keeper_free(k);
        return;
    }
    while (!list_empty(&k->unsent) && (!k->singly || list_empty(&k->sent)) &&
           proxy__forward_writable(k->forward)) {
        struct renewal *r = first_of(&k->unsent);
        uint8_t request[1 + PB_VARINT_BYTES_MAX];
        list_splice_back(&r->waiters, &r->later);
        if (list_empty(&r->waiters)) {
            renewal_free(k, r);
            continue;
        }
        list_push_back(&k->sent, list_pop_front(&k->unsent));
        const uint8_t *end = pb_write_uint(request, 1, (uint64_t)r->lease);
        proxy__forward_send(k->forward, bytes_of(request, (size_t)(end - request)));
    }
    if (list_empty(&k->unsent) && list_empty(&k->sent)) k->singly = false;
}

static void on_keeper_writable(void *arg)
{
    struct keeper *k = arg;
    proxy__defer(k->p, &k->job);
}

static void on_renewed(void *arg, struct bytes msg)
{
    struct keeper *k = arg;
    struct renewal *r = map_u64_get(&k->renewals, (uint64_t)proxy__number(msg, LEASE_ID));
    backoff_reset(&k->pauses);
    k->election_ns = 0;
    k->has_worked = true;
    if (r == NULL) return;
    while (!list_empty(&r->waiters)) {
        struct client *c = first_waiter(r)->client;
        waiter_free(first_waiter(r));
        if (proxy__send(c->call, &(struct grpc_part){.bytes = msg}, 1) < 0) c->lost_response = true;
        proxy__defer(k->p, &c->job);
    }
    renewal_end(k, r);
    if (k->singly) proxy__defer(k->p, &k->job);
}

static void fail_clients(struct keeper *k, const struct outcome *o)
{
    while (!list_empty(&k->clients))
        proxy__finish(LIST_OBJECT(k->clients.next, struct client, link)->call, o->code, o->text);
}

/* An error about one lease, such as a missing permission, ends only the streams that renew it. */
static void fail_culprit(struct keeper *k, const struct outcome *o)
{
    struct renewal *r = first_of(&k->sent);
    k->singly = k->singly || r->link.next != &k->sent;
    if (r->link.next != &k->sent) return;
    while (!list_empty(&r->waiters))
        proxy__finish(first_waiter(r)->client->call, o->code, o->text);
    renewal_end(k, r);
}

static bool gives_up_on_leader(struct keeper *k, const struct outcome *o)
{
    return proxy__failed_with(o, E_NO_LEADER) &&
           !(k->has_worked && proxy__awaits_election(&k->election_ns, o));
}

static void on_keeper_end(void *arg, const struct outcome *o)
{
    struct keeper *k = arg;
    const bool broke = proxy__may_resume(k->p, o);
    if (gives_up_on_leader(k, o) || o->unreachable || (!broke && list_empty(&k->sent))) {
        fail_clients(k, o);
    } else if (!broke) {
        fail_culprit(k, o);
    }
    list_splice_back(&k->sent, &k->unsent);
    list_splice_back(&k->unsent, &k->sent);
    loop_timer_start(k->pause, broke ? backoff_next_ms(&k->pauses) : 0, 0);
}

static void on_sentinel_message(void *arg, struct bytes msg)
{
    /* It has no watchers. */
}

static void on_sentinel_end(void *arg, const struct outcome *o)
{
    struct keeper *k = arg;
    if (gives_up_on_leader(k, o)) fail_clients(k, o);
    /* The two streams break together, and share one pause. */
    if (k->forward != NULL) loop_timer_start(k->pause, backoff_next_ms(&k->pauses), 0);
}

/* Not every server ends an idle keep-alive stream when it loses its leader, but each ends a watch
 * stream. One with only a progress request needs no permission. */
static int open_sentinel(struct keeper *k)
{
    static const struct forward_events EVENTS = {.end = on_sentinel_end,
                                                 .message = on_sentinel_message};
    static const uint8_t REQUEST[] = {WATCH_PROGRESS << 3 | PB_WIRE_LEN, 0};
    const struct forward_opts opts = {.path = PATH_WATCH,
                                      .kind = GRPC_SERVER_STREAM,
                                      .origin = &k->origin,
                                      .request = bytes_of(REQUEST, sizeof REQUEST),
                                      .read = true,
                                      .events = &EVENTS,
                                      .arg = k};
    return proxy__forward(k->p, &opts, &k->sentinel);
}

static int open_stream(struct keeper *k)
{
    static const struct forward_events EVENTS = {
        .end = on_keeper_end, .message = on_renewed, .writable = on_keeper_writable};
    const struct forward_opts opts = {.path = PATH_KEEP_ALIVE,
                                      .kind = GRPC_BIDI,
                                      .origin = &k->origin,
                                      .impatient = true,
                                      .events = &EVENTS,
                                      .arg = k};
    return proxy__forward(k->p, &opts, &k->forward);
}

static void on_pause(void *arg)
{
    struct keeper *k = arg;
    int rc = k->forward == NULL ? open_stream(k) : 0;
    if (rc == 0 && k->origin.needs_leader && k->sentinel == NULL) rc = open_sentinel(k);
    if (rc < 0) loop_timer_start(k->pause, backoff_next_ms(&k->pauses), 0);
}

static struct keeper *keeper_new(struct proxy *p, struct bytes name, const struct origin *origin)
{
    const struct origin shared = {origin->token, origin->api_version,
                                  .needs_leader = origin->needs_leader};
    size_t bytes = sizeof(struct keeper) + name.len + proxy__origin_bytes(&shared);
    struct keeper *k = map_bytes_reserve(&p->keepers, 1) == 0 ? proxy__hold(p, bytes, sizeof *k)
                                                              : NULL;
    if (k == NULL) return NULL;
    uint8_t *space = (uint8_t *)(k + 1);
    k->p = p;
    k->bytes = bytes;
    k->name = proxy__store(name, &space);
    k->origin = proxy__origin_copy(&shared, space);
    backoff_init(&k->pauses, PROXY_RETRY_MS, PROXY_RETRY_MS_MAX, os_seed());
    list_init(&k->clients);
    list_init(&k->unsent);
    list_init(&k->sent);
    map_u64_init(&k->renewals, p->alloc, p->seed);
    proxy__job_init(&k->job, on_keeper_job);
    (void)map_bytes_put(&p->keepers, k->name, k);
    if (loop_timer_open(p->loop, on_pause, k, &k->pause) < 0 || open_stream(k) < 0) {
        keeper_free(k);
        return NULL;
    }
    loop_timer_start(k->pause, PROXY_RETRY_MS, 0); /* a single renewal needs no sentinel */
    return k;
}

static struct keeper *keeper_for(struct call *call)
{
    struct proxy *p = call->p;
    struct pb_writer name = proxy__writer(p->alloc);
    proxy__put_credentials(&name, &call->origin);
    struct keeper *k = name.rc == 0 ? map_bytes_get(&p->keepers, buf_bytes(&name.buf)) : NULL;
    if (k == NULL && name.rc == 0) k = keeper_new(p, buf_bytes(&name.buf), &call->origin);
    buf_deinit(&name.buf);
    return k;
}

/* --- the clients' streams --------------------------------------------------------------------- */

static bool takes_requests(const struct client *c)
{
    return c->pending < PENDING_MAX && grpc_call_writable(c->call->grpc);
}

static void on_client_job(struct job *job)
{
    struct client *c = LIST_OBJECT(job, struct client, job);
    if (c->lost_response) {
        proxy__fail(c->call, E_NOMEM);
    } else if (c->half_closed && c->pending == 0) {
        proxy__finish(c->call, GRPC_OK, BYTES_EMPTY);
    } else if (takes_requests(c)) {
        proxy__flush_call(c->call->grpc);
        grpc_call_release(c->call->grpc);
    }
}

static struct client *client_new(struct call *call)
{
    struct client *c = proxy__hold(call->p, sizeof *c, 0);
    struct keeper *k = c != NULL ? keeper_for(call) : NULL;
    if (k == NULL) {
        if (c != NULL) proxy__release(call->p, c, sizeof *c);
        return NULL;
    }
    *c = (struct client){.call = call, .keeper = k};
    list_init(&c->waiters);
    list_push_back(&k->clients, &c->link);
    proxy__job_init(&c->job, on_client_job);
    call->state = c;
    return c;
}

static struct renewal *renewal_for(struct keeper *k, int64_t lease)
{
    struct renewal *r = map_u64_get(&k->renewals, (uint64_t)lease);
    if (r != NULL || map_u64_reserve(&k->renewals, 1) < 0) return r;
    r = proxy__hold(k->p, sizeof *r, 0);
    if (r == NULL) return NULL;
    r->lease = lease;
    list_init(&r->waiters);
    list_init(&r->later);
    list_push_back(&k->unsent, &r->link);
    (void)map_u64_put(&k->renewals, (uint64_t)lease, r);
    proxy__defer(k->p, &k->job);
    return r;
}

static void on_request(struct call *call, struct bytes msg)
{
    struct client *c = call->state != NULL ? call->state : client_new(call);
    struct renewal *r = c != NULL ? renewal_for(c->keeper, proxy__number(msg, 1)) : NULL;
    struct waiter *w = r != NULL ? proxy__hold(call->p, sizeof *w, 0) : NULL;
    if (w == NULL) {
        proxy__fail(call, E_BUSY);
        return;
    }
    w->client = c;
    list_push_back(&r->later, &w->in_renewal);
    list_push_back(&c->waiters, &w->in_client);
    c->pending++;
    if (!takes_requests(c)) grpc_call_hold(call->grpc);
}

static void on_writable(struct call *call)
{
    struct client *c = call->state;
    if (c != NULL) proxy__defer(call->p, &c->job);
}

static void on_half_close(struct call *call)
{
    struct client *c = call->state;
    if (c == NULL) {
        proxy__finish(call, GRPC_OK, BYTES_EMPTY);
        return;
    }
    c->half_closed = true;
    proxy__defer(call->p, &c->job);
}

static void on_drop(struct call *call)
{
    struct client *c = call->state;
    if (c == NULL) return;
    while (!list_empty(&c->waiters))
        waiter_free(LIST_OBJECT(c->waiters.next, struct waiter, in_client));
    list_remove(&c->link);
    list_remove(&c->job.link);
    proxy__defer(call->p, &c->keeper->job);
    proxy__release(call->p, c, sizeof *c);
}

const struct handler proxy__keep_alive_handler = {
    .message = on_request, .half_close = on_half_close, .writable = on_writable, .drop = on_drop};
