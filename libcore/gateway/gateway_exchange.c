/* An exchange: JSON requests go to an in-process call, and its responses go to the connection.
 *
 * Every event only records what has happened and then calls gateway__advance(), which is the one
 * place where an exchange ends. Back-pressure works in both directions: responses are read only
 * while the connection is writable, and the connection is read only while the call takes more. */
#include "gateway/gateway_int.h"

enum {
    ERROR_BYTES_MAX = 4096,
    /* A piece of input may arrive on top of an incomplete request of the largest size. */
    INPUT_SLACK_BYTES = 1024 * 1024,
    KEPT_BYTES_MAX = 256 * 1024, /* a larger buffer is freed after use */
    /* Each stream has a buffer for its longest value. A larger one is freed after this pause. */
    IDLE_BYTES_MAX = 16 * 1024,
    IDLE_MS = 1000,
    STEP_BYTES_MAX = 1024 * 1024, /* are transcoded in one step */
    NEXT_STEP_MS = 1
};

struct gateway_exchange *gateway__exchange_new(struct gateway *g, struct http1_conn *conn)
{
    struct gateway_exchange *x = alloc_zero(g->pool, sizeof *x);
    if (x == NULL) return NULL;
    x->g = g;
    x->conn = conn;
    x->close_status = WEBSOCKET_STATUS_NORMAL;
    buf_init(&x->input, g->pool,
             gateway_body_bytes_max(g->opts.message_bytes_max) + INPUT_SLACK_BYTES);
    buf_init(&x->error_text, g->pool, ERROR_BYTES_MAX);
    buf_init(&x->chunk, g->pool, g->json.bytes_max);
    transcode_response_init(&x->response, g->pool);
    http1_conn_set_data(conn, x);
    return x;
}

void gateway__exchange_free(struct gateway_exchange *x)
{
    http1_conn_set_data(x->conn, NULL);
    rpc_local_close(x->call);
    if (x->deadline != NULL) loop_timer_close(x->deadline);
    if (x->idle != NULL) loop_timer_close(x->idle);
    if (x->next_step != NULL) loop_timer_close(x->next_step);
    alloc_free(x->g->pool, x->websocket, sizeof *x->websocket);
    buf_deinit(&x->input);
    buf_deinit(&x->error_text);
    buf_deinit(&x->chunk);
    transcode_response_deinit(&x->response);
    alloc_free(x->g->pool, x, sizeof *x);
}

static void shrink(struct buf *b)
{
    if (b->cap <= KEPT_BYTES_MAX) return;
    const struct buf old = *b;
    buf_deinit(b);
    buf_init(b, old.alloc, old.bytes_max);
}

/* --- failures --------------------------------------------------------------------------------- */

void gateway__fail(struct gateway_exchange *x, enum grpc_code code, struct bytes text)
{
    if (x->error_code != GRPC_OK) return;
    x->error_code = code;
    if (text.len > ERROR_BYTES_MAX) text.len = ERROR_BYTES_MAX;
    (void)buf_put_bytes(&x->error_text, text); /* without memory the code alone is reported */
    rpc_local_close(x->call);
    x->call = NULL;
    x->requests_ended = true;
}

void gateway__fail_rc(struct gateway_exchange *x, int rc)
{
    gateway__fail(x, err_grpc_code(rc), bytes_str(err_text(rc)));
}

void gateway__send_away(struct gateway_exchange *x)
{
    gateway__fail_rc(x, E_STEPPED_ASIDE);
    if (x->begun) return;
    http1_abort(x->conn);
    x->over = true;
}

void gateway__fail_too_large(struct gateway_exchange *x)
{
    struct errmsg em;
    errmsg_set(&em,
               "JSON request larger than max (%zu bytes); the limit follows "
               "--max-request-bytes",
               gateway_body_bytes_max(x->g->opts.message_bytes_max));
    gateway__fail(x, GRPC_RESOURCE_EXHAUSTED, bytes_str(em.text));
}

/* --- requests --------------------------------------------------------------------------------- */

#define IGNORED_LOG_INTERVAL_NS UINT64_C(10000000000)

static size_t leading_space(struct bytes text)
{
    size_t n = 0;
    while (n < text.len && text.data[n] != 0 && strchr(" \t\r\n", text.data[n]) != NULL)
        n++;
    return n;
}

