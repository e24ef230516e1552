/* The raft half alone: appends, the entries in memory, and snapshots. */
#include "health/health_int.h"
#include "node/node_space.h"

#include "raft_half.h"

enum { OVERHEAD = 64 }; /* of an entry in memory */

static void commit_put(size_t bytes)
{
    DO(put(bytes));
    DO(ack(2));
}

/* --- appends ---------------------------------------------------------------------------------- */

static void acknowledgements_are_merged_and_not_repeated(void **state)
{
    follow();
    EXPECT((append(10, 1, 1, 10), append(11, 1, 1, 10), append(11, 1, 1, 10)),
           "sync:11+2 AppResp>2:12");
    EXPECT(append(12, 0, 0, 11), "span:11+1");
    EXPECT(append(12, 0, 0, 11), "AppResp>2:12");
    EXPECT((append(12, 0, 0, 11), append(13, 0, 0, 11), append(14, 0, 0, 11), append(12, 0, 0, 11)),
           "AppResp>2:12 AppResp>2!:13 AppResp>2!:14 AppResp>2:12");
    EXPECT((append(12, 0, 0, 11), append(11, 0, 0, 11)), "AppResp>2:12 AppResp>2:11");
}

static void appends_in_reverse_order_are_put_together(void **state)
{
    follow();
    DO((append(14, 1, 1, 0), append(12, 2, 1, 0), append(13, 0, 0, 0), append(11, 1, 1, 0)));
    assert_int_equal(now().last, 10);
    assert_int_equal(append(10, 1, 1, 0), 0);
    assert_int_equal(now().last, 15);
    DO((append(19, 1, 1, 0), append(16, 1, 1, 0), append(15, 1, 1, 0), append(17, 2, 1, 0)));
    assert_int_equal(now().last, 19);
    DO((append(21, 1, 1, 0), HEAR(HEARTBEAT, 2, .term = TERM + 1), append(20, 1, 1, 0)));
    DO(append(19, 1, 1, 0));
    assert_int_equal(now().last, 21);
    DO(append(30, 1, 1, 0)); /* freed with the half */
}

static void early_appends_are_limited_in_time_number_and_size(void **state)
{
    follow();
    for (int waited = T; waited <= T + 1; waited++) {
        const raft_index last = now().last;
        DO(append(last + 1, 1, 1, 0));
        ticks(waited);
        DO(append(last, 1, 1, 0));
        assert_int_equal(now().last, last + (waited == T ? 2 : 1));
    }
    for (raft_index i = 514; i > 0; i--)
        DO(append(12 + i, 1, 1, 0));
    assert_int_equal(now().last, 14 + 512);
    for (size_t extra = 0; extra <= 1; extra++) {
        const raft_index last = now().last;
        DO(append(last + 2, 63, MIB - sizeof(struct raft_entry), 0));
        DO(append(last + 1, 1, MIB - sizeof(struct raft_entry) + extra, 0));
        DO(append(last, 1, 1, 0));
        assert_int_equal(now().last, last + (extra == 0 ? 65 : 2));
    }
}

static void an_early_append_without_memory_is_forgotten(void **state)
{
    follow();
    for (size_t nth = 2; nth <= 3; nth++) {
        const raft_index last = now().last;
        starve(nth);
        h.heap.fail_on = false;
        DO(append(last + 1, 1, 1, 0));
        DO(append(last, 1, 1, 0));
        assert_int_equal(now().last, last + 1);
        ticks(T + 1);
    }
}

static void a_follower_takes_no_entries_while_too_many_wait_for_apply(void **state)
{
    h.opts.memory_limit = (uint64_t)16 * 1000; /* two buffers of 1,000 bytes */
    follow();
    h.apply_stuck = true;
    DO(append(10, 3, 1000 - OVERHEAD, 12));
    DO(append(13, 1, 1, 13));
    DO(append(14, 1, 1, 13));
    assert_int_equal(now().last, 14);
    DO(NOTE(NODE_APPLIED, h.applied = 11));
    DO(append(14, 1, 1, 14));
    DO(append(15, 1, 1, 14));
    assert_int_equal(now().last, 15);
}

