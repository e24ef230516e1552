/* Calls to the cluster: waiting for a connection, retries, and cancellation.
 *
 * A server slows a connection on which many calls are cancelled just after they began. All clients
 * share our connections, so one of them must not be able to cause that: beyond a small rate, such a
 * call is cancelled only when it is older. A wait for a lock is exempt: it could get the lock
 * meanwhile, and would keep it for a client that has given up. */
#include "proxy/endpoint.h"
#include "proxy/identity.h"

#include <stdio.h>

#include "base/assert.h"
#include "client/client.h"

enum {
    SWEEP_MS = 50,            /* between checks of the calls that wait */
    PATIENCE_MS = 5000,       /* of an impatient call, for a connection */
    YOUNG_MS = 200,           /* above what a server counts as cancelled at once */
    YOUNG_CANCELS_PER_S = 50, /* below what a server tolerates */
    ATTEMPTS_PER_ENDPOINT = 2,
    ORDERING_ATTEMPTS_PER_ENDPOINT = 5, /* as upstream */
    FIELDS_MAX = 5,
    STREAM_WHOLE_BYTES_MAX = 128 * 1024 /* what no cache needs is not assembled */
};

struct forwards {
    struct list waiting; /* for a connection, or for the login */
    struct list orphans; /* cancelled by their owners while young */
    struct loop_timer *timer;
    uint64_t armed_ns;
    size_t unary_count;
    uint64_t cancel_second; /* in which `young_cancels` were counted */
    unsigned young_cancels;
};

struct forward {
    struct list link; /* in `waiting` or `orphans` */
    struct job job;   /* starts it again, or releases its hold */
    struct proxy *p;
    struct forward_opts opts; /* its origin and request are stored in this block */
    struct origin origin;
    struct forward **slot; /* NULL: the owner has had its last event */
    struct client_link *on;
    struct grpc_client_call *call;
    struct buf response; /* of a call that asks for pieces, while it is assembled */
    uint64_t since_ns;   /* of the wait or of the attempt */
    size_t bytes;
    unsigned attempts;
    uint64_t token_generation; /* of an own call's attempt */
    uint64_t leaderless_ns;    /* `tried_ns` of the outcome; 0 after any other end */
    bool had_token;
    bool logged_in_again;
    bool starved;   /* there was no memory for its response */
    bool responded; /* the owner has had a response, or a part of one */
    bool stale;     /* the response of this attempt was below `revision_min` */
    bool held;
    bool paused; /* the call is on hold; follows `held` with a delay */
};

size_t proxy__origin_bytes(const struct origin *o)
{
    return o->token.len + o->api_version.len + o->trace_parent.len;
}

struct bytes proxy__store(struct bytes text, uint8_t **space)
{
    if (text.len > 0) memcpy(*space, text.data, text.len);
    *space += text.len;
    return bytes_of(*space - text.len, text.len);
}

struct origin proxy__origin_copy(const struct origin *o, uint8_t *space)
{
    struct origin copy = {.needs_leader = o->needs_leader, .failover = o->failover};
    copy.token = proxy__store(o->token, &space);
    copy.api_version = proxy__store(o->api_version, &space);
    copy.trace_parent = proxy__store(o->trace_parent, &space);
    return copy;
}

bool proxy__failed_with(const struct outcome *o, int rc)
{
    return o->code == err_grpc_code(rc) && bytes_eq(o->text, bytes_str(err_text(rc)));
}

bool proxy__needs_login(const struct outcome *o, bool had_token)
{
    return client_login_cures(client_error(o->code, o->text), had_token);
}

static bool may_pass(const struct proxy *p, enum client_repeat repeat, const struct outcome *o,
                     bool unprocessed)
{
    const struct client_failure failure = {o->code, o->text, unprocessed, p->channel.count == 1};
    return client_may_repeat(repeat, &failure);
}

