/* One HTTP/1.x connection: what comes in, what goes out, and when it has taken too long.
 *
 * Callbacks never nest: a request that was pipelined behind an answer surfaces from feed, sent or tick, not
 * from the function that completed the answer. */
#include "http1/http1_int.h"

#include "base/assert.h"
#include "http1/cut_short.h"

#define SECOND_NS 1000000000ULL

struct http1_opts http1_opts_default(void)
{
    return (struct http1_opts){
        .target_bytes_max = 16 * 1024,
        .header_bytes_max = 64 * 1024,
        .header_count_max = 128,
        .body_bytes_max = 2 * 1024 * 1024 + 64 * 1024,
        .queue_bytes = 256 * 1024,
        .head_timeout_ns = 10 * SECOND_NS,
        .body_timeout_ns = 120 * SECOND_NS,
        .idle_timeout_ns = 120 * SECOND_NS,
    };
}

/* ---- state --------------------------------------------------------------------------------------- */

void http1__move(struct http1_conn *c, enum http1__state to)
{
    static const uint8_t allowed[] = {
        [HTTP1__IDLE] = 1U << HTTP1__HEAD | 1U << HTTP1__OVER,
        [HTTP1__HEAD] = 1U << HTTP1__BODY | 1U << HTTP1__OVER,
        [HTTP1__BODY] = 1U << HTTP1__ASKED | 1U << HTTP1__OVER,
        [HTTP1__ASKED] = 1U << HTTP1__STREAMING | 1U << HTTP1__IDLE | 1U << HTTP1__OVER,
        [HTTP1__STREAMING] = 1U << HTTP1__IDLE | 1U << HTTP1__OVER,
        [HTTP1__OVER] = 0,
    };
    ASSERT((allowed[c->state] >> to & 1U) != 0);
    c->state = (uint8_t)to;
    c->state_ns = c->now_ns;
}

static bool parses(const struct http1_conn *c)
{
    if (c->body_open) return c->state != HTTP1__OVER && !c->held;
    return c->state == HTTP1__IDLE || c->state == HTTP1__HEAD || c->state == HTTP1__BODY;
}

/* Pipelined requests wait while the responses before them are unread, which would else pile up. */
static bool takes_input(const struct http1_conn *c)
{
    return parses(c) &&
           (c->state != HTTP1__IDLE || c->out.len - c->out_sent <= c->opts.queue_bytes);
}

/* ---- birth and death ------------------------------------------------------------------------------- */

struct http1_conn *http1_conn_new(const struct alloc *alloc, const struct http1_opts *opts,
                                  const struct http1_handler *handler, uint64_t now_ns)
{
    struct http1_conn *c = alloc_new(alloc, sizeof *c);
    if (c == NULL) return NULL;
    *c = (struct http1_conn){
        .alloc = alloc, .opts = *opts, .handler = handler, .now_ns = now_ns, .state_ns = now_ns};
    buf_init(&c->head, alloc, opts->header_bytes_max + opts->target_bytes_max);
    buf_init(&c->body, alloc, opts->body_bytes_max);
    buf_init(&c->backlog, alloc, HTTP1_BACKLOG_BYTES_MAX);
    buf_init(&c->out, alloc, HTTP1_OUT_BYTES_MAX);
    http1__parse_reset(c);
    return c;
}

/* Tells the handler, once, that its request is gone. */
static void abort_request(struct http1_conn *c)
{
    bool open = c->state == HTTP1__ASKED || c->state == HTTP1__STREAMING;
    if (!open) return;
    http1__move(c, HTTP1__OVER);
    if (c->handler->on_abort != NULL) c->handler->on_abort(c->handler->arg, c);
}

void http1_conn_free(struct http1_conn *c)
{
    if (c == NULL) return;
    abort_request(c);
    alloc_free(c->alloc, c->spans, c->span_cap * sizeof *c->spans);
    alloc_free(c->alloc, c->fields, c->span_cap * sizeof *c->fields);
    buf_deinit(&c->head);
    buf_deinit(&c->body);
    buf_deinit(&c->backlog);
    buf_deinit(&c->out);
    alloc_free(c->alloc, c, sizeof *c);
}

/* ---- in ---------------------------------------------------------------------------------------------- */

void http1__answered(struct http1_conn *c)
{
    http1__move(c, c->close || c->body_open || c->draining ? HTTP1__OVER : HTTP1__IDLE);
    c->answered = !c->feeding;
    c->cut_short = c->body_open;
    http1__parse_reset(c);
}

static void got_head(struct http1_conn *c)
{
    if (c->handler->on_head != NULL) {
        http1__request_build(c);
        c->handler->on_head(c->handler->arg, c, &c->req);
    }
    if (c->state == HTTP1__BODY || c->state == HTTP1__ASKED) http1__await_body(c);
}

static void got_end(struct http1_conn *c)
{
    if (c->body_open) {
        c->body_open = false;
        c->handler->on_body_end(c->handler->arg, c);
        return;
    }
    http1__move(c, HTTP1__ASKED);
    http1__request_build(c);
    c->handler->on_request(c->handler->arg, c, &c->req);
}

