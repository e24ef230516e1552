/* The entries of the Auth service, and the rights that the other entries need. */
#include "apply_fixture.h"

#include "apply/permit.h"
#include "auth/live.h"
#include "base/prng.h"
#include "log_lines.h"
#include "pb/wire.h"

/* Fields of an InternalRaftRequest. */
enum {
    HEADER = 100,
    ENABLE = 1000,
    DISABLE = 1011,
    LOGIN,
    STATUS,
    USER_ADD = 1100,
    USER_DELETE,
    USER_GET,
    PASSWORD,
    GRANT_ROLE,
    REVOKE_ROLE,
    USER_LIST,
    ROLE_LIST,
    ROLE_ADD = 1200,
    ROLE_DELETE,
    ROLE_GET,
    GRANT,
    REVOKE
};

#define READS_A_TO_C  "\x12\1a\x1a\1c"
#define WRITES_B_TO_D "\x08\1\x12\1b\x1a\1d"
#define WRITES_FROM_E "\x08\1\x12\1e\x1a\1z"
#define NO_PASSWORD   "\x08\1"

struct step {
    const char *caller;
    uint32_t request;
    const char *fields[4]; /* from number 1 on; NULL: absent */
    int error;
};

/* Afterwards "u" may read a and b, and write b, c, and e to y. */
static const struct step SET_UP[] = {
    {"", LOGIN, {"root"}, E_AUTH_NOT_ENABLED},
    {"", USER_ADD, {"root", "clear", NULL, "aGFzaA=="}, 0},
    {"", GRANT_ROLE, {"root", "root"}, 0},
    {"", ENABLE, {NULL}, 0},
    {"root", USER_ADD, {"u", "clear"}, 0},
    {"root", USER_ADD, {"certified", "clear", NO_PASSWORD}, 0},
    {"root", ROLE_ADD, {"r"}, 0},
    {"root", GRANT, {"r", READS_A_TO_C}, 0},
    {"root", GRANT, {"r", WRITES_B_TO_D}, 0},
    {"root", GRANT, {"r", WRITES_FROM_E}, 0},
    {"root", GRANT_ROLE, {"u", "r"}, 0},
};

static const struct step LATER[] = {
    {"u", ROLE_ADD, {"x"}, E_PERMISSION_DENIED},
    {"", STATUS, {NULL}, 0},
    {"", LOGIN, {"nobody", NULL, "secret"}, E_AUTH_FAILED},
    {"", LOGIN, {"certified", NULL, "secret"}, E_AUTH_FAILED},
    {"", LOGIN, {"u", NULL, "secret"}, 0},
    {"u", USER_GET, {"u"}, 0},
    {"u", USER_GET, {"root"}, E_PERMISSION_DENIED},
    {"root", USER_GET, {"u"}, 0},
    {"root", USER_GET, {"nobody"}, E_USER_NOT_FOUND},
    {"u", ROLE_GET, {"r"}, 0},
    {"certified", ROLE_GET, {"r"}, E_PERMISSION_DENIED},
    {"nobody", ROLE_GET, {"r"}, E_USER_NOT_FOUND},
    {"root", ROLE_GET, {"r"}, 0},
    {"root", ROLE_GET, {"x"}, E_ROLE_NOT_FOUND},
    {"u", USER_LIST, {NULL}, E_PERMISSION_DENIED},
    {"root", ROLE_LIST, {NULL}, 0},
    {"root", GRANT, {"r"}, E_PERMISSION_NOT_GIVEN},
    {"root", REVOKE, {"r", "a", "c"}, 0},
    {"root", REVOKE, {"r", "a", "c"}, E_PERMISSION_NOT_GRANTED},
    {"root", PASSWORD, {"u", "other", "*"}, E_NO_PASSWORD_USER},
    {"root", PASSWORD, {"u", "other"}, 0},
    {"root", REVOKE_ROLE, {"u", "r"}, 0},
    {"u", ROLE_GET, {"r"}, E_PERMISSION_DENIED},
    {"root", ROLE_DELETE, {"r"}, 0},
    {"root", USER_DELETE, {"u"}, 0},
    {"root", DISABLE, {NULL}, 0},
};

#define COUNT(array) (sizeof(array) / sizeof *(array))

static struct world w;
static struct log_lines said;

static void wipe(void *secret, size_t len)
{
    memset(secret, 0, len);
}

/* The hash of "clear" is "made". Others have none. */
static int hash(void *arg, struct bytes password, struct buf *out)
{
    return bytes_eq(password, bytes_str("clear")) ? buf_put_str(out, "bWFkZQ==") : E_UNSUPPORTED;
}

