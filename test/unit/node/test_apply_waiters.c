/* When the apply half answers its waiters, and with what. */
#include "apply_half.h"

static void test_a_timeout_names_the_election_that_it_has_met(void **state)
{
    start();
    DO((await('a'), pass(1), await('b'), pass(2 * ELECTION - 1)), "");
    DO((NOTE(NODE_LEAD, .id = 2), await('c'), pass(1), NOTE(NODE_LEAD, .id = 0)), "");
    AFTER(TIMEOUT - 2 * ELECTION - 1, "a:E_TIMEOUT");
    DO(pass(1), "b:E_TIMEOUT_DUE_TO_LEADER_FAIL");
    AFTER(2 * ELECTION - 1, "c:E_TIMEOUT");
}

static void test_a_later_term_ends_the_wait_after_an_election_timeout_or_at_once(void **state)
{
    start();
    DO((await('a'), h.term++, await('b'), empty(1)), "");
    DO((pass(TICK), empty(1)), "");
    AFTER(ELECTION - TICK, "a:E_TIMEOUT_DUE_TO_LEADER_FAIL");
    DO((NOTE(NODE_LEAD, .id = 2, .early = true), h.term++, empty(1)),
       "b:E_TIMEOUT_DUE_TO_LEADER_FAIL");
}

static void await_with_proof(char name)
{
    NOTE(NODE_REGISTER, .waiter = waiter(name), .data = put_of_size(0, "k", LEASE_NONE));
}

static void refuse(void)
{
    const struct health_condition full = {.reasons = 1U << HEALTH_DISK_FULL, .refuses = true};
    health__condition_publish(&w.status.health, full);
}

static void test_a_write_is_repeated_once_in_each_term_while_it_is_wanted(void **state)
{
    static atomic_bool given_up = true;
    start();
    for (int i = 0; i < 20; i++)
        await_with_proof((char)('a' + i));
    NOTE(NODE_UNMARKED, .id = h.waiters[0].request_id);
    h.waiters[1].unwanted = &given_up;
    DO(empty(1), "");
    DO((h.term++, empty(1)), "repeat*18");
    w.now_ns += TIMEOUT - 1;
    ALONE((h.term++, empty(1), run_all()), "repeat*18");
    ALONE((w.now_ns++, h.term++, empty(1), run_all()), "");
    assert_null(h.waiters[2].entry);
    tick();
    forget();
    DO((await_with_proof('a'), refuse(), h.term++, empty(1)), "");
    DO((await_with_proof('b'), read_at('r', 99), pass(1)),
       "r:E_STEPPED_ASIDE a:E_TIMEOUT b:E_TIMEOUT");
}

static void test_reads_are_released_by_index_and_then_in_order(void **state)
{
    start();
    DO((read_at('a', 12), read_at('b', 11), read_at('c', 12), read_at('d', 10)), "d:ok");
    DO((read_at('e', 11)->moves = true, read_at('f', 13)->moves = true, pass(TICK)), "");
    DO(empty(1), "b:ok e:ok");
    health__isolation_publish(&w.status.health, (struct health_isolation){.isolated = true});
    DO(pass(1), "f:E_STEPPED_ASIDE");
    DO(empty(1), "a:ok c:ok");
}

static void test_a_change_of_members_is_answered_when_raft_has_noted_it(void **state)
{
    start();
    DO((await('a'), change(PB_REMOVE_NODE, 3), await('b'), change(PB_REMOVE_NODE, 1)), "switch=11");
    DO(switched(), "members peer switch=12 ack=11");
    DO(switched(), "members removed ack=12");
    DO((empty(1), NOTE(NODE_NOTED, 11)), "a:ok+");
    DO(NOTE(NODE_STOPPING), "commit=13 b:ok+");
    DO(committed(), "stopped");
}

static void test_a_write_beyond_the_quota_is_answered_after_its_alarm(void **state)
{
    h.opts.apply.quota_bytes = 100;
    start();
    DO((await('a'), put(0)), "raise=1");
    DO(accept_proposals(1), "alarms a:ok+");
}

static void test_a_waiter_that_finds_no_memory_is_answered_at_once(void **state)
{
    start();
    struct rcbuf *proof = put_of_size(0, "k", LEASE_NONE);
    w.heap.fail_at = w.heap.allocation_count + 1;
    ALONE(NOTE(NODE_REGISTER, .waiter = waiter('a'), .data = proof), "a:E_TIMEOUT");
}

