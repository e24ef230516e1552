/* Listeners and the clients' connections. The first bytes tell gRPC from HTTP/1; output is written
 * once per round of the loop, so that many responses leave in one system call. */
#include "proxy/proxy_int.h"

#include <stdio.h>

#include "grpc/grpc_http.h"
#include "http1/cut_short.h"
#include "http1/sniff.h"

enum {
    SNIFF_TIMEOUT_S = 20,                /* for the TLS handshake and the first bytes */
    LINGER_S = 10,                       /* for a client to take the last bytes */
    REQUEST_BYTES_MIN = 4 * 1024 * 1024, /* accepted whatever --max-send-bytes is, as upstream */
    BODY_TIMEOUT_S = 120,                /* no route reads a body, so any size is dropped */
    PATH_BYTES_MAX = 64,                 /* more than that of any route */
    /* Calls of one connection that return values: in flight, and no more begin while so many bytes
     * wait for the client. This bounds the responses that pile up for one that does not read. */
    ADMITTED_MAX = 128,
    UNREAD_BYTES_MAX = 16 * 1024 * 1024,
    UNFINISHED_BYTES_MAX = 64 * 1024, /* of a request while memory is short */
    H2_INTERNAL_ERROR = 2
};

struct conn {
    struct list link;
    struct listener *listener;
    struct net_conn *net;
    struct grpc_conn *grpc;
    struct http1_conn *http;
    const struct http1_request *request; /* whose body is being dropped */
    struct exchange *exchange;           /* of `http` */
    struct list waiting;                 /* calls that are not admitted yet */
    struct map_bytes positions;
    size_t admitted_count;
    struct job flush;
    struct loop_timer *timer;
    uint64_t armed_ns;
    uint64_t
        close_ns; /* it is closed by then, if it has no protocol yet, sends a body, or is over */
    bool over;    /* what is left is sent, and then it is closed */
    bool eof;
    uint8_t first[SNIFF_BYTES_MAX];
    size_t first_len;
};

static void defer_flush(struct conn *c)
{
    proxy__defer(c->listener->p, &c->flush);
}

void proxy__flush_call(struct grpc_call *call)
{
    defer_flush(grpc_conn_data(grpc_call_conn(call)));
}

void proxy__remote_text(struct grpc_call *call, char out[SOCK_TEXT_BYTES_MAX])
{
    const struct conn *c = grpc_conn_data(grpc_call_conn(call));
    net_remote_text(c->net, out);
}

struct map_bytes *proxy__positions(struct grpc_call *call)
{
    struct conn *c = grpc_conn_data(grpc_call_conn(call));
    return &c->positions;
}

static void conn_close(struct conn *c)
{
    struct proxy *p = c->listener->p;
    grpc_conn_free(c->grpc);
    proxy__positions_free(p, &c->positions);
    proxy__web_cancel(&c->exchange);
    if (c->http != NULL) http1_conn_free(c->http);
    net_close(c->net);
    if (c->timer != NULL) loop_timer_close(c->timer);
    list_remove(&c->flush.link);
    list_remove(&c->link);
    proxy__count_connection(p, c->listener->tls != NULL, -1);
    alloc_free(p->alloc, c, sizeof *c);
}

/* --- back-pressure ---------------------------------------------------------------------------- */

static void admit_waiting(struct conn *c)
{
    while (!list_empty(&c->waiting) && c->admitted_count < ADMITTED_MAX &&
           grpc_conn_queued_bytes(c->grpc) < UNREAD_BYTES_MAX) {
        struct call *call = LIST_OBJECT(list_pop_front(&c->waiting), struct call, turn);
        call->admitted = true;
        c->admitted_count++;
        call->method->handler->message(call, buf_bytes(&call->request));
    }
}

void proxy__admit(struct call *call)
{
    struct conn *c = grpc_conn_data(grpc_call_conn(call->grpc));
    list_push_back(&c->waiting, &call->turn);
    admit_waiting(c);
}

