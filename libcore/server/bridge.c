/* Carries one HTTP/2 stream through an http1_conn and back. */
#include "server/bridge.h"

#include <strings.h>

#include "base/arena.h"
#include "base/assert.h"
#include "base/list.h"
#include "grpc/grpc_away.h"
#include "grpc/grpc_http.h"
#include "http1/client.h"
#include "http1/cut_short.h"

enum {
    REQUEST_FIELDS_MAX = 256,
    HEAD_BYTES_MAX = 256 * 1024,
    SLICE_BYTES = 64 * 1024,
    UNFINISHED_BYTES_MAX = 32 * 1024 * 1024, /* of several requests together, as for gRPC */
    /* RFC 9113, section 7 */
    H2_PROTOCOL_ERROR = 1,
    H2_INTERNAL_ERROR = 2,
    H2_REFUSED_STREAM = 7
};

/* A stream that ends before its request is reset, and curl then drops a response that it has not
 * read yet. So after a refusal the client gets this long to end the request itself. */
#define LINGER_NS UINT64_C(2000000000)

struct bridge {
    struct bridge_opts opts;
    struct grpc_http_handler handler;
    struct list streams;
    size_t stream_count;
    size_t unfinished_bytes; /* of all streams */
    uint64_t now_ns;
};

struct stream {
    struct list link;
    struct grpc_call *call;
    struct http1_conn *http;
    struct http1_reader *response;
    uint64_t linger_ns; /* not 0: the response is complete, and the stream ends by then */
    size_t unfinished_bytes;
    bool has_body;
    bool body_ended;
    bool answered; /* the head of the response has been passed on */
    bool refused;  /* the status is an error */
    bool held;     /* the request's body waits for the handler */
    bool is_head;  /* the method is HEAD */
};

/* Returns whether a field belongs to one HTTP/1 connection or frames its body. */
static bool is_hop_by_hop(struct bytes name)
{
    static const char *const NAMES[] = {"connection", "keep-alive",        "upgrade",
                                        "expect",     "transfer-encoding", "proxy-connection"};
    for (size_t i = 0; i < sizeof NAMES / sizeof *NAMES; i++) {
        if (name.len == strlen(NAMES[i]) &&
            strncasecmp((const char *)name.data, NAMES[i], name.len) == 0)
            return true;
    }
    return false;
}

static void stream_free(struct bridge *b, struct stream *s)
{
    if (s->http != NULL) (void)map_u64_remove(b->opts.owners, (uintptr_t)s->http);
    http1_conn_free(s->http);
    if (s->response != NULL) http1_reader_free(s->response);
    list_remove(&s->link);
    b->stream_count--;
    b->unfinished_bytes -= s->unfinished_bytes;
    alloc_free(b->opts.alloc, s, sizeof *s);
}

static struct stream *stream_new(struct bridge *b, struct grpc_call *call)
{
    const struct bridge_opts *o = &b->opts;
    struct stream *s = alloc_zero(o->alloc, sizeof *s);
    if (s == NULL) return NULL;
    list_push_back(&b->streams, &s->link);
    b->stream_count++;
    s->call = call;
    s->http = http1_conn_new(o->alloc, &o->http, o->handler, b->now_ns);
    s->response = http1_reader_new(o->alloc);
    if (s->http != NULL && s->response != NULL &&
        map_u64_put(o->owners, (uintptr_t)s->http, o->owner) == 0)
        return s;
    stream_free(b, s);
    return NULL;
}

/* --- requests --------------------------------------------------------------------------------- */

/* A failure leaves the http1_conn done, which the next pump finds. */
static void feed(const struct bridge *b, struct stream *s, struct bytes data)
{
    (void)http1_conn_feed(s->http, data.data, data.len, b->now_ns);
}