/* Refuses malformed input, unless part of a response has been written. */
static void got_failure(struct http1_conn *c)
{
    bool reported = c->state == HTTP1__ASKED;
    if (c->state == HTTP1__STREAMING) {
        abort_request(c);
        return;
    }
    http1__refuse(c, c->failed);
    c->cut_short = c->failed == 413;
    if (reported && c->handler->on_abort != NULL) c->handler->on_abort(c->handler->arg, c);
}

/* Parses up to the next event and reports it; returns how much input was used. */
static size_t step(struct http1_conn *c, struct bytes input)
{
    if (c->upgraded) {
        c->handler->on_body(c->handler->arg, c, input);
        return input.len;
    }
    size_t n = http1__parse(c, input);
    if (c->event == HTTP1__GOT_HEAD) got_head(c);
    if (c->event == HTTP1__GOT_PIECE) c->handler->on_body(c->handler->arg, c, c->piece);
    if (c->event == HTTP1__GOT_END) got_end(c);
    if (c->failed != 0) got_failure(c);
    return n;
}

void http1_stream_body(struct http1_conn *c)
{
    ASSERT(c->feeding);
    ASSERT(c->event == HTTP1__GOT_HEAD);
    http1__move(c, HTTP1__ASKED);
    c->body_open = true;
}

void http1_hold(struct http1_conn *c, bool held)
{
    c->held = held && c->body_open;
}

struct http1_identity http1_conn_identity(const struct http1_conn *c)
{
    return c->opts.identity;
}

void http1_conn_set_data(struct http1_conn *c, void *data)
{
    c->data = data;
}

void *http1_conn_data(const struct http1_conn *c)
{
    return c->data;
}

/* Parses and asks until the input is used up or an answer is awaited; returns what is left. */
static struct bytes run(struct http1_conn *c, struct bytes input)
{
    c->feeding = true;
    while (input.len > 0 && takes_input(c)) {
        size_t n = step(c, input);
        ASSERT(n <= input.len);
        input = bytes_of(input.data + n, input.len - n);
    }
    c->feeding = false;
    return input;
}

void http1__go_on(struct http1_conn *c)
{
    if (c->feeding || c->backlog.len == 0 || !takes_input(c)) return;
    struct buf old = c->backlog;
    buf_init(&c->backlog, c->alloc, HTTP1_BACKLOG_BYTES_MAX);
    struct bytes left = run(c, buf_bytes(&old));
    if (c->state != HTTP1__OVER && buf_put_bytes(&c->backlog, left) < 0) {
        abort_request(c);
    }
    buf_deinit(&old);
}

int http1_conn_feed(struct http1_conn *c, const uint8_t *data, size_t len, uint64_t now_ns)
{
    c->now_ns = now_ns;
    http1__go_on(c);
    if (c->state == HTTP1__OVER) return E_CLOSED;
    struct bytes left = bytes_of(data, len);
    if (c->backlog.len == 0) left = run(c, left);
    if (c->state == HTTP1__OVER || left.len == 0) return 0;
    int rc = buf_put_bytes(&c->backlog, left);
    if (rc == 0) return 0;
    abort_request(c);
    if (c->state != HTTP1__OVER) http1__move(c, HTTP1__OVER);
    return rc == E_NOMEM ? E_NOMEM : E_CLOSED;
}

void http1_conn_eof(struct http1_conn *c)
{
    c->eof = true;
    if (c->state == HTTP1__OVER || (c->backlog.len > 0 && (parses(c) || c->body_open))) return;
    if (c->upgraded && c->body_open) {
        c->eof_reported = true;
        got_end(c);
    } else if (c->body_open) {
        abort_request(c);
    } else if (parses(c)) {
        http1__move(c, HTTP1__OVER);
    } else if (!c->eof_reported && c->handler->on_eof != NULL) {
        c->eof_reported = true;
        c->handler->on_eof(c->handler->arg, c);
    }
}

/* ---- out --------------------------------------------------------------------------------------------- */

struct bytes http1_conn_out(const struct http1_conn *c)
{
    if (c->out.len == c->out_sent) return BYTES_EMPTY;
    return bytes_of(c->out.data + c->out_sent, c->out.len - c->out_sent);
}

static void tell_writable(struct http1_conn *c)
{
    if (!c->unwritable || c->state != HTTP1__STREAMING) return;
    if (c->out.len - c->out_sent > c->opts.queue_bytes / 2) return;
    c->unwritable = false;
    if (c->handler->on_writable != NULL) c->handler->on_writable(c->handler->arg, c);
}

static void out_free(struct http1_conn *c)
{
    buf_deinit(&c->out);
    buf_init(&c->out, c->alloc, HTTP1_OUT_BYTES_MAX);
}