/* The connection is written after any call has ended, and admits others then. */
void proxy__dismiss(struct call *call)
{
    struct conn *c = grpc_conn_data(grpc_call_conn(call->grpc));
    list_remove(&call->turn);
    c->admitted_count -= call->admitted;
}

void proxy__conns_shed(struct proxy *p, uint64_t patience_ns)
{
    uint64_t now = proxy__now();
    struct list *at = NULL;
    struct list *next = NULL;
    LIST_EACH_SAFE(&p->conns, at, next)
    {
        struct conn *c = LIST_OBJECT(at, struct conn, link);
        if (c->grpc != NULL && grpc_conn_reset_stalled(c->grpc, now, patience_ns) > 0)
            defer_flush(c);
        if (c->grpc != NULL && grpc_conn_refuse_unfinished(c->grpc, UNFINISHED_BYTES_MAX,
                                                           bytes_str(PROXY_SHORT_OF_MEMORY)) > 0)
            defer_flush(c);
        if (c->http != NULL && http1_conn_stalled(c->http, now, patience_ns)) conn_close(c);
    }
}

/* --- plain HTTP requests ---------------------------------------------------------------------- */

static void respond_http1(void *arg, int status, const char *type, struct bytes body)
{
    struct conn *c = arg;
    const struct http1_field field = {bytes_str("Content-Type"), bytes_str(type)};
    (void)http1_respond(c->http, &(struct http1_response){status, &field, 1, .body = body});
    defer_flush(c);
}

/* The response waits for the end of the body: a client that is still sending would be reset. */
static void on_http1_head(void *arg, struct http1_conn *http, const struct http1_request *req)
{
    struct conn *c = http1_conn_data(http);
    http1_stream_body(http);
    c->request = req;
    c->close_ns = proxy__now() + BODY_TIMEOUT_S * PROXY_SECOND_NS;
}

static void on_http1_body(void *arg, struct http1_conn *http, struct bytes piece)
{
    /* No route reads a body. */
}

static void on_http1_body_end(void *arg, struct http1_conn *http)
{
    struct conn *c = http1_conn_data(http);
    c->close_ns = GRPC_NEVER;
    proxy__web_request(c->listener->p, c->request, &c->exchange, respond_http1, c);
}

static void on_http1_abort(void *arg, struct http1_conn *http)
{
    struct conn *c = http1_conn_data(http);
    proxy__web_cancel(&c->exchange);
}

/* A plain request over HTTP/2, which clients such as curl choose when there is TLS. */
struct plain {
    struct proxy *p;
    struct grpc_call *call;
    struct exchange *exchange;
    bool head;
    bool in_body;
    char method[sizeof "OPTIONS"]; /* both may be truncated */
    char path[PATH_BYTES_MAX];
};

static void respond_http2(void *arg, int status, const char *type, struct bytes body)
{
    struct plain *r = arg;
    const struct grpc_field field = {bytes_str("content-type"), bytes_str(type)};
    int rc = grpc_http_respond(r->call, status, &field, 1);
    if (rc == 0 && !r->head && body.len > 0) rc = grpc_http_write(r->call, body);
    proxy__flush_call(r->call);
    if (rc < 0) {
        grpc_call_reset(r->call, H2_INTERNAL_ERROR);
    } else {
        grpc_http_end(r->call);
    }
    proxy__release(r->p, r, sizeof *r);
}

static void serve_http2(struct plain *r)
{
    const struct http1_request req = {.method = bytes_str(r->method),
                                      .path = bytes_of(r->path, strcspn(r->path, "?"))};
    proxy__web_request(r->p, &req, &r->exchange, respond_http2, r);
}

static void copy_text(char *out, size_t cap, struct bytes text)
{
    if (text.len > 0) memcpy(out, text.data, text.len < cap ? text.len : cap - 1);
}

