/* Reading the tree.
 *
 * A node is an object with "Path", "Value" and "Children", an object of nodes by name, or null; all
 * else in it is skipped. Only what lies under /0 in the four places that upstream uses is
 * looked at: by its path, so order does not matter. */
#include "snap/snap_tree.h"

#include <string.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/json.h"
#include "membership/member.h"

struct tree {
    struct arena arena;
    const struct alloc *alloc;
    struct buf members; /* struct member */
    struct buf removed; /* uint64_t */
    struct bytes version;
    struct errmsg *em;
};

/* A node being read, or a list of children between nodes. */
struct level {
    bool children;
    struct bytes path; /* as in the JSON, escapes not resolved */
    struct bytes value;
};

static int bad(struct tree *t, const char *what, struct bytes where)
{
    errmsg_set(t->em, "%s \"%.*s\"", what, (int)(where.len < 128 ? where.len : 128),
               where.len == 0 ? "" : (const char *)where.data);
    return E_CORRUPT;
}

/* ---- nodes ----------------------------------------------------------------------------------- */

static struct member *members(struct tree *t, size_t *count)
{
    *count = t->members.len / sizeof(struct member);
    return (struct member *)(void *)t->members.data;
}

/* The member with this id, made when there is none yet. E_NOMEM, E_TOOBIG. */
static int member_of(struct tree *t, uint64_t id, struct member **out)
{
    size_t count;
    struct member *v = members(t, &count);
    for (size_t i = 0; i < count; i++) {
        if (v[i].id != id) continue;
        *out = &v[i];
        return 0;
    }
    const struct member fresh = {.id = id};
    int rc = buf_put(&t->members, &fresh, sizeof fresh);
    if (rc < 0) return rc;
    *out = &members(t, &count)[count - 1];
    return 0;
}

/* The text of a JSON string, in the arena. */
static int unquote(struct tree *t, struct bytes text, struct bytes *out)
{
    struct alloc a = arena_alloc(&t->arena);
    struct buf b;
    buf_init(&b, &a, SIZE_MAX / 2);
    int rc = json_unquote(text, &b);
    *out = buf_bytes(&b);
    return rc == E_INVAL ? E_CORRUPT : rc;
}

static int on_attributes(struct tree *t, const struct level *node, uint64_t id, bool raft)
{
    struct bytes json;
    struct member_context c;
    struct member *m;
    int rc = unquote(t, node->value, &json);
    if (rc == 0) rc = member_decode(json, &t->arena, &c, NULL);
    if (rc == E_INVAL || rc == E_CORRUPT) return bad(t, "invalid member attributes in", node->path);
    if (rc == 0) rc = member_of(t, id, &m);
    if (rc != 0) return rc;
    if (raft) {
        m->peer_urls = c.member.peer_urls;
        m->peer_url_count = c.member.peer_url_count;
        m->is_learner = c.member.is_learner;
    } else {
        m->name = c.member.name;
        m->client_urls = c.member.client_urls;
        m->client_url_count = c.member.client_url_count;
    }
    return 0;
}

/* Whether `path` begins with `prefix`; then what is behind it. */
static bool below(struct bytes path, const char *prefix, struct bytes *rest)
{
    size_t n = strlen(prefix);
    if (path.len < n || memcmp(path.data, prefix, n) != 0) return false;
    *rest = bytes_of(path.data + n, path.len - n);
    return true;
}

static int on_member(struct tree *t, const struct level *node, struct bytes rest)
{
    const uint8_t *slash = rest.len == 0 ? NULL : memchr(rest.data, '/', rest.len);
    struct member *m;
    uint64_t id;
    struct bytes name = slash == NULL ? rest : bytes_of(rest.data, (size_t)(slash - rest.data));
    if (member_id_parse(name, &id) < 0) return bad(t, "invalid member ID in", node->path);
    if (slash == NULL) return member_of(t, id, &m);
    struct bytes leaf = bytes_of(slash, rest.len - name.len);
    if (bytes_eq(leaf, bytes_str("/raftAttributes"))) return on_attributes(t, node, id, true);
    if (bytes_eq(leaf, bytes_str("/attributes"))) return on_attributes(t, node, id, false);
    return 0;
}

