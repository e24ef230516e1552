/* Changes of users and roles, with upstream's errors in upstream's order.
 *
 * A change works on a private copy of the version: it builds the new row of a user or role and
 * replaces the record. The old version stays alive meanwhile, and with it every span read from it.
 */
#include "auth/auth_int.h"

#include "base/arena.h"
#include "base/text.h"

/* A row grows by one request at a time; only memory limits it. */
#define ROW_BYTES_MAX (SIZE_MAX / 2)

/* What a step returns when the request succeeds and changes nothing. */
enum { UNCHANGED = 1 };

struct edit {
    const struct auth *before;
    struct auth *next;
    const struct auth_change *change;
    struct arena arena;
    struct buf row;
    struct buf hash;
    bool narrows; /* the change may take access away */
};

static int store_user(struct edit *e, const struct auth_user *u)
{
    buf_reset(&e->row);
    int rc = auth__user_put(u, &e->row);
    return rc < 0 ? rc : auth__set_user(e->next, buf_bytes(&e->row), u->password_revision);
}

static int renew_rights(void *next, const struct auth__record *user)
{
    return auth__set_user(next, user->row, user->user->password_revision);
}

/* Stores the role and recomputes the rights of the users that hold it. */
static int store_role(struct edit *e, const struct auth_role *r)
{
    buf_reset(&e->row);
    int rc = auth__role_put(r, &e->row);
    if (rc == 0) rc = auth__set_role(e->next, buf_bytes(&e->row));
    return rc < 0 ? rc : auth__each_holder(&e->before->users, r->name, renew_rights, e->next);
}

static bool is_protected(const struct edit *e, struct bytes name)
{
    return e->before->enabled && bytes_eq(name, AUTH_ROOT);
}

/* ---- on and off ---- */

static int enable(struct edit *e)
{
    if (e->before->enabled) return UNCHANGED;
    const struct auth_user *root = auth_user_find(e->before, AUTH_ROOT);
    if (root == NULL) return E_ROOT_USER_NOT_EXIST;
    if (!auth_user_has_role(root, AUTH_ROOT)) return E_ROOT_ROLE_NOT_EXIST;
    e->next->enabled = true;
    return 0;
}

static int disable(struct edit *e)
{
    e->next->enabled = false;
    return e->before->enabled ? 0 : UNCHANGED;
}

/* ---- users ---- */

static int store_with_password(struct edit *e, struct auth_user u)
{
    int rc = u.no_password ? 0 : text_get_base64(&e->hash, e->change->hash_base64);
    if (rc < 0) return rc == E_INVAL ? E_NO_PASSWORD_USER : rc;
    u.hash = buf_bytes(&e->hash);
    u.password_revision = e->next->revision;
    return store_user(e, &u);
}

static int user_add(struct edit *e)
{
    const struct auth_change *c = e->change;
    if (c->user.len == 0) return E_USER_EMPTY;
    if (auth_user_find(e->before, c->user) != NULL) return E_USER_ALREADY_EXIST;
    return store_with_password(
        e, (struct auth_user){.name = c->user, .no_password = c->no_password, .has_options = true});
}

static int user_delete(struct edit *e)
{
    if (is_protected(e, e->change->user)) return E_INVALID_AUTH_MGMT;
    if (auth_user_find(e->before, e->change->user) == NULL) return E_USER_NOT_FOUND;
    return auth__list_remove(e->next->alloc, &e->next->users, e->change->user);
}

static int user_change_password(struct edit *e)
{
    const struct auth_user *u = auth_user_find(e->before, e->change->user);
    return u == NULL ? E_USER_NOT_FOUND : store_with_password(e, *u);
}