static void a_joiner_commits_the_first_members_only_with_a_later_entry(void **state)
{
    struct raft_entry v[] = {
        {1, 1, 0, NULL}, {1, 2, RAFT_ENTRY_CONF_CHANGE, NULL}, {2, 3, 0, NULL}};
    for (raft_index i = 0; i < 8; i++, start_over()) {
        const raft_index commit = 2 + i % 2;
        h.restored.hard_state.commit = h.restored.snapshot.index = h.restored.snapshot.term = 0;
        start();
        DO(HEAR(APP, 2, .entries = v, .entry_count = 1, .commit = 9));
        assert_int_equal(now().hard_state.commit, 0);
        DO(HEAR(APP, 2, .index = 1, .log_term = 1, .entries = v + 1, .entry_count = 2,
                .commit = i / 2 == 0 ? commit : 1));
        if (i / 2 == 1) DO(HEAR(HEARTBEAT, 2, .commit = commit));
        if (i / 2 == 2) DO(HEAR(APP, 2, .index = commit, .log_term = commit - 1, .commit = 9));
        if (i / 2 == 3) DO(HEAR(VOTE_RESP, 3, .commit = 2, .log_term = 1));
        assert_int_equal(now().hard_state.commit, i % 2 == 1 && i / 2 < 3 ? 3 : 0);
    }
}

static void a_log_that_ends_before_the_leaders_commit_index_is_fatal(void **state)
{
    follow();
    EXPECT(HEAR(HEARTBEAT, 2, .commit = START), "HeartbeatResp>2");
    DO(HEAR(HEARTBEAT, 2, .term = TERM - 1, .commit = START + 1));
    assert_int_equal(HEAR(HEARTBEAT, 1, .commit = START + 1), E_INVAL);
    assert_false(atomic_load(&h.status.lost_log));
    EXPECT(HEAR(HEARTBEAT, 2, .commit = START + 1), "fatal(this member has lost data)");
    assert_true(atomic_load(&h.status.lost_log));
    EXPECT((HEAR(HEARTBEAT, 2, .commit = START + 2), append(START, 1, 1, 0)), "");
    assert_non_null(strstr(h.n->fatal.text, "have index 11, but its WAL ends at 10"));
}

static void a_diverged_member_only_learns_who_leads(void **state)
{
    follow();
    DO((append(START, 1, 1, START), node_raft_diverged(h.n, true)));
    assert_int_equal(append(START + 1, 1, 1, START + 2), 0);
    assert_false(snapshot(20, false));
    EXPECT(HEAR(HEARTBEAT, 3, .term = TERM + 1, .commit = START + 1), "lead:3 sync");
    assert_true(now().last == START + 1 && now().hard_state.commit == START);
    ticks(2 * E);
    h.heard[2] = false;
    ticks(1);
    assert_int_equal(now().lead, 2);
}

static void a_leader_that_has_committed_another_entry_shows_a_fork(void **state)
{
    follow();
    DO(HEAR(HEARTBEAT, 2, .term = TERM + 1));
    assert_int_equal(HEAR(APP, 2, .index = START, .log_term = TERM + 1), E_INVAL);
    assert_false(health_is_diverged(h.n->health));
    DO(HEAR(HEARTBEAT, 2, .commit = START));
    assert_true(health_is_diverged(h.n->health));
}

static void the_bytes_that_wait_for_a_sync_are_counted(void **state)
{
    follow();
    h.disk_stuck = true;
    DO(append(10, 3, 7, 10));
    assert_int_equal(h.n->health->condition.unsynced_bytes, 21);
    DO(h.disk_stuck = false);
    assert_int_equal(h.n->health->condition.unsynced_bytes, 0);
}

/* --- terms and lineage ------------------------------------------------------------------------ */

