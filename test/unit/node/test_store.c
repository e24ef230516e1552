/* Reads without a round, and requests that wait for a commit or a defragmentation. */
#include "node/node_read.h"
#include "node_member.h"

static struct member_world w; /* large */

static int begin(void **state)
{
    struct errmsg em = {""};
    member_world_init(&w, 1);
    assert_int_equal(member_up(&w, &em), 0);
    member_recover(&w);
    for (unsigned i = 0; i < 30; i++)
        (void)member_put(&w, 0);
    member_settle(&w);
    return 0;
}

static int end(void **state)
{
    if (w.up) member_stop(&w);
    member_world_deinit(&w);
    return 0;
}

/* Commits and applies what was proposed, while the store does nothing. */
static void apply_proposals(void)
{
    for (int i = 0; i < 4; i++) {
        member_work(&w);
        member_wal_write(&w);
        member_wal_sync(&w);
    }
}

/* --- reads ------------------------------------------------------------------------------------ */

static bool flips;

/* Stands for the raft actor, which changes the flag while another thread opens a view. */
static void on_lock(void *arg)
{
    if (flips) atomic_store(&w.status.reads_alone, !atomic_load(&w.status.reads_alone));
    flips = false;
    checked_lock_read(arg);
}

static int read_view(void)
{
    struct mvcc_view view;
    int rc = node_read_view(&w.status, w.mvcc, 0, &view);
    if (rc == 0) mvcc_view_close(&view);
    return rc;
}

static int read_txn(void)
{
    const Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct apply_read *read = NULL;
    int rc = node_read_txn(&w.status, &w.heap.alloc, w.mvcc, &txn, &read);
    assert_int_equal(read != NULL, rc == 0);
    apply_read_free(read);
    return rc;
}

static void a_read_skips_its_round_only_if_it_may_before_and_after_the_view(void **state)
{
    int (*const reads[])(void) = {read_view, read_txn};
    for (size_t i = 0; i < 4; i++) {
        atomic_store(&w.status.reads_alone, true);
        assert_int_equal(reads[i / 2](), 0);
        atomic_store(&w.status.reads_alone, i % 2 == 0);
        flips = true;
        assert_int_equal(reads[i / 2](), NODE_READ_ROUND);
        flips = false;
    }
}

/* --- commits ---------------------------------------------------------------------------------- */

static void a_wait_for_a_commit_outlasts_an_earlier_commit(void **state)
{
    struct member_client *first = member_maintain(&w, node_apply_await_commit);
    (void)member_put(&w, 1);
    apply_proposals();
    struct member_client *second = member_maintain(&w, node_apply_await_commit);
    member_work(&w);
    assert_int_equal(first->state, CLIENT_WAITS);
    member_commit(&w);
    member_work(&w);
    assert_int_equal(first->state, CLIENT_DONE);
    assert_int_equal(second->state, CLIENT_WAITS);
    member_settle(&w);
    assert_int_equal(second->state, CLIENT_DONE);
    assert_int_equal(second->error, 0);
    assert_int_equal(fake_backend_count(&w.store, TABLE_KEY), 31);
}

/* --- defragmentation -------------------------------------------------------------------------- */

static void defragmentations_take_turns(void **state)
{
    struct member_client *first = member_maintain(&w, node_apply_defragment);
    struct member_client *second = member_maintain(&w, node_apply_defragment);
    member_settle(&w);
    assert_ptr_equal(w.defragmenting, &first->waiter);
    member_defragmented(&w, E_IO);
    member_settle(&w);
    assert_int_equal(first->error, E_IO);
    assert_ptr_equal(w.defragmenting, &second->waiter);
    member_defragmented(&w, 0);
    member_settle(&w);
    assert_int_equal(second->state, CLIENT_DONE);
    assert_int_equal(second->error, 0);
}

static void defragment_automatically(struct node_apply *n, struct node_waiter *waiter)
{
    waiter->gives_way = true;
    node_apply_defragment(n, waiter);
}

static void a_request_cancels_an_automatic_defragmentation(void **state)
{
    struct member_client *automatic = member_maintain(&w, defragment_automatically);
    member_settle(&w);
    assert_ptr_equal(w.defragmenting, &automatic->waiter);
    assert_int_equal(w.defragment_cancels, 0);
    struct member_client *asked = member_maintain(&w, node_apply_defragment);
    member_settle(&w);
    assert_int_equal(w.defragment_cancels, 1);
    member_defragmented(&w, E_CANCELED);
    member_settle(&w);
    assert_ptr_equal(w.defragmenting, &asked->waiter);
    member_defragmented(&w, 0);
    member_settle(&w);
    assert_int_equal(asked->error, 0);
    assert_int_equal(w.defragment_cancels, 1);
}

