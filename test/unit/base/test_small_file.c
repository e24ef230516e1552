/* Small files of a later release: unknown fields are skipped, and a higher format is refused. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/small_file.h"

static struct errmsg em;

static void only_a_higher_format_in_the_first_line_is_refused(void **state)
{
    static const char *const known[] = {"",        "data\n",       "format 1\n",
                                        "format ", "format two\n", "data\nformat 2\n"};
    for (size_t i = 0; i < sizeof known / sizeof *known; i++)
        assert_int_equal(small_file_check(bytes_str(known[i]), "f", &em), 0);
    assert_int_equal(small_file_check(bytes_str("format 2\ndata\n"), "f", &em), E_UNSUPPORTED);
    assert_string_equal(em.text, "f has format 2; use a later release");
}

static void a_line_ends_with_its_newline(void **state)
{
    assert_int_equal(small_file_line(bytes_str("ab\ncd\n")).len, 3);
    assert_int_equal(small_file_line(bytes_str("ab")).len, 2);
    assert_int_equal(small_file_line(BYTES_EMPTY).len, 0);
}

static void take_a(void *arg, struct bytes key, const struct json_token *value)
{
    if (bytes_eq(key, bytes_str("a"))) assert_int_equal(json_uint(value, arg), 0);
}

static int read_a(const char *json, uint64_t *a)
{
    return small_file_members(bytes_str(json), "f", take_a, a, &em);
}

static void only_the_outer_members_count(void **state)
{
    uint64_t a = 0;
    assert_int_equal(read_a("{\"a\":7,\"new\":{\"a\":8,\"format\":2},\"format\":1}\n", &a), 0);
    assert_int_equal(a, 7);
    assert_int_equal(read_a("{\"format\":2,\"a\":7}", &a), E_UNSUPPORTED);
    assert_string_equal(em.text, "f has format 2; use a later release");
}

static void anything_but_one_object_is_damage(void **state)
{
    static const char *const texts[] = {"", "[]", "{", "{\"b\":", "{\"b\":[1", "{}{}"};
    uint64_t a = 0;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++)
        assert_int_equal(read_a(texts[i], &a), E_CORRUPT);
    assert_string_equal(em.text, "f is not a JSON object");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_a_higher_format_in_the_first_line_is_refused),
        cmocka_unit_test(a_line_ends_with_its_newline),
        cmocka_unit_test(only_the_outer_members_count),
        cmocka_unit_test(anything_but_one_object_is_damage),
    };
    return cmocka_run_group_tests_name("small_file", tests, NULL, NULL);
}