static int user_grant_role(struct edit *e)
{
    struct bytes role = e->change->role;
    const struct auth_user *u = auth_user_find(e->before, e->change->user);
    if (u == NULL) return E_USER_NOT_FOUND;
    if (!bytes_eq(role, AUTH_ROOT) && auth_role_find(e->before, role) == NULL) {
        return E_ROLE_NOT_FOUND;
    }
    if (auth_user_has_role(u, role)) return UNCHANGED;
    struct bytes *roles = arena_new(&e->arena, (u->role_count + 1) * sizeof *roles);
    if (roles == NULL) return E_NOMEM;
    size_t place = 0;
    for (size_t i = 0; i < u->role_count; i++) {
        bool first = place == i && bytes_cmp(u->roles[i], role) < 0;
        roles[first ? place++ : i + 1] = u->roles[i];
    }
    roles[place] = role;
    struct auth_user next = *u;
    next.roles = roles;
    next.role_count++;
    return store_user(e, &next);
}

static int store_without_role(struct edit *e, const struct auth_user *u)
{
    struct bytes *roles = arena_new(&e->arena, u->role_count * sizeof *roles);
    if (roles == NULL) return E_NOMEM;
    struct auth_user next = *u;
    next.roles = roles;
    next.role_count = 0;
    for (size_t i = 0; i < u->role_count; i++) {
        if (!bytes_eq(u->roles[i], e->change->role)) roles[next.role_count++] = u->roles[i];
    }
    return store_user(e, &next);
}

static int user_revoke_role(struct edit *e)
{
    const struct auth_change *c = e->change;
    if (is_protected(e, c->user) && is_protected(e, c->role)) return E_INVALID_AUTH_MGMT;
    const struct auth_user *u = auth_user_find(e->before, c->user);
    if (u == NULL) return E_USER_NOT_FOUND;
    return auth_user_has_role(u, c->role) ? store_without_role(e, u) : E_ROLE_NOT_GRANTED;
}

/* ---- roles ---- */

static int role_add(struct edit *e)
{
    if (e->change->role.len == 0) return E_ROLE_EMPTY;
    if (auth_role_find(e->before, e->change->role) != NULL) return E_ROLE_ALREADY_EXIST;
    return store_role(e, &(struct auth_role){.name = e->change->role});
}

static int revoke_deleted(void *edit, const struct auth__record *holder)
{
    return store_without_role(edit, holder->user);
}

static int role_delete(struct edit *e)
{
    struct bytes role = e->change->role;
    if (is_protected(e, role)) return E_INVALID_AUTH_MGMT;
    if (auth_role_find(e->before, role) == NULL) return E_ROLE_NOT_FOUND;
    int rc = auth__list_remove(e->next->alloc, &e->next->roles, role);
    return rc < 0 ? rc : auth__each_holder(&e->before->users, role, revoke_deleted, e);
}

static bool same_range(const struct auth_perm *a, const struct auth_perm *b)
{
    return bytes_eq(a->key, b->key) && bytes_eq(a->range_end, b->range_end);
}

static bool is_valid_range(const struct auth_perm *p)
{
    if (p->key.len == 0) return false;
    return p->range_end.len == 0 || auth__is_open_end(p->range_end) ||
           bytes_cmp(p->key, p->range_end) < 0;
}

/* Returns the position of the permission that a grant of `p` replaces, or the role's count. */
static size_t replaced_by(const struct auth_role *r, const struct auth_perm *p)
{
    size_t first = 0;
    while (first < r->perm_count && bytes_cmp(r->perms[first].key, p->key) < 0) {
        first++;
    }
    return first < r->perm_count && same_range(&r->perms[first], p) ? first : r->perm_count;
}

enum auth_grant auth_grant_effect(const struct auth_role *r, const struct auth_perm *p)
{
    const size_t replaced = replaced_by(r, p);
    bool stays = false;
    bool differs = false;
    for (size_t i = 0; i < r->perm_count; i++) {
        if (!same_range(&r->perms[i], p)) continue;
        stays = stays || i != replaced;
        differs = differs || r->perms[i].type != p->type;
    }
    if (!stays) return AUTH_GRANT_EXACT;
    return differs ? AUTH_GRANT_CONFLICTS : AUTH_GRANT_HELD;
}

