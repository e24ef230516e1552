/* Which files an export writes, removes and leaves alone. */
#include "keyfiles/dir.h"
#include "scratch.h"

#define KEYS(...) ((const char *const[]){__VA_ARGS__, NULL})

static const char *const NO_KEYS[] = {NULL};

static struct keyfiles_opts syncing(void)
{
    return (struct keyfiles_opts){.alloc = &plain_heap,
                                  .path = "out",
                                  .prefix = bytes_str("p/"),
                                  .keeps_list = true,
                                  .removes = true};
}

static struct bytes name_of(const char *pair)
{
    return bytes_of(pair, strcspn(pair, "="));
}

/* `pairs` are NAME=VALUE in key order. */
static int compare(struct keyfiles_dir *d, const char *const *pairs)
{
    struct errmsg em = {""};
    int rc = keyfiles_begin(d, &em);
    for (const char *const *p = pairs; rc == 0 && *p != NULL; p++)
        rc = keyfiles_check(d, name_of(*p), &em);
    if (rc == 0) rc = keyfiles_decide(d);
    if (rc == 0) rc = keyfiles_remove_extra(d, &em);
    for (const char *const *p = pairs; rc == 0 && *p != NULL; p++)
        rc = keyfiles_put(d, name_of(*p), bytes_str(strchr(*p, '=') + 1), &em);
    return rc < 0 ? rc : keyfiles_finish(d, &em);
}

static int run(struct keyfiles_opts o, const char *const *pairs)
{
    struct keyfiles_dir d;
    keyfiles_init(&d, &o);
    const int rc = compare(&d, pairs);
    keyfiles_deinit(&d);
    return rc;
}

static void only_listed_files_and_directories_are_removed(void **state)
{
    assert_int_equal(run(syncing(), KEYS("a=1", "made/deep/b=1", "mixed/c=1")), 0);
    write_file("out/mixed/own", "own");
    assert_int_equal(run(syncing(), KEYS("a=2")), 0);
    expect_file("out/a", "2");
    expect_file("out/mixed/own", "own");
    assert_false(exists("out/made"));
    assert_false(exists("out/mixed/c"));
}

static void the_file_of_an_excluded_name_stays(void **state)
{
    const struct bytes pattern = bytes_str("*.bak");
    struct keyfiles_opts o = syncing();
    assert_int_equal(run(o, KEYS("a=1", "a.bak=1")), 0);
    o.filter = (struct keytext_filter){.patterns = &pattern, .pattern_count = 1};
    assert_int_equal(run(o, KEYS("a=1")), 0);
    expect_file("out/a.bak", "1");
}

static void nothing_is_written_unless_every_key_can_be_a_file(void **state)
{
    assert_int_equal(run(syncing(), KEYS("a=1", "b=1", "b.txt=1", "b/c=1")), E_INVAL);
    assert_int_equal(run(syncing(), KEYS("a=1", "z/../../x=1")), E_INVAL);
    assert_false(exists("out"));
    assert_int_equal(mkdir("out", S_IRWXU), 0);
    assert_int_equal(symlink("..", "out/link"), 0);
    assert_int_equal(run(syncing(), KEYS("a=1", "link/x=1")), E_INVAL);
    assert_false(exists("out/a"));
}

static void removing_every_file_needs_permission(void **state)
{
    struct keyfiles_opts o = syncing();
    assert_int_equal(run(o, KEYS("a=1")), 0);
    assert_int_equal(run(o, NO_KEYS), E_NOTFOUND);
    assert_int_equal(run(o, KEYS(".git/HEAD=1")), E_NOTFOUND);
    expect_file("out/a", "1");
    o.allows_empty = true;
    assert_int_equal(run(o, NO_KEYS), 0);
    assert_false(exists("out/a"));
}

static void a_clone_with_strays_is_refused_and_all_are_named(void **state)
{
    static const char *const PATHS[] = {"out/z", "out/a", "out/sub/b", "out/c", "out/.git/HEAD"};
    const struct keyfiles_opts o = syncing();
    struct keyfiles_dir d;
    for (size_t i = 0; i < sizeof PATHS / sizeof *PATHS; i++)
        write_file(PATHS[i], "old");
    keyfiles_init(&d, &o);
    assert_int_equal(compare(&d, KEYS("a=new")), E_EXIST);
    assert_int_equal(d.strays.count, 3);
    assert_string_equal((const char *)d.strays.items[0].data, "c");
    assert_string_equal((const char *)d.strays.items[1].data, "sub/b");
    assert_string_equal((const char *)d.strays.items[2].data, "z");
    keyfiles_deinit(&d);
    expect_file("out/a", "old");
}

static void git_is_left_alone_even_if_an_old_list_has_its_files(void **state)
{
    static const char RECORD[] = "+.git/config";
    assert_int_equal(run(syncing(), KEYS("a=1")), 0);
    FILE *list = fopen("out/" KEYFILES_LIST_NAME, "a");
    assert_non_null(list);
    assert_int_equal(fwrite(RECORD, sizeof RECORD, 1, list), 1);
    assert_int_equal(fclose(list), 0);
    write_file("out/.git/HEAD", "own");
    write_file("out/.git/config", "own");
    assert_int_equal(run(syncing(), KEYS(".git/HEAD=key", "a=1", "sub/.git=key")), 0);
    expect_file("out/.git/HEAD", "own");
    expect_file("out/.git/config", "own");
    assert_false(exists("out/sub"));
}