static void begin(void)
{
    world_init(&w);
    log_lines_init(&said);
    const struct auth_live_opts opts = {&w.heap.alloc, &fixture_lock, 10, memcmp, wipe, hash, NULL};
    assert_int_equal(auth_live_new(&opts, &w.auth_live), 0);
    w.log = &said.face;
    assert_int_equal(world_start(&w), 0);
}

static void end(void)
{
    world_stop(&w);
    auth_live_free(w.auth_live);
    world_close(&w);
}

static enum apply_state play(const struct step *s)
{
    struct buf part;
    struct buf whole;
    buf_init(&part, &w.store_heap.alloc, 1 << 20);
    buf_init(&whole, &w.store_heap.alloc, 1 << 20);
    int rc = pb_put_uint(&part, 1, ++w.request_id) | pb_put_bytes(&part, 2, bytes_str(s->caller)) |
             pb_put_bytes(&whole, HEADER, buf_bytes(&part));
    buf_reset(&part);
    for (uint32_t i = 0; i < COUNT(s->fields); i++) {
        if (s->fields[i] != NULL) rc |= pb_put_bytes(&part, i + 1, bytes_str(s->fields[i]));
    }
    assert_int_equal(rc | pb_put_bytes(&whole, s->request, buf_bytes(&part)), 0);
    const struct bytes data = arena_copy(&w.a, buf_bytes(&whole));
    buf_deinit(&part);
    buf_deinit(&whole);
    return feed_bytes(&w, data);
}

/* Returns false if an allocation has failed, which must end the process. */
static bool play_all(const struct step *steps, size_t count)
{
    for (const struct step *s = steps; s < steps + count; s++) {
        const enum apply_state state = play(s);
        assert_int_equal(state, w.heap.failure_count > 0 ? APPLY_FATAL : APPLY_DONE);
        if (state == APPLY_FATAL) return false;
        assert_int_equal(w.out.result->error, s->error);
        assert_false(w.out.force_snapshot);
        assert_ptr_equal(w.out.result->auth, s->error == 0 ? apply_auth(w.apply) : NULL);
        assert_int_equal(auth_live_stamp(w.auth_live), auth_stamp(apply_auth(w.apply)));
        if (s->error == 0 && s->request == USER_GET) assert_span(w.out.result->user->name, "u");
        if (s->error == 0 && s->request == ROLE_GET) assert_span(w.out.result->role->name, "r");
    }
    return true;
}

static void begin_with_auth(void)
{
    begin();
    assert_true(play_all(SET_UP, COUNT(SET_UP)));
}

static void test_each_request_gets_its_response_or_ends_the_process(void **state)
{
    bool done = false;
    for (size_t n = 1; !done; n++) {
        begin();
        w.heap.fail_at = w.heap.allocation_count + n;
        done = play_all(SET_UP, COUNT(SET_UP)) && play_all(LATER, COUNT(LATER));
        w.heap.fail_at = 0;
        if (done) world_commit(&w);
        if (done) assert_null(store_value(&w.store, TABLE_AUTH_USERS, "u").data);
        if (done) assert_non_null(store_value(&w.store, TABLE_AUTH_USERS, "root").data);
        end();
    }
}

static void test_only_a_clear_password_is_hashed_here(void **state)
{
    begin_with_auth();
    assert_span(auth_user_find(apply_auth(w.apply), AUTH_ROOT)->hash, "hash");
    assert_span(auth_user_find(apply_auth(w.apply), bytes_str("u"))->hash, "made");
    assert_true(play_all(&(struct step){"root", PASSWORD, {"u"}, 0}, 1));
    assert_true(play_all(&(struct step){"root", USER_ADD, {"v", "x", NO_PASSWORD}, 0}, 1));
    assert_string_equal(said.text, "");
    assert_true(play_all(&(struct step){"root", PASSWORD, {"root", "other"}, 0}, 1));
    assert_span(auth_user_find(apply_auth(w.apply), AUTH_ROOT)->hash, "");
    assert_string_equal(said.text, "warn: an entry holds a password that is not hashed; set the "
                                   "user's password again index=14\n");
    end();
}

static int use_token(uint64_t index)
{
    struct buf user;
    buf_init(&user, &w.store_heap.alloc, 64);
    const int rc = auth_live_use_token(w.auth_live, index, bytes_str("secret"), 0, &user);
    buf_deinit(&user);
    return rc;
}

