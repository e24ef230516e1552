/* The dialects of .env files, read and written. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/prng.h"
#include "keytext/env_read.h"
#include "keytext/env_write.h"
#include "plain_heap.h"
#include "test_heap.h"

#define COUNT(rows) (sizeof(rows) / sizeof *(rows))

enum { MIB = 1024 * 1024 };

struct reading {
    struct bytes rest;
    struct buf scratch;
    struct keytext_assignment a;
    struct errmsg em;
};

static int next_line(void *arg, struct keytext_line *out, struct errmsg *em)
{
    struct bytes *rest = arg;
    if (rest->len == 0) return 0;
    const uint8_t *end = memchr(rest->data, '\n', rest->len);
    const size_t len = end != NULL ? (size_t)(end - rest->data) : rest->len;
    const bool had_cr = len > 0 && rest->data[len - 1] == '\r';
    *out = (struct keytext_line){bytes_of(rest->data, len - had_cr), had_cr};
    *rest = end != NULL ? bytes_of(end + 1, rest->len - len - 1) : BYTES_EMPTY;
    return 1;
}

/* Reads from the first line of `text`. The caller frees the scratch buffer. */
static int read_first(struct reading *r, const struct alloc *alloc, enum keytext_dialect dialect,
                      struct bytes text)
{
    struct keytext_line line = {.had_cr = false};
    *r = (struct reading){.rest = text};
    buf_init(&r->scratch, alloc, (size_t)4 * MIB);
    const struct keytext_reader reader = {dialect,     bytes_str("p/"), MIB,
                                          &r->scratch, next_line,       &r->rest};
    assert_int_equal(next_line(&r->rest, &line, NULL), 1);
    return keytext_read_assignment(&reader, line, &r->a, &r->em);
}

static void each_dialect_has_its_own_reading(void **state)
{
    static const struct {
        const char *text;
        const char *values[KEYTEXT_DOCKER + 1]; /* dotenv, shell, systemd, docker; NULL: refused */
    } ROWS[] = {{"A=", {"", "", "", ""}},
                {"  A=two words ", {"two words", "two words", "two words", "two words "}},
                {"A = 1", {"1", "1", "1", NULL}},
                {"export A=1", {"1", "1", NULL, NULL}},
                {"A=1 # c", {"1", "1", "1 # c", "1 # c"}},
                {"A=it's", {"it's", "it's", "it's", "it's"}},
                {"A='$x\\n'", {"$x\\n", "$x\\n", "$x\\n", "'$x\\n'"}},
                {"A='a'\\''b'", {"a'b", "a'b", "a''b'", "'a'\\''b'"}},
                {"A=\"\\n\\$\\d\"", {"\n$\\d", NULL, "\\n$\\d", "\"\\n\\$\\d\""}},
                {"A=\"a\r\nb\\\nc\"", {"a\nbc", "a\nbc", "a\r\nbc", "\"a"}},
                {"A=a\\\nb", {"a\\", NULL, "ab", "a\\"}},
                {"A=C:\\dir", {"C:\\dir", NULL, "C:dir", "C:\\dir"}},
                {"A=$b", {"$b", NULL, "$b", "$b"}},
                {"A=~/x", {"~/x", NULL, "~/x", "~/x"}},
                {"A=1 B=2", {"1 B=2", NULL, "1 B=2", "1 B=2"}},
                {"A=(a b)", {"(a b)", NULL, "(a b)", "(a b)"}},
                {"A=>=1", {">=1", NULL, ">=1", ">=1"}},
                {"A=<b>x", {"<b>x", "<b>x", "<b>x", "<b>x"}},
                {"A=\"x\"#y", {"x", NULL, "x#y", "\"x\"#y"}},
                {"A=\"x\" y", {NULL, NULL, "xy", "\"x\" y"}},
                {"A=\"open\nB=1", {NULL, NULL, NULL, "\"open"}},
                {"A=1\rB=2", {NULL, NULL, NULL, "1\rB=2"}},
                {"A=#c", {"#c", "#c", "#c", "#c"}},
                {"A= #c", {"", "", "#c", " #c"}},
                {"A= 'b' 'c'", {NULL, NULL, "bc", " 'b' 'c'"}},
                {"A='b'\\", {NULL, NULL, NULL, "'b'\\"}},
                {"A='b'x'", {NULL, NULL, "bx'", "'b'x'"}},
                {"A=\"xn'\\t\"", {"xn'\t", NULL, "xn'\\t", "\"xn'\\t\""}},
                {"A=\"$n\"", {"$n", NULL, "$n", "\"$n\""}},
                {"A=b\\  ", {"b\\", NULL, "b ", "b\\  "}},
                {"A", {NULL, NULL, NULL, NULL}},
                {"=1", {NULL, NULL, NULL, NULL}}};
    for (size_t i = 0; i < COUNT(ROWS) * COUNT(ROWS->values); i++) {
        const enum keytext_dialect dialect = (enum keytext_dialect)(i % COUNT(ROWS->values));
        const char *text = ROWS[i / COUNT(ROWS->values)].text;
        const char *wanted = ROWS[i / COUNT(ROWS->values)].values[dialect];
        struct reading r;
        const int rc = read_first(&r, &plain_heap, dialect, bytes_str(text));
        if (wanted == NULL ? rc != E_INVAL || r.em.text[0] == '\0'
                           : rc != 1 || !bytes_eq(r.a.value, bytes_str(wanted)))
            fail_msg("%s in dialect %d: %d, \"%.*s\" %s", text, dialect, rc, (int)r.a.value.len,
                     (const char *)r.a.value.data, r.em.text);
        assert_true(rc < 0 || bytes_eq(r.a.key, bytes_str("p/A")));
        buf_deinit(&r.scratch);
    }
}

