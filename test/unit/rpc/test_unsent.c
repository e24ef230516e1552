/* Responses whose parts are whole long values, beyond the budget of their thread. */
#include "rpc/rpc_int.h"
#include "rpc/send/unsent.h"
#include "wire.h"

enum { PLACES = 4 }; /* of which two fit */

static struct {
    struct test_heap heap;
    struct rpc_member member;
    struct rpc_thread t;
    struct rpc_place places[PLACES];
    size_t woken;
} w;

static void wake(struct rpc_thread *t, void *arg)
{
    assert_ptr_equal(arg, &w.places[w.woken++]);
}

/* Lets the last two places evict the copies of the first two, which then wait. */
static int begin(void **state)
{
    static uint8_t value[RPC_UNSENT_BYTES_MAX / 3 + 1];
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    w.t.alloc = &w.heap.alloc;
    w.member = rpc_fixture_member(NULL, NULL);
    w.t.member = &w.member;
    list_init(&w.t.unsent.places);
    assert_int_equal(loop_new(w.t.alloc, &w.t.loop, NULL), 0);
    for (struct rpc_place *p = w.places; p < w.places + PLACES; p++) {
        p->fetch = (struct rpc_fetch){.t = &w.t, .wake = wake, .wake_arg = p};
        assert_false(rpc__unsent_waits(p));
        p->part.bytes = bytes_of(value, sizeof value);
        rpc__unsent_keep(p);
    }
    assert_true(rpc__unsent_waits(&w.places[0]));
    assert_true(rpc__unsent_waits(&w.places[1]));
    return 0;
}

static int end(void **state)
{
    for (size_t i = 0; i < PLACES; i++)
        rpc__place_deinit(&w.places[i]);
    assert_int_equal(w.t.unsent.bytes, 0);
    loop_free(w.t.loop);
    test_heap_check_empty(&w.heap);
    return 0;
}

static size_t await_wake_ups(void)
{
    while (w.woken == 0)
        loop_run_once(w.t.loop);
    return w.woken;
}

static void each_response_that_ends_admits_one_that_waits(void **state)
{
    rpc__unsent_drop(&w.places[2]);
    assert_int_equal(await_wake_ups(), 1);
    assert_false(rpc__unsent_waits(&w.places[0]));
    assert_true(rpc__unsent_waits(&w.places[1]));
}

static void stalled_responses_do_not_keep_the_others_waiting(void **state)
{
    assert_int_equal(await_wake_ups(), 2);
    assert_false(rpc__unsent_waits(&w.places[1]));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(each_response_that_ends_admits_one_that_waits, begin, end),
        cmocka_unit_test_setup_teardown(stalled_responses_do_not_keep_the_others_waiting, begin,
                                        end),
    };
    return cmocka_run_group_tests_name("rpc unsent", tests, NULL, NULL);
}