bool proxy__may_resume(const struct proxy *p, const struct outcome *o)
{
    return may_pass(p, CLIENT_REPEAT_STREAM, o, false);
}

bool proxy__awaits_election(uint64_t *until_ns, const struct outcome *o)
{
    return proxy__failed_with(o, E_NO_LEADER) && !o->unreachable &&
           client_awaits_election(until_ns, o->tried_ns, proxy__now());
}

/* --- ending ----------------------------------------------------------------------------------- */

static void forward_free(struct forward *f)
{
    if (f->opts.kind == GRPC_UNARY) f->p->forwards->unary_count--;
    list_remove(&f->link);
    list_remove(&f->job.link);
    buf_deinit(&f->response);
    proxy__release(f->p, f, f->bytes);
}

static void tell_end(struct forward *f, const struct outcome *o)
{
    if (f->slot == NULL) return;
    *f->slot = NULL;
    f->slot = NULL;
    proxy__note_outcome(f->p, f->opts.path, o);
    f->opts.events->end(f->opts.arg, o);
}

/* Ends a call that is not on a connection. */
static void give_up(struct forward *f, enum grpc_code code, const char *text)
{
    ASSERT(f->call == NULL);
    tell_end(f, &(struct outcome){.code = code, .text = bytes_str(text)});
    forward_free(f);
}

static void reset(struct forward *f)
{
    grpc_client_cancel(f->call);
    client_link_flush(f->on);
}

static void enlist(struct forward *f, struct list *list)
{
    struct forwards *s = f->p->forwards;
    list_push_back(list, &f->link);
    proxy__arm(s->timer, &s->armed_ns, proxy__now() + SWEEP_MS * PROXY_MS_NS);
}

static bool may_reset(struct forward *f, uint64_t now)
{
    struct forwards *s = f->p->forwards;
    if (f->responded || f->opts.contends || now - f->since_ns > YOUNG_MS * PROXY_MS_NS) return true;
    if (s->cancel_second != now / PROXY_SECOND_NS) s->young_cancels = 0;
    s->cancel_second = now / PROXY_SECOND_NS;
    return ++s->young_cancels <= YOUNG_CANCELS_PER_S;
}

void proxy__forward_cancel(struct forward **slot)
{
    struct forward *f = *slot;
    if (f == NULL) return;
    *slot = NULL;
    f->slot = NULL;
    if (f->call == NULL) {
        forward_free(f);
    } else if (may_reset(f, proxy__now())) {
        reset(f);
    } else {
        enlist(f, &f->p->forwards->orphans);
    }
}

/* --- events of the connection ----------------------------------------------------------------- */

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct forward *f = arg;
    if (f->slot == NULL) return;
    f->stale = f->opts.revision_min > 0 && proxy__revision(msg) < f->opts.revision_min;
    if (f->stale) return;
    f->responded = true;
    if (f->opts.kind == GRPC_UNARY) {
        tell_end(f, &(struct outcome){.response = msg}); /* etcd sends no error after a response */
    } else {
        f->opts.events->message(f->opts.arg, msg);
    }
}

static void on_piece(void *arg, struct grpc_client_call *call, uint64_t len, uint64_t at,
                     struct bytes piece)
{
    struct forward *f = arg;
    if (f->slot == NULL) return;
    if (at == 0) buf_reset(&f->response);
    if (len > (f->opts.kind == GRPC_UNARY ? FORWARD_WHOLE_BYTES_MAX : STREAM_WHOLE_BYTES_MAX)) {
        f->responded = true;
        f->opts.events->piece(f->opts.arg, len, at, piece);
    } else if (piece.len == len) {
        on_message(f, call, piece);
    } else if (buf_reserve(&f->response, len - at) < 0) {
        f->starved = true;
        reset(f);
    } else {
        (void)buf_put_bytes(&f->response, piece);
        if (at + piece.len == len) on_message(f, call, buf_bytes(&f->response));
    }
}