static void an_assignment_reports_its_lines_and_doubts(void **state)
{
    struct reading r;
    assert_int_equal(read_first(&r, &plain_heap, KEYTEXT_DOTENV, bytes_str(" # A=1")), 0);
    assert_int_equal(read_first(&r, &plain_heap, KEYTEXT_DOTENV, bytes_str("A=\"\n\n$B\"\nC=")), 1);
    assert_int_equal(r.a.further_lines, 2);
    assert_int_equal(r.a.text_bytes, 8);
    assert_true(r.a.shows_end && r.a.unexpanded != NULL && r.a.doubt == NULL);
    buf_deinit(&r.scratch);
    assert_int_equal(read_first(&r, &plain_heap, KEYTEXT_DOTENV, bytes_str("A=`id`")), 1);
    assert_true(!r.a.shows_end && r.a.unexpanded == NULL && r.a.doubt != NULL);
    buf_deinit(&r.scratch);
}

static void an_open_quote_has_a_limit(void **state)
{
    static uint8_t text[MIB + 8] = "A='\n";
    struct reading r;
    memset(text + 4, 'x', sizeof text - 4);
    assert_int_equal(read_first(&r, &plain_heap, KEYTEXT_SHELL, bytes_of(text, sizeof text)),
                     E_INVAL);
    assert_non_null(strstr(r.em.text, "not closed within 1 MiB"));
    buf_deinit(&r.scratch);
    text[MIB + 2] = '\'';
    assert_int_equal(read_first(&r, &plain_heap, KEYTEXT_SHELL, bytes_of(text, MIB + 3)), 1);
    assert_int_equal(r.a.text_bytes, strlen("A='") + MIB);
    buf_deinit(&r.scratch);
}

static int note_variable(void *found, struct bytes name, struct bytes value)
{
    return buf_printf(found, "%.*s=<%.*s>", (int)name.len, (const char *)name.data, (int)value.len,
                      value.len > 0 ? (const char *)value.data : "");
}

