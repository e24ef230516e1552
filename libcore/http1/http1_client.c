/* The client's side. Each callback of the parser records its event and pauses it, which
 * turns the callbacks into return values. */
#include "http1/client.h"

#include <inttypes.h>
#include <stdio.h>
#include <strings.h>

#include "base/assert.h"
#include "http1/http1_int.h"

/* --- writing ---------------------------------------------------------------------------------- */

static bool is_token(const char *text)
{
    for (const char *at = text; *at != '\0'; at++) {
        if ((unsigned char)*at <= ' ' || *at == 0x7f) return false;
    }
    return text[0] != '\0';
}

static int put_framing(struct buf *out, const struct http1_request_head *head)
{
    if (head->body_bytes == HTTP1_CHUNKED) {
        return buf_put_str(out, "Transfer-Encoding: chunked\r\n\r\n");
    }
    if (head->body_bytes == 0 && strcmp(head->method, "GET") == 0) return buf_put_str(out, "\r\n");
    return buf_printf(out, "Content-Length: %" PRIu64 "\r\n\r\n", head->body_bytes);
}

int http1_put_request_head(struct buf *out, const struct http1_request_head *head)
{
    if (!is_token(head->method) || !is_token(head->target)) return E_INVAL;
    size_t before = out->len;
    int rc = buf_printf(out, "%s %s HTTP/1.1\r\n", head->method, head->target);
    if (rc == 0) rc = http1__put_field(out, bytes_str("Host"), bytes_str(head->host));
    for (size_t i = 0; i < head->field_count && rc == 0; i++) {
        rc = http1__put_field(out, head->fields[i].name, head->fields[i].value);
    }
    if (rc == 0) rc = put_framing(out, head);
    if (rc < 0) out->len = before;
    return rc;
}

struct bytes http1_chunk_head(size_t len, char out[HTTP1_CHUNK_HEAD_BYTES_MAX])
{
    return bytes_of(out, (size_t)snprintf(out, HTTP1_CHUNK_HEAD_BYTES_MAX, "%zx\r\n", len));
}

/* --- reading ---------------------------------------------------------------------------------- */

struct http1_reader {
    const struct alloc *alloc;
    struct http1__parser parser;
    int failed; /* 0 or the final error */
    enum http1_read event;
    struct bytes piece;
    bool in_value;   /* the parser gave part of a header's value last */
    bool in_body;    /* trailers are dropped */
    struct buf text; /* names and values, one after the other */
    /* Until the headers are complete, only the lengths are set, because `text` may move. */
    struct http1_field fields[HTTP1_RESPONSE_FIELDS_MAX];
    struct http1_response_head head;
};

static enum http1__next fail(struct http1_reader *r, int rc)
{
    r->failed = rc;
    return HTTP1__STOP;
}

static enum http1__next report(struct http1_reader *r, enum http1_read event)
{
    if (r->parser.status / 100 == 1) return HTTP1__GO_ON;
    r->event = event;
    return HTTP1__PAUSE;
}

static void on_begin(void *arg)
{
    struct http1_reader *r = arg;
    buf_reset(&r->text);
    r->head = (struct http1_response_head){.fields = r->fields};
    r->in_value = true;
    r->in_body = false;
}

static enum http1__next put_text(struct http1_reader *r, struct bytes part)
{
    int rc = buf_put_bytes(&r->text, part);
    return rc < 0 ? fail(r, rc) : HTTP1__GO_ON;
}

static enum http1__next on_name(void *arg, struct bytes part)
{
    struct http1_reader *r = arg;
    if (r->in_body) return HTTP1__GO_ON;
    if (r->in_value) {
        if (r->head.field_count == HTTP1_RESPONSE_FIELDS_MAX) return fail(r, E_TOOBIG);
        r->fields[r->head.field_count++] = (struct http1_field){0};
        r->in_value = false;
    }
    r->fields[r->head.field_count - 1].name.len += part.len;
    return put_text(r, part);
}

static enum http1__next on_value(void *arg, struct bytes part)
{
    struct http1_reader *r = arg;
    if (r->in_body) return HTTP1__GO_ON;
    ASSERT(r->head.field_count > 0);
    r->in_value = true;
    r->fields[r->head.field_count - 1].value.len += part.len;
    return put_text(r, part);
}

static enum http1__next on_head(void *arg)
{
    struct http1_reader *r = arg;
    if (r->parser.major != 1 || r->parser.status < 100 || r->parser.status == 101) {
        return fail(r, E_PROTO);
    }
    const uint8_t *at = r->text.data;
    for (size_t i = 0; i < r->head.field_count; i++) {
        struct http1_field *f = &r->fields[i];
        f->name.data = at;
        f->value.data = at + f->name.len;
        at += f->name.len + f->value.len;
    }
    r->in_body = true;
    r->head.status = (int)r->parser.status;
    r->head.keep_alive = r->parser.keep_alive;
    return report(r, HTTP1_READ_HEAD);
}

static enum http1__next on_body(void *arg, struct bytes part)
{
    struct http1_reader *r = arg;
    r->piece = part;
    return report(r, HTTP1_READ_PIECE);
}

static enum http1__next on_end(void *arg)
{
    return report(arg, HTTP1_READ_END);
}

static const struct http1__parser_handler HANDLER = {
    .responses = true,
    .on_begin = on_begin,
    .on_name = on_name,
    .on_value = on_value,
    .on_head = on_head,
    .on_body = on_body,
    .on_end = on_end,
};

struct http1_reader *http1_reader_new(const struct alloc *alloc)
{
    struct http1_reader *r = alloc_zero(alloc, sizeof *r);
    if (r == NULL) return NULL;
    r->alloc = alloc;
    buf_init(&r->text, alloc, HTTP1_RESPONSE_HEAD_BYTES_MAX);
    http1__parser_init(&r->parser, &HANDLER, r);
    return r;
}

void http1_reader_free(struct http1_reader *r)
{
    if (r == NULL) return;
    buf_deinit(&r->text);
    alloc_free(r->alloc, r, sizeof *r);
}

int http1_reader_next(struct http1_reader *r, struct bytes *input, struct bytes *piece)
{
    if (r->failed < 0) return r->failed;
    if (input->len == 0) return HTTP1_READ_MORE;
    size_t n = 0;
    r->event = HTTP1_READ_MORE;
    const int rc = http1__parser_run(&r->parser, *input, &n);
    if (r->failed == 0) r->failed = rc;
    if (r->failed < 0) return r->failed;
    *input = bytes_of(input->data + n, input->len - n);
    if (r->event == HTTP1_READ_PIECE) *piece = r->piece;
    return (int)r->event;
}

bool http1_reader_eof(struct http1_reader *r)
{
    if (r->failed < 0) return false;
    r->event = HTTP1_READ_MORE;
    http1__parser_eof(&r->parser);
    return r->event == HTTP1_READ_END;
}

const struct http1_response_head *http1_reader_head(const struct http1_reader *r)
{
    return &r->head;
}

struct bytes http1_fields_get(const struct http1_field *fields, size_t count, const char *name)
{
    size_t len = strlen(name);
    for (size_t i = 0; i < count; i++) {
        struct bytes found = fields[i].name;
        if (found.len == len && strncasecmp((const char *)found.data, name, len) == 0) {
            return fields[i].value;
        }
    }
    return BYTES_EMPTY;
}
