/* Versions of the auth state: two sorted lists of shared records, their loading and their rows. */
#include "auth/auth_int.h"

#include "base/endian.h"

#define KEY_ENABLED  bytes_str("authEnabled")
#define KEY_REVISION bytes_str("authRevision")

/* ---- lists ---- */

/* Returns the position of the first record whose name is not below `name`. */
static size_t list_place(const struct auth__list *l, struct bytes name)
{
    size_t low = 0;
    size_t high = l->count;
    while (low < high) {
        size_t middle = low + (high - low) / 2;
        if (bytes_cmp(l->at[middle]->name, name) < 0) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    return low;
}

struct auth__record *auth__find(const struct auth__list *l, struct bytes name)
{
    size_t i = list_place(l, name);
    return i < l->count && bytes_eq(l->at[i]->name, name) ? l->at[i] : NULL;
}

static int list_reserve(const struct alloc *alloc, struct auth__list *l, size_t capacity)
{
    if (capacity <= l->capacity) return 0;
    size_t each = sizeof(struct auth__record *);
    void *at = alloc->resize(alloc->arg, l->at, l->capacity * each, capacity * each);
    if (at == NULL) return E_NOMEM;
    l->at = at;
    l->capacity = capacity;
    return 0;
}

static void list_deinit(const struct alloc *alloc, struct auth__list *l)
{
    for (size_t i = 0; i < l->count; i++) {
        auth__record_unref(alloc, l->at[i]);
    }
    alloc_free(alloc, l->at, l->capacity * sizeof(struct auth__record *));
}

static int list_copy(const struct alloc *alloc, const struct auth__list *from,
                     struct auth__list *to)
{
    int rc = list_reserve(alloc, to, from->count + 1);
    for (size_t i = 0; rc == 0 && i < from->count; i++) {
        to->at[to->count++] = auth__record_ref(from->at[i]);
    }
    return rc;
}

/* Takes `r`, also when it fails. */
static int list_set(const struct alloc *alloc, struct auth__list *l, struct auth__record *r)
{
    size_t i = list_place(l, r->name);
    if (i < l->count && bytes_eq(l->at[i]->name, r->name)) {
        auth__record_unref(alloc, l->at[i]);
        l->at[i] = r;
        return 0;
    }
    if (l->count == l->capacity && list_reserve(alloc, l, 2 * l->count + 1) < 0) {
        auth__record_unref(alloc, r);
        return E_NOMEM;
    }
    memmove(l->at + i + 1, l->at + i, (l->count - i) * sizeof(struct auth__record *));
    l->at[i] = r;
    l->count++;
    return 0;
}

int auth__set_user(struct auth *a, struct bytes row)
{
    struct auth__record *r = NULL;
    int rc = auth__user_new(a, row, &r);
    return rc < 0 ? rc : list_set(a->alloc, &a->users, r);
}

int auth__set_role(struct auth *a, struct bytes row)
{
    struct auth__record *r = NULL;
    int rc = auth__role_new(a->alloc, row, &r);
    return rc < 0 ? rc : list_set(a->alloc, &a->roles, r);
}

void auth__remove(struct auth *a, struct auth__list *l, struct bytes name)
{
    size_t i = list_place(l, name);
    ASSERT(i < l->count);
    ASSERT(bytes_eq(l->at[i]->name, name));
    auth__record_unref(a->alloc, l->at[i]);
    l->count--;
    memmove(l->at + i, l->at + i + 1, (l->count - i) * sizeof(struct auth__record *));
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
    if (list_copy(a->alloc, &a->users, &copy->users) < 0 ||
        list_copy(a->alloc, &a->roles, &copy->roles) < 0) {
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
    list_deinit(a->alloc, &a->users);
    list_deinit(a->alloc, &a->roles);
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

size_t auth_user_count(const struct auth *a)
{
    return a->users.count;
}

const struct auth_user *auth_user_at(const struct auth *a, size_t i)
{
    ASSERT(i < a->users.count);
    return &((const struct auth__user *)a->users.at[i])->shown;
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
    ASSERT(i < a->roles.count);
    return &((const struct auth__role *)a->roles.at[i])->shown;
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
    return t == TABLE_AUTH_ROLES ? auth__set_role(a, value) : auth__set_user(a, value);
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
    *out = a;
    return 0;
}

/* ---- rows ---- */

/* Orders the heads of two lists; a list that has ended is last. */
static int head_order(const struct auth__list *from, size_t i, const struct auth__list *to,
                      size_t k)
{
    if (i == from->count) return 1;
    if (k == to->count) return -1;
    return from->at[i] == to->at[k] ? 0 : bytes_cmp(from->at[i]->name, to->at[k]->name);
}

static int diff_lists(const struct auth__list *from, const struct auth__list *to, enum table t,
                      auth_row_fn row, void *arg)
{
    size_t i = 0;
    size_t k = 0;
    int rc = 0;
    while (rc == 0 && (i < from->count || k < to->count)) {
        int order = head_order(from, i, to, k);
        if (order < 0) {
            rc = row(arg, t, from->at[i++]->name, NULL);
            continue;
        }
        const struct auth__record *now = to->at[k++];
        const struct auth__record *before = order == 0 ? from->at[i++] : NULL;
        if (before == now || (before != NULL && bytes_eq(before->row, now->row))) continue;
        rc = row(arg, t, now->name, &now->row);
    }
    return rc;
}

int auth_diff(const struct auth *from, const struct auth *to, auth_row_fn row, void *arg)
{
    int rc = diff_lists(&from->users, &to->users, TABLE_AUTH_USERS, row, arg);
    if (rc == 0) rc = diff_lists(&from->roles, &to->roles, TABLE_AUTH_ROLES, row, arg);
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
