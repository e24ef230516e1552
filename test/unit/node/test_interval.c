/* Which changes are committed promptly, and which wait for the rare interval. */
#include "node_member.h"

#include "base/limits.h"

enum { RARE_TICKS = 10, IDLE_TICKS = 50, TRICKLE_TICKS = 90 };

static struct member_world w; /* large */

/* Returns the number of ticks until the store has all that is applied. */
static int ticks_to_commit(void)
{
    int ticks = 0;
    for (member_settle(&w); node_apply_durable(w.apply) < atomic_load(&w.status.applied); ticks++) {
        assert_true(ticks < 2 * TRICKLE_TICKS);
        member_tick(&w, MEMBER_TICK_NS);
        member_settle(&w);
    }
    return ticks;
}

static void propose(Etcdserverpb__InternalRaftRequest *req)
{
    struct member_client *c = client_free(&w);
    c->maintenance = true; /* its value is not checked */
    member_propose(&w, c, member_pack(&w, req, c->waiter.request_id));
    member_settle(&w);
}

static void put_key(size_t key_bytes, size_t bytes)
{
    static uint8_t value[100000];
    Etcdserverpb__PutRequest q = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    q.key = (ProtobufCBinaryData){key_bytes, value};
    q.value = (ProtobufCBinaryData){bytes, value};
    req.put = &q;
    propose(&req);
}

static void put(size_t bytes)
{
    put_key(1, bytes);
}

static void rest(int ticks)
{
    for (int i = 0; i < ticks; i++) {
        member_tick(&w, MEMBER_TICK_NS);
        member_settle(&w);
    }
}

/* Leaves a member whose first write has just been committed, promptly. */
static int set_up(void **state)
{
    struct errmsg em = {""};
    member_world_init(&w, 1);
    w.run_bytes_max = RUN_BYTES_MAX;
    w.rare_commit_interval_ns = RARE_TICKS * MEMBER_TICK_NS;
    w.trickle_commit_interval_ns = TRICKLE_TICKS * MEMBER_TICK_NS;
    assert_int_equal(member_up(&w, &em), 0);
    member_recover(&w);
    rest(2);
    put(10);
    assert_int_equal(ticks_to_commit(), 1);
    return 0;
}

/* Leaves a member that has had a small write every two seconds, and has committed them all. */
static int set_up_trickle(void **state)
{
    set_up(state);
    for (int ticks = 0; ticks < TRICKLE_TICKS; ticks += 2 * RARE_TICKS) {
        put(10);
        assert_int_equal(ticks_to_commit(), RARE_TICKS);
        rest(RARE_TICKS);
    }
    return 0;
}

static int tear_down(void **state)
{
    member_stop(&w);
    member_world_deinit(&w);
    return 0;
}

static void only_the_first_write_after_a_rest_is_prompt(void **state)
{
    put(10);
    assert_int_equal(node_apply_deadline(w.apply), w.now_ns + RARE_TICKS * MEMBER_TICK_NS);
    assert_int_equal(ticks_to_commit(), RARE_TICKS);
    rest(IDLE_TICKS - RARE_TICKS);
    put(10);
    assert_int_equal(ticks_to_commit(), 1);
}

static void a_burst_is_committed_when_it_ends(void **state)
{
    const raft_index durable = node_apply_durable(w.apply);
    for (int i = 0; i < RARE_TICKS; i++) {
        put(100000);
        member_tick(&w, MEMBER_TICK_NS / 2);
    }
    assert_int_equal(node_apply_durable(w.apply), durable);
    assert_int_equal(ticks_to_commit(), 1);
}

static void a_trickle_waits_from_its_first_pending_write(void **state)
{
    put(10);
    rest(RARE_TICKS);
    put(10);
    assert_int_equal(ticks_to_commit(), TRICKLE_TICKS - RARE_TICKS);
}

/* Returns the number of ticks until the WAL gets the commit index of a put, without an entry. */
static int ticks_to_commit_index(void)
{
    int ticks = 0;
    for (put(10); w.persist_count == 0; ticks++) {
        assert_true(ticks < TRICKLE_TICKS);
        member_tick(&w, MEMBER_TICK_NS);
    }
    member_settle(&w);
    return ticks;
}

