/* Random changes against a model. After each one, the version and what its rows load as must show
 * the model's users, roles and verdicts. Every allocation, read and write fails in turn. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "auth/auth.h"
#include "base/err.h"
#include "base/prng.h"
#include "fake_backend.h"
#include "test_heap.h"

#define S bytes_str

/* Upstream's sort is stable up to PERMS_MAX. */
enum { NOBODY = 0, ROOT = 2, NAMES = 4, HASHES = 4, BAD_HASH = 3, PERMS_MAX = 12 };

static const char *const NAME[NAMES] = {"", "a", "root", "z"};
static const char *const BASE64[HASHES] = {"", "eA==", "eXk=", "*"};
static const char *const HASH[HASHES] = {"", "x", "yy"};

struct user {
    bool exists, no_password;
    unsigned hash;
    bool holds[NAMES];
    uint64_t password_revision;
};

struct role {
    bool exists;
    struct auth_perm perms[PERMS_MAX];
    size_t count;
};

struct model {
    bool enabled;
    uint64_t revision;
    struct user users[NAMES];
    struct role roles[NAMES];
};

struct step {
    enum auth_change_kind kind;
    unsigned user, role, hash;
    bool no_password;
    const struct auth_perm *perm;
};

enum { SAME = 1 };

/* ---- the model: each rule returns 0, SAME or upstream's error ---- */

static int switch_to(struct model *m, bool enabled)
{
    if (m->enabled == enabled) return SAME;
    if (enabled && !m->users[ROOT].exists) return E_ROOT_USER_NOT_EXIST;
    if (enabled && !m->users[ROOT].holds[ROOT]) return E_ROOT_ROLE_NOT_EXIST;
    m->enabled = enabled;
    return 0;
}

static int set_password(struct model *m, const struct step *s, struct user u)
{
    if (!u.no_password && s->hash == BAD_HASH) return E_NO_PASSWORD_USER;
    u.hash = u.no_password ? 0 : s->hash;
    u.password_revision = m->revision + 1;
    m->users[s->user] = u;
    return 0;
}

static int add_user(struct model *m, const struct step *s)
{
    if (s->user == NOBODY) return E_USER_EMPTY;
    if (m->users[s->user].exists) return E_USER_ALREADY_EXIST;
    return set_password(m, s, (struct user){.exists = true, .no_password = s->no_password});
}

static int delete_user(struct model *m, unsigned user)
{
    if (m->enabled && user == ROOT) return E_INVALID_AUTH_MGMT;
    if (!m->users[user].exists) return E_USER_NOT_FOUND;
    m->users[user] = (struct user){0};
    return 0;
}

static int set_holds(struct model *m, const struct step *s, bool holds)
{
    struct user *u = &m->users[s->user];
    if (!holds && m->enabled && s->user == ROOT && s->role == ROOT) return E_INVALID_AUTH_MGMT;
    if (!u->exists) return E_USER_NOT_FOUND;
    if (holds && s->role != ROOT && !m->roles[s->role].exists) return E_ROLE_NOT_FOUND;
    if (u->holds[s->role] == holds) return holds ? SAME : E_ROLE_NOT_GRANTED;
    u->holds[s->role] = holds;
    return 0;
}

static int add_role(struct model *m, unsigned role)
{
    if (role == NOBODY) return E_ROLE_EMPTY;
    if (m->roles[role].exists) return E_ROLE_ALREADY_EXIST;
    m->roles[role].exists = true;
    return 0;
}

static int delete_role(struct model *m, unsigned role)
{
    if (m->enabled && role == ROOT) return E_INVALID_AUTH_MGMT;
    if (!m->roles[role].exists) return E_ROLE_NOT_FOUND;
    m->roles[role] = (struct role){0};
    for (unsigned u = 0; u < NAMES; u++)
        m->users[u].holds[role] = false;
    return 0;
}

static bool is_open(struct bytes end)
{
    return bytes_eq(end, bytes_of("", 1));
}

static bool same_range(const struct auth_perm *a, const struct auth_perm *b)
{
    return bytes_eq(a->key, b->key) && bytes_eq(a->range_end, b->range_end);
}

static int grant(struct role *r, const struct auth_perm *p)
{
    if (p == NULL) return E_PERMISSION_NOT_GIVEN;
    const bool ends = p->range_end.len > 0 && !is_open(p->range_end);
    if (p->key.len == 0 || (ends && bytes_cmp(p->key, p->range_end) >= 0))
        return E_INVALID_AUTH_MGMT;
    if (!r->exists) return E_ROLE_NOT_FOUND;
    size_t at = 0;
    while (at < r->count && bytes_cmp(r->perms[at].key, p->key) < 0)
        at++;
    if (at == r->count || !same_range(&r->perms[at], p)) {
        for (at = r->count++; at > 0 && bytes_cmp(r->perms[at - 1].key, p->key) > 0; at--)
            r->perms[at] = r->perms[at - 1];
    }
    r->perms[at] = *p;
    return 0;
}

