/* When the apply half commits, compacts, snapshots, defragments and replaces its store. */
#include "apply_half.h"

enum { KIB = 1024, MIB = 1024 * KIB, NO_LEASE = 99 };

/* --- commits ---------------------------------------------------------------------------------- */

static void test_a_change_is_committed_after_the_interval_or_at_the_limit(void **state)
{
    h.opts.commit_interval_ns = SECOND;
    h.opts.commit_limit = 3;
    start();
    assert_int_equal(node_apply_deadline(w.apply), INT64_MAX);
    DO((put(0), work(), pass(TICK), put(0)), "");
    DO(pass(SECOND - TICK - 1), "");
    assert_int_equal(node_apply_deadline(w.apply), ++w.now_ns);
    ALONE(tick(), "commit=12");
    DO(put(0), "");
    assert_int_equal(node_apply_deadline(w.apply), INT64_MAX);
    DO((committed(), empty(1)), "");
    DO(empty(2), "commit=15");
    DO(empty(2), "");
    ALONE(committed(), "commit=18");
    DO((committed(), flush(), empty(1)), "");
    ALONE(flush(), "commit=19");
}

static void test_entries_without_effect_are_committed_after_four_megabytes(void **state)
{
    start();
    for (int round = 0; round < 2; round++) {
        DO(hand(4, RAFT_ENTRY_NORMAL, put_of_size(MIB, "k", NO_LEASE)), "");
        DO((empty(1), work(), submit(put_of_size(0, "k", NO_LEASE))),
           round == 0 ? "commit=16" : "commit=22");
        committed();
    }
    DO((put(0), hand(5, RAFT_ENTRY_NORMAL, put_of_size(MIB, "k", NO_LEASE))), "");
}

static void test_only_the_first_entry_of_a_sole_founder_waits_longer(void **state)
{
    for (int row = 0; row < 3; row++, restart()) {
        w.status.health.lineage.alone = row != 1;
        if (row != 2) h.last = h.opts.replay_index = h.opts.snapshot_index = 0;
        h.opts.ready = false;
        DO(start(), "publish");
        DO(put(0), "");
        const int64_t usual_ns = w.now_ns + h.opts.commit_interval_ns;
        assert_int_equal(node_apply_deadline(w.apply), usual_ns + (row == 0 ? ELECTION : 0));
        DO(put(0), "");
        assert_int_equal(node_apply_deadline(w.apply), usual_ns);
    }
}

static void start_with_rare_commits(void)
{
    h.opts.commit_interval_ns = TICK;
    h.opts.rare_commit_interval_ns = SECOND;
    h.opts.trickle_commit_interval_ns = 3 * SECOND;
    start();
    DO(put(0), "");
    AFTER(TICK, "commit=11");
    committed();
}

static void test_rests_bursts_and_trickles_have_exact_bounds(void **state)
{
    start_with_rare_commits();
    DO(put(64 * KIB - 1), "");
    AFTER(SECOND, "commit=12");
    DO((committed(), put(32 * KIB), work(), pass(TICK / 2), put(32 * KIB)), "");
    AFTER(TICK, "commit=14");
    DO((committed(), pass(SECOND - 2 * TICK - TICK / 2 - 1), put(0)), "");
    AFTER(SECOND, "commit=15");
    DO((committed(), pass(1), put(0)), "+trickle");
    AFTER(3 * SECOND, "commit=16");
    DO((committed(), pass(2 * SECOND - 1), put(KIB)), "");
    DO(submit(put_of_size(32 * KIB, "k", NO_LEASE)), "");
    DO(submit(put_of_size(31 * KIB, "k", NO_LEASE)), "-trickle");
    AFTER(TICK, "commit=19");
    DO((committed(), pass(5 * SECOND - TICK), put(0)), "");
    AFTER(TICK, "commit=20");
    DO((committed(), hand(2, RAFT_ENTRY_NORMAL, put_of_size(32 * KIB, "k", NO_LEASE))), "");
    DO((pass(TICK), set_alarm(2, ALARM_CORRUPT, false)), "alarms");
    AFTER(TICK, "commit=23");
}

