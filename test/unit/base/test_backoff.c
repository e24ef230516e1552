/* The pauses of retry loops: their growth, their bound and their jitter. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/backoff.h"

static void test_pauses_double_up_to_the_maximum_and_start_again(void **state)
{
    static const uint64_t BOUNDS_MS[] = {100, 200, 400, 700, 700, 700};
    struct backoff b;
    backoff_init(&b, 100, 700, 1);
    for (int round = 0; round < 100; round++) {
        for (size_t i = 0; i < sizeof BOUNDS_MS / sizeof *BOUNDS_MS; i++) {
            uint64_t pause_ms = backoff_next_ms(&b);
            assert_in_range(pause_ms, BOUNDS_MS[i] / 2, BOUNDS_MS[i]);
        }
        backoff_reset(&b);
    }
}

static void test_callers_with_other_seeds_pause_differently(void **state)
{
    struct backoff a;
    struct backoff b;
    backoff_init(&a, 100000, 100000, 1);
    backoff_init(&b, 100000, 100000, 2);
    assert_int_not_equal(backoff_next_ms(&a), backoff_next_ms(&b));
}

static void test_no_pause_is_zero_even_at_the_extremes(void **state)
{
    struct backoff b;
    backoff_init(&b, 1, UINT64_MAX, 1);
    for (int i = 0; i < 100; i++)
        assert_int_not_equal(backoff_next_ms(&b), 0);
    assert_true(backoff_next_ms(&b) >= UINT64_MAX / 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_pauses_double_up_to_the_maximum_and_start_again),
        cmocka_unit_test(test_callers_with_other_seeds_pause_differently),
        cmocka_unit_test(test_no_pause_is_zero_even_at_the_extremes),
    };
    return cmocka_run_group_tests_name("base: backoff", tests, NULL, NULL);
}
