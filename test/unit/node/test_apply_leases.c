/* How long the apply half trusts its leadership for leases, and when it revokes and lists them. */
#include "apply_half.h"

#include "health/lineage.h"
#include "node/node_pause.h"

#define SCAN (SECOND / 2)

static struct node_renewal renewals[1100];
static struct node_lease_question questions[8];

static struct node_lease_question *ask(struct node_lease_question q)
{
    static size_t next;
    struct node_lease_question *asked = &questions[next++ % 8];
    *asked = q;
    asked->left_s = asked->granted_s = asked->error = -7;
    buf_init(&asked->list, &w.heap.alloc, 1024);
    node_apply_ask(w.apply, asked);
    return asked;
}

static struct node_lease_question *renew_many(lease_id first, size_t count)
{
    for (size_t i = 0; i < count; i++)
        renewals[i] = (struct node_renewal){first + (lease_id)i, -7};
    return ask((struct node_lease_question){
        .ask = NODE_LEASE_RENEW, .renewals = renewals, .count = count});
}

static struct node_lease_question *renew(lease_id id)
{
    return renew_many(id, 1);
}

static struct node_lease_question *ask_left(lease_id id)
{
    return ask((struct node_lease_question){.ask = NODE_LEASE_LEFT, .id = id, .keys = true});
}

static void list(void)
{
    (void)ask((struct node_lease_question){.ask = NODE_LEASE_LIST});
}

static void confirm(void)
{
    NOTE(NODE_READ_OK, .confirm = true);
}

/* Starts as the leader of term 3, with the leases from 1 to `count`. */
static void lead_with(lease_id count, int64_t ttl_s)
{
    DO((start(), lead()), "");
    for (lease_id id = 1; id <= count; id++)
        assert_int_equal(lease_grant(w.leases, id, ttl_s, w.now_ns, &(int64_t){0}), 0);
}

/* --- questions -------------------------------------------------------------------------------- */

static void test_a_round_permits_renewals_for_an_election_timeout(void **state)
{
    lead_with(1, 60);
    ALONE((renew(1), crowded(run_all)), "");
    ALONE((w.now_ns++, tick(), tick()), "confirm");
    DO((pass(TICK), confirm()), "renewed=1x60s");
    DO((pass(ELECTION / 2 - TICK - 1), renew(1)), "renewed=1x60s");
    DO((pass(1), renew(1)), "confirm renewed=1x60s");
    DO((pass(ELECTION / 2 - 1), renew(1)), "renewed=1x60s");
    DO((pass(1), renew(1)), "");
    AFTER(TIMEOUT, "E_TIMEOUT");
    DO((confirm(), renew(1)), "confirm");
    DO((pass(ELECTION), confirm()), "confirm");
    DO((pass(ELECTION), confirm()), "confirm renewed=1x60s");
}

static void test_a_pause_of_three_ticks_needs_a_round_that_begins_after_it(void **state)
{
    w.status.reads_alone = true;
    lead_with(1, 60);
    DO((w.now_ns += 3 * TICK, renew(1), work(), tick()), "renewed=1x60s");
    DO((w.now_ns += 3 * TICK + 1, renew(1)), "confirm");
    AFTER(TIMEOUT, "E_NOT_PRIMARY");
    DO((renew(1), work(), confirm()), "renewed=1x60s");
    DO((w.now_ns += 3 * TICK + 1, tick()), "confirm");
    DO((w.now_ns += 3 * TICK, confirm(), renew(1), work(), tick()), "renewed=1x60s");
    w.status.reads_alone = false;
    DO((pass(2 * TICK), renew(1)), "confirm renewed=1x60s");
    DO((w.now_ns += 3 * TICK + 1, tick(), confirm(), renew(1)), "confirm");
    DO((NOTE(NODE_LOST), ask_left(1)->from_peer = true), "E_NOT_PRIMARY");
    ALONE((NOTE(NODE_LEAD, .id = 2), run()), "ask=2");
}

