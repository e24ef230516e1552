/* The raft half alone: proposals, reads, elections and the stop, to the tick and to the byte. */
#include "auth/live.h"
#include "base/endian.h"
#include "checked_lock.h"
#include "pb/raftpb.h"
#include "pb/wire.h"
#include "raft_half.h"

static int forward(enum raft_entry_type type, size_t bytes, raft_term mark)
{
    struct raft_entry e = {.type = type, .data = zeros(bytes)};
    const int rc = HEAR(PROP, 2, .log_term = mark, .entries = &e, .entry_count = 1);
    rcbuf_unref(e.data);
    return rc;
}

static int repeat(uint64_t id, raft_term term)
{
    return NOTE(NODE_REPEAT, .id = id, .data = zeros(1), .term = term);
}

static int propose_change(enum node_request_kind kind, int32_t type, raft_id id)
{
    const struct pb_conf_change cc = {.type = type, .node_id = id};
    struct rcbuf *data = zeros(pb_conf_change_size(&cc));
    (void)pb_conf_change_write(&cc, data->data);
    return request(kind, data, id);
}

static int read_index(void)
{
    return node_raft_read(h.n, waiter());
}

static void alone(void)
{
    h.restored.snapshot.conf.voter_count = 1;
    start();
    ticks(1);
}

static size_t count_of(const char *word)
{
    size_t count = 0;
    for (const char *at = said.text; (at = strstr(at, word)) != NULL; at++)
        count++;
    return count;
}

/* --- proposals -------------------------------------------------------------------------------- */

static void a_message_has_one_mark_and_one_mebibyte(void **state)
{
    follow();
    EXPECT((put(MIB - 1), put(1), put(1)), "register register register Prop>2+2 Prop>2+1");
    EXPECT((put(MIB + 1), put(1)), "register register Prop>2+1 Prop>2+1");
    node_raft_promise(h.n, 2, true);
    EXPECT((put(1), forward(RAFT_ENTRY_NORMAL, 1, 0), put(1), repeat(7, TERM)),
           "register/repeatable register/repeatable Prop>2+1/marked Prop>2+1 Prop>2+2/marked");
    assert_true(h.waiters[0].term == TERM && h.waiters[0].start_ns == h.now_ns);
    assert_int_equal(atomic_load(&h.status.repeats), 1);
    EXPECT((repeat(8, TERM - 1), forward(RAFT_ENTRY_NORMAL, 1, TERM)), "");
    assert_int_equal(atomic_load(&h.status.repeats), 1);
    node_raft_promise(h.n, 2, true);
    node_raft_promise(h.n, 2, false);
    ticks(2);
    EXPECT(put(1), "register Prop>2+1");
}

static void a_lost_promise_is_awaited_for_two_ticks(void **state)
{
    follow();
    for (raft_id id = 3; id <= RAFT_FOLLOWERS_MAX + 2; id++)
        node_raft_promise(h.n, id, true);
    EXPECT((node_raft_promise(h.n, 2, true), put(1)), "register Prop>2+1");
    EXPECT((node_raft_promise(h.n, 2, false), put(1)), "register Prop>2+1");
    EXPECT((node_raft_promise(h.n, 3, false), put(1)), "register Prop>2+1");
    EXPECT((node_raft_promise(h.n, 2, true), put(1)), "register/repeatable Prop>2+1/marked");
    EXPECT((node_raft_promise(h.n, 4, false), put(1)), "register/repeatable Prop>2+1/marked");
    EXPECT((node_raft_promise(h.n, 2, false), put(1)), "");
    EXPECT(node_raft_promise(h.n, 3, true), "");
    EXPECT(node_raft_promise(h.n, 2, true), "register/repeatable Prop>2+1/marked");
    EXPECT((node_raft_promise(h.n, 2, false), repeat(7, TERM)), "");
    assert_int_equal(ticks_until("unmarked:7", E), 2);
}

