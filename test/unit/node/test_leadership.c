/* Changes of leadership in a cluster, and what they do to proposals and leases. */
#include "cluster.h"

enum { LEASE = 7, TTL_S = 5 };

static struct peer *begin(void)
{
    cluster_init();
    return cluster_start();
}

static uint64_t term_of(const struct peer *p)
{
    return atomic_load(&p->w.status.term);
}

static void grant(struct peer *p)
{
    Etcdserverpb__LeaseGrantRequest msg = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    msg.id = LEASE;
    msg.ttl = TTL_S;
    req.lease_grant = &msg;
    struct member_client *c = propose(p, &req);
    settle();
    assert_int_equal(c->error, 0);
}

static int64_t ticks_left(const struct peer *p)
{
    struct lease_info info;
    assert_true(lease_find(p->w.leases, LEASE, &info));
    return (info.expiry_ns - p->w.now_ns) / MEMBER_TICK_NS;
}

static void crash(struct peer *p)
{
    p->frozen = true;
    node_raft_peer_gone(other(p, 0)->w.raft, p->w.id);
    node_raft_peer_gone(other(p, 1)->w.raft, p->w.id);
    settle();
}

static void a_follower_forwards_its_proposals_in_one_message(void **state)
{
    struct peer *follower = other(begin(), 0);
    unsigned before = follower->proposals_forwarded;
    struct member_client *last = NULL;
    for (int i = 0; i < 20; i++)
        last = member_put(&follower->w, 0);
    settle();
    assert_int_equal(follower->proposals_forwarded, before + 1);
    assert_int_equal(last->state, CLIENT_DONE);
    assert_int_equal(last->error, 0);
    cluster_end();
}

static void a_follower_asks_once_for_the_reads_that_wait_together(void **state)
{
    struct peer *follower = other(begin(), 0);
    unsigned before = follower->reads_forwarded;
    struct member_client *last = NULL;
    for (int i = 0; i < 20; i++)
        last = member_read(&follower->w, 0);
    settle();
    assert_in_range(follower->reads_forwarded - before, 1, 2); /* the first may leave alone */
    assert_int_equal(last->state, CLIENT_DONE);
    assert_int_equal(last->error, 0);
    cluster_end();
}

static void a_follower_acknowledges_the_appends_of_one_sync_once(void **state)
{
    struct peer *first = begin();
    struct peer *follower = other(first, 0);
    follower->disk_stuck = true;
    put_many(first, 10);
    follower->acks_sent = 0;
    follower->disk_stuck = false;
    settle();
    assert_int_equal(follower->acks_sent, 1);
    assert_int_equal(mvcc_revision(follower->w.mvcc), mvcc_revision(first->w.mvcc));
    cluster_end();
}

static void a_crashed_leader_is_replaced_without_a_tick(void **state)
{
    struct peer *old = begin();
    grant(old);
    crash(old);
    assert_non_null(leader());
    assert_int_equal(term_of(leader()), term_of(old) + 1);
    assert_int_equal(ticks_left(leader()), TTL_S * 10 + 2 * ELECTION_TICKS);
    cluster_end();
}

/* The new leader's empty entry and the next ones are applied in one run. */
static void lease_entries_wait_for_the_promotion_of_the_table(void **state)
{
    struct peer *old = begin();
    grant(old);
    other(old, 0)->apply_stuck = other(old, 1)->apply_stuck = true;
    crash(old);
    struct peer *next = leader();
    assert_non_null(next);
    Etcdserverpb__LeaseRevokeRequest msg = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    msg.id = LEASE;
    req.lease_revoke = &msg;
    struct member_client *revoke = propose(next, &req);
    grant(next);
    other(old, 0)->apply_stuck = other(old, 1)->apply_stuck = false;
    settle();
    assert_int_equal(revoke->state, CLIENT_DONE);
    assert_int_equal(revoke->error, 0);
    assert_int_equal(ticks_left(next), TTL_S * 10);
    cluster_end();
}

