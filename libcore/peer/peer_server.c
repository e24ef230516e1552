/* Accepted connections: the glue between net and http1. Every request body is streamed, so that
 * each route applies its own limit. Once a raft stream has begun, its writer uses the socket
 * directly. */
#include "peer/server_int.h"

enum {
    CONNS_MAX = 2048,
    RESPONSE_BYTES_MAX = 1024 * 1024, /* unsent; above it further requests are not read */
    BODY_KEPT_BYTES_MAX = 64 * 1024   /* a larger buffer is freed after its request */
};

#define MS_NS   1000000ULL
#define IDLE_NS (5ULL * 60 * 1000 * MS_NS) /* upstream's read timeout */
/* A connection that was silent for this long gives its place to a new one. */
#define SILENT_NS (1000 * MS_NS)

static struct peer_conn *conn_at(struct list *link)
{
    return LIST_OBJECT(link, struct peer_conn, link);
}

static void detach_request(struct peer_conn *c)
{
    peer__exchange_abort(c);
    peer__snapshot_abort(c, "the connection was closed");
}

static void set_conn_count(struct peer_transport *t, size_t count)
{
    t->conn_count = count;
    if (t->opts.connections != NULL) atomic_store(t->opts.connections, count);
}

static void conn_free(struct peer_conn *c, const char *why)
{
    detach_request(c);
    if (c->writer != NULL) peer__writer_lost(c->writer, why);
    http1_conn_free(c->http);
    net_close(c->net);
    if (c->timer != NULL) loop_timer_close(c->timer);
    c->t->body_bytes -= c->body.len;
    buf_deinit(&c->body);
    list_remove(&c->link);
    set_conn_count(c->t, c->t->conn_count - 1);
    alloc_free(c->t->opts.alloc, c, sizeof *c);
}

/* Returns the connection that has been silent longest, of those that carry no raft stream and
 * that the owner is not serving; with `holding`, of those that also hold a part of a body. */
static struct peer_conn *most_silent(struct peer_transport *t, bool holding)
{
    struct list *at;
    LIST_EACH(&t->conns, at)
    {
        struct peer_conn *c = conn_at(at);
        bool in_use = c->writer != NULL || c->exchange != NULL || c->snapshot != NULL;
        if (!in_use && (!holding || c->body.len > 0)) return c;
    }
    return NULL;
}

/* Closing with unread input would reset the connection, and the client could lose the response.
 * So a refused body is discarded until the client closes, or for the write timeout. */
static bool may_close(const struct peer_conn *c)
{
    return c->closing && net_queued(c->net) == 0 && (!c->in_body || c->eof);
}

void peer__conn_retire(struct peer_conn *c)
{
    c->closing = true;
    net_set_reading(c->net, !c->eof);
    loop_timer_start_awake(c->timer, may_close(c) ? 0 : c->t->opts.write_timeout_ms);
}

static void set_timer(struct peer_conn *c, uint64_t now_ns, uint64_t due_ns)
{
    if (c->writer != NULL) {
        loop_timer_start(c->timer, peer__writer_tick_ms(c->t), 0);
        return;
    }
    if (c->in_body && !c->paused) due_ns = c->read_ns + IDLE_NS;
    if (due_ns == HTTP1_NEVER) {
        loop_timer_stop(c->timer);
    } else {
        loop_timer_start(c->timer, due_ns > now_ns ? (due_ns - now_ns) / MS_NS + 1 : 0, 0);
    }
}

void peer__conn_pump(struct peer_conn *c)
{
    if (c->closing) return;
    uint64_t now_ns = peer__mono_ns();
    uint64_t due_ns = http1_conn_tick(c->http, now_ns);
    for (struct bytes out; (out = http1_conn_out(c->http)).len > 0;) {
        (void)net_send(c->net, out);
        http1_conn_sent(c->http, out.len);
        due_ns = http1_conn_tick(c->http, now_ns);
    }
    if (http1_conn_done(c->http) && c->writer == NULL) {
        peer__conn_retire(c);
        return;
    }
    bool behind = c->writer == NULL && net_queued(c->net) > RESPONSE_BYTES_MAX;
    net_set_reading(c->net, http1_conn_want_read(c->http) && !c->paused && !behind);
    set_timer(c, now_ns, due_ns);
}

/* --- events of http1 -------------------------------------------------------------------------- */

static void on_head(void *arg, struct http1_conn *http, const struct http1_request *req)
{
    struct peer_conn *c = http1_conn_data(http);
    http1_stream_body(http);
    c->req = req;
    c->in_body = true;
    peer__route_head(c);
}

static void on_body(void *arg, struct http1_conn *http, struct bytes piece)
{
    struct peer_conn *c = http1_conn_data(http);
    size_t before = c->body.len;
    peer__route_body(c, piece);
    c->t->body_bytes += c->body.len - before;
}

static void on_body_end(void *arg, struct http1_conn *http)
{
    struct peer_conn *c = http1_conn_data(http);
    c->in_body = false;
    peer__route_end(c);
    c->t->body_bytes -= c->body.len;
    if (c->body.cap > BODY_KEPT_BYTES_MAX) {
        buf_deinit(&c->body);
        buf_init(&c->body, c->t->opts.alloc, PEER_MESSAGE_BYTES_MAX);
    }
    buf_reset(&c->body);
}

