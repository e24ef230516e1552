/* What the apply half proposes by itself: its attributes, alarms and the cluster's version. */
#include "apply_half.h"

#define V(minor) ETCD_VERSION(3, minor)
#define CHECK    (4 * SECOND)

static void test_it_publishes_until_that_is_applied_and_is_ready_after_a_commit(void **state)
{
    const struct bytes urls[] = {bytes_str("http://a:1"), bytes_str("http://b:1")};
    h.opts.ready = false;
    h.opts.name = bytes_str("name");
    h.opts.client_urls = urls;
    h.opts.client_url_count = 2;
    h.last = h.opts.replay_index = h.opts.snapshot_index = 0;
    h.version = "";
    DO(start(), "publish");
    DO((empty(1), pass(2 * ELECTION)), "");
    DO((NOTE(NODE_LEAD, .id = 2), pass(1)), "publish");
    AFTER(ELECTION, "publish");
    DO(accept_proposals(1), "members");
    const struct member *self = membership_at(apply_members(node_apply_core(w.apply)), 0);
    assert_true(self->client_url_count == 2 && bytes_eq(self->client_urls[1], urls[1]));
    DO(pass(1), "commit=2");
    DO((set_version("3.7.0"), pass(TICK)), "members");
    DO(committed(), "ready");
    DO(pass(2 * ELECTION), "");
}

static void test_an_own_request_that_finds_no_memory_is_made_at_the_next_tick(void **state)
{
    for (size_t nth = 1; nth < 12; nth++, restart()) {
        h.opts.ready = false;
        h.opts.name = bytes_str("name");
        start();
        NOTE(NODE_NO_SPACE);
        w.heap.fail_at = w.heap.allocation_count + nth;
        tick();
        w.heap.fail_at = 0;
        tick();
        take();
        assert_int_equal(h.proposal_count, 2);
    }
}

static void test_the_first_version_hurries_the_first_commit(void **state)
{
    h.opts.ready = false;
    h.last = h.opts.replay_index = h.opts.snapshot_index = 0;
    DO(start(), "publish");
    DO(accept_proposals(1), "members commit=1");
}

static void test_a_full_disk_raises_its_alarm_once(void **state)
{
    start();
    DO((NOTE(NODE_NO_SPACE), pass(2 * TICK)), "raise=1-for-disk");
    DO((NOTE(NODE_NO_SPACE), accept_proposals(1), work(), pass(TICK)), "alarms +disk");
    DO((NOTE(NODE_NO_SPACE),
        submit(node_disarm_entry(&w.heap.alloc, (struct pb_alarm){1, ALARM_NOSPACE}, 5)), work(),
        pass(TICK)),
       "alarms -disk");
    DO((NOTE(NODE_NO_SPACE), NOTE(NODE_STOPPING), pass(TICK)), "commit=12");
}

static void test_alarms_are_the_disks_only_while_nothing_else_has_asked_for_one(void **state)
{
    start();
    DO((set_alarm(0, ALARM_NOSPACE, false), set_alarm(2, ALARM_CORRUPT, false)), "alarms*2");
    DO(set_alarm(2, ALARM_NOSPACE, true), "alarms +disks");
    DO(set_alarm(1, ALARM_NOSPACE, false), "alarms");
    DO((set_alarm(1, ALARM_NOSPACE, true), set_alarm(3, ALARM_NOSPACE, true)), "alarms");
    DO(set_alarm(3, ALARM_NOSPACE, false), "-disks");
    DO(set_alarm(4, ALARM_NOSPACE, true), "alarms");
    restart();
    DO((start(), set_alarm(1, ALARM_NOSPACE, true)), "alarms +disk");
    DO(set_alarm(1, ALARM_NOSPACE, false), "-disk");
}

