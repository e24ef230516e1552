/* Requests over kept-alive connections. A host (one URL) exists while it has connections or
 * waiting calls; each connection is a slot that carries one call at a time. */
#include "base/assert.h"
#include "base/err.h"
#include "peer/client_int.h"
#include "peer/codec.h"

enum { IDLE_MS = 60 * 1000 /* well below the five minutes after which servers close */ };

struct peer_host {
    struct list link;
    struct peer_pool *pool;
    char url[PEER_URL_BYTES_MAX];
    struct list waiting; /* calls, oldest first */
    struct list slots;   /* idle ones first */
    size_t slot_count;
};

struct peer_slot {
    struct list link;
    struct peer_host *host;
    struct peer_link *conn;
    struct peer_call *call; /* NULL: idle */
    bool reused;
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
    c->request.fields = peer__copy_fields(a, req->fields, req->field_count, &failed);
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
    list_remove(&c->link);
    if (c->timer != NULL) loop_timer_close(c->timer);
    p->call_count--;
    c->done(c->arg, resp);
    peer__call_free(c);
}

static void call_fail(struct peer_pool *p, struct peer_call *c, int rc, const char *why)
{
    call_end(p, c, &(struct peer_response){.rc = rc, .error = why});
}

/* --- slots ------------------------------------------------------------------------------------ */

static void dispatch(struct peer_host *h);

static void slot_close(struct peer_slot *s)
{
    list_remove(&s->link);
    s->host->slot_count--;
    peer__link_close(s->conn);
    alloc_free(s->host->pool->dialer->alloc, s, sizeof *s);
}

static void slot_idle(struct peer_slot *s)
{
    s->reused = true;
    list_remove(&s->link);
    list_push_front(&s->host->slots, &s->link);
    peer__link_deadline(s->conn, IDLE_MS);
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

static void on_response(void *arg, const struct peer_response *resp)
{
    struct peer_slot *s = arg;
    struct peer_host *h = s->host;
    struct peer_call *c = s->call;
    s->call = NULL;
    if (c != NULL && (may_repeat(s, resp->rc) || may_reroute(s, c))) {
        c->rerouted = c->rerouted || peer__link_misrouted(s->conn);
        c->slot = NULL;
        list_push_front(&h->waiting, &c->link);
    } else if (c != NULL) {
        call_end(h->pool, c, resp);
    }
    if (peer__link_reusable(s->conn)) {
        slot_idle(s);
    } else {
        slot_close(s);
    }
    dispatch(h);
}

static int slot_open(struct peer_host *h, struct peer_slot **out, struct errmsg *em)
{
    static const struct peer_link_handler EVENTS = {.done = on_response};
    const struct peer_dialer *d = h->pool->dialer;
    struct peer_slot *s = alloc_zero(d->alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    s->host = h;
    int rc = peer__link_open(d, h->url, &EVENTS, s, &s->conn, em);
    if (rc < 0) {
        alloc_free(d->alloc, s, sizeof *s);
        return rc;
    }
    list_push_front(&h->slots, &s->link);
    h->slot_count++;
    *out = s;
    return 0;
}

static int slot_send(struct peer_slot *s, struct peer_call *c)
{
    const struct peer_request *r = &c->request;
    const struct http1_request_head head = {.method = r->method,
                                            .target = r->path,
                                            .fields = r->fields,
                                            .field_count = r->field_count,
                                            .body_bytes = r->body.len};
    int rc = peer__link_request(s->conn, head);
    if (rc < 0) {
        slot_close(s);
        return rc;
    }
    if (r->body.len > 0) (void)net_send(peer__link_net(s->conn), r->body);
    peer__link_deadline(s->conn, 0);
    s->call = c;
    c->slot = s;
    list_remove(&s->link);
    list_push_back(&s->host->slots, &s->link);
    return 0;
}

/* --- hosts ------------------------------------------------------------------------------------ */

static struct peer_slot *idle_slot(struct peer_host *h)
{
    if (list_empty(&h->slots)) return NULL;
    struct peer_slot *s = LIST_OBJECT(h->slots.next, struct peer_slot, link);
    return s->call == NULL ? s : NULL;
}

/* Gives waiting calls a connection, and frees the host if nothing is left of it. */
static void dispatch(struct peer_host *h)
{
    while (!list_empty(&h->waiting)) {
        struct peer_slot *s = idle_slot(h);
        if (s == NULL && h->slot_count == h->pool->conns_max) return;
        struct peer_call *c = LIST_OBJECT(list_pop_front(&h->waiting), struct peer_call, link);
        struct errmsg em;
        em.text[0] = '\0';
        int rc = s == NULL ? slot_open(h, &s, &em) : 0;
        const char *why = rc == E_INVAL ? em.text : NULL;
        if (rc == 0) rc = slot_send(s, c);
        if (rc < 0) call_fail(h->pool, c, rc, why != NULL ? why : err_text(rc));
    }
    if (h->slot_count > 0) return;
    list_remove(&h->link);
    alloc_free(h->pool->dialer->alloc, h, sizeof *h);
}

static int host_get(struct peer_pool *p, const char *url, struct peer_host **out)
{
    struct list *at;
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
    list_init(&h->slots);
    list_push_back(&p->hosts, &h->link);
    *out = h;
    return 0;
}

static void on_call_timer(void *arg)
{
    struct peer_call *c = arg;
    struct peer_host *h = c->host;
    uint64_t lookup_ms = c->slot != NULL ? net_lookup_ms(peer__link_net(c->slot->conn)) : 0;
    if (h->pool->patient && lookup_ms > c->extended_ms) {
        loop_timer_start(c->timer, lookup_ms - c->extended_ms, 0);
        c->extended_ms = lookup_ms;
        return;
    }
    if (c->slot != NULL) slot_close(c->slot);
    call_fail(h->pool, c, E_DEADLINE_EXCEEDED, err_text(E_DEADLINE_EXCEEDED));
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
    list_push_back(&c->host->waiting, &c->link);
    dispatch(c->host);
}

void peer__pool_close(struct peer_pool *p)
{
    p->closed = true;
    for (struct list *at; (at = list_pop_front(&p->hosts)) != NULL;) {
        struct peer_host *h = LIST_OBJECT(at, struct peer_host, link);
        for (struct list *link; (link = list_pop_front(&h->slots)) != NULL;) {
            struct peer_slot *s = LIST_OBJECT(link, struct peer_slot, link);
            if (s->call != NULL) list_push_front(&h->waiting, &s->call->link);
            slot_close(s);
        }
        for (struct list *link; (link = list_pop_front(&h->waiting)) != NULL;) {
            call_fail(p, LIST_OBJECT(link, struct peer_call, link), E_CLOSED,
                      "the peer transport has stopped");
        }
        alloc_free(p->dialer->alloc, h, sizeof *h);
    }
    ASSERT(p->call_count == 0);
}
