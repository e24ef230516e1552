/* A pair from a JSON line. */
#include "print/jsonl.h"

#include <string.h>

#include "base/err.h"
#include "base/json.h"
#include "base/text.h"
#include "pb/wire.h"

enum member { KEY, KEY_B64, VALUE, VALUE_B64, LEASE, OTHER };

static const char *const NAMES[OTHER] = {[KEY] = "key",
                                         [KEY_B64] = "key_b64",
                                         [VALUE] = "value",
                                         [VALUE_B64] = "value_b64",
                                         [LEASE] = "lease"};

static int bad(struct errmsg *em, const char *what)
{
    errmsg_set(em, "%s", what);
    return E_INVAL;
}

static enum member member_of(struct bytes name)
{
    for (int i = 0; i < OTHER; i++) {
        if (bytes_eq(name, bytes_str(NAMES[i]))) return (enum member)i;
    }
    return OTHER;
}

/* How often U+FFFD stands in `text`, as itself or (`escaped`) as an escape. */
static size_t replacements(struct bytes text, bool escaped)
{
    size_t count = 0;
    for (size_t i = 0; i + 2 < text.len; i++) {
        if (memcmp(text.data + i, "\xef\xbf\xbd", 3) == 0) count++;
        if (!escaped || text.data[i] != '\\') continue;
        if (i + 5 < text.len && text.data[i + 1] == 'u') {
            uint8_t low[4];
            for (size_t k = 0; k < 4; k++)
                low[k] = (uint8_t)(text.data[i + 2 + k] | 0x20);
            /* Digits keep their value under the bit of small letters. */
            if (memcmp(low, "fffd", 4) == 0) count++;
        }
        i++;
    }
    return count;
}

/* Resolves the escapes. The reader turns half a surrogate pair into U+FFFD, which would be another key than meant. */
static int take_text(struct bytes raw, struct buf *scratch, struct bytes *out, struct errmsg *em)
{
    size_t before = scratch->len;
    bool escapes = raw.len > 0 && memchr(raw.data, '\\', raw.len) != NULL;
    int rc = escapes ? json_unquote(raw, scratch) : buf_put_bytes(scratch, raw);
    if (rc < 0) return rc;
    *out = bytes_of(scratch->data + before, scratch->len - before);
    if (escapes && replacements(raw, true) != replacements(*out, false))
        return bad(em, "an unpaired surrogate in a string");
    return 0;
}

static int take_base64(struct bytes raw, struct buf *scratch, struct bytes *out, struct errmsg *em)
{
    size_t before = scratch->len;
    int rc = text_get_base64(scratch, raw);
    if (rc == E_INVAL) return bad(em, "bad base64");
    *out = bytes_of(scratch->data + before, scratch->len - before);
    return rc;
}

static int take_lease(struct bytes raw, int64_t *out, struct errmsg *em)
{
    uint64_t id = 0;
    struct errmsg cause;
    if (text_parse_uint(raw, 16, &id, &cause) < 0)
        return bad(em, "bad lease, expecting a hexadecimal ID");
    *out = (int64_t)id;
    return 0;
}

/* What one object holds. */
struct object {
    struct cli_jsonl *j;
    bool base64;
    struct cli_pair pair;
    unsigned seen;   /* as in note() */
    bool list;       /* "kvs" */
    bool summary;    /* "header", "revision" or "count" */
    bool unfamiliar; /* any other member */
    bool has_count;
    int64_t count;
    bool incomplete; /* the line is CLI_JSONL_INCOMPLETE */
};

/* Upstream prints a lease in decimal: as a number, or in the JSON gateway as a string. */
static int take_any_lease(struct object *o, const struct json_token *t, struct errmsg *em)
{
    if (!o->base64 && t->kind == JSON_NUMBER)
        return bad(em, "\"lease\" is a number; for the output of `get -w json` add --base64");
    if (!o->base64) return take_lease(t->text, &o->pair.lease, em);
    if (text_parse_int(t->text, 10, &o->pair.lease, NULL) == 0) return 0;
    return bad(em, "bad lease, expecting a decimal ID");
}

