/* Requests: the parser's callbacks, with bounds.
 *
 * A refused request is remembered as the HTTP status it deserves; the callback then stops the parser. The
 * parser is also stopped, by its pause, behind each whole request: what is pipelined waits until the
 * answer is complete. */
#include "http1/http1_int.h"

#include <ctype.h>
#include <strings.h>

#include "base/assert.h"
#include "http1/client.h"

enum { BODY_KEPT_BYTES_MAX = 64 * 1024 }; /* by an idle connection */

static enum http1__next refuse(struct http1_conn *c, int status)
{
    if (c->failed == 0) c->failed = status;
    return HTTP1__STOP;
}

/* Appends to the head; the bounds of target and headers together are those of the buffer. */
static enum http1__next head_put(struct http1_conn *c, struct bytes part)
{
    return buf_put_bytes(&c->head, part) == 0 ? HTTP1__GO_ON : refuse(c, 503);
}

static enum http1__next header_put(struct http1_conn *c, struct bytes part)
{
    size_t used = c->head.len - c->target_len;
    if (part.len > c->opts.header_bytes_max - used) return refuse(c, 431);
    return head_put(c, part);
}

static void on_begin(void *arg)
{
    http1__move(arg, HTTP1__HEAD);
}

static enum http1__next on_target(void *arg, struct bytes part)
{
    struct http1_conn *c = arg;
    if (part.len > c->opts.target_bytes_max - c->target_len) return refuse(c, 414);
    c->target_len += part.len;
    return head_put(c, part);
}

static int spans_grow(struct http1_conn *c)
{
    size_t cap = c->span_cap == 0 ? 16 : 2 * c->span_cap;
    if (cap > c->opts.header_count_max) cap = c->opts.header_count_max;
    const struct alloc *a = c->alloc;
    void *fields =
        a->resize(a->arg, c->fields, c->span_cap * sizeof *c->fields, cap * sizeof *c->fields);
    if (fields == NULL) return E_NOMEM;
    c->fields = fields;
    void *spans =
        a->resize(a->arg, c->spans, c->span_cap * sizeof *c->spans, cap * sizeof *c->spans);
    if (spans == NULL) {
        /* Both arrays have one size: without the second there is neither. */
        alloc_free(a, c->fields, cap * sizeof *c->fields);
        alloc_free(a, c->spans, c->span_cap * sizeof *c->spans);
        c->fields = NULL;
        c->spans = NULL;
        c->span_cap = 0;
        c->span_count = 0;
        return E_NOMEM;
    }
    c->spans = spans;
    c->span_cap = cap;
    return 0;
}

static enum http1__next on_name(void *arg, struct bytes part)
{
    struct http1_conn *c = arg;
    /* http-parser lets spaces into a name, and then obeys it (RFC 9112, section 5.1). */
    if (memchr(part.data, ' ', part.len) != NULL) return refuse(c, 400);
    if (c->in_trailer) return HTTP1__GO_ON;
    if (c->span_count == 0 || c->in_value) {
        if (c->span_count == c->opts.header_count_max) return refuse(c, 431);
        if (c->span_count == c->span_cap && spans_grow(c) < 0) return refuse(c, 503);
        c->spans[c->span_count++] = (struct http1__span){.name_at = c->head.len};
        c->in_value = false;
    }
    c->spans[c->span_count - 1].name_len += part.len;
    return header_put(c, part);
}

static enum http1__next on_value(void *arg, struct bytes part)
{
    struct http1_conn *c = arg;
    if (c->in_trailer) return HTTP1__GO_ON;
    ASSERT(c->span_count > 0);
    struct http1__span *s = &c->spans[c->span_count - 1];
    if (!c->in_value) s->value_at = c->head.len;
    c->in_value = true;
    s->value_len += part.len;
    return header_put(c, part);
}

/* How many headers have this name; `*first` becomes the value of the first. */
static size_t head_find(const struct http1_conn *c, const char *name, struct bytes *first)
{
    size_t len = strlen(name);
    size_t count = 0;
    for (size_t i = 0; i < c->span_count; i++) {
        const struct http1__span *s = &c->spans[i];
        const char *found = (const char *)c->head.data + s->name_at;
        if (s->name_len != len || strncasecmp(found, name, len) != 0) continue;
        if (count++ == 0) *first = bytes_of(c->head.data + s->value_at, s->value_len);
    }
    return count;
}

static bool bytes_is_nocase(struct bytes s, const char *text)
{
    size_t len = strlen(text);
    return s.len == len && strncasecmp((const char *)s.data, text, len) == 0;
}

/* The client may wait for a word before it sends the body (RFC 9110, 10.1.1). */
static void meet_expectation(struct http1_conn *c)
{
    const struct http1__parser *p = &c->parser;
    struct bytes expect;
    if (head_find(c, "expect", &expect) == 0 || p->minor == 0) return;
    const bool body = p->chunked || (p->content_length > 0 && p->content_length != HTTP1_NO_LENGTH);
    if (!bytes_is_nocase(expect, "100-continue")) {
        (void)refuse(c, 417);
    } else if (body && buf_put_str(&c->out, "HTTP/1.1 100 Continue\r\n\r\n") < 0) {
        (void)refuse(c, 503);
    }
}

static enum http1__next pause_at(struct http1_conn *c, enum http1__event event)
{
    c->event = event;
    return HTTP1__PAUSE;
}

/* White space after a value is not part of it (RFC 9110, section 5.5). */
static void trim_values(struct http1_conn *c)
{
    for (struct http1__span *s = c->spans; s < c->spans + c->span_count; s++) {
        while (s->value_len > 0 && isblank(c->head.data[s->value_at + s->value_len - 1]))
            s->value_len--;
    }
}

