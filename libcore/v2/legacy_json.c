/* Loads the old store from the JSON in a .snap file (test/spec/disk-format.md 3.1).
 *
 * Go writes the fields of a node in a fixed order, with "Children" last. So a node is complete at
 * that key, before its children, and the reader needs no stack. */
#include "base/err.h"
#include "base/json.h"
#include "os/rfc3339.h"
#include "v2/legacy_store.h"

#define NS_PER_S INT64_C(1000000000)

struct loader {
    struct v2_store *store;
    struct json_reader json;
    struct buf path;
    struct buf value;
    struct v2_record record;
    uint64_t modified;
};

/* Parses a time of RFC 3339. Go's zero time, the year 1, becomes 0. */
static int parse_time(struct bytes token, int64_t *out_ns)
{
    struct timespec time;
    if (rfc3339_parse(token, &time) < 0) return E_CORRUPT;
    if (time.tv_sec >= INT64_MAX / NS_PER_S) {
        *out_ns = INT64_MAX;
    } else {
        *out_ns = time.tv_sec <= 0 ? 0 : time.tv_sec * NS_PER_S + time.tv_nsec;
    }
    return 0;
}

static int take_text(const struct json_token *value, struct buf *out)
{
    buf_reset(out);
    return value->kind == JSON_STRING ? json_unquote(value->text, out) : E_CORRUPT;
}

static int take_field(struct loader *l, const struct json_token *key,
                      const struct json_token *value)
{
    if (json_key_is(key, "Path")) return take_text(value, &l->path);
    if (json_key_is(key, "Value")) return take_text(value, &l->value);
    if (json_key_is(key, "ExpireTime")) return parse_time(value->text, &l->record.expires_ns);
    if (json_key_is(key, "ModifiedIndex")) return json_uint(value, &l->modified);
    if (json_key_is(key, "CreatedIndex")) return json_uint(value, (uint64_t *)&l->record.created);
    if (!json_key_is(key, "Children")) return json_skip(&l->json, value);
    l->record.dir = value->kind == JSON_OBJECT;
    l->record.value = buf_bytes(&l->value);
    if (l->path.len == 1) return 0; /* the root */
    return v2__store_add(l->store, buf_bytes(&l->path), &l->record, l->modified);
}

/* Objects alternate by depth: the document (1), a node (2), its children by name (3), a node. */
static int take_member(struct loader *l, const struct json_token *key)
{
    const unsigned depth = l->json.depth;
    struct json_token value;
    int rc = json_next(&l->json, &value);
    if (rc < 0) return rc;
    if (depth % 2 == 0) return take_field(l, key, &value);
    if (depth > 1 || json_key_is(key, "Root")) return value.kind == JSON_OBJECT ? 0 : E_CORRUPT;
    if (json_key_is(key, "CurrentIndex")) return json_uint(&value, &l->store->index);
    return json_skip(&l->json, &value);
}

int v2__store_load(struct v2_store *s, struct bytes json)
{
    struct loader l = {.store = s};
    struct json_token token = {.kind = JSON_NULL};
    int rc = 0;
    json_init(&l.json, json);
    l.json.depth_max = JSON_DEPTH_LIMIT;
    buf_init(&l.path, s->alloc, INT32_MAX);
    buf_init(&l.value, s->alloc, INT32_MAX);
    while (rc == 0 && token.kind != JSON_END) {
        rc = json_next(&l.json, &token);
        if (rc == 0 && token.kind == JSON_KEY) rc = take_member(&l, &token);
    }
    buf_deinit(&l.path);
    buf_deinit(&l.value);
    return rc == 0 || rc == E_NOMEM ? rc : E_CORRUPT;
}
