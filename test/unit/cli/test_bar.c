/* The bar of progress: nothing for short jobs, and gone at the end. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "cli/bar.h"
#include "test_heap.h"

static void a_short_job_has_none(void **state)
{
    (void)state;
    struct test_heap heap;
    struct cli_out out;
    test_heap_init(&heap);
    cli_out_init(&out, &heap.alloc, -1);
    struct cli_bar b = {.to = &out};
    cli_bar_tell(&b, 50, 100);
    cli_bar_end(&b);
    assert_int_equal(out.buf.len, 0);
    cli_out_deinit(&out);
}

static void a_long_one_has_and_takes_it_away(void **state)
{
    (void)state;
    struct test_heap heap;
    struct cli_out out;
    test_heap_init(&heap);
    cli_out_init(&out, &heap.alloc, -1);
    /* As if it had begun when the machine did. */
    struct cli_bar b = {.to = &out, .start_ns = 1};
    cli_bar_tell(&b, 0, 0);
    assert_int_equal(out.buf.len, 0);
    cli_bar_tell(&b, 50, 100);
    static const char HALF[] = "\r[####################....................]  50 %\r";
    assert_true(bytes_eq(buf_bytes(&out.buf), bytes_str(HALF)));
    /* The same percentage is not drawn again. */
    cli_bar_tell(&b, 50, 100);
    assert_int_equal(out.buf.len, strlen(HALF));
    cli_bar_end(&b);
    assert_int_equal(out.buf.len, strlen(HALF) + strlen("\r\033[K"));
    cli_out_deinit(&out);
}

static void a_count_is_shown_and_taken_away(void **state)
{
    (void)state;
    struct test_heap heap;
    struct cli_out out;
    test_heap_init(&heap);
    cli_out_init(&out, &heap.alloc, -1);
    struct cli_bar b = cli_bar_for(&out);
    b.start_ns = 1;
    cli_bar_count(&b, 1, "key");
    b.to = &out; /* as if it were a terminal */
    cli_bar_count(&b, 300, "keys");
    cli_bar_end(&b);
    assert_true(bytes_eq(buf_bytes(&out.buf), bytes_str("\r300 keys\033[K\r\r\033[K")));
    cli_out_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_short_job_has_none),
        cmocka_unit_test(a_long_one_has_and_takes_it_away),
        cmocka_unit_test(a_count_is_shown_and_taken_away),
    };
    return cmocka_run_group_tests_name("cli/bar", tests, NULL, NULL);
}