static void expect_term(size_t i, raft_index first, raft_index last, raft_index request_index)
{
    assert_int_equal(h.terms.v[i].first, first);
    assert_int_equal(h.terms.v[i].last, last);
    assert_int_equal(h.terms.v[i].request, request_index);
}

static void a_start_writes_the_terms_of_the_committed_entries(void **state)
{
    const struct node_terms in_wal = {.v = {{TERM, 4, 14, 5, 0, false}}, .count = 1};
    for (raft_index commit = 10; commit <= 12; commit += 2, start_over()) {
        struct raft_entry v[] = {{3, 11, 0, NULL}, {3, 12, 0, zeros(1)}, {3, 13, 0, NULL}};
        h.opts.terms = &in_wal;
        h.restored.entries = v;
        h.restored.entry_count = 3;
        h.restored.applied = commit;
        h.restored.hard_state = (struct raft_hard_state){3, 0, commit};
        start();
        rcbuf_unref(v[1].data);
        DO(HEAR(HEARTBEAT, 2, .term = 4));
        assert_int_equal(h.terms.count, commit == 10 ? 1 : 2);
        expect_term(0, 4, 10, 5);
        if (commit == 12) expect_term(1, 11, 12, 12);
    }
}

/* In the sender's log, term 3 begins at `first` and reaches beyond the snapshot. */
static bool snapshot_with_terms(raft_term term, raft_index first)
{
    const struct node_terms terms = {.v = {{3, first, 25, 0, 0, false}}, .count = 1};
    struct raft_entry e = {.data = node_terms_encode(&terms, &h.heap.alloc)};
    struct raft_snapshot s = {{20, 3, h.restored.snapshot.conf}, zeros(1)};
    const struct raft_message m = {RAFT_MSG_SNAP, 1, 2, term, .entries = &e, .entry_count = 1,
                                   .snapshot = &s};
    const bool accepted = node_raft_snapshot(h.n, &m);
    rcbuf_unref(e.data);
    rcbuf_unref(s.data);
    (void)outputs();
    return accepted;
}

static void a_snapshot_is_refused_if_its_terms_show_a_fork(void **state)
{
    for (raft_index first = 12; first <= 13; first++, start_over()) {
        follow();
        DO(append(10, 2, 1, 12));
        assert_false(snapshot_with_terms(TERM - 1, 12));
        assert_false(health_is_diverged(h.n->health));
        assert_int_equal(snapshot_with_terms(3, first), first == 13);
        assert_int_equal(health_is_diverged(h.n->health), first == 12);
        if (first == 13) expect_term(0, 13, 20, 0);
    }
}

/* The first request is found by the start, committed later, skipped by a snapshot, or purged. */
static void the_lineage_needs_the_first_request(void **state)
{
    struct health_lineage seen[4];
    const struct node_terms in_wal = {.v = {{1, 1, START, 0, 0, true}}, .count = 1};
    for (size_t i = 0; i < 4; i++, start_over()) {
        struct health_marks marks = {.lineage = {5, 0}};
        h.opts.terms = &in_wal;
        follow();
        if (i == 0 || i == 3) DO(append(10, 2, 1, 12));
        if (i == 3) DO(NOTE(NODE_COMPACT_LOG, 11));
        node_raft_start_lineage(h.n, &(struct health_lineage_start){.marks = marks, .wall_ms = 1});
        if (i == 1) DO(append(10, 2, 1, 12));
        if (i == 2) DO(snapshot(20, false));
        assert_true(node_raft_next_marks(h.n, &marks));
        seen[i] = marks.lineage;
    }
    assert_true(seen[0].origin == 5 && seen[0].branch != 0);
    assert_memory_equal(&seen[1], &seen[0], sizeof *seen);
    assert_true(seen[2].origin == 0 && seen[3].origin == 0);
}

/* --- entries in memory ------------------------------------------------------------------------ */