static void an_automatic_one_does_not_begin_beside_a_request(void **state)
{
    struct member_client *before = member_maintain(&w, defragment_automatically);
    struct member_client *asked = member_maintain(&w, node_apply_defragment);
    member_settle(&w);
    assert_int_equal(before->error, E_CANCELED);
    assert_ptr_equal(w.defragmenting, &asked->waiter);
    struct member_client *after = member_maintain(&w, defragment_automatically);
    member_settle(&w);
    assert_int_equal(after->error, E_CANCELED);
    assert_int_equal(w.defragment_cancels, 0);
    member_defragmented(&w, 0);
}

static struct member_client *defragment_after_a_compaction(void)
{
    (void)member_compaction(&w, mvcc_revision(w.mvcc));
    apply_proposals();
    struct member_client *c = member_maintain(&w, node_apply_defragment);
    member_work(&w);
    assert_null(w.defragmenting);
    return c;
}

static void a_defragmentation_waits_for_an_earlier_compaction(void **state)
{
    (void)defragment_after_a_compaction();
    member_settle(&w);
    assert_non_null(w.defragmenting);
    assert_int_equal(fake_backend_count(&w.store, TABLE_KEY), 1);
    member_defragmented(&w, 0);
}

static void readers_learn_that_a_compaction_is_awaited(void **state)
{
    struct mvcc_view view;
    assert_int_equal(mvcc_view_open(w.mvcc, 2, &view), 0);
    struct member_client *compaction = member_compaction(&w, mvcc_revision(w.mvcc));
    member_settle(&w);
    assert_true(atomic_load(&w.status.compaction_awaited));
    mvcc_view_close(&view);
    member_settle(&w);
    assert_int_equal(compaction->state, CLIENT_DONE);
    assert_false(atomic_load(&w.status.compaction_awaited));
}

/* Nobody waits for it, so no response is copied into memory for it. */
static void an_automatic_defragmentation_hurries_no_reader(void **state)
{
    struct mvcc_view view;
    assert_int_equal(mvcc_view_open(w.mvcc, 2, &view), 0);
    struct member_client *c = client_free(&w);
    c->maintenance = true;
    const int64_t revision = mvcc_revision(w.mvcc);
    (void)member_propose(&w, c,
                         node_compaction_entry(&w.heap.alloc, revision, c->waiter.request_id));
    member_settle(&w);
    (void)member_maintain(&w, defragment_automatically);
    member_settle(&w);
    assert_false(atomic_load(&w.status.compaction_awaited));
    (void)member_maintain(&w, node_apply_defragment);
    member_settle(&w);
    assert_true(atomic_load(&w.status.compaction_awaited));
    mvcc_view_close(&view);
    member_settle(&w);
    member_defragmented(&w, 0);
}

static void on_a_full_disk_it_begins_at_once(void **state)
{
    (void)defragment_after_a_compaction();
    node_apply_space(w.apply, NODE_SPACE_NONE);
    member_work(&w);
    assert_non_null(w.defragmenting);
    member_defragmented(&w, 0);
}

static void with_little_space_it_waits_for_a_local_snapshot(void **state)
{
    node_apply_space(w.apply, NODE_SPACE_LOW);
    node_apply_snapshot_soon(w.apply, atomic_load(&w.status.applied));
    (void)member_maintain(&w, node_apply_defragment);
    member_work(&w);
    assert_null(w.defragmenting);
    member_settle(&w);
    assert_non_null(w.defragmenting);
    member_defragmented(&w, 0);
}

static void a_stop_ends_the_waits_even_if_the_store_is_stuck(void **state)
{
    struct member_client *defragment = defragment_after_a_compaction();
    struct member_client *commit = member_maintain(&w, node_apply_await_commit);
    assert_int_equal(node_raft_stop(w.raft), 0);
    member_work(&w);
    assert_int_equal(defragment->error, E_STOPPED);
    assert_int_equal(commit->error, E_STOPPED);
}

#define TEST(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        TEST(a_read_skips_its_round_only_if_it_may_before_and_after_the_view),
        TEST(a_wait_for_a_commit_outlasts_an_earlier_commit),
        TEST(defragmentations_take_turns),
        TEST(a_request_cancels_an_automatic_defragmentation),
        TEST(an_automatic_one_does_not_begin_beside_a_request),
        TEST(a_defragmentation_waits_for_an_earlier_compaction),
        TEST(readers_learn_that_a_compaction_is_awaited),
        TEST(an_automatic_defragmentation_hurries_no_reader),
        TEST(on_a_full_disk_it_begins_at_once),
        TEST(with_little_space_it_waits_for_a_local_snapshot),
        TEST(a_stop_ends_the_waits_even_if_the_store_is_stuck),
    };
    member_lock.read = on_lock;
    return cmocka_run_group_tests_name("node store", tests, NULL, NULL);
}
