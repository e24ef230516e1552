/* Manifests, and adding and deleting backups with a power loss or a full disk at every step. */
#include "sample.h"

#include "backup/change.h"
#include "simdisk.h"
#include "test_heap.h"

static struct backup_dir dir_on(struct simdisk *disk)
{
    return (struct backup_dir){simdisk_face(disk), &os_heap, "b"};
}

static int add(struct simdisk *disk, int64_t sequence)
{
    const struct backup_dir dir = dir_on(disk);
    struct backup_manifest m = sample(sequence);
    struct wal_path part;
    assert_int_equal(wal_fs_join("b", backup_part_name(&m).text, &part, NULL), 0);
    simdisk_put_file(disk, part.text, bytes_str("data"));
    assert_int_equal(backup_file_measure(&dir, backup_part_name(&m).text, &m, NULL), 0);
    return backup_publish(&dir, &m, NULL);
}

static struct simdisk *disk_with_one_backup(void)
{
    struct simdisk *disk = simdisk_new();
    assert_int_equal(add(disk, 1), 0);
    simdisk_settle(disk);
    return disk;
}

static int replace(struct simdisk *disk)
{
    const struct backup_dir dir = dir_on(disk);
    const struct backup_manifest old = sample(1);
    int rc = add(disk, 2);
    return rc < 0 ? rc : backup_delete(&dir, &old, NULL);
}

/* Returns the number of backups, all of which are intact. */
static size_t count_intact(const struct backup_dir *dir)
{
    struct backup_catalog c;
    assert_int_equal(backup_catalog_read(dir, &c, NULL), 0);
    const size_t count = c.count;
    for (size_t i = 0; i < count; i++)
        assert_int_equal(backup_file_check(dir, &c.v[i], NULL), 0);
    backup_catalog_deinit(&c);
    return count;
}

static void expect_whole(struct simdisk *disk)
{
    const struct backup_dir dir = dir_on(disk);
    struct wal_fs_names names = {0};
    assert_in_range(count_intact(&dir), 1, 2);
    assert_int_equal(backup_recover(&dir, NULL), 0);
    assert_int_equal(wal_fs_list(dir.disk, dir.alloc, "b", &names, NULL), 0);
    assert_int_equal(names.count, 2 * count_intact(&dir));
    wal_fs_names_deinit(&names);
    simdisk_free(disk);
}

static void a_power_loss_leaves_a_backup_and_recovery_leaves_nothing_else(void **state)
{
    struct simdisk *disk = disk_with_one_backup();
    assert_int_equal(replace(disk), 0);
    for (size_t done = 0; done <= simdisk_op_count(disk); done++) {
        expect_whole(simdisk_crash(disk, done, SIMDISK_KEPT, 0));
        expect_whole(simdisk_crash(disk, done, SIMDISK_LOST, 0));
        expect_whole(simdisk_crash(disk, done, SIMDISK_TORN, done));
    }
    simdisk_free(disk);
}

static void every_failure_of_the_disk_is_reported(void **state)
{
    for (size_t nth = 1, struck = 1; struck > 0; nth++) {
        struct simdisk *disk = disk_with_one_backup();
        simdisk_set_fault(disk, (struct simdisk_fault){
                                    .nth = nth, .rc = E_NOSPACE, .forever = true, .half = true});
        int rc = replace(disk);
        struck = simdisk_fault_count(disk);
        assert_int_equal(rc, struck > 0 ? E_NOSPACE : 0);
        simdisk_set_fault(disk, (struct simdisk_fault){.nth = 0});
        expect_whole(disk);
    }
}

static void read_catalog(struct test_heap *heap, void *disk)
{
    const struct backup_dir dir = {simdisk_face(disk), &heap->alloc, "b"};
    struct backup_catalog c;
    int rc = backup_catalog_read(&dir, &c, NULL);
    assert_true(rc == E_NOMEM || (rc == 0 && c.count == 1 && c.v[0].state == BACKUP_PRESENT));
    backup_catalog_deinit(&c);
}

static void a_lack_of_memory_hides_no_backup(void **state)
{
    struct simdisk *disk = disk_with_one_backup();
    assert_true(test_heap_every_failure(read_catalog, disk) > 1);
    simdisk_free(disk);
}

/* Parses a manifest to which `members` have been appended; the last of two equal names counts. */
static int parse_with(const char *members, struct backup_manifest *out)
{
    const struct backup_manifest m = sample(3);
    struct buf json;
    buf_init(&json, &os_heap, BACKUP_MANIFEST_BYTES_MAX);
    assert_int_equal(backup_manifest_put(&m, &json), 0);
    json.len -= strlen("}\n");
    assert_int_equal(buf_put_str(&json, members), 0);
    int rc = backup_manifest_parse(buf_bytes(&json), out, NULL);
    buf_deinit(&json);
    return rc;
}

static void a_manifest_is_read_back_and_names_only_its_own_file(void **state)
{
    struct backup_manifest m;
    assert_int_equal(parse_with(",\"later\":[{}]}\r\n", &m), 0);
    assert_true(m.cluster_id == UINT64_MAX && m.taken.time_ms == sample(3).taken.time_ms);
    assert_int_equal(m.content.compact_revision, -1);
    assert_int_equal(parse_with(",\"file\":\"../db\"}", &m), E_CORRUPT);
    assert_int_equal(parse_with(",\"keys\":\"1\"}", &m), E_CORRUPT);
    assert_int_equal(parse_with(",\"format\":2}", &m), E_UNSUPPORTED);
    assert_int_equal(parse_with("", &m), E_CORRUPT);
    assert_int_equal(parse_with("}{}", &m), E_CORRUPT);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_power_loss_leaves_a_backup_and_recovery_leaves_nothing_else),
        cmocka_unit_test(every_failure_of_the_disk_is_reported),
        cmocka_unit_test(a_lack_of_memory_hides_no_backup),
        cmocka_unit_test(a_manifest_is_read_back_and_names_only_its_own_file),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
