/* The raft half alone: changes of members, before their append and after their commit. */
#include "node/node_reconfig.h"
#include "pb/raftpb.h"
#include "raft_half.h"

/* --- a leader counts the started voters again before it appends a change ---------------------- */

enum { FIRST = START + 1 }; /* the leader's first entry */

static struct membership *known;

/* One letter for each member, from ID 1 on: a started or unstarted voter, or a learner. */
static void set_members(const char *kinds)
{
    struct bytes url = bytes_str("http://a:2380");
    struct member list[8];
    const struct membership_content content = {.members = list, .member_count = strlen(kinds)};
    for (size_t i = 0; i < content.member_count; i++) {
        list[i] = (struct member){.id = i + 1,
                                  .name = bytes_str(kinds[i] == 'u' ? "" : "name"),
                                  .is_learner = kinds[i] == 'l',
                                  .peer_urls = &url,
                                  .peer_url_count = 1};
    }
    membership_unref(known);
    assert_int_equal(membership_new(&h.heap.alloc, &content, &known), 0);
}

static struct membership *members(void *arg)
{
    return membership_ref(known);
}

/* Takes all outputs, and returns the last index. */
static raft_index drain(void)
{
    (void)outputs();
    return now().last;
}

static void apply_all(void)
{
    assert_int_equal(NOTE(NODE_APPLIED, drain()), 0);
}

/* A leader whose first entry is committed, but not applied. */
static int begin(void **state)
{
    (void)set_up(state);
    h.opts.members = members;
    h.restored.snapshot.conf.voter_count = 1;
    h.apply_stuck = true;
    set_members("su");
    start();
    tick();
    assert_int_equal(drain(), FIRST);
    return 0;
}

static int end(void **state)
{
    membership_unref(known);
    known = NULL;
    return tear_down(state);
}

static struct rcbuf *encoded(enum pb_conf_change_type type, uint64_t id)
{
    const struct pb_conf_change cc = {.id = 7, .type = type, .node_id = id};
    struct rcbuf *data = rcbuf_new(&h.heap.alloc, pb_conf_change_size(&cc));
    (void)pb_conf_change_write(&cc, data->data);
    return data;
}

static void forward_addition(void)
{
    struct raft_entry e = {.type = RAFT_ENTRY_CONF_CHANGE, .data = encoded(PB_ADD_NODE, 9)};
    assert_int_equal(HEAR(PROP, 2, .entries = &e, .entry_count = 1), 0);
    rcbuf_unref(e.data);
}

static void an_overtaken_addition_of_its_own_client_is_refused(void **state)
{
    apply_all();
    assert_int_equal(request(NODE_REQUEST_CONF_CHANGE, encoded(PB_ADD_NODE, 9), 0), 0);
    assert_string_equal(outputs(), "E_MEMBER_NOT_ENOUGH_STARTED");
    assert_int_equal(now().last, FIRST);
    assert_non_null(strstr(logged.text, "warn: rejected a membership change"));
}

static void an_overtaken_addition_of_another_member_is_dropped(void **state)
{
    forward_addition();
    apply_all();
    assert_int_equal(drain(), FIRST);
    set_members("ss");
    assert_int_equal(drain(), FIRST);
}

static void the_writes_around_it_are_appended(void **state)
{
    struct raft_entry e = {.type = RAFT_ENTRY_NORMAL};
    apply_all();
    assert_int_equal(HEAR(PROP, 2, .entries = &e, .entry_count = 1), 0);
    forward_addition();
    assert_int_equal(HEAR(PROP, 2, .entries = &e, .entry_count = 1), 0);
    assert_int_equal(drain(), FIRST + 2);
}

static void the_leader_first_applies_what_the_proposer_may_know(void **state)
{
    forward_addition();
    assert_int_equal(drain(), FIRST);
    set_members("ss");
    apply_all();
    assert_int_equal(drain(), FIRST + 1);
}

static bool passes(const char *kinds, enum pb_conf_change_type type, uint64_t id)
{
    struct rcbuf *data = encoded(type, id);
    set_members(kinds);
    const int rc = node_recount(known, rcbuf_bytes(data));
    rcbuf_unref(data);
    return rc == 0;
}

static void every_change_of_the_voters_is_counted(void **state)
{
    assert_true(passes("s", PB_ADD_NODE, 9));
    assert_false(passes("ssu", PB_ADD_NODE, 9));
    assert_true(passes("ssu", PB_ADD_LEARNER_NODE, 9));
    assert_false(passes("ssu", PB_REMOVE_NODE, 1));
    assert_true(passes("ssu", PB_REMOVE_NODE, 3));
    assert_true(passes("su", PB_REMOVE_NODE, 9));
    assert_true(passes("sul", PB_ADD_NODE, 3));
    assert_false(passes("suul", PB_ADD_NODE, 4));
    assert_true(passes("suu", PB_ADD_NODE, 1));
    assert_int_equal(node_recount(known, bytes_str("\xff")), 0);
}

