/* Finding samples in Prometheus's text format. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/prom_read.h"

static const char TEXT[] = "HTTP/1.0 200 OK\r\n\r\n# HELP a 9\n"
                           "a{k=\"x}\"} 1\na{k=\"y\"} 2\na_total 4\nba 32\na{k=\"z\" 8\n"
                           "a NaN\na +Inf\na -1e300\n"
                           "h{le=\"1\"} 10\nh{le=\"3\"} 20\nh{le=\"+Inf\"} 30\na 16";

static void only_finite_samples_of_the_series_count(void **state)
{
    const struct bytes text = bytes_of(TEXT, sizeof TEXT);
    assert_int_equal(prom_sum(text, "a", ""), 1 + 2 + 16);
    assert_int_equal(prom_sum(text, "a", "k=\"y\""), 2);
    assert_int_equal(prom_sum(text, "a", "x}\""), 1);
    assert_int_equal(prom_sum(BYTES_EMPTY, "a", ""), 0);
}

static void a_rank_is_interpolated_up_to_the_last_bound(void **state)
{
    const struct bytes text = bytes_of(TEXT, sizeof TEXT);
    assert_int_equal(prom_at_rank(text, "h", 15), 2);
    assert_int_equal(prom_at_rank(text, "h", 25), 3);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_finite_samples_of_the_series_count),
        cmocka_unit_test(a_rank_is_interpolated_up_to_the_last_bound),
    };
    return cmocka_run_group_tests_name("base: prom_read", tests, NULL, NULL);
}