void http1_conn_sent(struct http1_conn *c, size_t n)
{
    ASSERT(n <= c->out.len - c->out_sent);
    c->out_sent += n;
    if (n > 0) c->stalled_ns = 0;
    /* Moved down only when half is sent, so that a slow reader does not make it quadratic. */
    if (c->out_sent == c->out.len) {
        if (c->state != HTTP1__STREAMING && c->out.cap > HTTP1_OUT_KEPT_BYTES) out_free(c);
        buf_reset(&c->out);
        c->out_sent = 0;
    } else if (c->out_sent > c->out.len / 2) {
        buf_consume(&c->out, c->out_sent);
        c->out_sent = 0;
    }
    tell_writable(c);
    http1__go_on(c);
    if (c->eof) http1_conn_eof(c);
}

/* ---- time and state ---------------------------------------------------------------------------------- */

static uint64_t due_ns(const struct http1_conn *c)
{
    uint64_t limit = HTTP1_NEVER;
    if (c->state == HTTP1__IDLE) limit = c->opts.idle_timeout_ns;
    if (c->state == HTTP1__HEAD) limit = c->opts.head_timeout_ns;
    if (c->state == HTTP1__BODY) limit = c->opts.body_timeout_ns;
    return limit < HTTP1_NEVER - c->state_ns ? c->state_ns + limit : HTTP1_NEVER;
}

/* Frees the large buffer of a stream that has become idle. Returns when to look again. */
static uint64_t tick_out(struct http1_conn *c)
{
    if (c->state != HTTP1__STREAMING || c->out.cap <= HTTP1_OUT_KEPT_BYTES) return HTTP1_NEVER;
    if (c->out.len > 0) c->out_free_ns = c->now_ns + HTTP1_OUT_KEPT_NS;
    if (c->now_ns < c->out_free_ns) return c->out_free_ns;
    out_free(c);
    return HTTP1_NEVER;
}

uint64_t http1_conn_tick(struct http1_conn *c, uint64_t now_ns)
{
    c->now_ns = now_ns;
    if (c->answered) c->state_ns = now_ns;
    c->answered = false;
    http1__go_on(c);
    if (c->eof && c->body_open) http1_conn_eof(c);
    if (now_ns >= due_ns(c)) {
        if (c->state == HTTP1__IDLE)
            http1__move(c, HTTP1__OVER);
        else
            http1__refuse(c, 408);
    }
    const uint64_t out_ns = tick_out(c);
    return out_ns < due_ns(c) ? out_ns : due_ns(c);
}

bool http1_conn_want_read(const struct http1_conn *c)
{
    return c->state != HTTP1__OVER && !c->eof && !c->held && c->backlog.len < HTTP1_BACKLOG_BYTES;
}

bool http1_conn_done(const struct http1_conn *c)
{
    return c->state == HTTP1__OVER;
}

bool http1_conn_cut_short(const struct http1_conn *c)
{
    return c->cut_short;
}

bool http1_conn_stalled(struct http1_conn *c, uint64_t now_ns, uint64_t patience_ns)
{
    size_t unsent = c->out.len - c->out_sent;
    bool waits = c->state == HTTP1__OVER ? unsent > 0
                                         : c->state == HTTP1__STREAMING && c->unwritable;
    if (unsent <= c->opts.queue_bytes && !waits) return false;
    if (c->stalled_ns == 0) c->stalled_ns = now_ns;
    return now_ns - c->stalled_ns >= patience_ns;
}

size_t http1_conn_unfinished_bytes(const struct http1_conn *c)
{
    if (c->body_open) return c->kept_bytes;
    return c->state == HTTP1__BODY ? c->body.len : 0;
}

static void put_memory_refusal(struct http1_conn *c)
{
    static const char BODY[] = "{\"code\":8,\"message\":\"etcdserver: memory limit exceeded\"}";
    const size_t before = c->out.len;
    int rc = buf_printf(&c->out,
                        "HTTP/1.1 429 Too Many Requests\r\nContent-Type: application/json\r\n"
                        "Content-Length: %zu\r\nConnection: close\r\n\r\n%s",
                        sizeof BODY - 1, BODY);
    if (rc < 0) c->out.len = before;
    c->cut_short = rc == 0;
}

void http1_conn_refuse_unfinished(struct http1_conn *c)
{
    ASSERT(!c->feeding && http1_conn_unfinished_bytes(c) > 0);
    if (c->state == HTTP1__BODY || c->state == HTTP1__ASKED) put_memory_refusal(c);
    abort_request(c);
    if (c->state != HTTP1__OVER) http1__move(c, HTTP1__OVER);
    buf_deinit(&c->body);
    buf_init(&c->body, c->alloc, c->opts.body_bytes_max);
    c->kept_bytes = 0;
}

void http1_keep_unfinished(struct http1_conn *c, size_t bytes)
{
    c->kept_bytes = bytes;
}

void http1_conn_drain(struct http1_conn *c)
{
    c->draining = true;
    if (c->state == HTTP1__IDLE && c->backlog.len == 0) http1__move(c, HTTP1__OVER);
}