static void on_http2_request(void *arg, struct grpc_call *call, const struct grpc_http_head *head)
{
    const struct conn *c = grpc_conn_data(grpc_call_conn(call));
    struct plain *r = proxy__hold(c->listener->p, sizeof *r, 0);
    if (r == NULL) {
        grpc_call_reset(call, H2_INTERNAL_ERROR);
        return;
    }
    /* A gRPC stream that has reached the metrics listener may never end its body. */
    const struct bytes grpc = bytes_str("application/grpc");
    bool is_grpc = head->content_type.len >= grpc.len &&
                   bytes_eq(bytes_of(head->content_type.data, grpc.len), grpc);
    *r = (struct plain){.p = c->listener->p,
                        .call = call,
                        .head = bytes_eq(head->method, bytes_str("HEAD")),
                        .in_body = head->has_body && !is_grpc};
    copy_text(r->method, sizeof r->method, head->method);
    copy_text(r->path, sizeof r->path, head->path);
    grpc_call_set_data(call, r);
    if (!r->in_body) serve_http2(r);
}

static void on_http2_body_end(void *arg, struct grpc_call *call, void *data)
{
    struct plain *r = data;
    if (r->in_body) serve_http2(r);
}

static void on_http2_body(void *arg, struct grpc_call *call, void *data, struct bytes piece)
{
    /* No route reads a body. */
}

static void on_http2_cancel(void *arg, struct grpc_call *call, void *data, enum grpc_cancel why)
{
    struct plain *r = data;
    proxy__web_cancel(&r->exchange);
    proxy__release(r->p, r, sizeof *r);
}

/* --- output ----------------------------------------------------------------------------------- */

/* Writes one buffer, so that a fast reader does not hold the loop. Returns whether it was all. */
static bool write_grpc(struct conn *c, uint64_t now)
{
    uint8_t *buffer = c->listener->p->pull_buffer;
    if (net_queued(c->net) > 0) return false;
    size_t len = grpc_conn_pull(c->grpc, buffer, GRPC_PULL_BYTES, now);
    if (len > 0) (void)net_write(c->net, bytes_of(buffer, len));
    if (net_queued(c->net) > 0) return false;
    if (!(len == 0 ? grpc_conn_busy(c->grpc) : grpc_conn_want_write(c->grpc))) return true;
    defer_flush(c);
    return false;
}

static bool write_http(struct conn *c)
{
    while (net_queued(c->net) == 0) {
        struct bytes out = http1_conn_out(c->http);
        if (out.len == 0) return true;
        if (net_write(c->net, out) < 0) break;
        http1_conn_sent(c->http, out.len);
    }
    return false;
}

static void on_flush(struct job *job)
{
    struct conn *c = LIST_OBJECT(job, struct conn, flush);
    uint64_t now = proxy__now();
    uint64_t due_ns = GRPC_NEVER;
    bool all = true;
    bool reads = true;
    if (c->grpc != NULL) {
        (void)grpc_conn_tick(c->grpc, now);
        all = write_grpc(c, now);
        due_ns = grpc_conn_tick(c->grpc, now);
        admit_waiting(c);
        c->over = c->over || grpc_conn_done(c->grpc);
        reads = grpc_conn_want_read(c->grpc);
    } else if (c->http != NULL) {
        (void)http1_conn_tick(c->http, now);
        all = write_http(c);
        due_ns = http1_conn_tick(c->http, now);
        c->over = c->over || http1_conn_done(c->http);
        reads = http1_conn_want_read(c->http);
    }
    if ((c->over && all) || c->close_ns <= now) {
        conn_close(c);
        return;
    }
    if (c->over && c->close_ns == GRPC_NEVER) c->close_ns = now + LINGER_S * PROXY_SECOND_NS;
    net_set_reading(c->net, reads && !c->over && !c->eof);
    proxy__arm(c->timer, &c->armed_ns, due_ns < c->close_ns ? due_ns : c->close_ns);
}

static void on_timer(void *arg)
{
    struct conn *c = arg;
    c->armed_ns = GRPC_NEVER;
    defer_flush(c);
}

/* --- input ------------------------------------------------------------------------------------ */

static uint64_t or_never(uint64_t ns)
{
    return ns > 0 ? ns : GRPC_NEVER;
}