static int put_request(const struct bridge *b, const struct grpc_http_head *head, struct buf *out)
{
    struct http1_field fields[REQUEST_FIELDS_MAX + 2];
    struct http1_request_head request = {.fields = fields,
                                         .body_bytes = head->has_body ? HTTP1_CHUNKED : 0};
    size_t count = 0;
    if (head->field_count > REQUEST_FIELDS_MAX) return E_TOOBIG;
    for (size_t i = 0; i < head->field_count; i++) {
        const struct grpc_field *f = &head->fields[i];
        if (!is_hop_by_hop(f->name) && !bytes_eq(f->name, bytes_str("content-length")))
            fields[count++] = (struct http1_field){f->name, f->value};
    }
    if (head->content_type.len > 0)
        fields[count++] = (struct http1_field){bytes_str("content-type"), head->content_type};
    if (head->user_agent.len > 0)
        fields[count++] = (struct http1_field){bytes_str("user-agent"), head->user_agent};
    request.field_count = count;
    struct arena texts;
    arena_init(&texts, b->opts.alloc, HEAD_BYTES_MAX);
    request.method = (const char *)arena_copy(&texts, head->method).data;
    request.target = (const char *)arena_copy(&texts, head->path).data;
    request.host = (const char *)arena_copy(&texts, head->authority).data;
    bool copied = request.method != NULL && request.target != NULL && request.host != NULL;
    int rc = copied ? http1_put_request_head(out, &request) : E_NOMEM;
    arena_deinit(&texts);
    return rc;
}

static void on_request(void *arg, struct grpc_call *call, const struct grpc_http_head *head)
{
    struct bridge *b = arg;
    struct buf request;
    buf_init(&request, b->opts.alloc, HEAD_BYTES_MAX);
    int rc = put_request(b, head, &request);
    struct stream *s = rc == 0 && b->stream_count < BRIDGE_STREAMS_MAX ? stream_new(b, call) : NULL;
    if (s == NULL) {
        grpc_call_reset(call, rc == 0 || rc == E_NOMEM ? H2_REFUSED_STREAM : H2_PROTOCOL_ERROR);
    } else {
        s->has_body = head->has_body;
        s->is_head = bytes_eq(head->method, bytes_str("HEAD"));
        grpc_call_set_data(call, s);
        feed(b, s, buf_bytes(&request));
    }
    buf_deinit(&request);
}

static void count_unfinished(struct bridge *b, struct stream *s)
{
    b->unfinished_bytes -= s->unfinished_bytes;
    s->unfinished_bytes = http1_conn_unfinished_bytes(s->http);
    b->unfinished_bytes += s->unfinished_bytes;
}

static void feed_chunk(struct bridge *b, struct stream *s, struct bytes piece)
{
    char line[HTTP1_CHUNK_HEAD_BYTES_MAX];
    feed(b, s, http1_chunk_head(piece.len, line));
    feed(b, s, piece);
    feed(b, s, bytes_str("\r\n"));
    count_unfinished(b, s);
}

static void on_body(void *arg, struct grpc_call *call, void *data, struct bytes piece)
{
    struct bridge *b = arg;
    struct stream *s = data;
    if (s->linger_ns != 0) return;
    feed_chunk(b, s, piece);
    if (s->unfinished_bytes > 0 &&
        b->unfinished_bytes - s->unfinished_bytes > UNFINISHED_BYTES_MAX) {
        grpc_call_reset(call, H2_REFUSED_STREAM);
        stream_free(b, s);
        return;
    }
    s->held = !http1_conn_want_read(s->http);
    if (s->held) grpc_call_hold(call);
}

static void on_body_end(void *arg, struct grpc_call *call, void *data)
{
    struct stream *s = data;
    s->body_ended = true;
    if (s->has_body) feed_chunk(arg, s, BYTES_EMPTY);
}

static void on_cancel(void *arg, struct grpc_call *call, void *data, enum grpc_cancel why)
{
    stream_free(arg, data);
}

static void on_writable(void *arg, struct grpc_call *call, void *data)
{
    const struct bridge *b = arg;
    b->opts.wake(b->opts.owner);
}

/* --- responses -------------------------------------------------------------------------------- */

static int send_head(struct stream *s)
{
    const struct http1_response_head *head = http1_reader_head(s->response);
    struct grpc_field fields[HTTP1_RESPONSE_FIELDS_MAX];
    size_t count = 0;
    for (size_t i = 0; i < head->field_count; i++) {
        const struct http1_field *f = &head->fields[i];
        if (!is_hop_by_hop(f->name)) fields[count++] = (struct grpc_field){f->name, f->value};
    }
    s->answered = true;
    s->refused = head->status >= 400;
    return grpc_http_respond(s->call, head->status, fields, count);
}

/* Passes on a part of the response. Returns E_AGAIN if more follows, 0 at its end, or an error. */
static int relay(struct stream *s, struct bytes part)
{
    for (;;) {
        struct bytes piece = BYTES_EMPTY;
        int event = http1_reader_next(s->response, &part, &piece);
        int rc = event < 0 ? event : 0;
        if (event == HTTP1_READ_MORE) return E_AGAIN;
        if (event == HTTP1_READ_HEAD) rc = send_head(s);
        if (event == HTTP1_READ_PIECE) rc = grpc_http_write(s->call, piece);
        if (rc < 0 || event == HTTP1_READ_END || s->is_head) return rc;
    }
}