static void what_no_member_could_write_or_hold_is_not_taken(void **state)
{
    enum { LARGEST = WAL_RECORD_BYTES_MAX - 1024 };
    start();
    assert_int_equal(HEAR(PROP, 2, .term = TERM), E_INVAL);
    assert_int_equal(HEAR(SNAP, 2), E_INVAL);
    assert_int_equal(forward(RAFT_ENTRY_CONF_CHANGE_V2, 1, 0), E_INVAL);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, LARGEST + 1, 0), E_INVAL);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, LARGEST, 0), 0);
    assert_int_equal(forward(RAFT_ENTRY_CONF_CHANGE, 1024, 0), 0);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, 1, 0), 0);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, 1, 0), E_AGAIN);
    ticks(T + 1);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, 1, 0), 0);
}

static void queues_have_limits(void **state)
{
    struct node_waiter *many = calloc((size_t)2 * NODE_WAITING_MAX, sizeof *many);
    struct raft_entry empty = {.type = RAFT_ENTRY_NORMAL};
    lead();
    for (size_t i = 0; i < NODE_WAITING_MAX; i++) {
        many[i].request_id = 1;
        assert_int_equal(HEAR(PROP, 2, .entries = &empty, .entry_count = 1), 0);
        assert_int_equal(node_raft_read(h.n, &many[i]), 0);
        assert_int_equal(node_raft_move_leader(h.n, 1, &many[NODE_WAITING_MAX + i]), 0);
    }
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, 1, 0), E_AGAIN);
    assert_int_equal(put(1), E_TOO_MANY_REQUESTS);
    assert_int_equal(repeat(7, TERM + 1), 0);
    assert_int_equal(read_index(), E_TOO_MANY_REQUESTS);
    assert_int_equal(node_raft_move_leader(h.n, 1, waiter()), E_TOO_MANY_REQUESTS);
    assert_int_equal(node_raft_stop(h.n), 0);
    size_t replies = 0;
    for (struct node_raft_output o; node_raft_take(h.n, &o) > 0;) {
        replies += o.kind == NODE_RAFT_REPLY;
        if (o.kind != NODE_RAFT_REPLY) say_output(&o);
    }
    assert_int_equal(replies, 2 * NODE_WAITING_MAX);
    free(many);
}

static void a_backlog_of_apply_refuses_writes_and_later_revocations(void **state)
{
    static const size_t BACKLOGS[] = {5000, 5001, 10000, 10001};
    follow();
    h.apply_stuck = true;
    for (size_t i = 0; i < 4; i++) {
        DO(append(now().last, START + BACKLOGS[i] - now().last, 1, START + BACKLOGS[i]));
        assert_int_equal(put(1), i < 1 ? 0 : E_TOO_MANY_REQUESTS);
        assert_int_equal(request(NODE_REQUEST_LEASE_REVOKE, zeros(1), 0),
                         i < 3 ? 0 : E_TOO_MANY_REQUESTS);
        assert_int_equal(propose_change(NODE_REQUEST_CONF_CHANGE, PB_REMOVE_NODE, 3), 0);
    }
}

static void a_timeout_runs_from_the_arrival_or_the_first_tick(void **state)
{
    start();
    node_raft_set_time(h.n, h.now_ns / 2);
    DO((put(1), read_index()));
    ticks(1);
    assert_int_equal(h.waiters[0].start_ns, h.now_ns);
    assert_int_equal(ticks_until("E_DEADLINE_EXCEEDED E_TIMEOUT", 2 * T), T);
    node_raft_set_time(h.n, h.now_ns += 5 * TICK_NS);
    DO(put(1));
    assert_int_equal(ticks_until("E_DEADLINE_EXCEEDED", 2 * T), T);
}

static void a_repeat_does_not_wait_for_a_leader(void **state)
{
    follow();
    assert_int_equal(repeat(7, TERM), 0);
    node_raft_peer_gone(h.n, 2);
    h.heard[2] = false;
    ticks(1);
    DO(repeat(8, TERM));
    EXPECT(HEAR(HEARTBEAT, 2), "lead:2 HeartbeatResp>2");
}

static void a_blank_member_proposes_nothing_before_it_has_synced_an_entry_of_a_leader(void **state)
{
    h.restored = (struct raft_restored){.hard_state.term = TERM};
    start();
    node_raft_start_lineage(h.n, &(struct health_lineage_start){.wall_ms = 1});
    EXPECT((put(1), HEAR(HEARTBEAT, 2)), "");
    node_raft_answer(h.n, node_raft_next_question(h.n), HEALTH_HAS_NOT_RUN);
    EXPECT(HEAR(HEARTBEAT, 2), "lead:2 HeartbeatResp>2");
    DO(append(0, 1, 0, 0));
    assert_int_equal(count_of("Prop>2"), 1);
}

