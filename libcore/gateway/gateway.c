/* The gateway's HTTP handler: from the headers of a request to an exchange with an open call. */
#include <strings.h>

#include "base/text.h"
#include "gateway/gateway_int.h"
#include "http1/cut_short.h"
#include "rpc/admit/away.h"

enum {
    /* Upstream's limit for a response; one in pieces needs far less at a time. */
    WORK_BYTES_MAX = INT32_MAX,
    TIMEOUT_DIGITS_MAX = 12 /* so that hours fit into 64 bits of milliseconds */
};

size_t gateway_body_bytes_max(uint32_t message_bytes_max)
{
    /* Base64 takes a third more; the rest is for names and white space. */
    return 2 * (size_t)message_bytes_max;
}

/* --- headers ---------------------------------------------------------------------------------- */

static bool header_has(const struct http1_request *req, const char *name, const char *word)
{
    struct bytes value = http1_request_get(req, name);
    size_t len = strlen(word);
    for (size_t at = 0; at + len <= value.len; at++) {
        if (strncasecmp((const char *)value.data + at, word, len) == 0) return true;
    }
    return false;
}

static bool wants_websocket(const struct http1_request *req)
{
    return header_has(req, "Upgrade", "websocket") && header_has(req, "Connection", "upgrade");
}

/* A browser cannot set headers on a WebSocket, so it offers the subprotocols "Bearer, TOKEN". */
static struct bytes subprotocol_token(const struct http1_request *req)
{
    static const char PREFIX[] = "Bearer,";
    struct bytes value = http1_request_get(req, "Sec-WebSocket-Protocol");
    size_t at = sizeof PREFIX - 1;
    if (value.len < at || memcmp(value.data, PREFIX, at) != 0) return BYTES_EMPTY;
    while (at < value.len && value.data[at] == ' ')
        at++;
    return bytes_of(value.data + at, value.len - at);
}

static struct rpc_metadata read_metadata(const struct http1_request *req)
{
    struct bytes token = http1_request_get(req, "Grpc-Metadata-Token");
    if (token.data == NULL) token = http1_request_get(req, "Authorization");
    if (token.data == NULL) token = http1_request_get(req, "Grpc-Metadata-Authorization");
    if (token.data == NULL) token = subprotocol_token(req);
    struct bytes has_leader = http1_request_get(req, "Grpc-Metadata-Hasleader");
    struct bytes traceparent = http1_request_get(req, "Grpc-Metadata-Traceparent");
    if (traceparent.data == NULL) traceparent = http1_request_get(req, "Traceparent");
    return (struct rpc_metadata){
        .traceparent = traceparent,
        .token = token,
        .api_version = http1_request_get(req, "Grpc-Metadata-Client-Api-Version"),
        .wants_leader = bytes_eq(has_leader, bytes_str("true")),
    };
}

/* Parses digits and a unit (H, M, S, m, u or n), and rounds up to milliseconds. */
static bool parse_timeout(struct bytes text, uint64_t *out_ms)
{
    static const struct {
        uint8_t unit;
        uint64_t times, per;
    } UNITS[] = {{'H', 3600000, 1}, {'M', 60000, 1}, {'S', 1000, 1},
                 {'m', 1, 1},       {'u', 1, 1000},  {'n', 1, 1000000}};
    uint64_t count = 0;
    if (text.len > TIMEOUT_DIGITS_MAX + 1) return false;
    if (text_parse_uint(bytes_of(text.data, text.len - 1), 10, &count, NULL) < 0) return false;
    for (size_t i = 0; i < sizeof UNITS / sizeof *UNITS; i++) {
        if (UNITS[i].unit != text.data[text.len - 1]) continue;
        *out_ms = (count * UNITS[i].times + UNITS[i].per - 1) / UNITS[i].per;
        return true;
    }
    return false;
}

/* --- starting an exchange --------------------------------------------------------------------- */

static void on_deadline(void *arg)
{
    gateway__fail_rc(arg, E_DEADLINE_EXCEEDED);
    gateway__advance(arg);
}

