/* The path and form parser; see request.h. Error texts are those of Go's net/url. */
#include "v2/request.h"

#include <strings.h>

#include "base/err.h"
#include "base/text.h"
#include "base/url.h"

enum { CAUSE_BYTES_MAX = 128 };

enum name {
    VALUE,
    TTL,
    DIR,
    PREV_VALUE,
    PREV_INDEX,
    PREV_EXIST,
    REFRESH,
    NO_VALUE_ON_SUCCESS,
    RECURSIVE,
    SORTED,
    QUORUM,
    WAIT,
    WAIT_INDEX,
    STREAM,
    NAME_COUNT
};

#define NAME(text) text, "invalid value for \"" text "\""
static const struct {
    const char *text;
    const char *invalid;
} NAMES[NAME_COUNT] = {[VALUE] = {NAME("value")},
                       [TTL] = {NAME("ttl")},
                       [DIR] = {NAME("dir")},
                       [PREV_VALUE] = {NAME("prevValue")},
                       [PREV_INDEX] = {NAME("prevIndex")},
                       [PREV_EXIST] = {"prevExist", "invalid value for prevExist"},
                       [REFRESH] = {"refresh", "invalid value for refresh"},
                       [NO_VALUE_ON_SUCCESS] = {NAME("noValueOnSuccess")},
                       [RECURSIVE] = {NAME("recursive")},
                       [SORTED] = {NAME("sorted")},
                       [QUORUM] = {NAME("quorum")},
                       [WAIT] = {NAME("wait")},
                       [WAIT_INDEX] = {NAME("waitIndex")},
                       [STREAM] = {NAME("stream")}};

struct parser {
    struct arena *arena;
    struct bytes values[NAME_COUNT]; /* the data is NULL for a name that was not given */
    struct v2_error error;           /* the first */
};

static void refuse(struct parser *p, enum v2_code code, const char *cause)
{
    if (p->error.code == V2_OK) p->error = (struct v2_error){code, bytes_str(cause)};
}

/* Removes the text up to the first `separator`, and the separator, from `*rest`; returns it. */
static struct bytes cut(struct bytes *rest, uint8_t separator)
{
    if (rest->len == 0) return BYTES_EMPTY;
    const uint8_t *at = memchr(rest->data, separator, rest->len);
    const struct bytes part = bytes_of(rest->data, at ? (size_t)(at - rest->data) : rest->len);
    size_t used = at ? part.len + 1 : part.len;
    *rest = bytes_of(rest->data + used, rest->len - used);
    return part;
}

bool v2_media_type_is(struct bytes header, const char *type)
{
    struct bytes name = text_trim(cut(&header, ';'));
    return name.len == strlen(type) && strncasecmp((const char *)name.data, type, name.len) == 0;
}

/* --- percent-encoding ------------------------------------------------------------------------- */

static void refuse_escape(struct parser *p, struct bytes rest)
{
    const struct alloc alloc = arena_alloc(p->arena);
    struct buf cause;
    buf_init(&cause, &alloc, CAUSE_BYTES_MAX);
    int rc = buf_put_str(&cause, "invalid URL escape ");
    if (rc == 0) rc = text_put_quoted(&cause, bytes_of(rest.data, rest.len < 3 ? rest.len : 3));
    if (rc == 0) rc = buf_put_u8(&cause, 0);
    refuse(p, V2_INVALID_FORM, rc == 0 ? (const char *)cause.data : "invalid URL escape");
}

/* Decodes `text` into `out`, which has as many bytes. `plus` is the byte that '+' stands for. */
static struct bytes unescape(struct parser *p, struct bytes text, uint8_t plus, uint8_t *out)
{
    size_t len = 0;
    if (text.len > 0 && memchr(text.data, '%', text.len) == NULL &&
        memchr(text.data, '+', text.len) == NULL) {
        return bytes_of(memcpy(out, text.data, text.len), text.len);
    }
    for (size_t at = 0; at < text.len; at++) {
        uint8_t c = text.data[at] == '+' ? plus : text.data[at];
        if (c == '%') {
            const int escaped = url_escape_at(text, at);
            if (escaped < 0) {
                refuse_escape(p, bytes_of(text.data + at, text.len - at));
                break;
            }
            c = (uint8_t)escaped;
            at += 2;
        }
        out[len++] = c;
    }
    return bytes_of(out, len);
}

static uint8_t *reserve(struct parser *p, size_t bytes)
{
    uint8_t *block = arena_new(p->arena, bytes + 1);
    if (block == NULL) refuse(p, V2_INTERNAL, err_text(E_NOMEM));
    return block;
}

/* --- the path --------------------------------------------------------------------------------- */

