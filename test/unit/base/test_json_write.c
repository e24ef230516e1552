/* The JSON writer: separators, numbers, escaping and the sticky error. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/json_write.h"
#include "test_heap.h"

static struct test_heap heap;

static void expect(struct json_writer *w, const char *json)
{
    assert_int_equal(0, w->rc);
    assert_int_equal(0, buf_put_u8(w->out, 0));
    assert_string_equal(json, (const char *)w->out->data);
    buf_deinit(w->out);
}

static struct json_writer writer(struct buf *out, size_t bytes_max, enum json_escape escape)
{
    test_heap_init(&heap);
    buf_init(out, &heap.alloc, bytes_max);
    return json_writer_of(out, escape);
}

static void test_commas_separate_members_and_elements(void **state)
{
    struct buf out;
    struct json_writer w = writer(&out, 1024, JSON_ESCAPE_HTML);
    json_begin_object(&w, NULL);
    json_begin_array(&w, "a");
    json_begin_object(&w, NULL);
    json_end_object(&w);
    json_put_null(&w, NULL);
    json_put_bool(&w, NULL, true);
    json_end_array(&w);
    json_key(&w, bytes_str("b"));
    json_put_raw(&w, NULL, bytes_str("1.5"));
    json_put_base64(&w, "c", bytes_str("foo"));
    json_end_object(&w);
    json_end_line(&w);
    json_put_bool(&w, NULL, false);
    expect(&w, "{\"a\":[{},null,true],\"b\":1.5,\"c\":\"Zm9v\"}\nfalse");
}

static void test_numbers_keep_64_bits(void **state)
{
    struct buf out;
    struct json_writer w = writer(&out, 1024, JSON_ESCAPE_HTML);
    json_put_int(&w, NULL, 0);
    json_put_uint(&w, NULL, UINT64_MAX);
    json_put_int_quoted(&w, NULL, INT64_MIN);
    json_put_uint_quoted(&w, NULL, UINT64_MAX);
    json_put_hex(&w, NULL, 0xabc);
    expect(&w, "0,18446744073709551615,\"-9223372036854775808\",\"18446744073709551615\",\"abc\"");
}

static void test_html_is_escaped_only_on_request(void **state)
{
    struct buf out;
    struct json_writer w = writer(&out, 1024, JSON_ESCAPE_HTML);
    json_put_str(&w, "\"", "<\n");
    expect(&w, "\"\\\"\":\"\\u003c\\n\"");
    w = writer(&out, 1024, JSON_ESCAPE_PLAIN);
    json_put_str(&w, NULL, "<\n");
    expect(&w, "\"<\\n\"");
}

static void test_the_first_error_stops_the_writer(void **state)
{
    struct buf out;
    struct json_writer w = writer(&out, 8, JSON_ESCAPE_HTML);
    json_put_str(&w, NULL, "longer than the buffer");
    json_put_int(&w, NULL, 1);
    assert_int_equal(E_TOOBIG, w.rc);
    assert_int_equal(0, out.len);
    buf_deinit(&out);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_commas_separate_members_and_elements),
        cmocka_unit_test(test_numbers_keep_64_bits),
        cmocka_unit_test(test_html_is_escaped_only_on_request),
        cmocka_unit_test(test_the_first_error_stops_the_writer),
    };
    return cmocka_run_group_tests_name("base: json writer", tests, NULL, NULL);
}