static void test_only_a_voter_of_the_same_term_among_three_is_a_witness(void **state)
{
    static const struct {
        const char *members;
        raft_id witness;
        raft_term its_term, own_term;
    } ROWS[] = {{"vvvl", 2, 3, 3}, {"vvvl", 4, 3, 3}, {"vvv", 1, 3, 3}, {"vvv", 4, 3, 3},
                {"vvvv", 2, 3, 3}, {"-vv", 2, 3, 3},  {"vvv", 2, 2, 3}, {"vvv", 2, 3, 4}};
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++, restart()) {
        h.members = ROWS[i].members;
        lead_with(1, 60);
        w.status.term = ROWS[i].own_term;
        renewals[0].id = 1;
        DO(ask((struct node_lease_question){.from_peer = true,
                                            .witness = ROWS[i].witness,
                                            .witness_term = ROWS[i].its_term,
                                            .renewals = renewals,
                                            .count = 1}),
           i == 0 ? "renewed=1x60s" : "confirm");
    }
}

static void test_a_follower_names_the_leader_and_pauses_before_it_names_it_again(void **state)
{
    w.status.term = 2;
    DO((start(), renew(1)), "");
    DO(pass(TIMEOUT - 1), "");
    ALONE((w.now_ns++, tick(), run()), "E_NO_LEADER");
    DO(ask_left(1)->from_peer = true, "E_NOT_PRIMARY");
    DO((NOTE(NODE_LEAD, .id = 1), renew(1)), "");
    AFTER(TIMEOUT, "E_TIMEOUT");
    struct node_lease_question *q = renew(1);
    DO(NOTE(NODE_LEAD, .id = 2), "ask=2");
    assert_true(q->witness == 1 && q->witness_term == 2);
    for (int64_t bound_ns = 50 * MS; bound_ns <= 400 * MS; bound_ns *= 2) {
        DO(node_apply_ask_again(w.apply, q), "");
        assert_in_range(q->place.forward_ns - w.now_ns, bound_ns / 2, bound_ns);
        AFTER(q->place.forward_ns - w.now_ns, "ask=2");
    }
    DO(node_apply_ask_again(w.apply, q), "");
    DO(NOTE(NODE_LEAD, .id = 3), "ask=3");
    DO((pass(TIMEOUT), node_apply_ask_again(w.apply, q)), "E_TIMEOUT");
    DO((NOTE(NODE_LEAD, .id = 0), renew(1)), "");
    ALONE((NOTE(NODE_STOPPING), run()), "stopped E_STOPPED");
}

static void test_a_lease_is_gone_only_after_a_later_round_and_all_that_was_committed(void **state)
{
    lead_with(0, 0);
    DO(ask_left(1), "confirm");
    DO((pass(1), confirm()), "confirm");
    w.status.commit++;
    DO(confirm(), "");
    w.status.commit++;
    AFTER(SECOND - 1, "E_TIMEOUT_WAIT_APPLIED_INDEX");
    w.status.reads_alone = true;
    DO((ask_left(1), renew(1)), "");
    DO((empty(2), w.status.commit++), "left=-1/0s,0B renewed=1x0s");
    w.status.reads_alone = false;
    DO(ask_left(1), "confirm");
    AFTER(TIMEOUT, "E_TIMEOUT");
}

static int inspect_thrice(struct node_lease_question *q, const struct node_lease_tables *tables)
{
    return ++q->left_s < 3 ? 1 : (int)q->id;
}

static void test_a_run_answers_1024_renewals_or_four_other_questions(void **state)
{
    w.status.reads_alone = true;
    lead_with(1, 60);
    ALONE((renew_many(1, 1025), run()), "renewed=1024x0s");
    ALONE((renew_many(1, 1023), renew_many(1, 2), run()), "renewed=1023x0s renewed=1x60s");
    for (int i = 0; i < 5; i++)
        (void)ask_left(1);
    ALONE(assert_true(run()), "left=60/60s,0B*4");
    ALONE(assert_false(run()), "left=60/60s,0B");
    DO(ask((struct node_lease_question){.ask = NODE_LEASE_INSPECT, .inspect = inspect_thrice}),
       "left=3/0s,0B");
    DO(ask((struct node_lease_question){
           .ask = NODE_LEASE_INSPECT, .inspect = inspect_thrice, .id = E_IO}),
       "E_IO");
}

/* --- listings --------------------------------------------------------------------------------- */

