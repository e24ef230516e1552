/* What a start must make durable before the member relies on it. The simulator covers the rest of
 * the module (test/sim/README.md). */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "base/err.h"
#include "simdisk.h"
#include "storage/start.h"
#include "storage/transfer.h"
#include "test_heap.h"
#include "wal/wal_fs.h"

struct rig {
    struct test_heap heap;
    struct simdisk *disk;
    struct datadir dir;
    struct wal_opts opts;
    struct storage_start start;
};

static void use_disk(struct rig *r, struct simdisk *disk)
{
    r->disk = disk;
    r->opts = (struct wal_opts){
        .disk = simdisk_face(disk), .alloc = &r->heap.alloc, .segment_bytes = 8192};
    r->start = (struct storage_start){.storage = {&r->dir, &r->opts}};
}

static void create(struct rig *r)
{
    test_heap_init(&r->heap);
    use_disk(r, simdisk_new());
    const struct snap_opts o = storage_snap_opts(&r->start.storage);
    assert_int_equal(datadir_init(&r->dir, "var/lib/etcd", NULL), 0);
    assert_int_equal(datadir_prepare(&r->dir, &o, NULL), 0);
    assert_int_equal(storage_create_wal(&r->start, 7, 9, NULL), 0);
}

static void kill_process(struct rig *r)
{
    wal_abandon(r->start.wal);
    storage_start_deinit(&r->start);
    use_disk(r, r->disk);
}

static void lose_power(struct rig *r)
{
    struct simdisk *old = r->disk;
    kill_process(r);
    use_disk(r, simdisk_crash(old, simdisk_op_count(old), SIMDISK_LOST, 0));
    simdisk_free(old);
}

static void restart(struct rig *r)
{
    assert_int_equal(storage_survey(&r->start, 0, NULL), 0);
    assert_int_equal(storage_open_wal(&r->start, 0, NULL), 0);
    assert_int_equal(r->start.member_id, 7);
}

static void end(struct rig *r)
{
    kill_process(r);
    simdisk_free(r->disk);
    test_heap_check_empty(&r->heap);
}

static void a_new_data_directory_survives_a_power_loss(void **state)
{
    struct rig r;
    create(&r);
    lose_power(&r);
    assert_true(simdisk_exists(r.disk, r.dir.snap));
    restart(&r);
    end(&r);
}

/* The process dies between its write and the sync, so the next one reads the page cache. */
static void what_a_start_has_read_survives_a_power_loss(void **state)
{
    const struct raft_entry entry = {.term = 1, .index = 1};
    const struct raft_hard_state hard_state = {.term = 1, .commit = 1};
    struct rig r;
    create(&r);
    assert_int_equal(wal_save(r.start.wal, &hard_state, &entry, 1, NULL), 0);
    simdisk_set_fault(r.disk, (struct simdisk_fault){1, E_IO, .kinds = 1U << SIMDISK_SYNC});
    assert_int_equal(wal_sync(r.start.wal, NULL), E_IO);
    kill_process(&r);
    restart(&r);
    assert_int_equal(r.start.contents.entry_count, 1);
    lose_power(&r);
    restart(&r);
    assert_int_equal(r.start.contents.entry_count, 1);
    end(&r);
}

/* The next segment is named after this index. */
static void a_wal_that_ends_with_a_snapshot_continues_after_it(void **state)
{
    const struct raft_conf_state conf = {.voters = {7}, .voter_count = 1};
    const struct raft_hard_state hard_state = {.term = 2, .commit = 40};
    struct rig r;
    create(&r);
    assert_int_equal(wal_save_snapshot(r.start.wal, (struct wal_snapshot){40, 2}, &conf, NULL), 0);
    assert_int_equal(wal_save(r.start.wal, &hard_state, NULL, 0, NULL), 0);
    assert_int_equal(wal_sync(r.start.wal, NULL), 0);
    lose_power(&r);
    assert_int_equal(storage_survey(&r.start, 40, NULL), 0);
    assert_int_equal(storage_open_wal(&r.start, 40, NULL), 0);
    assert_int_equal(wal_last_index(r.start.wal), 40);
    end(&r);
}

static int open_damaged(void *rebuilt, bool create, int (*walked)(void *arg), void *arg,
                        struct errmsg *em)
{
    *(bool *)rebuilt = create;
    return E_CORRUPT;
}

static void save_entries(struct rig *r, raft_index first, raft_index last, raft_term term)
{
    struct rcbuf *data = rcbuf_copy(&r->heap.alloc, bytes_str("request"));
    for (raft_index i = first; i <= last; i++) {
        const struct raft_entry entry = {.term = term, .index = i, .data = data};
        const struct raft_hard_state hard_state = {.term = 3, .commit = 1};
        assert_int_equal(wal_save(r->start.wal, &hard_state, &entry, 1, NULL), 0);
    }
    rcbuf_unref(data);
}