static void after_silence_leases_gain_one_election_timeout(void **state)
{
    struct peer *old = begin();
    grant(old);
    old->frozen = true;
    ticks(ELECTION_TICKS - 1);
    assert_null(leader());
    assert_int_equal(ticks_left(elect()), TTL_S * 10 + ELECTION_TICKS);
    cluster_end();
}

static void a_new_leader_continues_from_the_last_checkpoint(void **state)
{
    cluster_init();
    for (size_t i = 0; i < CLUSTER_SIZE; i++)
        peers[i].w.checkpoint_interval_ns = 20 * MEMBER_TICK_NS;
    struct peer *old = cluster_start();
    grant(old);
    ticks(27);
    crash(old);
    assert_in_range(ticks_left(leader()) - 2 * ELECTION_TICKS, 20, 30);
    cluster_end();
}

static void one_followers_false_report_deposes_no_leader(void **state)
{
    struct peer *first = begin();
    uint64_t term = term_of(first);
    for (size_t i = 0; i < 2; i++) {
        node_raft_peer_gone(other(first, i)->w.raft, first->w.id);
        settle();
        ticks(3 * ELECTION_TICKS);
    }
    assert_ptr_equal(leader(), first);
    assert_int_equal(term_of(first), term);
    cluster_end();
}

static void a_proposal_lost_with_the_leader_fails_when_the_next_one_commits(void **state)
{
    struct peer *old = begin();
    old->frozen = true;
    struct member_client *c = member_put(&other(old, 0)->w, 0);
    settle();
    assert_int_equal(c->state, CLIENT_WAITS);
    crash(old);
    assert_int_equal(c->error, E_TIMEOUT_DUE_TO_LEADER_FAIL);
    cluster_end();
}

static void a_transfer_loses_no_forwarded_proposal(void **state)
{
    struct peer *old = begin();
    struct peer *target = other(old, 0);
    struct member_client *move = client_free(&old->w);
    move->maintenance = true;
    assert_int_equal(node_raft_move_leader(old->w.raft, target->w.id, &move->waiter), 0);
    struct member_client *put = member_put(&other(old, 1)->w, 0);
    member_raft_outputs(&other(old, 1)->w); /* it arrives during the transfer */
    settle();
    assert_ptr_equal(leader(), target);
    assert_int_equal(move->state, CLIENT_DONE);
    assert_int_equal(move->error, 0);
    assert_int_equal(put->state, CLIENT_DONE);
    assert_int_equal(put->error, 0);
    cluster_end();
}

static void a_transfer_needs_the_leader_a_voter_and_a_response(void **state)
{
    struct peer *first = begin();
    struct peer *target = other(first, 0);
    struct member_client *c = client_free(&first->w);
    assert_int_equal(node_raft_move_leader(target->w.raft, 1, &c->waiter), E_NOT_LEADER);
    assert_int_equal(node_raft_move_leader(first->w.raft, 9, &c->waiter), E_BAD_LEADER_TRANSFEREE);
    target->frozen = true;
    assert_int_equal(node_raft_move_leader(first->w.raft, target->w.id, &c->waiter), 0);
    ticks(71);
    assert_int_equal(c->error, E_LEADER_TRANSFER_TIMEOUT);
    cluster_end();
}

static void a_leader_hands_over_to_a_live_member_in_one_term(void **state)
{
    struct peer *old = begin();
    uint64_t term = term_of(old);
    other(old, 0)->frozen = true;
    ticks(1);
    node_raft_hand_over(old->w.raft);
    ticks(1);
    assert_true(atomic_load(&old->w.status.handed_over));
    assert_ptr_equal(leader(), other(old, 1));
    assert_int_equal(term_of(leader()), term + 1);
    cluster_end();
}

static void without_followers_the_handover_ends_at_once(void **state)
{
    struct peer *old = begin();
    old->cut = true;
    ticks(1);
    node_raft_hand_over(old->w.raft);
    settle();
    assert_true(atomic_load(&old->w.status.handed_over));
    cluster_end();
}