static void test_the_leader_clears_the_alarms_that_nobody_else_can(void **state)
{
    for (int automatic = 0; automatic < 2; automatic++, restart()) {
        h.members = "vvr";
        h.opts.auto_disarm = automatic;
        start();
        for (uint64_t id = 0; id < 5; id++)
            set_alarm(id, ALARM_NOSPACE, false);
        DO(set_alarm(5, ALARM_CORRUPT, false), "alarms*6");
        DO(lead(), automatic ? "clear=3@3 clear=4@3" : "clear=3@3");
        assert_non_null(strstr(logged.text, "info: clearing the alarm"));
        AFTER(CHECK, automatic ? "clear=3@3 clear=4@3" : "clear=3@3");
    }
}

static void test_a_member_has_three_election_timeouts_to_report_on_its_alarm(void **state)
{
    for (int late_ns = 0; late_ns < 2; late_ns++, restart()) {
        w.status.health.peers[0] = (struct health_peer_status){.id = 2, .left_alarm = true};
        start();
        DO((set_alarm(2, ALARM_NOSPACE, true), lead()), "alarms +disks");
        DO((pass(CHECK - 3 * ELECTION - TICK + late_ns), set_alarm(1, ALARM_NOSPACE, false)),
           "alarms");
        DO(pass(TICK + 3 * ELECTION - late_ns), late_ns ? "" : "clear=2@3");
    }
}

static void report(etcd_version first, etcd_version third)
{
    node_apply_versions(w.apply, h.asked, (etcd_version[]){first, 1, third});
    membership_unref(h.asked);
    h.asked = NULL;
}

static void set_downgrade(char *target)
{
    submit(PACK(.downgrade_info_set = NEW(Membershippb__DowngradeInfoSetRequest,
                                          membershippb__downgrade_info_set_request, true, target)));
}

static void test_the_leader_asks_for_versions_until_they_are_settled(void **state)
{
    h.version = "";
    h.opts.storage_version = 0;
    h.opts.apply.member_id = 2;
    DO((start(), lead()), "ask-versions");
    DO(report(V(7), 0), "version=3.0.0@3");
    AFTER(CHECK, "ask-versions");
    DO((pass(2 * CHECK), report(V(6), V(8)), pass(1)), "version=3.6.0@3 ask-versions");
    DO((pass(CHECK - 2), report(0, 0)), "");
    DO(pass(2), "ask-versions");
    DO(report(0, 0), "version=3.6.0@3");
    DO((NOTE(NODE_LOST), lead()), "ask-versions");
    DO(report(0, 0), "version=3.0.0@4");
    DO((pass(CHECK), NOTE(NODE_LOST), report(V(7), V(7))), "ask-versions");
    DO((lead(), set_version("3.6.0")), "ask-versions members storage=6");
    DO((report(V(7), V(7)), pass(1)), "ask-versions");
    DO(report(V(7), V(7)), "version=3.7.0@5");
    DO((set_version("3.7.0"), pass(2 * CHECK)), "members storage=7");
    DO(set_downgrade((char[]){"3.6.0"}), "members");
    AFTER(CHECK, "ask-versions");
    DO(report(V(7), V(7)), "version=3.6.0@5");
    DO((pass(CHECK), report(V(7), V(7))), "ask-versions version=3.6.0@5");
    DO((set_downgrade((char[]){"3.7.0"}), work(), pass(CHECK - 1)), "members");
    w.now_ns++;
    DO(crowded(tick), "");
    AFTER(CHECK, "ask-versions");
    DO(report(V(7), V(7)), "downgrade=0@5");
    assert_non_null(strstr(logged.text, "info: the cluster has been downgraded"));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_it_publishes_until_that_is_applied_and_is_ready_after_a_commit),
        CASE(test_an_own_request_that_finds_no_memory_is_made_at_the_next_tick),
        CASE(test_the_first_version_hurries_the_first_commit),
        CASE(test_a_full_disk_raises_its_alarm_once),
        CASE(test_alarms_are_the_disks_only_while_nothing_else_has_asked_for_one),
        CASE(test_the_leader_clears_the_alarms_that_nobody_else_can),
        CASE(test_a_member_has_three_election_timeouts_to_report_on_its_alarm),
        CASE(test_the_leader_asks_for_versions_until_they_are_settled),
    };
    return cmocka_run_group_tests_name("node: apply half, upkeep", tests, NULL, NULL);
}