static int take_member(struct object *o, enum member m, const struct json_token *t,
                       struct errmsg *em)
{
    bool number = m == LEASE && t->kind == JSON_NUMBER;
    if (t->kind != JSON_STRING && !number) {
        errmsg_set(em, "\"%s\" is not a string", NAMES[m]);
        return E_INVAL;
    }
    if (m == LEASE) return take_any_lease(o, t, em);
    struct bytes *to = m == KEY || m == KEY_B64 ? &o->pair.key : &o->pair.value;
    int rc = 0;
    struct bytes text = t->text;
    bool decode = o->base64 || m == KEY_B64 || m == VALUE_B64;
    /* Some encoders write the slashes of base64 as \/. */
    if (!decode || memchr(text.data, '\\', text.len) != NULL)
        rc = take_text(text, &o->j->scratch, &text, em);
    *to = text;
    return rc == 0 && decode ? take_base64(text, &o->j->scratch, to, em) : rc;
}

/* `seen`: bits of the members that were there; a name in plain and in base64 is one member. */
static int note(unsigned *seen, enum member m, struct errmsg *em)
{
    unsigned bit = m == LEASE ? 4 : m == KEY || m == KEY_B64 ? 1 : 2;
    if ((*seen & bit) != 0) {
        errmsg_set(em, "\"%s\" is given twice", NAMES[m]);
        return E_INVAL;
    }
    *seen |= bit;
    return 0;
}

static bool named(const struct json_token *name, const char *text)
{
    return bytes_eq(name->text, bytes_str(text));
}

/* Skips an array of pairs, noting whether any has a value. */
static int scan_list(struct cli_jsonl *j, struct json_reader *r)
{
    struct json_token t;
    unsigned depth = r->depth;
    int rc = 0;
    j->list = *r;
    j->list_has_values = false;
    while (rc == 0 && r->depth >= depth) {
        rc = json_next(r, &t);
        if (rc == 0 && t.kind == JSON_KEY && named(&t, "value")) j->list_has_values = true;
    }
    return rc;
}

/* The JSON gateway prints numbers as strings. Anything else is skipped, as other members are. */
static bool take_number(const struct json_token *t, int64_t *out)
{
    if (t->kind != JSON_NUMBER && t->kind != JSON_STRING) return false;
    return t->text.len > 0 && t->text.data[0] != '-' && text_parse_int(t->text, 10, out, NULL) == 0;
}

static int take_other(struct object *o, struct json_reader *r, const struct json_token *name,
                      const struct json_token *value)
{
    bool top = r->depth == 2 && value->kind == JSON_ARRAY;
    if (top && (named(name, "kvs") || named(name, "prev_kvs"))) {
        o->list = true;
        return scan_list(o->j, r);
    }
    if (named(name, "create_revision")) o->j->value_is_last = (o->seen & 3) == 1;
    if (named(name, "create_revision")) (void)take_number(value, &o->pair.create_revision);
    if (named(name, "version")) (void)take_number(value, &o->pair.version);
    if (named(name, "flags")) o->j->has_flags = true;
    if (named(name, "incomplete")) o->incomplete = true;
    if (named(name, "count")) o->has_count = take_number(value, &o->count);
    if (named(name, "mod_revision"))
        o->pair.has_mod_revision = take_number(value, &o->pair.mod_revision);
    bool summary = named(name, "header") || named(name, "revision") || named(name, "count");
    o->summary |= summary;
    o->unfamiliar |= !summary;
    return json_skip(r, value);
}

/* Takes the members up to the object's end. */
static int take_members(struct object *o, struct json_reader *r, struct errmsg *em)
{
    struct json_token name;
    struct json_token value;
    buf_reset(&o->j->scratch);
    o->j->value_is_last = o->j->has_flags = false;
    int rc = json_next(r, &name);
    while (rc == 0 && name.kind == JSON_KEY) {
        enum member m = member_of(name.text);
        rc = json_next(r, &value);
        if (rc == 0 && m == OTHER) {
            rc = take_other(o, r, &name, &value);
        } else if (rc == 0) {
            rc = note(&o->seen, m, em);
            if (rc == 0) rc = take_member(o, m, &value, em);
        }
        if (rc == 0) rc = json_next(r, &name);
    }
    return rc;
}

