/* Which names can be files, and which of them --exclude matches. */
#include <limits.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "keytext/exclude.h"

#define COUNT(rows) (sizeof(rows) / sizeof *(rows))

static void a_name_that_could_leave_the_directory_is_not_a_path(void **state)
{
    static const char *const BAD[] = {"",
                                      "a/",
                                      "/a",
                                      "a//b",
                                      ".",
                                      "..",
                                      "a/./b",
                                      "../a",
                                      "a/../b",
                                      "a/.Etcd-Export.x",
                                      ".etcd-export."};
    static const char *const GOOD[] = {"a", "a/b", "...", "..a/.b", "a b\n", ".etcd-export"};
    for (size_t i = 0; i < COUNT(BAD); i++) {
        if (keytext_check_path(bytes_str(BAD[i]), NULL) != E_INVAL) fail_msg("took %s", BAD[i]);
    }
    for (size_t i = 0; i < COUNT(GOOD); i++) {
        if (keytext_check_path(bytes_str(GOOD[i]), NULL) != 0) fail_msg("refused %s", GOOD[i]);
    }
    assert_int_equal(keytext_check_path(bytes_of("a\0b", 3), NULL), E_INVAL);
    for (size_t len = 0; len <= 2; len += 2) {
        struct errmsg em = {""};
        assert_int_equal(keytext_check_path(bytes_of("a/bc", len), &em), E_INVAL);
        assert_string_equal(em.text, "it names a directory, not a file");
    }
}

static void a_path_has_limits(void **state)
{
    char text[2 * KEYTEXT_DEPTH_MAX + 1];
    memset(text, 'a', sizeof text);
    assert_int_equal(keytext_check_path(bytes_of(text, 255), NULL), 0);
    assert_int_equal(keytext_check_path(bytes_of(text, 256), NULL), E_INVAL);
    for (size_t i = 1; i < sizeof text; i += 2)
        text[i] = '/';
    assert_int_equal(keytext_check_path(bytes_of(text, sizeof text - 2), NULL), 0);
    assert_int_equal(keytext_check_path(bytes_of(text, sizeof text), NULL), E_INVAL);
}

static void paths_and_patterns_are_shorter_than_the_systems_limit(void **state)
{
    static char text[PATH_MAX];
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = i % 100 == 99 ? '/' : 'a';
    for (size_t len = PATH_MAX - 1; len <= PATH_MAX; len++) {
        const struct bytes name = bytes_of(text, len);
        const struct keytext_filter filter = {.patterns = &name, .pattern_count = 1};
        assert_int_equal(keytext_check_path(name, NULL), len < PATH_MAX ? 0 : E_INVAL);
        assert_int_equal(keytext_check_filter(&filter, NULL), len < PATH_MAX ? 0 : E_INVAL);
    }
}

static void patterns_match_as_in_git(void **state)
{
    static const struct {
        const char *pattern, *name;
        bool matches;
    } ROWS[] = {{"*.bak", "a/b.bak", true},
                {"*.bak", "a.bak/b", true},
                {"*.bak", "a.bak2", false},
                {"tmp/", "a/tmp/b", true},
                {"/top", "top/x", true},
                {"/top", "sub/top/x", false},
                {"./top", "top", true},
                {"tls/*.key", "tls/a.key", true},
                {"tls/*.key", "tls/a/b.key", false},
                {"tls/*.key", "a/tls/b.key", false},
                {"**/*.key", "x.key", true},
                {"a/**/x", "a/x", true},
                {"a/**/x", "a/b/c/x", true},
                {"**/a/c", "a/b/a/c/x", true},
                {"/**/b/**/[w-x].key", "a/b/a/c/x.key", true},
                {"a/**", "a/b", true},
                {"a/**", "a", false},
                {"\\!a", "!a", true},
                {"\\{b\\}", "{b}", true},
                {"[a]", "a", true},
                {"[]{]", "{", true},
                {"[!]]", "a", true},
                {"[^]]", "]", false},
                {"$a b+", "$a b+", true},
                {"a(b)", "a(b)", true},
                {"a**b", "a-b", true},
                {".", "a/.", true},
                {"*", "", false},
                {"", "a", false},
                {"/", "a", false}};
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        const struct bytes patterns[] = {bytes_str(i % 2 == 0 ? "other" : ROWS[i].pattern),
                                         bytes_str(i % 2 == 0 ? ROWS[i].pattern : "other")};
        const struct keytext_filter filter = {.patterns = patterns, .pattern_count = 2};
        assert_int_equal(keytext_check_filter(&filter, NULL), 0);
        if (keytext_excludes(&filter, bytes_str(ROWS[i].name)) != ROWS[i].matches)
            fail_msg("%s on %s is not %d", ROWS[i].pattern, ROWS[i].name, ROWS[i].matches);
    }
}