/* --- committed changes ------------------------------------------------------------------------ */

static void a_change_takes_effect_after_a_sync_even_if_memory_is_short(void **state)
{
    follow();
    h.apply_stuck = true;
    DO(append(10, 1, 1, 11));
    h.disk_stuck = true;
    int rc = E_NOMEM;
    for (size_t nth = 1; rc == E_NOMEM; nth++) {
        starve(nth);
        rc = change(11, RAFT_CONF_ADD_LEARNER, 4);
        starve(0);
        assert_string_equal(outputs(), rc == 0 ? "sync" : "");
    }
    rc = E_NOMEM;
    for (size_t nth = 1; rc == E_NOMEM; nth++) {
        starve(nth);
        rc = node_raft_persisted(h.n, h.seq);
        starve(0);
        assert_string_equal(outputs(), rc == 0 ? "conf-done:11" : "");
        assert_int_equal(raft_conf(h.n->core)->learner_count, rc == 0);
    }
}

static void a_snapshot_overtakes_a_change(void **state)
{
    follow();
    h.apply_stuck = true;
    DO(append(10, 1, 1, 11));
    EXPECT((snapshot(20, false), change(11, RAFT_CONF_REMOVE_NODE, 3)),
           "sync+0terms sync+snapshot+0terms conf-done:11 install:20 AppResp>2:20");
    assert_int_equal(raft_conf(h.n->core)->voter_count, 3);
}

static void the_status_says_whether_the_member_is_a_learner(void **state)
{
    h.restored.snapshot.conf = (struct raft_conf_state){
        .voters = {2}, .voter_count = 1, .learners = {1, 3}, .learner_count = 2};
    for (raft_id id = 1; id <= 3; id++) {
        h.opts.id = id;
        node_raft_free(h.n);
        start();
        assert_int_equal(atomic_load(&h.status.learner), id != 2);
    }
}

static void an_impossible_change_is_fatal(void **state)
{
    h.restored.snapshot.conf.voter_count = 1;
    h.apply_stuck = true;
    DO(start());
    EXPECT(change(11, RAFT_CONF_REMOVE_NODE, 1),
           "sync+1terms fatal(cannot apply a committed configuration change)");
}

static void an_election_spreads_the_commit_of_a_change(void **state)
{
    struct raft_entry v[] = {{2, 11, 0, NULL}, {2, 12, RAFT_ENTRY_CONF_CHANGE, NULL}};
    static const struct {
        enum raft_message_type type;
        bool reject;
        raft_index commit, learned;
        raft_term term;
    } ROWS[] = {
        {RAFT_MSG_PRE_VOTE, false, 11, 10, 2},      {RAFT_MSG_PRE_VOTE, false, 13, 10, 2},
        {RAFT_MSG_PRE_VOTE, false, 12, 12, 4},      {RAFT_MSG_VOTE, false, 12, 12, 5},
        {RAFT_MSG_PRE_VOTE_RESP, false, 12, 12, 4}, {RAFT_MSG_PRE_VOTE_RESP, true, 12, 12, 5},
        {RAFT_MSG_VOTE_RESP, true, 12, 12, 5}};
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++, start_over()) {
        const bool asks = ROWS[i].type == RAFT_MSG_PRE_VOTE || ROWS[i].type == RAFT_MSG_VOTE;
        h.restored.entries = v;
        h.restored.entry_count = 2;
        start();
        DO(hear((struct raft_message){ROWS[i].type, .from = 3, .term = 5, .reject = ROWS[i].reject,
                                      .commit = ROWS[i].commit, .log_term = asks ? 0 : TERM,
                                      .reject_hint = asks ? TERM : 0}));
        assert_int_equal(now().hard_state.commit, ROWS[i].learned);
        assert_int_equal(now().hard_state.term, ROWS[i].term);
        /* A refusal from a term that the member has left since then names no commit. */
        if (asks) assert_int_equal(h.sent.commit, h.sent.term < ROWS[i].term ? 0 : ROWS[i].learned);
    }
}

#define RECOUNT(name) cmocka_unit_test_setup_teardown(name, begin, end)

int main(void)
{
    const struct CMUnitTest tests[] = {
        RECOUNT(an_overtaken_addition_of_its_own_client_is_refused),
        RECOUNT(an_overtaken_addition_of_another_member_is_dropped),
        RECOUNT(the_leader_first_applies_what_the_proposer_may_know),
        RECOUNT(every_change_of_the_voters_is_counted),
        RECOUNT(the_writes_around_it_are_appended),
        CASE(a_change_takes_effect_after_a_sync_even_if_memory_is_short),
        CASE(a_snapshot_overtakes_a_change),
        CASE(the_status_says_whether_the_member_is_a_learner),
        CASE(an_impossible_change_is_fatal),
        CASE(an_election_spreads_the_commit_of_a_change),
    };
    return cmocka_run_group_tests_name("node: changes of members", tests, NULL, NULL);
}
