/* Work that is sliced, and what happens between its slices. */
#include "slices.h"

static int begin(void **state)
{
    open_member();
    return 0;
}

static int end(void **state)
{
    close_member();
    return 0;
}

/* --- entries --- */

static void a_txn_finds_the_rows_of_a_run_that_is_retired_meanwhile(void **state)
{
    put_keys(0, 2, LEASE_NONE);
    begin_commit();
    member_commit(&w);
    put_keys(2, 4, LEASE_NONE);
    begin_commit();
    w.budget = 1;
    const size_t before = mvcc_active_bytes(w.mvcc);
    struct member_client *c = submit(RAFT_REQUEST(.txn = keeping_puts(0, 4)));
    while (mvcc_active_bytes(w.mvcc) == before)
        step();
    assert_int_equal(w.store.open_reads, 0);
    member_commit(&w);
    finish(c);
}

/* --- a backlog --- */

enum { BACKLOG_KEYS = 40, BACKLOG_STEPS = 300 };

static struct member_client *submit_long_txn(void)
{
    txn_request *txn = txn_new(&requests);
    compare_request *all = compare_new(&requests, "k", "l");
    all->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
    txn_compare(&requests, txn, all);
    txn_success(&requests, txn, op_range(&requests, range_of(&requests, "k", "l")));
    txn_success(&requests, txn, leased_put(key_of(0), "again", LEASE_NONE));
    return submit(RAFT_REQUEST(.txn = txn));
}

/* Keeps long entries waiting, so that every run ends inside one. Returns true as soon as `done`. */
static bool happens_under_backlog(bool (*done)(void))
{
    const uint64_t replies_before = w.replies;
    for (uint64_t i = 0, submitted = 0; i < BACKLOG_STEPS && !done(); i++) {
        for (; submitted < w.replies - replies_before + 4; submitted++)
            (void)submit_long_txn();
        step();
        member_commit(&w);
        member_compact(&w);
        member_snapshot(&w);
    }
    return done();
}

static bool is_compacted(void)
{
    return mvcc_compact_finished(w.mvcc) > 0;
}

static void a_compaction_ends_under_a_backlog(void **state)
{
    put_keys(0, BACKLOG_KEYS, LEASE_NONE);
    put_keys(0, BACKLOG_KEYS, LEASE_NONE);
    (void)submit_compaction(mvcc_revision(w.mvcc), false);
    assert_true(happens_under_backlog(is_compacted));
}

static bool has_snapshot(void)
{
    return w.snapshot_index > 0;
}

static void a_snapshot_is_taken_under_a_backlog(void **state)
{
    put_keys(0, BACKLOG_KEYS, LEASE_NONE);
    node_apply_snapshot_soon(w.apply, atomic_load(&w.status.applied) + 2);
    assert_true(happens_under_backlog(has_snapshot));
}

/* The key at which the deletion pauses is pruned from the index meanwhile. */
static void a_deletion_continues_after_a_key_that_is_pruned(void **state)
{
    put_keys(0, BACKLOG_KEYS, LEASE_NONE);
    finish(submit(RAFT_REQUEST(.delete_range = delete_of(&requests, key_of(1), key_of(30)))));
    put_keys(0, 1, LEASE_NONE);
    finish(submit_compaction(mvcc_revision(w.mvcc), false));
    member_commit(&w);
    step();
    w.budget = 1;
    struct member_client *c = submit(RAFT_REQUEST(.delete_range = delete_of(&requests, "k", "l")));
    while (mvcc_live_count(w.mvcc) == BACKLOG_KEYS - 29)
        step();
    member_compact(&w);
    for (int i = 0; i < 8; i++)
        step();
    assert_int_equal(c->state, CLIENT_WAITS);
    assert_true(mvcc_key_count(w.mvcc) < BACKLOG_KEYS);
    finish(c);
    assert_int_equal(mvcc_live_count(w.mvcc), 0);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_txn_finds_the_rows_of_a_run_that_is_retired_meanwhile),
        TEST(a_compaction_ends_under_a_backlog),
        TEST(a_snapshot_is_taken_under_a_backlog),
        TEST(a_deletion_continues_after_a_key_that_is_pruned),
    };
    return cmocka_run_group_tests_name("node slices", tests, NULL, NULL);
}
