/* Requests over kept-alive connections. A host (one URL) exists while it has connections, waiting
 * calls or a pause; each connection is a slot that carries one call at a time.
 *
 * Dials and connections belong to the host. A call takes the first connection that is ready, so a
 * dial that hangs delays no call while another connection works. The end of a call's time stops no
 * dial, so queued calls cannot make a slow peer begin one handshake after another.
 *
 * A connection carries one call per round trip, so a distant peer may need many more than a near
 * one. They are added one for each response, which a peer that stalls does not send. */
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/backoff.h"
#include "base/err.h"
#include "os/seed.h"
#include "peer/client_int.h"
#include "peer/codec.h"

enum {
    IDLE_MS = 60 * 1000, /* well below the five minutes after which servers close */
    DIALS_MAX = 8,       /* at once, to a host that responds; to any other, one */
    LOOKUP_MS = 5000,    /* of a dial; the next dial gets the result of a slower lookup */
    PAUSE_FIRST_MS = 50, /* between a failure and the next dial */
    PAUSE_MS_MAX = 1000,
    BACKLOG_MS = 250 /* that a call waits before connections beyond `conns_max` are opened */
};

struct peer_host {
    struct list link;
    struct peer_pool *pool;
    char url[PEER_URL_BYTES_MAX];
    struct list waiting; /* calls, oldest first */
    size_t waiting_count;
    struct list dials; /* slots that have not opened yet, oldest first */
    size_t dial_count;
    struct list slots; /* open ones, idle ones first */
    size_t slot_count;
    struct backoff pauses;
    struct loop_timer *pause_timer;
    bool paused;   /* no dial starts */
    bool responds; /* a response has arrived since the last failure */
    bool doubted;  /* a call has timed out, so the next new connection replaces the idle ones */
};

enum slot_state { SLOT_DIALING, SLOT_IDLE, SLOT_BUSY };

struct peer_slot {
    struct list link;
    struct peer_host *host;
    struct peer_link *conn;
    enum slot_state state;
    struct peer_call *call; /* NULL also in a busy slot whose call has timed out */
    bool reused;            /* it has been idle, so the other side may have closed it */
};

/* --- calls ------------------------------------------------------------------------------------ */

struct bytes peer__copy(struct arena *a, struct bytes s, bool *failed)
{
    struct bytes out = arena_copy(a, s);
    *failed |= out.data == NULL;
    return out;
}

const struct http1_field *peer__copy_fields(struct arena *a, const struct http1_field *fields,
                                            size_t count, bool *failed)
{
    if (count == 0) return NULL;
    struct http1_field *out = arena_new(a, count * sizeof *out);
    *failed |= out == NULL;
    for (size_t i = 0; i < count && out != NULL; i++) {
        out[i].name = peer__copy(a, fields[i].name, failed);
        out[i].value = peer__copy(a, fields[i].value, failed);
    }
    return out;
}

static const char *copy_str(struct arena *a, const char *text, bool *failed)
{
    return (const char *)peer__copy(a, bytes_str(text), failed).data;
}

/* Copies the fields of `req`, and adds the one that names its addressee. */
static void copy_request_fields(struct arena *a, struct peer_request *req, bool *failed)
{
    const struct http1_field *given = peer__copy_fields(a, req->fields, req->field_count, failed);
    req->fields = given;
    if (req->to == 0 || *failed) return;
    struct http1_field *all = arena_new(a, (req->field_count + 1) * sizeof *all);
    *failed = all == NULL;
    if (*failed) return;
    char to[2 * sizeof req->to + 1];
    (void)snprintf(to, sizeof to, "%" PRIx64, req->to);
    for (size_t i = 0; i < req->field_count; i++)
        all[i] = given[i];
    all[req->field_count++] =
        (struct http1_field){bytes_str(PEER_TO_HEADER), peer__copy(a, bytes_str(to), failed)};
    req->fields = all;
}

struct peer_call *peer__call_new(const struct alloc *alloc, const struct peer_request *req,
                                 peer_response_fn done, void *arg)
{
    struct peer_call *c = alloc_new(alloc, sizeof *c);
    if (c == NULL) return NULL;
    *c = (struct peer_call){.request = *req, .done = done, .arg = arg};
    list_init(&c->link);
    struct arena *a = &c->arena;
    arena_init(a, alloc, PEER_MESSAGE_BYTES_MAX);
    bool failed = false;
    copy_request_fields(a, &c->request, &failed);
    c->request.url = copy_str(a, req->url, &failed);
    c->request.method = copy_str(a, req->method, &failed);
    c->request.path = copy_str(a, req->path, &failed);
    c->request.body = peer__copy(a, req->body, &failed);
    if (!failed) return c;
    peer__call_free(c);
    return NULL;
}

