/* Versions of the auth state: rights against a model, rows, and every allocation failing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "auth/auth_int.h"
#include "auth/live.h"
#include "base/err.h"
#include "base/prng.h"
#include "checked_lock.h"
#include "test_heap.h"

#define S bytes_str

static const struct bytes OPEN = {(const uint8_t *)"", 1};

static int change(struct auth **a, struct auth_change c)
{
    struct auth *next = NULL;
    int rc = auth_change(*a, &c, &next);
    if (rc < 0) return rc;
    auth_unref(*a);
    *a = next;
    return 0;
}

static int grant(struct auth **a, const char *role, struct auth_perm perm)
{
    return change(a, (struct auth_change){AUTH_ROLE_GRANT, .role = S(role), .perm = &perm});
}

/* Enables authentication, with a user "u" that has the empty roles "r0" and "r1". */
static int set_up(const struct alloc *alloc, struct auth **a)
{
    const struct auth_change steps[] = {
        {AUTH_USER_ADD, .user = S("root")},
        {AUTH_USER_GRANT_ROLE, .user = S("root"), .role = S("root")},
        {AUTH_USER_ADD, .user = S("u"), .hash_base64 = S("aGFzaA==")},
        {AUTH_ROLE_ADD, .role = S("r1")},
        {AUTH_ROLE_ADD, .role = S("r0")},
        {AUTH_USER_GRANT_ROLE, .user = S("u"), .role = S("r1")},
        {AUTH_USER_GRANT_ROLE, .user = S("u"), .role = S("r0")},
        {.kind = AUTH_ENABLE},
    };
    int rc = auth_new(alloc, a);
    for (size_t i = 0; rc == 0 && i < sizeof steps / sizeof *steps; i++) {
        rc = change(a, steps[i]);
    }
    return rc;
}

static int check(const struct auth *a, enum auth_right right, struct bytes key, struct bytes end)
{
    return auth_check_range(a, &(struct auth_caller){S("u"), auth_revision(a)}, right, key, end);
}

/* The model's keys are "a", "a\0", "b", "b\0", ...: an even one alone ends at the next one. */
enum { KEYS = 12 };

static struct bytes key_at(unsigned i)
{
    static const char TEXT[] = "a\0b\0c\0d\0e\0f";
    return i == KEYS ? OPEN : bytes_of(TEXT + i / 2 * 2, 1 + i % 2);
}

static void expect_model(const struct auth *a, enum auth_right right, const bool covered[KEYS])
{
    for (unsigned from = 0; from < KEYS; from++) {
        bool all = true;
        assert_int_equal(check(a, right, key_at(from), BYTES_EMPTY) == 0, covered[from]);
        for (unsigned to = from + 1; to <= KEYS; to++) {
            all = all && covered[to - 1];
            assert_int_equal(check(a, right, key_at(from), key_at(to)) == 0, all);
        }
    }
}

static void test_rights_are_the_union_of_all_roles(void **state)
{
    struct test_heap heap;
    struct prng r;
    test_heap_init(&heap);
    prng_init(&r, 20);
    for (int round = 0; round < 300; round++) {
        struct auth *a = NULL;
        bool covered[2][KEYS] = {{false}};
        assert_int_equal(set_up(&heap.alloc, &a), 0);
        for (unsigned from = 0; from < KEYS; from++) {
            if (prng_below(&r, 2) == 0) continue;
            unsigned to = from + 1 + (unsigned)prng_below(&r, KEYS - from < 4 ? KEYS - from : 4);
            int32_t type = (int32_t)prng_below(&r, 4);
            struct bytes end = to == from + 1 && from % 2 == 0 ? BYTES_EMPTY : key_at(to);
            const char *role = prng_below(&r, 2) == 0 ? "r0" : "r1";
            assert_int_equal(grant(&a, role, (struct auth_perm){type, key_at(from), end}), 0);
            for (unsigned k = from; k < to; k++) {
                covered[AUTH_READ][k] |= type == AUTH_READ || type == AUTH_READWRITE;
                covered[AUTH_WRITE][k] |= type == AUTH_WRITE || type == AUTH_READWRITE;
            }
        }
        expect_model(a, AUTH_READ, covered[AUTH_READ]);
        expect_model(a, AUTH_WRITE, covered[AUTH_WRITE]);
        auth_unref(a);
    }
    test_heap_check_empty(&heap);
}

