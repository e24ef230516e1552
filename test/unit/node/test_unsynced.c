/* Applying ahead of the local WAL, and what still waits for it (durability rules 2 and 3). */
#include "cluster.h"
#include "node/node_apply_int.h"

static struct peer *begin(void)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].w.snapshot_count = 10;
    struct peer *first = cluster_start();
    ticks(2);
    return first;
}

static raft_index applied_of(const struct peer *p)
{
    return atomic_load(&p->w.status.applied);
}

/* Everything but the WAL works. */
static void run_store(struct peer *p)
{
    node_apply_flush(p->w.apply);
    member_work(&p->w);
    member_commit(&p->w);
    member_work(&p->w);
}

static void serves_without_its_wal(struct peer *p)
{
    raft_index durable = node_apply_durable(p->w.apply);
    p->disk_stuck = true;
    put_many(p, 20);
    struct member_client *commit = member_maintain(&p->w, node_apply_await_commit);
    run_store(p);
    assert_int_equal(node_apply_durable(p->w.apply), durable);
    assert_false(p->w.snapshot_waits);
    assert_int_equal(commit->state, CLIENT_WAITS);
    p->disk_stuck = false;
    settle();
    assert_int_equal(commit->state, CLIENT_DONE);
    assert_int_equal(node_apply_durable(p->w.apply), applied_of(p));
    assert_true(p->w.snapshot_index > durable);
    cluster_end();
}

static void a_leader_answers_before_its_sync_but_its_store_waits(void **state)
{
    serves_without_its_wal(begin());
}

static void so_does_a_follower(void **state)
{
    serves_without_its_wal(other(begin(), 0));
}

static void a_synced_entry_of_another_term_does_not_let_the_store_commit(void **state)
{
    struct peer *old = begin();
    old->cut = true;
    for (int i = 0; i < 5; i++)
        (void)member_put(&old->w, 1);
    settle();
    raft_index synced = member_durable_index(&old->w);
    raft_index durable = node_apply_durable(old->w.apply);
    put_many(elect(), 1);
    old->disk_stuck = true;
    old->cut = false;
    ticks(2);
    assert_in_range(applied_of(old), durable + 2, synced);
    run_store(old);
    assert_int_equal(node_apply_durable(old->w.apply), durable);
    old->disk_stuck = false;
    ticks(2);
    assert_int_equal(node_apply_durable(old->w.apply), applied_of(old));
    cluster_end();
}

static void put_large(struct peer *p, size_t bytes)
{
    static uint8_t value[1 << 19];
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    put.key = (ProtobufCBinaryData){1, value};
    put.value = (ProtobufCBinaryData){sizeof value, value};
    req.put = &put;
    for (size_t sent = 0; sent < bytes; sent += sizeof value) {
        (void)propose(p, &req);
        settle();
    }
}

static void apply_waits_at_the_bound_of_unsynced_bytes(void **state)
{
    struct peer *first = begin();
    struct peer *slow = other(first, 0);
    slow->disk_stuck = true;
    put_large(first, NODE__UNSYNCED_BYTES_MAX / 2);
    assert_int_equal(applied_of(slow), applied_of(first));
    put_large(first, NODE__UNSYNCED_BYTES_MAX / 2);
    assert_int_equal(applied_of(slow), applied_of(first) - 1);
    slow->disk_stuck = false;
    settle();
    assert_int_equal(applied_of(slow), applied_of(first));
    cluster_end();
}

static void a_disk_that_is_short_of_space_is_waited_for(void **state)
{
    struct peer *first = begin();
    struct peer *low = other(first, 0);
    node_apply_space(low->w.apply, NODE_SPACE_LOW);
    low->disk_stuck = true;
    put_many(first, 1);
    assert_int_equal(applied_of(low), applied_of(first) - 1);
    low->disk_stuck = false;
    settle();
    assert_int_equal(applied_of(low), applied_of(first));
    cluster_end();
}

static int restore_at(raft_index commit, raft_index index, raft_term term, struct errmsg *em)
{
    const struct raft_entry entries[] = {{.term = 2, .index = 6}, {.term = 3, .index = 7}};
    const struct raft_conf_state conf = {.voters = {1}, .voter_count = 1};
    const struct node_disk_state disk = {.hard_state = {.term = 3, .commit = commit},
                                         .snapshot_index = 5,
                                         .snapshot_term = 2,
                                         .entries = entries,
                                         .entry_count = 2,
                                         .consistent_index = index,
                                         .consistent_term = term,
                                         .conf = &conf};
    struct raft_restored restored;
    return node_restore(&disk, &restored, em);
}

static void a_start_compares_the_term_of_the_stores_last_entry(void **state)
{
    struct errmsg em = {""};
    assert_int_equal(restore_at(2, 5, 2, &em), 0);
    assert_int_equal(restore_at(6, 6, 9, &em), 0); /* the WAL knows its entry to be committed */
    assert_int_equal(restore_at(2, 7, 3, &em), 0);
    assert_int_equal(restore_at(2, 7, 0, &em), 0); /* a store of etcd 3.4 has no term */
    assert_int_equal(restore_at(2, 5, 3, &em), E_CORRUPT);
    assert_int_equal(restore_at(2, 6, 3, &em), E_CORRUPT);
    assert_non_null(strstr(em.text, "index 6 of term 3 but the write-ahead log has term 2"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_leader_answers_before_its_sync_but_its_store_waits),
        cmocka_unit_test(so_does_a_follower),
        cmocka_unit_test(a_synced_entry_of_another_term_does_not_let_the_store_commit),
        cmocka_unit_test(apply_waits_at_the_bound_of_unsynced_bytes),
        cmocka_unit_test(a_disk_that_is_short_of_space_is_waited_for),
        cmocka_unit_test(a_start_compares_the_term_of_the_stores_last_entry),
    };
    return cmocka_run_group_tests_name("node ahead of its WAL", tests, NULL, NULL);
}
