/* Which files of a tree become keys. */
#include "keyfiles/walk.h"
#include "scratch.h"

enum { MIB = 1024 * 1024 };

struct found {
    char text[TEXT_BYTES]; /* " KEY=VALUE " for each */
    size_t count;
    struct errmsg em;
};

static int take(void *arg, struct bytes key, struct bytes value)
{
    struct found *f = arg;
    const size_t len = strlen(f->text);
    (void)snprintf(f->text + len, sizeof f->text - len, " %.*s=%.*s ", (int)key.len,
                   (const char *)key.data, (int)value.len, (const char *)value.data);
    f->count++;
    return 0;
}

static int walk(const struct alloc *alloc, struct found *out)
{
    const struct bytes pattern = bytes_str("*.bak");
    const struct keyfiles_walk o = {.alloc = alloc,
                                    .path = "in",
                                    .prefix = bytes_str("p/"),
                                    .filter = {.patterns = &pattern, .pattern_count = 1},
                                    .bytes_max = MIB,
                                    .each = take,
                                    .arg = out};
    *out = (struct found){.count = 0};
    return keyfiles_walk(&o, &out->em);
}

static void expect_failure(int rc, const char *text)
{
    struct found f;
    assert_int_equal(walk(&plain_heap, &f), rc);
    if (strstr(f.em.text, text) == NULL) fail_msg("\"%s\" lacks \"%s\"", f.em.text, text);
}

static void excluded_files_and_those_of_git_and_export_are_skipped(void **state)
{
    static const char *const PATHS[] = {"in/.gitignore", "in/sub/a",    "in/.git/HEAD",
                                        "in/sub/.git",   "in/x.bak/in", "in/.etcd-export.list"};
    struct found f;
    for (size_t i = 0; i < sizeof PATHS / sizeof *PATHS; i++)
        write_file(PATHS[i], "1");
    assert_int_equal(walk(&plain_heap, &f), 0);
    assert_int_equal(f.count, 2);
    assert_non_null(strstr(f.text, " p/.gitignore=1 "));
    assert_non_null(strstr(f.text, " p/sub/a=1 "));
}

static void what_cannot_be_a_value_is_named(void **state)
{
    expect_failure(E_NOENT, "in: ");
    write_file("in/sub/a", "1");
    assert_int_equal(symlink("a", "in/sub/z"), 0);
    expect_failure(E_INVAL, "in/sub/z: symbolic links are not followed");
    assert_int_equal(unlink("in/sub/z"), 0);
    assert_int_equal(mkfifo("in/sub/z", S_IRWXU), 0);
    expect_failure(E_INVAL, "in/sub/z: neither a regular file");
    assert_int_equal(unlink("in/sub/z"), 0);
    assert_int_equal(truncate("in/sub/a", MIB + 1), 0);
    expect_failure(E_TOOBIG, "in/sub/a: longer than 1 MiB");
}

static void a_mounted_volume_gives_its_present_files(void **state)
{
    struct found f;
    write_file("in/..old/a", "old");
    write_file("in/..new/a", "new");
    assert_int_equal(symlink("..new", "in/..data"), 0);
    assert_int_equal(symlink("..data/a", "in/a"), 0);
    assert_int_equal(walk(&plain_heap, &f), 0);
    assert_string_equal(f.text, " p/a=new ");
    assert_int_equal(symlink("..old/a", "in/z"), 0);
    expect_failure(E_INVAL, "in/z: symbolic links are not followed");
}

static void walk_on(struct test_heap *h, void *arg)
{
    struct found f;
    const int rc = walk(&h->alloc, &f);
    assert_int_equal(rc, h->failure_count > 0 ? E_NOMEM : 0);
}

static void a_failed_allocation_ends_the_walk(void **state)
{
    write_file("in/sub/a", "1");
    assert_true(test_heap_every_failure(walk_on, NULL) > 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        SCRATCH_TEST(excluded_files_and_those_of_git_and_export_are_skipped),
        SCRATCH_TEST(what_cannot_be_a_value_is_named),
        SCRATCH_TEST(a_mounted_volume_gives_its_present_files),
        SCRATCH_TEST(a_failed_allocation_ends_the_walk),
    };
    return cmocka_run_group_tests_name("keyfiles: walk", tests, NULL, NULL);
}