static void applied_entries_stay_up_to_a_size_that_shrinks_with_age(void **state)
{
    follow();
    DO(append(10, 16, MIB - OVERHEAD, 26));
    assert_int_equal(now().first, 11);
    DO(append(26, 1, MIB - OVERHEAD, 27));
    assert_int_equal(now().first, 12);
    ticks(199);
    assert_int_equal(now().first, 12);
    ticks(1);
    assert_int_equal(now().first, 27);
    ticks(100);
    DO(append(27, 2, MIB, 29));
    assert_int_equal(now().first, 28);
}

static void an_entry_leaves_memory_only_after_its_sync(void **state)
{
    h.opts.memory_limit = (uint64_t)16 * 1000;
    follow();
    DO(append(10, 1, 1, 11));
    DO(snapshot(20, false));
    h.disk_stuck = true;
    DO(append(20, 2, 1000 - OVERHEAD, 22));
    assert_int_equal(now().first, 21);
    DO(h.disk_stuck = false);
    assert_int_equal(now().first, 22);
}

static void entries_are_sent_while_they_are_smaller_than_the_store(void **state)
{
    h.opts.floor_by_size = true;
    follow();
    DO(append(10, 10, 100 - 16, 20));
    for (uint64_t bytes = 301; bytes >= 300; bytes--) {
        node_raft_store_bytes(h.n, bytes);
        DO(NOTE(NODE_COMPACT_LOG, 20));
        assert_int_equal(now().floor, bytes == 301 ? 17 : 18);
    }
    assert_int_equal(node_log_sizes_reach(&h.n->sizes, UINT64_MAX), 18);
}

static void a_member_without_followers_keeps_no_applied_entry(void **state)
{
    h.restored.snapshot.conf.voter_count = 1;
    EXPECT(start(), "sync leader:3 lead:1 sync:11+1 span:11+1");
    DO(put(1));
    assert_int_equal(now().first, now().last + 1);
}

static void a_barrier_raises_the_floor_once_it_is_applied(void **state)
{
    follow();
    DO(append(10, 5, 1, 11));
    DO((NOTE(NODE_BARRIER, 12), NOTE(NODE_BARRIER, 11)));
    assert_int_equal(now().floor, 10);
    DO(append(15, 0, 0, 12));
    ticks(1);
    assert_int_equal(now().floor, 12);
    DO(append(15, 0, 0, 15));
    DO(NOTE(NODE_BARRIER, 13));
    assert_int_equal(now().floor, 13);
    DO((change(14, RAFT_CONF_ADD_LEARNER, 0), change(15, RAFT_CONF_ADD_NODE, 0)));
    DO(change(15, RAFT_CONF_ADD_LEARNER, 4));
    EXPECT(NOTE(NODE_APPLIED, 15, .ack = true), "noted:15");
    assert_int_equal(now().floor, 14);
}

/* --- receiving a store ------------------------------------------------------------------------ */

static void arrive(struct node_arrival *a, raft_term term)
{
    *a = (struct node_arrival){.term = term};
    node_raft_arrival(h.n, a);
}

static void the_slot_is_taken_until_the_snapshot_is_applied(void **state)
{
    struct node_arrival a;
    follow();
    h.apply_stuck = true;
    DO(append(10, 1, 1, 11));
    assert_false(node__transfer_arrives(h.n) || node__transfer_progresses(h.n));
    EXPECT(arrive(&a, TERM), "receive");
    starve(1);
    assert_false(snapshot(20, false));
    starve(0);
    assert_true(snapshot(20, false));
    EXPECT(node_raft_arrival_end(h.n, &a), "sync+snapshot+0terms install:20 AppResp>2:20");
    assert_int_equal(NOTE(NODE_APPLIED, 11), 0);
    assert_true(node__transfer_arrives(h.n) && node__transfer_progresses(h.n));
    assert_false(snapshot(20, false));
    EXPECT(arrive(&a, TERM), "AppResp>2:20");
    assert_int_equal(ticks_until("refuse(another snapshot is being installed)", 2 * T), T);
    EXPECT(arrive(&a, TERM), "");
    ticks(5);
    h.apply_stuck = false;
    assert_string_equal(outputs(), "receive");
    assert_int_equal(ticks_until("abort(the transfer has stalled)", 2 * T), T);
    node_raft_arrival_end(h.n, &a);
}

