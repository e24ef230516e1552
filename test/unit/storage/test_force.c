/* When a forced start is refused, and when it plans to raise the revision. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "base/err.h"
#include "pb/raftpb.h"
#include "simdisk.h"
#include "storage/force.h"
#include "storage/raise.h"
#include "test_heap.h"

enum { THIRD = 2, ADDED = 3 };

static struct test_heap heap;
static struct simdisk *disk;
static struct datadir dir;
static struct wal_opts opts;
static const struct storage storage = {&dir, &opts};
static struct membership *members;
static struct node_disk_state on_disk;
static uint64_t cluster_id, own_id, other_id;
static const char *token;

static int begin(void **state)
{
    const struct bytes url = bytes_str("http://b:2380");
    own_id = 1;
    other_id = member_id(&url, 1, bytes_str("right"), -1);
    token = "wrong";
    const struct member founders[] = {
        {.id = own_id}, {.id = other_id, .peer_urls = &url, .peer_url_count = 1}, {.id = THIRD}};
    const struct membership_content content = {.members = founders, .member_count = 3};
    test_heap_init(&heap);
    disk = simdisk_new();
    simdisk_put_file(disk, "d/member/wal/0.wal", BYTES_EMPTY); /* makes the directories */
    opts = (struct wal_opts){.disk = simdisk_face(disk), .alloc = &heap.alloc};
    assert_int_equal(membership_new(&heap.alloc, &content, &members), 0);
    cluster_id = membership_cluster_id(members);
    on_disk = (struct node_disk_state){.consistent_term = 2};
    return datadir_init(&dir, "d", NULL);
}

static int end(void **state)
{
    membership_unref(members);
    simdisk_free(disk);
    return 0;
}

static int check(void)
{
    struct errmsg em = {""};
    const struct storage_identity self = {cluster_id, own_id, bytes_str(token)};
    return storage_check_force(&storage, self, members, &on_disk, &em);
}

static void note(bool forced)
{
    struct errmsg em = {""};
    assert_int_equal(storage_note_start(&storage, forced, &em), 0);
}

static void only_the_last_start_counts(void **state)
{
    note(true);
    assert_int_equal(check(), E_EXIST);
    note(false);
    assert_int_equal(check(), 0);
    note(true);
    assert_int_equal(check(), E_EXIST);
}

static void an_interrupted_forced_start_can_be_repeated(void **state)
{
    cluster_id++;
    note(false);
    assert_int_equal(check(), 0);
    assert_int_equal(check(), 0);
}

static void without_a_record_the_stored_members_must_be_the_founders(void **state)
{
    assert_int_equal(check(), 0);
    cluster_id++;
    assert_int_equal(check(), E_EXIST);
    on_disk.consistent_term = 1; /* the store has only a part of the founders so far */
    assert_int_equal(check(), 0);
}

static struct raft_entry change(raft_term term, struct pb_conf_change cc)
{
    const struct raft_entry e = {.term = term,
                                 .index = 1,
                                 .type = RAFT_ENTRY_CONF_CHANGE,
                                 .data = rcbuf_new(&heap.alloc, pb_conf_change_size(&cc))};
    (void)pb_conf_change_write(&cc, e.data->data);
    return e;
}

static void without_a_record_one_other_founder_suffices(void **state)
{
    cluster_id++;
    token = "right";
    assert_int_equal(check(), 0);
    own_id = other_id;
    assert_int_equal(check(), E_EXIST);
}

static void a_founder_that_the_wal_removes_does_not_count(void **state)
{
    const struct raft_entry e =
        change(2, (struct pb_conf_change){.type = PB_REMOVE_NODE, .node_id = other_id});
    cluster_id++;
    token = "right";
    on_disk.entries = &e;
    on_disk.entry_count = 1;
    assert_int_equal(check(), E_EXIST);
    rcbuf_unref(e.data);
}

/* The WAL removes the third founder, and then has `next`. */
static int check_after_a_removal(raft_index commit, struct pb_conf_change next)
{
    struct raft_entry log[] = {
        change(2, (struct pb_conf_change){.type = PB_REMOVE_NODE, .node_id = THIRD}),
        change(2, next)};
    log[1].index = 2;
    on_disk.entries = log;
    on_disk.entry_count = 2;
    on_disk.hard_state.commit = commit;
    note(true);
    const int rc = check();
    rcbuf_unref(log[0].data);
    rcbuf_unref(log[1].data);
    return rc;
}