void peer__call_free(struct peer_call *c)
{
    const struct alloc *alloc = c->arena.alloc;
    arena_deinit(&c->arena);
    alloc_free(alloc, c, sizeof *c);
}

static void call_end(struct peer_pool *p, struct peer_call *c, const struct peer_response *resp)
{
    ASSERT(list_empty(&c->link));
    if (c->timer != NULL) loop_timer_close(c->timer);
    p->call_count--;
    c->done(c->arg, resp);
    peer__call_free(c);
}

static void call_fail(struct peer_pool *p, struct peer_call *c, int rc, const char *why)
{
    call_end(p, c, &(struct peer_response){.rc = rc, .error = why});
}

static struct peer_call *stop_waiting(struct peer_host *h, struct list *link)
{
    ASSERT(h->waiting_count > 0);
    list_remove(link);
    h->waiting_count--;
    return LIST_OBJECT(link, struct peer_call, link);
}

static void wait_again(struct peer_host *h, struct peer_call *c)
{
    c->slot = NULL;
    list_push_front(&h->waiting, &c->link);
    h->waiting_count++;
}

/* --- failures of a host ----------------------------------------------------------------------- */

static void dispatch(struct peer_host *h);

static void on_pause_end(void *arg)
{
    struct peer_host *h = arg;
    h->paused = false;
    dispatch(h);
}

static void pause_dials(struct peer_host *h)
{
    h->responds = false;
    if (h->paused) return;
    h->paused = true;
    loop_timer_start(h->pause_timer, backoff_next_ms(&h->pauses), 0);
}

/* The waiting calls fail with a dial only if no other connection can serve them. After a tunnel
 * that led nowhere, each gets one more dial, which takes the other route. */
static void dial_failed(struct peer_host *h, int rc, const char *why, bool misrouted)
{
    const bool was_last = h->slot_count == 0 && h->dial_count == 0;
    struct list *at = NULL;
    struct list *next = NULL;
    LIST_EACH_SAFE(&h->waiting, at, next)
    {
        struct peer_call *c = LIST_OBJECT(at, struct peer_call, link);
        if (!was_last) break;
        if (misrouted && !c->rerouted) {
            c->rerouted = true;
        } else {
            call_fail(h->pool, stop_waiting(h, at), rc, why);
        }
    }
    h->responds = false;
    /* A refusal costs little, and the peer may be about to start. */
    if (rc != E_CONNREFUSED || h->waiting_count > 0) pause_dials(h);
}

/* --- slots ------------------------------------------------------------------------------------ */

static void slot_unlist(struct peer_slot *s)
{
    size_t *count = s->state == SLOT_DIALING ? &s->host->dial_count : &s->host->slot_count;
    ASSERT(*count > 0);
    list_remove(&s->link);
    (*count)--;
}

static void slot_free(struct peer_slot *s)
{
    peer__link_close(s->conn);
    alloc_free(s->host->pool->dialer->alloc, s, sizeof *s);
}

static void slot_close(struct peer_slot *s)
{
    slot_unlist(s);
    slot_free(s);
}

static void slot_move(struct peer_slot *s, enum slot_state state)
{
    struct peer_host *h = s->host;
    ASSERT(state != SLOT_DIALING);
    slot_unlist(s);
    s->state = state;
    list_insert_after(state == SLOT_IDLE ? &h->slots : h->slots.prev, &s->link);
    h->slot_count++;
    peer__link_deadline(s->conn, state == SLOT_IDLE ? IDLE_MS : 0);
}

static struct peer_slot *idle_slot(struct peer_host *h)
{
    if (list_empty(&h->slots)) return NULL;
    struct peer_slot *s = LIST_OBJECT(h->slots.next, struct peer_slot, link);
    return s->state == SLOT_IDLE ? s : NULL;
}

static void close_idle_slots(struct peer_host *h)
{
    while (idle_slot(h) != NULL)
        slot_close(idle_slot(h));
}

static bool may_repeat(const struct peer_slot *s, int rc)
{
    return s->host->pool->repeats && s->reused && (rc == E_EOF || rc == E_CLOSED) &&
           !peer__link_responded(s->conn);
}

/* A starting member asks each peer only once. */
static bool may_reroute(const struct peer_slot *s, const struct peer_call *c)
{
    return peer__link_misrouted(s->conn) && !c->rerouted && strcmp(c->request.method, "GET") == 0;
}