static void test_no_commit_and_no_change_of_members_precedes_the_sync(void **state)
{
    start();
    h.unsynced = true;
    DO((await('a'), put(0)), "a:ok+");
    DO(node_apply_await_commit(w.apply, waiter('b')), "");
    health__condition_publish(&w.status.health,
                              (struct health_condition){.reasons = 1U << HEALTH_WAL_HUNG});
    DO(pass(1), "b:E_STEPPED_ASIDE");
    DO(NOTE(NODE_SYNCED, 11), "commit=11");
    DO((node_apply_await_commit(w.apply, waiter('c')), pass(1)), "");
    DO(committed(), "c:ok");
    DO(change(PB_REMOVE_NODE, 3), "");
    DO(NOTE(NODE_SYNCED, 12), "switch=12");
    DO((switched(), put(0), work(), flush()), "members peer ack=13");
}

static void test_half_a_run_is_committed_at_once(void **state)
{
    w.run_bytes_max = MIB;
    DO((start(), put(MIB / 4)), "");
    DO(put(MIB / 4), "commit=12");
}

static void test_sixteen_megabytes_are_applied_before_their_sync(void **state)
{
    const size_t quarter = 4 * MIB - sizeof(struct raft_entry);
    start();
    h.unsynced = true;
    hand(8, RAFT_ENTRY_NORMAL, put_of_size(quarter, "k", NO_LEASE));
    empty(1);
    static const raft_index ROWS[][2] = {{10, 14}, {11, 14}, {13, 14}, {14, 18}, {18, 19}};
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        NOTE(NODE_SYNCED, ROWS[i][0]);
        work();
        assert_int_equal(w.status.applied, ROWS[i][1]);
    }
}

/* --- snapshots -------------------------------------------------------------------------------- */

static void test_snapshots_follow_the_count_and_the_wishes(void **state)
{
    h.opts.snapshot_count = 5;
    h.opts.catchup_entries = 16;
    start();
    DO(empty(5), "");
    DO(empty(1), "commit=16");
    ALONE(committed(), "snapshot=16");
    DO(snapshot_done(true), "");
    DO((node_apply_snapshot_soon(w.apply, 16), empty(1)), "");
    DO((node_apply_snapshot_soon(w.apply, 19), node_apply_snapshot_soon(w.apply, 17)), "");
    DO((empty(2), work(), flush()), "commit=19");
    DO(committed(), "snapshot=19");
    DO((empty(2), work(), snapshot_done(false), empty(5)), "");
    DO(empty(1), "commit=27");
    DO((committed(), empty(6), work(), flush()), "snapshot=27 commit=33");
    ALONE((committed(), snapshot_done(true)), "snapshot=33");
    DO(0, "floor=11");
    DO((snapshot_done(true), empty(1)), "floor=17");
}

static void test_no_snapshot_is_taken_below_the_newest_one(void **state)
{
    h.opts.snapshot_index = 12;
    DO((start(), empty(1)), "");
}

static void test_no_snapshot_is_taken_of_more_members_than_it_can_name(void **state)
{
    for (size_t extra = 0; extra <= 1; extra++, restart()) {
        char members[RAFT_MEMBERS_MAX + 2] = "";
        memset(members, 'v', RAFT_MEMBERS_MAX);
        if (extra == 1) members[RAFT_MEMBERS_MAX] = 'l';
        h.members = members;
        h.opts.snapshot_count = 1;
        DO((start(), empty(2)), extra == 0 ? "commit=12" : "");
    }
}

static void test_a_snapshot_follows_64_megabytes(void **state)
{
    start();
    DO(hand(1, RAFT_ENTRY_NORMAL, put_of_size(MIB, "k", NO_LEASE)), "");
    w.apply->snapshot_bytes += 62 * MIB;
    DO(hand(1, RAFT_ENTRY_NORMAL, put_of_size(MIB, "k", NO_LEASE)), "");
    DO(put(0), "commit=13");
    DO(committed(), "snapshot=13");
    assert_int_equal(w.apply->snapshot_bytes, 0);
}

