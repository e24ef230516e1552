/* Steps of pressure: up at their mark, down only well below it. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "server/pressure.h"

static void memory_is_refused_in_steps(void **state)
{
    static const struct {
        uint64_t used;
        enum rpc_shed shed;
    } WALK[] = {{0, RPC_SHED_NOTHING},   {899, RPC_SHED_NOTHING}, {900, RPC_SHED_LARGE},
                {999, RPC_SHED_LARGE},   {850, RPC_SHED_LARGE},   {849, RPC_SHED_NOTHING},
                {899, RPC_SHED_NOTHING}, {1000, RPC_SHED_GROWTH}, {950, RPC_SHED_GROWTH},
                {949, RPC_SHED_LARGE},   {999, RPC_SHED_LARGE},   {5000, RPC_SHED_GROWTH},
                {0, RPC_SHED_NOTHING}};
    (void)state;
    enum rpc_shed now = RPC_SHED_NOTHING;
    for (size_t i = 0; i < sizeof WALK / sizeof *WALK; i++) {
        now = pressure_shed(now, WALK[i].used, 1000);
        assert_int_equal(now, WALK[i].shed);
    }
}

static void the_store_warns_once_for_each_mark(void **state)
{
    static const struct {
        uint64_t used;
        unsigned percent;
    } WALK[] = {{799, 0},  {800, 80}, {899, 80}, {900, 90}, {880, 90},  {879, 80},
                {899, 80}, {780, 80}, {779, 0},  {799, 0},  {2000, 90}, {0, 0}};
    (void)state;
    unsigned now = 0;
    for (size_t i = 0; i < sizeof WALK / sizeof *WALK; i++) {
        now = pressure_warning(now, WALK[i].used, 1000);
        assert_int_equal(now, WALK[i].percent);
    }
}

static void great_numbers_do_not_overflow(void **state)
{
    (void)state;
    assert_int_equal(pressure_shed(RPC_SHED_NOTHING, INT64_MAX / 2, INT64_MAX), RPC_SHED_NOTHING);
    assert_int_equal(pressure_warning(0, INT64_MAX / 20 * 17, INT64_MAX), 80);
}

static void the_heap_is_trimmed_when_its_slack_has_grown(void **state)
{
    static const struct {
        uint64_t resident_mib, used_mib;
        bool trims;
    } WALK[] = {{40, 10, false}, {350, 320, false}, {350, 300, false}, {350, 10, true},
                {12, 10, false}, {16, 10, false},   {17, 10, true},    {10, 50, false}};
    int64_t least_slack = 30 << 20;
    for (size_t i = 0; i < sizeof WALK / sizeof *WALK; i++) {
        assert_int_equal(
            pressure_wants_trim(&least_slack, WALK[i].resident_mib << 20, WALK[i].used_mib << 20),
            WALK[i].trims);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(memory_is_refused_in_steps),
        cmocka_unit_test(the_store_warns_once_for_each_mark),
        cmocka_unit_test(the_heap_is_trimmed_when_its_slack_has_grown),
        cmocka_unit_test(great_numbers_do_not_overflow),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
