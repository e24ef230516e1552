/* A member whose data is damaged, has diverged or is gone, in a cluster of three. */
#include "disks.h"
#include "node/node_health.h"
#include "node/node_repair.h"

/* --- a damaged store -------------------------------------------------------------------------- */

static void a_damaged_majority_goes_on_until_there_is_a_donor(void **state)
{
    struct peer *first = begin();
    struct peer *healthy = other(first, 1);
    healthy->cut = true;
    pass(6 * E);
    node_apply_damaged(first->w.apply);
    node_apply_damaged(other(first, 0)->w.apply);
    pass(2 * E);
    assert_true(health_is_closed(condition(first)));
    pass(8 * E);
    assert_true(health_is_ready(condition(first)));
    assert_int_equal(condition(first).reasons, BIT(STORE_DAMAGED));
    put_many(leader(), 2);
    assert_true(node_apply_intact(other(first, 0)->w.apply));
    pass(3 * E);
    assert_int_equal(condition(first).reasons | condition(other(first, 0)).reasons, 0);
    put_many(leader(), 2);
    cluster_end();
}

static void a_member_is_no_donor_while_its_disk_hangs(void **state)
{
    struct peer *first = begin();
    struct peer *odd = other(first, 0);
    struct peer *donor = other(first, 1);
    sight(first)->mute = sight(donor)->store_hangs = true;
    pass(10 * E);
    node_apply_damaged(odd->w.apply);
    pass(2 * E);
    assert_int_equal(donor->snapshots_sent, 0);
    sight(donor)->store_hangs = false;
    pass(E);
    assert_int_equal(odd->installs, 1);
    cluster_end();
}

static void a_repair_goes_on_after_a_late_note_of_the_same_damage(void **state)
{
    struct peer *first = begin();
    struct peer *odd = other(first, 0);
    put_many(first, 2);
    struct apply *applied = node_apply_core(first->w.apply);
    struct node_to_raft note = {.kind = NODE_DAMAGED, .index = apply_index(applied)};
    struct raft_snapshot store = {.meta = {.index = note.index,
                                           .term = apply_term(applied),
                                           .conf = *raft_conf(node_raft_core(first->w.raft))}};
    const struct raft_message donation = {.type = RAFT_MSG_SNAP,
                                          .from = other(first, 1)->w.id,
                                          .to = odd->w.id,
                                          .reject = true,
                                          .snapshot = &store};
    assert_int_equal(node_raft_note(odd->w.raft, &note), 0);
    odd->has_received = node_raft_snapshot(odd->w.raft, &donation);
    node_apply_damaged(odd->w.apply);
    member_apply_outputs(&odd->w);
    node_apply_flush(first->w.apply);
    peer_step(first);
    copy_store(&first->w.store.face, &odd->received.face);
    pass(E);
    assert_int_equal(odd->installs, 1);
    assert_int_equal(condition(odd).reasons, 0);
    cluster_end();
}

static void damage_that_is_found_during_an_entry_does_not_stop_it_for_good(void **state)
{
    enum { COMPARES = 10000 };
    static Etcdserverpb__Compare *compares[COMPARES];
    uint8_t key = '?';
    Etcdserverpb__Compare absent = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    absent.key = (ProtobufCBinaryData){1, &key};
    while (txn.n_compare < COMPARES)
        compares[txn.n_compare++] = &absent;
    txn.compare = compares;
    req.txn = &txn;
    const struct member_client *client = propose(begin(), &req);
    settle();
    assert_int_not_equal(client->state, CLIENT_DONE);
    for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++)
        node_apply_damaged(p->w.apply);
    pass(2 * E);
    assert_true(health_is_closed(condition(peers)));
    pass(8 * E);
    for (struct peer *p = peers; p < peers + CLUSTER_SIZE; p++)
        assert_true(health_is_ready(condition(p)));
    put_many(leader(), 2);
    cluster_end();
}

/* --- diverged --------------------------------------------------------------------------------- */

static void a_diverged_leader_hands_over_and_refuses_at_once(void **state)
{
    struct peer *old = begin();
    struct node_waiter read = {.request_id = 1};
    node_raft_diverged(old->w.raft, true);
    assert_true(health_is_closed(condition(old)));
    assert_int_equal(node_raft_read(old->w.raft, &read), E_STEPPED_ASIDE);
    pass(3);
    assert_non_null(leader());
    assert_ptr_not_equal(leader(), old);
    assert_false(atomic_load(&old->w.status.leader));
    cluster_end();
}

