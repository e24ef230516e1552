/* The disk that refuses paths which no longer lead to the process's own files. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "os/disk.h"
#include "os/disk_guard.h"
#include "tempdir.h"

static struct tempdir temp;
static struct disk_guard guard;
static struct disk_file *segment;
static const struct disk *const d = &guard.disk;

static int create(const struct disk *disk, const char *path)
{
    struct disk_file *file = NULL;
    const int rc = disk->open(disk->arg, path, DISK_WRITE | DISK_CREATE, 0600, &file);
    disk->close(disk->arg, file);
    return rc;
}

static void make_member(void)
{
    assert_int_equal(os_disk()->mkdir(NULL, "m", 0700), 0);
    assert_int_equal(create(os_disk(), "m/db"), 0);
    assert_int_equal(create(os_disk(), "m/0.wal"), 0);
}

static int set_up(void **state)
{
    tempdir_init(&temp);
    assert_int_equal(chdir(temp.path), 0);
    make_member();
    disk_guard_init(&guard);
    assert_int_equal(d->open(d->arg, "m/0.wal", DISK_WRITE, 0, &segment), 0);
    return disk_guard_watch(&guard, "m/db", "m/0.wal", segment);
}

static int tear_down(void **state)
{
    d->close(d->arg, segment);
    disk_guard_deinit(&guard);
    const int rc = chdir("/");
    tempdir_deinit(&temp);
    return rc;
}

static void another_directory_is_not_touched(void **state)
{
    struct disk_file *file = NULL;
    assert_int_equal(rename("m", "old"), 0);
    make_member();
    assert_int_equal(create(d, "m/new"), E_FILES_GONE);
    assert_int_equal(d->mkdir(d->arg, "m/new", 0700), E_FILES_GONE);
    assert_int_equal(d->rename(d->arg, "m/db", "m/new"), E_FILES_GONE);
    assert_int_equal(d->unlink(d->arg, "m/db"), E_FILES_GONE);
    assert_int_equal(d->rmdir(d->arg, "m"), E_FILES_GONE);
    assert_int_equal(d->list(d->arg, "m", NULL, NULL), E_FILES_GONE);
    assert_int_equal(guard.uncached.open(d->arg, "m/db", DISK_READ, 0, &file), E_FILES_GONE);
    assert_int_equal(access("m/new", F_OK), -1);
    assert_int_equal(d->write(d->arg, segment, 0, bytes_str("still open")), 0);
}

static void each_file_counts_and_may_return(void **state)
{
    const char *const paths[] = {"m", "m/db", "m/0.wal"};
    for (size_t i = 0; i < sizeof paths / sizeof *paths; i++) {
        assert_int_equal(rename(paths[i], "away"), 0);
        assert_true(disk_guard_check(&guard));
        assert_int_equal(rename("away", paths[i]), 0);
        assert_false(disk_guard_check(&guard));
    }
}

static void its_own_renames_are_followed(void **state)
{
    assert_int_equal(d->rename(d->arg, "m/db", "m/db.broken"), 0);
    assert_int_equal(create(d, "m/tmp"), 0);
    assert_int_equal(d->rename(d->arg, "m/tmp", "m/db"), 0);
    assert_int_equal(d->rename(d->arg, "m/tmp", "m/db"), E_NOENT);
    assert_int_equal(create(d, "m/tmp"), 0);
    assert_int_equal(d->rename(d->arg, "m/tmp", "m/1.wal"), 0);
    assert_int_equal(unlink("m/0.wal"), 0);
    assert_false(disk_guard_check(&guard));
    assert_int_equal(unlink("m/1.wal"), 0);
    assert_true(disk_guard_check(&guard));
}

static void an_error_is_not_a_verdict(void **state)
{
    assert_int_equal(rename("m", "old"), 0);
    assert_int_equal(symlink("m", "m"), 0);
    assert_false(disk_guard_check(&guard));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(another_directory_is_not_touched, set_up, tear_down),
        cmocka_unit_test_setup_teardown(each_file_counts_and_may_return, set_up, tear_down),
        cmocka_unit_test_setup_teardown(its_own_renames_are_followed, set_up, tear_down),
        cmocka_unit_test_setup_teardown(an_error_is_not_a_verdict, set_up, tear_down),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
