/* The last value that raft takes and the first that it refuses: in messages, restored logs and
 * configurations, and on its clock. */
#include "base/limits.h"
#include "raft/raft_infer_int.h"
#include "raft/raft_int.h"
#include "scene.h"

#define COUNT(array) (sizeof(array) / sizeof *(array))
#define ENTRIES(...)                                                                               \
    .entries = (struct raft_entry[]){__VA_ARGS__},                                                 \
    .entry_count = COUNT(((struct raft_entry[]){__VA_ARGS__}))
#define FROM_2(kind) RAFT_MSG_##kind, .to = 1, .from = 2
#define SNAPSHOT(...)                                                                              \
    FROM_2(SNAP), .term = 2, .snapshot = (&(struct raft_snapshot){.meta = {__VA_ARGS__}})

static const struct raft_opts PLAIN;

/* Starts member 1 anew. It has the scenes' timers. */
static int restart(const struct raft_restored *in)
{
    const struct raft_opts opts = {.id = 1,
                                   .election_tick = 3,
                                   .heartbeat_tick = 2,
                                   .inflight_count_max = 1,
                                   .alloc = &heap.alloc,
                                   .log = &said.face};
    raft_free(r);
    r = NULL;
    log_lines_init(&said);
    return raft_new(&opts, in, &r, &em);
}

static void test_a_message_is_refused_from_the_first_value_that_no_member_sends(void **state)
{
    enum { FULL = RAFT_MEMBERS_MAX };
    struct rcbuf context = {0};
    const raft_index end_index = RAFT_INDEX_MAX;
    const struct {
        int rc;
        struct raft_message m;
    } cases[] = {
        {0,
         {RAFT_MSG_HEARTBEAT, .to = 0, .from = 2, .term = RAFT_TERM_MAX,
          .context_len = RAFT_CONTEXT_BYTES_MAX}},
        {E_INVAL, {FROM_2(HEARTBEAT), .term = RAFT_TERM_MAX + 1}},
        {E_INVAL, {FROM_2(HEARTBEAT), .term = 2, .context_len = RAFT_CONTEXT_BYTES_MAX + 1}},
        {E_INVAL, {RAFT_MSG_HEARTBEAT, .to = 3, .from = 2, .term = 2}},
        {E_INVAL, {RAFT_MSG_HEARTBEAT, .to = 1, .from = RAFT_ID_APPEND_THREAD, .term = 2}},
        {E_INVAL, {RAFT_MSG_HEARTBEAT, .to = 1, .from = RAFT_ID_APPLY_THREAD, .term = 2}},
        {E_INVAL, {FROM_2(STORAGE_APPEND), .term = 2}},
        {E_INVAL, {FROM_2(STORAGE_APPLY_RESP), .term = 2}},
        {E_INVAL, {FROM_2(COUNT), .term = 2}},
        {0, {RAFT_MSG_HEARTBEAT, .to = 1, .from = 9, .term = 2}},
        {E_NOTFOUND, {RAFT_MSG_VOTE_RESP, .to = 1, .from = 9, .term = 2}},
        {E_NOTFOUND, {RAFT_MSG_PRE_VOTE_RESP, .to = 1, .from = 9, .term = 2}},
        {E_NOTFOUND, {RAFT_MSG_HEARTBEAT_RESP, .to = 1, .from = 9, .term = 2}},
        {E_NOTFOUND,
         {RAFT_MSG_READ_INDEX_RESP, .to = 1, .from = 9, .term = 2, ENTRIES({.data = &context})}},
        {E_INVAL, {FROM_2(READ_INDEX_RESP), .term = 2, ENTRIES({.data = NULL})}},
        {E_INVAL, {FROM_2(READ_INDEX), ENTRIES({.data = &context}, {.data = &context})}},
        {E_INVAL, {FROM_2(PROP), .term = 2, ENTRIES({0})}},
        {E_AGAIN, {FROM_2(PROP), ENTRIES({.type = RAFT_ENTRY_CONF_CHANGE_V2})}},
        {E_INVAL, {FROM_2(PROP), ENTRIES({.type = RAFT_ENTRY_CONF_CHANGE_V2 + 1})}},
        {E_INVAL, {FROM_2(PROP), ENTRIES({0}, {.type = RAFT_ENTRY_CONF_CHANGE_V2 + 1})}},
        {0,
         {FROM_2(APP), .term = 2, .log_term = 2, .index = 2,
          ENTRIES({2, 3, RAFT_ENTRY_CONF_CHANGE_V2, NULL})}},
        {E_INVAL,
         {FROM_2(APP), .term = 2, .log_term = 2, .index = 2,
          ENTRIES({2, 3, .type = RAFT_ENTRY_CONF_CHANGE_V2 + 1})}},
        {0,
         {FROM_2(APP), .term = 2, .log_term = 2, .index = end_index - 1,
          ENTRIES({2, .index = end_index})}},
        {E_INVAL,
         {FROM_2(APP), .term = 2, .log_term = 2, .index = end_index,
          ENTRIES({2, .index = end_index + 1})}},
        {E_INVAL, {FROM_2(APP), .term = 2, .log_term = 2, .index = 2, ENTRIES({1, .index = 3})}},
        {E_INVAL, {FROM_2(APP), .term = 2, .log_term = 2, .index = 2, ENTRIES({3, .index = 3})}},
        {E_INVAL, {FROM_2(APP), .term = 2, ENTRIES({0, .index = 1})}},
        {E_INVAL, {FROM_2(APP), .term = 2, .index = 2}},
        {E_INVAL, {FROM_2(APP), .term = 2, .log_term = 1}},
        /* The committed entry has term 1. */
        {E_INVAL, {FROM_2(APP), .term = 2, .log_term = 2, .index = 1}},
        {0, {FROM_2(VOTE), .term = 2, .log_term = 2, .index = 1}},
        {0, {SNAPSHOT(end_index, .term = 2)}},
        {E_INVAL, {SNAPSHOT(end_index + 1, .term = 2)}},
        {E_INVAL, {SNAPSHOT(0, .term = 2)}},
        {E_INVAL, {SNAPSHOT(1, .term = 0)}},
        {E_INVAL, {SNAPSHOT(1, .term = 3)}},
        {0, {SNAPSHOT(1, 1, {.voter_count = FULL, FULL, FULL, FULL, false})}},
        {E_INVAL, {SNAPSHOT(1, 1, {.learner_count = FULL + 1})}},
        {E_INVAL, {SNAPSHOT(1, 1, {.voter_outgoing_count = FULL + 1})}},
        {E_INVAL, {SNAPSHOT(1, 1, {.learner_next_count = FULL + 1})}},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        begin("", PLAIN);
        const int rc = raft_step(r, &cases[i].m);
        if (rc != cases[i].rc) fail_msg("case %zu gives %d instead of %d", i, rc, cases[i].rc);
        if (rc < 0) assert_false(raft_has_work(r));
    }
}

