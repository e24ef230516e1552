/* A member's condition in a cluster of three: slow, hung and full disks. */
#include "alarm/alarm.h"
#include "disks.h"
#include "node/node_health.h"
#include "node/node_reconfig.h"
#include "node/node_repair.h"

static void set_room(const struct peer *p, int64_t mib)
{
    sight(p)->disks.room = mib * NODE_MIB;
    sight(p)->disks.ample = mib >= 100;
}

static bool alarmed(const struct peer *p)
{
    return alarm_has(apply_alarms(node_apply_core(p->w.apply)), ALARM_NOSPACE);
}

/* --- slow ------------------------------------------------------------------------------------- */

static void a_sync_may_take_longer_for_its_bytes(void **state)
{
    static uint8_t value[1000 * 1000];
    struct peer *first = begin();
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest req = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    put.key = (ProtobufCBinaryData){1, value};
    put.value = (ProtobufCBinaryData){sizeof value, value};
    put.lease = 1; /* unknown, so that the store stays small */
    req.put = &put;
    sight(first)->sync_ns = 100 * MS;
    for (int i = 0; i < E + 2; i++) {
        (void)propose(first, &req);
        pass(1);
    }
    assert_int_equal(condition(first).reasons, 0);
    pass(E + 2);
    assert_int_equal(condition(first).reasons, BIT(DISK_SLOW));
    cluster_end();
}

static void single_slow_syncs_are_no_reason(void **state)
{
    struct peer *first = begin();
    for (int i = 0; i < 10; i++) {
        sight(first)->sync_ns = 500 * MS;
        pass(5);
        sight(first)->sync_ns = MS;
        pass(1);
        assert_int_equal(condition(first).reasons, 0);
    }
    cluster_end();
}

static void nobody_steps_aside_when_all_disks_are_slow(void **state)
{
    struct peer *first = begin();
    sight(first)->sync_ns = 3000 * MS;
    sight(other(first, 0))->sync_ns = 2000 * MS;
    sight(other(first, 1))->sync_ns = 1200 * MS;
    for (int i = 0; i < 20 * E; i++) {
        pass(1);
        for (size_t k = 0; k < CLUSTER_SIZE; k++)
            assert_int_equal(condition(&peers[k]).reasons, 0);
    }
    assert_ptr_equal(leader(), first);
    cluster_end();
}

static void a_pause_of_the_process_is_not_the_disks_fault(void **state)
{
    struct peer *follower = other(begin(), 0);
    follower->frozen = true;
    sight(follower)->sync_ns = 10000 * MS;
    pass(99);
    follower->frozen = false;
    pass(2);
    assert_int_equal(condition(follower).reasons, 0);
    cluster_end();
}

/* --- hung ------------------------------------------------------------------------------------- */

static void a_leader_with_a_hung_wal_hands_over_without_any_report(void **state)
{
    struct peer *old = begin();
    sight(other(old, 0))->mute = sight(other(old, 1))->mute = true;
    pass(6 * E);
    old->disk_stuck = true;
    sight(old)->sync_ns = INT64_MAX;
    pass(2 * E + 2);
    assert_int_equal(condition(old).reasons, BIT(WAL_HUNG));
    assert_ptr_not_equal(elect(), old);
    pass(5 * E);
    assert_false(health_is_ready(condition(old)));
    old->disk_stuck = false;
    sight(old)->sync_ns = MS;
    pass(1);
    assert_true(health_is_ready(condition(old)));
    cluster_end();
}

static void leadership_goes_only_to_a_member_without_a_reason(void **state)
{
    for (size_t sound = 0; sound < 2; sound++) {
        struct peer *old = begin();
        sight(other(old, 1 - sound))->sync_ns = 400 * MS;
        sight(old)->store_hangs = true;
        pass(2 * E + 3);
        assert_int_equal(condition(old).reasons, BIT(STORE_HUNG));
        assert_ptr_equal(leader(), other(old, sound));
        cluster_end();
    }
}