static void only_two_other_voters_refuse_a_repeated_force(void **state)
{
    const struct pb_conf_change learner = {.type = PB_ADD_LEARNER_NODE, .node_id = ADDED};
    const struct pb_conf_change voter = {.type = PB_ADD_NODE, .node_id = ADDED};
    const struct pb_conf_change known = {.type = PB_ADD_NODE, .node_id = other_id};
    assert_int_equal(check_after_a_removal(0, learner), E_EXIST);
    assert_int_equal(check_after_a_removal(1, learner), 0);
    assert_int_equal(check_after_a_removal(2, known), 0);
    assert_int_equal(check_after_a_removal(1, voter), E_EXIST);
    assert_int_equal(check_after_a_removal(2, voter), E_EXIST);
}

static void without_a_record_an_addition_in_the_wal_counts_too(void **state)
{
    struct raft_entry e =
        change(1, (struct pb_conf_change){.type = PB_ADD_LEARNER_NODE, .node_id = 3});
    on_disk.entries = &e;
    on_disk.entry_count = 1;
    assert_int_equal(check(), 0);
    e.term = 2;
    assert_int_equal(check(), E_EXIST);
    rcbuf_unref(e.data);
}

static int64_t choose(void *arg, int64_t highest)
{
    return highest + 1;
}

/* The log has a committed removal of the third founder, an uncommitted `next`, and a write. */
static bool raises_after(struct pb_conf_change next, bool with_write)
{
    struct raft_entry log[] = {
        change(2, (struct pb_conf_change){.type = PB_REMOVE_NODE, .node_id = THIRD}),
        change(2, next),
        {.term = 2, .index = 3, .data = rcbuf_copy(&heap.alloc, bytes_str("put"))}};
    const struct raft_hard_state hard_state = {.term = 2, .commit = 1};
    const struct storage_state state = {.members = members};
    const struct storage_force_opts o = {.forced = true, .revision = 1, .choose = choose};
    struct storage_start st = {.storage = storage};
    struct storage_raise planned;
    struct errmsg em = {""};
    struct simdisk *own = simdisk_new();
    log[1].index = 2;
    opts =
        (struct wal_opts){.disk = simdisk_face(own), .alloc = &heap.alloc, .segment_bytes = 8192};
    const struct snap_opts snap = storage_snap_opts(&storage);
    assert_int_equal(datadir_prepare(&dir, &snap, &em), 0);
    assert_int_equal(storage_create_wal(&st, own_id, cluster_id, &em), 0);
    assert_int_equal(wal_save(st.wal, &hard_state, log, 2 + with_write, &em), 0);
    assert_int_equal(wal_close(st.wal, &em), 0);
    st.wal = NULL;
    assert_int_equal(storage_survey(&st, 0, &em), 0);
    assert_int_equal(storage_open_wal(&st, 0, &em), 0);
    assert_int_equal(storage_force(&st, &state, &o, &em), 1);
    assert_int_equal(storage_raise_read(&storage, &planned, &em), 0);
    wal_abandon(st.wal);
    storage_start_deinit(&st);
    simdisk_free(own);
    for (size_t i = 0; i < sizeof log / sizeof *log; i++)
        rcbuf_unref(log[i].data);
    return planned.index != 0;
}

static void a_pair_keeps_its_revision_unless_it_may_lack_writes(void **state)
{
    const struct pb_conf_change learner = {.type = PB_ADD_LEARNER_NODE, .node_id = ADDED};
    const struct pb_conf_change voter = {.type = PB_ADD_NODE, .node_id = ADDED};
    assert_false(raises_after(learner, false));
    assert_true(raises_after(learner, true));
    assert_true(raises_after(voter, false));
    membership_unref(members);
    members = NULL;
    test_heap_check_empty(&heap);
}

#define CASE(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(only_two_other_voters_refuse_a_repeated_force),
        CASE(a_pair_keeps_its_revision_unless_it_may_lack_writes),
        CASE(only_the_last_start_counts),
        CASE(an_interrupted_forced_start_can_be_repeated),
        CASE(without_a_record_the_stored_members_must_be_the_founders),
        CASE(without_a_record_one_other_founder_suffices),
        CASE(a_founder_that_the_wal_removes_does_not_count),
        CASE(without_a_record_an_addition_in_the_wal_counts_too)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