static void a_canceled_write_ends_early_only_without_a_leader(void **state)
{
    static const atomic_bool GONE = true;
    h.waiters[0].unwanted = h.waiters[1].unwanted = &GONE;
    start();
    DO(put(1));
    EXPECT(tick(), "E_CANCELED");
    win();
    DO((node_raft_move_leader(h.n, 3, &h.waiters[2]), put(1)));
    assert_int_equal(ticks_until("E_CANCELED", 2), 0);
}

static void a_proposal_without_memory_waits(void **state)
{
    bool failed = true;
    for (size_t nth = 1; failed; nth++, start_over()) {
        lead();
        for (int i = 0; i < WAITERS_MAX; i++)
            assert_int_equal(put(1), 0);
        h.disk_stuck = true;
        starve(nth);
        (void)outputs();
        failed = h.heap.failure_count > 0;
        DO(starve(0));
        assert_int_equal(now().last, START + 1 + WAITERS_MAX);
    }
}

static enum raft_entry_type last_type(void)
{
    return raft_entries(h.n->core, now().last, now().last + 1)->type;
}

static void only_the_removal_of_the_last_voter_is_dropped(void **state)
{
    static const struct {
        uint32_t voters;
        int32_t type;
        raft_id id;
    } ROWS[] = {{1, PB_REMOVE_NODE, 1},
                {1, PB_REMOVE_NODE, 2},
                {1, PB_UPDATE_NODE, 1},
                {3, PB_REMOVE_NODE, 1}};
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++, start_over()) {
        ROWS[i].voters == 1 ? alone() : lead();
        DO(propose_change(NODE_REQUEST_CONF_CHANGE, ROWS[i].type, ROWS[i].id));
        assert_int_equal(now().last, START + 1 + (i > 0));
    }
}

static void a_change_waits_for_the_last_one_only_if_that_is_in_force(void **state)
{
    lead();
    h.apply_stuck = true;
    DO(propose_change(NODE_REQUEST_CONF_CHANGE, PB_ADD_LEARNER_NODE, 4));
    DO(ack(2));
    DO(propose_change(NODE_REQUEST_CONF_CHANGE, PB_ADD_LEARNER_NODE, 5));
    assert_true(now().last == 13 && last_type() == RAFT_ENTRY_NORMAL);
    DO(change(12, RAFT_CONF_ADD_LEARNER, 4));
    DO((propose_change(NODE_REQUEST_CONF_CHANGE, PB_ADD_LEARNER_NODE, 5), put(1)));
    assert_true(now().last == 14 && last_type() == RAFT_ENTRY_NORMAL);
    DO(NOTE(NODE_APPLIED, 12));
    assert_true(now().last == 15 && last_type() == RAFT_ENTRY_CONF_CHANGE);
}

/* A request that adds a role, for a user of auth revision 0. Its header is field 100. */
static int add_role(uint32_t first_field, const char *user)
{
    uint8_t header[16];
    uint8_t entry[32];
    const uint8_t *end = pb_write_bytes(pb_write_uint(header, 1, 7), 2, bytes_str(user));
    uint8_t *at = pb_write_bytes(entry, first_field, bytes_of(header, (size_t)(end - header)));
    end = pb_write_bytes(at, 1200, BYTES_EMPTY);
    return request(NODE_REQUEST_NORMAL,
                   rcbuf_copy(&h.heap.alloc, bytes_of(entry, (size_t)(end - entry))), 0);
}

