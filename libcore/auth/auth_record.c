/* Users and roles between their rows and their records.
 *
 * A row is read twice: once to count what the record must hold, and once more from the record's own
 * copy, so that every span points into the record. The lists are coded by hand: that needs no
 * second allocation, and the name of a role may have a zero byte. */
#include "auth/auth_int.h"

#include "authpb.pb-c.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "pb/wire.h"

enum { USER_NAME = 1, USER_PASSWORD = 2, USER_ROLES = 3, USER_OPTIONS = 4 };
enum { ROLE_NAME = 1, ROLE_PERMS = 2 };

/* ---- blocks ---- */

/* Hands out `bytes` of a block. Arrays come before byte strings, which keeps them aligned. */
static void *carve(uint8_t **unused, size_t bytes)
{
    void *part = *unused;
    *unused += bytes;
    return part;
}

static struct bytes carve_copy(uint8_t **unused, struct bytes s)
{
    if (s.len > 0) memcpy(*unused, s.data, s.len);
    return bytes_of(carve(unused, s.len), s.len);
}

static void *record_new(const struct alloc *alloc, size_t bytes)
{
    struct auth__record *r = alloc_zero(alloc, bytes);
    if (r == NULL) return NULL;
    atomic_init(&r->refs, 1);
    r->block_bytes = bytes;
    return r;
}

struct auth__record *auth__record_ref(struct auth__record *r)
{
    atomic_fetch_add_explicit(&r->refs, 1, memory_order_relaxed);
    return r;
}

static bool record_release(struct auth__record *r)
{
    return atomic_fetch_sub_explicit(&r->refs, 1, memory_order_acq_rel) == 1;
}

void auth__record_unref(const struct alloc *alloc, struct auth__record *r)
{
    if (!record_release(r)) return;
    for (size_t i = 0; i < r->held_count; i++) {
        struct auth__record *role = r->held[i];
        ASSERT(role->held_count == 0);
        if (record_release(role)) alloc_free(alloc, role, role->block_bytes);
    }
    alloc_free(alloc, r, r->block_bytes);
}

/* ---- roles ---- */

/* Fills `perms` unless it is NULL. `*end_bytes` is what the ends of single keys will take. */
static int role_parse(struct bytes row, struct auth_perm *perms, struct auth_role *out,
                      size_t *end_bytes)
{
    struct pb_reader r = pb_reader_of(row);
    struct pb_field f;
    int rc;
    *out = (struct auth_role){.perms = perms};
    *end_bytes = 0;
    while ((rc = pb_next(&r, &f)) == 1) {
        if (f.wire != PB_WIRE_LEN) continue;
        if (f.number == ROLE_NAME) out->name = f.data;
        if (f.number != ROLE_PERMS) continue;
        Authpb__Permission m = AUTHPB__PERMISSION__INIT;
        if (pb_unpack_flat(f.data, &m.base) < 0) return E_CORRUPT;
        const struct auth_perm p = {(int32_t)m.permtype, bytes_of(m.key.data, m.key.len),
                                    bytes_of(m.range_end.data, m.range_end.len)};
        if (p.range_end.len == 0) *end_bytes += p.key.len + 1;
        if (perms != NULL) perms[out->perm_count] = p;
        out->perm_count++;
    }
    return rc < 0 ? E_CORRUPT : 0;
}

/* A single key is the interval up to the key followed by a zero byte. */
static struct auth__interval interval_of(const struct auth_perm *p, uint8_t **unused)
{
    if (auth__is_open_end(p->range_end)) return (struct auth__interval){p->key, BYTES_EMPTY};
    if (p->range_end.len > 0) return (struct auth__interval){p->key, p->range_end};
    struct bytes end = carve_copy(unused, p->key);
    end.len += carve_copy(unused, bytes_of("", 1)).len;
    return (struct auth__interval){p->key, end};
}

int auth__role_new(const struct alloc *alloc, struct bytes row, struct auth__record **out)
{
    struct auth_role counted;
    size_t end_bytes;
    int rc = role_parse(row, NULL, &counted, &end_bytes);
    if (rc < 0) return rc;
    size_t perm_bytes = counted.perm_count * sizeof(struct auth_perm);
    size_t interval_bytes = counted.perm_count * sizeof(struct auth__interval);
    struct auth__role *r =
        record_new(alloc, sizeof *r + perm_bytes + interval_bytes + row.len + end_bytes);
    if (r == NULL) return E_NOMEM;
    uint8_t *unused = (uint8_t *)(r + 1);
    struct auth_perm *perms = carve(&unused, perm_bytes);
    r->intervals = carve(&unused, interval_bytes);
    r->record.row = carve_copy(&unused, row);
    (void)role_parse(r->record.row, perms, &r->shown, &end_bytes);
    r->record.name = r->shown.name;
    for (size_t i = 0; i < r->shown.perm_count; i++) {
        r->intervals[i] = interval_of(&perms[i], &unused);
    }
    ASSERT(unused == (uint8_t *)r + r->record.block_bytes);
    *out = &r->record;
    return 0;
}

/* ---- users ---- */