static void set_deadline(struct gateway_exchange *x, struct bytes timeout)
{
    uint64_t timeout_ms = 0;
    if (timeout.len == 0) return;
    if (!parse_timeout(timeout, &timeout_ms)) {
        struct errmsg em;
        errmsg_set(&em, "invalid grpc-timeout: %.*s", (int)timeout.len, (const char *)timeout.data);
        gateway__fail(x, GRPC_INVALID_ARGUMENT, bytes_str(em.text));
        return;
    }
    if (timeout_ms == 0) return;
    int rc = loop_timer_open(x->g->opts.loop, on_deadline, x, &x->deadline);
    if (rc < 0) {
        gateway__fail_rc(x, rc);
    } else {
        loop_timer_start(x->deadline, timeout_ms, 0);
    }
}

static void open_call(struct gateway_exchange *x, const struct http1_request *req)
{
    set_deadline(x, http1_request_get(req, "Grpc-Timeout"));
    if (x->error_code != GRPC_OK) return;
    const struct http1_identity client = http1_conn_identity(x->conn);
    /* A CommonName is never a user here. A certificate without one is a caller, unless upstream
     * would ignore it: it knows its gateway by the Accept header, which a WebSocket drops. */
    bool ignored = !wants_websocket(req) && http1_request_get(req, "Accept").data != NULL;
    bool caller = client.common_name.len == 0 && !ignored;
    const struct bytes nameless = caller ? client.common_name : BYTES_EMPTY;
    const struct rpc_local_opts opts = {.method = x->route->method,
                                        .common_name = nameless,
                                        .metadata = read_metadata(req),
                                        .address = bytes_str(client.address),
                                        .on_ready = gateway__advance,
                                        .arg = x};
    int rc = rpc_local_open(x->g->opts.rpc, &opts, &x->call);
    if (rc == E_STEPPED_ASIDE && rpc_sends_away(x->g->opts.rpc)) {
        gateway__send_away(x);
    } else if (rc < 0) {
        gateway__fail_rc(x, rc);
    }
}

/* Upstream takes a WebSocket's token from a cookie, from any origin. A browser sends the cookie for
 * other pages too, which could then act as its user. */
static void warn_of_cookie(struct gateway *g, const struct http1_request *req)
{
    static const uint64_t INTERVAL_NS = UINT64_C(10000000000);
    if (!header_has(req, "Cookie", "token=") || read_metadata(req).token.data != NULL) return;
    if (!rpc_http_auth_enabled(g->opts.rpc)) return;
    if (!log_limit_admit(&g->cookies, loop_now_ns(g->opts.loop), INTERVAL_NS, 1)) return;
    LOG(g->opts.log, LOG_WARN, "ignored the cookie of a WebSocket",
        LOGF_STR("advice", "send the token in the subprotocols \"Bearer, TOKEN\""));
}

/* Completes the handshake; what the call reports, a refusal too, then travels as messages. */
static void open_websocket(struct gateway_exchange *x, const struct http1_request *req)
{
    struct bytes key = http1_request_get(req, "Sec-WebSocket-Key");
    if (key.len == 0 || !bytes_eq(req->method, bytes_str("GET")) ||
        !bytes_eq(http1_request_get(req, "Sec-WebSocket-Version"), bytes_str("13"))) {
        rpc_http_add(&x->head, "Sec-WebSocket-Version", bytes_str("13"));
        gateway__fail(x, GRPC_INVALID_ARGUMENT,
                      bytes_str("a WebSocket handshake needs the method GET, a Sec-WebSocket-Key "
                                "and Sec-WebSocket-Version: 13"));
        return;
    }
    warn_of_cookie(x->g, req);
    open_call(x, req);
    if (x->over) return;
    struct buf *accept = &x->g->scratch;
    buf_reset(accept);
    if (websocket_put_accept(accept, key) == 0) {
        x->websocket = alloc_zero(x->g->pool, sizeof *x->websocket);
    }
    if (x->websocket == NULL) {
        gateway__fail_rc(x, E_NOMEM);
        return;
    }
    rpc_http_add(&x->head, "Upgrade", bytes_str("websocket"));
    rpc_http_add(&x->head, "Connection", bytes_str("Upgrade"));
    rpc_http_add(&x->head, "Sec-WebSocket-Accept", buf_bytes(accept));
    if (header_has(req, "Sec-WebSocket-Protocol", "Bearer")) {
        rpc_http_add(&x->head, "Sec-WebSocket-Protocol", bytes_str("Bearer"));
    }
    const struct http1_response response = rpc_http_response(x->g->opts.rpc, &x->head, 101);
    x->begun = true;
    x->over = http1_upgrade(x->conn, &response) < 0;
}

