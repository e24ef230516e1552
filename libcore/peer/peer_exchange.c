/* Requests outside /raft. A served request is copied, because the owner may still read it after
 * its connection has gone. */
#include <stdio.h>

#include "net/blocking.h"
#include "peer/server_int.h"

/* --- serving ---------------------------------------------------------------------------------- */

struct peer_exchange {
    struct task task;
    struct peer_transport *t;
    struct peer_conn *conn; /* the peer thread's; NULL when the client has gone */
    struct arena arena;
    struct http1_request req;
    struct http1_response resp;
};

struct http1_response peer__error_response(int status, const char *text, struct http1_field *fields,
                                           char body[PEER_ERROR_BYTES_MAX])
{
    fields[0].name = bytes_str("Content-Type");
    fields[0].value = bytes_str("text/plain; charset=utf-8");
    fields[1].name = bytes_str("X-Content-Type-Options");
    fields[1].value = bytes_str("nosniff");
    (void)snprintf(body, PEER_ERROR_BYTES_MAX, "%.*s\n", PEER_ERROR_BYTES_MAX - 2, text);
    return (struct http1_response){.status = status,
                                   .fields = fields,
                                   .field_count = PEER_ERROR_FIELDS,
                                   .body = bytes_str(body)};
}

static void exchange_free(struct peer_exchange *x)
{
    arena_deinit(&x->arena);
    alloc_free(x->t->opts.alloc, x, sizeof *x);
}

int peer__exchange_begin(struct peer_conn *c)
{
    struct peer_transport *t = c->t;
    struct peer_exchange *x = alloc_new(t->opts.alloc, sizeof *x);
    if (x == NULL) return E_NOMEM;
    *x = (struct peer_exchange){.t = t, .conn = c, .req = *c->req};
    struct arena *a = &x->arena;
    arena_init(a, t->opts.alloc, PEER_RESPONSE_BODY_BYTES_MAX);
    bool failed = false;
    x->req.target = peer__copy(a, c->req->target, &failed);
    x->req.path = peer__copy(a, c->req->path, &failed);
    x->req.query = peer__copy(a, c->req->query, &failed);
    x->req.body = peer__copy(a, buf_bytes(&c->body), &failed);
    x->req.fields = peer__copy_fields(a, c->req->fields, c->req->field_count, &failed);
    if (failed) {
        exchange_free(x);
        return E_NOMEM;
    }
    c->exchange = x;
    t->opts.handler.on_request(t->opts.handler.arg, x, &x->req);
    return 0;
}

void peer__exchange_abort(struct peer_conn *c)
{
    if (c->exchange != NULL) c->exchange->conn = NULL;
    c->exchange = NULL;
}

static void on_respond(struct task *task)
{
    struct peer_exchange *x = LIST_OBJECT(task, struct peer_exchange, task);
    struct peer_conn *c = x->conn;
    if (c != NULL) {
        c->exchange = NULL;
        (void)http1_respond(c->http, &x->resp);
        peer__conn_pump(c);
    }
    exchange_free(x);
}

void peer_exchange_respond(struct peer_exchange *x, const struct http1_response *resp)
{
    bool failed = false;
    x->resp = *resp;
    x->resp.date = NULL;
    x->resp.body = peer__copy(&x->arena, resp->body, &failed);
    x->resp.fields = peer__copy_fields(&x->arena, resp->fields, resp->field_count, &failed);
    if (failed) x->resp = (struct http1_response){.status = 503};
    x->task.run = on_respond;
    if (!peer__post(x->t, &x->task)) exchange_free(x);
}

void peer_exchange_fail(struct peer_exchange *x, int status, const char *text,
                        const struct http1_field *extra)
{
    struct http1_field fields[PEER_ERROR_FIELDS + 1];
    char body[PEER_ERROR_BYTES_MAX];
    struct http1_response resp = peer__error_response(status, text, fields, body);
    if (extra != NULL) fields[resp.field_count++] = *extra;
    peer_exchange_respond(x, &resp);
}