static void a_new_leader_checks_a_login_once_it_has_applied_its_log(void **state)
{
    static struct checked_lock held;
    static struct rwlock lock = CHECKED_LOCK(&held);
    bool failed = true;
    for (size_t nth = 1; failed; nth++, start_over()) {
        assert_int_equal(
            auth_live_new(&(struct auth_live_opts){.alloc = &h.heap.alloc, .lock = &lock},
                          &h.opts.auth),
            0);
        h.apply_stuck = true;
        lead();
        DO((add_role(100, "deleted"), add_role(99, "deleted")));
        assert_int_equal(now().last, 12);
        assert_int_equal(NOTE(NODE_APPLIED, 11), 0);
        h.disk_stuck = true;
        starve(nth);
        h.heap.fail_on = false;
        (void)outputs();
        failed = h.heap.failure_count > 0;
        DO(starve(0));
        const struct bytes entry = rcbuf_bytes(raft_entries(h.n->core, 13, 14)->data);
        assert_int_equal(pb_first(pb_first(entry, 100).data, 2).data.len, 0);
        auth_live_free(h.opts.auth);
    }
}

static void a_learner_is_promoted_with_nine_tenths_of_the_log(void **state)
{
    h.restored.snapshot.conf.learners[h.restored.snapshot.conf.learner_count++] = 4;
    follow();
    assert_int_equal(propose_change(NODE_REQUEST_PROMOTE, PB_ADD_NODE, 4), E_NOT_LEADER);
    DO(append(START, 9, 1, START));
    win();
    assert_int_equal(propose_change(NODE_REQUEST_PROMOTE, PB_ADD_NODE, 5), E_MEMBER_NOT_FOUND);
    assert_int_equal(propose_change(NODE_REQUEST_PROMOTE, PB_ADD_NODE, 2), E_MEMBER_NOT_LEARNER);
    DO(HEAR(APP_RESP, 4, .index = 17));
    assert_int_equal(propose_change(NODE_REQUEST_PROMOTE, PB_ADD_NODE, 4), E_LEARNER_NOT_READY);
    DO(HEAR(APP_RESP, 4, .index = 18));
    DO(propose_change(NODE_REQUEST_PROMOTE, PB_ADD_NODE, 4));
    assert_int_equal(raft_entries(h.n->core, 21, 22)->type, RAFT_ENTRY_CONF_CHANGE);
}

static void a_full_disk_takes_nothing_that_needs_a_write(void **state)
{
    follow();
    DO(append(START, 1, 1, START));
    DO((HEAR(HEARTBEAT, 2, .commit = START + 1), fill_disk(true)));
    assert_int_equal(put(1), E_STEPPED_ASIDE);
    assert_false(snapshot(20, false));
    EXPECT((append(START + 1, 1, 1, START), forward(RAFT_ENTRY_NORMAL, 1, 0)), "");
    EXPECT((HEAR(PRE_VOTE, 3, .term = 1), HEAR(VOTE, 3), HEAR(TIMEOUT_NOW, 2)), "");
    EXPECT(HEAR(HEARTBEAT, 2), "HeartbeatResp>2");
    assert_int_equal(ticks_until("write", E), 0);
    fill_disk(false);
    assert_int_equal(ticks_until("write", E), 3);
    start_over();
    alone();
    fill_disk(true);
    assert_int_equal(put(1), E_QUOTA);
}

static void a_full_disk_raises_the_alarm_when_there_is_memory(void **state)
{
    const struct health_disks low = {.store_stalled = true};
    alone();
    starve(1);
    node_raft_disks(h.n, &low);
    EXPECT(starve(0), "");
    DO((node_raft_disks(h.n, &low), tick()));
    assert_int_equal(count_of("no-space"), 1);
}

static void only_a_sole_voter_in_a_trickle_lets_its_commit_index_wait(void **state)
{
    alone();
    for (int i = 0; i < 4; i++) {
        atomic_store(&h.status.trickles, i % 2 == 1);
        atomic_store(&h.status.archived, i / 2 == 1);
        DO(put(1));
        assert_int_equal(ticks_until("write", T), i == 1 ? 31 : 3);
    }
}

/* --- reads ------------------------------------------------------------------------------------ */