/* Returns the status that refuses a framing which an intermediary may read differently, or 0 (RFC
 * 9112, section 6.1). */
static int framing_fault(const struct http1_conn *c)
{
    struct bytes coding;
    size_t count = head_find(c, "transfer-encoding", &coding);
    if (count == 0) return 0;
    if (c->parser.minor == 0) return 400;
    if (count > 1 || !bytes_is_nocase(coding, "chunked")) return 501;
    return c->parser.chunked ? 0 : 400; /* the parser has not seen through a tab or a fold */
}

bool http1__has_two_framings(const struct http1_conn *c)
{
    struct bytes value;
    return head_find(c, "content-length", &value) + head_find(c, "transfer-encoding", &value) > 1;
}

static enum http1__next on_head(void *arg)
{
    struct http1_conn *c = arg;
    struct bytes host;
    if (c->parser.major != 1) return refuse(c, 505);
    if (strcmp(c->parser.method, "CONNECT") == 0) return refuse(c, 400);
    if (c->span_count > 0) trim_values(c);
    int fault = framing_fault(c);
    if (fault != 0) return refuse(c, fault);
    size_t hosts = head_find(c, "host", &host);
    if (hosts > 1 || (hosts == 0 && c->parser.minor > 0)) return refuse(c, 400);
    http1__move(c, HTTP1__BODY);
    c->in_trailer = true;
    c->close = !c->parser.keep_alive;
    return pause_at(c, HTTP1__GOT_HEAD);
}

void http1__await_body(struct http1_conn *c)
{
    bool limited = !c->body_open && c->parser.content_length != HTTP1_NO_LENGTH;
    if (limited && c->parser.content_length > c->opts.body_bytes_max)
        (void)refuse(c, 413);
    else
        meet_expectation(c);
}

static enum http1__next on_body(void *arg, struct bytes part)
{
    struct http1_conn *c = arg;
    if (c->body_open) {
        c->piece = part;
        return pause_at(c, HTTP1__GOT_PIECE);
    }
    int rc = buf_put_bytes(&c->body, part);
    if (rc == 0) return HTTP1__GO_ON;
    return refuse(c, rc == E_NOMEM ? 503 : 413);
}

static enum http1__next on_end(void *arg)
{
    return pause_at(arg, HTTP1__GOT_END);
}

static const struct http1__parser_handler HANDLER = {
    .on_begin = on_begin,
    .on_target = on_target,
    .on_name = on_name,
    .on_value = on_value,
    .on_head = on_head,
    .on_body = on_body,
    .on_end = on_end,
};

void http1__parse_reset(struct http1_conn *c)
{
    http1__parser_init(&c->parser, &HANDLER, c);
    c->span_count = 0;
    c->target_len = 0;
    c->in_value = false;
    c->in_trailer = false;
    c->body_open = false;
    c->held = false;
    c->kept_bytes = 0;
    buf_reset(&c->head);
    buf_reset(&c->body);
    if (c->body.cap > BODY_KEPT_BYTES_MAX) {
        const size_t bytes_max = c->body.bytes_max;
        buf_deinit(&c->body);
        buf_init(&c->body, c->alloc, bytes_max);
    }
}

size_t http1__parse(struct http1_conn *c, struct bytes input)
{
    c->event = HTTP1__NOTHING;
    size_t used = 0;
    const int rc = http1__parser_run(&c->parser, input, &used);
    if (rc < 0) c->event = HTTP1__NOTHING;
    if (c->failed == 0 && rc < 0) c->failed = rc == E_TOOBIG ? 431 : 400;
    return used;
}

/* Returns the offset of the first of the `stops` in `text` from `at` on, or its length. */
static size_t find_any(struct bytes text, size_t at, const char *stops)
{
    while (at < text.len && strchr(stops, text.data[at]) == NULL)
        at++;
    return at;
}

/* The parser has accepted the target as a path, as "*", or as a URL (RFC 9112, section 3.2). */
static void split_target(struct http1_request *req)
{
    const struct bytes t = req->target;
    size_t path = 0;
    if (t.len > 0 && isalpha(t.data[0])) {
        const size_t host = find_any(t, 0, ":") + strlen("://");
        if (host >= t.len) return;
        path = find_any(t, host, "/?#");
    }
    const size_t mark = find_any(t, path, "?#");
    const size_t end = find_any(t, mark, "#");
    if (mark > path) req->path = bytes_of(t.data + path, mark - path);
    if (end > mark + 1) req->query = bytes_of(t.data + mark + 1, end - mark - 1);
}

void http1__request_build(struct http1_conn *c)
{
    for (size_t i = 0; i < c->span_count; i++) {
        const struct http1__span *s = &c->spans[i];
        c->fields[i] = (struct http1_field){bytes_of(c->head.data + s->name_at, s->name_len),
                                            bytes_of(c->head.data + s->value_at, s->value_len)};
    }
    c->req = (struct http1_request){
        .method = bytes_str(c->parser.method),
        .target = bytes_of(c->head.data, c->target_len),
        .fields = c->fields,
        .field_count = c->span_count,
        .body = buf_bytes(&c->body),
        .head = strcmp(c->parser.method, "HEAD") == 0,
        .keep_alive = !c->close,
        .minor = c->parser.minor == 0 ? 0 : 1,
    };
    split_target(&c->req);
}

struct bytes http1_request_get(const struct http1_request *req, const char *name)
{
    return http1_fields_get(req->fields, req->field_count, name);
}