static void a_unit_refuses_nothing(void **state)
{
    static const char *const ROWS[][2] = {
        {"", ""},
        {"# A='\n; B=1\njunk\n=1\n C = 1 \nD=", "C=<1>D=<>"},
        {"export A='1\nB=2'\nC=it's", "export A=<1\nB=2>C=<it's>"},
        {"A=1\r\nB='2'\r#\rC=\rD=\"\r\n\"\r\n", "A=<1>B=<2>C=<>D=<\r\n>"},
        {"A=a\\\n b\nB=a\\\r\nC=\"a\\\nb\"", "A=<a b>B=<a>C=<ab>"},
        {"A\t =1\nB= 2\nC=a\\\rb", "A=<1>B=<2>C=<ab>"},
        {"A='open\nB=1", "A=<open\nB=1>"}};
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        struct buf scratch;
        struct buf found;
        buf_init(&scratch, &plain_heap, MIB);
        buf_init(&found, &plain_heap, MIB);
        assert_int_equal(
            keytext_read_as_unit(bytes_str(ROWS[i][0]), &scratch, note_variable, &found), 0);
        assert_int_equal(buf_put_u8(&found, 0), 0);
        assert_string_equal((const char *)found.data, ROWS[i][1]);
        buf_deinit(&scratch);
        buf_deinit(&found);
    }
}

static int check(const char *format, const char *name, const char *value)
{
    const struct bytes allowed[] = {bytes_str("IFS"), bytes_str("HOME")};
    const struct keytext_writer w = {keytext_format_named(bytes_str(format)), allowed, 2, false};
    return keytext_check_variable(&w, bytes_str(name), bytes_str(value), NULL);
}

static void a_variable_that_is_unsafe_or_unreadable_is_refused(void **state)
{
    static const char *const NAMES[] = {"", "1x", "a-b", "PATH", "BASH_", "BASH_ENV", "ENV"};
    for (size_t i = 0; i < COUNT(NAMES); i++)
        assert_int_equal(check("shell", NAMES[i], "$(id)"), E_INVAL);
    assert_int_equal(check("shell", "ENV", "production"), 1);
    assert_int_equal(check("shell", "HOME", "/"), 1);
    assert_int_equal(check("shell", "IFS", ":"), 1);
    assert_int_equal(check("shell", "PATHS", "\xff"), 1);
    assert_int_equal(check("systemd", "A", "\xff"), E_INVAL);
    assert_int_equal(check("systemd", "A", "\xef\xbb\xbf"), E_INVAL);
    assert_int_equal(check("docker", "A", "a\r"), E_INVAL);
    const struct keytext_writer skipping = {&keytext_for_command, NULL, 0, true};
    assert_int_equal(keytext_check_variable(&skipping, bytes_str("1x"), BYTES_EMPTY, NULL), 0);
    assert_int_equal(keytext_check_variable(&skipping, bytes_str("A"), bytes_of("", 1), NULL),
                     E_INVAL);
}

/* Returns 1 if the value has come back, 0 if the format refuses it, or E_NOMEM. */
static int round_trip(const struct alloc *alloc, const char *format, struct bytes value)
{
    const struct keytext_writer w = {.format = keytext_format_named(bytes_str(format))};
    struct reading r = {.scratch = BUF_EMPTY};
    enum keytext_dialect dialect = KEYTEXT_DOTENV;
    struct buf text;
    assert_int_equal(keytext_dialect_named(bytes_str(format), &dialect, NULL), 0);
    if (keytext_check_variable(&w, bytes_str("A"), value, NULL) < 0) return 0;
    buf_init(&text, alloc, MIB);
    int rc = keytext_put_variable(&w, bytes_str("A"), value, &text);
    if (rc == 0) rc = read_first(&r, alloc, dialect, buf_bytes(&text));
    if (rc != E_NOMEM && (rc != 1 || !bytes_eq(r.a.value, value)))
        fail_msg("%s misreads %.*s", format, (int)text.len, (const char *)text.data);
    buf_deinit(&r.scratch);
    buf_deinit(&text);
    return rc;
}

