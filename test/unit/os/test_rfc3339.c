/* Reading and writing times of RFC 3339. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>

#include <cmocka.h>

#include "base/err.h"
#include "os/rfc3339.h"

#define MOMENT_S INT64_C(1772368200) /* 2026-03-01T12:30:00Z */

static void expect_time(const char *text, int64_t seconds, long ns)
{
    struct timespec time = {0};
    assert_int_equal(rfc3339_parse(bytes_str(text), &time), 0);
    assert_int_equal(time.tv_sec, seconds);
    assert_int_equal(time.tv_nsec, ns);
}

static void each_spelling_gives_the_same_moment(void **state)
{
    expect_time("2026-03-01T12:30:00Z", MOMENT_S, 0);
    expect_time("2026-03-01 12:30:00.1234567899Z", MOMENT_S, 123456789);
    expect_time("2026-03-01T18:00:00,25+05:30", MOMENT_S, 250000000);
    expect_time("2026-03-01 04:30:00.25 -0800", MOMENT_S, 250000000);
}

static void the_first_and_last_times_of_go_are_read(void **state)
{
    expect_time("0001-01-01T00:00:00Z", INT64_C(-62135596800), 0);
    expect_time("9999-12-31T23:59:59.999999999Z", INT64_C(253402300799), 999999999);
}

static void a_time_needs_a_real_date_a_zone_and_nothing_more(void **state)
{
    static const char *const WRONG[] = {"",
                                        "2026-03-01",
                                        "2026-03-01T12:30:00",
                                        "2026-02-30T12:30:00Z",
                                        "2026-03-01T12:30:0025Z",
                                        "2026-03-01T12:30:00Zx"};
    struct timespec time;
    for (size_t i = 0; i < sizeof WRONG / sizeof *WRONG; i++)
        assert_int_equal(rfc3339_parse(bytes_str(WRONG[i]), &time), E_INVAL);
}

static void the_fraction_has_the_digits_of_its_unit(void **state)
{
    assert_string_equal(rfc3339_text(MOMENT_S * 1000 + 20, RFC3339_MS).text,
                        "2026-03-01T12:30:00.020Z");
    assert_string_equal(rfc3339_text(MOMENT_S * 1000000 + 20, RFC3339_US).text,
                        "2026-03-01T12:30:00.000020Z");
    assert_string_equal(rfc3339_text(INT64_MAX, RFC3339_NS).text, "2262-04-11T23:47:16.854775807Z");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_spelling_gives_the_same_moment),
        cmocka_unit_test(the_first_and_last_times_of_go_are_read),
        cmocka_unit_test(a_time_needs_a_real_date_a_zone_and_nothing_more),
        cmocka_unit_test(the_fraction_has_the_digits_of_its_unit),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