static void on_writable(void *arg, struct grpc_client_call *call)
{
    struct forward *f = arg;
    if (f->slot != NULL && f->opts.events->writable != NULL) f->opts.events->writable(f->opts.arg);
}

static bool may_repeat(struct forward *f, const struct outcome *o, bool unprocessed)
{
    size_t endpoints = f->p->channel.count;
    if (f->slot == NULL || f->responded || f->opts.kind == GRPC_BIDI) return false;
    if (f->opts.own && f->p->login != NULL && !f->logged_in_again &&
        proxy__needs_login(o, f->had_token)) {
        proxy__token_refused(f->p, f->token_generation);
        f->logged_in_again = true;
        return true;
    }
    if (f->stale) return f->attempts <= ORDERING_ATTEMPTS_PER_ENDPOINT * endpoints;
    if (f->attempts > ATTEMPTS_PER_ENDPOINT * endpoints) return false;
    return may_pass(f->p, f->opts.read ? CLIENT_REPEAT_READ : CLIENT_REPEAT_REFUSED, o,
                    unprocessed);
}

static struct outcome outcome_of(const struct forward *f, const struct grpc_status *status)
{
    struct outcome o = {.code = status->code, .text = status->text};
    if (f->stale) {
        o.code = GRPC_UNKNOWN;
        o.text = bytes_str("etcdclient: no cluster members have a revision higher than the "
                           "previously received revision");
    } else if (f->paused && o.code == GRPC_OK) { /* responses that were on hold are lost */
        o.code = GRPC_UNAVAILABLE;
        o.text = bytes_str("grpc-proxy: lost the connection to etcd");
    } else if (f->starved ||
               (!status->from_server && bytes_eq(o.text, bytes_str(err_text(E_NOMEM))))) {
        o.code = GRPC_RESOURCE_EXHAUSTED;
        o.text = bytes_str(PROXY_SHORT_OF_MEMORY);
    }
    return o;
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *status)
{
    struct forward *f = arg;
    struct outcome o = outcome_of(f, status);
    const bool unprocessed = client_link_note_end(f->on, status);
    if (f->opts.avoids_silent && o.code == GRPC_DEADLINE_EXCEEDED) client_link_note_silence(f->on);
    if (f->stale) client_link_note_lag(f->on);
    if (f->leaderless_ns == 0) f->leaderless_ns = f->since_ns;
    if (!proxy__failed_with(&o, E_NO_LEADER)) f->leaderless_ns = 0;
    o.tried_ns = f->leaderless_ns;
    o.uncertain = !unprocessed && (!status->from_server || o.code == GRPC_UNAVAILABLE ||
                                   o.code == GRPC_DEADLINE_EXCEEDED || o.code == GRPC_CANCELED ||
                                   o.code == GRPC_UNKNOWN);
    f->call = NULL;
    f->on = NULL;
    if (may_repeat(f, &o, unprocessed)) {
        proxy__defer(f->p, &f->job);
        return;
    }
    tell_end(f, &o);
    forward_free(f);
}

/* --- starting --------------------------------------------------------------------------------- */

/* Returns whether an isolated member should refuse the next attempt. The last one waits there,
 * unless the client can try another proxy. */
static bool may_move(const struct forward *f)
{
    const size_t endpoints = f->p->channel.count;
    return f->origin.failover != GRPC_FAILOVER_NONE ||
           (endpoints > 1 && f->attempts < ATTEMPTS_PER_ENDPOINT * endpoints);
}

static size_t fields_of(const struct origin *o, bool moves, struct grpc_field out[FIELDS_MAX])
{
    const struct grpc_field all[FIELDS_MAX] = {
        {bytes_str("token"), o->token},
        {bytes_str("client-api-version"), o->api_version},
        {bytes_str("traceparent"), o->trace_parent},
        {bytes_str(GRPC_FAILOVER_FIELD), bytes_str(moves ? "true" : "")},
        {bytes_str("hasleader"), bytes_str(o->needs_leader ? "true" : "")}};
    size_t count = 0;
    for (size_t i = 0; i < FIELDS_MAX; i++) {
        if (all[i].value.len > 0) out[count++] = all[i];
    }
    return count;
}

