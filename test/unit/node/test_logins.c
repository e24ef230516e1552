/* The leader checks the login of a request of the Auth service again before it appends it. */
#include "node_member.h"

#include "auth/live.h"
#include "pb/wire.h"

/* Fields of an InternalRaftRequest. */
enum {
    HEADER = 100,
    ENABLE = 1000,
    LOGIN = 1012,
    STATUS,
    USER_DELETE = 1101,
    PASSWORD = 1103,
    ROLE_ADD = 1200,
    VERSION_TEST = 9900
};

/* "u" is added at this auth revision, and a role after it. */
enum { ADDED = 2 };

static struct member_world w; /* large */

static int set_up(void **state)
{
    const struct auth_change changes[] = {{AUTH_USER_ADD, .user = bytes_str("u")},
                                          {AUTH_ROLE_ADD, .role = bytes_str("r")}};
    member_world_init(&w, 1);
    assert_int_equal(
        auth_live_new(&(struct auth_live_opts){.alloc = &w.heap.alloc, .lock = &member_lock},
                      &w.logins),
        0);
    for (size_t i = 0; i < 2; i++) {
        struct auth *before = auth_live_get(w.logins);
        struct auth *after = NULL;
        assert_int_equal(auth_change(before, &changes[i], &after), 0);
        auth_live_publish(w.logins, after);
        auth_unref(before);
        auth_unref(after);
    }
    assert_int_equal(member_up(&w, &(struct errmsg){""}), 0);
    member_recover(&w);
    return 0;
}

static int tear_down(void **state)
{
    member_stop(&w);
    auth_live_free(w.logins);
    member_world_deinit(&w);
    return 0;
}

static struct member_client *request(uint32_t kind, const char *user, uint64_t revision)
{
    struct member_client *c = client_free(&w);
    uint8_t header[64];
    uint8_t entry[80];
    uint8_t *end = pb_write_uint(pb_write_uint(header, 1, c->waiter.request_id), 3, revision);
    end = pb_write_bytes(end, 2, bytes_str(user));
    end = pb_write_bytes(pb_write_bytes(entry, HEADER, bytes_of(header, (size_t)(end - header))),
                         kind, BYTES_EMPTY);
    c->maintenance = true;
    return member_propose(&w, c, rcbuf_copy(&w.heap.alloc, bytes_of(entry, (size_t)(end - entry))));
}

static bool keeps_its_name(uint32_t kind, const char *user, uint64_t revision)
{
    const struct member_client *c = request(kind, user, revision);
    member_settle(&w);
    assert_int_equal(c->state, CLIENT_DONE);
    const struct member_rec *last = &w.recs[w.rec_count - 1];
    while (last->kind != REC_ENTRY)
        last--;
    const struct bytes entry = rcbuf_bytes(last->e.data);
    assert_int_equal(pb_first(entry, kind).number, kind);
    return pb_first(pb_first(entry, HEADER).data, 2).data.len > 0;
}

static void test_an_outdated_login_becomes_anonymous(void **state)
{
    assert_false(keeps_its_name(ROLE_ADD, "u", ADDED - 1));
    assert_false(keeps_its_name(ENABLE, "deleted", ADDED));
    assert_true(keeps_its_name(ROLE_ADD, "u", ADDED));
    assert_true(keeps_its_name(ROLE_ADD, "newer", ADDED + 1));
    assert_true(keeps_its_name(LOGIN, "deleted", ADDED));
    assert_true(keeps_its_name(STATUS, "deleted", ADDED));
    assert_true(keeps_its_name(VERSION_TEST, "deleted", ADDED));
}

static void test_requests_wait_until_a_change_of_a_login_is_applied(void **state)
{
    static const uint32_t KINDS[] = {PASSWORD, USER_DELETE, ROLE_ADD};
    for (size_t i = 0; i < sizeof KINDS / sizeof *KINDS; i++) {
        const raft_index before = atomic_load(&w.status.last);
        (void)request(KINDS[i], "u", ADDED);
        const struct member_client *second = request(ROLE_ADD, "u", ADDED);
        member_raft_outputs(&w);
        member_raft_outputs(&w);
        assert_int_equal(atomic_load(&w.status.last), before + (KINDS[i] == ROLE_ADD ? 2 : 1));
        member_settle(&w);
        assert_int_equal(second->state, CLIENT_DONE);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_an_outdated_login_becomes_anonymous, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_requests_wait_until_a_change_of_a_login_is_applied,
                                        set_up, tear_down),
    };
    return cmocka_run_group_tests_name("node: logins", tests, NULL, NULL);
}
