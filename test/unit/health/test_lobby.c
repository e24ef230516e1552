/* Which case an empty or damaged member is in, by the answers of its two peers. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
/* cmocka needs those first. */
#include <cmocka.h>

#include "health/lobby.h"

enum { OWN_ID = 3, NEW_ID = 13, CLUSTER_ID = 7, LEADER_ID = 1 };

#define SECOND_NS INT64_C(1000000000)

static const struct health_rejoin_answer SILENT = {.verdict = HEALTH_REJOIN_SILENT};
static const struct health_rejoin_answer EMPTY = {.verdict = HEALTH_REJOIN_EMPTY};
static const struct health_rejoin_answer LOST = {.verdict = HEALTH_REJOIN_LOST};

static struct health_lobby lobby;
static int64_t now_ns;

static void enter(uint64_t member_id, bool has_data)
{
    const struct health_lobby_opts opts = {2, member_id, CLUSTER_ID, has_data, false};
    health_lobby_init(&lobby, &opts, &(struct health_rejoin_question){.lost = false});
}

static int enter_empty(void **state)
{
    enter(OWN_ID, false);
    return 0;
}

/* The answer of a founder that has not yet seen an election. */
static struct health_rejoin_answer founder(void)
{
    return (struct health_rejoin_answer){.verdict = HEALTH_REJOIN_FOLLOWS,
                                         .listed = {OWN_ID, true},
                                         .named = true,
                                         .cluster_id = CLUSTER_ID,
                                         .term = 1};
}

static struct health_rejoin_answer running(enum health_rejoin_verdict verdict, uint64_t id,
                                           bool ran)
{
    struct health_rejoin_answer a = founder();
    a.verdict = verdict;
    a.listed.id = id;
    a.ran = ran;
    a.cluster_ran = true;
    a.lead = LEADER_ID;
    a.term = 2;
    return a;
}

static struct health_lobby_step hear(struct health_rejoin_answer a, struct health_rejoin_answer b)
{
    health_lobby_hear(&lobby, 0, &a);
    health_lobby_hear(&lobby, 1, &b);
    now_ns += SECOND_NS;
    return health_lobby_decide(&lobby, now_ns);
}

static void founding_needs_every_answer_in_one_round(void **state)
{
    assert_int_equal(hear(EMPTY, SILENT).reason, HEALTH_REJOIN_SILENT);
    assert_int_equal(hear(SILENT, EMPTY).action, HEALTH_LOBBY_WAIT);
    assert_int_equal(hear(EMPTY, LOST).action, HEALTH_LOBBY_WAIT);
    assert_int_equal(hear(EMPTY, EMPTY).action, HEALTH_LOBBY_FOUND);
    assert_int_equal(hear(founder(), EMPTY).action, HEALTH_LOBBY_FOUND);
}

static void nobody_founds_with_old_data_or_the_state_existing(void **state)
{
    enter(OWN_ID, true);
    assert_int_equal(hear(EMPTY, EMPTY).action, HEALTH_LOBBY_WAIT);
    assert_int_equal(health_lobby_answer(&lobby, 0, &lobby.question).verdict, HEALTH_REJOIN_LOST);
    enter(0, false);
    assert_int_equal(hear(EMPTY, EMPTY).action, HEALTH_LOBBY_WAIT);
    assert_int_equal(hear(founder(), EMPTY).action, HEALTH_LOBBY_JOIN);
}

static void other_flags_explain_only_a_founding_that_waits(void **state)
{
    const struct health_rejoin_answer other = {.verdict = HEALTH_REJOIN_OTHER_FLAGS};
    assert_int_equal(hear(other, founder()).reason, HEALTH_REJOIN_OTHER_FLAGS);
    enter(OWN_ID, true);
    assert_int_equal(hear(other, founder()).reason, HEALTH_REJOIN_FOLLOWS);
    assert_int_equal(hear(other, other).reason, HEALTH_REJOIN_EMPTY);
}

