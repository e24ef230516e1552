/* A metered build aborts in a step that reads too much, and other builds count nothing. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "assert_failed.h"
#include "env/backend.h"
#include "os/meter.h"

enum { ROWS = 1024, MANY_BYTES = 100 << 20 };

static size_t row_bytes;

static int get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    *value = (struct bytes){.len = row_bytes};
    return 0;
}

static void read_rows(size_t count, size_t bytes)
{
    struct backend b = {.get = get};
    struct bytes value;
    meter_wrap(&b);
    row_bytes = bytes;
    while (count-- > 0)
        assert_int_equal(b.get(NULL, TABLE_KEY, BYTES_EMPTY, &value), 0);
}

static void expect_no_further_row(void)
{
#if defined(__SANITIZE_ADDRESS__) || METER_ON
    EXPECT_ASSERT(read_rows(1, 1));
#else
    read_rows(1, 1);
#endif
}

static void test_a_step_reads_its_budget_and_one_row(void **state)
{
    read_rows((size_t)2 * ROWS, MANY_BYTES); /* as a worker */
    const struct meter outer = meter_enter(METER_IO);
    read_rows(ROWS + 1, 1);
    expect_no_further_row();
    meter_step();
    read_rows(1, MANY_BYTES);
    expect_no_further_row();
    meter_leave(outer);
}

static void test_a_nested_step_leaves_the_counts_of_the_outer_one(void **state)
{
    const struct meter outer = meter_enter(METER_IO);
    read_rows(ROWS, 1);
    const struct meter io = meter_enter(METER_APPLY);
    read_rows(ROWS, 1);
    meter_leave(io);
    read_rows(1, 1);
    expect_no_further_row();
    meter_leave(outer);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_step_reads_its_budget_and_one_row),
        cmocka_unit_test(test_a_nested_step_leaves_the_counts_of_the_outer_one),
    };
    return cmocka_run_group_tests_name("os/meter", tests, NULL, NULL);
}