static void a_diverged_member_neither_acknowledges_nor_votes_nor_campaigns(void **state)
{
    struct peer *first = begin();
    struct peer *odd = first == peers ? &peers[1] : peers;
    node_raft_diverged(odd->w.raft, true);
    const unsigned acks = odd->acks_sent;
    const raft_term term = atomic_load(&odd->w.status.term);
    first->cut = true;
    pass(20 * E);
    assert_null(leader());
    assert_int_equal(atomic_load(&odd->w.status.term), term);
    first->cut = false;
    pass(5 * E);
    assert_non_null(leader());
    assert_int_equal(odd->acks_sent, acks);
    assert_true(atomic_load(&odd->w.status.last) < atomic_load(&leader()->w.status.last));
    cluster_end();
}

/* --- files that are gone ---------------------------------------------------------------------- */

static void without_its_files_a_member_abstains_until_they_return(void **state)
{
    struct peer *old = begin();
    sight(old)->disks.files_gone = true;
    pass(3);
    assert_true(condition(old).refuses && !health_is_closed(condition(old)));
    struct peer *next = leader();
    assert_true(next != NULL && next != old);
    const unsigned acks = old->acks_sent;
    put_many(next, 3);
    next->cut = true;
    pass(10 * E);
    assert_null(leader());
    assert_int_equal(old->acks_sent, acks);
    sight(old)->disks.files_gone = false;
    pass(5 * E);
    put_many(old, 1);
    cluster_end();
}

static void without_its_files_a_leader_goes_even_without_a_successor(void **state)
{
    struct peer *old = begin();
    sight(other(old, 0))->store_hangs = sight(other(old, 1))->store_hangs = true;
    pass(10 * E);
    sight(old)->disks.files_gone = true;
    pass(5 * E);
    assert_ptr_not_equal(elect(), old);
    cluster_end();
}

/* --- damage that a commit or a compaction meets ----------------------------------------------- */

static void fail_commit(struct member_world *w)
{
    assert_true(w->commit_waits);
    w->commit_waits = false;
    node_apply_commit_failed(w->apply, w->run, "a page is damaged");
    w->run = NULL;
    w->portion = NULL;
}

/* Proposes a compaction, and takes `p` up to the commit that stores its mark. */
static void begin_compaction(struct peer *p)
{
    put_many(leader(), 3);
    ticks(2);
    p->apply_stuck = true;
    (void)member_compaction(&other(p, 0)->w, 3);
    settle();
    p->apply_stuck = false;
    member_work(&p->w);
}

static void a_follower_is_repaired_wherever_its_compaction_fails(void **state)
{
    enum { AT_THE_MARK, IN_THE_LISTING, AT_THE_PORTION, PLACES };
    for (int place = AT_THE_MARK; place < PLACES; place++) {
        struct peer *odd = other(begin(), 0);
        begin_compaction(odd);
        if (place > AT_THE_MARK) member_commit(&odd->w);
        member_work(&odd->w);
        if (place > IN_THE_LISTING) member_compact(&odd->w);
        member_work(&odd->w);
        if (place == IN_THE_LISTING) {
            odd->w.job = NULL;
            node_apply_compact_failed(odd->w.apply);
        } else {
            fail_commit(&odd->w);
        }
        member_apply_outputs(&odd->w);
        assert_true(atomic_load(&odd->w.status.damaged));
        assert_int_equal(atomic_load(&odd->w.status.compaction_stuck), place != AT_THE_MARK);
        assert_false(node_apply_intact(odd->w.apply));
        pass(3 * E);
        assert_int_equal(odd->installs, 1);
        assert_int_equal(condition(odd).reasons, 0);
        assert_false(odd->w.status.damaged || odd->w.status.compaction_stuck);
        assert_string_equal(odd->w.fatal, "");
        put_many(odd, 2);
        cluster_end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_damaged_majority_goes_on_until_there_is_a_donor),
        cmocka_unit_test(a_member_is_no_donor_while_its_disk_hangs),
        cmocka_unit_test(a_repair_goes_on_after_a_late_note_of_the_same_damage),
        cmocka_unit_test(damage_that_is_found_during_an_entry_does_not_stop_it_for_good),
        cmocka_unit_test(a_diverged_leader_hands_over_and_refuses_at_once),
        cmocka_unit_test(a_diverged_member_neither_acknowledges_nor_votes_nor_campaigns),
        cmocka_unit_test(without_its_files_a_member_abstains_until_they_return),
        cmocka_unit_test(without_its_files_a_leader_goes_even_without_a_successor),
        cmocka_unit_test(a_follower_is_repaired_wherever_its_compaction_fails),
    };
    return cmocka_run_group_tests_name("node/damage", tests, NULL, NULL);
}
