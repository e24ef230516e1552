/* Reachability, the leader, versions and lag. */
#include "fixture.h"

static void a_silent_member_gets_its_cause(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy", .findings = {"ok -: 3 of 3 members respond"}},
        {.name = "one is down",
         .m = {[2] = {.down = E_DEADLINE_EXCEEDED}},
         .findings = {"warning m3: does not respond: why"}},
        {.name = "all are down",
         .m = {[0] = {.down = E_DEADLINE_EXCEEDED}},
         .count = 1,
         .findings = {"broken m1: does not respond"}},
        {.name = "added",
         .m = {[2] = {.unstarted = true, .nameless = true}},
         .findings = {"warning m3: was added but has never started"}},
        {.name = "initial",
         .m = {[2] = {.unstarted = true}},
         .findings = {"warning m3: may be the only copy"}},
        {.name = "foreign endpoint",
         .m = {[2] = {.foreign = true}},
         .findings = {"broken m3: correct --endpoints"}},
        {.name = "foreign to a peer",
         .m = {[0] = {.metrics = "etcd_network_peer_cluster_id_mismatch{To=\"3\"} 1\n"},
               [1] = {.down = E_DEADLINE_EXCEEDED},
               [2] = {.down = E_DEADLINE_EXCEEDED}},
         .findings = {"warning m2: does not respond", "broken m3: cluster ID mismatch"}},
        {.name = "learner without logins",
         .m = {[2] = {.down = E_NOT_SUPPORTED_FOR_LEARNER}},
         .findings = {"skipped m3: accepts no logins"}},
        {.name = "wrong password",
         .m = {[2] = {.down = E_AUTH_FAILED}},
         .findings = {"warning m3: give --user"}},
        {.name = "login without a leader",
         .m = {[2] = {.down = E_DEADLINE_EXCEEDED, .login_stalls = true}},
         .findings = {"warning m3: cannot complete a login"}},
        {.name = "it waits for the other initial members",
         .m = {[0] = {.down = E_DEADLINE_EXCEEDED,
                      .metrics = "etcd_server_awaited_initial_member{member=\"b=http://b\"} 1\n"
                                 "etcd_server_awaited_initial_member{member=\"c=http://c\"} 1\n"
                                 "etcd_server_awaited_initial_member 1\n"}},
         .count = 1,
         .findings = {"broken m1: waits for the initial members b=http://b, c=http://c | mount"}},
        {.name = "proxy",
         .m = {[0] = {.proxy = true}},
         .count = 1,
         .findings = {"skipped m1: is a gRPC proxy"}},
        {.name = "no list",
         .m = {[0] = {.learner = true}},
         .count = 1,
         .findings = {"warning -: only the given endpoints"}},
        {.name = "other denials",
         .m = {{.down = E_PERMISSION_DENIED}, {.down = E_INVALID_AUTH_TOKEN}},
         .findings = {"warning m1: refuses the request", "warning m2: refuses the request"}},
        {.name = "a metric without a name comes first",
         .m = {{.down = E_TIMEOUT,
                .metrics = "etcd_server_awaited_initial_member{member=\"} 1\n"
                           "etcd_server_awaited_initial_member{member=\"b\"} 1\n"
                           "etcd_server_awaited_initial_member{member=\"c\"} 1\n"}},
         .count = 1,
         .findings = {"broken m1: initial members b, c |"}},
        {.name = "initial, with a short name",
         .m = {{.unstarted = true, .name = "a"}},
         .findings = {"warning a: may be the only copy"}},
        {.name = "only a learner responds",
         .m = {{.down = E_TIMEOUT}, {.learner = true}},
         .count = 2,
         .findings = {"warning m1: does not respond", "warning -: only the given endpoints"}},
    };
    EXPECT_ROWS("reachability", ROWS);
}

