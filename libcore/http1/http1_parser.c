/* Gives llhttp and http-parser one behaviour; see parser_int.h. */
#include "base/assert.h"
#include "base/err.h"
#include "http1/parser_int.h"

/* Each library has these. They translate a handler's result, and record the head. */
static int result(struct http1__parser *p, enum http1__next next);
static void note_head(struct http1__parser *p);
/* As http1__parser_run(), without check_framing(). */
static int execute(struct http1__parser *p, struct bytes input, size_t *used);

/* --- line ends -------------------------------------------------------------------------------- */

/* As in Go, a line of the head may end without a carriage return, and that of a chunk may not. The
 * head's last line feed is read again with the chunks. */
static bool may_follow(const struct http1__parser *p, uint8_t byte)
{
    if (p->last == '\r') return byte == '\n';
    if (p->last == 0 && p->in_chunks) return byte == '\r';
    if (byte == '\n') return !p->in_chunks || p->last == '\n';
    return (byte >= ' ' && byte != 0x7f) || byte == '\t' || byte == '\r';
}

/* Checks the bytes up to `end`, which are no part of a body. http-parser skips the bytes where it
 * expects a line's end, so an intermediary could see other requests than we do. */
static void check_framing(struct http1__parser *p, const uint8_t *end)
{
    for (; p->unchecked < end; p->unchecked++) {
        p->malformed |= !may_follow(p, *p->unchecked);
        p->last = *p->unchecked;
    }
}

int http1__parser_run(struct http1__parser *p, struct bytes input, size_t *used)
{
    ASSERT(input.len > 0 && input.len >= p->checked_ahead);
    p->unchecked = input.data + p->checked_ahead;
    const int rc = execute(p, input, used);
    if (rc < 0) return rc;
    check_framing(p, input.data + *used);
    p->checked_ahead = (size_t)(p->unchecked - (input.data + *used));
    p->in_chunks = p->chunked;
    return p->malformed ? E_PROTO : 0;
}

/* --- the callbacks of both libraries ---------------------------------------------------------- */

static int on_message_begin(http1__library *library)
{
    struct http1__parser *p = library->data;
    p->chunked = p->in_chunks = false;
    p->handler->on_begin(p->arg);
    return 0;
}

static int on_url(http1__library *library, const char *at, size_t len)
{
    struct http1__parser *p = library->data;
    return result(p, p->handler->on_target(p->arg, bytes_of(at, len)));
}

static int on_header_field(http1__library *library, const char *at, size_t len)
{
    struct http1__parser *p = library->data;
    return result(p, p->handler->on_name(p->arg, bytes_of(at, len)));
}

static int on_header_value(http1__library *library, const char *at, size_t len)
{
    struct http1__parser *p = library->data;
    return result(p, p->handler->on_value(p->arg, bytes_of(at, len)));
}

static int on_headers_complete(http1__library *library)
{
    struct http1__parser *p = library->data;
    p->status = library->status_code;
    p->major = library->http_major;
    p->minor = library->http_minor;
    p->chunked = (library->flags & F_CHUNKED) != 0;
    library->upgrade = 0;
    note_head(p);
    return result(p, p->handler->on_head(p->arg));
}

static int on_body(http1__library *library, const char *at, size_t len)
{
    struct http1__parser *p = library->data;
    check_framing(p, (const uint8_t *)at);
    p->unchecked = (const uint8_t *)at + len;
    p->last = 0;
    return result(p, p->handler->on_body(p->arg, bytes_of(at, len)));
}

static int on_message_complete(http1__library *library)
{
    struct http1__parser *p = library->data;
    return result(p, p->handler->on_end(p->arg));
}

#ifdef HTTP1_LLHTTP

/* --- llhttp ----------------------------------------------------------------------------------- */

enum { FRAMING_BYTES_MAX = 80 * 1024 }; /* http-parser's limit; llhttp has none */

static int result(struct http1__parser *p, enum http1__next next)
{
    return next == HTTP1__GO_ON ? 0 : next == HTTP1__PAUSE ? HPE_PAUSED : -1;
}

static void await_message(struct http1__parser *p)
{
    llhttp_set_lenient_optional_cr_before_lf(&p->library, 1);
    p->in_request_line = p->before_version = !p->handler->responses;
    p->may_end = false;
}

static void note_head(struct http1__parser *p)
{
    llhttp_t *library = &p->library;
    const bool has_length = (library->flags & F_CONTENT_LENGTH) != 0;
    p->method = llhttp_method_name(library->method);
    p->content_length = has_length ? library->content_length : HTTP1_NO_LENGTH;
    p->keep_alive = llhttp_should_keep_alive(library) != 0;
    p->progressed = p->may_end = true;
    p->malformed |= has_length && p->content_length == HTTP1_NO_LENGTH;
    llhttp_set_lenient_optional_cr_before_lf(library, 0);
    llhttp_set_lenient_headers(library, 0);
}

static int on_url_part(llhttp_t *library, const char *at, size_t len)
{
    const struct http1__parser *p = library->data;
    return on_url(library, p->replaced != NULL ? (const char *)p->replaced : at, len);
}

static int on_url_complete(llhttp_t *library)
{
    struct http1__parser *p = library->data;
    p->before_version = false;
    return 0;
}

/* Go accepts a request's folded values, but no space before its first header. This also ends
 * llhttp's search for control characters, which check_framing() makes up for. */
