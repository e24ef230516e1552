/* The values of --auto-compaction-mode and --auto-compaction-retention. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "base/err.h"
#include "config/compaction.h"

#define SECOND INT64_C(1000000000)
#define HOUR   (3600 * SECOND)

static void expect_parsed(const char *mode, const char *retention, struct auto_compact wanted)
{
    struct auto_compact got;
    assert_int_equal(auto_compact_parse(mode, retention, &got, NULL), 0);
    assert_int_equal(got.retention, wanted.retention);
    assert_int_equal(got.mode_ignored, wanted.mode_ignored);
    if (wanted.retention > 0) assert_int_equal(got.mode, wanted.mode);
}

static void words_mean_what_upstream_takes_them_for(void **state)
{
    expect_parsed("periodic", "0", (struct auto_compact){0});
    expect_parsed("periodic", "", (struct auto_compact){0});
    expect_parsed("periodic", "2", (struct auto_compact){MAINTENANCE_PERIODIC, 2 * HOUR, false});
    expect_parsed("periodic", "90m",
                  (struct auto_compact){MAINTENANCE_PERIODIC, 3 * HOUR / 2, false});
    expect_parsed("revision", "1000", (struct auto_compact){MAINTENANCE_REVISION, 1000, false});
}

static void a_duration_is_periodic_in_either_mode(void **state)
{
    expect_parsed("revision", "1h", (struct auto_compact){MAINTENANCE_PERIODIC, HOUR, true});
    expect_parsed("revision", "0s", (struct auto_compact){0});
}

static void a_negative_retention_is_refused(void **state)
{
    static const char *const VALUES[] = {"-1h", "-1", "-9223372036854775807"};
    for (size_t i = 0; i < 2 * sizeof VALUES / sizeof *VALUES; i++) {
        struct auto_compact got;
        struct errmsg em = {""};
        assert_int_equal(
            auto_compact_parse(i % 2 ? "periodic" : "revision", VALUES[i / 2], &got, &em),
            E_CONFIG);
        assert_non_null(strstr(em.text, "is negative"));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(words_mean_what_upstream_takes_them_for),
        cmocka_unit_test(a_duration_is_periodic_in_either_mode),
        cmocka_unit_test(a_negative_retention_is_refused),
    };
    return cmocka_run_group_tests_name("config: compaction", tests, NULL, NULL);
}