static void test_an_empty_log_gets_the_store_100_entries_after_the_catch_up_entries(void **state)
{
    h.opts.catchup_entries = 20;
    start();
    DO(empty(110), "");
    DO(empty(1), "floor=1");
    DO(empty(1), "");
}

static void test_a_snapshot_that_is_owed_precedes_the_lower_storage_version(void **state)
{
    start();
    DO(set_version("3.6.0"), "members commit=11 barrier=11");
    DO(committed(), "snapshot=11");
    DO(snapshot_done(false), "");
    DO(empty(1), "commit=12");
    DO(committed(), "snapshot=12");
    DO(set_version("3.5.0"), "members barrier=13");
    DO(snapshot_done(true), "commit=13");
    DO(committed(), "snapshot=13");
    DO((snapshot_done(true), empty(1)), "");
    DO(set_version("3.6.0"), "members storage=6");
}

static void test_a_start_makes_up_for_the_snapshot_of_a_barrier(void **state)
{
    static const char *const VERSIONS[] = {"3.7.0", "3.6.0", ""};
    static const char *const WORDS[] = {"", "storage=6"};
    for (size_t row = 0; row < 3; row++, restart()) {
        h.version = VERSIONS[row];
        h.opts.has_hazard = row == 0;
        h.opts.replay_index = h.opts.snapshot_index = 8;
        DO((start(), empty(2)), "");
        DO(empty(1), row < 2 ? "commit=11" : "");
        if (row == 2) continue;
        DO(committed(), "snapshot=11");
        DO(snapshot_done(true), WORDS[row]);
    }
}

/* --- compactions and defragmentations --------------------------------------------------------- */

/* Leaves the job for revision 3 with a worker. The waiter is `c`, and the last index 14. */
static void begin_compaction(void)
{
    DO((put(0), put(0), put(0), await('c'), compact(3)), "commit=14 +awaited");
    DO(committed(), "compact");
}

static void defragment(char name, bool automatic)
{
    waiter(name)->gives_way = automatic;
    node_apply_defragment(w.apply, &h.waiters[name - 'a']);
}

static void test_a_defragmentation_waits_only_for_what_was_committed_before(void **state)
{
    start();
    begin_compaction();
    DO(defragment('a', false), "");
    DO((await('d'), compact(4)), "commit=15");
    DO((member_compact(&w), committed()), "commit=portion");
    DO(committed(), "compact c:ok+ defragment");
    DO((member_compact(&w), defragment('b', true)), "b:E_CANCELED");
    DO(defragment('b', false), "");
    DO(member_defragmented(&w, 0), "a:ok commit=portion");
    DO(committed(), "d:ok+ defragment -awaited");
    w.status.commit++;
    DO((member_defragmented(&w, 0), defragment('a', false)), "b:ok");
    DO(empty(1), "defragment");
}

static void test_an_automatic_defragmentation_is_canceled_once(void **state)
{
    start();
    for (int round = 0; round < 2; round++) {
        DO(defragment('a', true), "defragment");
        DO(defragment('b', false), "cancel");
        DO(0, "");
        DO(member_defragmented(&w, E_CANCELED), "a:E_CANCELED defragment");
        DO(member_defragmented(&w, 0), "b:ok");
    }
    DO(defragment('a', true), "defragment");
    DO((member_defragmented(&w, 0), defragment('b', false)), "a:ok defragment");
    DO(defragment('a', true), "a:E_CANCELED");
}