/* Each row adds a learner with an entry that names no limit. */
static void test_the_peers_judge_a_learner_wherever_the_flag_could_mislead(void **state)
{
    enum { UNASKED = -1, UNKNOWN, ACCEPTED, REFUSED };
    static const struct {
        const char *members;
        size_t flag;
        uint64_t id;
        int verdict;
        bool added;
    } ROWS[] = {{"vv", 1, 7, UNASKED, true},  {"vv", 0, 7, UNKNOWN, false},
                {"vv", 0, 7, ACCEPTED, true}, {"vl", 2, 7, UNKNOWN, true},
                {"vl", 2, 7, REFUSED, false}, {"-v", 1, 7, REFUSED, false},
                {"-v", 0, 7, UNKNOWN, true},  {"-vl", 0, 1, UNASKED, true},
                {"vl", 1, 2, UNASKED, true},  {"-vl", 9, 7, UNKNOWN, true}};
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++, restart()) {
        h.members = ROWS[i].members;
        h.opts.apply.learners_max = ROWS[i].flag;
        start();
        change(PB_ADD_LEARNER_NODE, ROWS[i].id);
        if (ROWS[i].verdict != UNASKED) {
            DO(pass(TICK), "ask-learner");
            node_apply_learner(w.apply, (enum node_learner)ROWS[i].verdict);
        }
        if (ROWS[i].flag == 9) { /* a member that joins keeps asking */
            DO(0, "");
            assert_non_null(strstr(logged.text, "warn: waiting for another member"));
            AFTER(ELECTION, "ask-learner");
            node_apply_learner(w.apply, NODE_LEARNER_ACCEPTED);
        }
        DO(0, "switch=11");
        switched();
        run_all();
        const struct membership *members = apply_members(node_apply_core(w.apply));
        assert_int_equal(membership_find(members, ROWS[i].id) != NULL, ROWS[i].added);
    }
}

static void test_stopped_is_the_last_output_also_when_memory_is_short(void **state)
{
    for (size_t i = 0; i < 24; i++, restart()) {
        start();
        (void)(i % 2 ? await('a') : read_at('a', 99));
        DO((NOTE(NODE_STOPPING), crowded_for(i / 2, run_all)), "a:E_STOPPED stopped");
    }
}

static void test_a_run_tells_whether_more_can_be_done_now(void **state)
{
    h.budget = 1;
    start();
    hand(2, RAFT_ENTRY_NORMAL, put_of_size(0, "k", LEASE_NONE));
    while (run())
        assert_true(w.status.applied < 12);
    assert_int_equal(w.status.applied, 12);
    change(PB_REMOVE_NODE, 3);
    h.budget = 9;
    assert_false(run());
}

static void test_a_new_member_with_the_same_prefix_changes_the_request_ids(void **state)
{
    DO((start(), change(PB_ADD_NODE, 0x10001), work(), switched()),
       "switch=11 members peer ack=11");
    assert_int_equal(node_ids_next(&w.ids) >> IDS_LOW_BITS, 0);
}

static void test_no_learner_is_judged_twice_or_without_memory(void **state)
{
    h.members = "vl";
    h.opts.replay_index = 9;
    DO((start(), change(PB_ADD_LEARNER_NODE, 7)), "ack=10");
    change(PB_ADD_LEARNER_NODE, 7);
    w.heap.fail_at = w.heap.allocation_count + 1;
    ALONE(run(), "");
    DO(0, "ask-learner");
}

static void test_a_queue_reuses_its_front_before_it_grows(void **state)
{
    struct node__window at = {0};
    void *items = NULL;
    start();
    assert_int_equal(node__reserve(&w.heap.alloc, &items, &at, 16, 1), 0);
    memcpy(items, "abcdefghijklmnop", at.end = 16);
    node__drop_first(&at);
    assert_int_equal(node__reserve(&w.heap.alloc, &items, &at, 1, 1), 0);
    assert_true(at.head == 0 && at.end == 15 && at.cap == 16);
    assert_memory_equal(items, "bcdefghijklmnop", 15);
    alloc_free(&w.heap.alloc, items, at.cap);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_a_timeout_names_the_election_that_it_has_met),
        CASE(test_a_later_term_ends_the_wait_after_an_election_timeout_or_at_once),
        CASE(test_a_write_is_repeated_once_in_each_term_while_it_is_wanted),
        CASE(test_reads_are_released_by_index_and_then_in_order),
        CASE(test_a_change_of_members_is_answered_when_raft_has_noted_it),
        CASE(test_a_write_beyond_the_quota_is_answered_after_its_alarm),
        CASE(test_a_waiter_that_finds_no_memory_is_answered_at_once),
        CASE(test_the_peers_judge_a_learner_wherever_the_flag_could_mislead),
        CASE(test_stopped_is_the_last_output_also_when_memory_is_short),
        CASE(test_a_run_tells_whether_more_can_be_done_now),
        CASE(test_a_new_member_with_the_same_prefix_changes_the_request_ids),
        CASE(test_no_learner_is_judged_twice_or_without_memory),
        CASE(test_a_queue_reuses_its_front_before_it_grows),
    };
    return cmocka_run_group_tests_name("node: apply half, waiters", tests, NULL, NULL);
}
