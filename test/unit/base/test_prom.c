/* Prometheus' text format: exact lines, and random label values read back by a strict parser. */
#include <math.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/prng.h"
#include "base/prom.h"
#include "base/text.h"
#include "test_heap.h"

enum { TEXT_BYTES_MAX = 1 << 20, VALUE_BYTES = 24, ROUNDS = 20000 };

static struct test_heap heap;

static struct buf text_new(size_t bytes_max)
{
    struct buf b;
    buf_init(&b, &heap.alloc, bytes_max);
    return b;
}

static void expect_text(struct buf *b, const char *expected)
{
    assert_int_equal(buf_put_u8(b, 0), 0);
    assert_string_equal((const char *)b->data, expected);
    buf_deinit(b);
}

static void test_samples_with_and_without_labels(void **state)
{
    struct buf b = text_new(TEXT_BYTES_MAX);
    assert_int_equal(prom_put_head(&b, "m", "gauge", "A \"b\" \\\n"), 0);
    assert_int_equal(prom_put_count(&b, "m", NULL, UINT64_MAX), 0);
    assert_int_equal(
        prom_put_count(&b, "m", PROM_LABELS("a", "\"3.7\"", "b", prom_hex(255).text), 1), 0);
    assert_int_equal(prom_put_count(&b, "m", PROM_LABELS("a", "\xff\xc3\xa9"), 2), 0);
    expect_text(&b, "# HELP m A \"b\" \\\\\\n\n# TYPE m gauge\nm 18446744073709551615\n"
                    "m{a=\"\\\"3.7\\\"\",b=\"ff\"} 1\nm{a=\"\\\\xff\xc3\xa9\"} 2\n");
}

static void test_numbers_look_as_in_go(void **state)
{
    const double values[] = {0, 0.0001, 0.00001, 999999, 1e6, -2.5, 1.7e308, NAN, -HUGE_VAL};
    struct buf b = text_new(TEXT_BYTES_MAX);
    for (size_t i = 0; i < sizeof values / sizeof *values; i++)
        assert_int_equal(prom_put_value(&b, "m", NULL, values[i]), 0);
    expect_text(&b, "m 0\nm 0.0001\nm 1e-05\nm 999999\nm 1e+06\nm -2.5\nm 1.7e+308\nm NaN\n"
                    "m -Inf\n");
}

static void test_buckets_are_cumulative(void **state)
{
    const struct histogram_scale scale = {.count = 1, .first = 500, .unit = 1000};
    struct histogram h = {0};
    struct buf b = text_new(TEXT_BYTES_MAX);
    histogram_add(&h, &scale, 250);
    histogram_add(&h, &scale, 2000);
    assert_int_equal(prom_put_histogram(&b, "h", NULL, &scale, &h), 0);
    assert_int_equal(prom_put_histogram(&b, "h", PROM_LABELS("a", "b"), &scale, &h), 0);
    expect_text(&b, "h_bucket{le=\"0.5\"} 1\nh_bucket{le=\"+Inf\"} 2\nh_sum 2.25\nh_count 2\n"
                    "h_bucket{a=\"b\",le=\"0.5\"} 1\nh_bucket{a=\"b\",le=\"+Inf\"} 2\n"
                    "h_sum{a=\"b\"} 2.25\nh_count{a=\"b\"} 2\n");
}

static void test_a_full_buffer_is_an_error_at_any_length(void **state)
{
    for (size_t bytes = 1; bytes < strlen("m{a=\"\\n\"} 1\n"); bytes++) {
        struct buf b = text_new(bytes);
        assert_int_equal(prom_put_count(&b, "m", PROM_LABELS("a", "\n"), 1), E_TOOBIG);
        buf_deinit(&b);
    }
}

/* --- a parser, as strict as that of Prometheus ------------------------------------------------ */

static bool is_utf8(struct bytes s)
{
    size_t size = 0;
    for (size_t at = 0; at < s.len; at += size) {
        if (text_rune(bytes_of(s.data + at, s.len - at), &size) == TEXT_RUNE_BAD && size == 1)
            return false;
    }
    return true;
}

static const char *skip_text(const char *at, const char *expected)
{
    assert_int_equal(strncmp(at, expected, strlen(expected)), 0);
    return at + strlen(expected);
}

/* Checks that the value at `at` reads as `expected`, and returns the place of its closing mark. */
static const char *read_value(const char *at, const char *expected)
{
    struct buf value = text_new(TEXT_BYTES_MAX);
    for (; *at != '"'; at++) {
        assert_true(*at != '\0' && *at != '\n');
        const bool escaped = *at == '\\';
        at += escaped;
        assert_true(!escaped || *at == '\\' || *at == '"' || *at == 'n');
        assert_int_equal(buf_put_u8(&value, escaped && *at == 'n' ? '\n' : (uint8_t)*at), 0);
    }
    assert_true(is_utf8(buf_bytes(&value)));
    if (is_utf8(bytes_str(expected))) assert_true(bytes_eq(buf_bytes(&value), bytes_str(expected)));
    buf_deinit(&value);
    return at;
}

static void draw_value(struct prng *r, char out[VALUE_BYTES])
{
    static const char SPECIAL[] = "\"\\\n\r{},=# n\xc3\xa9\xe2\x82\xac";
    const size_t len = prng_below(r, VALUE_BYTES);
    const bool any = prng_below(r, 2) == 0;
    for (size_t i = 0; i < len; i++) {
        const uint8_t special = (uint8_t)SPECIAL[prng_below(r, sizeof SPECIAL - 1)];
        out[i] = (char)(any ? 1 + prng_below(r, 255) : special);
    }
    out[len] = '\0';
}

static void test_any_label_values_give_one_line_that_reads_back(void **state)
{
    struct prng r;
    prng_init(&r, 1);
    for (int round = 0; round < ROUNDS; round++) {
        char a[VALUE_BYTES];
        char b[VALUE_BYTES];
        struct buf line = text_new(TEXT_BYTES_MAX);
        draw_value(&r, a);
        draw_value(&r, b);
        assert_int_equal(prom_put_count(&line, "m", PROM_LABELS("a", a, "b", b), 7), 0);
        assert_int_equal(buf_put_u8(&line, 0), 0);
        const char *at = read_value(skip_text((const char *)line.data, "m{a=\""), a);
        assert_string_equal(read_value(skip_text(at, "\",b=\""), b), "\"} 7\n");
        buf_deinit(&line);
    }
}

static void test_a_long_value_is_truncated(void **state)
{
    char value[2 * PROM_VALUE_BYTES_MAX] = {0};
    struct buf line = text_new(TEXT_BYTES_MAX);
    memset(value, 'x', sizeof value - 1);
    assert_int_equal(prom_put_count(&line, "m", PROM_LABELS("a", value), 7), 0);
    assert_int_equal(line.len, strlen("m{a=\"\"} 7\n") + PROM_VALUE_BYTES_MAX);
    buf_deinit(&line);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_samples_with_and_without_labels),
        cmocka_unit_test(test_numbers_look_as_in_go),
        cmocka_unit_test(test_buckets_are_cumulative),
        cmocka_unit_test(test_a_full_buffer_is_an_error_at_any_length),
        cmocka_unit_test(test_any_label_values_give_one_line_that_reads_back),
        cmocka_unit_test(test_a_long_value_is_truncated),
    };
    test_heap_init(&heap);
    return cmocka_run_group_tests_name("base: prom", tests, NULL, NULL);
}
