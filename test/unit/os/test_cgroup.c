/* The CPU and memory limits, read from directories that are laid out like /sys/fs/cgroup. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdio.h>

#include <cmocka.h>

#include "os/cgroup.h"
#include "os/disk.h"
#include "os/file_util.h"
#include "realdisk.h"

enum { PATH_BYTES = REALDISK_PATH_BYTES_MAX + 64 };

static char root[REALDISK_PATH_BYTES_MAX];

static int set_up(void **state)
{
    realdisk_folder("cgroup", root);
    return 0;
}

static int tear_down(void **state)
{
    realdisk_remove(root);
    return 0;
}

static void put(const char *dir, const char *name, const char *text)
{
    char path[PATH_BYTES];
    (void)snprintf(path, sizeof path, "%s/%s", root, dir);
    assert_int_equal(file_mkdir_all(os_disk(), path, 0700, NULL), 0);
    (void)snprintf(path, sizeof path, "%s/%s/%s", root, dir, name);
    assert_int_equal(file_write_atomic(os_disk(), path, bytes_str(text), 0600, NULL), 0);
}

static unsigned quota_for(const char *membership)
{
    char path[PATH_BYTES];
    put(".", "membership", membership);
    (void)snprintf(path, sizeof path, "%s/membership", root);
    return cgroup_cpu_quota(path, root);
}

static void the_smallest_quota_above_counts_rounded_up(void **state)
{
    put("a/b", "cpu.max", "max 100000\n");
    assert_int_equal(quota_for("0::/a/b\n"), 0);
    put("a", "cpu.max", "250000 100000\n");
    assert_int_equal(quota_for("0::/a/b\n"), 3);
    put("a/b", "cpu.max", "5000 100000\n");
    assert_int_equal(quota_for("0::/a/b\n"), 1);
}

static void a_container_sees_its_quota_at_the_root(void **state)
{
    put(".", "cpu.max", "200000 100000\n");
    assert_int_equal(quota_for("0::/\n"), 2);
    assert_int_equal(quota_for("0::/path/on/the/host\n"), 2);
}

static void version_1_is_read_from_the_cpu_controller(void **state)
{
    put("cpu", "cpu.cfs_quota_us", "-1\n");
    put("cpu", "cpu.cfs_period_us", "100000\n");
    put("cpu/a", "cpu.cfs_quota_us", "400000\n");
    put("cpu/a", "cpu.cfs_period_us", "100000\n");
    assert_int_equal(quota_for("5:cpuset:/a\n4:cpu,cpuacct:/\n"), 0);
    assert_int_equal(quota_for("5:cpuset:/\n4:cpu,cpuacct:/a\nnonsense\n"), 4);
}

static uint64_t memory_for(const char *membership)
{
    char path[PATH_BYTES];
    put(".", "membership", membership);
    (void)snprintf(path, sizeof path, "%s/membership", root);
    return cgroup_memory_limit(path, root);
}

static void the_smallest_memory_limit_counts_in_both_versions(void **state)
{
    put("a/b", "memory.max", "max\n");
    put("memory", "memory.limit_in_bytes", "9223372036854771712\n");
    assert_int_equal(memory_for("4:memory:/a\n0::/a/b\n"), 0);
    put("a", "memory.max", "8589934592\n");
    assert_int_equal(memory_for("0::/a/b\n"), 8589934592);
    put("a/b", "memory.high", "4096\n");
    assert_int_equal(memory_for("0::/a/b\n"), 4096);
    put("memory/a", "memory.limit_in_bytes", "8192\n");
    assert_int_equal(memory_for("5:cpu:/\n4:memory:/a\n"), 8192);
    assert_int_equal(memory_for("5:cpu:/a\n4:memory:/\n"), 0);
    put("memory", "memory.stat", "cache 1\nhierarchical_memory_limit 9223372036854771712\n");
    assert_int_equal(memory_for("4:memory:/\n"), 0);
    put("memory", "memory.stat", "cache 1\nhierarchical_memory_limit 65536\nrss 2\n");
    assert_int_equal(memory_for("4:memory:/\n"), 65536);
}

static uint64_t usable_for(const char *membership)
{
    char path[PATH_BYTES];
    put(".", "membership", membership);
    (void)snprintf(path, sizeof path, "%s/membership", root);
    return cgroup_memory_usable(path, root);
}

static void each_limit_loses_the_shared_memory_of_its_own_group(void **state)
{
    put("a/b", "memory.stat", "anon 7\nshmem 300\nshmem_thp 0\n");
    assert_int_equal(usable_for("0::/a/b\n"), 0);
    put("a/b", "memory.max", "1000\n");
    assert_int_equal(usable_for("0::/a/b\n"), 700);
    put("a", "memory.max", "2000\n");
    put("a", "memory.stat", "shmem 1500\n");
    assert_int_equal(usable_for("0::/a/b\n"), 500);
    put("a", "memory.stat", "shmem 2000\n");
    assert_int_equal(usable_for("0::/a/b\n"), 1);
    put("memory", "memory.stat", "shmem 1\nhierarchical_memory_limit 900\ntotal_shmem 100\n");
    assert_int_equal(usable_for("4:memory:/\n"), 800);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(each_limit_loses_the_shared_memory_of_its_own_group, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(the_smallest_memory_limit_counts_in_both_versions, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(the_smallest_quota_above_counts_rounded_up, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(a_container_sees_its_quota_at_the_root, set_up, tear_down),
        cmocka_unit_test_setup_teardown(version_1_is_read_from_the_cpu_controller, set_up,
                                        tear_down)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