static void a_snapshot_that_raft_would_ignore_is_refused_at_once(void **state)
{
    struct node_arrival a;
    follow();
    EXPECT(arrive(&a, TERM - 1), "refuse(its sender is no longer the leader)");
    EXPECT((fill_disk(true), arrive(&a, TERM)), "refuse(the disk is full)");
    DO((fill_disk(false), node_raft_diverged(h.n, true)));
    EXPECT(arrive(&a, TERM), "refuse(the member has stepped aside)");
    EXPECT((node_raft_stop(h.n), arrive(&a, TERM)), "stopping refuse(the member is stopping)");
}

static void a_donors_store_replaces_a_damaged_one_after_a_sync(void **state)
{
    struct node_arrival a;
    for (size_t changed = 0; changed <= 3; changed++, start_over()) {
        struct raft_entry v[] = {{2, 11, changed == 0, NULL},
                                 {2, 12, changed == 1, NULL},
                                 {2, 13, changed == 2, NULL},
                                 {2, 14, changed == 3, NULL}};
        follow();
        h.apply_stuck = true;
        DO(HEAR(APP, 2, .index = 10, .log_term = TERM, .commit = 14, .entries = v,
                .entry_count = 4));
        DO((NOTE(NODE_APPLIED, 11), NOTE(NODE_DAMAGED, 12)));
        h.restored.snapshot.conf.voter_count = 2;
        assert_true(snapshot(13, true));
        EXPECT(arrive(&a, TERM), "sync+1terms AppResp>2:14 repair:13");
        assert_int_equal(raft_conf(h.n->core)->voter_count, 2);
        EXPECT((NOTE(NODE_APPLIED, 13), NOTE(NODE_REPAIRED)), "receive");
        node_raft_arrival_end(h.n, &a);
        ticks(1);
        assert_int_equal(now().floor, changed == 1 || changed == 2 ? 13 : 10);
    }
}

static void a_donors_impossible_members_are_fatal(void **state)
{
    follow();
    DO(NOTE(NODE_DAMAGED, START));
    h.restored.snapshot.conf.voter_count = 0;
    h.restored.snapshot.conf.learners[h.restored.snapshot.conf.learner_count++] = 1;
    EXPECT(snapshot(START, true),
           "sync AppResp>2:10 fatal(cannot use the members of a donor's store)");
}

static void a_repair_outlasts_a_lack_of_memory(void **state)
{
    bool failed = true;
    for (size_t nth = 1; failed; nth++, start_over()) {
        follow();
        DO(NOTE(NODE_DAMAGED, START));
        assert_true(snapshot(START, true));
        h.disk_stuck = true;
        starve(nth);
        (void)outputs();
        const int rc = node_raft_persisted(h.n, h.seq);
        failed = h.heap.failure_count > 0;
        assert_true(rc == 0 || rc == E_NOMEM);
        starve(0);
        h.disk_stuck = false;
        h.apply_stuck = true;
        assert_non_null(strstr(outputs(), "repair:10"));
    }
}

static void only_the_leaders_donation_replaces_the_log(void **state)
{
    start();
    assert_false(snapshot(20, true));
    assert_int_equal(now().lead, 0);
    DO(HEAR(HEARTBEAT, 2));
    assert_true(snapshot(20, true));
}

/* --- sending a store -------------------------------------------------------------------------- */

/* Member 3 lacks the entries before the start, and is being sent a snapshot. */
static void lead_with_transfer(void)
{
    follow();
    win();
    ticks(1);
    EXPECT(HEAR(APP_RESP, 3, .index = START, .reject = true), "Snap>3:11+1");
    h.heard[3] = true;
}