static void a_revocation_of_a_past_term_is_not_forwarded(void **state)
{
    struct peer *old = begin();
    uint64_t term = term_of(old);
    grant(old);
    node_raft_hand_over(old->w.raft);
    ticks(1);
    Etcdserverpb__LeaseRevokeRequest msg = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    msg.id = LEASE;
    req.lease_revoke = &msg;
    struct node_to_raft note = {
        .kind = NODE_PROPOSE, .data = member_pack(&old->w, &req, 1), .term = term};
    assert_int_equal(node_raft_note(old->w.raft, &note), 0);
    ticks(2);
    assert_true(lease_find(leader()->w.leases, LEASE, NULL));
    cluster_end();
}

static void a_paused_leader_revokes_nothing_when_it_wakes(void **state)
{
    struct peer *old = begin();
    int64_t ttl_s = 0;
    grant(old);
    old->frozen = true;
    struct peer *next = elect();
    for (int i = 0; i < 2 * TTL_S; i++) {
        assert_int_equal(lease_renew(next->w.leases, LEASE, next->w.now_ns, &ttl_s), 0);
        ticks(10);
    }
    old->frozen = false;
    ticks(20);
    assert_true(lease_find(next->w.leases, LEASE, NULL));
    assert_true(lease_find(old->w.leases, LEASE, NULL));
    cluster_end();
}

static void a_follower_sends_a_renewal_to_the_leader_until_its_time_is_over(void **state)
{
    struct peer *first = begin();
    struct node_apply *follower = other(first, 0)->w.apply;
    struct node_renewal renewal = {.id = LEASE};
    struct node_lease_question q = {.ask = NODE_LEASE_RENEW, .renewals = &renewal, .count = 1};
    int forwards = 0;
    node_apply_ask(follower, &q);
    settle();
    for (int tick = 0; tick < 100; tick++, ticks(1)) {
        if (node_apply_answered(follower) == NULL) continue;
        if (q.leader == 0) break;
        assert_int_equal(q.leader, first->w.id);
        node_apply_ask_again(follower, &q);
        forwards++;
    }
    assert_int_equal(q.error, E_TIMEOUT);
    assert_in_range(forwards, 18, 30); /* in 70 ticks, with pauses that grow to 3 or 4 */
    q.from_peer = true;
    node_apply_ask(follower, &q);
    settle();
    assert_ptr_equal(node_apply_answered(follower), &q);
    assert_int_equal(q.error, E_NOT_PRIMARY);
    cluster_end();
}

/* The renewal is the first thing that the member sees when it wakes. */
static void a_renewal_after_a_pause_has_its_whole_time(void **state)
{
    struct peer *first = begin();
    struct peer *follower = other(first, 0);
    struct node_renewal renewal = {.id = LEASE};
    struct node_lease_question q = {.ask = NODE_LEASE_RENEW, .renewals = &renewal, .count = 1};
    follower->frozen = true;
    ticks(100);
    node_apply_ask(follower->w.apply, &q);
    follower->frozen = false;
    ticks(1);
    assert_ptr_equal(node_apply_answered(follower->w.apply), &q);
    assert_int_equal(q.error, 0);
    assert_int_equal(q.leader, first->w.id);
    cluster_end();
}

/* Returns true if the member answers a renewal at once. Otherwise it keeps the question. */
static bool renews(struct peer *p)
{
    static struct node_renewal renewal;
    static struct node_lease_question q;
    renewal = (struct node_renewal){.id = LEASE};
    q = (struct node_lease_question){.ask = NODE_LEASE_RENEW, .renewals = &renewal, .count = 1};
    node_apply_ask(p->w.apply, &q);
    settle();
    return node_apply_answered(p->w.apply) == &q && renewal.ttl_s == TTL_S;
}

/* The next leader may be elected at once, after a transfer, and adds only one election timeout. */
static void a_cut_off_leader_renews_for_less_than_an_election_timeout(void **state)
{
    struct peer *old = begin();
    grant(old);
    assert_true(renews(old));
    old->cut = true;
    ticks(ELECTION_TICKS - 1);
    assert_true(renews(old));
    ticks(1);
    assert_true(atomic_load(&old->w.status.leader));
    assert_false(renews(old));
    cluster_end();
}

