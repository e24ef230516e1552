/* The unified diff of two values. */
#include "print/value_diff.h"

#include "../cli/kit.h"

/* NULL stands for a side without the key. */
static int compare(struct kit *k, const char *key, const char *before, const char *after)
{
    const struct bytes a = bytes_str(before ? before : ""), b = bytes_str(after ? after : "");
    const struct cli_value_change change = {bytes_str(key), before ? &a : NULL, after ? &b : NULL};
    return cli_put_value_diff(&k->out, &change, &k->em);
}

static void prints(struct kit *k, const char *before, const char *after, const char *expected)
{
    assert_int_equal(compare(k, "/k", before, after), 0);
    kit_expect(&k->out, expected);
}

static void the_key_is_the_file_name(void **state)
{
    struct kit *k = kit_new();
    prints(k, "a\nb\n", "a\nc\n", "--- /k\n+++ /k\n@@ -1,2 +1,2 @@\n a\n-b\n+c\n");
    prints(k, NULL, "a",
           "--- /dev/null\n+++ /k\n@@ -0,0 +1 @@\n+a\n\\ No newline at end of file\n");
    prints(k, "a\n", NULL, "--- /k\n+++ /dev/null\n@@ -1 +0,0 @@\n-a\n");
    prints(k, NULL, "", "--- /dev/null\n+++ /k\n");
    prints(k, "a", "a", "");
    assert_int_equal(compare(k, "a\n+b", "", NULL), 0);
    kit_expect(&k->out, "--- a\\n+b\n+++ /dev/null\n");
    kit_free(k);
}

static void a_binary_value_gets_one_line(void **state)
{
    struct kit *k = kit_new();
    prints(k, "a", "\xff\xfe", "Binary value /k differs: 1 byte -> 2 bytes\n");
    prints(k, "\xff\xfe", NULL, "Binary value /k differs: 2 bytes -> none\n");
    assert_true(cli_value_is_binary(bytes_of("a\0b", 3)));
    assert_false(cli_value_is_binary(bytes_str("caf\xc3\xa9\r\n")));
    kit_free(k);
}

static void a_terminal_gets_colours_and_no_control_codes(void **state)
{
    struct kit *k = kit_new();
    prints(k, "", "\033[2J\n", "--- /k\n+++ /k\n@@ -0,0 +1 @@\n+\033[2J\n");
    k->out.is_terminal = true;
    assert_int_equal(setenv("NO_COLOR", "1", 1), 0);
    prints(k, "", "\t\033[2J\r\n", "--- /k\n+++ /k\n@@ -0,0 +1 @@\n+\t\\x1b[2J\\r\n");
    assert_int_equal(setenv("NO_COLOR", "", 1), 0);
    prints(k, "a\n", "b\n",
           "\033[1m--- /k\033[m\n\033[1m+++ /k\033[m\n\033[36m@@ -1 +1 @@\033[m\n"
           "\033[31m-a\033[m\n\033[32m+b\033[m\n");
    kit_free(k);
}

static void a_missing_program_is_named(void **state)
{
    struct kit *k = kit_new();
    const char *path = getenv("PATH");
    assert_int_equal(setenv("PATH", "/nonexistent", 1), 0);
    const int rc = compare(k, "/k", "a", "b");
    assert_int_equal(setenv("PATH", path != NULL ? path : "/usr/bin", 1), 0);
    assert_int_equal(rc, E_IO);
    assert_non_null(strstr(k->em.text, "the program \"diff\": not found"));
    kit_expect(&k->out, "");
    kit_free(k);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_key_is_the_file_name),
        cmocka_unit_test(a_binary_value_gets_one_line),
        cmocka_unit_test(a_terminal_gets_colours_and_no_control_codes),
        cmocka_unit_test(a_missing_program_is_named),
    };
    return cmocka_run_group_tests_name("value diff", tests, NULL, NULL);
}
