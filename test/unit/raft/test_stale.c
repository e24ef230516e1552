/* State that is older than it seems: a commit index that a crash has lost, and late responses. */
#include "net.h"

enum { LOG_MAX = 8, LEADER_TERM = 3 };

static struct net n;
static struct raft_entry log_entries[LOG_MAX];

/* A letter for each entry: 'n' is normal, 'p' a proposed change, 'f' a change without a request, as
 * of a bootstrap or a forced start. The first entry has term 1. */
static size_t make_log(const char *kinds)
{
    const size_t count = strlen(kinds);
    net_init(&n, 3, 0, 1);
    for (size_t i = 0; i < count; i++) {
        const uint8_t change[] = {1 << 3, kinds[i] == 'p', 3 << 3, (uint8_t)(4 + i)};
        log_entries[i] = (struct raft_entry){
            .term = i == 0 ? 1 : LEADER_TERM,
            .index = i + 1,
            .type = kinds[i] == 'n' ? RAFT_ENTRY_NORMAL : RAFT_ENTRY_CONF_CHANGE,
            .data = rcbuf_copy(&n.heap.alloc, bytes_of(change, sizeof change))};
    }
    return count;
}

/* Starts the first member with `count` of the entries, and with the hard state of before them. */
static struct raft *start(size_t count)
{
    struct raft_restored in = {.hard_state = {.term = 2, .vote = 2, .commit = 1},
                               .entries = log_entries,
                               .entry_count = count,
                               .applied = 1};
    struct raft_opts o = n.opts;
    o.id = 1;
    o.alloc = &n.heap.alloc;
    net_conf(&n, &in.snapshot.conf);
    assert_int_equal(raft_new(&o, &in, &n.peers[0].r, NULL), 0);
    return n.peers[0].r;
}

static void end(size_t count)
{
    for (size_t i = 0; i < count; i++)
        rcbuf_unref(log_entries[i].data);
    net_deinit(&n);
}

static raft_index commit_at_start(const char *kinds)
{
    const size_t count = make_log(kinds);
    (void)start(count);
    const raft_index commit = net_status(&n, 0).hard_state.commit;
    end(count);
    return commit;
}

static void a_start_commits_the_change_before_the_last(void **state)
{
    assert_int_equal(commit_at_start("fnpnpn"), 3);
    assert_int_equal(commit_at_start("fpppp"), 4);
    assert_int_equal(commit_at_start("fnpn"), 1);
    assert_int_equal(commit_at_start("fnnn"), 1);
}

static void changes_without_a_request_prove_nothing(void **state)
{
    assert_int_equal(commit_at_start("fff"), 1);
    assert_int_equal(commit_at_start("fnpff"), 1);
    assert_int_equal(commit_at_start("fppff"), 2);
    assert_int_equal(commit_at_start("fnffnp"), 4);
}

/* In its old term, it would acknowledge the new commit index to that term's leader. */
static void the_term_rises_with_the_commit_index_and_both_are_synced(void **state)
{
    const size_t count = make_log("fpp");
    struct raft_obligation o;
    assert_int_equal(raft_take(start(count), &o), 1);
    assert_int_equal(o.kind, RAFT_PERSIST);
    assert_true(o.u.persist.must_sync);
    assert_true(
        raft_hard_state_eq(o.u.persist.hard_state, (struct raft_hard_state){LEADER_TERM, 0, 2}));
    raft_obligation_deinit(&o, &n.heap.alloc);
    end(count);
}

static void it_does_not_campaign_before_that_change_is_applied(void **state)
{
    const size_t count = make_log("fpp");
    assert_int_equal(raft_campaign(start(count)), 0);
    assert_int_equal(net_status(&n, 0).state, RAFT_FOLLOWER);
    end(count);
}

/* Upstream's member can lead with a commit index that it has lost. */
static void an_append_commits_the_change_before_the_last(void **state)
{
    const size_t count = make_log("fnpp");
    const struct raft_message m = {.type = RAFT_MSG_APP,
                                   .from = 2,
                                   .term = LEADER_TERM,
                                   .index = 3,
                                   .log_term = LEADER_TERM,
                                   .commit = 1,
                                   .entries = &log_entries[3],
                                   .entry_count = 1};
    assert_int_equal(raft_step(start(3), &m), 0);
    assert_int_equal(net_status(&n, 0).hard_state.commit, 3);
    assert_int_equal(net_status(&n, 0).lead, 2);
    end(count);
}

static void elect_first(void)
{
    net_init(&n, 3, 0, 1);
    n.opts.pre_vote = true;
    net_start_all(&n);
    net_elect(&n, 0);
}

static void a_pre_vote_for_an_earlier_term_does_not_count(void **state)
{
    elect_first();
    net_isolate(&n, 1, true);
    net_campaign(&n, 1);
    net_settle(&n);
    struct raft_message grant = {
        .type = RAFT_MSG_PRE_VOTE_RESP, .from = 3, .term = net_status(&n, 1).hard_state.term};
    assert_int_equal(raft_step(n.peers[1].r, &grant), 0);
    assert_int_equal(net_status(&n, 1).state, RAFT_PRE_CANDIDATE);
    grant.term++;
    assert_int_equal(raft_step(n.peers[1].r, &grant), 0);
    assert_int_equal(net_status(&n, 1).state, RAFT_CANDIDATE);
    net_deinit(&n);
}

static void the_response_to_an_old_term_does_not_restart_the_log(void **state)
{
    struct raft_progress_status before;
    struct raft_progress_status after;
    elect_first();
    net_isolate(&n, 2, true);
    assert_int_equal(raft_transfer_leader(n.peers[0].r, 2), 0);
    net_drain(&n, 0);
    net_settle(&n);
    const struct raft_message response = {
        .type = RAFT_MSG_APP_RESP, .from = 3, .term = net_status(&n, 1).hard_state.term};
    assert_int_equal(net_status(&n, 1).state, RAFT_LEADER);
    assert_int_equal(raft_progress(n.peers[1].r, 3, &before), 0);
    assert_int_equal(raft_step(n.peers[1].r, &response), 0);
    assert_int_equal(raft_progress(n.peers[1].r, 3, &after), 0);
    assert_int_equal(after.state, RAFT_PROBE);
    assert_int_equal(after.next, before.next);
    net_deinit(&n);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_start_commits_the_change_before_the_last),
        cmocka_unit_test(changes_without_a_request_prove_nothing),
        cmocka_unit_test(the_term_rises_with_the_commit_index_and_both_are_synced),
        cmocka_unit_test(it_does_not_campaign_before_that_change_is_applied),
        cmocka_unit_test(an_append_commits_the_change_before_the_last),
        cmocka_unit_test(a_pre_vote_for_an_earlier_term_does_not_count),
        cmocka_unit_test(the_response_to_an_old_term_does_not_restart_the_log),
    };
    return cmocka_run_group_tests_name("raft stale state", tests, NULL, NULL);
}