static void the_commit_index_waits_for_the_next_entry_unless_an_archiver_does(void **state)
{
    assert_int_equal(ticks_to_commit_index(), 31);
    atomic_store(&w.status.archived, true);
    assert_int_equal(ticks_to_commit_index(), 3);
    atomic_store(&w.status.archived, false);
    rest(IDLE_TICKS);
    assert_int_equal(ticks_to_commit_index(), 3);
}

static void a_pause_ends_a_trickle(void **state)
{
    put(10);
    rest(IDLE_TICKS);
    put(10);
    assert_int_equal(ticks_to_commit(), 0);
    put(10);
    assert_int_equal(ticks_to_commit(), RARE_TICKS);
}

static void a_burst_within_a_trickle_is_prompt(void **state)
{
    put(100000);
    assert_int_equal(ticks_to_commit(), 1);
}

static void a_large_deletion_is_no_trickle(void **state)
{
    Etcdserverpb__DeleteRangeRequest q = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    uint8_t first = 0;
    for (size_t key_bytes = 4000; key_bytes < 4020; key_bytes++)
        put_key(key_bytes, 1);
    assert_int_equal(ticks_to_commit(), 1);
    q.key = q.range_end = (ProtobufCBinaryData){1, &first};
    req.delete_range = &q;
    propose(&req);
    assert_int_equal(ticks_to_commit(), RARE_TICKS);
}

static void a_change_of_auth_is_prompt(void **state)
{
    Etcdserverpb__AuthRoleAddRequest q = ETCDSERVERPB__AUTH_ROLE_ADD_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    char name[] = "r";
    q.name = name;
    req.auth_role_add = &q;
    put(10);
    propose(&req);
    assert_int_equal(ticks_to_commit(), 1);
    put(10);
    assert_int_equal(ticks_to_commit(), RARE_TICKS);
}

static void a_change_of_members_is_prompt(void **state)
{
    Membershippb__Attributes attributes = MEMBERSHIPPB__ATTRIBUTES__INIT;
    Membershippb__ClusterMemberAttrSetRequest q =
        MEMBERSHIPPB__CLUSTER_MEMBER_ATTR_SET_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    char name[] = "renamed";
    attributes.name = name;
    q.member_id = w.id;
    q.member_attributes = &attributes;
    req.cluster_member_attr_set = &q;
    propose(&req);
    assert_int_equal(ticks_to_commit(), 1);
}

static void near_the_quota_every_write_is_prompt(void **state)
{
    apply_set_store_bytes(node_apply_core(w.apply), APPLY_QUOTA_BYTES_DEFAULT - 8000000);
    put(10);
    assert_int_equal(ticks_to_commit(), 1);
}

static void on_a_low_disk_every_write_is_prompt(void **state)
{
    node_apply_space(w.apply, NODE_SPACE_LOW);
    put(10);
    assert_int_equal(ticks_to_commit(), 1);
}

static void a_defragmentation_commits_first(void **state)
{
    struct member_client *c = client_free(&w);
    put(10);
    c->maintenance = true;
    node_apply_defragment(w.apply, &c->waiter);
    assert_int_equal(ticks_to_commit(), 0);
    node_apply_defragmented(w.apply, 0);
}

#define TEST(name)       cmocka_unit_test_setup_teardown(name, set_up, tear_down)
#define IN_TRICKLE(name) cmocka_unit_test_setup_teardown(name, set_up_trickle, tear_down)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(only_the_first_write_after_a_rest_is_prompt),
        TEST(a_burst_is_committed_when_it_ends),
        TEST(a_change_of_auth_is_prompt),
        TEST(a_change_of_members_is_prompt),
        TEST(near_the_quota_every_write_is_prompt),
        TEST(on_a_low_disk_every_write_is_prompt),
        TEST(a_defragmentation_commits_first),
        IN_TRICKLE(a_trickle_waits_from_its_first_pending_write),
        IN_TRICKLE(the_commit_index_waits_for_the_next_entry_unless_an_archiver_does),
        IN_TRICKLE(a_pause_ends_a_trickle),
        IN_TRICKLE(a_burst_within_a_trickle_is_prompt),
        IN_TRICKLE(a_large_deletion_is_no_trickle),
        IN_TRICKLE(a_change_of_members_is_prompt),
        IN_TRICKLE(near_the_quota_every_write_is_prompt),
        IN_TRICKLE(on_a_low_disk_every_write_is_prompt),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