static void test_a_restored_log_must_agree_with_its_state(void **state)
{
    const struct {
        struct raft_restored in;
        const char *refusal;
    } cases[] = {
        {{{2, 0, 5}, .applied = 5}, NULL},
        {{.applied = 5}, NULL},
        {{.applied = 6}, "applied index 6 is above the commit index 5"},
        {{{2, 0, 4}, .applied = 0}, "commit index 4 is out of range [5, 5]"},
        {{{2, 0, 6}, .applied = 0}, "commit index 6 is out of range [5, 5]"},
        {{{2, 0, 6}, ENTRIES({2, .index = 6}), .applied = 6}, NULL},
        {{ENTRIES({1, .index = 6})}, "log entry 0 has index 6 and term 1 after index 5 and term 2"},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        struct raft_restored in = cases[i].in;
        in.snapshot = snapshot(2, 5, 1)->meta;
        assert_int_equal(restart(&in), cases[i].refusal == NULL ? 0 : E_CORRUPT);
        if (cases[i].refusal != NULL) assert_string_equal(em.text, cases[i].refusal);
        /* Only a state that is not on disk yet is written. */
        if (r != NULL) assert_int_equal(raft_has_work(r), in.hard_state.term == 0);
    }
}

static void test_the_last_term_allows_no_campaign(void **state)
{
    quiet = false;
    begin("", PLAIN);
    MSG(HEARTBEAT, .from = 2, .term = RAFT_TERM_MAX - 1);
    for (int i = 0; i < 2; i++) {
        DO(raft_campaign(r));
        assert_int_equal(status().hard_state.term, RAFT_TERM_MAX);
    }
    assert_non_null(strstr(said.text, "warn: 1 cannot campaign: no term is left after"));
}