static void a_round_is_repeated_until_its_own_answer_comes(void **state)
{
    h.opts.timeout_ns = 2 * E * TICK_NS;
    h.opts.election_ticks = 10 * E;
    follow();
    EXPECT(NOTE(NODE_CONFIRM), "ReadIndex>2");
    EXPECT(read_index(), "");
    assert_int_equal(ticks_until("ReadIndex", E), 5);
    EXPECT(append(START, 1, 0, START + 1),
           "sync:11+1 span:11+1 ReadIndex>2 synced:11 AppResp>2:11");
    EXPECT(append(START + 1, 1, 1, START + 2), "sync:12+1+1terms span:12+1 synced:12 AppResp>2:12");
    struct raft_entry v[] = {{TERM, 13, RAFT_ENTRY_CONF_CHANGE, NULL}, {TERM, 14, 0, NULL}};
    DO(HEAR(APP, 2, .index = 12, .log_term = TERM, .commit = 14, .entries = v, .entry_count = 2));
    assert_int_equal(count_of("ReadIndex"), 1);
    struct raft_entry context = {.data = zeros(9)};
    endian_store_be64(context.data->data, h.n->round_id);
    EXPECT(HEAR(READ_INDEX_RESP, 2, .index = 9, .entries = &context, .entry_count = 1), "");
    rcbuf_unref(context.data);
    context.data = zeros(8);
    EXPECT(HEAR(READ_INDEX_RESP, 2, .index = 9, .entries = &context, .entry_count = 1), "");
    ticks(2 * E - 5);
    endian_store_be64(context.data->data, h.n->round_id);
    EXPECT(HEAR(READ_INDEX_RESP, 2, .index = 9, .entries = &context, .entry_count = 1),
           "read-ok:9/confirm");
    EXPECT(HEAR(READ_INDEX_RESP, 2, .index = 9, .entries = &context, .entry_count = 1), "");
    rcbuf_unref(context.data);
}

static void a_new_leader_fails_the_round_but_keeps_its_confirmation(void **state)
{
    start();
    EXPECT((read_index(), NOTE(NODE_CONFIRM)), "");
    EXPECT(HEAR(HEARTBEAT, 2), "lead:2 HeartbeatResp>2 ReadIndex>2");
    EXPECT(HEAR(HEARTBEAT, 3, .term = TERM + 1),
           "lead:3 E_LEADER_CHANGED HeartbeatResp>3 ReadIndex>3 sync");
    assert_true(h.n->round_confirm);
}

static void a_punctual_read_times_out_while_it_waits_for_its_round(void **state)
{
    h.opts.timeout_ns = 5 * TICK_NS;
    h.waiters[2].punctual = true;
    follow();
    DO(read_index());
    DO((read_index(), read_index()));
    assert_int_equal(ticks_until("E_TIMEOUT E_TIMEOUT", E), 5);
    assert_int_equal(ticks_until("E_TIMEOUT", E), 5);
    assert_int_equal(count_of("E_TIMEOUT"), 1);
}

static void the_reads_of_the_next_round_are_refused_too(void **state)
{
    start();
    h.waiters[2].moves = true;
    DO(read_index());
    DO((read_index(), read_index()));
    assert_int_not_equal(ticks_until("E_STEPPED_ASIDE", T - 1), 0);
    assert_int_equal(count_of("E_STEPPED_ASIDE"), 1);
    EXPECT(node_raft_diverged(h.n, true), "E_STEPPED_ASIDE E_STEPPED_ASIDE");
}

static void a_sole_voter_reads_alone_once_it_has_applied_what_others_may_have_shown(void **state)
{
    h.restored.snapshot.conf.voter_count = 2;
    follow();
    win();
    h.apply_stuck = true;
    DO((put(1), put(1)));
    DO(ack(2));
    DO(change(12, RAFT_CONF_REMOVE_NODE, 2));
    for (raft_index index = 12; index <= 13; index++) {
        DO(NOTE(NODE_APPLIED, index));
        assert_int_equal(atomic_load(&h.status.reads_alone), index == 13);
    }
}

/* The queue of outputs grows in powers of two, from 16. */
static void any_number_of_waiters_is_answered(void **state)
{
    for (size_t i = 0; i < 30; i++, start_over()) {
        const size_t count = 13 + i % 5;
        lead();
        h.heard[2] = h.heard[3] = false;
        for (size_t k = 0; k < count; k++)
            assert_int_equal(i / 5 == 5 ? node_raft_move_leader(h.n, 3, waiter()) : read_index(),
                             0);
        (void)outputs();
        switch (i / 5) {
        case 0: DO(HEAR(HEARTBEAT, 2, .term = TERM + 2)); break;
        case 1: DO(node_raft_tick(h.n, h.now_ns += T * TICK_NS)); break;
        case 2: DO(node_raft_diverged(h.n, true)); break;
        case 3: DO((put(1), node_raft_stop(h.n))); break;
        default: DO(node_raft_stop(h.n));
        }
        assert_int_equal(count_of("E_"), count + (i / 5 == 3));
    }
}