/* A client that expects its certificate to identify it would act as nobody or, with a token, as
 * somebody else. Returns whether the request was refused for that reason. */
static bool refuse_common_name(struct gateway_exchange *x, const struct gateway_route *route)
{
    struct rpc_thread *rpc = x->g->opts.rpc;
    if (http1_conn_identity(x->conn).common_name.len == 0 || !rpc_http_auth_enabled(rpc)) {
        return false;
    }
    const struct http1_identity client = http1_conn_identity(x->conn);
    if (route != NULL) {
        rpc_local_refuse(rpc, &(struct rpc_local_opts){.method = route->method,
                                                       .common_name = client.common_name,
                                                       .address = bytes_str(client.address),
                                                       .refusal = E_PERMISSION_DENIED});
    }
    rpc_http_add(&x->head, "Content-Type", bytes_str("text/plain; charset=utf-8"));
    rpc_http_add(&x->head, "X-Content-Type-Options", bytes_str("nosniff"));
    struct http1_response response = rpc_http_response(rpc, &x->head, 400);
    response.body = bytes_str("CommonName of client sending a request against gateway will be "
                              "ignored and not used as expected\n");
    (void)http1_respond(x->conn, &response); /* on error the connection ends */
    return true;
}

/* Gives the exchange for a request, or NULL if the request has been answered already. */
static struct gateway_exchange *admit(struct gateway *g, struct http1_conn *conn,
                                      const struct http1_request *req,
                                      const struct gateway_route *route)
{
    struct gateway_exchange *x = gateway__exchange_new(g, conn);
    if (x == NULL) {
        http1_abort(conn);
        return NULL;
    }
    if (!refuse_common_name(x, route) && rpc_http_admit(g->opts.rpc, conn, req, &x->head)) return x;
    gateway__exchange_free(x);
    rpc_http_output(g->opts.rpc, conn);
    return NULL;
}

static bool is_post(const struct http1_request *req)
{
    return bytes_eq(req->method, bytes_str("POST"));
}

/* --- events of a connection ------------------------------------------------------------------- */

static void on_request(void *arg, struct http1_conn *conn, const struct http1_request *req)
{
    struct gateway *g = arg;
    const struct gateway_route *route = NULL;
    if (!gateway__route(g, req->path, &route)) {
        g->plain->on_request(g->plain->arg, conn, req);
        return;
    }
    struct gateway_exchange *x = admit(g, conn, req, route);
    if (x == NULL) return;
    if (route == NULL) {
        gateway__fail(x, GRPC_NOT_FOUND, bytes_str("Not Found"));
    } else if (wants_websocket(req)) {
        x->route = route;
        open_websocket(x, req);
    } else if (is_post(req)) {
        x->route = route;
        open_call(x, req);
        gateway__take_body(x, req->body);
    } else {
        gateway__fail(x, GRPC_UNIMPLEMENTED, bytes_str("Method Not Allowed"));
    }
    gateway__advance(x);
}

/* Starts an exchange before its body in two cases: the requests of a stream arrive in a body of
 * unknown length, or the announced length is too large. */
