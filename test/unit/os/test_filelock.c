/* Locks of ours and of upstream's. */
#include <errno.h>
#include <fcntl.h>
#include <linux/capability.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/syscall.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "env/disk.h"
#include "os/disk.h"
#include "os/filelock.h"
#include "realdisk.h"

struct place {
    char folder[REALDISK_PATH_BYTES_MAX];
    char path[REALDISK_PATH_BYTES_MAX + 8];
    int fd;
};

static struct place place;

static bool is_nfs;

/* Takes the place of the C library's. On NFS, an exclusive lock needs a writable descriptor. */
int flock(int fd, int operation)
{
    if (is_nfs && (operation & LOCK_EX) != 0 && (fcntl(fd, F_GETFL) & O_ACCMODE) == O_RDONLY) {
        errno = EBADF;
        return -1;
    }
    return (int)syscall(SYS_flock, fd, operation);
}

static int set_up(void **state)
{
    (void)state;
    realdisk_folder("filelock", place.folder);
    (void)snprintf(place.path, sizeof place.path, "%s/db", place.folder);
    place.fd = open(place.path, O_RDWR | O_CREAT | O_CLOEXEC, 0600);
    return place.fd < 0;
}

static int tear_down(void **state)
{
    (void)state;
    (void)close(place.fd);
    realdisk_remove(place.folder);
    return 0;
}

static void a_free_file_is_free(void **state)
{
    (void)state;
    struct filelock l = FILELOCK_NONE;
    assert_int_equal(filelock_test(place.path), 0);
    assert_int_equal(filelock_take(place.path, &l), 0);
    filelock_drop(&l);
    assert_int_equal(filelock_test(place.path), 0);
}

static void a_missing_file_holds_nothing(void **state)
{
    (void)state;
    struct filelock l = FILELOCK_NONE;
    assert_int_equal(filelock_test("/nonexistent/db"), 0);
    assert_int_equal(filelock_take("/nonexistent/db", &l), E_NOENT);
    assert_int_equal(l.fd, -1);
}

static void our_lock_is_seen(void **state)
{
    (void)state;
    struct filelock l = FILELOCK_NONE;
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    assert_int_equal(d->open(d->arg, place.path, DISK_WRITE, 0, &f), 0);
    assert_int_equal(d->lock(d->arg, f, false), 0);
    assert_int_equal(filelock_test(place.path), E_LOCKED);
    assert_int_equal(filelock_take(place.path, &l), E_LOCKED);
    assert_int_equal(filelock_wait(place.path, 30000000), E_LOCKED);
    d->close(d->arg, f);
    assert_int_equal(filelock_wait(place.path, 0), 0);
}

static void upstreams_lock_is_seen(void **state)
{
    (void)state;
    struct filelock l = FILELOCK_NONE;
    assert_int_equal(flock(place.fd, LOCK_EX | LOCK_NB), 0);
    assert_int_equal(filelock_test(place.path), E_LOCKED);
    assert_int_equal(filelock_take(place.path, &l), E_LOCKED);
    assert_int_equal(flock(place.fd, LOCK_SH | LOCK_NB), 0);
    assert_int_equal(filelock_test(place.path), 0); /* readers do not disturb each other */
    assert_int_equal(filelock_take(place.path, &l), E_LOCKED);
    assert_int_equal(flock(place.fd, LOCK_UN), 0);
}

static void a_taken_lock_keeps_both_out(void **state)
{
    (void)state;
    struct filelock l = FILELOCK_NONE, second = FILELOCK_NONE;
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    assert_int_equal(filelock_take(place.path, &l), 0);
    assert_int_equal(flock(place.fd, LOCK_SH | LOCK_NB), -1);
    assert_int_equal(d->open(d->arg, place.path, DISK_WRITE, 0, &f), 0);
    assert_int_equal(d->lock(d->arg, f, false), E_LOCKED);
    assert_int_equal(filelock_take(place.path, &second), E_LOCKED);
    d->close(d->arg, f);
    filelock_drop(&l);
    assert_int_equal(l.fd, -1);
}

/* Takes the lock while the file may only be read, even by root. */
static int take_read_only(bool on_nfs, struct filelock *out)
{
    struct __user_cap_header_struct self = {.version = _LINUX_CAPABILITY_VERSION_3};
    struct __user_cap_data_struct before[_LINUX_CAPABILITY_U32S_3] = {0};
    assert_int_equal(syscall(SYS_capget, &self, before), 0);
    struct __user_cap_data_struct reduced[] = {before[0], before[1]};
    reduced[0].effective &= ~(1U << CAP_DAC_OVERRIDE);
    assert_int_equal(fchmod(place.fd, 0400), 0);
    assert_int_equal(syscall(SYS_capset, &self, reduced), 0);
    is_nfs = on_nfs;
    const int rc = filelock_take_readable(place.path, out);
    is_nfs = false;
    assert_int_equal(syscall(SYS_capset, &self, before), 0);
    assert_int_equal(fchmod(place.fd, 0600), 0);
    return rc;
}

static void a_read_only_file_gets_a_shared_lock_only_on_nfs(void **state)
{
    const struct disk *d = os_disk();
    for (int on_nfs = 0; on_nfs < 2; on_nfs++) {
        struct filelock l = FILELOCK_NONE;
        struct disk_file *f = NULL;
        assert_int_equal(flock(place.fd, LOCK_EX | LOCK_NB), 0);
        assert_int_equal(take_read_only(on_nfs, &l), E_LOCKED);
        assert_int_equal(flock(place.fd, LOCK_UN), 0);
        assert_int_equal(take_read_only(on_nfs, &l), 0);
        assert_int_equal(filelock_test(place.path), on_nfs ? 0 : E_LOCKED);
        /* Either lock keeps out upstream's server and ours. */
        assert_int_equal(flock(place.fd, LOCK_EX | LOCK_NB), -1);
        assert_int_equal(d->open(d->arg, place.path, DISK_WRITE, 0, &f), 0);
        assert_int_equal(d->lock(d->arg, f, false), E_LOCKED);
        d->close(d->arg, f);
        filelock_drop(&l);
    }
}

static char first_byte_after_a_drop(const char *path, bool replaced)
{
    struct filelock l = FILELOCK_NONE;
    char first = '?';
    assert_int_equal(pwrite(place.fd, "x", 1, 0), 1);
    assert_int_equal(filelock_take(path, &l), 0);
    if (replaced) assert_int_equal(unlink(path), 0);
    filelock_drop_bbolt(&l);
    assert_int_equal(pread(place.fd, &first, 1, 0), 1);
    return first;
}

static void only_a_file_that_lost_its_name_under_the_lock_is_spoiled(void **state)
{
    (void)state;
    char never_linked[64];
    (void)snprintf(never_linked, sizeof never_linked, "/proc/self/fd/%d", place.fd);
    assert_int_equal(first_byte_after_a_drop(place.path, false), 'x');
    assert_int_equal(first_byte_after_a_drop(place.path, true), '\0');
    assert_int_equal(first_byte_after_a_drop(never_linked, false), 'x');
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_free_file_is_free),
        cmocka_unit_test(a_missing_file_holds_nothing),
        cmocka_unit_test(our_lock_is_seen),
        cmocka_unit_test(upstreams_lock_is_seen),
        cmocka_unit_test(a_taken_lock_keeps_both_out),
        cmocka_unit_test(a_read_only_file_gets_a_shared_lock_only_on_nfs),
        cmocka_unit_test(only_a_file_that_lost_its_name_under_the_lock_is_spoiled), /* last */
    };
    return cmocka_run_group_tests(tests, set_up, tear_down);
}
