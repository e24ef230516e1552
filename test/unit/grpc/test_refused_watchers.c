/* Which clients need a second response after the refusal of a watcher. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "grpc/grpc_failover.h"

static bool awaits(const char *agent, int64_t start, bool progress_notify)
{
    const struct grpc_head head = {.user_agent = bytes_str(agent)};
    const enum grpc_library library = grpc_library_of(&head, grpc_failover_of(&head));
    return grpc_awaits_creation(library, start, progress_notify);
}

static void a_watcher_that_etcd3_resumes_awaits_a_creation(void **state)
{
    assert_true(awaits("grpc-node-js/1.14.0", 7, true));
    assert_true(awaits("my-app/2 grpc-node-js/1.14.0", 1, true));
}

static void other_watchers_and_libraries_do_not(void **state)
{
    assert_false(awaits("grpc-node-js/1.14.0", 0, true));
    assert_false(awaits("grpc-node-js/1.14.0", 7, false));
    assert_false(awaits("grpc-node-js/1.14.0 grpc-go/1.75.0", 7, true));
    assert_false(awaits("", 7, true));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_watcher_that_etcd3_resumes_awaits_a_creation),
        cmocka_unit_test(other_watchers_and_libraries_do_not)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