static void test_a_stop_commits_and_begins_nothing_else(void **state)
{
    h.opts.snapshot_count = 4;
    start();
    DO((put(0), put(0), await('c'), compact(3), empty(1)), "commit=13 +awaited");
    DO((defragment('d', false), read_at('r', 99), await('a')), "");
    DO((node_apply_await_commit(w.apply, waiter('b')), NOTE(NODE_STOPPING), empty(9)),
       "a:E_STOPPED r:E_STOPPED b:E_STOPPED c:E_STOPPED d:E_STOPPED");
    DO(committed(), "commit=14 -awaited");
    DO(committed(), "stopped");
    DO(pass(TICK), "");
}

static void test_a_request_in_place_of_an_automatic_one_waits_for_the_compaction(void **state)
{
    start();
    begin_compaction();
    DO((member_compact(&w), take(), committed()), "commit=portion c:ok+ -awaited");
    DO((compact(4), work(), defragment('a', true)), "commit=15");
    DO(defragment('b', false), "a:E_CANCELED +awaited");
}

static void test_the_index_is_pruned_in_slices_without_a_pause(void **state)
{
    h.budget = 1;
    start();
    for (char key[] = "a"; key[0] <= 'z'; key[0]++)
        submit(put_of_size(0, key, LEASE_NONE));
    DO((put(0), put(0), await('c'), compact(29)), "commit=39 +awaited");
    DO(committed(), "compact");
    DO((member_compact(&w), take(), committed()), "commit=portion c:ok+ -awaited");
}

static void test_a_reader_holds_a_compaction_back_for_a_minute_also_in_a_new_store(void **state)
{
    struct mvcc_view reader;
    DO((start(), NOTE(NODE_INSTALL, h.last = 20)), "install");
    DO((installed(), put(0), put(0)), "members alarms");
    assert_int_equal(mvcc_view_open(w.mvcc, 2, &reader), 0);
    DO((compact(3), work(), committed(), pass(READ_PIN_MAX_MS * MS - TICK)), "commit=23");
    DO(pass(2 * TICK), "compact");
    mvcc_view_close(&reader);
}

/* The teardown checks the memory. */
static void test_the_half_can_be_freed_with_any_work_pending(void **state)
{
    for (int held = 0; held < 2; held++, restart()) {
        h.opts.snapshot_count = held ? 9 : 2;
        DO((start(), put(0), compact(2), work(), committed()), "commit=12 compact");
        h.unsynced = held;
        DO((put(0), work(), member_compact(&w)), held ? "" : "commit=13");
    }
    DO((start(), node_apply_snapshot_soon(w.apply, 11), empty(1)), "commit=11");
    set_alarm(2, ALARM_NOSPACE, false);
    committed();
    run_all();
    assert_int_equal(w.apply->out_at.end, 3);
}

/* --- the quota -------------------------------------------------------------------------------- */

static void set_store(uint64_t bytes)
{
    w.store_bytes = bytes;
    apply_set_store_bytes(node_apply_core(w.apply), bytes);
}

static void test_the_runs_may_take_half_of_what_is_left_of_the_quota(void **state)
{
    for (int row = 0; row < 4; row++, restart()) {
        h.opts.apply.quota_bytes = row == 3 ? -1 : 0;
        DO((start(), put(0)), "");
        const uint64_t left = row == 2 ? 0 : 2 * (mvcc_run_bytes(w.mvcc) + KIB);
        set_store(APPLY_QUOTA_BYTES_DEFAULT - left);
        submit(put_of_size(KIB + (row > 0), "k", NO_LEASE));
        work();
        assert_int_equal(w.status.applied, row == 1 ? 11 : 12);
        assert_int_equal(w.commit_waits, row == 1);
    }
}

