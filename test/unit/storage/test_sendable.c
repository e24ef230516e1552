/* Which old entries may be sent after a start. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "auth/auth.h"
#include "pb/raftpb.h"
#include "pb/wire.h"
#include "simdisk.h"
#include "storage/sendable.h"
#include "test_heap.h"
#include "wal/wal_log.h"

static struct storage_sendable sendable;
static struct wal_observer wal;
static struct wal_log raft_log;

static int begin(void **state)
{
    static struct test_heap heap;
    wal_log_deinit(&raft_log);
    test_heap_init(&heap);
    wal_log_init(&raft_log, &heap.alloc, 0);
    wal = storage_sendable_observer(&sendable, &heap.alloc);
    return 0;
}

static void observe(enum wal_type type, const uint8_t *data, const uint8_t *end)
{
    const struct wal_view record = {.type = type, .data = bytes_of(data, (size_t)(end - data))};
    struct wal_step step;
    assert_int_equal(wal_log_judge(&raft_log, &record, &step, NULL), 0);
    assert_int_equal(wal_log_apply(&raft_log, &step), 0);
    wal.step(wal.arg, &step);
}

static void entry(const struct pb_entry *e)
{
    static uint8_t data[4 * AUTH_NAME_BYTES_MAX];
    assert_true(e->data.len <= sizeof data / 2);
    observe(WAL_ENTRY, data, pb_entry_write(e, data));
}

static void requests(raft_term term, raft_index from, raft_index to)
{
    for (raft_index i = from; i <= to; i++)
        entry(&(struct pb_entry){PB_ENTRY_NORMAL, term, i, bytes_str("request")});
}

static void change(raft_index index, int32_t type, raft_id id)
{
    const struct pb_conf_change cc = {.type = type, .node_id = id};
    uint8_t data[64];
    size_t len = (size_t)(pb_conf_change_write(&cc, data) - data);
    entry(&(struct pb_entry){PB_ENTRY_CONF_CHANGE, 1, index, bytes_of(data, len)});
}

static void snapshot(raft_term term, raft_index index)
{
    uint8_t data[64];
    observe(WAL_SNAPSHOT, data, pb_write_uint(pb_write_uint(data, 1, index), 2, term));
}

static void the_members_own_snapshots_hide_nothing(void **state)
{
    snapshot(0, 0);
    requests(1, 1, 20);
    requests(3, 15, 30);
    snapshot(1, 14);
    snapshot(3, 15);
    assert_int_equal(sendable.floor, 0);
}

static void a_repeated_snapshot_marks_a_change_by_a_tool(void **state)
{
    requests(1, 1, 20);
    snapshot(1, 20);
    snapshot(1, 20);
    requests(2, 21, 30);
    snapshot(2, 30);
    assert_int_equal(sendable.floor, 20);
}

static void a_snapshot_beyond_the_entries_was_installed(void **state)
{
    requests(1, 1, 20);
    snapshot(1, 50);
    requests(2, 51, 60);
    snapshot(2, 60);
    assert_int_equal(sendable.floor, 50);
}

static void so_was_one_with_another_term_than_its_entry(void **state)
{
    requests(1, 1, 20);
    snapshot(2, 10);
    assert_int_equal(sendable.floor, 10);
}

static void one_before_any_request_was_restored(void **state)
{
    change(1, PB_ADD_NODE, 7);
    snapshot(1, 1);
    requests(2, 2, 20);
    snapshot(2, 20);
    assert_int_equal(sendable.floor, 1);
}

static void a_learner_that_never_was_a_member_was_refused(void **state)
{
    struct test_heap heap;
    struct membership *members = NULL;
    const struct member learner = {.id = 7, .is_learner = true};
    const uint64_t removed = 8;
    const struct membership_content content = {
        .members = &learner, .member_count = 1, .removed = &removed, .removed_count = 1};
    test_heap_init(&heap);
    assert_int_equal(membership_new(&heap.alloc, &content, &members), 0);
    change(1, PB_ADD_LEARNER_NODE, 9);
    change(2, PB_ADD_LEARNER_NODE, 8);
    change(3, PB_ADD_LEARNER_NODE, 7);
    change(4, PB_ADD_LEARNER_NODE, 10);
    assert_int_equal(storage_sendable_refusal(&sendable, members, 4), 4);
    assert_int_equal(storage_sendable_refusal(&sendable, members, 3), 1);
    requests(2, 4, 5);
    assert_int_equal(storage_sendable_refusal(&sendable, members, 5), 1);
    for (raft_index i = 6; i < 6 + STORAGE_SENDABLE_ROWS_MAX; i++)
        change(i, PB_ADD_LEARNER_NODE, 7);
    assert_int_equal(storage_sendable_refusal(&sendable, members, 100), 3); /* it may have been */
    membership_unref(members);
    test_heap_check_empty(&heap);
}