/* Leaves a listing of the five keys of lease 1 after its first two. */
static void begin_listing(void)
{
    w.status.reads_alone = true;
    lead_with(1, 60);
    for (char key[] = "a"; key[0] <= 'e'; key[0]++)
        submit(put_of_size(0, key, 1));
    DO(0, "");
    h.budget = 2;
    const struct node_lease_question *q = ask_left(1);
    ALONE(assert_true(run()), "");
    assert_int_equal(q->list.len, 2 * 3);
}

static void test_a_listing_continues_unless_the_leadership_or_the_table_is_lost(void **state)
{
    begin_listing();
    assert_int_equal(node_apply_pauses(w.apply), 1U << NODE_PAUSE_LEASE_KEYS);
    w.status.reads_alone = false;
    DO(list(), "left=60/60s,15B left=0/0s,16B");
    restart();
    begin_listing();
    DO((NOTE(NODE_LOST), work(), lead()), "left=61/60s,15B");
    restart();
    start();
    for (lease_id id = 1; id <= 3; id++)
        assert_int_equal(lease_grant(w.leases, id, 60, w.now_ns, &(int64_t){0}), 0);
    DO(NOTE(NODE_INSTALL, h.last = 20), "install");
    h.budget = 2;
    ALONE((list(), run()), "");
    struct node_lease_question *q =
        ask((struct node_lease_question){.ask = NODE_LEASE_INSPECT, .inspect = inspect_thrice});
    q->place.cursor = 5;
    installed();
    assert_int_equal(q->place.cursor, 0);
    assert_int_equal(lease_grant(w.leases, 1, 60, w.now_ns, &(int64_t){0}), 0);
    DO(0, "members alarms left=0/0s,16B left=3/0s,0B");
}

static void test_a_list_that_is_too_long_is_an_error(void **state)
{
    char key[1100] = "";
    w.status.reads_alone = true;
    lead_with(65, 60);
    DO((submit(put_of_size(0, memset(key, 'k', sizeof key - 1), 1)), ask_left(1), list()),
       "E_TOOBIG*2");
}

/* A listing of 240 items counts as 256 steps. */
static void test_entries_get_as_many_steps_as_the_listings_have_had(void **state)
{
    w.status.reads_alone = true;
    lead_with(1, 60);
    for (int i = 0; i < 240; i++)
        assert_int_equal(lease_attach(w.leases, 1, bytes_of(&(uint8_t){(uint8_t)i}, 1)), 0);
    h.budget = 250;
    hand(600, RAFT_ENTRY_NORMAL, put_of_size(0, "kk", LEASE_NONE));
    w.status.commit = w.status.applied; /* so that the questions wait for no entry */
    for (int i = 0; i < 8; i++)
        (void)ask_left(1);
    ALONE(run(), "left=60/60s,720B*4");
    ALONE(run(), "left=60/60s,720B");
    assert_int_equal(w.apply->listings.debt, 5 * 256 - 250);
    ALONE((list(), run()), "left=60/60s,720B");
    h.budget = 5000;
    DO(0, "left=60/60s,720B*2 left=0/0s,16B");
    ALONE((list(), run()), "left=0/0s,16B");
    assert_int_equal(w.apply->listings.debt, 16 + 1);
}

/* --- revocations and checkpoints -------------------------------------------------------------- */

static void test_sixteen_revocations_are_in_flight_until_they_are_applied_or_overdue(void **state)
{
    lead_with(40, 1);
    DO((tick(), pass(SECOND - TICK)), "");
    AFTER(TICK, "revoke@3*16");
    lease_remove(w.leases, w.apply->revokes.ids[16]);
    DO((pass(1), empty(1), accept_proposals(1)), "revoke@3");
    DO(accept_proposals(1), "revoke@3");
    assert_int_equal(node_apply_leases_expired(w.apply), 2);
    DO(pass(TIMEOUT - 2), "");
    ALONE((w.now_ns++, tick()), "");
    assert_int_equal(w.apply->revokes.flying, 2);
    for (size_t i = 0; i < 2; i++)
        assert_int_equal(w.apply->revokes.flight[i].due_ns, w.now_ns + 1);
    DO(pass(SCAN), "revoke@3*16");
    DO((NOTE(NODE_LOST), lose_proposals(), lead()), "");
    assert_int_equal(w.apply->revokes.flying, 0);
    DO(pass(2 * SECOND + SCAN), "revoke@4*16");
    DO((w.now_ns += 4 * TICK, tick(), accept_proposals(1)), "confirm");
    ALONE(NOTE(NODE_STOPPING), "");
    assert_false(lease_is_primary(w.leases));
}