static void what_is_written_is_read_back(void **state)
{
    static const char *const FORMATS[] = {"shell", "systemd", "docker"};
    static const char MARKS[] = "an'\"\\$`#~; \t\r\n=";
    struct prng random;
    size_t read_back = 0;
    prng_init(&random, 1);
    for (size_t i = 0; i < 6000; i++) {
        char value[8];
        const size_t len = prng_below(&random, sizeof value + 1);
        for (size_t at = 0; at < len; at++)
            value[at] = MARKS[prng_below(&random, strlen(MARKS))];
        read_back += round_trip(&plain_heap, FORMATS[i % 3], bytes_of(value, len)) == 1;
    }
    assert_true(read_back > 5000);
}

static void round_trip_on(struct test_heap *h, void *arg)
{
    const int rc = round_trip(&h->alloc, "shell", bytes_str("it's\ntwo lines"));
    assert_int_equal(rc, h->failure_count > 0 ? E_NOMEM : 1);
}

static void a_failed_allocation_is_reported(void **state)
{
    assert_true(test_heap_every_failure(round_trip_on, NULL) > 2);
}

/* A line that a shell would read differently is refused for a shell. As dotenv it gets a warning,
 * unless that dialect defines it. */
static void each_doubt_is_named(void **state)
{
    static const struct {
        const char *text, *doubt; /* NULL: there is none */
        bool warns, unexpanded;
    } ROWS[] = {{"A=a\\", "the final \\", true, false},
                {"A=a\\ b", "escapes nothing", true, false},
                {"A=a\\b", "would remove the \\", false, false},
                {"A=a b_1=2", "a second NAME", true, false},
                {"A= b=2", "a second NAME", true, false},
                {"A=a;`b`", "at the ;", true, false},
                {"A=`a` b=2", "backticks", true, false},
                {"A=\"`a`\"", "backticks", true, false},
                {"A=a>b", "at the >", false, false},
                {"A=(a)", "for a list", false, false},
                {"export A=x{a,b}", "for a list", false, false},
                {"export A={1..2}", "for a list", false, false},
                {"A=a:~b", "expand the ~", false, false},
                {"A=a''", "remove the quotes", false, false},
                {"A=a\"b\"", "remove the quotes", false, false},
                {"export A=a b", "a blank or an operator", false, false},
                {"export A=a&", "a blank or an operator", false, false},
                {"A=$1", "$ is not", false, false},
                {"A=$?", "$ is not", false, false},
                {"A=$'", "$ is not", false, false},
                {"A=${b}", "$ is not", false, true},
                {"A=\"$B\"", "$ is not", false, true},
                {"A=\"\\n\"", "for an escape", false, false},
                {"A='a'#", "the # after the quote", false, false},
                {.text = "A=a 1b=2"},
                {.text = "A=a =2"},
                {.text = "A=a b-=2"},
                {.text = "A=a -b=2"},
                {.text = "export A=a,b}"},
                {.text = "A=ab=2"},
                {.text = "A=a>"},
                {.text = "A=a> #c"},
                {.text = "A=(a|b)"},
                {.text = "A=(a"},
                {.text = "A=a(b)"},
                {.text = "A={a,b}"},
                {.text = "export A={a.b}c,d"},
                {.text = "export A={a,b"},
                {.text = "export A =a b"},
                {.text = "A=~1"},
                {.text = "A=a~b"},
                {.text = "A=a'b\""},
                {.text = "A=a$"},
                {.text = "A=\"a$\""},
                {.text = "A=\"\\$B\\`\""},
                {.text = "A='`$B'"},
                {.text = "A=a&B"},
                {.text = "export=a b"}};
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        struct reading r;
        const int rc = read_first(&r, &plain_heap, KEYTEXT_SHELL, bytes_str(ROWS[i].text));
        if (ROWS[i].doubt == NULL ? rc != 1 : strstr(r.em.text, ROWS[i].doubt) == NULL)
            fail_msg("%s for a shell: %d %s", ROWS[i].text, rc, r.em.text);
        buf_deinit(&r.scratch);
        assert_int_equal(read_first(&r, &plain_heap, KEYTEXT_DOTENV, bytes_str(ROWS[i].text)), 1);
        if ((r.a.doubt != NULL) != ROWS[i].warns || (r.a.unexpanded != NULL) != ROWS[i].unexpanded)
            fail_msg("%s as dotenv has other warnings", ROWS[i].text);
        assert_int_equal(r.a.shows_end, ROWS[i].text[2] == '"');
        buf_deinit(&r.scratch);
    }
}