static int start_on(struct forward *f, struct client_link *l)
{
    static const struct grpc_client_events WHOLE = {
        .on_message = on_message, .on_writable = on_writable, .on_end = on_end};
    static const struct grpc_client_events PIECES = {
        .on_message = on_message, .on_piece = on_piece, .on_end = on_end};
    struct grpc_field fields[FIELDS_MAX];
    struct origin origin = f->origin;
    if (f->opts.own) origin.token = proxy__own_token(f->p, &f->token_generation);
    f->had_token = origin.token.len > 0;
    uint64_t soonest_ns = f->since_ns + YOUNG_MS * PROXY_MS_NS; /* a deadline cancels too */
    const struct grpc_client_call_opts opts = {
        .path = f->opts.path,
        .fields = fields,
        .field_count = fields_of(&origin, may_move(f), fields),
        .deadline_ns = f->opts.deadline_ns > soonest_ns ? f->opts.deadline_ns : soonest_ns,
        .kind = f->opts.kind,
        .events = f->opts.events->piece != NULL ? &PIECES : &WHOLE,
        .arg = f};
    int rc = grpc_client_start(l->grpc, &opts, f->since_ns, &f->call);
    if (rc < 0) return rc;
    f->on = l;
    f->attempts++;
    f->stale = f->paused = false;
    client_link_flush(l);
    if (f->opts.kind == GRPC_BIDI) return 0;
    proxy__forward_send(f, f->opts.request);
    grpc_client_half_close(f->call);
    return 0;
}

static void start(struct forward *f)
{
    char text[96];
    if (f->opts.request.len > f->p->opts.send_bytes_max) {
        (void)snprintf(text, sizeof text, "trying to send message larger than max (%zu vs. %u)",
                       f->opts.request.len, f->p->opts.send_bytes_max);
        give_up(f, GRPC_RESOURCE_EXHAUSTED, text);
        return;
    }
    struct client_link *l = client_channel_pick(&f->p->channel);
    f->since_ns = proxy__now();
    if (l == NULL || (f->opts.own && !proxy__login_ready(f->p))) {
        enlist(f, &f->p->forwards->waiting);
        return;
    }
    int rc = start_on(f, l);
    if (rc < 0) {
        give_up(f, GRPC_UNAVAILABLE, err_text(rc));
    } else if (f->opts.kind == GRPC_BIDI) {
        on_writable(f, f->call);
    }
}

static void on_job(struct job *job)
{
    struct forward *f = LIST_OBJECT(job, struct forward, job);
    if (f->call == NULL) {
        start(f);
    } else if (f->paused && !f->held) {
        f->paused = false;
        client_link_flush(f->on);
        grpc_client_release(f->call);
    }
}

int proxy__forward(struct proxy *p, const struct forward_opts *opts, struct forward **slot)
{
    static const struct origin NONE = {0};
    ASSERT(*slot == NULL);
    const struct origin *origin = opts->origin != NULL && !opts->own ? opts->origin : &NONE;
    size_t bytes = sizeof(struct forward) + opts->request.len + proxy__origin_bytes(origin);
    /* What the proxy does for itself, such as renewing leases, goes on while memory is short. */
    struct forward *f = origin == &NONE ? alloc_new(p->alloc, bytes) : proxy__hold(p, bytes, 0);
    if (f == NULL) return E_BUSY;
    uint8_t *space = (uint8_t *)(f + 1);
    *f = (struct forward){.p = p, .opts = *opts, .slot = slot, .bytes = bytes};
    f->opts.request = proxy__store(opts->request, &space);
    f->origin = proxy__origin_copy(origin, space);
    f->origin.needs_leader = origin->needs_leader || opts->needs_leader;
    f->opts.origin = &f->origin;
    if (opts->deadline_ns == 0) f->opts.deadline_ns = GRPC_NEVER;
    list_init(&f->link);
    buf_init(&f->response, p->alloc, FORWARD_WHOLE_BYTES_MAX);
    proxy__job_init(&f->job, on_job);
    proxy__defer(p, &f->job);
    if (opts->kind == GRPC_UNARY) p->forwards->unary_count++;
    *slot = f;
    return 0;
}

