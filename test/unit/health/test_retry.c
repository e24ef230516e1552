/* Which retries of a refused call stay at an isolated member. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "health/isolation.h"

static const struct health_isolation ALONE = {.isolated = true};

static bool stays(struct health_retries *r, struct health_isolation i, uint64_t call,
                  uint64_t client, int64_t now_ns, int64_t timeout_ns)
{
    return health_retry(r, i, call, client, now_ns, timeout_ns) == HEALTH_TRY_STAYS;
}

static void a_call_that_circles_stays_unless_the_others_have_a_leader(void **state)
{
    static struct health_retries r;
    const struct health_isolation left_out = {.isolated = true, .others_led = true};
    for (int64_t now_ns = 0; now_ns < 50; now_ns += 7) {
        assert_int_equal(stays(&r, ALONE, 1, 0, now_ns, 100), now_ns >= 25);
        assert_false(stays(&r, left_out, 2, 0, now_ns, 100));
    }
}

static void a_call_stays_only_while_it_is_remembered(void **state)
{
    static struct health_retries r;
    const int64_t timeout_ns = 100;
    for (int64_t now_ns = 0; now_ns <= 25; now_ns++) {
        for (uint64_t i = 0; i < 9; i++) { /* one more than share their slots */
            assert_int_equal(stays(&r, ALONE, i * HEALTH_RETRIES_MAX, 0, now_ns, timeout_ns),
                             now_ns == 25 || i == 8);
        }
    }
    assert_true(stays(&r, ALONE, 0, 0, 2 * timeout_ns, timeout_ns));
    assert_false(stays(&r, ALONE, 0, 0, 5 * timeout_ns, timeout_ns));
}

static void a_client_that_has_shown_to_have_no_choice_stays_for_a_while(void **state)
{
    static struct health_retries r;
    const struct health_isolation left_out = {.isolated = true, .others_led = true};
    const int64_t ms = 1000000;
    const int64_t timeout_ns = 7000 * ms;
    for (int64_t i = 0; i <= 25; i++) {
        (void)stays(&r, left_out, 1, 100, i * 100 * ms, timeout_ns);
        (void)stays(&r, i < 10 ? ALONE : left_out, 2, 200, i * 100 * ms, timeout_ns);
        (void)stays(&r, left_out, 3, 300, (i * 100 - i % 2 * 25) * ms, timeout_ns); /* hasty */
    }
    assert_true(stays(&r, left_out, 4, 100, 2600 * ms, timeout_ns));
    assert_false(stays(&r, left_out, 5, 200, 2600 * ms, timeout_ns));
    assert_false(stays(&r, left_out, 6, 300, 2600 * ms, timeout_ns));
    assert_false(stays(&r, left_out, 7, 100, 1800 * ms + 2 * timeout_ns, timeout_ns));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_call_that_circles_stays_unless_the_others_have_a_leader),
        cmocka_unit_test(a_call_stays_only_while_it_is_remembered),
        cmocka_unit_test(a_client_that_has_shown_to_have_no_choice_stays_for_a_while),
    };
    return cmocka_run_group_tests_name("health/retry", tests, NULL, NULL);
}