/* --- leadership ------------------------------------------------------------------------------- */

static void a_move_ends_with_its_transferee_its_timeout_or_the_stop(void **state)
{
    lead();
    EXPECT(node_raft_move_leader(h.n, 1, waiter()), "ok");
    EXPECT(node_raft_move_leader(h.n, 3, waiter()), "TimeoutNow>3");
    EXPECT(put(1), "");
    assert_int_equal(ticks_until("E_LEADER_TRANSFER_TIMEOUT", 2 * T), T);
    DO((ack(2), ack(3), node_raft_move_leader(h.n, 3, waiter())));
    EXPECT(node_raft_move_leader(h.n, 1, waiter()), "ok");
    EXPECT(node_raft_stop(h.n), "write stopping E_STOPPED");
}

static void a_handover_lasts_one_election_timeout(void **state)
{
    lead();
    EXPECT(node_raft_hand_over(h.n), "TimeoutNow>2");
    ticks(E - 1);
    assert_false(atomic_load(&h.status.handed_over));
    ticks(1);
    assert_true(atomic_load(&h.status.handed_over));
    assert_int_equal(ticks_until("TimeoutNow", 2 * E), 0);
    start_over();
    start();
    DO(node_raft_hand_over(h.n));
    assert_true(atomic_load(&h.status.handed_over));
    start_over();
    follow();
    EXPECT((node_raft_hand_over(h.n), HEAR(TIMEOUT_NOW, 2)), "");
    assert_true(atomic_load(&h.status.handed_over));
    EXPECT(node_raft_peer_gone(h.n, 2), "lead");
    h.heard[2] = false;
    assert_int_equal(ticks_until("PreVote", E - 1), 0);
}

static void a_former_leader_stays_until_its_successor_leads(void **state)
{
    lead();
    DO(node_raft_hand_over(h.n));
    DO((put(1), HEAR(VOTE_RESP, 2, .term = TERM + 2, .reject = true)));
    assert_false(atomic_load(&h.status.handed_over));
    DO(HEAR(HEARTBEAT, 2));
    assert_true(atomic_load(&h.status.handed_over));
}

static void a_leader_that_loses_its_quorum_names_an_heir(void **state)
{
    lead();
    h.heard[2] = h.heard[3] = false;
    DO(put(1));
    assert_int_not_equal(ticks_until("TimeoutNow>2", 3 * E), 0);
    assert_true(h.sent.type == RAFT_MSG_TIMEOUT_NOW && h.sent.from == 1 && h.sent.term == TERM + 1);
}

static void after_a_yield_every_second_response_overtakes(void **state)
{
    follow();
    ticks(1);
    node_raft_report(h.n, &(struct health_report){.from = 2, .to = 1, .yield = {TERM - 1, 1, 0}});
    for (int i = 0; i < 4; i++) {
        ticks(1);
        assert_int_equal(h.sent.log_term, i % 2 == 0 ? TERM : 0);
    }
}

static void a_sole_voter_that_has_heard_a_leader_does_not_campaign_at_once(void **state)
{
    h.restored.snapshot.conf.voter_count = 1;
    start();
    EXPECT(HEAR(HEARTBEAT, 2), "lead:2 HeartbeatResp>2");
}

static void the_election_timer_waits_for_any_write(void **state)
{
    start();
    h.disk_stuck = true;
    EXPECT(HEAR(VOTE_RESP, 2, .term = TERM + 1, .reject = true), "sync");
    ticks(2 * E);
    assert_int_equal(now().state, RAFT_FOLLOWER);
}

