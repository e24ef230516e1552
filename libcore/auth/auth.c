/* Versions of the auth state: two sorted lists of shared records, their loading and their rows. */
#include "auth/auth_int.h"

#include "base/endian.h"

#define KEY_ENABLED  bytes_str("authEnabled")
#define KEY_REVISION bytes_str("authRevision")

/* ---- lists ---- */

/* Takes `r`, also when it fails. */
static int list_set(const struct alloc *alloc, struct auth__list *l, struct auth__record *r)
{
    int rc = auth__list_set(alloc, l, r);
    auth__record_unref(alloc, r);
    return rc;
}

int auth__set_user(struct auth *a, struct bytes row, uint64_t password_revision)
{
    struct auth__record *r = NULL;
    int rc = auth__user_new(a, row, &r);
    if (rc < 0) return rc;
    ((struct auth__user *)r)->shown.password_revision = password_revision;
    return list_set(a->alloc, &a->users, r);
}

int auth__set_role(struct auth *a, struct bytes row)
{
    struct auth__record *r = NULL;
    int rc = auth__role_new(a->alloc, row, &r);
    return rc < 0 ? rc : list_set(a->alloc, &a->roles, r);
}

/* ---- versions ---- */

int auth_new(const struct alloc *alloc, struct auth **out)
{
    struct auth *a = alloc_zero(alloc, sizeof *a);
    if (a == NULL) return E_NOMEM;
    atomic_init(&a->refs, 1);
    a->alloc = alloc;
    a->revision = 1;
    *out = a;
    return 0;
}

struct auth *auth__copy(const struct auth *a)
{
    struct auth *copy = NULL;
    if (auth_new(a->alloc, &copy) < 0) return NULL;
    copy->enabled = a->enabled;
    copy->revision = a->revision;
    copy->narrowed = a->narrowed;
    if (auth__list_copy(a->alloc, &a->users, &copy->users) < 0 ||
        auth__list_copy(a->alloc, &a->roles, &copy->roles) < 0) {
        auth_unref(copy);
        return NULL;
    }
    return copy;
}

struct auth *auth_ref(struct auth *a)
{
    if (a != NULL) atomic_fetch_add_explicit(&a->refs, 1, memory_order_relaxed);
    return a;
}

void auth_unref(struct auth *a)
{
    if (a == NULL || atomic_fetch_sub_explicit(&a->refs, 1, memory_order_acq_rel) > 1) return;
    auth__list_deinit(a->alloc, &a->users);
    auth__list_deinit(a->alloc, &a->roles);
    alloc_free(a->alloc, a, sizeof *a);
}

bool auth_enabled(const struct auth *a)
{
    return a->enabled;
}

uint64_t auth_revision(const struct auth *a)
{
    return a->revision;
}

uint64_t auth_stamp(const struct auth *a)
{
    return 2 * a->revision + a->enabled;
}

bool auth_narrowed_since(const struct auth *a, uint64_t stamp)
{
    return a->enabled && a->narrowed > stamp;
}

size_t auth_user_count(const struct auth *a)
{
    return a->users.count;
}

const struct auth_user *auth_user_at(const struct auth *a, size_t i)
{
    return auth__list_at(&a->users, i)->user;
}

const struct auth_user *auth_user_find(const struct auth *a, struct bytes name)
{
    const struct auth__user *u = (const struct auth__user *)auth__find(&a->users, name);
    return u == NULL ? NULL : &u->shown;
}

size_t auth_role_count(const struct auth *a)
{
    return a->roles.count;
}

const struct auth_role *auth_role_at(const struct auth *a, size_t i)
{
    return &((const struct auth__role *)auth__list_at(&a->roles, i))->shown;
}

const struct auth_role *auth_role_find(const struct auth *a, struct bytes name)
{
    const struct auth__role *r = (const struct auth__role *)auth__find(&a->roles, name);
    return r == NULL ? NULL : &r->shown;
}

bool auth_user_has_role(const struct auth_user *u, struct bytes role)
{
    for (size_t i = 0; i < u->role_count; i++) {
        if (bytes_eq(u->roles[i], role)) return true;
    }
    return false;
}

/* ---- loading ---- */

static int load_setting(struct auth *a, struct bytes key, struct bytes value)
{
    if (bytes_eq(key, KEY_ENABLED)) a->enabled = value.len == 1 && value.data[0] == 1;
    if (!bytes_eq(key, KEY_REVISION)) return 0;
    if (value.len != sizeof a->revision) return E_CORRUPT;
    uint64_t revision = endian_load_be64(value.data);
    if (revision > 0) a->revision = revision;
    return 0;
}

static int load_row(struct auth *a, enum table t, struct bytes key, struct bytes value)
{
    if (t == TABLE_AUTH) return load_setting(a, key, value);
    return t == TABLE_AUTH_ROLES ? auth__set_role(a, value) : auth__set_user(a, value, a->revision);
}

static int load_table(struct auth *a, const struct backend *be, struct backend_read *read,
                      enum table t, struct errmsg *em)
{
    struct backend_cursor *cursor = NULL;
    struct bytes key;
    struct bytes value;
    int rc = be->cursor_open(read, t, &cursor);
    if (rc < 0) return rc;
    for (rc = be->seek(cursor, BYTES_EMPTY, &key, &value); rc == 0;
         rc = be->next(cursor, &key, &value)) {
        rc = load_row(a, t, key, value);
        if (rc == E_CORRUPT) {
            errmsg_set(em, "row \"%.*s\" of table %s is corrupt", (int)key.len,
                       (const char *)key.data, table_name(t));
        }
        if (rc < 0) break;
    }
    be->cursor_close(cursor);
    return rc == E_NOTFOUND ? 0 : rc;
}

int auth_load(const struct alloc *alloc, const struct backend *be, struct backend_read *read,
              struct auth **out, struct errmsg *em)
{
    struct auth *a = NULL;
    int rc = auth_new(alloc, &a);
    if (rc == 0) rc = load_table(a, be, read, TABLE_AUTH, em);
    if (rc == 0) rc = load_table(a, be, read, TABLE_AUTH_ROLES, em);
    if (rc == 0) rc = load_table(a, be, read, TABLE_AUTH_USERS, em);
    if (rc < 0) {
        auth_unref(a);
        return rc;
    }
    a->narrowed = auth_stamp(a);
    *out = a;
    return 0;
}

/* ---- rows ---- */

int auth_diff(const struct auth *from, const struct auth *to, auth_row_fn row, void *arg)
{
    int rc = auth__list_diff(&from->users, &to->users, TABLE_AUTH_USERS, row, arg);
    if (rc == 0) rc = auth__list_diff(&from->roles, &to->roles, TABLE_AUTH_ROLES, row, arg);
    if (rc == 0 && from->enabled != to->enabled) {
        uint8_t enabled = to->enabled;
        rc = row(arg, TABLE_AUTH, KEY_ENABLED, &(struct bytes){&enabled, 1});
    }
    if (rc == 0 && from->revision != to->revision) {
        uint8_t revision[8];
        endian_store_be64(revision, to->revision);
        rc = row(arg, TABLE_AUTH, KEY_REVISION, &(struct bytes){revision, sizeof revision});
    }
    return rc;
}