static void end_exchange(struct peer_slot *s, const struct peer_response *resp)
{
    struct peer_host *h = s->host;
    struct peer_call *c = s->call;
    const bool misdirected = resp->rc == 0 && resp->status == PEER_STATUS_MISDIRECTED;
    const bool refused = resp->rc == E_PROTO;
    s->call = NULL;
    if (c != NULL && (may_repeat(s, resp->rc) || may_reroute(s, c))) {
        c->rerouted = c->rerouted || peer__link_misrouted(s->conn);
        wait_again(h, c);
    } else if (c != NULL) {
        call_end(h->pool, c, resp);
    }
    if (resp->rc == 0 && !misdirected) {
        h->responds = true;
        backoff_reset(&h->pauses);
    }
    if (peer__link_reusable(s->conn) && !misdirected) {
        s->reused = true;
        slot_move(s, SLOT_IDLE);
    } else {
        slot_close(s);
    }
    /* The other connections probably lead to the same wrong member. */
    if (misdirected) close_idle_slots(h);
    /* With TLS 1.3, the refusal of our certificate arrives in place of the first response. */
    if (misdirected || refused) pause_dials(h);
}

static void slot_dial(struct peer_host *h);

static bool has_backlog(const struct peer_host *h)
{
    const struct peer_pool *p = h->pool;
    if (h->paused || h->waiting_count <= h->dial_count || h->dial_count >= p->conns_max ||
        h->dial_count + h->slot_count >= p->backlog_conns_max)
        return false;
    const struct peer_call *oldest = LIST_OBJECT(h->waiting.next, struct peer_call, link);
    return loop_now_ns(p->dialer->loop) - oldest->started_ns >= BACKLOG_MS * UINT64_C(1000000);
}

static void on_response(void *arg, const struct peer_response *resp)
{
    struct peer_slot *s = arg;
    struct peer_host *h = s->host;
    if (s->state == SLOT_DIALING) {
        slot_unlist(s);
        dial_failed(h, resp->rc, resp->error, peer__link_misrouted(s->conn));
        slot_free(s); /* last, because it owns `resp->error` */
    } else {
        const bool responded = resp->rc == 0;
        end_exchange(s, resp);
        if (responded && has_backlog(h)) slot_dial(h);
    }
    dispatch(h);
}

static void on_opened(void *arg)
{
    struct peer_slot *s = arg;
    if (s->host->doubted) close_idle_slots(s->host);
    s->host->doubted = false;
    s->reused = s->host->waiting_count == 0;
    slot_move(s, SLOT_IDLE);
    dispatch(s->host);
}

static void slot_dial(struct peer_host *h)
{
    static const struct peer_link_handler EVENTS = {.done = on_response, .opened = on_opened};
    const struct peer_dialer *d = h->pool->dialer;
    struct errmsg em = {""};
    struct peer_slot *s = alloc_zero(d->alloc, sizeof *s);
    int rc = s == NULL ? E_NOMEM : peer__link_open(d, h->url, &EVENTS, s, &s->conn, &em);
    if (rc < 0) {
        alloc_free(d->alloc, s, sizeof *s);
        dial_failed(h, rc, rc == E_INVAL ? em.text : err_text(rc), false);
        return;
    }
    s->host = h;
    list_push_back(&h->dials, &s->link);
    h->dial_count++;
    if (!h->pool->patient) peer__link_deadline(s->conn, LOOKUP_MS + d->timeout_ms);
}

static void slot_send(struct peer_slot *s, struct peer_call *c)
{
    struct peer_pool *p = s->host->pool;
    const struct peer_request *r = &c->request;
    const struct http1_request_head head = {.method = r->method,
                                            .target = r->path,
                                            .fields = r->fields,
                                            .field_count = r->field_count,
                                            .body_bytes = r->body.len};
    int rc = peer__link_request(s->conn, head);
    if (rc < 0) {
        slot_close(s);
        call_fail(p, c, rc, err_text(rc));
        return;
    }
    if (r->body.len > 0) (void)net_send(peer__link_net(s->conn), r->body);
    s->call = c;
    c->slot = s;
    c->waited_ms = (loop_now_ns(p->dialer->loop) - c->started_ns) / 1000000;
    slot_move(s, SLOT_BUSY);
}

/* --- hosts ------------------------------------------------------------------------------------ */

static void host_free(struct peer_host *h)
{
    list_remove(&h->link);
    loop_timer_close(h->pause_timer);
    alloc_free(h->pool->dialer->alloc, h, sizeof *h);
}

static bool wants_dial(const struct peer_host *h)
{
    return !h->paused && h->dial_count < h->waiting_count &&
           h->dial_count < (h->responds ? DIALS_MAX : 1U) &&
           h->dial_count + h->slot_count < h->pool->conns_max;
}

/* Gives waiting calls the idle connections, dials for the others, and frees the host if nothing is
 * left of it. */
static void dispatch(struct peer_host *h)
{
    while (h->waiting_count > 0 && idle_slot(h) != NULL)
        slot_send(idle_slot(h), stop_waiting(h, h->waiting.next));
    while (wants_dial(h))
        slot_dial(h);
    if (h->slot_count > 0 || h->dial_count > 0 || h->paused) return;
    ASSERT(h->waiting_count == 0);
    host_free(h);
}