/* Fills `roles` unless it is NULL. `*perm_count` is the sum over the user's roles. */
static int user_parse(const struct auth *a, struct bytes row, struct bytes *roles,
                      struct auth_user *out, size_t *perm_count)
{
    struct pb_reader r = pb_reader_of(row);
    struct pb_field f;
    int rc;
    Authpb__UserAddOptions options = AUTHPB__USER_ADD_OPTIONS__INIT;
    *out = (struct auth_user){.roles = roles};
    *perm_count = 0;
    while ((rc = pb_next(&r, &f)) == 1) {
        if (f.wire != PB_WIRE_LEN) continue;
        if (f.number == USER_NAME) out->name = f.data;
        if (f.number == USER_PASSWORD) out->hash = f.data;
        if (f.number == USER_OPTIONS && pb_unpack_flat(f.data, &options.base) < 0) return E_CORRUPT;
        out->has_options |= f.number == USER_OPTIONS;
        if (f.number != USER_ROLES) continue;
        const struct auth_role *role = auth_role_find(a, f.data);
        if (role != NULL) *perm_count += role->perm_count;
        if (roles != NULL) roles[out->role_count] = f.data;
        out->role_count++;
    }
    out->no_password = options.no_password;
    return rc < 0 ? E_CORRUPT : 0;
}

/* Old versions of etcd stored permissions with an empty key or range: they grant nothing. */
bool auth__grants(const struct auth__role *role, size_t i, enum auth_right right)
{
    struct auth__interval v = role->intervals[i];
    int32_t type = role->shown.perms[i].type;
    if (v.begin.len == 0 || auth__end_cmp(v.begin, v.end) >= 0) return false;
    return type == (int32_t)right || type == AUTH_READWRITE;
}

static void add_rights(struct auth__user *u, const struct auth__role *role, enum auth_right right)
{
    struct auth__intervals *s = &u->rights[right];
    for (size_t i = 0; i < role->shown.perm_count; i++) {
        if (auth__grants(role, i, right)) s->at[s->count++] = role->intervals[i];
    }
}

static void gather_rights(const struct auth *a, struct auth__user *u)
{
    for (size_t i = 0; i < u->shown.role_count; i++) {
        struct auth__record *role = auth__find(&a->roles, u->shown.roles[i]);
        if (role == NULL) continue;
        u->record.held[u->record.held_count++] = auth__record_ref(role);
        add_rights(u, (const struct auth__role *)role, AUTH_READ);
        add_rights(u, (const struct auth__role *)role, AUTH_WRITE);
    }
    auth__merge(&u->rights[AUTH_READ]);
    auth__merge(&u->rights[AUTH_WRITE]);
    u->is_root = auth_user_has_role(&u->shown, AUTH_ROOT);
}

int auth__user_new(const struct auth *a, struct bytes row, struct auth__record **out)
{
    struct auth_user counted;
    size_t perm_count;
    int rc = user_parse(a, row, NULL, &counted, &perm_count);
    if (rc < 0) return rc;
    size_t name_bytes = counted.role_count * sizeof(struct bytes);
    size_t held_bytes = counted.role_count * sizeof(struct auth__record *);
    size_t interval_bytes = perm_count * sizeof(struct auth__interval);
    struct auth__user *u =
        record_new(a->alloc, sizeof *u + name_bytes + held_bytes + 2 * interval_bytes + row.len);
    if (u == NULL) return E_NOMEM;
    uint8_t *unused = (uint8_t *)(u + 1);
    struct bytes *roles = carve(&unused, name_bytes);
    u->record.held = carve(&unused, held_bytes);
    u->rights[AUTH_READ].at = carve(&unused, interval_bytes);
    u->rights[AUTH_WRITE].at = carve(&unused, interval_bytes);
    u->record.row = carve_copy(&unused, row);
    (void)user_parse(a, u->record.row, roles, &u->shown, &perm_count);
    u->record.name = u->shown.name;
    u->record.user = &u->shown;
    gather_rights(a, u);
    *out = &u->record;
    return 0;
}

/* ---- writing ---- */

static int put_unless_empty(struct buf *out, uint32_t number, struct bytes s)
{
    return s.len == 0 ? 0 : pb_put_bytes(out, number, s);
}

int auth__user_put(const struct auth_user *u, struct buf *out)
{
    int rc = put_unless_empty(out, USER_NAME, u->name);
    if (rc == 0) rc = put_unless_empty(out, USER_PASSWORD, u->hash);
    for (size_t i = 0; rc == 0 && i < u->role_count; i++) {
        rc = pb_put_bytes(out, USER_ROLES, u->roles[i]);
    }
    const Authpb__UserAddOptions options = {PB_BASE(authpb__user_add_options),
                                            .no_password = u->no_password};
    return rc < 0 || !u->has_options ? rc : pb_pack_field(USER_OPTIONS, &options.base, out);
}

int auth_perm_put(const struct auth_perm *p, uint32_t number, struct buf *out)
{
    const Authpb__Permission m = {PB_BASE(authpb__permission),
                                  .permtype = (Authpb__Permission__Type)p->type,
                                  .key = pb_binary(p->key), .range_end = pb_binary(p->range_end)};
    return pb_pack_field(number, &m.base, out);
}

int auth__role_put(const struct auth_role *r, struct buf *out)
{
    int rc = put_unless_empty(out, ROLE_NAME, r->name);
    for (size_t i = 0; rc == 0 && i < r->perm_count; i++) {
        rc = auth_perm_put(&r->perms[i], ROLE_PERMS, out);
    }
    return rc;
}
