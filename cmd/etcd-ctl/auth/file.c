/* The parser of `auth apply`. It is strict: a misspelt member would silently revoke rights. Error
 * messages name members but never quote values, which may be passwords. */
#include "auth.h"

#include "base/json.h"
#include "base/text.h"
#include "pb/wire.h"

enum { TEXT_BYTES_MAX = 64 * 1024 * 1024 };

struct parser {
    struct json_reader r;
    const struct alloc *alloc;
    struct errmsg *em;
    const char *member; /* the name that was read last */
};

static int wrong_member(struct parser *p, const char *why)
{
    return CLI_INVALID(p->em, "\"%.40s\" %s", p->member, why);
}

static int next(struct parser *p, struct json_token *t)
{
    return json_next(&p->r, t) < 0 ? CLI_INVALID(p->em, "invalid JSON") : 0;
}

/* Resolves a string; a NUL follows the result. */
static int text_of(struct parser *p, const struct json_token *t, struct bytes *out)
{
    struct buf text;
    buf_init(&text, p->alloc, TEXT_BYTES_MAX);
    int rc = json_unquote(t->text, &text);
    if (rc == 0) rc = buf_put_u8(&text, 0);
    if (rc == 0) *out = bytes_of(text.data, text.len - 1);
    return rc;
}

static int name_of(struct parser *p, const struct json_token *t, const char **out)
{
    struct bytes text = BYTES_EMPTY;
    if (t->kind != JSON_STRING) return wrong_member(p, "needs a string");
    int rc = text_of(p, t, &text);
    if (rc < 0) return rc;
    *out = cli_text(text);
    return text.len > 0 && strlen(*out) == text.len ? 0 : wrong_member(p, "is empty or has a NUL");
}

/* Reads the next member's name and first token. Returns 1, or 0 at the end of the object. */
static int next_member(struct parser *p, struct json_token *value)
{
    struct bytes name = BYTES_EMPTY;
    int rc = next(p, value);
    if (rc < 0 || value->kind == JSON_OBJECT_END) return rc;
    rc = text_of(p, value, &name);
    p->member = cli_text(name);
    if (rc == 0) rc = next(p, value);
    return rc < 0 ? rc : 1;
}

static bool is(const struct parser *p, const char *name)
{
    return strcmp(p->member, name) == 0;
}

/* ---- permissions ---- */

static int decode_base64(struct parser *p, struct bytes *text)
{
    struct buf raw;
    buf_init(&raw, p->alloc, TEXT_BYTES_MAX);
    if (text_get_base64(&raw, *text) < 0) return wrong_member(p, "is not base64");
    *text = buf_bytes(&raw);
    return 0;
}

static int permission_member(struct parser *p, const struct json_token *t,
                             struct auth_permission *out)
{
    struct bytes text = BYTES_EMPTY;
    int rc = t->kind == JSON_STRING ? text_of(p, t, &text) : wrong_member(p, "needs a string");
    if (rc == 0 && (is(p, "key_b64") || is(p, "range_end_b64"))) rc = decode_base64(p, &text);
    if (rc < 0) return rc;
    if (is(p, "type")) {
        out->type = auth_permission_type(text);
    } else if (is(p, "key") || is(p, "key_b64")) {
        out->key = text;
    } else if (is(p, "range_end") || is(p, "range_end_b64")) {
        out->range_end = text;
    } else {
        return wrong_member(p, "is unknown; a permission has type, key and range_end");
    }
    return 0;
}

static int permission(struct parser *p, const struct json_token *first, struct buf *out)
{
    struct auth_permission q = {.type = -1};
    struct json_token t;
    int rc = first->kind == JSON_OBJECT ? 0 : CLI_INVALID(p->em, "a permission must be an object");
    while (rc == 0 && (rc = next_member(p, &t)) == 1) {
        rc = permission_member(p, &t, &q);
    }
    if (rc < 0) return rc;
    if (q.type < 0)
        return CLI_INVALID(p->em, "a permission needs the type read, write or readwrite");
    if (q.key.len == 0)
        return CLI_INVALID(p->em, "a permission needs a key; the least key is \"\\u0000\"");
    bool bounded = q.range_end.len > 0 && !bytes_eq(q.range_end, bytes_of("", 1));
    if (bounded && bytes_cmp(q.key, q.range_end) >= 0) {
        return CLI_INVALID(p->em, "a permission's range_end must be greater than its key");
    }
    return buf_put(out, &q, sizeof q);
}

/* ---- lines ---- */