/* --- streams ---------------------------------------------------------------------------------- */

bool proxy__forward_writable(struct forward *f)
{
    return f != NULL && f->call != NULL && grpc_client_writable(f->call);
}

void proxy__forward_send(struct forward *f, struct bytes msg)
{
    int rc = grpc_client_send(f->call, msg);
    if (rc < 0 && rc != E_CLOSED) grpc_client_cancel(f->call);
    client_link_flush(f->on);
}

void proxy__forward_hold(struct forward *f, bool held)
{
    if (f == NULL || f->call == NULL || f->held == held) return;
    f->held = held;
    if (held) {
        f->paused = true;
        grpc_client_hold(f->call);
    } else {
        proxy__defer(f->p, &f->job);
    }
}

/* --- calls that wait -------------------------------------------------------------------------- */

void proxy__forwards_wake(struct proxy *p)
{
    struct list *at = NULL;
    while ((at = list_pop_front(&p->forwards->waiting)) != NULL)
        proxy__defer(p, &LIST_OBJECT(at, struct forward, link)->job);
}

static void check_waiting(struct forward *f, uint64_t now)
{
    if (f->opts.deadline_ns <= now) {
        give_up(f, GRPC_DEADLINE_EXCEEDED, err_text(E_DEADLINE_EXCEEDED));
    } else if (f->opts.impatient && f->since_ns + PATIENCE_MS * PROXY_MS_NS <= now) {
        const char *text = f->origin.needs_leader
                               ? err_text(E_NO_LEADER)
                               : "grpc-proxy: no endpoint of the cluster is reachable";
        tell_end(f, &(struct outcome){GRPC_UNAVAILABLE, bytes_str(text), .unreachable = true});
        forward_free(f);
    } else {
        enlist(f, &f->p->forwards->waiting);
    }
}

static void check_orphan(struct forward *f, uint64_t now)
{
    if (f->since_ns + YOUNG_MS * PROXY_MS_NS <= now) {
        reset(f);
    } else {
        enlist(f, &f->p->forwards->orphans);
    }
}

/* An event may cancel any other call, so each is taken off the list before it is checked. */
static void check_each(struct list *list, void (*check)(struct forward *f, uint64_t now))
{
    uint64_t now = proxy__now();
    struct list due;
    struct list *at = NULL;
    list_init(&due);
    list_splice_back(&due, list);
    while ((at = list_pop_front(&due)) != NULL)
        check(LIST_OBJECT(at, struct forward, link), now);
}

static void on_sweep(void *arg)
{
    struct forwards *s = arg;
    s->armed_ns = GRPC_NEVER;
    check_each(&s->waiting, check_waiting);
    check_each(&s->orphans, check_orphan);
}

int proxy__forwards_open(struct proxy *p)
{
    struct forwards *s = p->forwards = alloc_zero(p->alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    list_init(&s->waiting);
    list_init(&s->orphans);
    s->armed_ns = GRPC_NEVER;
    return loop_timer_open(p->loop, on_sweep, s, &s->timer);
}

void proxy__forwards_close(struct proxy *p)
{
    struct forwards *s = p->forwards;
    if (s == NULL) return;
    ASSERT(list_empty(&s->waiting));
    ASSERT(list_empty(&s->orphans));
    if (s->timer != NULL) loop_timer_close(s->timer);
    alloc_free(p->alloc, s, sizeof *s);
}

size_t proxy__forwards_unary(const struct proxy *p)
{
    return p->forwards->unary_count;
}