static void test_an_inverted_range_depends_on_the_tree(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    assert_int_equal(grant(&a, "r0", (struct auth_perm){.key = S("m")}), 0);
    assert_int_equal(grant(&a, "r0", (struct auth_perm){.key = S("x")}), 0);
    assert_int_equal(check(a, AUTH_READ, S("x"), S("n")), 0);
    assert_int_equal(check(a, AUTH_READ, S("x"), S("a")), E_PERMISSION_DENIED); /* m is the root */
    assert_int_equal(grant(&a, "r0", (struct auth_perm){.key = S("z")}), 0);
    assert_int_equal(check(a, AUTH_READ, S("x"), S("a")), 0); /* now x is */
    assert_int_equal(check(a, AUTH_READ, S("y"), S("a")), E_PERMISSION_DENIED);
    auth_unref(a);
    test_heap_check_empty(&heap);
}

static void test_only_the_first_permission_of_a_key_is_replaced(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    const char *const ends[] = {"b", "c", "b", "c"};
    for (int i = 0; i < 4; i++) {
        assert_int_equal(grant(&a, "r0", (struct auth_perm){i / 2, S("a"), S(ends[i])}), 0);
    }
    const struct auth_role *r = auth_role_find(a, S("r0"));
    assert_int_equal(r->perm_count, 3);
    assert_int_equal(r->perms[0].type, AUTH_WRITE);
    assert_int_equal(r->perms[1].type, AUTH_READ);
    auth_unref(a);
    test_heap_check_empty(&heap);
}

static int note_row(void *arg, enum table t, struct bytes key, const struct bytes *value)
{
    return buf_printf(arg, "%c%.*s ", value == NULL ? '-' : '+', (int)key.len, key.data);
}

static void test_a_change_writes_only_its_rows_and_spares_the_old_version(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    struct buf rows;
    test_heap_init(&heap);
    buf_init(&rows, &heap.alloc, 1024);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    struct auth *empty = auth_ref(a);
    assert_int_equal(grant(&a, "r0", (struct auth_perm){.key = S("k")}), 0);
    struct auth *granted = auth_ref(a);
    assert_int_equal(change(&a, (struct auth_change){AUTH_ROLE_DELETE, .role = S("r0")}), 0);
    assert_int_equal(auth_diff(empty, granted, note_row, &rows), 0);
    assert_int_equal(auth_diff(granted, a, note_row, &rows), 0);
    assert_true(bytes_eq(buf_bytes(&rows), S("+r0 +authRevision +u -r0 +authRevision ")));
    assert_int_equal(change(&a, (struct auth_change){AUTH_ROLE_DELETE, .role = S("r1")}), 0);
    buf_reset(&rows);
    assert_int_equal(auth_diff(granted, a, note_row, &rows), 0);
    assert_true(bytes_eq(buf_bytes(&rows), S("+u -r0 -r1 +authRevision ")));
    assert_int_equal(check(granted, AUTH_READ, S("k"), BYTES_EMPTY), 0);
    assert_int_equal(check(a, AUTH_READ, S("k"), BYTES_EMPTY), E_PERMISSION_DENIED);
    auth_unref(empty);
    auth_unref(granted);
    auth_unref(a);
    buf_deinit(&rows);
    test_heap_check_empty(&heap);
}

#define ROW(literal) bytes_of(literal, sizeof(literal) - 1)

/* Reads the row of a user or role, and writes it again. */
static void expect_same_row(const struct auth *a, bool is_user, struct bytes row)
{
    struct auth__record *r = NULL;
    struct buf out;
    buf_init(&out, a->alloc, 1024);
    assert_int_equal(is_user ? auth__user_new(a, row, &r) : auth__role_new(a->alloc, row, &r), 0);
    assert_int_equal(is_user ? auth__user_put(r->user, &out)
                             : auth__role_put(&((struct auth__role *)r)->shown, &out),
                     0);
    assert_true(bytes_eq(buf_bytes(&out), row));
    auth__record_unref(a->alloc, r);
    buf_deinit(&out);
}

