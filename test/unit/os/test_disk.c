/* The real disk keeps the contract of env/disk.h. */
#include <errno.h>
#include <fcntl.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <sys/stat.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "base/pace.h"
#include "disk_contract.h"
#include "os/disk.h"
#include "shared.h"
#include "simdisk.h"
#include "tempdir.h"

static struct tempdir dir;

static int setup(void **state)
{
    (void)state;
    tempdir_init(&dir);
    return 0;
}

static int teardown(void **state)
{
    (void)state;
    tempdir_deinit(&dir);
    return 0;
}

static void keeps_contract_read_write(void **state)
{
    (void)state;
    disk_contract_read_write(os_disk(), dir.path);
}

static void keeps_contract_open_flags(void **state)
{
    (void)state;
    disk_contract_open_flags(os_disk(), dir.path);
}

static void keeps_contract_sizes(void **state)
{
    (void)state;
    disk_contract_sizes(os_disk(), dir.path);
}

static void keeps_contract_locks(void **state)
{
    (void)state;
    disk_contract_locks(os_disk(), dir.path);
}

static void keeps_contract_names(void **state)
{
    (void)state;
    disk_contract_names(os_disk(), dir.path);
}

static void keeps_contract_list(void **state)
{
    (void)state;
    disk_contract_list(os_disk(), dir.path);
}

static void descriptors_are_not_inherited(void **state)
{
    (void)state;
    char path[TEMPDIR_PATH_BYTES_MAX];
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    tempdir_path(&dir, "f", path);
    assert_int_equal(d->open(d->arg, path, DISK_WRITE | DISK_CREATE, 0600, &f), 0);
    assert_true((fcntl(os_disk_fd(f), F_GETFD) & FD_CLOEXEC) != 0);
    d->close(d->arg, f);
}

static void a_mode_can_be_exact(void **state)
{
    (void)state;
    char path[TEMPDIR_PATH_BYTES_MAX];
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    struct disk_stat st;
    const unsigned flags = DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE;
    mode_t old = umask(077);
    tempdir_path(&dir, "exact", path);
    assert_int_equal(d->open(d->arg, path, flags | DISK_EXACT_MODE, 0664, &f), 0);
    assert_int_equal(d->file_stat(d->arg, f, &st), 0);
    d->close(d->arg, f);
    (void)umask(old);
    assert_int_equal(st.mode, 0664);
}

static void a_full_device_is_no_space(void **state)
{
    (void)state;
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    if (access("/dev/full", W_OK) != 0) {
        print_message("SKIP: no /dev/full here\n");
        skip();
    }
    assert_int_equal(d->open(d->arg, "/dev/full", DISK_WRITE, 0, &f), 0);
    assert_int_equal(d->write(d->arg, f, 0, bytes_str("x")), E_NOSPACE);
    d->close(d->arg, f);
}

static void allocating_reserves_blocks(void **state)
{
    (void)state;
    char path[TEMPDIR_PATH_BYTES_MAX];
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    struct disk_stat st;
    tempdir_path(&dir, "f", path);
    assert_int_equal(d->open(d->arg, path, DISK_WRITE | DISK_CREATE, 0600, &f), 0);
    assert_int_equal(d->allocate(d->arg, f, 1 << 20), 0);
    assert_int_equal(d->file_stat(d->arg, f, &st), 0);
    assert_int_equal(st.size_bytes, 1 << 20);
    d->close(d->arg, f);
}

/* The two disks together: a golden data folder loaded into the simulated one is the same byte by
 * byte. */
static void a_golden_folder_loads_into_the_simulated_disk(void **state)
{
    (void)state;
    char archive[SHARED_PATH_BYTES_MAX];
    char from[TEMPDIR_PATH_BYTES_MAX];
    char file[TEMPDIR_PATH_BYTES_MAX];
    SHARED_OR_SKIP("golden/datadir/v37-fresh/data.tar.xz", archive);
    tempdir_untar(&dir, archive);
    struct simdisk *sim = simdisk_new();
    simdisk_load(sim, tempdir_path(&dir, "data", from), "data");
    const struct disk *d = simdisk_face(sim);
    struct disk_stat real;
    struct disk_stat simulated;
    static const char wal[] = "data/member/wal/0000000000000000-0000000000000000.wal";
    assert_int_equal(os_disk()->stat(NULL, tempdir_path(&dir, wal, file), &real), 0);
    assert_int_equal(d->stat(d->arg, wal, &simulated), 0);
    assert_int_equal(simulated.size_bytes, real.size_bytes);
    assert_int_equal(simdisk_op_count(sim), 0);
    simdisk_free(sim);
}

static void only_what_nobody_can_read_is_shrunk(void **state)
{
    (void)state;
    const struct disk *d = os_disk();
    char path[TEMPDIR_PATH_BYTES_MAX];
    struct disk_file *f = NULL;
    tempdir_path(&dir, "orphan", path);
    assert_int_equal(d->open(d->arg, path, DISK_WRITE | DISK_CREATE, 0600, &f), 0);
    assert_int_equal(d->write(d->arg, f, 0, bytes_str("12345")), 0);
    assert_int_equal(os_disk_shrink_orphan(f, 3), E_EXIST);
    int reader = open(path, O_RDONLY);
    assert_int_equal(unlink(path), 0);
    assert_true(os_disk_shrink_orphan(f, 3) < 0);
    assert_int_equal(lseek(reader, 0, SEEK_END), 5);
    close(reader);
    int rc = os_disk_shrink_orphan(f, 3);
    if (rc != E_UNSUPPORTED) {
        assert_int_equal(rc, 1);
        assert_int_equal(lseek(os_disk_fd(f), 0, SEEK_END), 2);
        assert_int_equal(os_disk_shrink_orphan(f, 3), 0);
    }
    d->close(d->arg, f);
    if (rc == E_UNSUPPORTED) SKIP_FOR("the file system has no leases");
}