static void begin_grpc(struct conn *c, uint64_t now)
{
    static const struct grpc_http_handler PLAIN[] = {{{.on_message = on_http2_body,
                                                       .on_cancel = on_http2_cancel,
                                                       .on_half_close = on_http2_body_end},
                                                      on_http2_request,
                                                      false},
                                                     {{.on_message = on_http2_body,
                                                       .on_cancel = on_http2_cancel,
                                                       .on_half_close = on_http2_body_end},
                                                      on_http2_request,
                                                      true}};
    struct proxy *p = c->listener->p;
    struct grpc_conn_opts o = grpc_conn_opts_default();
    o.pool = p->pool;
    o.resets_slowed = &p->resets_slowed;
    o.recv_bytes_max = p->opts.send_bytes_max > REQUEST_BYTES_MIN ? p->opts.send_bytes_max
                                                                  : REQUEST_BYTES_MIN;
    o.streams_max = p->opts.streams_max;
    o.call_queue_bytes = PROXY_CALL_QUEUE_BYTES;
    o.keepalive_time_ns = or_never(p->opts.ping_interval_ns);
    o.keepalive_min_time_ns = p->opts.client_ping_min_ns;
    if (p->opts.ping_timeout_ns > 0) o.keepalive_timeout_ns = p->opts.ping_timeout_ns;
    c->grpc = grpc_conn_new(&o, &p->grpc, now);
    if (c->grpc == NULL) return;
    grpc_conn_set_data(c->grpc, c);
    grpc_conn_serve_http(c->grpc, &PLAIN[!c->listener->grpc]);
}

static void begin_http(struct conn *c, uint64_t now)
{
    static const struct http1_handler HANDLER = {.on_head = on_http1_head,
                                                 .on_body = on_http1_body,
                                                 .on_body_end = on_http1_body_end,
                                                 .on_abort = on_http1_abort};
    const struct http1_opts o = http1_opts_default();
    c->http = http1_conn_new(c->listener->p->opts.alloc, &o, &HANDLER, now);
    if (c->http != NULL) http1_conn_set_data(c->http, c);
}

static void feed(struct conn *c, struct bytes data, uint64_t now)
{
    if (c->over || data.len == 0) return;
    int rc = E_PROTO;
    if (c->grpc != NULL) rc = grpc_conn_feed(c->grpc, data.data, data.len, now);
    if (c->http != NULL) rc = http1_conn_feed(c->http, data.data, data.len, now);
    c->over = rc < 0;
}

static void on_received(void *arg, struct bytes data)
{
    struct conn *c = arg;
    uint64_t now = proxy__now();
    if (c->grpc == NULL && c->http == NULL) {
        size_t n = sizeof c->first - c->first_len;
        if (n > data.len) n = data.len;
        memcpy(c->first + c->first_len, data.data, n);
        c->first_len += n;
        data = bytes_of(data.data + n, data.len - n);
        enum sniff protocol = sniff_bytes(bytes_of(c->first, c->first_len));
        if (protocol == SNIFF_MORE) return;
        if (protocol == SNIFF_HTTP2) begin_grpc(c, now);
        if (protocol == SNIFF_HTTP1) begin_http(c, now);
        c->close_ns = GRPC_NEVER;
        feed(c, bytes_of(c->first, c->first_len), now);
    }
    feed(c, data, now);
    defer_flush(c);
}

static void on_drained(void *arg)
{
    defer_flush(arg);
}

/* Only an HTTP/1 client may end its side and still wait for a response. */
static void on_eof(void *arg)
{
    struct conn *c = arg;
    if (c->http == NULL) {
        conn_close(c);
        return;
    }
    c->eof = true;
    http1_conn_eof(c->http);
    defer_flush(c);
}

static void on_closed(void *arg, int rc, const char *why)
{
    conn_close(arg);
}

/* --- listeners -------------------------------------------------------------------------------- */