static void test_an_empty_log_hints_at_its_start(void **state)
{
    assert_int_equal(restart(&(struct raft_restored){0}), 0);
    assert_non_null(strstr(said.text, "[peers: [], "));
    assert_false(raft_has_work(r));
    MSG(APP, .from = 2, .term = 1, .log_term = 1, .index = 5);
    assert_non_null(strstr(said.text, "log 0/5, commit 0, rejected with hint 0\n"));
}

static void test_only_a_higher_commit_index_ends_a_campaign(void **state)
{
    DO(raft_campaign(r));
    raft_learn_commit(r, 1, 1, 3);
    assert_int_equal(status().state, RAFT_CANDIDATE);
    raft_learn_commit(r, 2, 2, 3);
    assert_int_equal(status().state, RAFT_FOLLOWER);
    assert_int_equal(status().lead, 0);
}

static void test_a_new_leader_or_role_alone_is_work(void **state)
{
    MSG(HEARTBEAT, .from = 2, .term = 2);
    assert_int_equal(raft_forget_leader(r), 0);
    assert_true(raft_has_work(r));
    DO(raft_campaign(r));
    assert_int_equal(raft_replace_conf(r, raft_conf(r), &em), 0);
    assert_true(raft_has_work(r));
}

/* ---- the clock ---- */

/* Returns how many ticks pass until the member has something to do, and does that. */
static int idle_ticks(uint32_t timeout)
{
    int count = 0;
    raft_set_election_timeout(r, timeout);
    for (; count < 20 && !raft_has_work(r); count++)
        assert_int_equal(raft_tick(r), 0);
    finish(0);
    return count;
}

static void test_a_leader_or_a_vote_restarts_the_timeout_and_a_pre_vote_does_not(void **state)
{
    const struct {
        int left;
        struct raft_message m;
    } cases[] = {
        {5, {FROM_2(HEARTBEAT), .term = 2}},
        {5, {FROM_2(HEARTBEAT_RESP), .term = 3}},
        {5, {FROM_2(VOTE), .term = 2, .log_term = 2, .index = 2}},
        {3, {FROM_2(VOTE), .term = 2, .log_term = 2, .index = 1}},
        {3, {FROM_2(PRE_VOTE), .term = 3, .log_term = 2, .index = 2}},
    };
    for (size_t i = 0; i < COUNT(cases); i++) {
        begin("", (struct raft_opts){.pre_vote = true});
        DO(ticks(2));
        finish(step(&cases[i].m));
        assert_int_equal(idle_ticks(5), cases[i].left);
        assert_int_equal(idle_ticks(5), 5);
    }
}

static void test_skipped_ticks_leave_at_least_one(void **state)
{
    for (int skipped = 0; skipped < 7; skipped++) {
        begin("", PLAIN);
        raft_set_election_timeout(r, 7);
        DO(ticks(2));
        raft_skip_ticks(r, (uint32_t)skipped);
        assert_int_equal(idle_ticks(7), skipped < 4 ? 5 - skipped : 1);
    }
}

static void test_a_lease_lasts_for_the_shortest_timeout(void **state)
{
    for (int passed = 2; passed <= 3; passed++) {
        begin("", (struct raft_opts){.check_quorum = true});
        MSG(HEARTBEAT, .from = 2, .term = 2);
        raft_set_election_timeout(r, 5);
        DO(ticks(passed));
        MSG(VOTE, .from = 3, .term = 3, .context_len = 16, .context = "CampaignElection");
        assert_int_equal(status().hard_state.term, passed);
    }
}

static void test_skipped_ticks_end_no_lease(void **state)
{
    for (uint32_t skipped = 2; skipped <= 4; skipped++) {
        begin("", (struct raft_opts){.check_quorum = true});
        MSG(HEARTBEAT, .from = 2, .term = 2);
        raft_set_election_timeout(r, 3);
        DO(ticks(1));
        raft_skip_ticks(r, skipped);
        MSG(VOTE, .from = 3, .term = 3);
        assert_int_equal(status().hard_state.term, 2);
    }
}