/* The backlog begins at 60 of 100 parts, so it may take a quarter of the other 40. */
static void test_a_backlog_keeps_its_bound_until_the_next_compaction_begins(void **state)
{
    for (int stops = 0; stops < 2; stops++, restart()) {
        h.opts.apply.quota_bytes = 100 * MIB;
        w.status.health.leader_commit = 99;
        DO((start(), set_store(60 * MIB), put(0)), "");
        DO((set_store(50 * MIB), put(0)), "");
        DO((set_store(68 * MIB), compact(2), empty(1), work(), committed()), "commit=13 compact");
        DO((set_store(50 * MIB), empty(1), work(), set_store(69 * MIB), await('a'), put(0)),
           "a:ok+");
        DO((set_store(71 * MIB), await('b'), put(0)), "commit=16 +awaited");
        DO((committed(), member_compact(&w)), "commit=portion");
        if (stops) DO(NOTE(NODE_STOPPING), "b:E_STOPPED -awaited");
        DO(committed(), stops ? "stopped" : "b:ok+ -awaited");
        assert_false(apply_quota_has_room(node_apply_core(w.apply), 30 * MIB));
    }
}

/* --- installs --------------------------------------------------------------------------------- */

static void receive(raft_index index)
{
    NOTE(NODE_INSTALL, h.last = index);
}

static void test_an_install_waits_for_the_work_on_the_old_store_and_drops_the_rest(void **state)
{
    h.opts.snapshot_count = 6;
    start();
    DO(defragment('a', false), "defragment");
    begin_compaction();
    DO((set_alarm(2, ALARM_NOSPACE, true), empty(2), receive(30)), "alarms +disks");
    assert_int_equal(node_apply_deadline(w.apply), INT64_MAX);
    DO((member_compact(&w), flush(), read_at('r', 30)), "cancel");
    DO(0, "");
    DO(member_defragmented(&w, E_CANCELED), "install a:E_CANCELED -awaited");
    DO(installed(), "members alarms compact r:ok +awaited -disks");
    assert_int_equal(node_apply_deadline(w.apply), INT64_MAX);
    assert_int_equal(health_holding(&w.status.health.lineage.holding).revision, 4);
    ALONE(member_compact(&w), "commit=portion");
    DO(committed(), "c:ok+ -awaited");
}

static void test_nothing_of_the_old_store_outlasts_an_install(void **state)
{
    struct mvcc_digest digest;
    h.opts.commit_limit = 6;
    DO((start(), set_alarm(2, ALARM_NOSPACE, true), empty(1), await('c'), compact(1)),
       "alarms commit=13 +awaited +disks");
    assert_true(health__sample_get(&w.status.health, 13, &digest));
    DO((committed(), work(), member_compact(&w)), "compact commit=portion");
    DO((set_version("3.6.0"), receive(30)), "members barrier=14");
    DO((committed(), defragment('d', false)), "install -awaited");
    w.status.health.lineage.holding.revision = 99;
    DO(installed(), "members alarms c:ok+ defragment -disks");
    assert_int_equal(health_holding(&w.status.health.lineage.holding).revision, 1);
    assert_true(health__sample_get(&w.status.health, 30, &digest));
    DO(empty(5), "");
    DO(empty(1), "commit=36");
}

static void test_no_storage_version_is_written_during_an_install_or_a_stop(void **state)
{
    h.opts.storage_version = 0;
    DO((start(), receive(30)), "install");
    DO(NOTE(NODE_STOPPING), "");
    h.version = "3.6.0";
    DO(installed(), "members alarms stopped");
}

/* --- damage ----------------------------------------------------------------------------------- */

static void fail_commit(void)
{
    struct mvcc_run *frozen = w.run;
    w.commit_waits = false;
    w.run = NULL;
    w.portion = NULL;
    node_apply_commit_failed(w.apply, frozen, "why");
}

static void test_a_halt_refuses_everything_until_a_donors_store_is_in_place(void **state)
{
    start();
    assert_false(node_apply_intact(w.apply));
    begin_compaction();
    DO((put(0), work(), defragment('d', false), read_at('r', 16), await('a')), "commit=15");
    node_apply_await_commit(w.apply, waiter('b'));
    DO(node_apply_damaged(w.apply),
       "damaged=15 r:E_STEPPED_ASIDE b:E_STEPPED_ASIDE a:E_TIMEOUT d:E_STEPPED_ASIDE c:E_TIMEOUT "
       "+damage -awaited");
    assert_false(node_apply_intact(w.apply));
    DO((empty(2), committed(), member_compact(&w)), "");
    DO(NOTE(NODE_REPAIR, 19), "ack=17");
    DO(empty(3), "install ack=19");
    h.last = 19;
    h.version = "3.6.0";
    DO(installed(), "repaired members alarms compact snapshot=19 barrier=19 -damage");
}

