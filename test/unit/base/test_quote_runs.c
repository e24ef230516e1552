/* JSON strings are scanned in blocks: a byte that needs an escape must be found at any position. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/text.h"
#include "test_heap.h"

enum { TEXT_BYTES = 40, OUT_BYTES_MAX = 256 };

static void every_byte_is_quoted_alike_at_every_position(void **state)
{
    struct test_heap heap;
    struct buf alone;
    struct buf inside;
    test_heap_init(&heap);
    buf_init(&alone, &heap.alloc, OUT_BYTES_MAX);
    buf_init(&inside, &heap.alloc, OUT_BYTES_MAX);
    for (unsigned n = 0; n < 256 * TEXT_BYTES; n++) {
        const size_t at = n % TEXT_BYTES;
        uint8_t text[TEXT_BYTES];
        memset(text, 'a', sizeof text);
        text[at] = (uint8_t)(n / TEXT_BYTES);
        buf_reset(&alone);
        buf_reset(&inside);
        assert_int_equal(text_put_json(&alone, bytes_of(text + at, 1)), 0);
        assert_int_equal(text_put_json(&inside, bytes_of(text, sizeof text)), 0);
        assert_int_equal(inside.len, alone.len + TEXT_BYTES - 1);
        assert_memory_equal(inside.data + 1 + at, alone.data + 1, alone.len - 2);
    }
    buf_deinit(&alone);
    buf_deinit(&inside);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(every_byte_is_quoted_alike_at_every_position)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