static void on_accepted(void *arg, int fd)
{
    static const struct net_handler HANDLER = {
        .received = on_received, .drained = on_drained, .eof = on_eof, .closed = on_closed};
    struct listener *l = arg;
    struct proxy *p = l->p;
    struct conn *c = alloc_new(p->alloc, sizeof *c);
    if (c == NULL) {
        sock_close(fd);
        return;
    }
    *c = (struct conn){.listener = l,
                       .armed_ns = GRPC_NEVER,
                       .close_ns = proxy__now() + SNIFF_TIMEOUT_S * PROXY_SECOND_NS};
    proxy__job_init(&c->flush, on_flush);
    list_init(&c->waiting);
    map_bytes_init(&c->positions, p->alloc, p->seed);
    list_push_back(&p->conns, &c->link);
    proxy__count_connection(p, l->tls != NULL, 1);
    int rc = net_accept(p->net, fd, &(struct net_accept_opts){.tls = l->tls}, &HANDLER, c, &c->net);
    if (rc == 0) rc = loop_timer_open(p->loop, on_timer, c, &c->timer);
    if (rc < 0) {
        conn_close(c);
    } else {
        proxy__arm(c->timer, &c->armed_ns, c->close_ns);
    }
}

static bool is_full(void *arg)
{
    const struct listener *l = arg;
    return l->p->conn_count >= l->p->opts.connections_max;
}

static int listen_for_metrics(struct proxy *p, struct errmsg *em)
{
    struct net_address address;
    int rc = net_address_parse(&address, p->opts.metrics_url, em);
    if (rc == 0 && address.tls && p->listen_tls == NULL) {
        errmsg_set(em, "%s needs TLS; give --cert-file and --key-file", p->opts.metrics_url);
        rc = E_CONFIG;
    }
    if (rc == 0) rc = net_listen(p->opts.alloc, &address, NULL, &p->listeners[1].net, em);
    if (rc < 0) {
        errmsg_prefix(em, "--metrics-addr");
        return rc;
    }
    if (address.tls) p->listeners[1].tls = p->listen_tls;
    LOG(p->opts.log, LOG_INFO, "gRPC proxy listening for metrics",
        LOGF_STR("address", p->opts.metrics_url));
    return 0;
}

int proxy__listen(struct proxy *p, struct errmsg *em)
{
    struct net_address address = {0};
    p->listeners[0] = (struct listener){.p = p, .tls = p->listen_tls, .grpc = true};
    p->listeners[1] = (struct listener){.p = p};
    (void)snprintf(address.place, sizeof address.place, "%s", p->opts.listen);
    int rc = net_listen(p->opts.alloc, &address, NULL, &p->listeners[0].net, em);
    if (rc < 0) return rc;
    net_log_refusals(p->net, p->opts.log, "rejected connection on client endpoint");
    LOG(p->opts.log, LOG_INFO, "listening for gRPC proxy client requests",
        LOGF_STR("address", p->opts.listen));
    return p->opts.metrics_url[0] != '\0' ? listen_for_metrics(p, em) : 0;
}

int proxy__accept(struct proxy *p)
{
    static const struct net_listener_handler HANDLER = {on_accepted, is_full};
    int rc = 0;
    for (struct listener *l = p->listeners; l < p->listeners + 2 && rc == 0; l++) {
        if (l->net != NULL) rc = net_listener_start(l->net, p->loop, &HANDLER, l);
    }
    return rc;
}

void proxy__conns_drain(struct proxy *p)
{
    struct list *at = NULL;
    for (struct listener *l = p->listeners; l < p->listeners + 2; l++) {
        net_listener_close(l->net);
        l->net = NULL;
    }
    LIST_EACH(&p->conns, at)
    {
        struct conn *c = LIST_OBJECT(at, struct conn, link);
        if (c->grpc != NULL) grpc_conn_drain(c->grpc, proxy__now());
        if (c->http != NULL) http1_conn_drain(c->http);
        defer_flush(c);
    }
}

void proxy__conns_close(struct proxy *p)
{
    proxy__conns_drain(p);
    while (!list_empty(&p->conns))
        conn_close(LIST_OBJECT(p->conns.next, struct conn, link));
}