static void test_rows_keep_their_bytes_and_the_order_of_permissions(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    struct auth__record *r = NULL;
    test_heap_init(&heap);
    assert_int_equal(auth_new(&heap.alloc, &a), 0);
    expect_same_row(a, true, ROW("\n\1u\x12\1h\x1a\3r\0\xff"));
    expect_same_row(a, true, ROW("\n\1u\x22\0"));
    expect_same_row(a, true, ROW("\n\1u\x22\2\x08\1"));
    expect_same_row(a, false, ROW("\n\1r\x12\x08\x08\2\x12\1z\x1a\1\0\x12\3\x12\1k\x12\0"));
    expect_same_row(a, false, ROW("\n\1r\x12\x0b\x08\xff\xff\xff\xff\xff\xff\xff\xff\xff\1"));
    assert_int_equal(auth__user_new(a, ROW("\x22\1\x08"), &r), E_CORRUPT);
    assert_int_equal(auth__role_new(a->alloc, ROW("\x12\1\x08"), &r), E_CORRUPT);
    auth_unref(a);
    test_heap_check_empty(&heap);
}

/* ---- simple tokens ---- */

static struct checked_lock lock;
static size_t wiped_bytes;

static void wipe(void *secret, size_t len)
{
    memset(secret, 0, len);
    wiped_bytes += len;
}

static int live_new(struct test_heap *heap, struct auth_live **out)
{
    static const struct rwlock LOCK = CHECKED_LOCK(&lock);
    const struct auth_live_opts opts = {&heap->alloc, &LOCK, 10, memcmp, wipe, NULL, NULL};
    return auth_live_new(&opts, out);
}

static int use(struct test_heap *heap, struct auth_live *l, uint64_t index, int64_t now_ns)
{
    struct buf user;
    buf_init(&user, &heap->alloc, 64);
    int rc = auth_live_use_token(l, index, S("secret"), now_ns, &user);
    checked_lock_expect_free(&lock);
    assert_int_equal(user.len > 0, rc == 0);
    buf_deinit(&user);
    return rc;
}

