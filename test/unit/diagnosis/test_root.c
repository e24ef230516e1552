/* The check of root's password. */
#include "fixture.h"

static void a_login_is_tried_once_unless_the_answer_is_known(void **state)
{
    static const struct row ROWS[] = {
        {.name = "empty",
         .m = {[0] = {.empty_password = true},
               [1] = {.empty_password = true},
               [2] = {.empty_password = true}},
         .findings = {"broken -: user passwd root"}},
        {.name = "empty, and the caller's read has no user",
         .m = {{.empty_password = true, .read_rc = E_USER_EMPTY}},
         .count = 1,
         .findings = {"broken -: anybody can log in"}},
        {.name = "there has been a user",
         .m = {{.empty_password = true, .metrics = "etcd_debugging_auth_revision 2\n"}},
         .count = 1,
         .findings = {"broken -: anybody can log in"}},
        {.name = "a member that does not serve may lag",
         .m = {{.read_rc = E_TIMEOUT, .metrics = "etcd_debugging_auth_revision 1\n"},
               {.empty_password = true}},
         .count = 2,
         .findings = {"broken -: anybody can log in"}},
        {.name = "empty, and the caller has no user",
         .m = {[0] = {.empty_password = true, .down = E_USER_EMPTY}},
         .count = 1,
         .findings = {"broken -: anybody can log in"}},
        {.name = "the first member is down",
         .ordered = true,
         .m = {[0] = {.down = E_DEADLINE_EXCEEDED}, [1] = {.empty_password = true}},
         .findings = {"broken -: anybody can log in"}},
        {.name = "set",
         .ordered = true,
         .m = {[0] = {.login_rc = E_AUTH_FAILED}},
         .findings = {"ok -: cannot log in"}},
        {.name = "only a certificate",
         .ordered = true,
         .m = {[0] = {.login_rc = E_NO_PASSWORD_USER}},
         .findings = {"ok -: cannot log in"}},
        {.name = "no authentication", .findings = {"ok -: is not enabled"}},
        {.name = "the caller is root",
         .m = {[0] = {.empty_password = true}, [1] = {.knows_root = true}},
         .findings = {"ok -: cannot log in"}},
        {.name = "root of another cluster",
         .ordered = true,
         .m = {[0] = {.empty_password = true}, [1] = {.knows_root = true, .foreign = true}},
         .findings = {"broken -: anybody"}},
        {.name = "no user ever",
         .m = {[0] = {.empty_password = true, .metrics = "etcd_debugging_auth_revision 1\n"}},
         .findings = {"ok -: is not enabled"}},
        {.name = "a timeout",
         .ordered = true,
         .m = {[0] = {.login_rc = E_TIMEOUT}},
         .findings = {"skipped m1: did not answer a login"}},
        {.name = "no quorum",
         .m = {[0] = {.read_rc = E_DEADLINE_EXCEEDED},
               [1] = {.down = E_DEADLINE_EXCEEDED},
               [2] = {.down = E_DEADLINE_EXCEEDED}}},
    };
    EXPECT_ROWS("root-password", ROWS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_login_is_tried_once_unless_the_answer_is_known),
    };
    return cmocka_run_group_tests_name("diagnosis: root", tests, NULL, NULL);
}
