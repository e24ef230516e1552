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

static int take_member(enum member m, const struct json_token *t, struct buf *scratch,
                       struct cli_pair *out, struct errmsg *em)
{
    if (t->kind != JSON_STRING) {
        errmsg_set(em, "\"%s\" is not a string", NAMES[m]);
        return E_INVAL;
    }
    switch (m) {
    case KEY: return take_text(t->text, scratch, &out->key, em);
    case KEY_B64: return take_base64(t->text, scratch, &out->key, em);
    case VALUE: return take_text(t->text, scratch, &out->value, em);
    case VALUE_B64: return take_base64(t->text, scratch, &out->value, em);
    case LEASE: return take_lease(t->text, &out->lease, em);
    case OTHER: break;
    }
    return 0;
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

/* Members up to the object's end. */
static int take_members(struct json_reader *r, struct buf *scratch, struct cli_pair *out,
                        unsigned *seen, struct errmsg *em)
{
    struct json_token name;
    struct json_token value;
    int rc = json_next(r, &name);
    while (rc == 0 && name.kind == JSON_KEY) {
        enum member m = member_of(name.text);
        rc = json_next(r, &value);
        if (rc == 0 && m == OTHER) {
            rc = json_skip(r, &value);
        } else if (rc == 0) {
            rc = note(seen, m, em);
            if (rc == 0) rc = take_member(m, &value, scratch, out, em);
        }
        if (rc == 0) rc = json_next(r, &name);
    }
    return rc;
}

int cli_jsonl_pair(struct bytes line, struct buf *scratch, struct cli_pair *out, struct errmsg *em)
{
    struct json_reader r;
    struct json_token t;
    struct cli_pair pair = {.lease = 0};
    unsigned seen = 0;
    if (!pb_utf8_valid(line)) return bad(em, "not UTF-8");
    buf_reset(scratch);
    /* Neither escapes nor base64 grow when they are resolved, so that the spans stay where they are. */
    int rc = buf_reserve(scratch, line.len + 1);
    if (rc < 0) return rc;
    em->text[0] = '\0';
    json_init(&r, line);
    rc = json_next(&r, &t);
    if (rc == 0 && t.kind != JSON_OBJECT) return bad(em, "not a JSON object");
    if (rc == 0) rc = take_members(&r, scratch, &pair, &seen, em);
    if (rc == 0) rc = json_next(&r, &t);
    if (rc < 0 && em->text[0] == '\0') {
        errmsg_set(em, "invalid JSON at byte %zu", json_offset(&r));
        return E_INVAL;
    }
    if (rc < 0) return rc;
    if ((seen & 1) == 0) return bad(em, "no \"key\"");
    pair.has_value = (seen & 2) != 0;
    *out = pair;
    return 0;
}