static void test_tokens_live_from_their_last_use_and_are_swept(void **state)
{
    struct test_heap heap;
    struct auth_live *l = NULL;
    test_heap_init(&heap);
    assert_int_equal(live_new(&heap, &l), 0);
    assert_int_equal(auth_live_add_token(l, 1, S("secret"), S("u"), 0), 0);
    assert_int_equal(use(&heap, l, 1, 10), 0);
    assert_int_equal(use(&heap, l, 1, 20), 0);
    assert_int_equal(use(&heap, l, 2, 20), E_INVALID_AUTH_TOKEN);
    assert_int_equal(use(&heap, l, 1, 31), E_INVALID_AUTH_TOKEN);
    for (int64_t now = 40; now < 10000; now++) {
        assert_int_equal(auth_live_add_token(l, (uint64_t)now, S("secret"), S("u"), now), 0);
    }
    assert_true(heap.live_blocks < 40);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

static void test_a_learned_token_lives_from_when_the_member_was_current(void **state)
{
    struct test_heap heap;
    struct auth_live *l = NULL;
    test_heap_init(&heap);
    assert_int_equal(live_new(&heap, &l), 0);
    auth_live_set_current(l, INT64_MIN);
    assert_int_equal(auth_live_learn_token(l, 1, S("secret"), S("u"), 100), 0);
    assert_int_equal(auth_live_add_token(l, 2, S("secret"), S("u"), 100), 0);
    auth_live_set_current(l, 95);
    assert_int_equal(auth_live_learn_token(l, 3, S("secret"), S("u"), 100), 0);
    assert_int_equal(auth_live_learn_token(l, 4, S("secret"), S("u"), 100), 0);
    assert_int_equal(use(&heap, l, 1, 100), E_INVALID_AUTH_TOKEN);
    assert_int_equal(use(&heap, l, 2, 110), 0);
    assert_int_equal(use(&heap, l, 3, 105), 0);
    assert_int_equal(use(&heap, l, 4, 106), E_INVALID_AUTH_TOKEN);
    assert_int_equal(auth_live_learn_token(l, 5, S("secret"), S("u"), 105), 0);
    assert_int_equal(use(&heap, l, 5, 105), 0);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

static void test_only_a_loss_of_access_narrows(void **state)
{
    const struct auth_perm reads = {AUTH_READ, S("a"), S("b")};
    const struct auth_perm both = {AUTH_READWRITE, S("a"), S("b")};
    const struct {
        struct auth_change change;
        bool narrows, sets_password;
    } steps[] = {
        {{AUTH_USER_ADD, .user = S("v")}, false, false},
        {{AUTH_ROLE_ADD, .role = S("r2")}, false, false},
        {{AUTH_USER_GRANT_ROLE, .user = S("u"), .role = S("r2")}, false, false},
        {{AUTH_ROLE_GRANT, .role = S("r2"), .perm = &reads}, false, false},
        {{AUTH_ROLE_GRANT, .role = S("r2"), .perm = &both}, false, false},
        {{AUTH_ROLE_GRANT, .role = S("r2"), .perm = &reads}, true, false},
        {{AUTH_ROLE_REVOKE, .role = S("r2"), .perm = &reads}, true, false},
        {{AUTH_USER_CHANGE_PASSWORD, .user = S("u"), .hash_base64 = S("aGFzaA==")}, true, true},
        {{AUTH_USER_REVOKE_ROLE, .user = S("u"), .role = S("r1")}, true, false},
        {{AUTH_ROLE_DELETE, .role = S("r2")}, true, false},
        {{AUTH_USER_DELETE, .user = S("v")}, true, false},
        {{.kind = AUTH_DISABLE}, false, false},
        {{.kind = AUTH_ENABLE}, true, false},
    };
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    for (size_t i = 0; i < sizeof steps / sizeof *steps; i++) {
        const uint64_t stamp = auth_stamp(a);
        const uint64_t before = auth_user_find(a, S("u"))->password_revision;
        assert_int_equal(change(&a, steps[i].change), 0);
        assert_true(auth_stamp(a) > stamp);
        assert_int_equal(auth_narrowed_since(a, stamp), steps[i].narrows);
        assert_int_equal(auth_user_find(a, S("u"))->password_revision,
                         steps[i].sets_password ? auth_revision(a) : before);
    }
    auth_unref(a);
    test_heap_check_empty(&heap);
}

/* An installed snapshot can hold a change of password that this member never applied. */
static void test_publishing_another_password_drops_tokens(void **state)
{
    struct test_heap heap;
    struct auth_live *l = NULL;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(live_new(&heap, &l), 0);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    auth_live_publish(l, a);
    assert_int_equal(auth_live_add_token(l, 1, S("secret"), S("u"), 0), 0);
    assert_int_equal(auth_live_add_token(l, 2, S("secret"), S("root"), 0), 0);
    assert_int_equal(change(&a, (struct auth_change){AUTH_USER_CHANGE_PASSWORD, .user = S("u")}),
                     0);
    auth_live_publish(l, a);
    assert_int_equal(use(&heap, l, 1, 0), E_INVALID_AUTH_TOKEN);
    assert_int_equal(use(&heap, l, 2, 0), 0);
    auth_unref(a);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

/* Changes the user, or the role, "t0042". */
static int tenant(struct auth **a, enum auth_change_kind kind, unsigned number)
{
    char name[16];
    (void)snprintf(name, sizeof name, "t%04u", number);
    return change(a, (struct auth_change){kind, .user = S(name), .role = S(name),
                                          .perm = &(struct auth_perm){.key = S("k")}});
}

static int count_user_row(void *count, enum table t, struct bytes key, const struct bytes *value)
{
    *(size_t *)count += t == TABLE_AUTH_USERS;
    return 0;
}

/* Adds all users in a scattered order, and deletes them in another. */
static void test_many_users_stay_sorted(void **state)
{
    enum { USERS = 307 };
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(auth_new(&heap.alloc, &a), 0);
    for (unsigned n = 1; n <= 2 * USERS; n++) {
        struct auth *before = auth_ref(a);
        size_t rows = 0;
        bool adds = n <= USERS;
        assert_int_equal(
            tenant(&a, adds ? AUTH_USER_ADD : AUTH_USER_DELETE, n * (adds ? 97 : 2) % USERS), 0);
        assert_int_equal(auth_diff(before, a, count_user_row, &rows), 0);
        assert_int_equal(rows, 1);
        assert_int_equal(auth_user_count(a), adds ? n : 2 * USERS - n);
        for (size_t i = 1; i < auth_user_count(before); i++) {
            const struct auth_user *u = auth_user_at(before, i);
            assert_true(bytes_cmp(auth_user_at(before, i - 1)->name, u->name) < 0);
            assert_ptr_equal(auth_user_find(before, u->name), u);
        }
        auth_unref(before);
    }
    auth_unref(a);
    test_heap_check_empty(&heap);
}

/* Every chunk but the first loses its second user meanwhile, so a visit to all users crashes. */
static void test_a_change_visits_one_chunk_of_users(void **state)
{
    static const enum auth_change_kind LIFE[] = {
        AUTH_ROLE_ADD,    AUTH_USER_ADD,    AUTH_USER_GRANT_ROLE,      AUTH_ROLE_GRANT,
        AUTH_ROLE_REVOKE, AUTH_ROLE_DELETE, AUTH_USER_CHANGE_PASSWORD, AUTH_USER_DELETE};
    enum { USERS = 500 };
    struct auth__record *hidden[USERS] = {0};
    struct test_heap heap;
    struct auth_live *l = NULL;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(live_new(&heap, &l), 0);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    for (unsigned n = 3; n < 3 * USERS; n++) {
        assert_int_equal(tenant(&a, LIFE[n % 3], n / 3), 0);
    }
    auth_live_publish(l, a);
    assert_true(a->users.slot_count > 10);
    for (size_t k = 1; k < a->users.slot_count; k++) {
        hidden[k] = a->users.slots[k].chunk->at[1];
        a->users.slots[k].chunk->at[1] = NULL;
    }
    for (size_t i = 0; i < sizeof LIFE / sizeof *LIFE; i++) {
        assert_int_equal(tenant(&a, LIFE[i], 0), 0);
        auth_live_publish(l, a);
    }
    for (size_t k = 1; k < a->users.slot_count; k++) {
        a->users.slots[k].chunk->at[1] = hidden[k];
    }
    auth_unref(a);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

static void test_a_role_reaches_its_users_in_every_chunk(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    for (unsigned n = 0; n < 200; n++) {
        assert_int_equal(tenant(&a, AUTH_USER_ADD, n), 0);
        struct auth_change c = {AUTH_USER_GRANT_ROLE, auth_user_at(a, n + 1)->name,
                                .role = S("r0")};
        assert_int_equal(change(&a, c), 0);
    }
    assert_int_equal(grant(&a, "r0", (struct auth_perm){.key = S("k")}), 0);
    for (size_t i = 0; i < auth_user_count(a); i++) {
        struct auth_caller who = {auth_user_at(a, i)->name, auth_revision(a)};
        assert_int_equal(auth_check_range(a, &who, AUTH_READ, S("k"), BYTES_EMPTY), 0);
    }
    assert_int_equal(change(&a, (struct auth_change){AUTH_ROLE_DELETE, .role = S("r0")}), 0);
    for (size_t i = 0; i < auth_user_count(a); i++) {
        assert_false(auth_user_has_role(auth_user_at(a, i), S("r0")));
    }
    auth_unref(a);
    test_heap_check_empty(&heap);
}

static void everything(struct test_heap *heap, void *arg)
{
    struct auth *a = NULL;
    struct auth_live *l = NULL;
    const struct auth_perm perm = {.key = S("k")};
    int rc = set_up(&heap->alloc, &a);
    if (rc == 0) rc = grant(&a, "r0", perm);
    if (rc == 0) rc = check(a, AUTH_READ, S("k"), S("a"));
    if (rc == 0) rc = live_new(heap, &l);
    if (rc == 0) rc = auth_live_add_token(l, 1, S("secret"), S("u"), 0);
    if (rc == 0)
        rc = change(&a, (struct auth_change){AUTH_ROLE_REVOKE, .role = S("r0"), .perm = &perm});
    if (rc == 0) rc = change(&a, (struct auth_change){AUTH_ROLE_DELETE, .role = S("r1")});
    if (rc == 0) rc = change(&a, (struct auth_change){AUTH_USER_DELETE, .user = S("u")});
    for (unsigned n = 0; rc == 0 && n < AUTH_CHUNK_RECORDS; n++) {
        rc = tenant(&a, AUTH_USER_ADD, n);
    }
    assert_int_equal(rc, heap->failure_count > 0 ? E_NOMEM : 0);
    auth_live_free(l);
    auth_unref(a);
}

static void test_every_allocation_may_fail(void **state)
{
    assert_true(test_heap_every_failure(everything, NULL) > 40);
}

static void test_a_token_needs_its_whole_secret_and_names_its_user(void **state)
{
    struct test_heap heap;
    struct auth_live *l = NULL;
    struct buf user;
    test_heap_init(&heap);
    buf_init(&user, &heap.alloc, 64);
    assert_int_equal(live_new(&heap, &l), 0);
    assert_int_equal(auth_live_add_token(l, 1, S("secret"), S("u"), 0), 0);
    assert_int_equal(auth_live_add_token(l, 2, BYTES_EMPTY, S("u"), 0), 0);
    assert_int_equal(auth_live_use_token(l, 1, S("secre"), 0, &user), E_INVALID_AUTH_TOKEN);
    assert_int_equal(auth_live_use_token(l, 1, S("secreT"), 0, &user), E_INVALID_AUTH_TOKEN);
    assert_int_equal(auth_live_use_token(l, 2, BYTES_EMPTY, 0, &user), E_INVALID_AUTH_TOKEN);
    assert_int_equal(auth_live_use_token(l, 1, S("secret"), 0, &user), 0);
    assert_true(bytes_eq(buf_bytes(&user), S("u")));
    assert_int_equal(auth_live_hash(l, S("password"), &user), E_UNSUPPORTED);
    buf_deinit(&user);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

static void test_tokens_are_wiped_with_their_user_or_with_authentication(void **state)
{
    static const char *const USERS[] = {"u", "t0001", "root"};
    struct test_heap heap;
    struct auth_live *l = NULL;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(live_new(&heap, &l), 0);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    assert_int_equal(tenant(&a, AUTH_USER_ADD, 1), 0);
    auth_live_publish(l, a);
    for (size_t i = 0; i < 3; i++)
        assert_int_equal(auth_live_add_token(l, i, S("secret"), S(USERS[i]), 0), 0);
    wiped_bytes = 0;
    for (size_t gone = 0; gone < 3; gone++) {
        if (gone == 0) auth_live_drop_tokens(l, S("u"));
        if (gone > 0)
            assert_int_equal(tenant(&a, gone == 1 ? AUTH_USER_DELETE : AUTH_DISABLE, 1), 0);
        auth_live_publish(l, a);
        for (size_t i = 0; i < 3; i++)
            assert_int_equal(use(&heap, l, i, 0), i <= gone ? E_INVALID_AUTH_TOKEN : 0);
        assert_int_equal(wiped_bytes, (gone + 1) * strlen("secret"));
    }
    auth_unref(a);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

static void test_a_cached_version_is_replaced_once_for_each_publication(void **state)
{
    struct test_heap heap;
    struct auth_live *l = NULL;
    struct auth *a = NULL;
    struct auth *cached = NULL;
    test_heap_init(&heap);
    assert_int_equal(live_new(&heap, &l), 0);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    for (int published = 0; published < 2; published++) {
        assert_true(auth_live_refresh(l, &cached));
        assert_false(auth_live_refresh(l, &cached));
        assert_int_equal(cached == a, published);
        assert_int_equal(auth_live_stamp(l), auth_stamp(cached));
        auth_live_publish(l, a);
    }
    auth_unref(cached);
    auth_unref(a);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

static void test_a_token_has_one_spelling(void **state)
{
    static const char *const MALFORMED[] = {"", "a", "a.", "a.01", "a.1x", "a.-1", "a.1.2"};
    struct bytes prefix;
    uint64_t index = 1;
    for (size_t i = 0; i < sizeof MALFORMED / sizeof *MALFORMED; i++)
        assert_false(auth_token_split(S(MALFORMED[i]), &prefix, &index));
    assert_true(auth_token_split(S("a.0"), &prefix, &index));
    assert_int_equal(index, 0);
    assert_true(auth_token_split(S("abc.10"), &prefix, &index));
    assert_true(bytes_eq(prefix, S("abc")));
    assert_int_equal(index, 10);
}

static void test_a_user_keeps_the_other_roles_in_order(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    assert_int_equal(
        change(&a, (struct auth_change){AUTH_USER_GRANT_ROLE, .user = S("u"), .role = S("root")}),
        0);
    assert_true(bytes_eq(auth_user_find(a, S("u"))->roles[1], S("r1")));
    assert_int_equal(
        change(&a, (struct auth_change){AUTH_USER_REVOKE_ROLE, .user = S("u"), .role = S("r1")}),
        0);
    const struct auth_user *u = auth_user_find(a, S("u"));
    assert_int_equal(u->role_count, 2);
    assert_true(bytes_eq(u->roles[0], S("r0")) && bytes_eq(u->roles[1], S("root")));
    auth_unref(a);
    test_heap_check_empty(&heap);
}

static void test_a_token_in_use_does_not_hold_up_the_sweep(void **state)
{
    struct test_heap heap;
    struct auth_live *l = NULL;
    test_heap_init(&heap);
    assert_int_equal(live_new(&heap, &l), 0);
    for (int64_t now = 1; now < 200; now++) {
        assert_int_equal(auth_live_learn_token(l, (uint64_t)now, S("secret"), S("u"), now), 0);
        assert_int_equal(use(&heap, l, 1, now), 0);
        assert_int_equal(use(&heap, l, (uint64_t)now, now), 0);
    }
    assert_true(heap.live_blocks < 40);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

static void test_a_role_reaches_a_user_behind_chunks_that_lack_it(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    for (unsigned n = 0; n < 2 * AUTH_CHUNK_RECORDS; n++)
        assert_int_equal(tenant(&a, AUTH_USER_ADD, n), 0);
    assert_int_equal(change(&a, (struct auth_change){AUTH_ROLE_ADD, .role = S("r2")}), 0);
    assert_int_equal(
        change(&a, (struct auth_change){AUTH_USER_GRANT_ROLE, .user = S("u"), .role = S("r2")}), 0);
    assert_int_equal(grant(&a, "r2", (struct auth_perm){.key = S("k")}), 0);
    assert_int_equal(check(a, AUTH_READ, S("k"), BYTES_EMPTY), 0);
    /* A stored user may also name a role that does not exist. */
    assert_int_equal(auth__set_user(a, S("\x0a\x01u\x1a\x04gone\x1a\x02r2"), 1), 0);
    assert_int_equal(check(a, AUTH_READ, S("k"), BYTES_EMPTY), 0);
    auth_unref(a);
    test_heap_check_empty(&heap);
}

static void test_a_deleted_role_leaves_each_holder_its_own_other_roles(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    assert_int_equal(
        change(&a, (struct auth_change){AUTH_USER_GRANT_ROLE, AUTH_ROOT, .role = S("r0")}), 0);
    assert_int_equal(change(&a, (struct auth_change){AUTH_ROLE_DELETE, .role = S("r0")}), 0);
    assert_int_equal(auth_user_find(a, S("u"))->role_count, 1);
    assert_int_equal(check(a, AUTH_READ, S("k"), BYTES_EMPTY), E_PERMISSION_DENIED);
    auth_unref(a);
    test_heap_check_empty(&heap);
}

static void test_a_role_reaches_its_user_after_a_deletion_late_in_the_chunk(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    for (unsigned n = 0; n < AUTH_CHUNK_RECORDS - 3; n++)
        assert_int_equal(tenant(&a, AUTH_USER_ADD, n), 0);
    assert_int_equal(tenant(&a, AUTH_USER_DELETE, AUTH_CHUNK_RECORDS - 4), 0);
    assert_int_equal(grant(&a, "r0", (struct auth_perm){.key = S("k")}), 0);
    assert_int_equal(check(a, AUTH_READ, S("k"), BYTES_EMPTY), 0);
    auth_unref(a);
    test_heap_check_empty(&heap);
}

/* Both rows have an unknown field. The ranges: ["", "c"), ["e", "e"), ["h", "g") and "k". */
static void test_stored_permissions_without_keys_grant_nothing(void **state)
{
    struct test_heap heap;
    struct auth *a = NULL;
    test_heap_init(&heap);
    assert_int_equal(set_up(&heap.alloc, &a), 0);
    assert_int_equal(auth__set_role(a, S("\x78\1\n\1r\x12\3\x1a\1c\x12\6\x12\1e\x1a\1e"
                                         "\x12\6\x12\1h\x1a\1g\x12\3\x12\1k")),
                     0);
    const size_t allocations = heap.allocation_count;
    assert_int_equal(auth__set_user(a, S("\x78\1\n\1u\x1a\1r"), 1), 0);
    assert_int_equal(heap.allocation_count, allocations + 1); /* no other version has the chunk */
    struct auth__record *u = auth__record_ref(auth__find(&a->users, S("u")));
    assert_int_equal(((struct auth__user *)u)->rights[AUTH_READ].count, 1);
    assert_int_equal(check(a, AUTH_READ, S("b"), BYTES_EMPTY), E_PERMISSION_DENIED);
    assert_int_equal(check(a, AUTH_READ, S("k"), BYTES_EMPTY), 0);
    auth_unref(a);
    auth__record_unref(&heap.alloc, u); /* which frees its role */
    test_heap_check_empty(&heap);
}

static void test_without_a_ttl_no_token_is_kept(void **state)
{
    struct test_heap heap;
    struct auth_live *l = NULL;
    const struct rwlock face = CHECKED_LOCK(&lock);
    test_heap_init(&heap);
    const struct auth_live_opts opts = {&heap.alloc, &face, 0, memcmp, wipe, NULL, NULL};
    assert_int_equal(auth_live_new(&opts, &l), 0);
    assert_int_equal(auth_live_add_token(l, 1, S("secret"), S("u"), 0), 0);
    assert_int_equal(use(&heap, l, 1, 0), E_INVALID_AUTH_TOKEN);
    auth_live_free(l);
    test_heap_check_empty(&heap);
}

static void test_a_grant_conflicts_with_any_copy_of_another_type(void **state)
{
    const struct auth_perm perms[] = {{AUTH_WRITE, S("a"), S("b")}, {AUTH_READ, S("a"), S("b")}};
    assert_int_equal(auth_grant_effect(&(struct auth_role){S("r"), perms, 2}, &perms[1]),
                     AUTH_GRANT_CONFLICTS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_rights_are_the_union_of_all_roles),
        cmocka_unit_test(test_an_inverted_range_depends_on_the_tree),
        cmocka_unit_test(test_only_the_first_permission_of_a_key_is_replaced),
        cmocka_unit_test(test_a_change_writes_only_its_rows_and_spares_the_old_version),
        cmocka_unit_test(test_rows_keep_their_bytes_and_the_order_of_permissions),
        cmocka_unit_test(test_tokens_live_from_their_last_use_and_are_swept),
        cmocka_unit_test(test_a_learned_token_lives_from_when_the_member_was_current),
        cmocka_unit_test(test_only_a_loss_of_access_narrows),
        cmocka_unit_test(test_publishing_another_password_drops_tokens),
        cmocka_unit_test(test_many_users_stay_sorted),
        cmocka_unit_test(test_a_change_visits_one_chunk_of_users),
        cmocka_unit_test(test_a_role_reaches_its_users_in_every_chunk),
        cmocka_unit_test(test_every_allocation_may_fail),
        cmocka_unit_test(test_a_token_needs_its_whole_secret_and_names_its_user),
        cmocka_unit_test(test_tokens_are_wiped_with_their_user_or_with_authentication),
        cmocka_unit_test(test_a_cached_version_is_replaced_once_for_each_publication),
        cmocka_unit_test(test_a_token_has_one_spelling),
        cmocka_unit_test(test_a_user_keeps_the_other_roles_in_order),
        cmocka_unit_test(test_a_token_in_use_does_not_hold_up_the_sweep),
        cmocka_unit_test(test_a_role_reaches_a_user_behind_chunks_that_lack_it),
        cmocka_unit_test(test_a_deleted_role_leaves_each_holder_its_own_other_roles),
        cmocka_unit_test(test_a_role_reaches_its_user_after_a_deletion_late_in_the_chunk),
        cmocka_unit_test(test_stored_permissions_without_keys_grant_nothing),
        cmocka_unit_test(test_without_a_ttl_no_token_is_kept),
        cmocka_unit_test(test_a_grant_conflicts_with_any_copy_of_another_type),
    };
    return cmocka_run_group_tests_name("auth", tests, NULL, NULL);
}