static void test_a_leader_beats_and_checks_its_quorum_at_even_intervals(void **state)
{
    struct raft_progress_status own;
    begin("", (struct raft_opts){.check_quorum = true});
    DO(raft_campaign(r));
    DO(ticks(2));
    disk_waits = true;
    MSG(VOTE_RESP, .from = 2, .term = 3);
    assert_int_equal(raft_progress(r, 1, &own), 0);
    assert_true(own.state == RAFT_REPLICATE && own.recent_active);
    disk_waits = false;
    MSG(APP_RESP, .from = 2, .term = 3, .index = 3);
    raft_skip_ticks(r, 2);
    assert_int_equal(idle_ticks(5), 2);
    assert_int_equal(idle_ticks(5), 2);
    DO(ticks(1));
    assert_int_equal(status().state, RAFT_LEADER);
    assert_int_equal(idle_ticks(5), 1);
    assert_int_equal(status().state, RAFT_FOLLOWER);
}

/* ---- configurations ---- */

static uint32_t fill(raft_id *ids, raft_id first, uint32_t count)
{
    for (uint32_t i = 0; i < count; i++)
        ids[i] = first + i;
    return count;
}

static int change(enum raft_conf_transition transition, enum raft_conf_change_type type, raft_id id)
{
    const struct raft_conf_change cc = {transition, {{type, id}}, id != 0};
    struct raft_conf_state conf;
    em.text[0] = '\0';
    return raft_apply_conf_change(r, &cc, &conf, &em);
}

static void expect_full(enum raft_conf_change_type type, raft_id id)
{
    const struct raft_conf_state before = *raft_conf(r);
    assert_int_equal(change(RAFT_CONF_AUTO, type, id), E_INVAL);
    assert_string_equal(em.text, "too many members");
    assert_memory_equal(raft_conf(r), &before, offsetof(struct raft_conf_state, auto_leave));
}

static void test_a_full_list_takes_no_further_member(void **state)
{
    struct raft_conf_state conf = {0};
    conf.voter_count = fill(conf.voters, 1, RAFT_MEMBERS_MAX);
    conf.learner_count = fill(conf.learners, 101, RAFT_MEMBERS_MAX);
    assert_int_equal(raft_replace_conf(r, &conf, &em), 0);
    assert_int_equal(raft_follower_count(r), RAFT_FOLLOWERS_MAX - 1);
    expect_full(RAFT_CONF_ADD_NODE, 99);
    expect_full(RAFT_CONF_ADD_NODE, 101);
    expect_full(RAFT_CONF_ADD_LEARNER, 99);
    expect_full(RAFT_CONF_ADD_LEARNER, 2);
    assert_int_equal(change(RAFT_CONF_JOINT_EXPLICIT, RAFT_CONF_ADD_LEARNER, 2), 0);
    expect_full(RAFT_CONF_ADD_NODE, 0); /* leaves the joint configuration */
}

static void test_a_configuration_is_replaced_only_by_a_possible_one(void **state)
{
    struct raft_conf_state conf = {0};
    uint32_t *const counts[] = {&conf.voter_count, &conf.learner_count, &conf.voter_outgoing_count,
                                &conf.learner_next_count};
    conf.voter_count = fill(conf.voters, 201, RAFT_MEMBERS_MAX);
    conf.voter_outgoing_count = fill(conf.voters_outgoing, 1, RAFT_MEMBERS_MAX);
    conf.learner_next_count = fill(conf.learners_next, 1, RAFT_MEMBERS_MAX);
    conf.learner_count = fill(conf.learners, 101, RAFT_MEMBERS_MAX);
    assert_int_equal(raft_replace_conf(r, &conf, &em), 0);
    for (size_t i = 0; i < COUNT(counts); i++) {
        ++*counts[i];
        assert_int_equal(raft_replace_conf(r, &conf, &em), E_INVAL);
        assert_string_equal(em.text, "conf state has too many members");
        --*counts[i];
        --*counts[i];
        assert_false(raft_conf_state_eq(raft_conf(r), &conf));
        ++*counts[i];
    }
    conf = (struct raft_conf_state){.voters = {1}, .voter_count = 1, .auto_leave = true};
    assert_int_equal(raft_replace_conf(r, &conf, &em), E_INVAL);
    assert_string_equal(em.text, "conf state is inconsistent");
}