static int revoke(struct role *r, const struct auth_perm *p)
{
    const size_t count = r->count;
    if (!r->exists) return E_ROLE_NOT_FOUND;
    r->count = 0;
    for (size_t i = 0; i < count; i++) {
        if (!same_range(&r->perms[i], p)) r->perms[r->count++] = r->perms[i];
    }
    return r->count == count ? E_PERMISSION_NOT_GRANTED : 0;
}

static int model_change(struct model *m, const struct step *s)
{
    const struct user u = m->users[s->user];
    switch (s->kind) {
    case AUTH_ENABLE: return switch_to(m, true);
    case AUTH_DISABLE: return switch_to(m, false);
    case AUTH_USER_ADD: return add_user(m, s);
    case AUTH_USER_DELETE: return delete_user(m, s->user);
    case AUTH_USER_CHANGE_PASSWORD: return u.exists ? set_password(m, s, u) : E_USER_NOT_FOUND;
    case AUTH_USER_GRANT_ROLE: return set_holds(m, s, true);
    case AUTH_USER_REVOKE_ROLE: return set_holds(m, s, false);
    case AUTH_ROLE_ADD: return add_role(m, s->role);
    case AUTH_ROLE_DELETE: return delete_role(m, s->role);
    case AUTH_ROLE_GRANT: return grant(&m->roles[s->role], s->perm);
    case AUTH_ROLE_REVOKE: break;
    }
    return revoke(&m->roles[s->role], s->perm);
}

static bool role_permits(const struct role *r, enum auth_right right, struct bytes key)
{
    bool permits = false;
    for (const struct auth_perm *p = r->perms; p < r->perms + r->count; p++) {
        const int order = bytes_cmp(key, p->key);
        const bool before_end = is_open(p->range_end) || bytes_cmp(key, p->range_end) < 0;
        const bool has_right = p->type == (int32_t)right || p->type == AUTH_READWRITE;
        permits |= has_right && (order == 0 || (order > 0 && before_end));
    }
    return permits;
}

static int model_check(const struct model *m, unsigned user, enum auth_right right,
                       struct bytes key)
{
    bool permitted = !m->enabled || m->users[user].holds[ROOT];
    for (unsigned r = 0; r < NAMES; r++)
        permitted |= m->users[user].holds[r] && role_permits(&m->roles[r], right, key);
    return permitted ? 0 : E_PERMISSION_DENIED;
}

static int model_check_root(const struct model *m, unsigned user)
{
    if (!m->enabled || m->users[user].holds[ROOT]) return 0;
    if (user == NOBODY) return E_USER_EMPTY;
    return m->users[user].exists ? E_PERMISSION_DENIED : E_USER_NOT_FOUND;
}

/* ---- comparing ---- */

static void expect_verdicts(const struct auth *a, const struct model *m, unsigned user)
{
    struct auth_caller who = {S(NAME[user]), m->revision};
    assert_int_equal(auth_check_root(a, &who), model_check_root(m, user));
    for (uint8_t k = 'a'; k <= (uint8_t)'d'; k++) {
        for (enum auth_right right = AUTH_READ; right <= AUTH_WRITE; right++) {
            assert_int_equal(auth_check_range(a, &who, right, bytes_of(&k, 1), BYTES_EMPTY),
                             model_check(m, user, right, bytes_of(&k, 1)));
        }
    }
    if (!m->enabled || m->users[user].holds[ROOT])
        assert_int_equal(auth_check_range(a, &who, AUTH_READ, S("z"), S("a")), 0);
    who.revision--;
    assert_int_equal(auth_check_range(a, &who, AUTH_READ, S("a"), BYTES_EMPTY),
                     m->enabled ? E_AUTH_OLD_REVISION : 0);
    who.revision = 0;
    assert_int_equal(auth_check_range(a, &who, AUTH_READ, S("a"), BYTES_EMPTY),
                     m->enabled ? E_USER_EMPTY : 0);
}

static void expect_user(const struct auth_user *seen, const struct user *u)
{
    size_t held = 0;
    assert_true(bytes_eq(seen->hash, S(HASH[u->hash])));
    assert_int_equal(seen->no_password, u->no_password);
    assert_true(seen->has_options);
    for (unsigned r = 0; r < NAMES; r++) {
        if (u->holds[r]) assert_true(bytes_eq(seen->roles[held++], S(NAME[r])));
    }
    assert_int_equal(seen->role_count, held);
}