static int finish_pair(const struct object *o, struct cli_pair *out, struct errmsg *em)
{
    if ((o->seen & 1) == 0) return bad(em, "no \"key\"");
    *out = o->pair;
    out->has_value = (o->seen & 2) != 0 || o->base64; /* upstream omits an empty value */
    return CLI_JSONL_PAIR;
}

static int finish_line(const struct object *o, struct cli_pair *out, struct errmsg *em)
{
    if (o->seen == 0 && o->has_count) {
        o->j->has_count = true;
        o->j->count = o->count;
    }
    if (o->seen == 0 && o->incomplete)
        return bad(em, "the export failed here, so the input is incomplete; export again");
    if (o->seen == 0 && o->list) return CLI_JSONL_LIST;
    if (o->seen == 0 && o->summary && !o->unfamiliar) return CLI_JSONL_NOTHING;
    return finish_pair(o, out, em);
}

static int syntax_error(const struct json_reader *r, struct bytes line, struct errmsg *em)
{
    bool opens = bytes_eq(text_trim(line), bytes_str("{"));
    errmsg_set(em, "invalid JSON at byte %zu%s", json_offset(r),
               opens ? "; each object must be on one line, as `jq -c` prints it" : "");
    return E_INVAL;
}

int cli_jsonl_line(struct cli_jsonl *j, struct bytes line, struct cli_pair *out, struct errmsg *em)
{
    struct json_reader r;
    struct json_token t;
    struct object o = {.j = j, .base64 = j->base64};
    if (!pb_utf8_valid(line)) return bad(em, "not UTF-8");
    buf_reset(&j->scratch);
    /* Neither escapes nor base64 grow when they are resolved, so the spans stay in place. */
    int rc = buf_reserve(&j->scratch, 2 * line.len + 1);
    if (rc < 0) return rc;
    em->text[0] = '\0';
    json_init(&r, line);
    rc = json_next(&r, &t);
    if (rc == 0 && t.kind != JSON_OBJECT) {
        return bad(em, t.kind == JSON_ARRAY
                           ? "an array; `jq -c '.[]'` prints its objects one per line; for `consul "
                             "kv export`, whose values are base64, use " CLI_JSONL_CONSUL_FILTER
                           : "not a JSON object");
    }
    if (rc == 0) rc = take_members(&o, &r, em);
    if (rc == 0) rc = json_next(&r, &t);
    if (rc < 0) return em->text[0] == '\0' ? syntax_error(&r, line, em) : rc;
    return finish_line(&o, out, em);
}

int cli_jsonl_listed(struct cli_jsonl *j, struct cli_pair *out, struct errmsg *em)
{
    struct json_token t;
    struct object o = {.j = j, .base64 = true};
    unsigned depth = 2; /* inside the response and its array */
    int rc = 0;
    /* Skip the rest of a pair that failed. */
    while (rc == 0 && j->list.depth > depth)
        rc = json_next(&j->list, &t);
    if (rc == 0) rc = json_next(&j->list, &t);
    if (rc < 0 || t.kind == JSON_ARRAY_END) return rc;
    if (t.kind != JSON_OBJECT) return bad(em, "not a JSON object");
    rc = take_members(&o, &j->list, em);
    return rc < 0 ? rc : finish_pair(&o, out, em);
}

/* Returns whether `text` is base64; `*printable`: of ASCII text. */
static bool is_base64(const struct cli_jsonl *j, struct bytes text, bool *printable)
{
    struct buf plain;
    buf_init(&plain, j->scratch.alloc, text.len + 1);
    bool valid = text_get_base64(&plain, text) == 0;
    *printable = valid;
    for (size_t i = 0; i < plain.len; i++)
        *printable &= plain.data[i] >= ' ' && plain.data[i] <= '~';
    buf_deinit(&plain);
    return valid;
}

bool cli_jsonl_looks_base64(const struct cli_jsonl *j, const struct cli_pair *pair)
{
    bool printable = false;
    if (j->base64 || pair->key.len == 0) return false;
    if (!is_base64(j, pair->value, &printable) || !is_base64(j, pair->key, &printable))
        return false;
    return printable || (pair->has_value && j->value_is_last);
}

bool cli_jsonl_looks_consul(const struct cli_jsonl *j, const struct cli_pair *pair)
{
    bool printable = false;
    return !j->base64 && j->has_flags && pair->value.len > 0 &&
           is_base64(j, pair->value, &printable);
}
