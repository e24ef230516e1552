/* The client's side. Each callback of http-parser records its event and pauses the parser, which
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
    http_parser parser;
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

static int fail(struct http1_reader *r, int rc)
{
    r->failed = rc;
    return -1;
}

static int report(http_parser *p, enum http1_read event)
{
    struct http1_reader *r = p->data;
    if (p->status_code / 100 == 1) return 0;
    r->event = event;
    http_parser_pause(p, 1);
    return 0;
}

static int on_message_begin(http_parser *p)
{
    struct http1_reader *r = p->data;
    buf_reset(&r->text);
    r->head = (struct http1_response_head){.fields = r->fields};
    r->in_value = true;
    r->in_body = false;
    return 0;
}

static int put_text(struct http1_reader *r, const char *at, size_t len)
{
    int rc = buf_put(&r->text, at, len);
    return rc < 0 ? fail(r, rc) : 0;
}

static int on_header_field(http_parser *p, const char *at, size_t len)
{
    struct http1_reader *r = p->data;
    if (r->in_body) return 0;
    if (r->in_value) {
        if (r->head.field_count == HTTP1_RESPONSE_FIELDS_MAX) return fail(r, E_TOOBIG);
        r->fields[r->head.field_count++] = (struct http1_field){0};
        r->in_value = false;
    }
    r->fields[r->head.field_count - 1].name.len += len;
    return put_text(r, at, len);
}

static int on_header_value(http_parser *p, const char *at, size_t len)
{
    struct http1_reader *r = p->data;
    if (r->in_body) return 0;
    ASSERT(r->head.field_count > 0);
    r->in_value = true;
    r->fields[r->head.field_count - 1].value.len += len;
    return put_text(r, at, len);
}

static int on_headers_complete(http_parser *p)
{
    struct http1_reader *r = p->data;
    if (p->http_major != 1 || p->status_code < 100 || p->status_code == 101) {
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
    r->head.status = (int)p->status_code;
    r->head.keep_alive = http_should_keep_alive(p) != 0;
    p->upgrade = 0;
    return report(p, HTTP1_READ_HEAD);
}

static int on_body(http_parser *p, const char *at, size_t len)
{
    struct http1_reader *r = p->data;
    r->piece = bytes_of(at, len);
    return report(p, HTTP1_READ_PIECE);
}

static int on_message_complete(http_parser *p)
{
    return report(p, HTTP1_READ_END);
}

static const http_parser_settings SETTINGS = {
    .on_message_begin = on_message_begin,
    .on_header_field = on_header_field,
    .on_header_value = on_header_value,
    .on_headers_complete = on_headers_complete,
    .on_body = on_body,
    .on_message_complete = on_message_complete,
};

struct http1_reader *http1_reader_new(const struct alloc *alloc)
{
    struct http1_reader *r = alloc_zero(alloc, sizeof *r);
    if (r == NULL) return NULL;
    r->alloc = alloc;
    buf_init(&r->text, alloc, HTTP1_RESPONSE_HEAD_BYTES_MAX);
    http_parser_init(&r->parser, HTTP_RESPONSE);
    r->parser.data = r;
    return r;
}

void http1_reader_free(struct http1_reader *r)
{
    if (r == NULL) return;
    buf_deinit(&r->text);
    alloc_free(r->alloc, r, sizeof *r);
}

/* Runs the parser; empty input means the end of the connection. */
static size_t parse(struct http1_reader *r, struct bytes input)
{
    r->event = HTTP1_READ_MORE;
    size_t n = http_parser_execute(&r->parser, &SETTINGS, (const char *)input.data, input.len);
    enum http_errno rc = HTTP_PARSER_ERRNO(&r->parser);
    if (rc == HPE_PAUSED) {
        http_parser_pause(&r->parser, 0);
    } else if (r->failed == 0 && rc != HPE_OK) {
        r->failed = rc == HPE_HEADER_OVERFLOW ? E_TOOBIG : E_PROTO;
    }
    return n;
}

int http1_reader_next(struct http1_reader *r, struct bytes *input, struct bytes *piece)
{
    if (r->failed < 0) return r->failed;
    if (input->len == 0) return HTTP1_READ_MORE;
    size_t n = parse(r, *input);
    if (r->failed == 0 && r->event == HTTP1_READ_MORE && n < input->len) r->failed = E_PROTO;
    if (r->failed < 0) return r->failed;
    *input = bytes_of(input->data + n, input->len - n);
    if (r->event == HTTP1_READ_PIECE) *piece = r->piece;
    return (int)r->event;
}

bool http1_reader_eof(struct http1_reader *r)
{
    if (r->failed < 0) return false;
    (void)parse(r, BYTES_EMPTY);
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