static void on_head(void *arg, struct http1_conn *conn, const struct http1_request *req)
{
    struct gateway *g = arg;
    const struct gateway_route *route = NULL;
    if (!is_post(req) || !gateway__route(g, req->path, &route) || route == NULL) return;
    uint64_t len = 0;
    bool has_len = text_parse_uint(http1_request_get(req, "Content-Length"), 10, &len, NULL) == 0;
    bool too_large = len > gateway_body_bytes_max(g->opts.message_bytes_max);
    if (!too_large && (has_len || route->kind != GRPC_BIDI)) return;
    http1_stream_body(conn);
    struct gateway_exchange *x = admit(g, conn, req, route);
    if (x == NULL) return;
    x->route = route;
    if (too_large) {
        gateway__fail_too_large(x);
    } else {
        open_call(x, req);
    }
    gateway__advance(x);
}

static void on_body(void *arg, struct http1_conn *conn, struct bytes piece)
{
    struct gateway_exchange *x = http1_conn_data(conn);
    gateway__take_piece(x, piece);
    gateway__advance(x);
    x = http1_conn_data(conn); /* NULL if it has ended */
    http1_keep_unfinished(conn, x != NULL ? x->input.len - x->input_at : 0);
}

static void on_body_end(void *arg, struct http1_conn *conn)
{
    struct gateway_exchange *x = http1_conn_data(conn);
    x->input_ended = true;
    if (x->websocket != NULL) x->websocket->closed = true;
    gateway__advance(x);
}

/* A client that has closed its socket looks like one that has only ended its side. A call that ends
 * by itself is still answered; a watch or a wait for a lock is cancelled. */
static void on_eof(void *arg, struct http1_conn *conn)
{
    struct gateway_exchange *x = http1_conn_data(conn);
    if (x != NULL) (void)rpc_local_eof(x->call);
    if (x == NULL || x->route == NULL || !x->route->endless) return;
    gateway__fail(x, GRPC_CANCELED, bytes_str("context canceled"));
    gateway__advance(x);
}

static void on_abort(void *arg, struct http1_conn *conn)
{
    struct gateway *g = arg;
    struct gateway_exchange *x = http1_conn_data(conn);
    if (x != NULL) {
        gateway__exchange_free(x);
    } else {
        g->plain->on_abort(g->plain->arg, conn);
    }
}

/* Continues in the next round of the loop, so that a fast reader of a large response does not keep
 * the other connections waiting. */
static void on_writable(void *arg, struct http1_conn *conn)
{
    struct gateway_exchange *x = http1_conn_data(conn);
    if (x->call != NULL) {
        rpc_local_wake(x->call);
    } else {
        gateway__advance(x);
    }
}

/* --- life ------------------------------------------------------------------------------------- */

int gateway_new(const struct gateway_opts *opts, struct gateway **out)
{
    struct gateway *g = alloc_zero(opts->alloc, sizeof *g);
    if (g == NULL) return E_NOMEM;
    g->opts = *opts;
    g->pool = grpc_pool_alloc(rpc_thread_pool(opts->rpc));
    g->plain = rpc_thread_http(opts->rpc, RPC_HTTP_CLIENT);
    g->handler = (struct http1_handler){.arg = g,
                                        .on_request = on_request,
                                        .on_abort = on_abort,
                                        .on_writable = on_writable,
                                        .on_head = on_head,
                                        .on_body = on_body,
                                        .on_body_end = on_body_end,
                                        .on_eof = on_eof};
    buf_init(&g->message, opts->alloc, WORK_BYTES_MAX);
    buf_init(&g->json, opts->alloc, WORK_BYTES_MAX);
    buf_init(&g->scratch, opts->alloc, WORK_BYTES_MAX);
    int rc = gateway__routes_build(g);
    if (rc < 0) {
        gateway_free(g);
        return rc;
    }
    *out = g;
    return 0;
}

void gateway_free(struct gateway *g)
{
    if (g == NULL) return;
    buf_deinit(&g->routes);
    buf_deinit(&g->message);
    buf_deinit(&g->json);
    buf_deinit(&g->scratch);
    alloc_free(g->opts.alloc, g, sizeof *g);
}

const struct http1_handler *gateway_http(struct gateway *g)
{
    return &g->handler;
}