/* A node is whole. */
static int on_node(struct tree *t, const struct level *node)
{
    struct bytes rest;
    uint64_t id;
    if (below(node->path, "/0/members/", &rest)) return on_member(t, node, rest);
    if (below(node->path, "/0/removed_members/", &rest)) {
        if (member_id_parse(rest, &id) < 0) return bad(t, "invalid member ID in", node->path);
        return buf_put(&t->removed, &id, sizeof id);
    }
    if (bytes_eq(node->path, bytes_str("/0/version"))) return unquote(t, node->value, &t->version);
    return 0;
}

/* ---- the JSON -------------------------------------------------------------------------------- */

/* The value behind a key of a node; an object of children or the node behind a child's name opens a
 * level. */
static int on_value(struct json_reader *r, struct level *top, const struct json_token *key,
                    bool *opened)
{
    struct json_token v;
    int rc = json_next(r, &v);
    if (rc < 0) return rc;
    bool object = v.kind == JSON_OBJECT;
    *opened = object && (top->children || json_key_is(key, "Children"));
    if (*opened) return 0;
    if (top->children) return E_INVAL;
    if (v.kind == JSON_STRING && json_key_is(key, "Path")) top->path = v.text;
    if (v.kind == JSON_STRING && json_key_is(key, "Value")) top->value = v.text;
    return json_skip(r, &v);
}

/* Reads the node whose opening brace was taken. */
static int read_root(struct tree *t, struct json_reader *r)
{
    struct level stack[JSON_DEPTH_MAX + 1] = {{0}};
    size_t depth = 1;
    while (depth > 0) {
        struct level *top = &stack[depth - 1];
        struct json_token k;
        bool opened = false;
        int rc = json_next(r, &k);
        if (rc == 0 && k.kind == JSON_KEY) rc = on_value(r, top, &k, &opened);
        if (rc < 0) return rc;
        if (opened) {
            stack[depth++] = (struct level){.children = !top->children};
        } else if (k.kind == JSON_OBJECT_END) {
            rc = top->children ? 0 : on_node(t, top);
            if (rc < 0) return rc;
            depth--;
        }
    }
    return 0;
}

static int read_top(struct tree *t, struct json_reader *r)
{
    struct json_token k;
    bool root = false;
    int rc = json_next(r, &k);
    if (rc < 0 || k.kind != JSON_OBJECT) return E_INVAL;
    while ((rc = json_next(r, &k)) == 0 && k.kind == JSON_KEY) {
        struct json_token v;
        bool is_root = json_key_is(&k, "Root");
        rc = json_next(r, &v);
        if (rc == 0 && is_root && v.kind == JSON_OBJECT && !root) {
            root = true;
            rc = read_root(t, r);
        } else if (rc == 0) {
            rc = json_skip(r, &v);
        }
        if (rc < 0) return rc;
    }
    if (rc == 0) rc = json_next(r, &k); /* nothing stands behind it */
    if (rc == 0 && !root) return bad(t, "missing", bytes_str("Root"));
    return rc;
}

/* ---- all ------------------------------------------------------------------------------------- */

static int build(struct tree *t, struct membership **out)
{
    struct membership_content c = {.removed = (const uint64_t *)(const void *)t->removed.data,
                                   .removed_count = t->removed.len / sizeof(uint64_t),
                                   .version = t->version};
    c.members = members(t, &c.member_count);
    return membership_new(t->alloc, &c, out);
}

int snap_tree_read(const struct alloc *alloc, struct bytes json, struct membership **out,
                   struct errmsg *em)
{
    struct errmsg why = {""};
    struct tree t = {.alloc = alloc, .em = &why};
    struct json_reader r;
    arena_init(&t.arena, alloc, SIZE_MAX / 2);
    buf_init(&t.members, alloc, SNAP_TREE_MEMBERS_MAX * sizeof(struct member));
    buf_init(&t.removed, alloc, SNAP_TREE_MEMBERS_MAX * sizeof(uint64_t));
    json_init(&r, json);
    int rc = read_top(&t, &r);
    if (rc == 0) rc = build(&t, out);
    bool malformed = rc == E_INVAL || (rc == E_TOOBIG && json_offset(&r) < json.len);
    if (malformed) {
        errmsg_set(&why, "invalid v2 store: bad JSON at byte %zu", json_offset(&r));
        rc = E_CORRUPT;
    }
    if (rc < 0) errmsg_set(em, "%s", why.text[0] == '\0' ? err_text(rc) : why.text);
    buf_deinit(&t.members);
    buf_deinit(&t.removed);
    arena_deinit(&t.arena);
    return rc;
}