static void a_leader_stays_if_all_others_have_a_reason(void **state)
{
    struct peer *first = begin();
    sight(other(first, 0))->disks.store_stalled = sight(other(first, 1))->disks.store_stalled =
        true;
    sight(first)->store_hangs = true;
    pass(10 * E);
    assert_int_equal(condition(first).reasons, BIT(STORE_HUNG));
    assert_ptr_equal(leader(), first);
    cluster_end();
}

static void a_member_with_a_reason_campaigns_only_if_nobody_else_wins(void **state)
{
    struct peer *old = begin();
    struct peer *hung = other(old, 0);
    struct peer *short_log = other(old, 1);
    sight(hung)->store_hangs = true;
    pass(3 * E);
    short_log->cut = true;
    put_many(old, 1);
    old->cut = true;
    short_log->cut = false;
    pass(2 * E);
    assert_null(leader());
    for (int i = 0; i < 3 * E && leader() == NULL; i++)
        pass(1);
    assert_non_null(leader());
    pass(E);
    assert_ptr_equal(leader(), short_log);
    cluster_end();
}

static void apply_lag_alone_is_no_reason(void **state)
{
    struct peer *first = begin();
    struct peer *late = other(first, 0);
    late->apply_stuck = true;
    put_many(first, 2);
    pass(10 * E);
    assert_int_equal(condition(late).reasons, 0);
    assert_false(condition(late).refuses);
    late->apply_stuck = false;
    cluster_end();
}

static void a_hung_member_serves_while_it_keeps_up(void **state)
{
    struct peer *first = begin();
    struct peer *hung = other(first, 0);
    struct node_waiter read = {.request_id = 1};
    sight(hung)->store_hangs = true;
    pass(3 * E);
    put_many(hung, 1);
    hung->apply_stuck = true;
    put_many(first, 1);
    pass(E + 2);
    assert_int_equal(node_raft_read(hung->w.raft, &read), E_STEPPED_ASIDE);
    hung->apply_stuck = false;
    pass(3);
    assert_false(condition(hung).refuses);
    put_many(hung, 1);
    cluster_end();
}

static void a_backup_does_not_wait_for_a_hung_wal(void **state)
{
    struct peer *hung = other(begin(), 0);
    hung->disk_stuck = true;
    sight(hung)->sync_ns = INT64_MAX;
    put_many(hung, 1);
    struct member_client *commit = member_maintain(&hung->w, node_apply_await_commit);
    pass(ELECTION_TICKS);
    assert_int_equal(commit->state, CLIENT_WAITS);
    pass(2 * ELECTION_TICKS);
    assert_int_equal(commit->error, E_STEPPED_ASIDE);
    hung->disk_stuck = false;
    pass(1);
    cluster_end();
}

static void proposals_do_not_pile_up_at_a_hung_leader(void **state)
{
    struct peer *first = begin();
    sight(other(first, 0))->disks.store_stalled = sight(other(first, 1))->disks.store_stalled =
        true;
    sight(first)->store_hangs = true;
    pass(3 * E);
    struct raft_entry entry = {.data = rcbuf_new(&first->w.heap.alloc, (size_t)NODE_MIB)};
    const struct raft_message m = {.type = RAFT_MSG_PROP, .entries = &entry, .entry_count = 1};
    struct node_waiter waiter = {.request_id = 1};
    const struct node_request request = {.data = entry.data, .waiter = &waiter};
    for (int i = 0; i < 64; i++)
        assert_int_equal(node_raft_message(first->w.raft, &m), 0);
    assert_int_equal(node_raft_propose(first->w.raft, &request), E_TOO_MANY_REQUESTS);
    rcbuf_unref(entry.data);
    cluster_end();
}

/* --- full ------------------------------------------------------------------------------------- */