/* The log has entries 1 to 4 of term 1 and 5 to 9 of term 2, then `snapshot`, then entries of
 * term 3 from `resumed` (0: none) to 12. */
static bool rebuilds(struct wal_snapshot snapshot, raft_index resumed)
{
    const struct raft_conf_state conf = {.voters = {7}, .voter_count = 1};
    struct storage_state loaded = {.consistent_index = 0};
    struct errmsg em = {""};
    bool rebuilt = false;
    const struct storage_open_opts o = {
        .wal_exists = true, .open_store = open_damaged, .arg = &rebuilt, .state = &loaded};
    struct rig r;
    create(&r);
    simdisk_put_file(r.disk, r.dir.db, bytes_str("damaged"));
    save_entries(&r, 1, 6, 1);
    save_entries(&r, 5, 9, 2);
    assert_int_equal(wal_save_snapshot(r.start.wal, snapshot, &conf, NULL), 0);
    if (resumed > 0) save_entries(&r, resumed, 12, 3);
    assert_int_equal(wal_sync(r.start.wal, NULL), 0);
    kill_process(&r);
    assert_int_equal(storage_open(&r.start, &o, &em), E_CORRUPT);
    assert_int_equal(simdisk_exists(r.disk, r.dir.db), !rebuilt);
    struct wal_path mark;
    assert_int_equal(wal_fs_join(r.dir.member, "rebuilding", &mark, NULL), 0);
    lose_power(&r);
    assert_int_equal(simdisk_exists(r.disk, mark.text), rebuilt);
    end(&r);
    return rebuilt;
}

static void a_damaged_store_stays_if_it_came_from_a_leader(void **state)
{
    assert_true(rebuilds((struct wal_snapshot){4, 1}, 10));
    assert_true(rebuilds((struct wal_snapshot){5, 2}, 0));
    assert_false(rebuilds((struct wal_snapshot){20, 2}, 0));
    assert_false(rebuilds((struct wal_snapshot){7, 3}, 0));
    assert_false(rebuilds((struct wal_snapshot){7, 3}, 8));
    /* The installation did not take place, and the leader sent entries instead. */
    assert_true(rebuilds((struct wal_snapshot){7, 3}, 6));
}

static int nothing_applied(void *arg, raft_index *out, struct errmsg *em)
{
    *out = 0;
    return 0;
}

static int convert(void *arg, const char *from, const char *to, struct errmsg *em)
{
    simdisk_put_file(arg, to, bytes_str("store"));
    return 0;
}

static void a_start_syncs_a_snapshots_record_before_it_installs_the_store(void **state)
{
    const struct raft_conf_state conf = {.voters = {7}, .voter_count = 1};
    const struct raft_hard_state hard_state = {.term = 2, .commit = 40};
    char body[STORAGE_PATH_BYTES_MAX];
    struct rig r;
    create(&r);
    assert_int_equal(snap_db_path(r.dir.snap, 40, body, sizeof body), 0);
    simdisk_put_file(r.disk, body, bytes_str("body"));
    assert_int_equal(wal_save_snapshot(r.start.wal, (struct wal_snapshot){40, 2}, &conf, NULL), 0);
    assert_int_equal(wal_save(r.start.wal, &hard_state, NULL, 0, NULL), 0);
    simdisk_set_fault(r.disk, (struct simdisk_fault){1, E_IO, .kinds = 1U << SIMDISK_SYNC});
    assert_int_equal(wal_sync(r.start.wal, NULL), E_IO);
    kill_process(&r);
    const struct storage_format format = {nothing_applied, convert, r.disk};
    assert_int_equal(storage_finish_install(&r.start.storage, &format, NULL), 0);
    lose_power(&r);
    assert_true(simdisk_exists(r.disk, r.dir.db));
    assert_int_equal(storage_survey(&r.start, 40, NULL), 0);
    assert_int_equal(storage_open_wal(&r.start, 40, NULL), 0);
    end(&r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_new_data_directory_survives_a_power_loss),
        cmocka_unit_test(what_a_start_has_read_survives_a_power_loss),
        cmocka_unit_test(a_damaged_store_stays_if_it_came_from_a_leader),
        cmocka_unit_test(a_wal_that_ends_with_a_snapshot_continues_after_it),
        cmocka_unit_test(a_start_syncs_a_snapshots_record_before_it_installs_the_store),
    };
    return cmocka_run_group_tests_name("storage start", tests, NULL, NULL);
}
