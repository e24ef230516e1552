/* Entries that wait for a commit or a compaction, so that the member stays within its quota. */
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

/* The compaction is applied with `from` percent in use, and the puts beside it add ten. */
static struct member_client *grow_beside_a_compaction(unsigned from)
{
    w.in_use_bytes = QUOTA * from / 100;
    (void)member_compaction(&w, mvcc_revision(w.mvcc));
    assert_true(is_applied(member_put(&w, 1)));
    member_commit(&w);
    w.in_use_bytes = QUOTA * (from + 10) / 100;
    return member_put(&w, 1);
}

static struct member_client *put_beside_a_compaction(void)
{
    fall_behind();
    struct member_client *c = grow_beside_a_compaction(70);
    assert_false(is_applied(c));
    return c;
}

static void a_member_that_keeps_up_waits_for_no_compaction(void **state)
{
    (void)grow_beside_a_compaction(70);
    assert_true(is_applied(member_put(&w, 1)));
    w.in_use_bytes = QUOTA - 1;
    assert_true(is_applied(member_put(&w, 1)));
    assert_true(mvcc_compact_pending(w.mvcc));
}

static void a_store_beyond_the_quota_waits_for_no_compaction(void **state)
{
    fall_behind();
    assert_true(is_applied(grow_beside_a_compaction(100)));
}

static void entries_wait_for_the_end_of_a_compaction(void **state)
{
    const struct member_client *c = put_beside_a_compaction();
    member_tick(&w, 20 * MEMBER_TICK_NS);
    assert_false(is_applied(c));
    member_settle(&w);
    assert_int_equal(c->state, CLIENT_DONE);
    assert_int_equal(c->error, 0);
}

static void entries_take_the_pages_that_it_frees(void **state)
{
    const struct member_client *c = put_beside_a_compaction();
    w.in_use_bytes = QUOTA * 70 / 100;
    assert_true(is_applied(c));
    assert_true(mvcc_compact_pending(w.mvcc));
}

static void a_slow_reader_holds_entries_for_one_election_timeout(void **state)
{
    struct mvcc_view reader;
    assert_int_equal(mvcc_view_open(w.mvcc, 2, &reader), 0);
    const struct member_client *c = put_beside_a_compaction();
    member_tick(&w, 10 * MEMBER_TICK_NS);
    assert_true(is_applied(c));
    mvcc_view_close(&reader);
}

static void entries_wait_for_a_slow_commit_of_the_compactions_entry(void **state)
{
    fall_behind();
    w.in_use_bytes = QUOTA * 70 / 100;
    (void)member_compaction(&w, mvcc_revision(w.mvcc));
    assert_true(is_applied(member_put(&w, 1)));
    w.in_use_bytes = QUOTA * 80 / 100;
    const struct member_client *c = member_put(&w, 1);
    assert_false(is_applied(c));
    member_tick(&w, 20 * MEMBER_TICK_NS);
    assert_false(is_applied(c));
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
        T(a_store_beyond_the_quota_waits_for_no_compaction),
        T(entries_wait_for_the_end_of_a_compaction),
        T(entries_take_the_pages_that_it_frees),
        T(a_slow_reader_holds_entries_for_one_election_timeout),
        T(entries_wait_for_a_slow_commit_of_the_compactions_entry),
        T(no_entry_waits_on_a_low_disk),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