/* Logs input that is ignored without a word to the client, once per interval and io thread. */
static void log_ignored(struct gateway_exchange *x, const char *what)
{
    struct gateway *g = x->g;
    uint64_t now_ns = loop_now_ns(g->opts.loop);
    if (!log_limit_admit(&g->ignored, now_ns, IGNORED_LOG_INTERVAL_NS, 1)) return;
    LOG(g->opts.log, LOG_WARN, "ignored an unknown name in a JSON request",
        LOGF_STR("request", x->route->request->short_name), LOGF_STR("error", what),
        LOGF_UINT("suppressed", log_limit_take_suppressed(&g->ignored)));
}

static void send_request(struct gateway_exchange *x, struct bytes json)
{
    struct gateway *g = x->g;
    struct errmsg em;
    em.text[0] = '\0';
    buf_reset(&g->message);
    int rc = transcode_request(x->route->request, json, &g->message, &g->scratch, &em);
    if (rc == 0 && em.text[0] != '\0') log_ignored(x, em.text);
    if (x->route->kind != GRPC_BIDI) x->requests_ended = true;
    if (rc == E_INVAL) {
        gateway__fail(x, GRPC_INVALID_ARGUMENT, bytes_str(em.text));
    } else if (rc < 0) {
        gateway__fail_rc(x, rc);
    } else if (g->message.len > g->opts.message_bytes_max) {
        errmsg_set(&em, "grpc: received message larger than max (%zu vs. %u)", g->message.len,
                   (unsigned)g->opts.message_bytes_max);
        gateway__fail(x, GRPC_RESOURCE_EXHAUSTED, bytes_str(em.text));
    } else {
        x->has_request = true;
        rpc_local_send(x->call, buf_bytes(&g->message));
    }
    shrink(&g->message);
    shrink(&g->scratch);
}

void gateway__take_body(struct gateway_exchange *x, struct bytes body)
{
    x->input_ended = true;
    if (x->requests_ended) return;
    if (x->route->kind == GRPC_BIDI) {
        gateway__take_piece(x, body);
    } else {
        send_request(x, leading_space(body) == body.len ? bytes_str("{}") : body);
    }
}

void gateway__take_piece(struct gateway_exchange *x, struct bytes piece)
{
    if (x->error_code != GRPC_OK) return;
    int rc = x->websocket != NULL ? websocket_read(x->websocket, piece, &x->input)
                                  : buf_put_bytes(&x->input, piece);
    if (rc == E_PROTO) {
        x->close_status = WEBSOCKET_STATUS_PROTOCOL_ERROR;
        gateway__fail(x, GRPC_INVALID_ARGUMENT, bytes_str("invalid WebSocket frame (RFC 6455, 5)"));
    } else if (rc == E_TOOBIG) {
        gateway__fail_too_large(x);
    } else if (rc < 0) {
        gateway__fail_rc(x, rc);
    }
}

static struct bytes unread_input(const struct gateway_exchange *x)
{
    if (x->input_at == x->input.len) return BYTES_EMPTY;
    return bytes_of(x->input.data + x->input_at, x->input.len - x->input_at);
}

/* Passes the next complete request, or the end of the requests, to the call. Returns false when
 * there is nothing to pass now. */
static bool send_next(struct gateway_exchange *x)
{
    if (x->requests_ended || !rpc_local_sendable(x->call)) return false;
    x->input_at += (x->has_request ? transcode_stray : leading_space)(unread_input(x));
    struct bytes rest = unread_input(x);
    size_t len = transcode_split(&x->splitter, rest);
    if (len == 0 && x->input_ended) len = rest.len; /* truncated: the parser reports where */
    if ((len > 0 ? len : rest.len) > gateway_body_bytes_max(x->g->opts.message_bytes_max)) {
        gateway__fail_too_large(x);
    } else if (len > 0) {
        x->input_at += len;
        send_request(x, bytes_of(rest.data, len));
    } else if (x->input_ended) {
        x->requests_ended = true;
        rpc_local_close_send(x->call);
    } else {
        return false;
    }
    return true;
}