static void test_learners_are_passed_over_among_the_voters(void **state)
{
    struct raft_restored in = {
        .snapshot.conf = {{1, 3, 4}, {2}, .voter_count = 3, .learner_count = 1}};
    assert_int_equal(restart(&in), 0);
    assert_non_null(strstr(said.text, "[peers: [1,3,4], "));
    for (raft_id id = 0; id <= 5; id++)
        assert_int_equal(raft_is_voter(r, id), id == 1 || id == 3 || id == 4);
    DO(raft_campaign(r));
    assert_non_null(strstr(said.text, "send MsgVote to 4"));
    /* A voter that is added during the campaign has not answered yet. */
    assert_int_equal(change(RAFT_CONF_AUTO, RAFT_CONF_ADD_NODE, 5), 0);
    MSG(VOTE_RESP, .from = 3, .term = 1);
    assert_non_null(strstr(said.text, "has received 2 MsgVoteResp votes and 0 vote rejections"));
    for (uint32_t count = 0; count < 3; count++) {
        in.snapshot.conf = (struct raft_conf_state){{1, 2}, .voter_count = count};
        assert_int_equal(restart(&in), 0);
        assert_int_equal(raft_follower_count(r), count == 2);
        in.snapshot.conf.voters[0] = 9;
        assert_int_equal(raft_conf_state_eq(raft_conf(r), &in.snapshot.conf), count == 0);
    }
}

static void test_a_new_member_is_probed_at_the_first_entry_at_least(void **state)
{
    struct raft_progress_status added;
    assert_int_equal(restart(&(struct raft_restored){0}), 0);
    assert_int_equal(change(RAFT_CONF_AUTO, RAFT_CONF_ADD_NODE, 2), 0);
    assert_int_equal(raft_progress(r, 2, &added), 0);
    assert_int_equal(added.next, 1);
}

static void test_a_change_without_an_id_was_not_proposed(void **state)
{
    struct raft_entry e = {.type = RAFT_ENTRY_CONF_CHANGE};
    assert_false(raft__change_was_proposed(&e));
    e.data = rcbuf_copy(&heap.alloc, BYTES("\x18\x02"));
    assert_false(raft__change_was_proposed(&e));
    rcbuf_unref(e.data);
}

static void test_long_texts_are_cut(void **state)
{
    struct raft_restored in = {0};
    char text[RAFT__CONF_TEXT_MAX];
    in.snapshot.conf.voter_count = fill(in.snapshot.conf.voters, UINT64_MAX - 99, RAFT_MEMBERS_MAX);
    assert_int_equal(strlen(raft__conf_text(&in.snapshot.conf, text)), sizeof text - 1);
    assert_int_equal(restart(&in), 0);
    const char *peers = strstr(said.text, "[peers: [") + strlen("[peers: [");
    assert_int_equal(strcspn(peers, "]"), sizeof text - 1);

    uint8_t many[2 * RAFT_CONF_CHANGES_MAX] = {0};
    for (size_t i = 0; i < sizeof many; i += 2)
        many[i] = 0x12;
    const struct raft_entry e = {.type = RAFT_ENTRY_CONF_CHANGE_V2,
                                 .data = rcbuf_copy(&heap.alloc, bytes_of(many, sizeof many))};
    assert_int_equal(strlen(raft__conf_change_text(&e, text)), RAFT__CHANGE_TEXT_MAX - 1);
    rcbuf_unref(e.data);
}

/* ---- entries ---- */

static void test_an_entry_counts_as_its_protobuf_form(void **state)
{
    struct rcbuf *data = rcbuf_new(&heap.alloc, 128);
    assert_int_equal(raft_entry_bytes(&(struct raft_entry){.term = 127, .index = 1}), 4);
    assert_int_equal(
        raft_entry_bytes(&(struct raft_entry){128, 1 << 14, RAFT_ENTRY_CONF_CHANGE, data}),
        3 + 4 + 2 + 131);
    rcbuf_unref(data);
}