static void note_change(void *arg, char sign, struct bytes name)
{
    char *text = arg;
    const size_t len = strlen(text);
    (void)snprintf(text + len, TEXT_BYTES - len, "%c%.*s ", sign, (int)name.len,
                   (const char *)name.data);
}

static void expect_dry_run(const char *const *pairs, const char *wanted)
{
    char text[TEXT_BYTES] = "";
    struct keyfiles_opts o = syncing();
    o.dry_run = note_change;
    o.arg = text;
    assert_int_equal(run(o, pairs), 0);
    assert_string_equal(text, wanted);
}

static void a_dry_run_lists_what_the_export_then_does(void **state)
{
    const char *const *next = KEYS("changed=2", "dir=2", "file/a=2", "new/a=2", "same=1");
    expect_dry_run(KEYS("a/b=1"), "+a/b ");
    assert_false(exists("out"));
    assert_int_equal(run(syncing(), KEYS("changed=1", "dir/a=1", "file=1", "lost=1", "same=1")), 0);
    assert_int_equal(unlink("out/lost"), 0);
    for (int i = 0; i < 2; i++)
        expect_dry_run(next, "-dir/a -file !changed +dir +file/a +new/a ");
    assert_int_equal(run(syncing(), next), 0);
    expect_dry_run(next, "");
    expect_file("out/file/a", "2");
}

static void the_lock_stops_another_export_but_not_a_dry_run(void **state)
{
    const struct keyfiles_opts o = syncing();
    struct keyfiles_dir d;
    keyfiles_init(&d, &o);
    assert_int_equal(compare(&d, KEYS("a=1")), 0);
    assert_int_equal(run(o, KEYS("a=2")), E_INVAL);
    expect_dry_run(KEYS("a=2"), "!a ");
    keyfiles_deinit(&d);
}

/* A `value` of NULL deletes the key. */
static bool apply(struct keyfiles_dir *d, const char *name, const char *value)
{
    struct keyfiles_change change = {value == NULL, bytes_str(value != NULL ? value : "")};
    struct map_bytes changes;
    map_bytes_init(&changes, &plain_heap, 1);
    assert_int_equal(map_bytes_put(&changes, bytes_str(name), &change), 0);
    const bool is_done = keyfiles_apply(d, &changes);
    map_bytes_deinit(&changes);
    return is_done;
}

static void a_change_is_applied_alone_unless_it_may_be_refused(void **state)
{
    const struct keyfiles_opts o = syncing();
    struct keyfiles_dir d;
    keyfiles_init(&d, &o);
    assert_int_equal(compare(&d, KEYS("a=1", "b=1")), 0);
    assert_true(apply(&d, "a", "2"));
    assert_true(apply(&d, "b", NULL));
    assert_true(apply(&d, ".git/HEAD", "key"));
    assert_false(apply(&d, "a/below", "1"));
    assert_false(apply(&d, "a", NULL)); /* the last key */
    keyfiles_deinit(&d);
    expect_file("out/a", "2");
    assert_false(exists("out/b"));
    assert_false(exists("out/.git"));
}

static void export_on(struct test_heap *h, void *arg)
{
    struct keyfiles_opts o = syncing();
    assert_int_equal(run(o, KEYS("a=1", "gone/b=1")), 0);
    write_file("out/own", "own");
    o.alloc = &h->alloc;
    const int rc = run(o, KEYS("a=2", "new/c=2"));
    if (rc != 0) assert_int_equal(rc, E_NOMEM);
    if (rc != 0) assert_int_equal(run(syncing(), KEYS("a=2", "new/c=2")), 0);
    expect_file("out/new/c", "2");
    assert_false(exists("out/gone"));
}

static void a_second_run_finishes_one_that_lacked_memory(void **state)
{
    assert_true(test_heap_every_failure(export_on, NULL) > 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        SCRATCH_TEST(only_listed_files_and_directories_are_removed),
        SCRATCH_TEST(the_file_of_an_excluded_name_stays),
        SCRATCH_TEST(nothing_is_written_unless_every_key_can_be_a_file),
        SCRATCH_TEST(removing_every_file_needs_permission),
        SCRATCH_TEST(a_clone_with_strays_is_refused_and_all_are_named),
        SCRATCH_TEST(git_is_left_alone_even_if_an_old_list_has_its_files),
        SCRATCH_TEST(a_dry_run_lists_what_the_export_then_does),
        SCRATCH_TEST(the_lock_stops_another_export_but_not_a_dry_run),
        SCRATCH_TEST(a_change_is_applied_alone_unless_it_may_be_refused),
        SCRATCH_TEST(a_second_run_finishes_one_that_lacked_memory),
    };
    return cmocka_run_group_tests_name("keyfiles: directory", tests, NULL, NULL);
}