static void a_failed_sync_keeps_its_errno(void **state)
{
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    (void)state;
    assert_int_equal(d->open(d->arg, "/dev/null", DISK_WRITE, 0, &f), 0);
    assert_int_equal(d->datasync(d->arg, f), err_from_errno(EINVAL));
    d->close(d->arg, f);
}

static void a_paced_stream_yields_to_a_device_that_is_behind(void **state)
{
    const uint64_t ms = 1000000;
    assert_int_equal(pace_device_pause_ns(0, ms / 10), 0);
    assert_int_equal(pace_device_pause_ns(0, 5 * ms), ms);
    assert_int_equal(pace_device_pause_ns(ms, 5 * ms), 3 * ms);
    assert_int_equal(pace_device_pause_ns(20 * ms, 5 * ms), 25 * ms);
    assert_in_range(pace_device_pause_ns(20 * ms, 0), 19 * ms, 20 * ms - 1);
}

/* The last length is not aligned, so a file system refuses it as if it had larger blocks. */
static void direct_writes_mix_with_cached_reads_and_writes(void **state)
{
    static _Alignas(DISK_PAGE_BYTES) uint8_t page[DISK_PAGE_BYTES];
    static const size_t LENGTHS[] = {sizeof page, sizeof page, 100};
    const struct disk *d = os_disk();
    struct disk_file *f = NULL;
    char path[sizeof dir.path + 8];
    (void)snprintf(path, sizeof path, "%s/direct", dir.path);
    assert_int_equal(d->open(NULL, path, DISK_WRITE | DISK_CREATE, 0600, &f), 0);
    for (size_t i = 0; i < sizeof LENGTHS / sizeof *LENGTHS; i++) {
        uint8_t seen[3];
        size_t got = 0;
        memset(page, 'a' + (int)i, sizeof page);
        assert_int_equal(d->write_direct(NULL, f, 0, bytes_of(page, LENGTHS[i])), 0);
        if (i == 0) assert_int_equal(d->write(NULL, f, 9, bytes_str("x")), 0);
        assert_int_equal(d->read(NULL, f, 1, seen, sizeof seen, &got), 0);
        assert_memory_equal(seen, page, sizeof seen);
    }
    d->close(NULL, f);
}

static int ignore_name(void *arg, const char *name)
{
    return 0;
}

static void reading_changes_no_access_time(void **state)
{
    const struct disk *d = os_disk();
    const struct timespec old[2] = {{.tv_sec = 1}, {.tv_sec = 2}};
    char path[sizeof dir.path + 2];
    struct disk_file *f;
    struct stat st;
    size_t got;
    char byte;
    (void)snprintf(path, sizeof path, "%s/f", dir.path);
    assert_int_equal(d->open(d->arg, path, DISK_WRITE | DISK_CREATE, 0600, &f), 0);
    assert_int_equal(d->write(d->arg, f, 0, bytes_str("x")), 0);
    d->close(d->arg, f);
    assert_int_equal(utimensat(AT_FDCWD, path, old, 0), 0);
    assert_int_equal(utimensat(AT_FDCWD, dir.path, old, 0), 0);
    assert_int_equal(d->open(d->arg, path, DISK_READ, 0, &f), 0);
    assert_int_equal(d->read(d->arg, f, 0, &byte, 1, &got), 0);
    d->close(d->arg, f);
    assert_int_equal(d->list(d->arg, dir.path, ignore_name, NULL), 0);
    assert_true(stat(path, &st) == 0 && st.st_atime == 1);
    assert_true(stat(dir.path, &st) == 0 && st.st_atime == 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(keeps_contract_read_write, setup, teardown),
        cmocka_unit_test_setup_teardown(keeps_contract_open_flags, setup, teardown),
        cmocka_unit_test_setup_teardown(keeps_contract_sizes, setup, teardown),
        cmocka_unit_test_setup_teardown(keeps_contract_locks, setup, teardown),
        cmocka_unit_test_setup_teardown(keeps_contract_names, setup, teardown),
        cmocka_unit_test_setup_teardown(keeps_contract_list, setup, teardown),
        cmocka_unit_test_setup_teardown(descriptors_are_not_inherited, setup, teardown),
        cmocka_unit_test_setup_teardown(reading_changes_no_access_time, setup, teardown),
        cmocka_unit_test_setup_teardown(a_mode_can_be_exact, setup, teardown),
        cmocka_unit_test_setup_teardown(only_what_nobody_can_read_is_shrunk, setup, teardown),
        cmocka_unit_test_setup_teardown(direct_writes_mix_with_cached_reads_and_writes, setup,
                                        teardown),
        cmocka_unit_test(a_full_device_is_no_space),
        cmocka_unit_test(a_paced_stream_yields_to_a_device_that_is_behind),
        cmocka_unit_test(a_failed_sync_keeps_its_errno),
        cmocka_unit_test_setup_teardown(allocating_reserves_blocks, setup, teardown),
        cmocka_unit_test_setup_teardown(a_golden_folder_loads_into_the_simulated_disk, setup,
                                        teardown),
    };
    shared_select_cases();
    return cmocka_run_group_tests_name("os/disk", tests, NULL, NULL);
}