/* Drops empty names and ".", and lets ".." remove the name before it. */
static struct bytes parse_path(struct parser *p, struct bytes text)
{
    uint8_t *out = reserve(p, text.len);
    if (out == NULL) return BYTES_EMPTY;
    size_t len = 0;
    for (struct bytes rest = unescape(p, text, '+', out + 1); rest.len > 0;) {
        struct bytes name = cut(&rest, '/');
        if (bytes_eq(name, bytes_str(".."))) {
            while (len > 0 && out[--len] != '/') {}
        } else if (name.len > 0 && !bytes_eq(name, bytes_str("."))) {
            out[len++] = '/';
            memmove(out + len, name.data, name.len);
            len += name.len;
        }
    }
    return bytes_of(out, len);
}

static void check_path(struct parser *p, const struct v2_request *q)
{
    _Static_assert(V2_DEPTH_MAX == 64 && V2_PATH_BYTES_MAX == 4096, "the messages name them");
    size_t added = q->method == V2_METHOD_POST;
    if (v2_path_depth(q->path) + added > V2_DEPTH_MAX) {
        refuse(p, V2_INVALID_FIELD, "the key is nested deeper than 64 levels; use fewer levels");
    } else if (q->path.len + added * (V2_SEQUENCE_DIGITS + 1) > V2_PATH_BYTES_MAX) {
        refuse(p, V2_INVALID_FIELD, "the key is longer than 4096 bytes; use a shorter one");
    }
}

/* --- the form --------------------------------------------------------------------------------- */

/* The first value of a name counts. */
static void parse_form(struct parser *p, struct bytes form)
{
    uint8_t *out = form.len == 0 ? NULL : reserve(p, form.len);
    while (out != NULL && form.len > 0 && p->error.code == V2_OK) {
        struct bytes pair = cut(&form, '&');
        if (pair.len > 0 && memchr(pair.data, ';', pair.len) != NULL) {
            refuse(p, V2_INVALID_FORM, "invalid semicolon separator in query");
        }
        struct bytes name = unescape(p, cut(&pair, '='), ' ', out);
        struct bytes value = unescape(p, pair, ' ', out + name.len);
        out += name.len + value.len;
        for (size_t i = 0; i < NAME_COUNT; i++) {
            if (p->values[i].data == NULL && bytes_eq(name, bytes_str(NAMES[i].text))) {
                p->values[i] = value;
            }
        }
    }
}

static bool given(const struct parser *p, enum name name)
{
    return p->values[name].data != NULL;
}

static uint64_t number(struct parser *p, enum name name, enum v2_code code)
{
    uint64_t value = 0;
    if (given(p, name) && text_parse_uint(p->values[name], 10, &value, NULL) < 0) {
        refuse(p, code, NAMES[name].invalid);
    }
    return value;
}

static bool truth(struct parser *p, enum name name)
{
    bool value = false;
    if (given(p, name) && text_parse_bool(p->values[name], &value, NULL) < 0) {
        refuse(p, V2_INVALID_FIELD, NAMES[name].invalid);
    }
    return value;
}

static void read_values(struct parser *p, struct v2_request *q)
{
    q->prev_index = number(p, PREV_INDEX, V2_INDEX_NAN);
    q->wait_index = number(p, WAIT_INDEX, V2_INDEX_NAN);
    q->recursive = truth(p, RECURSIVE);
    (void)truth(p, SORTED); /* listings are always sorted */
    q->wait = truth(p, WAIT);
    q->dir = truth(p, DIR);
    q->quorum = truth(p, QUORUM);
    q->stream = truth(p, STREAM);
    if (q->wait && q->method != V2_METHOD_GET) {
        refuse(p, V2_INVALID_FIELD, "\"wait\" can only be used with GET requests");
    }
    q->prev_value = p->values[PREV_VALUE];
    if (given(p, PREV_VALUE) && q->prev_value.len == 0) {
        refuse(p, V2_PREV_VALUE_REQUIRED, "\"prevValue\" cannot be empty");
    }
    q->no_value_on_success = truth(p, NO_VALUE_ON_SUCCESS);
    q->has_ttl = p->values[TTL].len > 0;
    if (q->has_ttl) q->ttl_s = number(p, TTL, V2_TTL_NAN);
    q->has_prev_exist = given(p, PREV_EXIST);
    q->prev_exist = truth(p, PREV_EXIST);
    q->refresh = truth(p, REFRESH);
    q->value = p->values[VALUE];
    if (q->refresh && q->value.len > 0) {
        refuse(p, V2_REFRESH_VALUE, "A value was provided on a refresh");
    }
    if (q->refresh && !q->has_ttl) refuse(p, V2_REFRESH_TTL_REQUIRED, "No TTL value set");
}

struct v2_error v2_request_parse(const struct v2_input *in, struct arena *arena,
                                 struct v2_request *out)
{
    struct parser p = {.arena = arena};
    struct v2_request q = {.method = in->method, .path = parse_path(&p, in->path)};
    bool has_body = in->method == V2_METHOD_PUT || in->method == V2_METHOD_POST;
    if (has_body && v2_media_type_is(in->content_type, "application/x-www-form-urlencoded")) {
        parse_form(&p, in->body);
    }
    parse_form(&p, in->query);
    read_values(&p, &q);
    check_path(&p, &q);
    if (p.error.code == V2_OK) *out = q;
    return p.error;
}