static void the_syntax_of_other_tools_is_refused(void **state)
{
    static const char *const BAD[] = {"!a",    "*.{key", "@(a|b)", "*(a)",  "a/**.key", "[a",
                                      "a\\",   "^a",     "a\\b",   " a",    ".*.key$",  "a ",
                                      "[a/b]", "[!]",    "[]",     "a\\/b", "a|b",      "a/b/c**",
                                      "a**/b", "{",      "[^]"};
    for (size_t i = 0; i < COUNT(BAD); i++) {
        const struct bytes patterns[] = {bytes_str(BAD[i]), bytes_str("a"), bytes_str(BAD[i])};
        const struct keytext_filter filter = {.patterns = patterns + i % 2, .pattern_count = 2};
        struct errmsg em = {""};
        if (keytext_check_filter(&filter, &em) != E_INVAL) fail_msg("took %s", BAD[i]);
        assert_non_null(strstr(em.text, BAD[i]));
    }
}

static void a_pattern_that_repeats_the_root_is_found(void **state)
{
    static const struct {
        const char *pattern, *root, *top, *rest; /* NULL: it does not */
    } ROWS[] = {{"conf/secrets", "conf/", "conf", "secrets"},
                {"./conf//secrets/", "/srv/./conf//", "conf", "secrets/"},
                {"/srv/conf/*.key", "/srv/conf/", "srv", "*.key"},
                {"../conf/a", "/srv/x/../conf/", "..", "a"},
                {"a/a/b", "/a/a/", "a", "b"},
                {"/app/live", "app/", "app", "live"},
                {"/cfg/APP_KEY", "/cfg/APP_", "cfg", "KEY"},
                {"cfg/other", "/cfg/APP_", "cfg", "other"},
                {"cfg/APP_", "/cfg/APP_", "cfg", "APP_"},
                {"config/a", "conf/", NULL, NULL},
                {"srv/a", "/srv/conf/", NULL, NULL},
                {"a/conf/b", "conf/", NULL, NULL},
                {"[c]onf/a", "conf/", NULL, NULL},
                {"conf", "conf/", NULL, NULL},
                {"/conf/", "conf/", NULL, NULL},
                {"/a/b", "/", NULL, NULL},
                {"a/b", "", NULL, NULL},
                {"", "a/", NULL, NULL}};
    for (size_t i = 0; i < COUNT(ROWS); i++) {
        struct keytext_start s;
        struct errmsg longer; /* the root has no terminator */
        errmsg_set(&longer, "%s/x/", ROWS[i].root);
        const struct bytes root = bytes_of(longer.text, strlen(ROWS[i].root));
        const bool repeats = keytext_repeats_root(bytes_str(ROWS[i].pattern), root, &s);
        if (repeats != (ROWS[i].top != NULL)) fail_msg("%s gives %d", ROWS[i].pattern, repeats);
        if (!repeats) continue;
        assert_true(bytes_eq(s.top, bytes_str(ROWS[i].top)));
        assert_string_equal((const char *)s.rest.data, ROWS[i].rest);
    }
}

static void the_files_of_git_are_always_excluded(void **state)
{
    static const char *const GIT[] = {".git", ".git/", ".git/HEAD", "a/b/.git", "a/.GIT/config"};
    static const char *const OTHER[] = {".gitignore", "a.git/HEAD", ".github/a", "git", ""};
    const struct keytext_filter files = {.for_files = true};
    const struct keytext_filter keys = {.for_files = false};
    for (size_t i = 0; i < COUNT(GIT); i++) {
        assert_true(keytext_spares(&files, bytes_str(GIT[i])));
        assert_false(keytext_spares(&keys, bytes_str(GIT[i])));
        assert_false(keytext_spares(&files, bytes_str(OTHER[i])));
    }
}

static void an_invalid_name_is_spared_only_on_request(void **state)
{
    const struct keytext_filter skipping = {.skips_invalid = true};
    assert_true(keytext_spares(&skipping, bytes_str("routes/")));
    assert_false(keytext_spares(&skipping, bytes_str("routes/1")));
    assert_false(keytext_spares(&(struct keytext_filter){.for_files = true}, bytes_str("routes/")));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_name_that_could_leave_the_directory_is_not_a_path),
        cmocka_unit_test(a_path_has_limits),
        cmocka_unit_test(paths_and_patterns_are_shorter_than_the_systems_limit),
        cmocka_unit_test(patterns_match_as_in_git),
        cmocka_unit_test(the_syntax_of_other_tools_is_refused),
        cmocka_unit_test(a_pattern_that_repeats_the_root_is_found),
        cmocka_unit_test(the_files_of_git_are_always_excluded),
        cmocka_unit_test(an_invalid_name_is_spared_only_on_request),
    };
    return cmocka_run_group_tests_name("keytext: exclude", tests, NULL, NULL);
}