static void the_floor_waits_for_the_receiver_of_a_snapshot(void **state)
{
    for (int caught_up = 0; caught_up <= 1; caught_up++, start_over()) {
        lead_with_transfer();
        commit_put(1);
        DO(NOTE(NODE_COMPACT_LOG, 12));
        assert_true(now().floor == 10 && now().first == 11);
        DO((node_raft_snapshot_sent(h.n, 3, true), HEAR(APP_RESP, 3, .index = 11)));
        ticks(1);
        assert_int_equal(node_wal_kept_from(&h.status, NODE_PLENTY_BYTES), 11);
        assert_int_equal(node_wal_kept_from(&h.status, NODE_PLENTY_BYTES - 1), 0);
        if (caught_up == 1) DO(ack(3));
        if (caught_up == 0) ticks(298);
        assert_int_equal(now().floor, 10);
        ticks(1);
        assert_int_equal(now().floor, 12);
    }
}

static void the_floor_waits_for_any_receiver(void **state)
{
    for (raft_id receiver = 2; receiver <= 3; receiver++, start_over()) {
        follow();
        DO(HEAR(TIMEOUT_NOW, 2));
        DO(HEAR(VOTE_RESP, 2));
        DO(ack(5 - receiver));
        ticks(1);
        DO(HEAR(APP_RESP, receiver, .index = START, .reject = true));
        DO(NOTE(NODE_COMPACT_LOG, 11));
        assert_int_equal(now().floor, START);
    }
}

static void a_transfer_is_canceled_after_silence_or_with_the_leadership(void **state)
{
    lead_with_transfer();
    h.heard[3] = false;
    assert_int_equal(ticks_until("cancel(the member does not respond)", 2 * T), T + E - 2);
    EXPECT(tick(), "Heartbeat>2 Heartbeat>3 cancel(the member does not respond)");
    EXPECT((tick(), node_raft_snapshot_sent(h.n, 3, false)), "Heartbeat>2 Heartbeat>3");
    start_over();
    lead_with_transfer();
    DO(HEAR(HEARTBEAT, 2, .term = TERM + 2));
    win();
    EXPECT(HEAR(APP_RESP, 3, .index = START + 1, .reject = true), "");
    assert_int_equal(ticks_until("cancel(leadership has changed)", E), 1);
}

static void a_snapshot_without_memory_is_tried_again(void **state)
{
    bool failed = true;
    for (size_t nth = 1; failed; nth++, start_over()) {
        follow();
        win();
        ticks(1);
        h.heard[3] = true;
        assert_int_equal(HEAR(APP_RESP, 3, .index = START, .reject = true), 0);
        starve(nth);
        h.heap.fail_on = false;
        const bool sent = strcmp(outputs(), "Snap>3:11+1") == 0;
        assert_true(sent || strstr(said.text, "Snap") == NULL);
        failed = h.heap.failure_count > 0;
        starve(0);
        assert_true(sent || ticks_until("Snap>3:11+1", E) > 0);
    }
}

static void two_members_are_sent_snapshots_independently(void **state)
{
    h.restored.snapshot.conf.learners[h.restored.snapshot.conf.learner_count++] = 4;
    lead_with_transfer();
    EXPECT(HEAR(APP_RESP, 4, .index = START, .reject = true), "Snap>4:11+1");
    assert_true(node__transfer_runs(h.n, 3) && node__transfer_runs(h.n, 4));
    assert_in_range(ticks_until("cancel", 2 * T), T, T + E);
    DO((node_raft_snapshot_sent(h.n, 3, true), ack(3)));
    assert_int_equal(ticks_until("cancel", 1), 1);
    assert_int_equal(h.n->transfers.receiver_count, 1);
    assert_int_equal(ticks_until("cancel", 1), 1);
    node_raft_snapshot_sent(h.n, 4, false);
    assert_int_equal(ticks_until("cancel", 1), 0);
}

