/* The limit on the rate of log lines. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka wants these before it. */
#include <cmocka.h>

#include "base/log_limit.h"

static int admitted_of_ten(struct log_limit *l, uint64_t now_ns)
{
    int count = 0;
    for (int i = 0; i < 10; i++)
        count += log_limit_admit(l, now_ns, 100, 3);
    return count;
}

static void a_burst_is_followed_by_one_line_per_interval(void **state)
{
    struct log_limit l = {0};
    assert_int_equal(admitted_of_ten(&l, 0), 3);
    assert_int_equal(admitted_of_ten(&l, 99), 0);
    assert_int_equal(admitted_of_ten(&l, 100), 1);
    assert_int_equal(log_limit_take_suppressed(&l), 26);
    assert_int_equal(admitted_of_ten(&l, 100000), 3);
    assert_int_equal(log_limit_take_suppressed(&l), 7);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_burst_is_followed_by_one_line_per_interval)};
    return cmocka_run_group_tests_name("log limit", tests, NULL, NULL);
}
