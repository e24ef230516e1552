/* Keys, records and paths; see layout.h. */
#include "v2/layout.h"

#include "base/assert.h"
#include "base/endian.h"

enum { AT_CREATED = 1, AT_EXPIRES = 9, AT_WRITTEN = 17, AT_ACTION = 25, REFRESH_BIT = 0x40 };

void v2_header_write(const struct v2_record *r, uint8_t out[V2_HEADER_BYTES])
{
    out[0] = r->dir ? 'd' : 'f';
    endian_store_be64(out + AT_CREATED, (uint64_t)r->created);
    endian_store_be64(out + AT_EXPIRES, (uint64_t)r->expires_ns);
    endian_store_be64(out + AT_WRITTEN, (uint64_t)r->written_ns);
    out[AT_ACTION] = (uint8_t)(r->action | (r->refresh ? REFRESH_BIT : 0));
}

bool v2_record_read(struct bytes row, struct v2_record *out)
{
    *out = (struct v2_record){.action = V2_SET, .value = row};
    if (row.len < V2_HEADER_BYTES || (row.data[0] != 'd' && row.data[0] != 'f')) return false;
    unsigned action = row.data[AT_ACTION] & ~(unsigned)REFRESH_BIT;
    unsigned signs = row.data[AT_CREATED] | row.data[AT_EXPIRES] | row.data[AT_WRITTEN];
    if (action >= V2_GET || signs > INT8_MAX) return false;
    *out = (struct v2_record){
        .dir = row.data[0] == 'd',
        .created = (int64_t)endian_load_be64(row.data + AT_CREATED),
        .expires_ns = (int64_t)endian_load_be64(row.data + AT_EXPIRES),
        .written_ns = (int64_t)endian_load_be64(row.data + AT_WRITTEN),
        .action = (enum v2_action)action,
        .refresh = (row.data[AT_ACTION] & REFRESH_BIT) != 0,
        .value = bytes_of(row.data + V2_HEADER_BYTES, row.len - V2_HEADER_BYTES)};
    return true;
}

static struct bytes append(struct v2_key *k, struct bytes part)
{
    ASSERT(part.len <= sizeof k->data - k->len);
    if (part.len > 0) memcpy(k->data + k->len, part.data, part.len);
    k->len += part.len;
    return bytes_of(k->data, k->len);
}

/* Returns the offset after the last slash, or 0. */
static size_t name_offset(struct bytes path)
{
    size_t at = path.len;
    while (at > 0 && path.data[at - 1] != '/')
        at--;
    return at;
}

struct bytes v2_key(struct v2_key *k, enum v2_key_kind kind, struct bytes path)
{
    static const char *const SUFFIXES[] = {[V2_KEY_NAME] = "",
                                           [V2_KEY_CHILDREN] = "//",
                                           [V2_KEY_CHILDREN_END] = "/0",
                                           [V2_KEY_SUBTREE] = "/",
                                           [V2_KEY_SUBTREE_END] = "0"};
    k->len = 0;
    (void)append(k, bytes_str(V2_NODE_PREFIX));
    if (kind != V2_KEY_NODE) {
        (void)append(k, path);
        return append(k, bytes_str(SUFFIXES[kind]));
    }
    size_t name = name_offset(path);
    ASSERT(name > 0);
    (void)append(k, bytes_of(path.data, name));
    return append(k, bytes_of(path.data + name - 1, path.len - name + 1));
}

struct bytes v2_ttl_key(struct v2_key *k, int64_t expires_ns, struct bytes path)
{
    uint8_t when[sizeof expires_ns];
    endian_store_be64(when, (uint64_t)expires_ns);
    k->len = 0;
    (void)append(k, bytes_str(V2_TTL_PREFIX));
    (void)append(k, bytes_of(when, sizeof when));
    return append(k, path);
}

static bool is_path(struct bytes path)
{
    if (path.len == 0 || path.len > V2_PATH_BYTES_MAX || path.data[0] != '/') return false;
    return path.data[path.len - 1] != '/' && memmem(path.data, path.len, "//", 2) == NULL;
}

struct bytes v2_node_key_path(struct v2_key *path, struct bytes key)
{
    const size_t prefix = sizeof V2_NODE_PREFIX - 1;
    size_t name = name_offset(key);
    if (name < prefix + 2 || key.len > prefix + V2_PATH_BYTES_MAX + 1) return BYTES_EMPTY;
    if (memcmp(key.data, V2_NODE_PREFIX, prefix) != 0 || key.data[name - 2] != '/') {
        return BYTES_EMPTY;
    }
    path->len = 0;
    (void)append(path, bytes_of(key.data + prefix, name - prefix - 1));
    struct bytes whole = append(path, bytes_of(key.data + name, key.len - name));
    return is_path(whole) ? whole : BYTES_EMPTY;
}

struct bytes v2_ttl_key_path(struct bytes key)
{
    const size_t prefix = sizeof V2_TTL_PREFIX - 1 + sizeof(int64_t);
    if (key.len <= prefix) return BYTES_EMPTY;
    struct bytes path = bytes_of(key.data + prefix, key.len - prefix);
    return is_path(path) ? path : BYTES_EMPTY;
}

size_t v2_path_depth(struct bytes path)
{
    size_t depth = 0;
    for (size_t i = 0; i < path.len; i++)
        depth += path.data[i] == '/';
    return depth;
}

struct bytes v2_path_prefix(struct bytes path, size_t depth)
{
    for (size_t i = 0; i < path.len; i++) {
        if (path.data[i] == '/' && depth-- == 0) return bytes_of(path.data, i);
    }
    return path;
}

bool v2_path_below(struct bytes path, struct bytes dir)
{
    return path.len > dir.len && path.data[dir.len] == '/' &&
           bytes_eq(bytes_of(path.data, dir.len), dir);
}
