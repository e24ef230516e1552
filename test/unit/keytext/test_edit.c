/* The name of an edited file, and what becomes of its content. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "keytext/edit.h"

static void names(struct bytes key, const char *expected)
{
    assert_true(bytes_eq(keytext_edit_name(key), bytes_str(expected)));
}

static void the_file_has_the_base_name_if_a_file_can(void **state)
{
    uint8_t long_key[KEYTEXT_EDIT_NAME_BYTES_MAX + 1];
    memset(long_key, 'x', sizeof long_key);
    names(bytes_str("/app/config.yaml"), "config.yaml");
    names(bytes_str(".env"), ".env");
    names(bytes_str("/app/"), "value");
    names(bytes_str("/app/."), "value");
    names(bytes_str(".."), "value");
    names(bytes_of(long_key, sizeof long_key), "value");
    assert_int_equal(keytext_edit_name(bytes_of(long_key, sizeof long_key - 1)).len,
                     KEYTEXT_EDIT_NAME_BYTES_MAX);
}

static void judges(const char *old, const char *file, enum keytext_edit edit, const char *expected)
{
    struct bytes value = BYTES_EMPTY;
    assert_int_equal(keytext_judge_edit(bytes_str(old), bytes_str(file), &value), edit);
    if (edit != KEYTEXT_EMPTIED) assert_true(bytes_eq(value, bytes_str(expected)));
}

static void an_added_line_end_is_not_stored(void **state)
{
    judges("a", "a\n", KEYTEXT_UNCHANGED, "a");
    judges("a", "b\n", KEYTEXT_CHANGED, "b");
    judges("", "b\n", KEYTEXT_CHANGED, "b");
    judges("a", "a\n\n", KEYTEXT_CHANGED, "a\n");
    judges("a\n", "b\n", KEYTEXT_CHANGED, "b\n");
    judges("a\n", "a", KEYTEXT_CHANGED, "a");
    judges("a\r\nb", "a\r\nb\r\n", KEYTEXT_UNCHANGED, "a\r\nb");
    judges("a\nb\r", "a\nb\r\n", KEYTEXT_UNCHANGED, "a\nb\r");
}

static void a_file_with_only_a_line_end_is_empty(void **state)
{
    judges("a", "", KEYTEXT_EMPTIED, NULL);
    judges("a", "\n", KEYTEXT_EMPTIED, NULL);
    judges("a\n", "\n", KEYTEXT_EMPTIED, NULL);
    judges("", "\n", KEYTEXT_UNCHANGED, "");
    judges("\n", "\n", KEYTEXT_UNCHANGED, "\n");
    assert_int_equal(keytext_judge_edit(BYTES_EMPTY, BYTES_EMPTY, &(struct bytes){0}),
                     KEYTEXT_UNCHANGED);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_file_has_the_base_name_if_a_file_can),
        cmocka_unit_test(an_added_line_end_is_not_stored),
        cmocka_unit_test(a_file_with_only_a_line_end_is_empty),
    };
    return cmocka_run_group_tests_name("edited values", tests, NULL, NULL);
}