static void test_a_snapshot_repairs_a_halted_member(void **state)
{
    h.opts.damaged = true;
    h.opts.ready = false;
    h.opts.snapshot_index = 12;
    h.opts.storage_version = 0;
    DO(start(), "damaged=12 +damage");
    DO((NOTE(NODE_LEAD, .id = 2), empty(2), empty(1), pass(2 * ELECTION)), "");
    DO(receive(30), "install");
    DO((installed(), empty(1)), "repaired members alarms publish -damage");
    assert_int_equal(w.status.applied, 31);
}

static void stay_damaged(void)
{
    assert_false(node_apply_intact(w.apply));
}

static void test_without_a_donor_it_goes_on_until_it_is_halted_or_intact(void **state)
{
    start();
    DO((lead(), work(), node_apply_damaged(w.apply)), "damaged=11 +damage");
    assert_false(lease_is_primary(w.leases));
    DO((NOTE(NODE_GO_ON), await('a'), put(0), await('b'), put(0)), "a:ok+ b:ok+");
    assert_true(lease_is_primary(w.leases));
    DO(NOTE(NODE_HALT), "damaged=13");
    DO(NOTE(NODE_GO_ON), "");
    crowded(stay_damaged);
    DO(assert_true(node_apply_intact(w.apply)), "repaired -damage");
    node_apply_damaged(w.apply);
    DO(assert_true(node_apply_intact(w.apply)), "");
    node_apply_damaged(w.apply);
    DO((NOTE(NODE_GO_ON), work(), flush()), "commit=13 +damage");
    DO(fail_commit(), "damaged=13-unusable");
    DO(NOTE(NODE_GO_ON), "damaged=13-unusable");
    DO((NOTE(NODE_STOPPING), NOTE(NODE_REPAIR, 13)), "stopped");
}

static void test_a_sole_voter_gives_up_a_damaged_compaction_and_ends_at_a_damaged_run(void **state)
{
    h.members = "vl";
    start();
    begin_compaction();
    DO((put(0), work(), member_compact(&w), defragment('d', false)), "commit=15portion");
    DO(fail_commit(), "c:E_CORRUPT d:E_CORRUPT commit=15 +damage +stuck -awaited");
    assert_false(node_apply_intact(w.apply));
    DO((committed(), put(0), work(), flush()), "commit=16");
    DO((await('a'), fail_commit(), put(0), pass(TIMEOUT)), "fatal");
    assert_string_equal(w.fatal, "why");
    assert_int_equal(w.apply->store, NODE__STORE_UNWRITABLE);
}

static void test_a_new_store_ends_a_stuck_compaction(void **state)
{
    for (int listed = 0; listed < 2; listed++, restart()) {
        start();
        begin_compaction();
        if (listed) DO(member_compact(&w), "commit=portion");
        DO(listed ? fail_commit() : node_apply_compact_failed(w.apply),
           "damaged=14 c:E_TIMEOUT +damage +stuck -awaited");
        DO(NOTE(NODE_REPAIR, 14), "install");
        DO(installed(), "repaired members alarms compact -damage -stuck");
    }
}

static int lose_rows(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    return E_NOTFOUND;
}

static void test_an_entry_that_meets_damage_is_abandoned_and_others_are_finished(void **state)
{
    start();
    DO((put(0), work(), flush(), take(), committed()), "commit=11");
    DO((change(PB_REMOVE_NODE, 3), empty(1)), "switch=12");
    DO(node_apply_damaged(w.apply), "+damage");
    DO(switched(), "members peer damaged=12 ack=12");
    DO(NOTE(NODE_GO_ON), "");
    w.store.face.get = lose_rows;
    await('a');
    DO(submit(PACK(.put = NEW(Etcdserverpb__PutRequest, etcdserverpb__put_request,
                              pb_binary(bytes_str("k")), .ignore_value = true))),
       "damaged=13-unusable-abandoned a:E_TIMEOUT");
}

