/* Histograms: which bucket a value goes to, and that what is counted is found again. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/histogram.h"
#include "base/recent.h"

static void a_value_goes_to_the_first_bound_that_holds_it(void **state)
{
    (void)state;
    assert_int_equal(histogram_bucket(&HISTOGRAM_1MS_14, 0), 0);
    assert_int_equal(histogram_bucket(&HISTOGRAM_1MS_14, 1000000), 0);
    assert_int_equal(histogram_bucket(&HISTOGRAM_1MS_14, 1000001), 1);
    assert_int_equal(histogram_bucket(&HISTOGRAM_1MS_14, UINT64_C(8192000000)), 13);
    assert_int_equal(histogram_bucket(&HISTOGRAM_1MS_14, UINT64_C(8192000001)), 14);
    assert_int_equal(histogram_bucket(&HISTOGRAM_CALLS, UINT64_C(2500000000)), 8);
    assert_int_equal(histogram_bucket(&HISTOGRAM_CALLS, UINT64_MAX), 11);
}

static void bounds_double_from_the_first(void **state)
{
    (void)state;
    assert_int_equal(histogram_bound(&HISTOGRAM_100US_20, 0), 100000);
    assert_int_equal(histogram_bound(&HISTOGRAM_100US_20, 19), UINT64_C(52428800000));
    assert_int_equal(histogram_bound(&HISTOGRAM_1S_24, 23), 8388608);
    assert_int_equal(histogram_bound(&HISTOGRAM_IN_MS_HALF_14, 0), 500000);
}

static void merging_adds_counts_and_sums(void **state)
{
    (void)state;
    struct histogram a;
    struct histogram b;
    memset(&a, 0, sizeof a);
    memset(&b, 0, sizeof b);
    histogram_add_own(&a, &HISTOGRAM_1MS_14, 500);
    histogram_add(&b, &HISTOGRAM_1MS_14, 700);
    histogram_add(&b, &HISTOGRAM_1MS_14, UINT64_C(9000000000));
    histogram_merge(&a, &b);
    assert_int_equal(counter_get(&a.bucket[0]), 2);
    assert_int_equal(counter_get(&a.bucket[14]), 1);
    assert_int_equal(counter_get(&a.sum), UINT64_C(9000001200));
    assert_int_equal(counter_get(&b.bucket[0]), 1);
}

static void add_many(struct recent *r, size_t count, uint64_t ns)
{
    for (size_t i = 0; i < count; i++)
        recent_add(r, ns);
}

static void the_recent_percentile_follows_a_change(void **state)
{
    struct recent r = {.added = 0};
    assert_int_equal(recent_p99_ns(&r), 0);
    add_many(&r, 100000, 1);
    add_many(&r, 10, 50);
    assert_int_equal(recent_p99_ns(&r), 1);
    add_many(&r, 1, 40);
    assert_int_equal(recent_p99_ns(&r), 40);
    add_many(&r, RECENT_COUNT - 10, 2);
    assert_int_equal(recent_p99_ns(&r), 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_value_goes_to_the_first_bound_that_holds_it),
        cmocka_unit_test(bounds_double_from_the_first),
        cmocka_unit_test(merging_adds_counts_and_sums),
        cmocka_unit_test(the_recent_percentile_follows_a_change),
    };
    return cmocka_run_group_tests_name("base: histogram", tests, NULL, NULL);
}