static void expect_role(const struct auth_role *seen, const struct role *r)
{
    assert_int_equal(seen->perm_count, r->count);
    for (size_t i = 0; i < r->count; i++) {
        assert_true(same_range(&seen->perms[i], &r->perms[i]));
        assert_int_equal(seen->perms[i].type, r->perms[i].type);
    }
}

static void expect_state(const struct auth *a, const struct model *m, bool loaded)
{
    size_t users = 0;
    size_t roles = 0;
    assert_int_equal(auth_enabled(a), m->enabled);
    assert_int_equal(auth_revision(a), m->revision);
    for (unsigned i = 0; i < NAMES; i++) {
        const struct auth_user *u = auth_user_find(a, S(NAME[i]));
        const struct auth_role *r = auth_role_find(a, S(NAME[i]));
        assert_ptr_equal(u, m->users[i].exists ? auth_user_at(a, users++) : NULL);
        assert_ptr_equal(r, m->roles[i].exists ? auth_role_at(a, roles++) : NULL);
        if (u != NULL) expect_user(u, &m->users[i]);
        if (r != NULL) expect_role(r, &m->roles[i]);
        expect_verdicts(a, m, i);
        const uint64_t since = loaded ? m->revision : m->users[i].password_revision;
        assert_int_equal(auth_login_holds(a, &(struct auth_caller){S(NAME[i]), since}), u != NULL);
        assert_false(auth_login_holds(a, &(struct auth_caller){S(NAME[i]), since - 1}));
    }
    assert_int_equal(auth_user_count(a), users);
    assert_int_equal(auth_role_count(a), roles);
}

/* The effect of a grant, read from the role as it is after that grant. */
static void expect_effect(const struct auth_role *before, const struct role *after,
                          const struct auth_perm *p)
{
    size_t copies = 0;
    bool other_type = false;
    for (size_t i = 0; i < after->count; i++)
        copies += same_range(&after->perms[i], p);
    for (size_t i = 0; i < before->perm_count; i++)
        other_type |= same_range(&before->perms[i], p) && before->perms[i].type != p->type;
    const enum auth_grant again = other_type ? AUTH_GRANT_CONFLICTS : AUTH_GRANT_HELD;
    assert_int_equal(auth_grant_effect(before, p), copies == 1 ? AUTH_GRANT_EXACT : again);
}

/* ---- the real thing, with each call failing once ---- */

struct world {
    struct test_heap heap;
    struct fake_backend store;
    struct backend_tx *tx;
};

static int change(struct world *w, struct auth *a, const struct step *s, struct auth **out)
{
    const struct auth_change c = {
        s->kind, S(NAME[s->user]), S(NAME[s->role]), S(BASE64[s->hash]), s->no_password, s->perm};
    for (size_t n = 1;; n++) {
        w->heap.fail_at = w->heap.allocation_count + n;
        const int rc = auth_change(a, &c, out);
        if (w->heap.allocation_count < w->heap.fail_at) return rc;
        assert_int_equal(rc, E_NOMEM);
        assert_null(*out);
    }
}

static int write_row(void *arg, enum table t, struct bytes key, const struct bytes *value)
{
    struct world *w = arg;
    assert_true(w->store.fail_in > 0); /* nothing follows an error */
    const struct backend *b = &w->store.face;
    return value == NULL ? b->del(w->tx, t, key, NULL) : b->put(w->tx, t, key, *value, NULL);
}

static void save(struct world *w, const struct auth *from, const struct auth *to)
{
    const struct backend *b = &w->store.face;
    assert_int_equal(b->begin(b->arg, &w->tx, NULL), 0);
    for (size_t n = 1, done = false; !done; n++) {
        w->store.fail_in = n;
        const int rc = auth_diff(from, to, write_row, w);
        done = w->store.fail_in > 0;
        assert_int_equal(rc, done ? 0 : E_NOMEM);
    }
    w->store.fail_in = 0;
    assert_int_equal(b->commit(w->tx, NULL), 0);
}

/* Fails the n-th read, or the n-th allocation; with n = 0, neither. */
static int load(struct world *w, size_t n, bool of_heap, struct auth **out, struct errmsg *em)
{
    const struct backend *b = &w->store.face;
    struct backend_read *read = NULL;
    assert_int_equal(b->read_begin(b->arg, &read, NULL), 0);
    w->store.fail_in = of_heap ? 0 : n;
    w->heap.fail_at = of_heap ? w->heap.allocation_count + n : 0;
    const int rc = auth_load(&w->heap.alloc, b, read, out, em);
    const bool failed = of_heap ? w->heap.allocation_count >= w->heap.fail_at : !w->store.fail_in;
    if (n > 0) assert_int_equal(rc, failed ? E_NOMEM : 0);
    w->store.fail_in = w->heap.fail_at = 0;
    b->read_end(read);
    return rc;
}

