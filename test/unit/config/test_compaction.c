/* The values of --auto-compaction-mode and --auto-compaction-retention. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "config/compaction.h"

#define SECOND INT64_C(1000000000)
#define HOUR   (3600 * SECOND)

static void expect_parsed(const char *mode, const char *retention, int64_t wanted)
{
    enum maintenance_compaction_mode m;
    int64_t value = -1;
    struct errmsg em = {""};
    assert_int_equal(auto_compact_parse(mode, retention, &m, &value, &em), 0);
    assert_int_equal(value, wanted);
}

static void words_mean_what_upstream_takes_them_for(void **state)
{
    (void)state;
    expect_parsed("periodic", "0", 0);
    expect_parsed("periodic", "", 0);
    expect_parsed("periodic", "2", 2 * HOUR);
    expect_parsed("periodic", "90m", 90 * (60 * SECOND));
    expect_parsed("revision", "1000", 1000);
    expect_parsed("revision", "1us", 1000); /* nanoseconds are revisions */
    expect_parsed("periodic", "-1h", 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(words_mean_what_upstream_takes_them_for),
    };
    return cmocka_run_group_tests_name("config: compaction", tests, NULL, NULL);
}