static void voters_take_turns_after_the_leaders_end(void **state)
{
    h.restored.snapshot.conf.voters[h.restored.snapshot.conf.voter_count++] = 4;
    follow();
    h.heard[2] = false;
    EXPECT(node_raft_peer_gone(h.n, 3), "");
    EXPECT(node_raft_peer_gone(h.n, 2), "lead PreVote>2 PreVote>3 PreVote>4");
    for (int turn = 1; turn <= 3; turn++)
        assert_int_equal(ticks_until("PreVote", E), 3);
    start_over();
    h.restored.snapshot.conf.voter_count = 2;
    follow();
    EXPECT(node_raft_peer_gone(h.n, 2), "lead PreVote>2");
}

static void a_removed_leader_is_given_up_whenever_it_is_heard(void **state)
{
    follow();
    h.apply_stuck = true;
    DO(append(START, 1, 1, START + 1));
    EXPECT(change(START + 1, RAFT_CONF_REMOVE_NODE, 2), "sync+1terms conf-done:11 lead PreVote>3");
    assert_int_equal(now().lead, 0);
    DO(HEAR(HEARTBEAT, 2));
    h.heard[2] = false;
    assert_int_equal(now().lead, 2);
    ticks(1);
    assert_int_equal(now().lead, 0);
}

static void a_deposed_leader_shows_that_it_lives(void **state)
{
    h.restored.snapshot.conf = (struct raft_conf_state){.voters = {2, 3, 4}, .voter_count = 3};
    h.opts.id = 4;
    lead();
    EXPECT(HEAR(HEARTBEAT, 2, .term = TERM + 2),
           "Heartbeat>2 Heartbeat>3 lost:3 lead:2 HeartbeatResp>2 sync+1terms");
}

static void a_false_report_that_cost_an_election_makes_the_member_wary(void **state)
{
    for (int waited = 60 * E - 1; waited <= 60 * E; waited++, start_over()) {
        follow();
        DO((node_raft_peer_gone(h.n, 2), HEAR(HEARTBEAT, 2)));
        DO(node_raft_peer_gone(h.n, 2));
        assert_int_equal(now().lead, 0);
        DO((HEAR(HEARTBEAT, 2, .term = TERM + 1), HEAR(HEARTBEAT, 3, .term = TERM)));
        assert_string_equal(logged.text, "");
        DO(HEAR(APP, 2, .term = TERM));
        assert_non_null(strstr(logged.text, "delaying early elections former-leader-id=2"));
        ticks(waited);
        h.heard[2] = false;
        DO(node_raft_peer_gone(h.n, 2));
        for (int i = 0; waited < 60 * E && i < E / 2; i++) {
            DO(node_raft_peer_gone(h.n, 2));
            assert_int_equal(now().lead, 2);
            ticks(1);
        }
        assert_int_equal(now().lead, 0);
    }
}

/* Returns the ticks for which the election timer stands still after a vote with a slow sync. */
static int patience_after_vote(int sync_ticks)
{
    int count = 0;
    h.disk_stuck = true;
    DO(HEAR(VOTE, 3, .term = now().hard_state.term + 1, .index = START, .log_term = TERM));
    for (int i = 0; i < sync_ticks; i++)
        assert_true(node__election_waits(h.n));
    h.disk_stuck = false;
    (void)outputs();
    while (count < 100 * E && node__election_waits(h.n))
        count++;
    return count;
}

static void patience_grows_with_slow_syncs_and_failed_ballots(void **state)
{
    start();
    assert_int_equal(patience_after_vote(3), 6);
    assert_int_equal(patience_after_vote(0), E);
    assert_int_equal(patience_after_vote(1), 2 * E + 2);
    assert_int_equal(patience_after_vote(10 * E), 16 * E);
    DO(HEAR(HEARTBEAT, 3));
    ticks(E);
    assert_int_equal(patience_after_vote(0), 0);
    EXPECT(node_raft_advance(h.n, 2 * E), "");
    assert_int_equal(ticks_until("PreVote", E), 1);
}

/* --- the end ---------------------------------------------------------------------------------- */