static void test_a_snapshots_store_may_be_ahead_within_the_terms(void **state)
{
    static const struct {
        raft_index index;
        raft_term term;
        int rc;
    } ROWS[] = {{20, 9, 0}, {19, 3, E_CORRUPT}, {21, 2, E_CORRUPT},
                {21, 3, 0}, {21, 4, 0},         {21, 5, E_CORRUPT}};
    start();
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        const struct apply_start store = {ROWS[i].index, ROWS[i].term, .members = w.members};
        struct raft_snapshot_meta meta = {.index = 20, .term = 3};
        struct errmsg em = {""};
        assert_int_equal(node_snapshot_check(&meta, 4, &store, &em), ROWS[i].rc);
        assert_int_equal(meta.index, ROWS[i].rc == 0 ? ROWS[i].index : 20);
        assert_int_equal(em.text[0] != '\0', ROWS[i].rc < 0);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_a_change_is_committed_after_the_interval_or_at_the_limit),
        CASE(test_entries_without_effect_are_committed_after_four_megabytes),
        CASE(test_only_the_first_entry_of_a_sole_founder_waits_longer),
        CASE(test_rests_bursts_and_trickles_have_exact_bounds),
        CASE(test_no_commit_and_no_change_of_members_precedes_the_sync),
        CASE(test_half_a_run_is_committed_at_once),
        CASE(test_sixteen_megabytes_are_applied_before_their_sync),
        CASE(test_snapshots_follow_the_count_and_the_wishes),
        CASE(test_no_snapshot_is_taken_below_the_newest_one),
        CASE(test_no_snapshot_is_taken_of_more_members_than_it_can_name),
        CASE(test_a_snapshot_follows_64_megabytes),
        CASE(test_an_empty_log_gets_the_store_100_entries_after_the_catch_up_entries),
        CASE(test_a_snapshot_that_is_owed_precedes_the_lower_storage_version),
        CASE(test_a_start_makes_up_for_the_snapshot_of_a_barrier),
        CASE(test_a_defragmentation_waits_only_for_what_was_committed_before),
        CASE(test_an_automatic_defragmentation_is_canceled_once),
        CASE(test_a_stop_commits_and_begins_nothing_else),
        CASE(test_a_request_in_place_of_an_automatic_one_waits_for_the_compaction),
        CASE(test_the_index_is_pruned_in_slices_without_a_pause),
        CASE(test_a_reader_holds_a_compaction_back_for_a_minute_also_in_a_new_store),
        CASE(test_the_half_can_be_freed_with_any_work_pending),
        CASE(test_the_runs_may_take_half_of_what_is_left_of_the_quota),
        CASE(test_a_backlog_keeps_its_bound_until_the_next_compaction_begins),
        CASE(test_an_install_waits_for_the_work_on_the_old_store_and_drops_the_rest),
        CASE(test_nothing_of_the_old_store_outlasts_an_install),
        CASE(test_no_storage_version_is_written_during_an_install_or_a_stop),
        CASE(test_a_halt_refuses_everything_until_a_donors_store_is_in_place),
        CASE(test_a_snapshot_repairs_a_halted_member),
        CASE(test_without_a_donor_it_goes_on_until_it_is_halted_or_intact),
        CASE(test_a_sole_voter_gives_up_a_damaged_compaction_and_ends_at_a_damaged_run),
        CASE(test_a_new_store_ends_a_stuck_compaction),
        CASE(test_an_entry_that_meets_damage_is_abandoned_and_others_are_finished),
        CASE(test_a_snapshots_store_may_be_ahead_within_the_terms),
    };
    return cmocka_run_group_tests_name("node: apply half, store", tests, NULL, NULL);
}