static void rounds_that_outlast_an_election_timeout_confirm_an_earlier_renewal(void **state)
{
    struct peer *first = begin();
    const struct node_lease_question *q = NULL;
    grant(first);
    first->apply_stuck = true; /* its requests for rounds wait */
    assert_false(renews(first));
    for (int round = 0; round < 3 && q == NULL; round++) {
        ticks(ELECTION_TICKS + 1);
        member_apply_outputs(&first->w);
        settle();
        q = node_apply_answered(first->w.apply);
    }
    assert_true(q != NULL && q->renewals[0].ttl_s == TTL_S);
    first->apply_stuck = false;
    cluster_end();
}

static void a_follower_of_its_term_confirms_the_leader_for_a_renewal(void **state)
{
    struct peer *first = begin();
    struct node_renewal renewal = {.id = LEASE};
    struct node_lease_question q = {.ask = NODE_LEASE_RENEW, .renewals = &renewal, .count = 1};
    grant(first);
    node_apply_ask(other(first, 0)->w.apply, &q);
    settle();
    assert_ptr_equal(node_apply_answered(other(first, 0)->w.apply), &q);
    first->cut = q.from_peer = true;
    node_apply_ask(first->w.apply, &q);
    settle();
    assert_ptr_equal(node_apply_answered(first->w.apply), &q);
    assert_int_equal(renewal.ttl_s, TTL_S);
    q.witness_term++;
    node_apply_ask(first->w.apply, &q);
    settle();
    assert_null(node_apply_answered(first->w.apply));
    cluster_end();
}

static void only_a_confirmed_leader_reports_that_a_lease_is_gone(void **state)
{
    struct peer *old = begin();
    struct node_renewal unknown[] = {{.id = LEASE + 1}, {.id = LEASE + 2}};
    struct node_lease_question q = {.ask = NODE_LEASE_RENEW, .renewals = unknown, .count = 2};
    grant(old);
    assert_true(renews(old));
    old->cut = true;
    node_apply_ask(old->w.apply, &q);
    ticks(1);
    assert_null(node_apply_answered(old->w.apply));
    old->cut = false;
    ticks(ELECTION_TICKS);
    assert_ptr_equal(node_apply_answered(old->w.apply), &q);
    assert_int_equal(q.error, 0);
    assert_int_equal(q.done, 2);
    cluster_end();
}

static void one_round_confirms_that_a_lease_is_gone(void **state)
{
    struct peer *first = begin();
    struct node_renewal unknown = {.id = LEASE};
    struct node_lease_question q = {.ask = NODE_LEASE_RENEW, .renewals = &unknown, .count = 1};
    first->apply_stuck = true; /* its requests for rounds wait */
    node_apply_ask(first->w.apply, &q);
    ticks(1);
    assert_null(node_apply_answered(first->w.apply));
    member_apply_outputs(&first->w);
    settle();
    member_apply_outputs(&first->w); /* a second round would only begin here */
    assert_ptr_equal(node_apply_answered(first->w.apply), &q);
    assert_int_equal(q.error, 0);
    first->apply_stuck = false;
    cluster_end();
}

/* The former leader may still answer a later renewal. */
static void a_renewal_keeps_the_extension_of_a_new_leader(void **state)
{
    struct peer *old = begin();
    grant(old);
    crash(old);
    assert_true(renews(leader()));
    assert_int_equal(ticks_left(leader()), TTL_S * 10 + 2 * ELECTION_TICKS);
    cluster_end();
}

/* raft puts one in the place of a change of members that it refuses. */
static void a_later_empty_entry_extends_no_lease(void **state)
{
    struct peer *first = begin();
    struct raft_entry empty = {.type = RAFT_ENTRY_NORMAL};
    const struct raft_message proposal = {.type = RAFT_MSG_PROP,
                                          .from = other(first, 0)->w.id,
                                          .to = first->w.id,
                                          .entries = &empty,
                                          .entry_count = 1};
    grant(first);
    ticks(10);
    uint64_t applied = atomic_load(&first->w.status.applied);
    assert_int_equal(node_raft_message(first->w.raft, &proposal), 0);
    settle();
    assert_int_equal(atomic_load(&first->w.status.applied), applied + 1);
    assert_int_equal(ticks_left(first), TTL_S * 10 - 10);
    cluster_end();
}