static void on_abort(void *arg, struct http1_conn *http)
{
    detach_request(http1_conn_data(http));
}

/* --- events of the socket and the timer ------------------------------------------------------- */

static void on_received(void *arg, struct bytes data)
{
    struct peer_conn *c = arg;
    if (c->closing || c->writer != NULL) return;
    c->read_ns = peer__mono_ns();
    list_remove(&c->link);
    list_push_back(&c->t->conns, &c->link);
    (void)http1_conn_feed(c->http, data.data, data.len, c->read_ns);
    peer__conn_pump(c);
    for (struct peer_transport *t = c->t; t->body_bytes > PEER_BODIES_BYTES_MAX;) {
        struct peer_conn *holder = most_silent(t, true);
        ASSERT(holder != NULL);
        conn_free(holder, "");
    }
}

static void on_drained(void *arg)
{
    struct peer_conn *c = arg;
    if (may_close(c)) {
        conn_free(c, "");
    } else if (c->writer == NULL) {
        peer__conn_pump(c);
    }
}

static void on_eof(void *arg)
{
    struct peer_conn *c = arg;
    c->eof = true;
    if (c->writer != NULL || may_close(c)) {
        conn_free(c, "EOF");
    } else if (!c->closing) {
        http1_conn_eof(c->http);
        peer__conn_pump(c);
    }
}

static void on_closed(void *arg, int rc, const char *why)
{
    conn_free(arg, why);
}

static void on_timer(void *arg)
{
    struct peer_conn *c = arg;
    bool stalled = c->in_body && !c->paused && peer__mono_ns() - c->read_ns >= IDLE_NS;
    if (c->closing || stalled || (c->writer != NULL && !peer__writer_tick(c->writer))) {
        conn_free(c, "i/o timeout");
    } else {
        peer__conn_pump(c);
    }
}

/* --- accepting -------------------------------------------------------------------------------- */

static int conn_open(struct peer_conn *c, int fd, struct tls_context *tls)
{
    static const struct net_handler SOCKET = {
        .received = on_received, .drained = on_drained, .eof = on_eof, .closed = on_closed};
    static const struct http1_handler HTTP = {
        .on_head = on_head, .on_body = on_body, .on_body_end = on_body_end, .on_abort = on_abort};
    const struct peer_dialer *d = &c->t->dialer;
    int rc = net_accept(d->net, fd, &(struct net_accept_opts){.tls = tls}, &SOCKET, c, &c->net);
    if (rc == 0) rc = loop_timer_open(d->loop, on_timer, c, &c->timer);
    if (rc < 0) return rc;
    struct http1_opts opts = http1_opts_default();
    opts.idle_timeout_ns = IDLE_NS;
    c->http = http1_conn_new(d->alloc, &opts, &HTTP, peer__mono_ns());
    if (c->http == NULL) return E_NOMEM;
    http1_conn_set_data(c->http, c);
    return 0;
}

static void on_accepted(void *arg, int fd)
{
    struct peer_acceptor *a = arg;
    struct peer_transport *t = a->t;
    struct peer_conn *c = alloc_zero(t->opts.alloc, sizeof *c);
    if (c == NULL) {
        sock_close(fd);
        return;
    }
    c->t = t;
    c->read_ns = peer__mono_ns();
    buf_init(&c->body, t->opts.alloc, PEER_MESSAGE_BYTES_MAX);
    list_push_back(&t->conns, &c->link);
    set_conn_count(t, t->conn_count + 1);
    if (conn_open(c, fd, a->of.tls) < 0) {
        conn_free(c, "");
    } else {
        peer__conn_pump(c);
    }
}

size_t peer__server_conns_max(const struct peer_transport *t)
{
    const struct peer_opts *o = &t->opts;
    const size_t most = o->connections_max != NULL ? o->connections_max(o->handler.arg) : CONNS_MAX;
    return most < CONNS_MAX ? most : CONNS_MAX;
}

static bool at_limit(const struct peer_transport *t)
{
    return t->conn_count >= peer__server_conns_max(t);
}

/* Idle connections must not keep out a member that has restarted. */
static bool is_full(void *arg)
{
    const struct peer_acceptor *a = arg;
    if (!at_limit(a->t)) return false;
    struct peer_conn *c = most_silent(a->t, false);
    if (c != NULL && peer__mono_ns() - c->read_ns >= SILENT_NS) conn_free(c, "");
    return at_limit(a->t);
}

int peer__server_start(struct peer_transport *t)
{
    static const struct net_listener_handler EVENTS = {.accepted = on_accepted, .is_full = is_full};
    int rc = 0;
    for (size_t i = 0; i < t->opts.listener_count && rc == 0; i++) {
        struct peer_acceptor *a = &t->acceptors[i];
        rc = net_listener_start(a->of.listener, t->dialer.loop, &EVENTS, a);
    }
    return rc;
}

bool peer__server_flushed(struct peer_transport *t)
{
    struct list *at;
    LIST_EACH(&t->conns, at)
    {
        if (net_queued(conn_at(at)->net) > 0) return false;
    }
    return true;
}

void peer__server_close(struct peer_transport *t)
{
    for (size_t i = 0; i < t->opts.listener_count; i++) {
        net_listener_close(t->acceptors[i].of.listener);
    }
    for (struct list *at; (at = list_pop_front(&t->conns)) != NULL;) {
        conn_free(conn_at(at), "");
    }
}