static void test_a_token_lasts_until_the_password_is_set_even_to_the_same(void **state)
{
    const struct step login = {"", LOGIN, {"u", NULL, "secret"}, 0};
    begin_with_auth();
    auth_live_set_current(w.auth_live, INT64_MIN);
    const uint64_t index = w.index;
    assert_true(play_all(&login, 1));
    assert_int_equal(w.out.result->token_index, index);
    w.nobody_waits = true;
    assert_int_equal(play(&login), APPLY_DONE);
    assert_int_equal(use_token(index + 1), E_INVALID_AUTH_TOKEN); /* this member lags */
    assert_int_equal(play(&(struct step){"root", REVOKE_ROLE, {"u", "r"}, 0}), APPLY_DONE);
    assert_int_equal(use_token(index), 0);
    assert_int_equal(play(&(struct step){"root", PASSWORD, {"u", "clear"}, 0}), APPLY_DONE);
    assert_int_equal(use_token(index), E_INVALID_AUTH_TOKEN);
    end();
}

static void test_deleting_a_name_that_bbolt_cannot_store_forces_a_snapshot(void **state)
{
    static char name[AUTH_NAME_BYTES_MAX + 2];
    static const uint32_t REQUESTS[] = {USER_ADD, USER_DELETE, ROLE_ADD, ROLE_DELETE};
    memset(name, 'x', sizeof name - 1);
    begin();
    for (size_t i = 0; i < 2 * COUNT(REQUESTS); i++) {
        const bool fits = i >= COUNT(REQUESTS);
        assert_int_equal(play(&(struct step){"", REQUESTS[i % 4], {name + fits}, 0}), APPLY_DONE);
        assert_int_equal(w.out.force_snapshot, !fits && i % 2 == 1);
    }
    end();
}

/* ---- rights ---- */

static bool reads(const char *key)
{
    return key[0] < 'c';
}

static bool writes(const char *key)
{
    return key[0] != 'a' && key[0] != 'd';
}

/* Lease n has the keys LEASED[n]. */
static const char *const LEASED[] = {"", "", "bcef", "bcd", "ab", "bdf", "ez"};

static void grant_leases(void)
{
    for (lease_id id = 1; id < (lease_id)COUNT(LEASED); id++) {
        assert_int_equal(lease_grant(w.leases, id, 60, 0, &(int64_t){0}), 0);
        for (const char *k = LEASED[id]; *k != '\0'; k++) {
            const char key[] = {*k, (char)('0' + id), '\0'};
            assert_int_equal(lease_attach(w.leases, id, bytes_str(key)), 0);
        }
    }
    assert_int_equal(lease_attach(w.leases, 1, bytes_str("c")), 0);
    assert_int_equal(lease_attach(w.leases, 1, bytes_str("d")), 0); /* where a permission ends */
}

/* Returns an op on one key, and clears `*permitted` if "u" may not make it. */
static request_op *draw_op(struct prng *r, bool *permitted)
{
    const char key[] = {"abbbbbcd"[prng_below(r, 8)], '\0'};
    const bool prev_kv = prng_below(r, 2) == 0;
    const uint64_t kind = prng_below(r, 3);
    *permitted &= kind == 0 ? reads(key) : writes(key) && (!prev_kv || reads(key));
    if (kind == 0) return op_range(&w.a, range_of(&w.a, key, ""));
    Etcdserverpb__DeleteRangeRequest *d = delete_of(&w.a, key, "");
    Etcdserverpb__PutRequest *p = put_of(&w.a, key, "v");
    d->prev_kv = p->prev_kv = prev_kv;
    if (kind == 1) return op_delete(&w.a, d);
    p->lease = prng_below(r, 4) == 0 ? prng_between(r, 1, COUNT(LEASED) - 1) : 0;
    *permitted &= p->lease == 0 || p->lease == 2;
    return op_put(&w.a, p);
}

static txn_request *draw_txn(struct prng *r, bool *permitted)
{
    txn_request *top = txn_new(&w.a);
    txn_request *t = top;
    for (uint64_t parts = prng_below(r, 4); parts > 0; parts--) {
        const char *key = prng_below(r, 4) == 0 ? "c" : "a";
        void (*add)(struct arena *, txn_request *, request_op *) =
            prng_below(r, 2) == 0 ? txn_success : txn_failure;
        if (prng_below(r, 3) == 0) {
            txn_request *inner = txn_new(&w.a);
            add(&w.a, t, op_txn(&w.a, inner));
            t = inner;
        }
        if (prng_below(r, 2) == 0) {
            add(&w.a, t, draw_op(r, permitted));
            continue;
        }
        txn_compare(&w.a, t, compare_new(&w.a, key, ""));
        *permitted &= reads(key);
    }
    return top;
}