static void test_each_prompt_revocation_makes_room_for_another(void **state)
{
    w.status.health.quick_voters = true;
    h.opts.expired_per_scan = 20;
    lead_with(900, 1);
    DO((tick(), pass(SECOND)), "revoke@3*16");
    DO((pass(TICK), accept_proposals(2)), "revoke@3*4");
    DO(accept_proposals(1), "revoke@3*2");
    DO((pass(1), accept_proposals(4)), "revoke@3");
    DO(accept_proposals(16), "revoke@3*23");
    for (int round = 0; round < 5; round++)
        (void)(accept_proposals(h.proposal_count), run_all(), take());
    assert_int_equal(h.proposal_count, 256);
    forget();
    DO(pass(SCAN), "");
    assert_int_equal(w.apply->revokes.extra, NODE__REVOKES_EXTRA_MAX);
    DO(pass(TIMEOUT), "revoke@3*16");
}

static void test_only_a_full_scan_at_the_quick_pace_is_followed_by_another_at_once(void **state)
{
    for (int row = 0; row < 3; row++, restart()) {
        w.status.health.quick_voters = row > 0;
        h.opts.expired_per_scan = row < 2 ? 1 : 2;
        lead_with(1, 1);
        assert_int_equal(lease_grant(w.leases, 2, 1, w.now_ns + 1, &(int64_t){0}), 0);
        DO((tick(), pass(SECOND)), "revoke@3");
        DO((pass(1), accept_proposals(1)), row == 1 ? "revoke@3" : "");
    }
}

static void test_a_renewal_that_waits_for_a_round_saves_each_of_its_leases(void **state)
{
    lead_with(3, 1);
    DO((tick(), renew_many(1, 2)), "confirm");
    renewals[2].id = 3;
    AFTER(SECOND, "revoke@3");
    DO(confirm(), "confirm");
    DO((pass(1), confirm()), "renewed=2x1s");
}

static void test_the_leader_revokes_as_root(void **state)
{
    char root[] = "root";
    lead_with(1, 1);
    submit(PACK(.auth_user_add =
                    NEW(Etcdserverpb__AuthUserAddRequest, etcdserverpb__auth_user_add_request, root,
                        root, NEW(Authpb__UserAddOptions, authpb__user_add_options, true), root)));
    submit(
        PACK(.auth_user_grant_role = NEW(Etcdserverpb__AuthUserGrantRoleRequest,
                                         etcdserverpb__auth_user_grant_role_request, root, root)));
    submit(PACK(.auth_enable =
                    &(Etcdserverpb__AuthEnableRequest)ETCDSERVERPB__AUTH_ENABLE_REQUEST__INIT));
    DO((tick(), pass(SECOND)), "revoke@3root");
}

static void test_a_proposal_that_finds_no_memory_is_not_waited_for(void **state)
{
    for (size_t nth = 1; nth < 12; nth++, restart()) {
        w.checkpoint_interval_ns = SECOND;
        lead_with(2, 1);
        assert_int_equal(lease_grant(w.leases, 3, 60, w.now_ns, &(int64_t){0}), 0);
        DO((tick(), pass(SECOND - 1)), "");
        w.heap.fail_at = w.heap.allocation_count + nth;
        w.now_ns++;
        tick();
        take();
        assert_int_equal(h.proposal_count, 3 - w.heap.failure_count);
        assert_int_equal(h.proposal_count, w.apply->revokes.flying + (w.apply->checkpoint_id != 0));
    }
}