/* Drops the input that was used, and reads more only if the call could take it. */
static void regulate_input(struct gateway_exchange *x)
{
    if (x->requests_ended) x->input_at = x->input.len;
    if (x->input_at > 0) buf_consume(&x->input, x->input_at);
    x->input_at = 0;
    if (x->input.len == 0) shrink(&x->input);
    http1_hold(x->conn, !x->requests_ended && !rpc_local_sendable(x->call));
}

/* --- responses -------------------------------------------------------------------------------- */

static void on_idle(void *arg)
{
    struct gateway_exchange *x = arg;
    transcode_response_deinit(&x->response);
    transcode_response_init(&x->response, x->g->pool);
}

/* Without memory for the timer, the buffer stays until the next try. */
static void await_idleness(struct gateway_exchange *x)
{
    if (x->in_message || x->chunk.len > 0 || x->response.rest.cap <= IDLE_BYTES_MAX) {
        if (x->idle != NULL) loop_timer_stop(x->idle);
    } else if (x->idle != NULL || loop_timer_open(x->g->opts.loop, on_idle, x, &x->idle) == 0) {
        loop_timer_start(x->idle, IDLE_MS, 0);
    }
}

/* As rpc_local_read(), but divides a huge piece, such as the events of a large deletion. */
static int read_piece(struct gateway_exchange *x, struct rpc_piece *out)
{
    const int rc = x->rest.bytes.len > 0 ? 1 : rpc_local_read(x->call, &x->rest);
    *out = x->rest;
    x->rest = (struct rpc_piece){.last = out->last};
    if (rc <= 0 || out->bytes.len <= STEP_BYTES_MAX) return rc;
    x->rest.bytes = bytes_of(out->bytes.data + STEP_BYTES_MAX, out->bytes.len - STEP_BYTES_MAX);
    out->bytes.len = STEP_BYTES_MAX;
    out->last = false;
    return rc;
}

/* A step that writes nothing fills no buffer, so a timer lets the thread's other work in. Returns
 * false without memory for that timer. */
static bool defer_next_step(struct gateway_exchange *x)
{
    if (x->next_step == NULL &&
        loop_timer_open(x->g->opts.loop, gateway__advance, x, &x->next_step) < 0)
        return false;
    loop_timer_start(x->next_step, NEXT_STEP_MS, 0);
    return true;
}

/* Writes the next thing that is due. Returns false when there is none, no buffer space, or when the
 * next step must wait. */
static bool reply_next(struct gateway_exchange *x)
{
    if (x->over || (x->begun && !http1_writable(x->conn))) return false;
    if (x->error_code != GRPC_OK) {
        gateway__reply_error(x);
        return true;
    }
    if (x->websocket != NULL && x->websocket->pinged) {
        gateway__reply_pong(x);
        return true;
    }
    if (x->chunk.len == 0) rpc_local_release_copy(x->call); /* the connection has sent it */
    struct rpc_piece piece;
    int rc = read_piece(x, &piece);
    if (rc == E_AGAIN) return false;
    if (rc > 0) {
        const size_t steps = x->chunk.len / STEP_BYTES_MAX;
        gateway__reply_piece(x, &piece);
        return x->chunk.len / STEP_BYTES_MAX <= steps || !defer_next_step(x);
    }
    struct rpc_local_status status = rpc_local_status(x->call);
    if (status.code == GRPC_OK) {
        gateway__reply_end(x);
    } else if (status.sent_away) {
        gateway__send_away(x);
    } else {
        gateway__fail(x, status.code, status.text);
    }
    return true;
}

void gateway__advance(void *arg)
{
    struct gateway_exchange *x = arg;
    struct gateway *g = x->g;
    struct http1_conn *conn = x->conn;
    if (!x->over && x->websocket != NULL && x->websocket->closed) gateway__reply_end(x);
    /* Responses first: those to earlier requests are written before a bad request ends it all. */
    while (reply_next(x) || (!x->over && send_next(x))) {}
    if (x->over) {
        gateway__exchange_free(x);
    } else {
        if (x->chunk.len == 0) shrink(&x->chunk);
        regulate_input(x);
        await_idleness(x);
    }
    shrink(&g->json);
    shrink(&g->scratch);
    rpc_http_output(g->opts.rpc, conn);
}