/* Results as relay(). */
static int relay_output(struct stream *s)
{
    while (grpc_call_writable(s->call)) {
        struct bytes out = http1_conn_out(s->http);
        if (out.len == 0 && !http1_conn_done(s->http)) break;
        if (out.len == 0) return http1_reader_eof(s->response) ? 0 : E_EOF;
        if (out.len > SLICE_BYTES) out.len = SLICE_BYTES;
        int rc = relay(s, out);
        if (rc != E_AGAIN) return rc;
        http1_conn_sent(s->http, out.len);
    }
    return E_AGAIN;
}

/* Takes more of the request's body. May free the stream. */
static void release(struct bridge *b, struct stream *s)
{
    s->held = false;
    b->opts.wake(b->opts.owner); /* for what the rest of the body causes */
    grpc_call_release(s->call);
}

static uint64_t pump(struct bridge *b, struct stream *s)
{
    (void)http1_conn_tick(s->http, b->now_ns);
    int rc = s->linger_ns != 0 ? 0 : relay_output(s);
    if (rc == E_AGAIN) {
        uint64_t due_ns = http1_conn_tick(s->http, b->now_ns);
        if (s->held && http1_conn_want_read(s->http)) release(b, s);
        return due_ns;
    }
    if (rc == 0 && s->refused && !s->body_ended && http1_conn_cut_short(s->http)) {
        if (s->linger_ns == 0) s->linger_ns = b->now_ns + LINGER_NS;
        const uint64_t due_ns = s->linger_ns;
        if (b->now_ns < due_ns) {
            if (s->held) release(b, s);
            return due_ns;
        }
    }
    if (rc == 0) {
        grpc_http_end(s->call);
    } else {
        /* The handler has closed its connection in place of a response. */
        if (rc == E_EOF && !s->answered) grpc_conn_see_off(grpc_call_conn(s->call));
        grpc_call_reset(s->call, H2_INTERNAL_ERROR);
    }
    stream_free(b, s);
    return GRPC_NEVER;
}

size_t bridge_unfinished_bytes(const struct bridge *b)
{
    return b->unfinished_bytes;
}

static size_t refuse_above(struct bridge *b, size_t bytes)
{
    size_t count = 0;
    for (struct list *at = b->streams.next; at != &b->streams; at = at->next) {
        struct stream *s = LIST_OBJECT(at, struct stream, link);
        if (http1_conn_unfinished_bytes(s->http) > bytes) {
            http1_conn_refuse_unfinished(s->http);
            count++;
        }
        count_unfinished(b, s);
    }
    return count;
}

size_t bridge_refuse_unfinished(struct bridge *b, size_t bytes)
{
    size_t count = 0;
    for (size_t each = bytes; b->unfinished_bytes > bytes; each /= 2)
        count += refuse_above(b, each);
    return count;
}

uint64_t bridge_pump(struct bridge *b, uint64_t now_ns)
{
    struct list *at = NULL;
    struct list *next = NULL;
    uint64_t due_ns = GRPC_NEVER;
    b->now_ns = now_ns;
    LIST_EACH_SAFE(&b->streams, at, next)
    {
        uint64_t stream_due_ns = pump(b, LIST_OBJECT(at, struct stream, link));
        if (stream_due_ns < due_ns) due_ns = stream_due_ns;
    }
    return due_ns;
}

/* --- life ------------------------------------------------------------------------------------- */

struct bridge *bridge_new(struct grpc_conn *grpc, const struct bridge_opts *opts, uint64_t now_ns)
{
    struct bridge *b = alloc_new(opts->alloc, sizeof *b);
    if (b == NULL) return NULL;
    *b = (struct bridge){.opts = *opts, .now_ns = now_ns};
    b->handler = (struct grpc_http_handler){
        {b, NULL, on_body, on_body_end, on_cancel, on_writable}, on_request, opts->all};
    list_init(&b->streams);
    grpc_conn_serve_http(grpc, &b->handler);
    return b;
}

void bridge_set_time(struct bridge *b, uint64_t now_ns)
{
    b->now_ns = now_ns;
}

void bridge_free(struct bridge *b)
{
    if (b == NULL) return;
    ASSERT(b->stream_count == 0);
    alloc_free(b->opts.alloc, b, sizeof *b);
}