static void one_low_disk_steps_aside_without_an_alarm(void **state)
{
    struct peer *old = begin();
    set_room(old, 0);
    pass(3);
    assert_int_equal(condition(old).reasons, BIT(DISK_FULL));
    assert_ptr_not_equal(elect(), old);
    put_many(old, 3);
    set_room(old, 4);
    pass(E);
    assert_int_equal(condition(old).reasons, BIT(DISK_FULL));
    set_room(old, 20);
    pass(1);
    assert_int_equal(condition(old).reasons, 0);
    assert_false(alarmed(old));
    cluster_end();
}

static void a_low_disk_raises_the_alarm_unless_the_others_are_ample(void **state)
{
    struct peer *first = begin();
    set_room(other(first, 1), 50);
    pass(2);
    set_room(other(first, 0), 0);
    pass(3);
    assert_true(alarmed(first));
    assert_int_equal(condition(other(first, 0)).reasons, 0);
    cluster_end();
}

static void only_a_minority_gets_consent(void **state)
{
    struct peer *first = begin();
    set_room(other(first, 0), 0);
    pass(E);
    assert_false(alarmed(first));
    set_room(other(first, 1), 0);
    pass(3);
    assert_true(alarmed(first));
    cluster_end();
}

static void the_leader_can_withhold_its_consent(void **state)
{
    struct peer *first = begin();
    struct peer *follower = other(first, 0);
    struct health_report report = {
        .from = other(first, 1)->w.id, .to = follower->w.id, .ample = true};
    node_raft_report(follower->w.raft, &report);
    node_raft_disks(follower->w.raft, &sight(follower)->disks);
    assert_true(condition(follower).consent);
    report.from = first->w.id;
    node_raft_report(follower->w.raft, &report);
    node_raft_disks(follower->w.raft, &sight(follower)->disks);
    assert_false(condition(follower).consent);
    cluster_end();
}

static void members_that_cannot_report_count_as_ample(void **state)
{
    struct peer *first = begin();
    set_room(first, 50);
    pass(2);
    sight(first)->mute = true;
    pass(3 * E);
    set_room(other(first, 0), 0);
    sight(first)->reports = 0;
    pass(10 * E);
    assert_int_equal(condition(other(first, 0)).reasons, BIT(DISK_FULL));
    assert_false(alarmed(first));
    assert_int_equal(sight(first)->reports, 0);
    cluster_end();
}

static void a_spent_reserve_sends_clients_away_at_once(void **state)
{
    struct peer *first = begin();
    struct peer *full = other(first, 0);
    struct node_waiter waiter = {.request_id = 1};
    sight(full)->disks.wal_stalled = true;
    pass(2);
    assert_int_equal(node_raft_propose(full->w.raft, &(struct node_request){.waiter = &waiter}),
                     E_STEPPED_ASIDE);
    assert_int_equal(node_raft_move_leader(first->w.raft, full->w.id, &waiter),
                     E_BAD_LEADER_TRANSFEREE);
    put_many(first, 3);
    sight(full)->disks.wal_stalled = false;
    pass(3);
    put_many(full, 1);
    assert_false(alarmed(first));
    cluster_end();
}

/* --- reports ---------------------------------------------------------------------------------- */

static void a_calm_cluster_reports_rarely(void **state)
{
    struct peer *first = begin();
    sight(first)->reports = 0;
    pass(10 * E);
    /* Each of the others: one in 2 E, and in 5 E a question about data and an answer. */
    assert_in_range(sight(first)->reports, 2 * 5, 2 * (5 + 2 * 2));
    cluster_end();
}

static void a_report_may_have_unknown_fields_but_must_name_both_ends(void **state)
{
    struct health_report r = {.from = 0};
    assert_int_equal(health_report_decode(bytes_str("\x08\x01\x10\x02\x7a\x01x\x70\x01"), &r), 0);
    assert_int_equal(r.to, 2);
    assert_int_equal(health_report_decode(bytes_str("\x08\x01"), &r), E_PROTO);
    assert_int_equal(health_report_decode(bytes_str("\x08\x01\x10\x02\x18"), &r), E_PROTO);
}

/* --- what a member counts for ----------------------------------------------------------------- */