static void test_only_entries_in_memory_can_be_looked_at(void **state)
{
    lead("", PLAIN);
    raft_evict(r, 1);
    for (raft_index lo = 0; lo <= 5; lo++) {
        assert_int_equal(raft_term_of(r, lo), lo <= 3 ? lo : 0);
        for (raft_index hi = lo; hi <= 5; hi++) {
            const struct raft_entry *e = raft_entries(r, lo, hi);
            assert_int_equal(e == NULL ? 0 : e->index, lo >= 2 && lo < hi && hi <= 4 ? lo : 0);
        }
    }
}

static void test_a_load_has_a_bounded_number_of_entries(void **state)
{
    for (raft_index lo = 975; lo <= 978; lo++) {
        const struct raft_restored in = {
            {2, 0, 2000}, true, .snapshot = snapshot(2, 2000, 1)->meta};
        assert_int_equal(restart(&in), 0);
        DO(raft_campaign(r));
        MSG(VOTE_RESP, .from = 2, .term = 3);
        MSG(APP_RESP, .from = 2, .term = 3, .index = 2000, .reject = true, .reject_hint = lo);
        assert_int_equal(last_load.lo, lo);
        assert_int_equal(last_load.hi, lo < 977 ? lo + RAFT_LOAD_ENTRIES_MAX : 2001);
    }
}

/* A follower commits no further than the entries that it was sent. */
static void test_a_commit_index_is_sent_only_if_the_follower_can_use_it(void **state)
{
    struct raft__progress pr = {
        .id = 2, .match = 3, .next = 9, .sent_commit = 8, .state = RAFT_REPLICATE};
    raft__progress_probe(&pr);
    assert_int_equal(pr.sent_commit, 3);
    for (pr.next = 4; pr.next <= 5; pr.next++) {
        assert_false(raft__progress_can_bump_commit(&pr, 3));
        assert_int_equal(raft__progress_can_bump_commit(&pr, 4), pr.next == 5);
    }
    pr.sent_commit = 8;
    assert_true(raft__progress_decrease(&pr, 5, 4));
    assert_int_equal(pr.sent_commit, 4);
}

static void test_a_progress_is_described_as_upstream_does(void **state)
{
    const struct raft__progress pr = {
        .match = 1, .next = 2, .pending_snapshot = 1, .inflight_count = 1};
    char text[RAFT__PROGRESS_TEXT_MAX];
    assert_string_equal(raft__progress_text(&pr, &(struct raft__limits){1, 0}, text),
                        "StateProbe match=1 next=2 pendingSnap=1 inactive inflight=1[full]");
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_a_message_is_refused_from_the_first_value_that_no_member_sends),
        CASE(test_a_restored_log_must_agree_with_its_state),
        CASE(test_the_last_term_allows_no_campaign),
        CASE(test_an_empty_log_hints_at_its_start),
        CASE(test_only_a_higher_commit_index_ends_a_campaign),
        CASE(test_a_new_leader_or_role_alone_is_work),
        CASE(test_a_leader_or_a_vote_restarts_the_timeout_and_a_pre_vote_does_not),
        CASE(test_skipped_ticks_leave_at_least_one),
        CASE(test_a_lease_lasts_for_the_shortest_timeout),
        CASE(test_skipped_ticks_end_no_lease),
        CASE(test_a_leader_beats_and_checks_its_quorum_at_even_intervals),
        CASE(test_a_full_list_takes_no_further_member),
        CASE(test_a_configuration_is_replaced_only_by_a_possible_one),
        CASE(test_learners_are_passed_over_among_the_voters),
        CASE(test_a_new_member_is_probed_at_the_first_entry_at_least),
        CASE(test_a_change_without_an_id_was_not_proposed),
        CASE(test_long_texts_are_cut),
        CASE(test_an_entry_counts_as_its_protobuf_form),
        CASE(test_only_entries_in_memory_can_be_looked_at),
        CASE(test_a_load_has_a_bounded_number_of_entries),
        CASE(test_a_commit_index_is_sent_only_if_the_follower_can_use_it),
        CASE(test_a_progress_is_described_as_upstream_does),
    };
    return cmocka_run_group_tests_name("raft: boundaries", tests, NULL, NULL);
}
