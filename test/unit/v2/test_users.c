/* Credentials, rights on paths, and the log lines of denials. */
#include "v2_world.h"

#define AUTH(w, method, request) world_call(w, "etcdserverpb.Auth", method, bytes_str(request))
#define DENIED                   401, "'errorCode':110"

/* The user "joe" has the password "pw", and may read and write below /d. */
static struct world *secured(void **state)
{
    struct world *w = *state;
    STEPS(w, {"PUT /v2/keys/secret", "value=1", 201, ""});
    AUTH(w, "UserAdd", "\n\4root\22\2pw");
    AUTH(w, "UserGrantRole", "\n\4root\22\4root");
    AUTH(w, "UserAdd", "\n\3joe\22\2pw");
    AUTH(w, "RoleAdd", "\n\1r");
    AUTH(w, "RoleGrantPermission", "\n\1r\22\36\10\2\22\14/_v2/keys/d/\32\14/_v2/keys/d0");
    AUTH(w, "UserGrantRole", "\n\3joe\22\1r");
    AUTH(w, "AuthEnable", "");
    return w;
}

static void expect_denials(struct world *w, const char *lines)
{
    assert_int_equal(buf_put_u8(&w->denials, 0), 0);
    assert_string_equal((const char *)w->denials.data, lines);
}

static void test_a_user_works_inside_its_subtree_without_a_line(void **state)
{
    struct world *w = secured(state);
    STEPS_AS(w, "joe:pw", {"PUT /v2/keys/d/e/f", "value=1", 201, ""},
             {"POST /v2/keys/d", "value=2", 201, ""},
             {"GET /v2/keys/d?recursive=true", "", 200, "'key':'/d/e/f'"},
             {"DELETE /v2/keys/d/e?recursive=true", "", 200, ""}, {"GET /v2/members", "", 200, ""});
    expect_denials(w, "");
}

static void test_each_denial_of_a_user_has_the_line_of_v3(void **state)
{
    struct world *w = secured(state);
    STEPS_AS(w, "joe:pw", {"GET /v2/keys/secret", "", DENIED}, {"GET /v2/keys", "", DENIED},
             {"GET /v2/keys/secret?wait=true", "", DENIED}, {"PUT /v2/keys/secret", "", DENIED},
             {"POST /v2/keys", "", DENIED}, {"DELETE /v2/keys/secret", "", DENIED},
             {"DELETE /v2/members/9", "", 401, "Insufficient credentials"});
    expect_denials(w, "Range joe client:1 etcdserver: permission denied\n"
                      "Range joe client:1 etcdserver: permission denied\n"
                      "Watch joe client:1 etcdserver: permission denied\n"
                      "Put joe client:1 etcdserver: permission denied\n"
                      "Put joe client:1 etcdserver: permission denied\n"
                      "DeleteRange joe client:1 etcdserver: permission denied\n"
                      "MemberRemove joe client:1 etcdserver: permission denied\n");
    STEPS_AS(w, "root:pw", {"GET /v2/keys/secret", "", 200, "'value':'1'"});
}

static void test_missing_and_wrong_credentials_have_one_line_each(void **state)
{
    struct world *w = secured(state);
    STEPS(w, {"PUT /v2/keys/d/f", "", DENIED}, {"GET /v2/members", "", 401, ""},
          {"GET /v2/stats/self", "", 401, ""});
    STEPS_AS(w, "joe:wrong", {"GET /v2/keys/d", "", DENIED});
    assert_int_equal(buf_put_u8(&w->denials, 0), 0);
    const char *lines = (const char *)w->denials.data;
    expect_part(lines, "Put  client:1 etcdserver: user name is empty\n"
                       "MemberList  client:1 etcdserver: user name is empty\n"
                       "Status  client:1 etcdserver: user name is empty\nAuthenticate ");
    assert_string_equal(strstr(lines, "invalid user ID"), "invalid user ID or password\n");
}

static void test_a_remembered_password_ends_with_its_change(void **state)
{
    struct world *w = secured(state);
    STEPS_AS(w, "joe:pw", {"PUT /v2/keys/d/f", "", 201, ""});
    const uint64_t index = w->f.index;
    STEPS_AS(w, "joe:pw", {"GET /v2/keys/d/f", "", 200, ""});
    assert_int_equal(w->f.index, index); /* there was no second login */
    AUTH(w, "UserChangePassword", "\n\3joe\22\3new");
    STEPS_AS(w, "joe:pw", {"GET /v2/keys/d/f", "", DENIED});
    STEPS_AS(w, "joe:new", {"GET /v2/keys/d/f", "", 200, ""});
}

static void test_a_stream_ends_with_its_right(void **state)
{
    struct world *w = secured(state);
    struct client c = client_open(w, "joe:pw");
    client_send(&c, "GET /v2/keys/d/f?wait=true&stream=true", "");
    AUTH(w, "UserRevokeRole", "\n\3joe\22\1r");
    STEPS_AS(w, "root:pw", {"PUT /v2/keys/d/f", "", 201, ""});
    assert_string_equal(client_read(&c), "");
    assert_true(c.complete);
    client_close(&c);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(test_a_user_works_inside_its_subtree_without_a_line),
        WORLD_TEST(test_each_denial_of_a_user_has_the_line_of_v3),
        WORLD_TEST(test_missing_and_wrong_credentials_have_one_line_each),
        WORLD_TEST(test_a_remembered_password_ends_with_its_change),
        WORLD_TEST(test_a_stream_ends_with_its_right),
    };
    return cmocka_run_group_tests_name("v2: users", tests, NULL, NULL);
}