static uint32_t voters_at(const struct peer *p)
{
    return raft_conf(node_raft_core(p->w.raft))->voter_count;
}

/* Gives a leader that has committed the removal of other(1), which only other(0) has applied. */
static struct peer *begin_behind_a_follower(void)
{
    cluster_init();
    struct peer *first = cluster_start();
    first->apply_stuck = true;
    propose_removal(other(first, 0), other(first, 1));
    settle();
    assert_int_equal(voters_at(other(first, 0)), 2);
    assert_int_equal(voters_at(first), 3);
    return first;
}

static void a_change_waits_until_the_leader_has_applied_the_last_one(void **state)
{
    struct peer *first = begin_behind_a_follower();
    propose_removal(other(first, 0), other(first, 0));
    settle();
    put_many(other(first, 0), 2);
    first->apply_stuck = false;
    settle();
    assert_int_equal(voters_at(first), 1);
    cluster_end();
}

static void a_change_that_the_leader_checked_too_early_is_dropped(void **state)
{
    struct peer *first = begin_behind_a_follower();
    propose_removal(first, other(first, 0));
    settle();
    first->apply_stuck = false;
    settle();
    put_many(first, 1);
    assert_int_equal(voters_at(first), 2);
    cluster_end();
}

static void the_removal_of_the_last_voter_is_not_appended(void **state)
{
    struct peer *first = begin_behind_a_follower();
    first->apply_stuck = false;
    settle();
    propose_removal(first, other(first, 0));
    settle();
    propose_removal(first, first);
    settle();
    put_many(first, 1);
    assert_int_equal(voters_at(first), 1);
    cluster_end();
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_change_waits_until_the_leader_has_applied_the_last_one),
        cmocka_unit_test(a_change_that_the_leader_checked_too_early_is_dropped),
        cmocka_unit_test(the_removal_of_the_last_voter_is_not_appended),
        cmocka_unit_test(a_follower_forwards_its_proposals_in_one_message),
        cmocka_unit_test(a_follower_asks_once_for_the_reads_that_wait_together),
        cmocka_unit_test(a_follower_acknowledges_the_appends_of_one_sync_once),
        cmocka_unit_test(a_crashed_leader_is_replaced_without_a_tick),
        cmocka_unit_test(lease_entries_wait_for_the_promotion_of_the_table),
        cmocka_unit_test(after_silence_leases_gain_one_election_timeout),
        cmocka_unit_test(a_new_leader_continues_from_the_last_checkpoint),
        cmocka_unit_test(one_followers_false_report_deposes_no_leader),
        cmocka_unit_test(a_proposal_lost_with_the_leader_fails_when_the_next_one_commits),
        cmocka_unit_test(a_transfer_loses_no_forwarded_proposal),
        cmocka_unit_test(a_transfer_needs_the_leader_a_voter_and_a_response),
        cmocka_unit_test(a_leader_hands_over_to_a_live_member_in_one_term),
        cmocka_unit_test(without_followers_the_handover_ends_at_once),
        cmocka_unit_test(a_revocation_of_a_past_term_is_not_forwarded),
        cmocka_unit_test(a_cut_off_leader_renews_for_less_than_an_election_timeout),
        cmocka_unit_test(rounds_that_outlast_an_election_timeout_confirm_an_earlier_renewal),
        cmocka_unit_test(a_follower_of_its_term_confirms_the_leader_for_a_renewal),
        cmocka_unit_test(only_a_confirmed_leader_reports_that_a_lease_is_gone),
        cmocka_unit_test(one_round_confirms_that_a_lease_is_gone),
        cmocka_unit_test(a_renewal_keeps_the_extension_of_a_new_leader),
        cmocka_unit_test(a_later_empty_entry_extends_no_lease),
        cmocka_unit_test(a_paused_leader_revokes_nothing_when_it_wakes),
        cmocka_unit_test(a_follower_sends_a_renewal_to_the_leader_until_its_time_is_over),
        cmocka_unit_test(a_renewal_after_a_pause_has_its_whole_time),
    };
    return cmocka_run_group_tests_name("node leadership", tests, NULL, NULL);
}