static void set_cause(struct peer *p, enum health_reason reason, bool present)
{
    struct node_to_raft damage = {.kind = present ? NODE_DAMAGED : NODE_REPAIRED, .index = 1000};
    switch (reason) {
    case HEALTH_DISK_SLOW: sight(p)->sync_ns = present ? 400 * MS : MS; break;
    case HEALTH_WAL_HUNG: sight(p)->sync_ns = present ? INT64_MAX : MS; break;
    case HEALTH_STORE_HUNG: sight(p)->store_hangs = present; break;
    case HEALTH_DISK_FULL: set_room(p, present ? 0 : 1024); break;
    case HEALTH_STORE_DAMAGED: assert_int_equal(node_raft_note(p->w.raft, &damage), 0); break;
    case HEALTH_DIVERGED: node_raft_diverged(p->w.raft, present); break;
    case HEALTH_FILES_GONE: sight(p)->disks.files_gone = present; break;
    case HEALTH_REASONS: fail();
    }
}

static int64_t connected(void *arg, uint64_t id)
{
    return NODE_HEALTHY_NS;
}

/* Checks the changes that `at` allows. Those that lead to the replacement of `odd` always pass. */
static void expect_changes(const struct peer *at, const struct peer *odd, int rc)
{
    const struct node_reach reach = {apply_members(node_apply_core(at->w.apply)), at->w.id,
                                     connected, NULL, &at->w.status};
    assert_int_equal(node_may_add(&reach, false), rc);
    assert_int_equal(node_may_remove(&reach, other(odd, 0)->w.id), rc);
    assert_int_equal(node_may_add(&reach, true), 0);
    assert_int_equal(node_may_remove(&reach, odd->w.id), 0);
}

static void every_reason_counts_while_its_cause_lasts_and_no_longer(void **state)
{
    struct peer *first = begin();
    struct peer *odd = other(first, 0);
    for (unsigned turn = 0; turn < 2 * HEALTH_REASONS; turn++) {
        const enum health_reason r = turn / 2;
        set_cause(odd, r, true);
        pass(8 * E);
        assert_true(health_has_reason(condition(odd), r));
        assert_int_equal(health_standing_of(&first->w.status.health, odd->w.id).sound,
                         r != HEALTH_STORE_DAMAGED && r != HEALTH_DIVERGED);
        expect_changes(first, odd, r == HEALTH_DISK_SLOW ? 0 : E_UNHEALTHY);
        expect_changes(odd, odd, r == HEALTH_DISK_SLOW ? 0 : E_UNHEALTHY);
        set_cause(odd, r, false);
        pass(6 * E);
        assert_int_equal(condition(odd).reasons, 0);
        expect_changes(first, odd, 0);
        put_many(odd, 1);
    }
    cluster_end();
}

static void a_member_that_stops_reporting_counts_again(void **state)
{
    struct peer *first = begin();
    struct peer *odd = other(first, 0);
    set_room(odd, 0);
    pass(3);
    expect_changes(first, odd, E_UNHEALTHY);
    sight(odd)->mute = true;
    pass(6 * E);
    expect_changes(first, odd, 0);
    cluster_end();
}

static void raise_by_hand(struct peer *at, const struct peer *of)
{
    Etcdserverpb__AlarmRequest alarm = ETCDSERVERPB__ALARM_REQUEST__INIT;
    Etcdserverpb__InternalRaftRequest request = ETCDSERVERPB__INTERNAL_RAFT_REQUEST__INIT;
    alarm.action = ETCDSERVERPB__ALARM_REQUEST__ALARM_ACTION__ACTIVATE;
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    alarm.memberid = of->w.id;
    request.alarm = &alarm;
    (void)propose(at, &request);
}

/* Under a user's disk quota, the file system reports room that the store does not get. */
static void an_alarm_stays_while_the_store_cannot_commit(void **state)
{
    struct peer *first = begin();
    set_room(other(first, 0), 50);
    sight(first)->disks.store_stalled = true;
    pass(E);
    assert_true(alarmed(first));
    assert_false(node_disk_alarm_may_end(&first->w.status.health, 1024 * NODE_MIB));
    sight(first)->disks.store_stalled = false;
    pass(3);
    assert_true(node_disk_alarm_may_end(&first->w.status.health, 1024 * NODE_MIB));
    cluster_end();
}