static void a_survivor_is_not_forgotten(void **state)
{
    assert_int_equal(hear(running(HEALTH_REJOIN_FOLLOWS, OWN_ID, true), EMPTY).action,
                     HEALTH_LOBBY_WAIT);
    assert_int_equal(hear(EMPTY, EMPTY).action, HEALTH_LOBBY_WAIT);
}

static void only_the_process_that_saw_the_founding_keeps_its_id(void **state)
{
    const struct health_rejoin_answer leader = running(HEALTH_REJOIN_ALIVE, OWN_ID, false);
    const struct health_rejoin_answer follower = running(HEALTH_REJOIN_FOLLOWS, OWN_ID, false);
    const struct health_rejoin_question empty = {.lost = false};
    for (size_t peer = 0; peer < 2; peer++)
        assert_int_equal(health_lobby_answer(&lobby, peer, &empty).verdict, HEALTH_REJOIN_EMPTY);
    assert_int_equal(hear(leader, follower).action, HEALTH_LOBBY_FOUND);
    enter(OWN_ID, false);
    assert_int_equal(hear(leader, follower).action, HEALTH_LOBBY_WAIT);
}

static void the_leader_of_the_highest_term_decides(void **state)
{
    struct health_rejoin_answer newer = running(HEALTH_REJOIN_TICKET, OWN_ID, true);
    newer.term++;
    const struct health_lobby_step step = hear(running(HEALTH_REJOIN_UNLISTED, 0, false), newer);
    assert_true(step.action == HEALTH_LOBBY_TICKET && step.member.id == OWN_ID &&
                step.member.voter);
    assert_int_equal(hear(running(HEALTH_REJOIN_UNLISTED, 0, false), SILENT).action,
                     HEALTH_LOBBY_STOP);
    assert_int_equal(hear(running(HEALTH_REJOIN_FOREIGN, 0, false), SILENT).action,
                     HEALTH_LOBBY_STOP);
}

static void the_leader_of_a_cluster_apart_does_not_decide(void **state)
{
    const struct health_rejoin_answer own = running(HEALTH_REJOIN_JOIN, NEW_ID, false);
    struct health_rejoin_answer apart = running(HEALTH_REJOIN_UNLISTED, 0, false);
    apart.lead++;
    apart.term++;
    assert_int_equal(hear(own, apart).action, HEALTH_LOBBY_JOIN);
    assert_int_equal(hear(apart, own).action, HEALTH_LOBBY_JOIN);
}

static void a_leader_outside_the_list_is_asked(void **state)
{
    const struct health_rejoin_answer follower = running(HEALTH_REJOIN_FOLLOWS, OWN_ID, true);
    health_lobby_hear(&lobby, 0, &follower);
    assert_int_equal(health_lobby_leader_to_ask(&lobby), LEADER_ID);
    health_lobby_hear(&lobby, 2, &(struct health_rejoin_answer){.verdict = HEALTH_REJOIN_PLAIN});
    assert_int_equal(hear(follower, follower).reason, HEALTH_REJOIN_PLAIN);
}

static void any_member_can_veto_an_id_that_has_run(void **state)
{
    const struct health_rejoin_answer leader = running(HEALTH_REJOIN_JOIN, NEW_ID, false);
    assert_int_equal(hear(leader, running(HEALTH_REJOIN_FOLLOWS, OWN_ID, true)).action,
                     HEALTH_LOBBY_JOIN);
    assert_int_equal(hear(leader, running(HEALTH_REJOIN_FOLLOWS, NEW_ID, true)).action,
                     HEALTH_LOBBY_WAIT);
    assert_int_equal(hear(leader, SILENT).action, HEALTH_LOBBY_WAIT);
    assert_int_equal(lobby.question.ran_id, NEW_ID);
}

static void an_added_member_joins_without_a_leader(void **state)
{
    struct health_rejoin_answer added = running(HEALTH_REJOIN_FOLLOWS, NEW_ID, false);
    added.lead = 0;
    assert_int_equal(hear(added, SILENT).action, HEALTH_LOBBY_WAIT);
    added.named = false;
    const struct health_lobby_step step = hear(SILENT, added);
    assert_true(step.action == HEALTH_LOBBY_JOIN && step.member.id == NEW_ID && step.peer == 1);
}