static void request(raft_index index, const char *data)
{
    entry(&(struct pb_entry){PB_ENTRY_NORMAL, 1, index, bytes_str(data)});
}

static raft_index hazard_at(const char *version, raft_index applied)
{
    struct test_heap heap;
    struct membership *members = NULL;
    test_heap_init(&heap);
    const struct membership_content content = {.version = bytes_str(version)};
    assert_int_equal(membership_new(&heap.alloc, &content, &members), 0);
    const raft_index index = storage_sendable_hazard(&sendable, members, applied);
    membership_unref(members);
    return index;
}

#define SETS_VERSION(text) "\xa2\x51\x07\x0a\x05" text
#define V2_PUT             "\x08\x01\x12\x03PUT"
#define V3_PUT             "\x22\x06\x0a\x01k\x12\x01v"

static void an_entry_that_sets_a_higher_version_is_a_hazard(void **state)
{
    request(1, SETS_VERSION("3.6.0"));
    request(2, SETS_VERSION("3.7.0"));
    request(3, V3_PUT);
    request(4, SETS_VERSION("3.6.0"));
    request(5, SETS_VERSION("3.7.0"));
    assert_int_equal(hazard_at("3.6.0", 4), 2);
    assert_int_equal(hazard_at("3.7.0", 5), 0);
    assert_int_equal(hazard_at("", 5), 0);
}

static void so_is_a_v2_request_unless_it_was_overwritten(void **state)
{
    request(1, V2_PUT);
    request(2, V3_PUT);
    request(3, V2_PUT);
    assert_int_equal(hazard_at("3.7.0", 3), 3);
    assert_int_equal(hazard_at("", 2), 1);
    request(3, V3_PUT);
    assert_int_equal(hazard_at("3.7.0", 3), 1);
}

/* Feeds a request whose first field is `length` times `letter`. */
static void named(raft_index index, uint32_t field, uint8_t letter, size_t length)
{
    static uint8_t name[AUTH_NAME_BYTES_MAX + 1];
    static uint8_t data[sizeof name + 16];
    memset(name, letter, length);
    uint8_t *end = pb_write_len(data, field, pb_len_size(1, length));
    end = pb_write_bytes(end, 1, bytes_of(name, length));
    entry(&(struct pb_entry){PB_ENTRY_NORMAL, 1, index, bytes_of(data, (size_t)(end - data))});
}

static void update(raft_index index, const char *json)
{
    const struct pb_conf_change cc = {.type = PB_UPDATE_NODE, .context = bytes_str(json)};
    uint8_t data[128];
    size_t len = (size_t)(pb_conf_change_write(&cc, data) - data);
    entry(&(struct pb_entry){PB_ENTRY_CONF_CHANGE, 1, index, bytes_of(data, len)});
}

static void so_are_names_and_urls_that_upstream_cannot_use(void **state)
{
    enum { PUT = 4, USER_DELETE = 1101, ROLE_ADD = 1200, ROLE_DELETE = 1201 };
    update(1, "{\"peerURLs\":[\"HTTP://a:1\"]}");
    named(2, PUT, 0xfc, 1);
    named(3, ROLE_DELETE, 0, AUTH_NAME_BYTES_MAX);
    named(4, ROLE_ADD, 'a', AUTH_NAME_BYTES_MAX + 1);
    assert_int_equal(hazard_at("3.7.0", 4), 0);
    named(5, ROLE_DELETE, 'a', AUTH_NAME_BYTES_MAX + 1);
    named(6, USER_DELETE, 'a', AUTH_NAME_BYTES_MAX + 1);
    named(7, ROLE_ADD, 0xfc, 1);
    update(8, "{\"peerURLs\":[\"http://a:1\",\"http://[127.0.0.1]:1\"]}");
    update(9, "{\"peerURLs\":[\" http://a:1\\n\"]}");
    for (raft_index index = 5; index <= 9; index++)
        assert_int_equal(hazard_at("3.7.0", index), index);
}