static void an_alarm_is_the_disks_until_it_is_also_set_by_hand(void **state)
{
    struct peer *first = begin();
    set_room(other(first, 0), 50);
    set_room(first, 0);
    pass(E);
    assert_true(alarmed(first) && atomic_load(&first->w.status.health.disk_alarm));
    assert_false(atomic_load(&other(first, 0)->w.status.health.disk_alarm));
    assert_false(node_disk_alarm_may_end(&first->w.status.health, NODE_MIB));
    assert_true(node_disk_alarm_may_end(&first->w.status.health, 20 * NODE_MIB));
    set_room(other(first, 0), 1024);
    pass(3);
    assert_true(node_disk_alarm_may_end(&first->w.status.health, 0));
    raise_by_hand(first, first);
    pass(E);
    assert_false(atomic_load(&first->w.status.health.disk_alarm));
    cluster_end();
}

static void the_leader_clears_a_disk_alarm_whose_member_cannot(void **state)
{
    for (int dies = 0; dies < 2; dies++) {
        struct peer *first = begin();
        struct peer *full = other(first, 0);
        set_room(first, 50);
        set_room(full, 0);
        pass(12 * E);
        assert_true(alarmed(first));
        set_room(first, 1024);
        full->cut = dies;
        node_raft_diverged(full->w.raft, !dies);
        pass(12 * E);
        assert_false(alarmed(first));
        raise_by_hand(first, full);
        pass(12 * E);
        assert_true(alarmed(first));
        cluster_end();
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_sync_may_take_longer_for_its_bytes),
        cmocka_unit_test(single_slow_syncs_are_no_reason),
        cmocka_unit_test(nobody_steps_aside_when_all_disks_are_slow),
        cmocka_unit_test(a_pause_of_the_process_is_not_the_disks_fault),
        cmocka_unit_test(a_leader_with_a_hung_wal_hands_over_without_any_report),
        cmocka_unit_test(leadership_goes_only_to_a_member_without_a_reason),
        cmocka_unit_test(a_leader_stays_if_all_others_have_a_reason),
        cmocka_unit_test(a_member_with_a_reason_campaigns_only_if_nobody_else_wins),
        cmocka_unit_test(apply_lag_alone_is_no_reason),
        cmocka_unit_test(a_hung_member_serves_while_it_keeps_up),
        cmocka_unit_test(a_backup_does_not_wait_for_a_hung_wal),
        cmocka_unit_test(proposals_do_not_pile_up_at_a_hung_leader),
        cmocka_unit_test(one_low_disk_steps_aside_without_an_alarm),
        cmocka_unit_test(a_low_disk_raises_the_alarm_unless_the_others_are_ample),
        cmocka_unit_test(only_a_minority_gets_consent),
        cmocka_unit_test(the_leader_can_withhold_its_consent),
        cmocka_unit_test(members_that_cannot_report_count_as_ample),
        cmocka_unit_test(a_spent_reserve_sends_clients_away_at_once),
        cmocka_unit_test(a_calm_cluster_reports_rarely),
        cmocka_unit_test(a_report_may_have_unknown_fields_but_must_name_both_ends),
        cmocka_unit_test(every_reason_counts_while_its_cause_lasts_and_no_longer),
        cmocka_unit_test(a_member_that_stops_reporting_counts_again),
        cmocka_unit_test(an_alarm_stays_while_the_store_cannot_commit),
        cmocka_unit_test(an_alarm_is_the_disks_until_it_is_also_set_by_hand),
        cmocka_unit_test(the_leader_clears_a_disk_alarm_whose_member_cannot),
    };
    return cmocka_run_group_tests_name("node/condition", tests, NULL, NULL);
}
