/* What a store of either kind says about itself, before anything is done with it. */
#include "base/endian.h"
#include "base/err.h"
#include "convert/source.h"
#include "membership/membership.h"
#include "wal/wal_fs.h"

static int peek_text(const struct convert_source *s, struct backend_read *r, enum table t,
                     const char *key, char out[32])
{
    struct bytes v;
    out[0] = '\0';
    int rc = s->face.get(r, t, bytes_str(key), &v);
    if (rc == 0 && v.len < 32) {
        memcpy(out, v.data, v.len);
        out[v.len] = '\0';
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

static int peek_index(const struct convert_source *s, struct backend_read *r, uint64_t *out)
{
    struct bytes v;
    *out = 0;
    int rc = s->face.get(r, TABLE_META, bytes_str("consistent_index"), &v);
    if (rc == 0 && v.len == sizeof *out) *out = endian_load_be64(v.data);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int peek_auth(const struct convert_source *s, struct backend_read *r, bool *out)
{
    struct bytes v;
    *out = false;
    int rc = s->face.get(r, TABLE_AUTH, bytes_str("authEnabled"), &v);
    if (rc == 0) *out = v.len == 1 && v.data[0] == 1;
    return rc == E_NOTFOUND ? 0 : rc;
}

int convert_peek(const struct convert_opts *o, const char *path, struct convert_peek *out,
                 struct errmsg *em)
{
    struct convert_source s = {.o = o, .path = path};
    struct convert_peek p;
    struct backend_read *r = NULL;
    struct errmsg why = {""}; /* only of a row that does not parse */
    int rc = convert_source_open(&s, em);
    if (rc < 0) return rc;
    rc = s.face.read_begin(s.face.arg, &r, em);
    if (rc == 0) rc = peek_text(&s, r, TABLE_META, "storageVersion", p.storage_version);
    if (rc == 0) rc = peek_text(&s, r, TABLE_CLUSTER, "clusterVersion", p.cluster_version);
    if (rc == 0) rc = peek_index(&s, r, &p.consistent_index);
    if (rc == 0) rc = peek_auth(&s, r, &p.auth_enabled);
    if (r != NULL) s.face.read_end(r);
    convert_source_close(&s);
    if (rc < 0 && why.text[0] != '\0') {
        errmsg_set(em, "%s: %s", path, why.text);
        return rc;
    }
    if (rc < 0) return wal_fs_fail(em, rc, "read", path);
    *out = p;
    return 0;
}

int convert_applied(const struct convert_opts *o, const char *path, uint64_t *out,
                    struct errmsg *em)
{
    enum convert_kind kind = CONVERT_OTHER;
    struct convert_peek peek = {.consistent_index = 0};
    int rc = convert_kind(o->disk, path, &kind, em);
    *out = 0;
    if (rc < 0 || kind == CONVERT_ABSENT || kind == CONVERT_EMPTY) return rc;
    rc = convert_peek(o, path, &peek, em);
    if (rc == E_CORRUPT || rc == E_EOF || rc == E_UNSUPPORTED) {
        *out = UINT64_MAX;
        return 0;
    }
    *out = peek.consistent_index;
    return rc;
}

int convert_count_members(const struct convert_opts *o, const char *path, size_t *count,
                          size_t *voters, struct errmsg *em)
{
    struct convert_source s = {.o = o, .path = path};
    struct backend_read *r = NULL;
    struct membership *members = NULL;
    int rc = convert_source_open(&s, em);
    if (rc < 0) return rc;
    rc = s.face.read_begin(s.face.arg, &r, em);
    if (rc == 0) rc = membership_load(o->alloc, &s.face, r, &members, em);
    if (rc == 0) {
        *count = membership_count(members);
        *voters = membership_voter_count(members);
    }
    membership_unref(members);
    if (r != NULL) s.face.read_end(r);
    convert_source_close(&s);
    return rc;
}