static void only_text_with_an_assignment_is_taken(void **state)
{
    static const struct {
        const char *text;
        size_t len;
        enum keytext_dialect dialect;
        int rc;
    } ROWS[] = {{"\n", 1, KEYTEXT_DOTENV, 0},         {" \t", 2, KEYTEXT_DOCKER, 0},
                {"#", 1, KEYTEXT_DOCKER, 0},          {";", 1, KEYTEXT_SYSTEMD, 0},
                {";", 1, KEYTEXT_DOTENV, E_INVAL},    {"A=a''", 4, KEYTEXT_SHELL, 1},
                {"A=\0", 3, KEYTEXT_DOCKER, E_INVAL}, {"A='\n\0'", 6, KEYTEXT_DOTENV, E_INVAL}};
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        struct reading r;
        const struct bytes text = bytes_of(ROWS[i].text, ROWS[i].len);
        assert_int_equal(read_first(&r, &plain_heap, ROWS[i].dialect, text), ROWS[i].rc);
        buf_deinit(&r.scratch);
    }
    enum keytext_dialect dialect = KEYTEXT_DOCKER;
    assert_int_equal(keytext_dialect_named(bytes_str("sh"), &dialect, NULL), E_INVAL);
    assert_int_equal(keytext_dialect_named(bytes_str("dotenv"), &dialect, NULL), 0);
    assert_int_equal(dialect, KEYTEXT_DOTENV);
}

/* The buffers get every size that is too small, so that each write to them fails in turn. */
static void a_variable_is_spelled_exactly_or_not_at_all(void **state)
{
    static const char *const ROWS[][2] = {
        {"shell", "export A='a\\b'\\''\r'\"\"''\"\\\\\"''\"\\\\\"''\\''$'\"\\\\\"''"},
        {"systemd", "A=\"a\\\\b'\r\\\\\\\\'\\$\\\\\""},
        {"docker", "A=a\\b'\r\\\\'$\\"}};
    const struct bytes value = bytes_str("a\\b'\r\\\\'$\\");
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        const struct keytext_writer w = {.format = keytext_format_named(bytes_str(ROWS[i][0]))};
        const struct bytes expected = bytes_str(ROWS[i][1]);
        for (size_t max = 1; max <= expected.len; max++) {
            struct buf out;
            buf_init(&out, &plain_heap, max);
            const int rc = keytext_put_variable(&w, bytes_str("A"), value, &out);
            assert_int_equal(rc, max < expected.len ? E_TOOBIG : 0);
            assert_memory_equal(out.len > 0 ? out.data : expected.data, expected.data, out.len);
            buf_deinit(&out);
        }
    }
}

