/* The HTTP routes: health, the proxy's own metrics, and those of a member. */
#include "proxy/endpoint.h"

#include <stdio.h>

#include "base/json_write.h"
#include "client/endpoint.h"
#include "http1/client.h"

#define TEXT    "text/plain; charset=utf-8"
#define METRICS "text/plain; version=0.0.4"

enum {
    READ_TIMEOUT_S = 1,  /* as upstream */
    WATCH_TIMEOUT_S = 3, /* likewise */
    FETCH_TIMEOUT_MS = 30 * 1000,
    FETCHES_MAX = 16,
    BODY_BYTES_MAX = 16 * 1024 * 1024
};

struct exchange {
    struct proxy *p;
    struct exchange **slot;
    proxy_respond_fn respond;
    void *arg;
    struct forward *check;
    bool checks_watch;
    struct net_conn *member; /* from which /metrics is fetched */
    struct http1_reader *reader;
    struct loop_timer *timeout;
    struct buf body;
};

void proxy__web_cancel(struct exchange **slot)
{
    struct exchange *x = *slot;
    if (x == NULL) return;
    *slot = NULL;
    proxy__forward_cancel(&x->check);
    net_close(x->member);
    if (x->reader != NULL) {
        http1_reader_free(x->reader);
        x->p->fetch_count--;
    }
    if (x->timeout != NULL) loop_timer_close(x->timeout);
    buf_deinit(&x->body);
    proxy__release(x->p, x, sizeof *x);
}

/* Frees the exchange and responds with its body. */
static void finish(struct exchange *x, int status, const char *type)
{
    struct exchange ended = *x;
    x->body = BUF_EMPTY;
    proxy__web_cancel(x->slot);
    ended.respond(ended.arg, status, type, buf_bytes(&ended.body));
    buf_deinit(&ended.body);
}

static void finish_text(struct exchange *x, int status, const char *text)
{
    buf_reset(&x->body);
    (void)buf_printf(&x->body, "%s\n", text);
    finish(x, status, TEXT);
}

/* --- health ----------------------------------------------------------------------------------- */

static void report_health(struct exchange *x, const char *reason)
{
    bool healthy = reason[0] == '\0';
    struct json_writer w = json_writer_of(&x->body, JSON_ESCAPE_HTML);
    json_begin_object(&w, NULL);
    json_put_str(&w, "health", healthy ? "true" : "false");
    json_put_str(&w, "reason", reason);
    json_end_object(&w);
    if (!healthy) (void)buf_put_u8(&x->body, '\n');
    finish(x, healthy ? 200 : 503, TEXT);
}

/* Starts a call about the key "a". `wrapper` is the field of the request that has the key, or 0. */
static void check(struct exchange *x, struct forward_opts opts, uint32_t wrapper)
{
    struct pb_writer w = proxy__writer(x->p->alloc);
    size_t mark = wrapper != 0 ? pb_begin(&w, wrapper) : 0;
    const struct key_range range = {.key = bytes_str("a")};
    proxy__put_prefixed(&w, x->p->opts.key_prefix, range, KEY_FIELD, END_FIELD);
    if (wrapper != 0) pb_end(&w, mark);
    opts.request = buf_bytes(&w.buf);
    opts.read = true;
    opts.arg = x;
    if (w.rc < 0 || proxy__forward(x->p, &opts, &x->check) < 0) report_health(x, err_text(E_NOMEM));
    buf_deinit(&w.buf);
}

static void on_watch_message(void *arg, struct bytes msg)
{
    report_health(arg, "");
}

static void on_watch_end(void *arg, const struct outcome *o)
{
    report_health(arg, "WATCH TIMEOUT");
}

/* A refusal by authentication comes from a cluster that works. */
static void on_read(void *arg, const struct outcome *o)
{
    static const struct forward_events EVENTS = {.end = on_watch_end, .message = on_watch_message};
    struct exchange *x = arg;
    char reason[ERRMSG_BYTES_MAX];
    if (o->code != GRPC_OK && !proxy__needs_login(o, false)) {
        (void)snprintf(reason, sizeof reason, "GET ERROR:%.*s", (int)o->text.len,
                       o->text.len > 0 ? (const char *)o->text.data : "");
        report_health(x, reason);
    } else if (x->checks_watch) {
        const struct forward_opts opts = {.path = PATH_WATCH,
                                          .kind = GRPC_SERVER_STREAM,
                                          .deadline_ns = proxy__now() +
                                                         WATCH_TIMEOUT_S * PROXY_SECOND_NS,
                                          .events = &EVENTS};
        check(x, opts, WATCH_CREATE);
    } else {
        report_health(x, "");
    }
}