/* Like upstream, this considers only the first permission with the same key for replacement, so a
 * role can hold one range twice. */
static int role_grant(struct edit *e)
{
    const struct auth_perm *p = e->change->perm;
    if (p == NULL) return E_PERMISSION_NOT_GIVEN;
    if (!is_valid_range(p)) return E_INVALID_AUTH_MGMT;
    const struct auth_role *r = auth_role_find(e->before, e->change->role);
    if (r == NULL) return E_ROLE_NOT_FOUND;
    size_t count = r->perm_count;
    struct auth_perm *perms = arena_new(&e->arena, (count + 1) * sizeof *perms);
    if (perms == NULL) return E_NOMEM;
    memcpy(perms, r->perms, count * sizeof *perms);
    const size_t replaced = replaced_by(r, p);
    if (replaced < count) {
        e->narrows = perms[replaced].type != p->type && p->type != AUTH_READWRITE;
        perms[replaced].type = p->type;
    } else {
        perms[count++] = *p;
        auth__sort_perms(perms, count);
    }
    return store_role(e, &(struct auth_role){r->name, perms, count});
}

static int role_revoke(struct edit *e)
{
    ASSERT(e->change->perm != NULL);
    const struct auth_role *r = auth_role_find(e->before, e->change->role);
    if (r == NULL) return E_ROLE_NOT_FOUND;
    struct auth_perm *perms = arena_new(&e->arena, (r->perm_count + 1) * sizeof *perms);
    if (perms == NULL) return E_NOMEM;
    size_t count = 0;
    for (size_t i = 0; i < r->perm_count; i++) {
        if (!same_range(&r->perms[i], e->change->perm)) perms[count++] = r->perms[i];
    }
    if (count == r->perm_count) return E_PERMISSION_NOT_GRANTED;
    return store_role(e, &(struct auth_role){r->name, perms, count});
}

/* ---- any change ---- */

static const struct {
    int (*run)(struct edit *e); /* returns 0, UNCHANGED or an error */
    bool narrows;               /* unless `run` decides otherwise */
} STEPS[] = {
    [AUTH_ENABLE] = {enable, true},
    [AUTH_DISABLE] = {disable, false},
    [AUTH_USER_ADD] = {user_add, false},
    [AUTH_USER_DELETE] = {user_delete, true},
    [AUTH_USER_CHANGE_PASSWORD] = {user_change_password, true},
    [AUTH_USER_GRANT_ROLE] = {user_grant_role, false},
    [AUTH_USER_REVOKE_ROLE] = {user_revoke_role, true},
    [AUTH_ROLE_ADD] = {role_add, false},
    [AUTH_ROLE_DELETE] = {role_delete, true},
    [AUTH_ROLE_GRANT] = {role_grant, false},
    [AUTH_ROLE_REVOKE] = {role_revoke, true},
};

int auth_change(struct auth *a, const struct auth_change *c, struct auth **out)
{
    ASSERT((size_t)c->kind < sizeof STEPS / sizeof *STEPS);
    struct edit e = {.before = a, .next = auth__copy(a), .change = c};
    if (e.next == NULL) return E_NOMEM;
    arena_init(&e.arena, a->alloc, ROW_BYTES_MAX);
    buf_init(&e.row, a->alloc, ROW_BYTES_MAX);
    buf_init(&e.hash, a->alloc, ROW_BYTES_MAX);
    if (c->kind != AUTH_ENABLE) e.next->revision++;
    e.narrows = STEPS[c->kind].narrows;
    int rc = STEPS[c->kind].run(&e);
    if (e.narrows) e.next->narrowed = auth_stamp(e.next);
    if (rc >= 0) *out = auth_ref(rc == UNCHANGED ? a : e.next);
    buf_deinit(&e.hash);
    buf_deinit(&e.row);
    arena_deinit(&e.arena);
    auth_unref(e.next);
    return rc < 0 ? rc : 0;
}
