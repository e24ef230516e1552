/* Work that is sliced, and what happens between its slices. */
#include "slices.h"

#include "pb/wire.h"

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

static int lose_rows(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    return E_NOTFOUND;
}

static void a_sole_voter_that_gives_up_an_entry_advises_a_restart_first(void **state)
{
    open_member();
    put_keys(0, 1, LEASE_NONE);
    begin_commit();
    member_commit(&w);
    w.store.face.get = lose_rows;
    (void)submit(RAFT_REQUEST(.txn = keeping_puts(0, 1)));
    step();
    assert_non_null(strstr(w.fatal, "missing from the store; restart the member;"));
    assert_non_null(strstr(w.fatal, "only if that finds damage"));
    arena_deinit(&requests);
    member_world_deinit(&w);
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

/* --- leases --- */

enum { LEASE = 5, LEASE_KEYS = 600 };

static void ask(struct node_lease_question *q, enum node_lease_ask what)
{
    *q = (struct node_lease_question){.ask = what, .id = LEASE, .keys = true};
    buf_init(&q->list, &w.heap.alloc, 1 << 20);
    node_apply_ask(w.apply, q);
}

static void await_answer(const struct node_lease_question *q)
{
    for (int i = 0; node_apply_answered(w.apply) != q; i++) {
        assert_true(i < 100000);
        step();
    }
    assert_int_equal(q->error, 0);
}

/* Returns the number of keys in the answer, and frees it. */
static size_t take_keys(struct node_lease_question *q)
{
    struct pb_reader keys = pb_reader_of(buf_bytes(&q->list));
    struct pb_field key;
    size_t count = 0;
    while (pb_next(&keys, &key) == 1)
        count++;
    buf_deinit(&q->list);
    return count;
}

static struct member_client *submit_rename(const char *from, const char *to)
{
    txn_request *txn = txn_new(&requests);
    txn_success(&requests, txn, op_delete(&requests, delete_of(&requests, from, "")));
    txn_success(&requests, txn, leased_put(to, "", LEASE));
    return submit(RAFT_REQUEST(.txn = txn));
}

static void grant_with_keys(unsigned count)
{
    finish(submit_grant(LEASE));
    put_keys(0, count, LEASE);
    finish(submit_rename("a", "z"));
}

static void no_write_comes_between_the_keys_of_a_lease(void **state)
{
    struct node_lease_question q;
    grant_with_keys(LEASE_KEYS);
    ask(&q, NODE_LEASE_LEFT);
    step();
    struct member_client *c = submit_rename("z", "a");
    await_answer(&q);
    assert_int_equal(take_keys(&q), LEASE_KEYS + 1);
    finish(c);
}

static void the_keys_of_a_lease_show_no_half_of_an_entry(void **state)
{
    struct node_lease_question q;
    grant_with_keys(0);
    w.budget = 1;
    struct member_client *c = submit_rename("z", "a");
    while (mvcc_live_count(w.mvcc) == 1)
        step();
    /* The raft half has yet to publish that the entry is committed. */
    atomic_store(&w.status.commit, atomic_load(&w.status.applied));
    ask(&q, NODE_LEASE_LEFT);
    node_apply_tick(w.apply, w.now_ns);
    await_answer(&q);
    assert_int_equal(take_keys(&q), 1);
    finish(c);
}

static void no_write_comes_between_the_leases_of_a_list(void **state)
{
    struct node_lease_question q;
    for (lease_id id = 1; id <= LEASE_KEYS; id++)
        finish(submit_grant(id));
    finish(submit_revoke(1));
    ask(&q, NODE_LEASE_LIST);
    step();
    (void)submit_grant(1); /* takes the free place, which the list has passed */
    struct member_client *c = submit_revoke(LEASE_KEYS);
    await_answer(&q);
    assert_true(q.list.len >= (LEASE_KEYS - 1) * sizeof(struct node_lease_item));
    buf_deinit(&q.list);
    finish(c);
}

static bool is_answered(void)
{
    static bool answered;
    return answered |= node_apply_answered(w.apply) != NULL;
}

static void keys_are_listed_under_a_backlog(void **state)
{
    struct node_lease_question q;
    grant_with_keys(LEASE_KEYS);
    (void)submit_long_txn();
    step();
    ask(&q, NODE_LEASE_LEFT);
    assert_true(happens_under_backlog(is_answered));
    assert_true(take_keys(&q) >= LEASE_KEYS);
}

static void entries_are_applied_beside_endless_listings(void **state)
{
    struct node_lease_question questions[2];
    grant_with_keys(LEASE_KEYS);
    ask(&questions[0], NODE_LEASE_LEFT);
    ask(&questions[1], NODE_LEASE_LEFT);
    step();
    struct member_client *c = submit_long_txn();
    for (int i = 0; i < BACKLOG_STEPS && c->state == CLIENT_WAITS; i++) {
        step();
        for (struct node_lease_question *q = NULL; (q = node_apply_answered(w.apply)) != NULL;) {
            (void)take_keys(q);
            ask(q, NODE_LEASE_LEFT);
        }
    }
    assert_int_equal(c->state, CLIENT_DONE);
    member_settle(&w);
    (void)take_keys(&questions[0]);
    (void)take_keys(&questions[1]);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_txn_finds_the_rows_of_a_run_that_is_retired_meanwhile),
        cmocka_unit_test(a_sole_voter_that_gives_up_an_entry_advises_a_restart_first),
        TEST(a_compaction_ends_under_a_backlog),
        TEST(a_snapshot_is_taken_under_a_backlog),
        TEST(a_deletion_continues_after_a_key_that_is_pruned),
        TEST(no_write_comes_between_the_keys_of_a_lease),
        TEST(the_keys_of_a_lease_show_no_half_of_an_entry),
        TEST(no_write_comes_between_the_leases_of_a_list),
        TEST(keys_are_listed_under_a_backlog),
        TEST(entries_are_applied_beside_endless_listings),
    };
    return cmocka_run_group_tests_name("node slices", tests, NULL, NULL);
}