/* --- sending ---------------------------------------------------------------------------------- */

struct bytes peer_response_get(const struct peer_response *resp, const char *name)
{
    return http1_fields_get(resp->fields, resp->field_count, name);
}

struct pending {
    struct peer_transport *t;
    peer_response_fn done;
    void *arg;
};

static void on_request_done(void *arg, const struct peer_response *resp)
{
    const struct pending *p = arg;
    atomic_fetch_sub(&p->t->request_count, 1);
    p->done(p->arg, resp);
}

/* The leader probably accepts as many connections as this member. Each follower takes one member's
 * share of them, which leaves the leader's own share for raft. */
static size_t share_of_connections(const struct peer_transport *t)
{
    size_t members = 1;
    for (const struct list *at = t->members.next; at != &t->members; at = at->next)
        members += LIST_OBJECT(at, const struct peer_member, link)->role == PEER_ROLE_PEER;
    return peer__server_conns_max(t) / members;
}

static void on_request(struct task *task)
{
    struct peer_call *c = LIST_OBJECT(task, struct peer_call, task);
    const struct pending *p = c->arg;
    struct peer_pool *pool = &p->t->requests;
    if (pool->call_count >= pool->conns_max) pool->backlog_conns_max = share_of_connections(p->t);
    peer__pool_start(pool, c);
}

static int post_request(struct peer_call *c, struct pending pending)
{
    struct pending *p = arena_new(&c->arena, sizeof *p);
    if (p == NULL) return E_NOMEM;
    *p = pending;
    c->arg = p;
    c->task.run = on_request;
    return peer__post(pending.t, &c->task) ? 0 : E_CLOSED;
}

int peer_request(struct peer_transport *t, const struct peer_request *req, peer_response_fn done,
                 void *arg)
{
    struct peer_call *c = peer__call_new(t->opts.alloc, req, on_request_done, NULL);
    if (c == NULL) return E_NOMEM;
    bool full = atomic_fetch_add(&t->request_count, 1) >= PEER_REQUESTS_MAX;
    int rc = full ? E_BUSY : post_request(c, (struct pending){t, done, arg});
    if (rc < 0) {
        atomic_fetch_sub(&t->request_count, 1);
        peer__call_free(c);
    }
    return rc;
}

/* --- sending without a transport -------------------------------------------------------------- */

struct blocking {
    struct peer_dialer dialer;
    struct peer_pool pool;
    peer_response_fn done;
    void *arg;
    int rc;
};

static void on_blocking_done(void *arg, const struct peer_response *resp)
{
    struct blocking *b = arg;
    b->rc = resp->rc;
    b->done(b->arg, resp);
    loop_stop(b->dialer.loop);
}

int peer_request_blocking(const struct alloc *alloc, struct tls_context *tls,
                          const struct peer_request *req, peer_response_fn done, void *arg)
{
    struct blocking b = {.dialer = {.alloc = alloc, .tls = tls, .timeout_ms = req->timeout_ms},
                         .done = done,
                         .arg = arg};
    struct net_blocking own;
    int rc = net_blocking_open(&own, alloc, req->source, NULL);
    b.dialer.loop = own.loop;
    b.dialer.net = own.net;
    struct peer_call *c = rc < 0 ? NULL : peer__call_new(alloc, req, on_blocking_done, &b);
    if (c == NULL) {
        b.rc = rc < 0 ? rc : E_NOMEM;
        done(arg, &(struct peer_response){.rc = b.rc, .error = err_text(b.rc)});
    } else {
        peer__pool_init(&b.pool, &b.dialer, 1, false);
        b.pool.patient = true; /* the caller has no second attempt */
        peer__pool_start(&b.pool, c);
        loop_run(b.dialer.loop);
        peer__pool_close(&b.pool);
    }
    net_blocking_close(&own);
    return b.rc;
}