/* Feeds a txn that deletes from "k" to `end`, and puts `key` with the field `flag` set. */
static void delete_and_put(raft_index index, uint8_t end, uint8_t key, uint8_t flag)
{
    const uint8_t data[] = {0x32, 19,  0x12, 8, 0x1a, 6, 0x0a, 1, 'k', 0x12,
                            1,    end, 0x12, 7, 0x12, 5, 0x0a, 1, key, (uint8_t)(flag << 3),
                            1};
    entry(&(struct pb_entry){PB_ENTRY_NORMAL, 1, index, bytes_of(data, sizeof data)});
}

static void so_is_a_put_that_keeps_what_its_txn_has_deleted(void **state)
{
    enum { PREV_KV = 4, IGNORE_VALUE, IGNORE_LEASE };
    delete_and_put(1, 0, 'j', IGNORE_VALUE);
    delete_and_put(2, 0, 'k', PREV_KV);
    delete_and_put(3, 'l', 'm', IGNORE_VALUE);
    delete_and_put(4, 0, 'k', IGNORE_VALUE);
    delete_and_put(5, 0, 'm', IGNORE_LEASE);
    for (raft_index index = 1; index <= 5; index++)
        assert_int_equal(hazard_at("3.7.0", index), index < 4 ? 0 : index);
}

static raft_index floor_at_start(struct simdisk *disk, raft_index newest, bool created)
{
    static struct datadir dir;
    const struct wal_opts opts = {.disk = simdisk_face(disk)};
    assert_int_equal(datadir_init(&dir, "d", NULL), 0);
    sendable.floor = 0;
    storage_sendable_open(&sendable, &(struct storage){&dir, &opts}, newest, created);
    return sendable.floor;
}

static void the_file_keeps_the_snapshot_of_the_first_start(void **state)
{
    struct simdisk *disk = simdisk_new();
    const struct disk *d = simdisk_face(disk);
    assert_int_equal(d->mkdir(d->arg, "d", 0700), 0);
    assert_int_equal(d->mkdir(d->arg, "d/member", 0700), 0);
    assert_int_equal(floor_at_start(disk, 40, false), 40);
    assert_int_equal(floor_at_start(disk, 80, false), 40);
    assert_int_equal(floor_at_start(disk, 0, true), 0);
    assert_int_equal(floor_at_start(disk, 80, false), 0);
    simdisk_put_file(disk, "d/member/log-floor", bytes_str("000000"));
    assert_int_equal(floor_at_start(disk, 90, false), 90);
    simdisk_free(disk);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup(the_members_own_snapshots_hide_nothing, begin),
        cmocka_unit_test_setup(a_repeated_snapshot_marks_a_change_by_a_tool, begin),
        cmocka_unit_test_setup(a_snapshot_beyond_the_entries_was_installed, begin),
        cmocka_unit_test_setup(so_was_one_with_another_term_than_its_entry, begin),
        cmocka_unit_test_setup(one_before_any_request_was_restored, begin),
        cmocka_unit_test_setup(a_learner_that_never_was_a_member_was_refused, begin),
        cmocka_unit_test_setup(an_entry_that_sets_a_higher_version_is_a_hazard, begin),
        cmocka_unit_test_setup(so_is_a_put_that_keeps_what_its_txn_has_deleted, begin),
        cmocka_unit_test_setup(so_is_a_v2_request_unless_it_was_overwritten, begin),
        cmocka_unit_test_setup(so_are_names_and_urls_that_upstream_cannot_use, begin),
        cmocka_unit_test_setup(the_file_keeps_the_snapshot_of_the_first_start, begin),
    };
    return cmocka_run_group_tests_name("storage sendable", tests, NULL, NULL);
}