static void expect_rows(struct world *w, const struct model *m, bool of_heap)
{
    struct auth *a = NULL;
    struct errmsg em = {""};
    for (size_t n = 1; load(w, n, of_heap, &a, &em) != 0; n++)
        assert_null(a);
    assert_string_equal(em.text, "");
    expect_state(a, m, true);
    assert_int_equal(auth_narrowed_since(a, auth_stamp(a) - 1), m->enabled);
    assert_false(auth_narrowed_since(a, auth_stamp(a)));
    auth_unref(a);
}

static struct step draw(struct prng *r, const struct model *m, struct auth_perm *perm)
{
    static const char KEYS[] = "abc";
    struct step s = {.kind = (enum auth_change_kind)prng_below(r, AUTH_ROLE_REVOKE + 6)};
    s.user = (unsigned)prng_below(r, NAMES);
    s.role = (unsigned)prng_below(r, NAMES);
    s.hash = (unsigned)prng_below(r, HASHES);
    s.no_password = prng_below(r, 4) == 0;
    if (s.kind > AUTH_ROLE_REVOKE) s.kind = AUTH_ROLE_GRANT;
    if (m->roles[s.role].count == PERMS_MAX) s.kind = AUTH_ROLE_REVOKE;
    perm->type = (int32_t)prng_below(r, 4);
    perm->key = prng_below(r, 16) == 0 ? BYTES_EMPTY : bytes_of(KEYS + prng_below(r, 2), 1);
    perm->range_end = prng_below(r, 4) == 0 ? BYTES_EMPTY : bytes_of(KEYS + prng_below(r, 4), 1);
    s.perm = s.kind == AUTH_ROLE_GRANT && prng_below(r, 16) == 0 ? NULL : perm;
    return s;
}

static void test_changes_follow_the_model_and_survive_a_restart(void **state)
{
    struct world w;
    struct model m = {.revision = 1};
    struct auth *a = NULL;
    struct prng r;
    prng_init(&r, 22);
    test_heap_init(&w.heap);
    fake_backend_init(&w.store);
    assert_int_equal(auth_new(&w.heap.alloc, &a), 0);
    for (int i = 0; i < 3000; i++) {
        struct auth_perm perm;
        struct auth *next = NULL;
        const struct step s = draw(&r, &m, &perm);
        const int expected = model_change(&m, &s);
        assert_int_equal(change(&w, a, &s, &next), expected == SAME ? 0 : expected);
        if (expected < 0) continue;
        m.revision += expected != SAME && s.kind != AUTH_ENABLE;
        assert_int_equal(next == a, expected == SAME);
        if (s.kind == AUTH_ROLE_GRANT)
            expect_effect(auth_role_find(a, S(NAME[s.role])), &m.roles[s.role], &perm);
        expect_state(next, &m, false);
        save(&w, a, next);
        if (i % 4 == 0) expect_rows(&w, &m, i % 8 == 0);
        auth_unref(a);
        a = next;
    }
    auth_unref(a);
    fake_backend_deinit(&w.store);
    test_heap_check_empty(&w.heap);
}

static void test_a_row_that_does_not_parse_is_named(void **state)
{
    static const struct {
        enum table table;
        const char *key, *value, *error;
    } ROWS[] = {
        {TABLE_AUTH, "authRevision", "1234567", "row \"authRevision\" of table auth is corrupt"},
        {TABLE_AUTH_ROLES, "r", "\n\2r", "row \"r\" of table authRoles is corrupt"},
        {TABLE_AUTH_USERS, "u", "\n\2u", "row \"u\" of table authUsers is corrupt"},
    };
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        struct world w;
        struct auth *a = NULL;
        struct errmsg em = {""};
        test_heap_init(&w.heap);
        fake_backend_init(&w.store);
        fake_backend_set(&w.store, ROWS[i].table, S(ROWS[i].key), S(ROWS[i].value));
        assert_int_equal(load(&w, 0, false, &a, &em), E_CORRUPT);
        assert_string_equal(em.text, ROWS[i].error);
        fake_backend_deinit(&w.store);
        test_heap_check_empty(&w.heap);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_changes_follow_the_model_and_survive_a_restart),
        cmocka_unit_test(test_a_row_that_does_not_parse_is_named),
    };
    return cmocka_run_group_tests_name("auth: changes", tests, NULL, NULL);
}