static void test_a_request_needs_the_rights_of_all_its_parts(void **state)
{
    struct prng r;
    prng_init(&r, 1);
    begin_with_auth();
    grant_leases();
    w.user = (char[]){"u"};
    for (int i = 0; i < 1000; i++) {
        REQUEST(request);
        bool permitted = true;
        const request_op *op = i % 2 == 0 ? draw_op(&r, &permitted)
                                          : op_txn(&w.a, draw_txn(&r, &permitted));
        switch ((int)op->request_case) {
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE:
            request.range = op->request_range;
            break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT: request.put = op->request_put; break;
        case ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN: request.txn = op->request_txn; break;
        default: request.delete_range = op->request_delete_range;
        }
        assert_int_equal(feed(&w, &request), APPLY_DONE);
        assert_int_equal(w.out.result->error, permitted ? 0 : E_PERMISSION_DENIED);
        assert_int_equal(lease_attach(w.leases, 1, bytes_str("d")), 0);
    }
    assert_string_equal(said.text, "");
    end();
}

static void test_a_denial_of_an_old_entry_is_logged(void **state)
{
    begin_with_auth();
    w.user = (char[]){"u"};
    w.nobody_waits = true;
    put(&w, "b", "permitted");
    put(&w, "a", "denied");
    set_version(&w, "3.7.0");
    put(&w, "a", "denied");
    assert_non_null(
        strstr(said.text, "warn: denied an entry that an older etcd may have permitted index=13 "));
    assert_null(strstr(said.text, "index=12"));
    assert_null(strstr(said.text, "index=15"));
    end();
}

static void test_a_lease_needs_the_rights_of_its_keys_but_not_for_root(void **state)
{
    begin_with_auth();
    grant_leases();
    assert_int_equal(lease_attach(w.leases, 2, bytes_str("zz")), 0);
    struct auth_caller who = {bytes_str("u"), auth_revision(apply_auth(w.apply))};
    struct apply_permit p = {apply_auth(w.apply), &who, NULL};
    assert_int_equal(apply_permit_lease(&p, 2, AUTH_WRITE), 0); /* its keys are not known */
    p.leases = w.leases;
    assert_int_equal(apply_permit_lease(&p, 2, AUTH_WRITE), E_PERMISSION_DENIED);
    const struct auth_perm onwards = {AUTH_WRITE, bytes_str("z"), bytes_of("", 1)};
    const struct auth_change grant = {AUTH_ROLE_GRANT, .role = bytes_str("r"), .perm = &onwards};
    struct auth *wider = NULL;
    assert_int_equal(auth_change(apply_auth(w.apply), &grant, &wider), 0);
    p.auth = wider;
    assert_int_equal(apply_permit_lease(&p, 2, AUTH_WRITE), E_AUTH_OLD_REVISION);
    who.user = AUTH_ROOT;
    assert_int_equal(apply_permit_lease(&p, 2, AUTH_WRITE), 0);
    who = (struct auth_caller){bytes_str("u"), auth_revision(wider)};
    assert_int_equal(apply_permit_lease(&p, 2, AUTH_WRITE), 0);
    auth_unref(wider);
    end();
}

static void test_rights_are_checked_at_any_depth(void **state)
{
    begin_with_auth();
    request_op *op = op_put(&w.a, put_of(&w.a, "a", ""));
    for (int depth = 0; depth < 20; depth++) {
        txn_request *t = txn_new(&w.a);
        txn_success(&w.a, t, op_new(&w.a));
        txn_failure(&w.a, t, op);
        op = op_txn(&w.a, t);
    }
    w.user = (char[]){"u"};
    assert_int_equal(feed_txn(&w, op->request_txn), APPLY_DONE);
    assert_int_equal(w.out.error, E_PERMISSION_DENIED);
    end();
}

static void test_a_restart_publishes_the_users_of_its_snapshot(void **state)
{
    struct apply_start start = {.consistent_index = 99};
    begin_with_auth();
    start.members = apply_members(w.apply);
    start.alarms = apply_alarms(w.apply);
    assert_int_equal(auth_new(&w.heap.alloc, &start.auth), 0);
    assert_int_equal(apply_restart(w.apply, &start), 0);
    assert_int_equal(auth_live_stamp(w.auth_live), auth_stamp(start.auth));
    auth_unref(start.auth);
    end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_request_gets_its_response_or_ends_the_process),
        cmocka_unit_test(test_only_a_clear_password_is_hashed_here),
        cmocka_unit_test(test_a_token_lasts_until_the_password_is_set_even_to_the_same),
        cmocka_unit_test(test_deleting_a_name_that_bbolt_cannot_store_forces_a_snapshot),
        cmocka_unit_test(test_a_request_needs_the_rights_of_all_its_parts),
        cmocka_unit_test(test_a_denial_of_an_old_entry_is_logged),
        cmocka_unit_test(test_a_lease_needs_the_rights_of_its_keys_but_not_for_root),
        cmocka_unit_test(test_rights_are_checked_at_any_depth),
        cmocka_unit_test(test_a_restart_publishes_the_users_of_its_snapshot),
    };
    return cmocka_run_group_tests_name("apply: auth", tests, NULL, NULL);
}
