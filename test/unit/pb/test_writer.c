/* The writer that finds the lengths of nested messages afterwards. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka wants these before it. */
#include <cmocka.h>

#include "pb/wire.h"
#include "pb/writer.h"
#include "test_heap.h"

enum { VALUE_BYTES_MAX = 16400 };

static void expect_nested(struct bytes value, size_t bytes_max, int rc)
{
    static uint8_t expected[2 * VALUE_BYTES_MAX];
    uint8_t *end = pb_write_len(expected, 1, pb_len_size(2, value.len));
    end = pb_write_uint(pb_write_bytes(end, 2, value), 3, UINT64_MAX);
    struct test_heap heap;
    struct buf out;
    test_heap_init(&heap);
    buf_init(&out, &heap.alloc, bytes_max);
    struct pb_writer w = pb_writer_take(&out);
    const size_t outer = pb_begin(&w, 1);
    const size_t inner = pb_begin(&w, 2);
    pb_add_raw(&w, value);
    pb_end(&w, inner);
    pb_end(&w, outer);
    pb_add_number(&w, 3, -1);
    assert_int_equal(pb_writer_give(&w, &out), rc);
    if (rc == 0) assert_true(bytes_eq(buf_bytes(&out), bytes_of(expected, end - expected)));
    buf_deinit(&out);
}

static void lengths_are_as_short_as_possible(void **state)
{
    uint8_t value[VALUE_BYTES_MAX];
    for (size_t i = 0; i < sizeof value; i++)
        value[i] = (uint8_t)i;
    for (size_t len = 0; len < 140; len++) {
        expect_nested(bytes_of(value, len), 2 * sizeof value, 0);
        expect_nested(bytes_of(value, sizeof value - len), 2 * sizeof value, 0);
    }
}

static void an_error_at_any_step_is_kept(void **state)
{
    static const uint8_t value[200];
    const size_t size = 3 + 3 + sizeof value + 11;
    for (size_t most = 1; most <= size; most++)
        expect_nested(bytes_of(value, sizeof value), most, most < size ? E_TOOBIG : 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(lengths_are_as_short_as_possible),
                                       cmocka_unit_test(an_error_at_any_step_is_kept)};
    return cmocka_run_group_tests_name("writer", tests, NULL, NULL);
}
