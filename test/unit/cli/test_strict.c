/* What a command line may not drop. */
#include "cli/kv.h"
#include "cli/strict.h"
#include "kit.h"

/* Returns the exit code for `line` as the flags and arguments of a command with `usage`. */
static int check(const char *usage, const char *line)
{
    struct kit *k = kit_new();
    const struct cli_program program = {.arena = &k->arena};
    const struct cli_command command = {.name = "c",
                                        .usage = usage,
                                        .rows = cli_get_rows,
                                        .row_count = CLI_GET_ALL_ROWS,
                                        .values_bytes = sizeof(struct cli_get_values)};
    struct cli_call call;
    assert_int_equal(cli_call_init(&call, &program, NULL, &command), 0);
    call.args = *kit_words(k, line);
    assert_int_equal(cli_flags_parse(&call.flags, &call.args, &k->em), 0);
    int status = cli_check_flags(&call.flags, &k->em);
    if (status == CLI_OK) status = cli_check_arguments(&call, &k->em);
    kit_free(k);
    return status;
}

static void the_usage_line_bounds_the_arguments(void **state)
{
    static const struct {
        const char *usage, *most, *more;
    } CASES[] = {{NULL, "--prefix", "--prefix true"},
                 {"[options]", "--prefix", "a"},
                 {"[options] <key> [range_end]", "a b", "a b -- c"},
                 {"[options] <key> <value> (<value> can be left out)", "a b", "a b c"},
                 {"<name>[:<password>] [options]", "a", "a b"},
                 {"<name> --urls=<urls> [--learner] [--wait]", "a", "a b"},
                 {"--prefix <prefix> [--output <file>]", "--prefix", "a"},
                 {"[<key> [range_end]] [-- <command> [arguments]]", "a b -- c d e", "a b c -- d"},
                 {"<key> -- <command> [arguments]", "a -- b c d", "a b"}};
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        assert_int_equal(check(CASES[i].usage, CASES[i].most), CLI_OK);
        assert_int_equal(check(CASES[i].usage, CASES[i].more), CLI_BAD_ARGS);
    }
}

static void some_usage_lines_have_no_bound(void **state)
{
    assert_int_equal(check("<file>...", "a b c d"), CLI_OK);
    assert_int_equal(check("<name> [options] [--] [command]", "a b c d"), CLI_OK);
}

static void a_free_text_has_one_value(void **state)
{
    assert_int_equal(check(NULL, "--format=a --format=b"), CLI_BAD_ARGS);
    assert_int_equal(check(NULL, "--format=a --format=a"), CLI_OK);
    assert_int_equal(check(NULL, "--rev=5 --rev=6 --order=ASCEND --order=DESCEND"), CLI_OK);
    assert_int_equal(check(NULL, "--prefix --prefix=false"), CLI_OK);
}

static void a_revision_is_not_negative(void **state)
{
    assert_int_equal(check(NULL, "--rev=-1"), CLI_BAD_ARGS);
    assert_int_equal(check(NULL, "--max-mod-rev=-1"), CLI_BAD_ARGS);
    assert_int_equal(check(NULL, "--rev=0 --limit=-1"), CLI_OK);
}

static void a_negative_lease_has_two_spellings(void **state)
{
    int64_t id = 0;
    assert_int_equal(cli_parse_lease(bytes_str("ffffffffffffff85"), &id, NULL), 0);
    assert_int_equal(id, -123);
    assert_int_equal(cli_parse_lease(bytes_str("-7c"), &id, NULL), 0);
    assert_int_equal(id, -124);
    assert_true(cli_parse_lease(bytes_str("10000000000000000"), &id, NULL) < 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(the_usage_line_bounds_the_arguments),
                                       cmocka_unit_test(some_usage_lines_have_no_bound),
                                       cmocka_unit_test(a_free_text_has_one_value),
                                       cmocka_unit_test(a_revision_is_not_negative),
                                       cmocka_unit_test(a_negative_lease_has_two_spellings)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
