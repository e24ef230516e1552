/* Entry points refuse a thread that does not own their state. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka wants these before it. */
#include <cmocka.h>

#include "assert_failed.h"
#include "server/role.h"
#include "server/server_int.h"

static void only_the_raft_actor_sends_to_peers(void **state)
{
    static struct server s;
    EXPECT_ASSERT(server__peers_flush(&s));
    (void)server__set_role(ROLE_RAFT);
    server__peers_flush(&s);
    assert_int_equal(server__set_role(ROLE_APPLY), ROLE_RAFT);
    EXPECT_ASSERT(server__peers_flush(&s));
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(only_the_raft_actor_sends_to_peers)};
    return cmocka_run_group_tests_name("role", tests, NULL, NULL);
}