static void a_failure_is_followed_by_one_pause_however_short_a_tick_is(void **state)
{
    for (int64_t tick_ns = 1; tick_ns <= TICK_NS; tick_ns *= 100, start_over()) {
        h.opts.tick_ns = tick_ns;
        h.opts.timeout_ns = T * tick_ns;
        lead_with_transfer();
        node_raft_snapshot_sent(h.n, 3, false);
        const uint32_t pause = h.n->transfers.receivers[0].pause_ticks;
        assert_in_range(pause, 2, 4);
        assert_int_equal(ticks_until("Snap", E), pause);
    }
}

static void ask_for_store(uint64_t serial, bool damaged)
{
    node_raft_report(h.n, &(struct health_report){.from = 3,
                                                  .to = 1,
                                                  .reasons = damaged << HEALTH_STORE_DAMAGED,
                                                  .repair_serial = serial});
}

static void a_donation_runs_for_as_long_as_it_is_asked_for(void **state)
{
    follow();
    ticks(1);
    ask_for_store(1, true);
    for (size_t nth = 1; nth <= 2; nth++) {
        starve(nth);
        assert_int_equal(node_raft_tick(h.n, h.now_ns), 0);
        starve(0);
        assert_string_equal(outputs(), "");
    }
    assert_int_equal(ticks_until("Snap>3!:10", E), 1);
    ask_for_store(2, true);
    for (int i = 0; i < 4; i++) {
        assert_int_equal(ticks_until("Snap", 1), 0);
        assert_null(strstr(said.text, "cancel"));
    }
    node_raft_snapshot_sent(h.n, 3, true);
    assert_int_equal(ticks_until("Snap>3!:10", E), 1);
    ask_for_store(0, false);
    assert_int_equal(ticks_until("cancel(the member no longer asks for it)", E), 1);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(acknowledgements_are_merged_and_not_repeated),
        CASE(appends_in_reverse_order_are_put_together),
        CASE(early_appends_are_limited_in_time_number_and_size),
        CASE(an_early_append_without_memory_is_forgotten),
        CASE(a_follower_takes_no_entries_while_too_many_wait_for_apply),
        CASE(a_joiner_commits_the_first_members_only_with_a_later_entry),
        CASE(a_log_that_ends_before_the_leaders_commit_index_is_fatal),
        CASE(a_diverged_member_only_learns_who_leads),
        CASE(a_leader_that_has_committed_another_entry_shows_a_fork),
        CASE(the_bytes_that_wait_for_a_sync_are_counted),
        CASE(a_start_writes_the_terms_of_the_committed_entries),
        CASE(a_snapshot_is_refused_if_its_terms_show_a_fork),
        CASE(the_lineage_needs_the_first_request),
        CASE(applied_entries_stay_up_to_a_size_that_shrinks_with_age),
        CASE(an_entry_leaves_memory_only_after_its_sync),
        CASE(entries_are_sent_while_they_are_smaller_than_the_store),
        CASE(a_member_without_followers_keeps_no_applied_entry),
        CASE(a_barrier_raises_the_floor_once_it_is_applied),
        CASE(the_slot_is_taken_until_the_snapshot_is_applied),
        CASE(a_snapshot_that_raft_would_ignore_is_refused_at_once),
        CASE(a_donors_store_replaces_a_damaged_one_after_a_sync),
        CASE(a_donors_impossible_members_are_fatal),
        CASE(a_repair_outlasts_a_lack_of_memory),
        CASE(only_the_leaders_donation_replaces_the_log),
        CASE(the_floor_waits_for_the_receiver_of_a_snapshot),
        CASE(the_floor_waits_for_any_receiver),
        CASE(a_transfer_is_canceled_after_silence_or_with_the_leadership),
        CASE(a_snapshot_without_memory_is_tried_again),
        CASE(two_members_are_sent_snapshots_independently),
        CASE(a_failure_is_followed_by_one_pause_however_short_a_tick_is),
        CASE(a_donation_runs_for_as_long_as_it_is_asked_for),
    };
    return cmocka_run_group_tests_name("node: log and snapshots", tests, NULL, NULL);
}
