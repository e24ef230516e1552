/* Entries or the store for a follower that is behind, and what the WAL keeps for it. */
#include "cluster.h"

enum { LARGE_STORE_BYTES = 1 << 20, SMALL_STORE_BYTES = 300 };

static struct peer *begin(uint64_t store_bytes)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        peers[i].w.snapshot_count = 20;
        peers[i].w.catchup_entries = 5;
        peers[i].w.floor_by_size = true;
    }
    struct peer *first = cluster_start();
    node_raft_store_bytes(first->w.raft, store_bytes);
    return first;
}

static struct peer *fall_behind(struct peer *first)
{
    struct peer *lagging = other(first, 0);
    lagging->frozen = true;
    put_many(first, 45);
    ticks(1);
    return lagging;
}

static void catch_up(struct peer *lagging, const struct peer *first)
{
    lagging->frozen = false;
    ticks(3);
    assert_int_equal(mvcc_revision(lagging->w.mvcc), mvcc_revision(first->w.mvcc));
}

static raft_index floor_of(const struct peer *p)
{
    struct raft_status st;
    raft_status(node_raft_core(p->w.raft), &st);
    return st.floor;
}

static void entries_are_kept_and_sent_while_they_are_fewer_bytes(void **state)
{
    struct peer *first = begin(LARGE_STORE_BYTES);
    raft_index left_at = atomic_load(&first->w.status.applied);
    struct peer *lagging = fall_behind(first);
    assert_int_equal(node_wal_kept_from(&first->w.status, INT64_MAX), left_at);
    assert_int_equal(node_wal_kept_from(&first->w.status, 100 << 20), 0);
    assert_int_equal(node_wal_kept_from(&other(first, 1)->w.status, INT64_MAX), 0);
    catch_up(lagging, first);
    assert_true(first->loads > 0);
    assert_int_equal(first->snapshots_sent, 0);
    assert_true(node_wal_kept_from(&first->w.status, INT64_MAX) >= left_at + 45);
    cluster_end();
}

static void otherwise_nothing_is_kept_and_the_store_is_sent(void **state)
{
    struct peer *first = begin(SMALL_STORE_BYTES);
    struct peer *lagging = fall_behind(first);
    assert_int_equal(node_wal_kept_from(&first->w.status, INT64_MAX),
                     atomic_load(&first->w.status.applied));
    catch_up(lagging, first);
    assert_int_equal(first->snapshots_sent, 1);
    cluster_end();
}

static void an_empty_log_gets_the_store_after_the_first_snapshot(void **state)
{
    struct peer *first = begin(LARGE_STORE_BYTES);
    assert_int_equal(floor_of(first), 0);
    put_many(first, 25);
    assert_int_equal(floor_of(first), 1);
    cluster_end();
}

static void and_without_a_snapshot_once_upstream_would_send_it(void **state)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        peers[i].w.catchup_entries = 5;
        peers[i].w.floor_by_size = true;
    }
    struct peer *first = cluster_start();
    put_many(first, 80);
    assert_int_equal(floor_of(first), 0);
    put_many(first, 30);
    assert_int_equal(floor_of(first), 1);
    assert_int_equal(first->w.snapshot_index, 0);
    cluster_end();
}

static void set_version(struct peer *p, const char *version)
{
    Membershippb__ClusterVersionSetRequest set = MEMBERSHIPPB__CLUSTER_VERSION_SET_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    set.ver = (char *)(uintptr_t)version;
    req.cluster_version_set = &set;
    (void)propose(p, &req);
    settle();
}

static void nothing_from_before_a_downgrade_is_sent(void **state)
{
    struct peer *first = begin(LARGE_STORE_BYTES);
    set_version(first, "3.7.0");
    assert_int_equal(floor_of(first), 0);
    set_version(first, "3.6.0");
    const raft_index lowered = atomic_load(&first->w.status.applied);
    for (size_t i = 0; i < CLUSTER_SIZE; i++) {
        assert_int_equal(floor_of(&peers[i]), lowered);
        assert_int_equal(peers[i].w.snapshot_index, lowered);
    }
    assert_int_equal(first->snapshots_sent, 0);
    cluster_end();
}

static bool fail_snapshots(struct member_world *w, struct node_apply_output *o)
{
    if (o->kind != NODE_APPLY_SNAPSHOT) return cluster_apply_hook(w, o);
    node_conf_free(o->u.snapshot.conf, &w->heap.alloc);
    membership_unref(o->u.snapshot.members);
    node_apply_snapshot_done(w->apply, o->u.snapshot.index, false);
    return true;
}