static int host_get(struct peer_pool *p, const char *url, struct peer_host **out)
{
    struct list *at = NULL;
    LIST_EACH(&p->hosts, at)
    {
        struct peer_host *h = LIST_OBJECT(at, struct peer_host, link);
        if (strcmp(h->url, url) != 0) continue;
        *out = h;
        return 0;
    }
    if (strlen(url) >= PEER_URL_BYTES_MAX) return E_INVAL;
    struct peer_host *h = alloc_zero(p->dialer->alloc, sizeof *h);
    if (h == NULL) return E_NOMEM;
    h->pool = p;
    memcpy(h->url, url, strlen(url));
    list_init(&h->waiting);
    list_init(&h->dials);
    list_init(&h->slots);
    backoff_init(&h->pauses, PAUSE_FIRST_MS, PAUSE_MS_MAX, os_seed());
    list_push_back(&p->hosts, &h->link);
    int rc = loop_timer_open(p->dialer->loop, on_pause_end, h, &h->pause_timer);
    if (rc < 0) {
        host_free(h);
        return rc;
    }
    *out = h;
    return 0;
}

/* Returns how long the dial that serves the call, or will serve it, has waited for names. */
static uint64_t lookup_ms_of(const struct peer_call *c)
{
    const struct peer_slot *s = c->slot;
    if (s == NULL && c->host->dial_count > 0)
        s = LIST_OBJECT(c->host->dials.next, struct peer_slot, link);
    return s != NULL ? net_lookup_ms(peer__link_net(s->conn)) : 0;
}

/* If a firewall has forgotten the connections, each idle one would cost a call its timeout. They
 * stay until a new one has opened, because they are all there is while no name resolves. */
static void doubt_idle_slots(struct peer_host *h)
{
    if (idle_slot(h) == NULL) return;
    h->doubted = true;
    if (!h->paused && h->dial_count == 0) slot_dial(h);
}

static void on_call_timer(void *arg)
{
    struct peer_call *c = arg;
    struct peer_host *h = c->host;
    const uint64_t lookup_ms = lookup_ms_of(c);
    if (h->pool->patient && lookup_ms > c->extended_ms) {
        loop_timer_start(c->timer, lookup_ms - c->extended_ms, 0);
        c->extended_ms = lookup_ms;
        return;
    }
    if (c->slot == NULL) {
        (void)stop_waiting(h, &c->link);
    } else if (c->waited_ms == 0) {
        slot_close(c->slot);
    } else {
        /* The connection gets the call's whole timeout, and is kept if the response comes. */
        c->slot->call = NULL;
        peer__link_deadline(c->slot->conn, c->waited_ms);
    }
    call_fail(h->pool, c, E_DEADLINE_EXCEEDED, err_text(E_DEADLINE_EXCEEDED));
    doubt_idle_slots(h);
    dispatch(h);
}

void peer__pool_init(struct peer_pool *p, const struct peer_dialer *d, size_t conns_max,
                     bool repeats)
{
    *p = (struct peer_pool){.dialer = d, .conns_max = conns_max, .repeats = repeats};
    list_init(&p->hosts);
}

void peer__pool_start(struct peer_pool *p, struct peer_call *c)
{
    p->call_count++;
    int rc = p->closed ? E_CLOSED : loop_timer_open(p->dialer->loop, on_call_timer, c, &c->timer);
    if (rc == 0) rc = host_get(p, c->request.url, &c->host);
    if (rc < 0) {
        call_fail(p, c, rc, p->closed ? "the peer transport has stopped" : err_text(rc));
        return;
    }
    if (c->request.for_client) {
        loop_timer_start(c->timer, c->request.timeout_ms, 0);
    } else {
        loop_timer_start_awake(c->timer, c->request.timeout_ms);
    }
    c->started_ns = loop_now_ns(p->dialer->loop);
    list_push_back(&c->host->waiting, &c->link);
    c->host->waiting_count++;
    dispatch(c->host);
}

void peer__pool_close(struct peer_pool *p)
{
    p->closed = true;
    for (struct list *at; (at = list_pop_front(&p->hosts)) != NULL;) {
        struct peer_host *h = LIST_OBJECT(at, struct peer_host, link);
        list_splice_back(&h->slots, &h->dials);
        for (struct list *link; (link = list_pop_front(&h->slots)) != NULL;) {
            struct peer_slot *s = LIST_OBJECT(link, struct peer_slot, link);
            if (s->call != NULL) wait_again(h, s->call);
            slot_free(s);
        }
        while (h->waiting_count > 0) {
            call_fail(p, stop_waiting(h, h->waiting.next), E_CLOSED,
                      "the peer transport has stopped");
        }
        host_free(h);
    }
    ASSERT(p->call_count == 0);
}