static void serve_health(struct exchange *x)
{
    static const struct forward_events EVENTS = {.end = on_read};
    const struct forward_opts opts = {.path = PATH_RANGE,
                                      .deadline_ns = proxy__now() +
                                                     READ_TIMEOUT_S * PROXY_SECOND_NS,
                                      .events = &EVENTS};
    check(x, opts, 0);
}

static void serve_proxy_health(struct exchange *x)
{
    x->checks_watch = true;
    serve_health(x);
}

/* --- metrics ---------------------------------------------------------------------------------- */

static void serve_proxy_metrics(struct exchange *x)
{
    if (proxy__put_metrics(x->p, &x->body) < 0) {
        finish_text(x, 500, err_text(E_NOMEM));
    } else {
        finish(x, 200, METRICS);
    }
}

static void fail_fetch(struct exchange *x, const char *why)
{
    char text[ERRMSG_BYTES_MAX];
    (void)snprintf(text, sizeof text, "cannot fetch /metrics from the cluster: %s", why);
    finish_text(x, 500, text);
}

static void on_fetched(void *arg, struct bytes data)
{
    struct exchange *x = arg;
    struct bytes piece;
    int event = 0;
    while ((event = http1_reader_next(x->reader, &data, &piece)) != HTTP1_READ_MORE) {
        if (event == HTTP1_READ_PIECE) event = buf_put_bytes(&x->body, piece);
        if (event < 0) {
            fail_fetch(x, err_text(event));
            return;
        }
        if (event == HTTP1_READ_END) {
            finish(x, http1_reader_head(x->reader)->status, METRICS);
            return;
        }
    }
}

static void on_fetch_closed(void *arg, int rc, const char *why)
{
    fail_fetch(arg, why);
}

static void on_fetch_timeout(void *arg)
{
    fail_fetch(arg, "no response in time");
}

static void serve_metrics(struct exchange *x)
{
    static const struct net_handler HANDLER = {.received = on_fetched, .closed = on_fetch_closed};
    struct proxy *p = x->p;
    if (p->fetch_count == FETCHES_MAX) {
        finish_text(x, 503, "too many requests for /metrics are in flight; try again later");
        return;
    }
    const struct net_dial_opts dial = {.address = proxy__first_address(p), .tls = p->fetch_tls};
    const struct http1_request_head head = {
        .method = "GET", .target = "/metrics", .host = client_endpoint_authority(dial.address)};
    x->reader = http1_reader_new(p->opts.alloc);
    p->fetch_count += x->reader != NULL;
    int rc = x->reader == NULL ? E_NOMEM : http1_put_request_head(&x->body, &head);
    if (rc == 0) rc = loop_timer_open(p->loop, on_fetch_timeout, x, &x->timeout);
    if (rc == 0) rc = net_dial(p->net, &dial, &HANDLER, x, &x->member);
    if (rc < 0) {
        fail_fetch(x, err_text(rc));
        return;
    }
    (void)net_send(x->member, buf_bytes(&x->body));
    buf_reset(&x->body);
    loop_timer_start(x->timeout, FETCH_TIMEOUT_MS, 0);
}

/* --- routing ---------------------------------------------------------------------------------- */

static void route(struct exchange *x, const struct http1_request *request)
{
    static const struct {
        const char *path;
        void (*serve)(struct exchange *x);
    } ROUTES[] = {{"/health", serve_health},
                  {"/proxy/health", serve_proxy_health},
                  {"/metrics", serve_metrics},
                  {"/proxy/metrics", serve_proxy_metrics}};
    const struct bytes pprof = bytes_str("/debug/pprof");
    bool reads = bytes_eq(request->method, bytes_str("GET")) ||
                 bytes_eq(request->method, bytes_str("HEAD"));
    for (size_t i = 0; i < sizeof ROUTES / sizeof *ROUTES; i++) {
        if (!bytes_eq(request->path, bytes_str(ROUTES[i].path))) continue;
        if (reads) {
            ROUTES[i].serve(x);
        } else {
            finish_text(x, 405, "Method Not Allowed");
        }
        return;
    }
    if (x->p->opts.pprof && request->path.len >= pprof.len &&
        bytes_eq(bytes_of(request->path.data, pprof.len), pprof)) {
        finish_text(x, 501, "pprof shows Go's runtime, which this proxy does not have; use perf");
    } else {
        finish_text(x, 404, "404 page not found");
    }
}

void proxy__web_request(struct proxy *p, const struct http1_request *request,
                        struct exchange **slot, proxy_respond_fn respond, void *arg)
{
    struct exchange *x = proxy__hold(p, sizeof *x, 0);
    if (x == NULL) {
        respond(arg, 503, TEXT, bytes_str("too many requests are in flight; try again later\n"));
        return;
    }
    *x = (struct exchange){.p = p, .slot = slot, .respond = respond, .arg = arg};
    buf_init(&x->body, p->opts.alloc, BODY_BYTES_MAX);
    *slot = x;
    route(x, request);
}