static void the_storage_version_waits_for_a_snapshot_that_succeeds(void **state)
{
    struct peer *first = begin(LARGE_STORE_BYTES);
    set_version(first, "3.7.0");
    first->w.apply_hook = fail_snapshots;
    set_version(first, "3.6.0");
    put_many(first, 1);
    assert_int_equal(first->storage_version, ETCD_VERSION(3, 7));
    first->w.apply_hook = cluster_apply_hook;
    put_many(first, 1);
    assert_int_equal(first->w.snapshot_index, atomic_load(&first->w.status.applied));
    assert_int_equal(first->storage_version, ETCD_VERSION(3, 6));
    cluster_end();
}

static void sizes_are_close_and_never_too_small(void **state)
{
    static struct node_log_sizes s;
    for (raft_index i = 1; i <= 100000; i++)
        node_log_sizes_add(&s, i, 84);
    for (uint64_t count = 1; count < 100000; count *= 3)
        assert_in_range(node_log_sizes_reach(&s, count * 100), 100001 - count, 103000 - count);
    assert_int_equal(node_log_sizes_reach(&s, UINT64_MAX), 0);
    node_log_sizes_drop(&s, 50000);
    assert_in_range(node_log_sizes_reach(&s, UINT64_MAX), 47000, 50000);
    node_log_sizes_add(&s, 200000, 0);
    assert_int_equal(node_log_sizes_reach(&s, UINT64_MAX), 199999);
}

static void sizes_are_exact_for_few_entries(void **state)
{
    struct node_log_sizes s = {.count = 0};
    for (raft_index i = 22; i < 42; i++)
        node_log_sizes_add(&s, i / 2, i % 2 == 0 ? 84 : 1000); /* the second replaces the first */
    for (uint64_t count = 0; count <= 10; count++) {
        node_log_sizes_drop(&s, 10 + count);
        assert_int_equal(node_log_sizes_reach(&s, UINT64_MAX), 10 + count);
        assert_int_equal(node_log_sizes_reach(&s, 101), count < 10 ? 19 : 20);
        assert_int_equal(node_log_sizes_reach(&s, 100), 20);
        assert_int_equal(node_log_sizes_reach(&s, 0), 20);
    }
}

static void a_new_mark_replaces_the_one_between_the_closest_neighbours(void **state)
{
    for (raft_index near = 2; near < NODE_LOG_MARKS_MAX - 1; near += 31) {
        struct node_log_sizes s = {.count = NODE_LOG_MARKS_MAX};
        for (raft_index i = 1; i < NODE_LOG_MARKS_MAX; i++) {
            const uint64_t bytes = i == near || i == near + 1 ? 90 : 100;
            s.last = s.marks[i] = (struct node_log_mark){i, s.last.bytes + bytes};
        }
        node_log_sizes_add(&s, NODE_LOG_MARKS_MAX, 1000);
        for (size_t i = 0; i < NODE_LOG_MARKS_MAX; i++)
            assert_int_equal(s.marks[i].index, i + (i >= near));
    }
}

static void marks_get_closer_again_when_old_entries_are_dropped(void **state)
{
    struct node_log_sizes s = {.count = 0};
    node_log_sizes_add(&s, 1, 1000000);
    node_log_sizes_add(&s, 2, 84);
    assert_int_equal(node_log_sizes_reach(&s, 101), 1);
    node_log_sizes_add(&s, 3, 84);
    assert_int_equal(node_log_sizes_reach(&s, 101), 3);
    node_log_sizes_drop(&s, 1);
    node_log_sizes_add(&s, 4, 84);
    node_log_sizes_add(&s, 5, 84);
    assert_int_equal(node_log_sizes_reach(&s, 101), 4);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(entries_are_kept_and_sent_while_they_are_fewer_bytes),
        cmocka_unit_test(otherwise_nothing_is_kept_and_the_store_is_sent),
        cmocka_unit_test(an_empty_log_gets_the_store_after_the_first_snapshot),
        cmocka_unit_test(and_without_a_snapshot_once_upstream_would_send_it),
        cmocka_unit_test(nothing_from_before_a_downgrade_is_sent),
        cmocka_unit_test(the_storage_version_waits_for_a_snapshot_that_succeeds),
        cmocka_unit_test(sizes_are_close_and_never_too_small),
        cmocka_unit_test(sizes_are_exact_for_few_entries),
        cmocka_unit_test(a_new_mark_replaces_the_one_between_the_closest_neighbours),
        cmocka_unit_test(marks_get_closer_again_when_old_entries_are_dropped),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