static void only_a_read_proves_a_leader(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy", .findings = {"ok -: m1 leads"}},
        {.name = "partitioned",
         .m = {[2] = {.read_rc = E_DEADLINE_EXCEEDED, .leaderless = true}},
         .findings = {"warning m3: has no leader"}},
        {.name = "slow",
         .m = {[2] = {.read_rc = E_DEADLINE_EXCEEDED}},
         .findings = {"warning m3: cannot serve a linearizable read: why"}},
        {.name = "learner", .m = {[2] = {.learner = true}}, .findings = {"ok -: m1 leads"}},
        {.name = "only a learner is known",
         .m = {[0] = {.learner = true}},
         .count = 1,
         .findings = {"ok -: m1 leads"}},
        {.name = "closed",
         .m = {[2] = {.error = "condition:diverged", .read_rc = E_STEPPED_ASIDE}},
         .findings = {"ok -: m1 leads"}},
        {.name = "no quorum",
         .m = {[0] = {.read_rc = E_DEADLINE_EXCEEDED},
               [1] = {.down = E_DEADLINE_EXCEEDED},
               [2] = {.down = E_DEADLINE_EXCEEDED}},
         .findings = {"broken -: once with --force-new-cluster"}},
        {.name = "no quorum, and a closed member",
         .m = {[0] = {.read_rc = E_DEADLINE_EXCEEDED},
               [1] = {.down = E_DEADLINE_EXCEEDED},
               [2] = {.error = "condition:diverged", .read_rc = E_STEPPED_ASIDE}},
         .findings = {"broken -: start the stopped members that have data"}},
        {.name = "no user",
         .m = {[0] = {.read_rc = E_USER_EMPTY}},
         .count = 1,
         .findings = {"warning -: a read needs credentials"}},
        {.name = "no right",
         .m = {[0] = {.read_rc = E_PERMISSION_DENIED}},
         .count = 1,
         .findings = {"ok -: m1 leads"}},
        {.name = "nobody responds",
         .m = {[0] = {.down = E_DEADLINE_EXCEEDED},
               [1] = {.down = E_DEADLINE_EXCEEDED},
               [2] = {.down = E_DEADLINE_EXCEEDED}}},
        {.name = "only a learner without a leader",
         .m = {{.learner = true, .leaderless = true}},
         .count = 1,
         .findings = {"broken -: no working leader"}},
        {.name = "a learner proves nothing beside voters",
         .m = {{.read_rc = E_TIMEOUT}, {.learner = true}},
         .count = 2,
         .findings = {"broken -: no working leader"}},
        {.name = "no user and no leader",
         .m = {{.read_rc = E_USER_EMPTY, .leaderless = true}},
         .count = 1,
         .findings = {"broken -: no working leader"}},
        {.name = "one refuses the user",
         .m = {{.read_rc = E_TIMEOUT}, {.read_rc = E_USER_EMPTY}},
         .count = 2,
         .findings = {"warning -: m1 is reported to lead"}},
        {.name = "a closed and a slow one",
         .m = {{.error = "condition:store_damaged", .read_rc = E_STEPPED_ASIDE},
               {.read_rc = E_TIMEOUT}},
         .findings = {"warning m2: cannot serve"}},
    };
    EXPECT_ROWS("leader", ROWS);
}

static void versions_must_agree_but_releases_need_not(void **state)
{
    static const struct row ROWS[] = {
        {.name = "upstream", .findings = {"ok -: all serve etcd 3.7.1; release unknown"}},
        {.name = "mixed releases",
         .m = {[0] = {.metrics = "etcd_server_build_info{commit=\"abc\",release=\"0.8.0\"} 1\n"}},
         .findings = {"ok -: releases: m1 0.8.0 (abc), m2 unknown, m3 unknown"}},
        {.name = "newer",
         .m = {[2] = {.version = "3.7.9"}},
         .ordered = true,
         .findings = {"warning m3: runs 3.7.9, but m1 runs 3.7.1"}},
        {.name = "brief status",
         .m = {[2] = {.brief = true, .behind = APPLIED}},
         .findings = {"ok -: all serve etcd 3.7.1"}},
        {.name = "one release",
         .m = {{.metrics = "etcd_server_build_info{commit=\"abc\",release=\"0.8.0\"} 1\n"}},
         .count = 1,
         .findings = {"ok -: 3.7.1; release 0.8.0 (abc) |"}},
        {.name = "the second release differs",
         .m = {[1] = {.metrics = "etcd_server_build_info{commit=\"abc\",release=\"0.8.0\"} 1\n"}},
         .findings = {"ok -: releases: m1 unknown, m2 0.8.0 (abc), m3 unknown |"}},
        {.name = "all are brief", .m = {{.brief = true}}, .count = 1},
        {.name = "the shortest texts",
         .m = {{.version = "4",
                .metrics = "etcd_server_build_info{commit=\"a\",release=\"1\"} 1\n"}},
         .count = 1,
         .findings = {"ok -: all serve etcd 4; release 1 (a) |"}},
    };
    EXPECT_ROWS("versions", ROWS);
}

static void lag_warns_above_its_limit(void **state)
{
    static const struct row ROWS[] = {
        {.name = "at the limit",
         .m = {[2] = {.behind = 1000}},
         .findings = {"ok -: at most 1000 entries"}},
        {.name = "above",
         .m = {[2] = {.behind = 1001}},
         .findings = {"warning m3: is 1001 entries behind"}},
        {.name = "closed",
         .m = {[2] = {.behind = 2000, .error = "condition:diverged", .read_rc = E_STEPPED_ASIDE}},
         .findings = {"ok -: at most 0 entries"}},
        {.name = "a closed one and one behind",
         .m = {{.behind = 2000, .error = "condition:diverged"}, {.behind = 1500}},
         .findings = {"warning m2: is 1500 entries"}},
        {.name = "a closed one is ahead",
         .m = {{.error = "condition:diverged"}, {.behind = 1500}},
         .count = 2,
         .findings = {"ok -: at most 0 entries"}},
        {.name = "writes are no lag",
         .m = {{.writes = true}, {.behind = 7}},
         .findings = {"ok -: at most 7 entries"}},
    };
    EXPECT_ROWS("raft-lag", ROWS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_silent_member_gets_its_cause),
        cmocka_unit_test(only_a_read_proves_a_leader),
        cmocka_unit_test(versions_must_agree_but_releases_need_not),
        cmocka_unit_test(lag_warns_above_its_limit),
    };
    return cmocka_run_group_tests_name("diagnosis: service", tests, NULL, NULL);
}