static void test_a_lost_checkpoint_is_replaced_and_renewals_wait_for_it(void **state)
{
    w.status.reads_alone = true;
    w.checkpoint_interval_ns = 10 * SECOND;
    lead_with(2, 60);
    DO(tick(), "");
    AFTER(10 * SECOND, "checkpoints=2x50s@3");
    DO(renew(1), "");
    AFTER(ELECTION, "checkpoints=1x0s@3");
    DO(accept_proposals(1), "");
    DO(accept_proposals(1), "checkpoints=1x0s@3");
    DO(pass(2 * ELECTION), "");
    DO(accept_proposals(1), "renewed=1x60s");
    DO(renew_many(1, 3), "checkpoints=1x0s@3 renewed=1x60s");
    assert_true(lease_checkpoint(w.leases, 1, 1, w.now_ns));
    (void)renew_many(0, 4);
    renewals[0].id = 2;
    renewals[2].id = 9;
    renewals[3].id = 2;
    DO((crowded(run_all), pass(1)), "checkpoints=3x0s@3");
    AFTER(TIMEOUT - 1, "E_TIMEOUT");
}

static void test_a_scan_makes_eight_entries_of_1000_checkpoints(void **state)
{
    w.status.reads_alone = true;
    w.checkpoint_interval_ns = SECOND;
    lead_with(8001, 60);
    DO((tick(), pass(SECOND)), "checkpoints=1000x59s@3*8");
    AFTER(SCAN, "checkpoints=1x59s@3");
    DO((accept_proposals(9), work(), renew_many(1, 1001)), "checkpoints=1000x0s@3");
    DO((NOTE(NODE_LOST), NOTE(NODE_LEAD, .id = 2)), "ask=2");
}

static void test_leases_run_from_the_first_entry_of_the_own_term(void **state)
{
    struct lease_info info;
    w.status.reads_alone = true;
    h.opts.replay_index = 9;
    start();
    assert_int_equal(lease_grant(w.leases, 1, 60, w.now_ns, &(int64_t){0}), 0);
    DO((NOTE(NODE_LEADER, .term = 2), NOTE(NODE_LEAD, .id = 1, .early = true), empty(1), put(0)),
       "");
    DO((NOTE(NODE_LEADER, .term = 3), empty(1), renew(1)), "");
    DO((h.term++, empty(1)), "renewed=1x60s");
    assert_true(lease_find(w.leases, 1, &info));
    assert_int_equal(info.expiry_ns, w.now_ns + 60 * SECOND + 2 * ELECTION);
}

static void test_a_store_with_only_a_lease_counts_as_written(void **state)
{
    for (lease_id count = 0; count <= 1; count++, restart()) {
        lead_with(count, 60);
        DO(empty(1), "");
        const struct health_holding holding = health_holding(&w.status.health.lineage.holding);
        assert_true(holding.revision == 1 && holding.written == (count == 1));
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_a_round_permits_renewals_for_an_election_timeout),
        CASE(test_a_pause_of_three_ticks_needs_a_round_that_begins_after_it),
        CASE(test_only_a_voter_of_the_same_term_among_three_is_a_witness),
        CASE(test_a_follower_names_the_leader_and_pauses_before_it_names_it_again),
        CASE(test_a_lease_is_gone_only_after_a_later_round_and_all_that_was_committed),
        CASE(test_a_run_answers_1024_renewals_or_four_other_questions),
        CASE(test_a_listing_continues_unless_the_leadership_or_the_table_is_lost),
        CASE(test_a_list_that_is_too_long_is_an_error),
        CASE(test_entries_get_as_many_steps_as_the_listings_have_had),
        CASE(test_sixteen_revocations_are_in_flight_until_they_are_applied_or_overdue),
        CASE(test_each_prompt_revocation_makes_room_for_another),
        CASE(test_only_a_full_scan_at_the_quick_pace_is_followed_by_another_at_once),
        CASE(test_a_renewal_that_waits_for_a_round_saves_each_of_its_leases),
        CASE(test_the_leader_revokes_as_root),
        CASE(test_a_proposal_that_finds_no_memory_is_not_waited_for),
        CASE(test_a_lost_checkpoint_is_replaced_and_renewals_wait_for_it),
        CASE(test_a_scan_makes_eight_entries_of_1000_checkpoints),
        CASE(test_leases_run_from_the_first_entry_of_the_own_term),
        CASE(test_a_store_with_only_a_lease_counts_as_written),
    };
    return cmocka_run_group_tests_name("node: apply half, leases", tests, NULL, NULL);
}