static void the_only_voter_confirms_an_addition_to_a_long_list(void **state)
{
    struct health_rejoin_answer added = {
        .verdict = HEALTH_REJOIN_FOLLOWS, .listed = {NEW_ID, true}, .other_voters = 4};
    lobby.opts.peer_count = 4;
    assert_int_equal(hear(added, LOST).action, HEALTH_LOBBY_WAIT);
    added.other_voters = 1;
    assert_int_equal(hear(added, LOST).action, HEALTH_LOBBY_JOIN);
}

static void a_restored_member_is_joined_if_all_answer_and_none_has_voted(void **state)
{
    const struct health_rejoin_answer joiner = {.verdict = HEALTH_REJOIN_FOLLOWS};
    struct health_rejoin_answer restored = founder();
    restored.restored = restored.cluster_ran = true;
    assert_int_equal(hear(EMPTY, SILENT).action, HEALTH_LOBBY_WAIT);
    assert_int_equal(hear(restored, SILENT).reason, HEALTH_REJOIN_SILENT);
    assert_int_equal(hear(restored, running(HEALTH_REJOIN_FOLLOWS, OWN_ID, false)).action,
                     HEALTH_LOBBY_WAIT);
    assert_int_equal(hear(restored, LOST).action, HEALTH_LOBBY_JOIN);
    assert_int_equal(hear(restored, joiner).action, HEALTH_LOBBY_JOIN);
    enter(OWN_ID, true);
    assert_int_equal(hear(restored, EMPTY).action, HEALTH_LOBBY_WAIT);
}

static void a_removed_id_returns_only_in_place_of_its_successor(void **state)
{
    struct health_rejoin_answer added = running(HEALTH_REJOIN_JOIN, NEW_ID, false);
    added.named = false;
    enter(OWN_ID, true);
    lobby.opts.removed = true;
    lobby.question.ran_id = OWN_ID;
    assert_int_equal(hear(running(HEALTH_REJOIN_FOLLOWS, OWN_ID, true), SILENT).action,
                     HEALTH_LOBBY_STOP);
    assert_int_equal(hear(added, SILENT).action, HEALTH_LOBBY_STOP);
    assert_int_equal(hear(running(HEALTH_REJOIN_TICKET, NEW_ID, true), SILENT).action,
                     HEALTH_LOBBY_TICKET);
    assert_int_equal(hear(SILENT, SILENT).action, HEALTH_LOBBY_WAIT);
}

static void a_reason_is_logged_when_it_changes_and_twice_a_minute(void **state)
{
    int lines = 0;
    for (int second = 0; second < 60; second++)
        lines += hear(SILENT, SILENT).is_news;
    assert_int_equal(lines, 2);
    for (enum health_rejoin_verdict v = 0; v < HEALTH_REJOIN_VERDICTS; v++)
        assert_non_null(health_lobby_reason(v)->advice);
}

#define CASE(name) cmocka_unit_test_setup(name, enter_empty)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(founding_needs_every_answer_in_one_round),
        CASE(nobody_founds_with_old_data_or_the_state_existing),
        CASE(a_survivor_is_not_forgotten),
        CASE(only_the_process_that_saw_the_founding_keeps_its_id),
        CASE(the_leader_of_the_highest_term_decides),
        CASE(the_leader_of_a_cluster_apart_does_not_decide),
        CASE(a_leader_outside_the_list_is_asked),
        CASE(other_flags_explain_only_a_founding_that_waits),
        CASE(any_member_can_veto_an_id_that_has_run),
        CASE(an_added_member_joins_without_a_leader),
        CASE(the_only_voter_confirms_an_addition_to_a_long_list),
        CASE(a_restored_member_is_joined_if_all_answer_and_none_has_voted),
        CASE(a_removed_id_returns_only_in_place_of_its_successor),
        CASE(a_reason_is_logged_when_it_changes_and_twice_a_minute)};
    return cmocka_run_group_tests(tests, NULL, NULL);
}