static void a_stop_writes_the_commit_index_and_refuses_everything(void **state)
{
    follow();
    DO(append(START, 2, 1, START));
    DO(HEAR(HEARTBEAT, 2, .commit = START + 1));
    EXPECT((put(1), read_index()), "register Prop>2+1 ReadIndex>2");
    starve(1);
    assert_int_equal(node_raft_stop(h.n), E_NOMEM);
    starve(0);
    EXPECT((put(1), read_index(), node_raft_stop(h.n)),
           "write+1terms E_STOPPED E_STOPPED E_STOPPED stopping");
    assert_true(atomic_load(&h.status.stopped));
    assert_int_equal(node_raft_stop(h.n), 0);
    assert_int_equal(put(1), E_STOPPED);
    assert_int_equal(read_index(), E_STOPPED);
    assert_int_equal(node_raft_move_leader(h.n, 2, waiter()), E_STOPPED);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, 1, 0), E_AGAIN);
    assert_false(snapshot(20, false));
    EXPECT(repeat(7, TERM), "");
    EXPECT(HEAR(HEARTBEAT, 2, .commit = START + 2), "HeartbeatResp>2 write span:12+1");
}

static void outputs_that_nobody_took_are_freed(void **state)
{
    struct node_raft_output o;
    lead();
    h.disk_stuck = true;
    DO(forward(RAFT_ENTRY_NORMAL, 1, 0));
    assert_int_equal(ack(2), 0);
    assert_int_equal(ack(3), 0);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, 1, 0), 0);
    assert_int_equal(node_raft_take(h.n, &o), 1);
    say_output(&o);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, 1, 0), 0);
    assert_int_equal(forward(RAFT_ENTRY_NORMAL, 1, 0), 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_message_has_one_mark_and_one_mebibyte),
        CASE(a_lost_promise_is_awaited_for_two_ticks),
        CASE(what_no_member_could_write_or_hold_is_not_taken),
        CASE(queues_have_limits),
        CASE(a_backlog_of_apply_refuses_writes_and_later_revocations),
        CASE(a_timeout_runs_from_the_arrival_or_the_first_tick),
        CASE(a_repeat_does_not_wait_for_a_leader),
        CASE(a_blank_member_proposes_nothing_before_it_has_synced_an_entry_of_a_leader),
        CASE(a_canceled_write_ends_early_only_without_a_leader),
        CASE(a_proposal_without_memory_waits),
        CASE(only_the_removal_of_the_last_voter_is_dropped),
        CASE(a_change_waits_for_the_last_one_only_if_that_is_in_force),
        CASE(a_new_leader_checks_a_login_once_it_has_applied_its_log),
        CASE(a_learner_is_promoted_with_nine_tenths_of_the_log),
        CASE(a_full_disk_takes_nothing_that_needs_a_write),
        CASE(a_full_disk_raises_the_alarm_when_there_is_memory),
        CASE(only_a_sole_voter_in_a_trickle_lets_its_commit_index_wait),
        CASE(a_round_is_repeated_until_its_own_answer_comes),
        CASE(a_new_leader_fails_the_round_but_keeps_its_confirmation),
        CASE(a_punctual_read_times_out_while_it_waits_for_its_round),
        CASE(the_reads_of_the_next_round_are_refused_too),
        CASE(a_sole_voter_reads_alone_once_it_has_applied_what_others_may_have_shown),
        CASE(any_number_of_waiters_is_answered),
        CASE(a_move_ends_with_its_transferee_its_timeout_or_the_stop),
        CASE(a_handover_lasts_one_election_timeout),
        CASE(a_former_leader_stays_until_its_successor_leads),
        CASE(a_leader_that_loses_its_quorum_names_an_heir),
        CASE(after_a_yield_every_second_response_overtakes),
        CASE(a_sole_voter_that_has_heard_a_leader_does_not_campaign_at_once),
        CASE(the_election_timer_waits_for_any_write),
        CASE(voters_take_turns_after_the_leaders_end),
        CASE(a_removed_leader_is_given_up_whenever_it_is_heard),
        CASE(a_deposed_leader_shows_that_it_lives),
        CASE(a_false_report_that_cost_an_election_makes_the_member_wary),
        CASE(patience_grows_with_slow_syncs_and_failed_ballots),
        CASE(a_stop_writes_the_commit_index_and_refuses_everything),
        CASE(outputs_that_nobody_took_are_freed),
    };
    return cmocka_run_group_tests_name("node: requests and elections", tests, NULL, NULL);
}