static int on_name_complete(llhttp_t *library)
{
    const struct http1__parser *p = library->data;
    llhttp_set_lenient_headers(library, !p->handler->responses && !p->chunked);
    return 0;
}

static int on_body_part(llhttp_t *library, const char *at, size_t len)
{
    struct http1__parser *p = library->data;
    if (len == 0) return 0;
    p->progressed = true;
    p->may_end = p->content_length != HTTP1_NO_LENGTH && library->content_length == 0;
    return on_body(library, at, len);
}

static int on_end(llhttp_t *library)
{
    struct http1__parser *p = library->data;
    p->progressed = true;
    await_message(p);
    return on_message_complete(library);
}

void http1__parser_init(struct http1__parser *p, const struct http1__parser_handler *handler,
                        void *arg)
{
    static const llhttp_settings_t SETTINGS = {
        .on_message_begin = on_message_begin,
        .on_url = on_url_part,
        .on_url_complete = on_url_complete,
        .on_header_field = on_header_field,
        .on_header_field_complete = on_name_complete,
        .on_header_value = on_header_value,
        .on_headers_complete = on_headers_complete,
        .on_body = on_body_part,
        .on_message_complete = on_end,
    };
    *p = (struct http1__parser){.handler = handler, .arg = arg};
    llhttp_init(&p->library, handler->responses ? HTTP_RESPONSE : HTTP_REQUEST, &SETTINGS);
    p->library.data = p;
    llhttp_set_lenient_spaces_after_chunk_size(&p->library, 1);
    /* The server's handler refuses these itself, with a status that names the cause. */
    llhttp_set_lenient_version(&p->library, 1);
    llhttp_set_lenient_transfer_encoding(&p->library, !handler->responses);
    await_message(p);
}

/* Returns what the library is given of `input`. Go accepts bytes beyond ASCII in a target, as curl
 * sends them, and llhttp does not. So each of them is a run of its own, as a letter. llhttp also
 * takes a line feed that ends the request line for its carriage return, and waits for another. */
static struct bytes next_run(struct http1__parser *p, struct bytes input)
{
    p->replaced = NULL;
    for (size_t i = 0; p->in_request_line && i < input.len; i++) {
        if (input.data[i] != '\n' && (input.data[i] < 0x80 || !p->before_version)) continue;
        if (i > 0) return bytes_of(input.data, i);
        if (input.data[0] == '\n') {
            p->in_request_line = p->before_version;
            if (p->last != '\r') (void)llhttp_execute(&p->library, "\r", 1); /* an error stays */
            return bytes_of(input.data, 1);
        }
        p->replaced = input.data;
        return bytes_str("x");
    }
    return input;
}

static int execute(struct http1__parser *p, struct bytes input, size_t *used)
{
    const size_t skipped = p->skips;
    const struct bytes run = next_run(p, bytes_of(input.data + skipped, input.len - skipped));
    p->progressed = p->skips = false;
    const llhttp_errno_t rc = llhttp_execute(&p->library, (const char *)run.data, run.len);
    *used = skipped + run.len;
    if (rc == HPE_PAUSED) {
        const size_t read = (size_t)(llhttp_get_error_pos(&p->library) - (const char *)run.data);
        p->skips = p->may_end && read > 0;
        *used = skipped + read - p->skips;
        llhttp_resume(&p->library);
    } else if (rc != HPE_OK) {
        return E_PROTO;
    }
    p->framing_bytes = p->progressed ? 0 : p->framing_bytes + run.len;
    return p->framing_bytes > FRAMING_BYTES_MAX ? E_TOOBIG : 0;
}

void http1__parser_eof(struct http1__parser *p)
{
    (void)llhttp_finish(&p->library);
}

#else

/* --- http-parser ------------------------------------------------------------------------------ */

static const http_parser_settings SETTINGS = {
    .on_message_begin = on_message_begin,
    .on_url = on_url,
    .on_header_field = on_header_field,
    .on_header_value = on_header_value,
    .on_headers_complete = on_headers_complete,
    .on_body = on_body,
    .on_message_complete = on_message_complete,
};

static int result(struct http1__parser *p, enum http1__next next)
{
    if (next == HTTP1__PAUSE) http_parser_pause(&p->library, 1);
    return next == HTTP1__STOP ? -1 : 0; /* 1 would mean "without a body" after a head */
}

static void note_head(struct http1__parser *p)
{
    p->method = http_method_str((enum http_method)p->library.method);
    p->content_length = p->library.content_length;
    p->keep_alive = http_should_keep_alive(&p->library) != 0;
}

void http1__parser_init(struct http1__parser *p, const struct http1__parser_handler *handler,
                        void *arg)
{
    *p = (struct http1__parser){.handler = handler, .arg = arg};
    http_parser_init(&p->library, handler->responses ? HTTP_RESPONSE : HTTP_REQUEST);
    p->library.data = p;
}

static int execute(struct http1__parser *p, struct bytes input, size_t *used)
{
    *used = http_parser_execute(&p->library, &SETTINGS, (const char *)input.data, input.len);
    const enum http_errno rc = HTTP_PARSER_ERRNO(&p->library);
    if (rc == HPE_PAUSED) {
        http_parser_pause(&p->library, 0);
        return 0;
    }
    if (rc == HPE_HEADER_OVERFLOW) return E_TOOBIG;
    return rc == HPE_OK && *used == input.len ? 0 : E_PROTO;
}

void http1__parser_eof(struct http1__parser *p)
{
    (void)http_parser_execute(&p->library, &SETTINGS, NULL, 0);
}

#endif