static int role_name(struct parser *p, const struct json_token *t, struct buf *out)
{
    const char *name = NULL;
    int rc = name_of(p, t, &name);
    return rc < 0 ? rc : buf_put(out, (const void *)&name, sizeof name);
}

static int array(struct parser *p, const struct json_token *first, struct buf *out,
                 int (*element)(struct parser *p, const struct json_token *t, struct buf *out))
{
    struct json_token t;
    int rc = first->kind == JSON_ARRAY ? 0 : wrong_member(p, "needs an array");
    buf_init(out, p->alloc, TEXT_BYTES_MAX);
    while (rc == 0 && (rc = next(p, &t)) == 0 && t.kind != JSON_ARRAY_END) {
        rc = element(p, &t, out);
    }
    return rc;
}

static int line_member(struct parser *p, const struct json_token *t, struct auth_line *l)
{
    if (is(p, "role")) return name_of(p, t, &l->role);
    if (is(p, "user")) return name_of(p, t, &l->user);
    if (is(p, "password")) return name_of(p, t, &l->password);
    if (is(p, "password_hash")) return name_of(p, t, &l->password_hash);
    if (is(p, "permissions")) return array(p, t, &l->permissions, permission);
    if (is(p, "roles")) return array(p, t, &l->roles, role_name);
    if (!is(p, "no_password")) return wrong_member(p, "is unknown; see auth apply --help");
    l->no_password = t->truth;
    return t->kind == JSON_BOOL ? 0 : wrong_member(p, "needs true or false");
}

/* An array that was given has an allocator. */
static int check_line(struct parser *p, const struct auth_line *l)
{
    int secrets = (l->password != NULL) + (l->password_hash != NULL) + l->no_password;
    bool of_role = l->role != NULL || l->permissions.alloc != NULL;
    bool of_user = l->user != NULL || l->roles.alloc != NULL || secrets > 0;
    bool whole = (l->role != NULL && l->permissions.alloc != NULL) ||
                 (l->user != NULL && l->roles.alloc != NULL);
    if (of_role == of_user || !whole) {
        return CLI_INVALID(p->em, "a line needs either role and permissions, or user and roles");
    }
    return secrets > 1
               ? CLI_INVALID(p->em, "give only one of password, password_hash and no_password")
               : 0;
}

static bool same_name(const char *a, const char *b)
{
    return a != NULL && b != NULL && strcmp(a, b) == 0;
}

static int parse_line(struct parser *p, struct bytes text, size_t number, struct buf *lines)
{
    struct auth_line l = {.number = number};
    struct json_token t;
    if (!pb_utf8_valid(text)) return CLI_INVALID(p->em, "invalid UTF-8");
    json_init(&p->r, text);
    int rc = next(p, &t);
    if (rc == 0 && t.kind != JSON_OBJECT) rc = CLI_INVALID(p->em, "not a JSON object");
    while (rc == 0 && (rc = next_member(p, &t)) == 1) {
        rc = line_member(p, &t, &l);
    }
    if (rc == 0) rc = next(p, &t);
    if (rc == 0) rc = check_line(p, &l);
    const struct auth_line *before = (const void *)lines->data;
    for (size_t i = 0; rc == 0 && i < lines->len / sizeof l; i++) {
        if (!same_name(before[i].role, l.role) && !same_name(before[i].user, l.user)) continue;
        errmsg_set(p->em, "the name is already on line %zu", before[i].number);
        rc = E_INVAL;
    }
    return rc < 0 ? rc : buf_put(lines, &l, sizeof l);
}

int auth_file_parse(struct bytes text, struct buf *lines, struct errmsg *em)
{
    struct parser p = {.alloc = lines->alloc, .em = em};
    const struct bytes byte_order_mark = bytes_str("\xef\xbb\xbf");
    size_t at = text.len >= 3 && bytes_eq(bytes_of(text.data, 3), byte_order_mark) ? 3 : 0;
    for (size_t number = 1; at < text.len; number++) {
        const uint8_t *end = memchr(text.data + at, '\n', text.len - at);
        size_t len = end == NULL ? text.len - at : (size_t)(end - text.data) - at;
        struct bytes line = ctl_trim(bytes_of(text.data + at, len));
        int rc = line.len == 0 ? 0 : parse_line(&p, line, number, lines);
        if (rc < 0) {
            if (rc != E_INVAL) errmsg_set(em, "%s", err_text(rc));
            errmsg_prefix(em, "line %zu", number);
            return CLI_BAD_INPUT;
        }
        at += len + 1;
    }
    return CLI_OK;
}
