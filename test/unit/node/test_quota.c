/* Entries that wait for space in the store, so that the member stays within its quota. */
#include "node_member.h"

enum { QUOTA = 8000, STORE_BYTES = 4096 /* as member_commit() reports */ };

static struct member_world w; /* large */

static int begin(void **state)
{
    struct errmsg em = {""};
    member_world_init(&w, 1);
    w.quota_bytes = QUOTA;
    assert_int_equal(member_up(&w, &em), 0);
    member_recover(&w);
    for (unsigned i = 0; i < 10; i++)
        (void)member_put(&w, 0);
    member_settle(&w);
    node_apply_flush(w.apply);
    member_settle(&w);
    return 0;
}

static int end(void **state)
{
    member_stop(&w);
    member_world_deinit(&w);
    return 0;
}

/* Applies what it can, while the store neither commits nor compacts. */
static void apply_proposals(void)
{
    for (int i = 0; i < 4; i++) {
        member_work(&w);
        member_wal_write(&w);
        member_wal_sync(&w);
    }
}

static bool is_applied(const struct member_client *c)
{
    apply_proposals();
    return c->state == CLIENT_DONE;
}

static void the_runs_never_fill_the_quota(void **state)
{
    const int64_t before = mvcc_revision(w.mvcc);
    for (unsigned i = 0; i < 200; i++)
        (void)member_put(&w, 1);
    for (int commits = 0; mvcc_revision(w.mvcc) < before + 200; commits++) {
        assert_true(commits < 100);
        apply_proposals();
        assert_true(STORE_BYTES + mvcc_run_bytes(w.mvcc) < QUOTA);
        member_commit(&w);
    }
    member_settle(&w);
    assert_int_equal(w.errors, 0);
    assert_false(alarm_has(apply_alarms(node_apply_core(w.apply)), ALARM_NOSPACE));
}

static void fall_behind(void)
{
    w.status.health.leader_commit = w.status.commit + 100;
}

static void set_store(unsigned percent)
{
    w.store_bytes = QUOTA * percent / 100;
    apply_set_store_bytes(node_apply_core(w.apply), w.store_bytes);
}

/* Applies a compaction and a put, and commits them. The compaction removes nothing yet. */
static void begin_a_compaction(void)
{
    (void)member_compaction(&w, mvcc_revision(w.mvcc));
    apply_proposals();
    member_commit(&w);
    assert_true(is_applied(member_put(&w, 1)));
    member_commit(&w);
}

static struct member_client *put_beside_a_compaction(void)
{
    fall_behind();
    set_store(70);
    begin_a_compaction();
    set_store(80);
    struct member_client *c = member_put(&w, 1);
    assert_false(is_applied(c));
    return c;
}

static void expect_waiting(const struct member_client *c)
{
    member_tick(&w, 20 * MEMBER_TICK_NS);
    member_settle(&w);
    assert_false(is_applied(c));
}

static void expect_applied(const struct member_client *c)
{
    member_tick(&w, MEMBER_TICK_NS);
    member_settle(&w);
    assert_int_equal(c->state, CLIENT_DONE);
    assert_int_equal(c->error, 0);
    assert_false(atomic_load(&w.status.compaction_awaited));
}

static void a_member_that_keeps_up_waits_for_no_compaction(void **state)
{
    set_store(70);
    begin_a_compaction();
    set_store(90);
    assert_true(is_applied(member_put(&w, 1)));
    assert_true(mvcc_compact_pending(w.mvcc));
}

static bool has_alarm(void)
{
    return alarm_has(apply_alarms(node_apply_core(w.apply)), ALARM_NOSPACE);
}

/* The first put crosses the quota, and is not judged by history that is about to go. */
static struct member_client *put_beyond_the_quota(void)
{
    set_store(99);
    begin_a_compaction();
    set_store(110);
    assert_true(apply_quota_has_room(node_apply_core(w.apply), 1));
    struct member_client *c = member_put(&w, 1);
    assert_false(is_applied(c));
    assert_false(has_alarm());
    return c;
}

static void beyond_the_quota_every_member_waits_for_its_compaction(void **state)
{
    const struct member_client *c = put_beyond_the_quota();
    w.store_bytes = QUOTA / 2;
    expect_applied(c);
    assert_false(has_alarm());
}

static void what_the_compaction_leaves_raises_the_alarm(void **state)
{
    expect_applied(put_beyond_the_quota());
    assert_true(has_alarm());
    assert_false(apply_quota_has_room(node_apply_core(w.apply), 1));
}

static void entries_wait_for_the_end_of_a_compaction(void **state)
{
    const struct member_client *c = put_beside_a_compaction();
    member_tick(&w, 20 * MEMBER_TICK_NS);
    assert_false(is_applied(c));
    expect_applied(c);
}

static void a_backlog_takes_a_part_of_what_is_left(void **state)
{
    fall_behind();
    set_store(90);
    begin_a_compaction();
    assert_true(is_applied(member_put(&w, 1)));
    assert_true(mvcc_compact_pending(w.mvcc));
}

static void a_further_compaction_lets_the_store_grow_no_further(void **state)
{
    expect_applied(put_beside_a_compaction());
    (void)member_compaction(&w, mvcc_revision(w.mvcc));
    apply_proposals();
    member_commit(&w);
    assert_false(is_applied(member_put(&w, 1)));
}

static void entries_wait_for_a_range_and_hurry_it(void **state)
{
    struct mvcc_view reader;
    assert_int_equal(mvcc_view_open(w.mvcc, 2, &reader), 0);
    const struct member_client *c = put_beside_a_compaction();
    expect_waiting(c);
    assert_true(atomic_load(&w.status.compaction_awaited));
    mvcc_view_close(&reader);
    expect_applied(c);
}

static void a_defragmentation_pauses_a_compaction_only_below_half_of_the_quota(void **state)
{
    (void)member_maintain(&w, node_apply_defragment);
    member_settle(&w);
    set_store(30);
    begin_a_compaction();
    member_settle(&w);
    assert_true(mvcc_compact_pending(w.mvcc));
    set_store(50);
    expect_applied(member_put(&w, 1));
    assert_false(mvcc_compact_pending(w.mvcc));
    member_defragmented(&w, 0);
}

static void no_entry_waits_on_a_low_disk(void **state)
{
    const struct member_client *c = put_beside_a_compaction();
    node_apply_space(w.apply, NODE_SPACE_LOW);
    assert_true(is_applied(c));
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, begin, end)
    const struct CMUnitTest tests[] = {
        T(the_runs_never_fill_the_quota),
        T(a_member_that_keeps_up_waits_for_no_compaction),
        T(beyond_the_quota_every_member_waits_for_its_compaction),
        T(what_the_compaction_leaves_raises_the_alarm),
        T(entries_wait_for_the_end_of_a_compaction),
        T(a_backlog_takes_a_part_of_what_is_left),
        T(a_further_compaction_lets_the_store_grow_no_further),
        T(entries_wait_for_a_range_and_hurry_it),
        T(a_defragmentation_pauses_a_compaction_only_below_half_of_the_quota),
        T(no_entry_waits_on_a_low_disk),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