static void a_value_that_does_not_fit_is_an_error(void **state)
{
    static const char *const TEXTS[] = {"A=b  c", "A='b\nc'\\'\"\\$\""};
    for (size_t i = 0; i < COUNT(TEXTS) * 3; i++) {
        int rc = E_TOOBIG;
        for (size_t max = 1; rc == E_TOOBIG; max++) {
            struct reading r = {.rest = bytes_str(TEXTS[i / 3])};
            struct keytext_line line;
            buf_init(&r.scratch, &plain_heap, max);
            const struct keytext_reader reader = {i % 3,      bytes_str("p/"), MIB,
                                                  &r.scratch, next_line,       &r.rest};
            assert_int_equal(next_line(&r.rest, &line, NULL), 1);
            rc = keytext_read_assignment(&reader, line, &r.a, &r.em);
            if (rc != E_TOOBIG) assert_true(rc == 1 && r.scratch.len == max && max >= 7);
            buf_deinit(&r.scratch);
        }
    }
}

static void each_reader_has_its_limits(void **state)
{
    static char value[128 * 1024];
    static const char *const REFUSED[] = {"\xef\xb7\x90", "\xef\xb7\xaf", "\xef\xbf\xbe",
                                          "a\xf0\x9f\xbf\xbf"};
    static const char *const TAKEN[] = {"\xef\xb7\x8f", "\xef\xb7\xb0", "\xef\xbf\xbd", "\r\n"};
    for (size_t i = 0; i < COUNT(REFUSED); i++) {
        assert_int_equal(check("systemd", "A", REFUSED[i]), E_INVAL);
        assert_int_equal(check("systemd", "A", TAKEN[i]), 1);
    }
    memset(value, 'x', sizeof value - 2);
    assert_int_equal(check("systemd", "A", value), E_INVAL);
    assert_int_equal(check("systemd", "A", value + 1), 1);
    assert_int_equal(check("docker", "A", value + 64 * 1024), E_INVAL);
    assert_int_equal(check("docker", "A", value + 64 * 1024 + 1), 1);
    assert_int_equal(check("docker", "A", "\ra"), 1);
    assert_int_equal(check("shell", "BASH", ""), 1);
    assert_int_equal(check("shell", "PATH", "bin"), E_INVAL);
    assert_int_equal(check("shell", "-a", ""), E_INVAL);
    const struct keytext_writer w = {.format = keytext_format_named(bytes_str("docker"))};
    const struct bytes cut = bytes_of("a\xc3\xa9", 2);
    assert_int_equal(keytext_check_variable(&w, bytes_str("A"), cut, NULL), E_INVAL);
    assert_null(keytext_format_named(bytes_str("dotenv")));
}

static void an_assignment_replaces_the_last_in_the_scratch_buffer(void **state)
{
    struct reading r;
    const struct keytext_reader reader = {.scratch = &r.scratch};
    const struct keytext_line second = {.text = bytes_str("B=2")};
    assert_int_equal(read_first(&r, &plain_heap, KEYTEXT_DOTENV, bytes_str("A=1")), 1);
    assert_int_equal(keytext_read_assignment(&reader, second, &r.a, &r.em), 1);
    assert_true(bytes_eq(r.a.key, bytes_str("B")) && bytes_eq(r.a.value, bytes_str("2")));
    buf_deinit(&r.scratch);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(each_dialect_has_its_own_reading),
        cmocka_unit_test(an_assignment_reports_its_lines_and_doubts),
        cmocka_unit_test(an_open_quote_has_a_limit),
        cmocka_unit_test(a_unit_refuses_nothing),
        cmocka_unit_test(a_variable_that_is_unsafe_or_unreadable_is_refused),
        cmocka_unit_test(what_is_written_is_read_back),
        cmocka_unit_test(a_failed_allocation_is_reported),
        cmocka_unit_test(each_doubt_is_named),
        cmocka_unit_test(only_text_with_an_assignment_is_taken),
        cmocka_unit_test(a_variable_is_spelled_exactly_or_not_at_all),
        cmocka_unit_test(a_value_that_does_not_fit_is_an_error),
        cmocka_unit_test(each_reader_has_its_limits),
        cmocka_unit_test(an_assignment_replaces_the_last_in_the_scratch_buffer),
    };
    return cmocka_run_group_tests_name("keytext: .env files", tests, NULL, NULL);
}
