/* Peer URLs, round trips and certificates. */
#include "fixture.h"

static void the_peers_reports_outweigh_the_dials(void **state)
{
    static const struct row ROWS[] = {
        {.name = "healthy", .findings = {"ok -: 3 of 3 accept"}},
        {.name = "refused",
         .m = {[2] = {.dial_rc = E_CONNREFUSED}},
         .findings = {"warning m3: nothing listens at its peer URL http://host:2380"}},
        {.name = "dropped",
         .m = {[2] = {.dial_rc = E_TIMEOUT}},
         .findings = {"skipped m3: cannot be tried from here"}},
        {.name = "firewall",
         .m = {[0] = {.dial_rc = E_CONNREFUSED}, [1] = {.dial_rc = E_CONNREFUSED}},
         .count = 2,
         .findings = {"skipped m1: from here", "skipped m2: from here"}},
        {.name = "a peer reaches it",
         .m = {[0] = {.metrics = "etcd_server_id{server_id=\"1\"} 1\n"
                                 "etcd_network_peer_reachable{To=\"2\"} 1\n"},
               [1] = {.dial_rc = E_CONNREFUSED}},
         .count = 2,
         .findings = {"ok -: 2 of 2"}},
        {.name = "a peer misses it",
         .m = {[0] = {.metrics = "etcd_server_id{server_id=\"1\"} 1\n"
                                 "etcd_network_peer_reachable{To=\"2\"} 0\n"}},
         .count = 2,
         .findings = {"warning m2: m1 cannot reach it"}},
        {.name = "upstream misses it",
         .m = {[0] = {.metrics = "etcd_server_id{server_id=\"1\"} 1\n"}},
         .count = 2,
         .findings = {"warning m2: m1 cannot reach it"}},
        {.name = "upstream has it",
         .m = {[0] = {.metrics = "etcd_server_id{server_id=\"1\"} 1\n"
                                 "etcd_network_active_peers{Local=\"1\",Remote=\"2\"} 1\n"}},
         .count = 2,
         .findings = {"ok -: 2 of 2"}},
        {.name = "it only dials out",
         .m = {[0] = {.metrics = "etcd_server_id{server_id=\"1\"} 1\n"
                                 "etcd_network_peer_inbound{From=\"2\"} 1\n"},
               [1] = {.unstarted = true}},
         .count = 2,
         .findings = {"warning m2: m1 cannot reach it"}},
        {.name = "it is down",
         .m = {[0] = {.metrics = "etcd_server_id{server_id=\"1\"} 1\n"},
               [1] = {.down = E_DEADLINE_EXCEEDED}},
         .count = 2,
         .findings = {"ok -: 1 of 1"}},
        {.name = "misspelled",
         .m = {[2] = {.down = E_DEADLINE_EXCEEDED, .peer_url = "http:u@host:2380"}},
         .findings = {"warning -: would panic at a peer URL of member 3"}},
        {.name = "no list",
         .m = {[0] = {.list = NO_LIST}},
         .count = 1,
         .findings = {"skipped -: are not known"}},
        {.name = "two peers miss it",
         .m = {{.metrics = "etcd_server_id{server_id=\"1\"} 1\n"
                           "etcd_network_peer_reachable{To=\"2\"} 1\n"},
               {.metrics = "etcd_server_id{server_id=\"2\"} 1\n"
                           "etcd_network_peer_reachable{To=\"1\"} 1\n"}},
         .findings = {"warning m3: m1, m2 cannot reach it at its peer URL http://host:2380 |"}},
        {.name = "those that take no part are not missed",
         .m = {{.metrics = "etcd_server_id{server_id=\"1\"} 1\n"},
               {.brief = true},
               {.other_lineages = 1}},
         .findings = {"ok -: 3 of 3"}},
        {.name = "nor does a closed one miss others",
         .m = {{.error = "condition:diverged", .metrics = "etcd_server_id{server_id=\"1\"} 1\n"}},
         .findings = {"ok -: 3 of 3"}},
        {.name = "it has not started",
         .m = {{.metrics = "etcd_server_id{server_id=\"1\"} 1\n"}, {.unstarted = true}},
         .count = 2,
         .findings = {"ok -: 1 of 1"}},
        {.name = "the only one that serves refuses",
         .m = {{.dial_rc = E_CONNREFUSED}},
         .count = 1,
         .findings = {"warning m1: nothing listens"}},
        {.name = "white space",
         .m = {{.peer_url = "http://host:2380 "}},
         .findings = {"warning -: member 1: it begins or ends with white space"}},
        {.name = "the second URL refuses",
         .m = {{.second_peer_url = "http://b:1", .second_dial_rc = E_CONNREFUSED}},
         .findings = {"warning m1: nothing listens at its peer URL http://b:1,"}},
        {.name = "a second URL shows that there is no firewall",
         .m = {{.dial_rc = E_CONNREFUSED, .second_peer_url = "http://b:1"},
               {.dial_rc = E_CONNREFUSED}},
         .count = 2,
         .findings = {"warning m1: nothing listens", "warning m2: nothing listens"}},
        {.name = "the second URL is misspelled",
         .m = {{.second_peer_url = " http://b:1"}},
         .findings = {"warning -: member 1: it begins or ends with white space"}},
        {.name = "all URLs that are missed are named",
         .m = {{.name = "a",
                .metrics = "etcd_network_peer_reachable{To=\"2\"} 1\n"
                           "etcd_server_id{server_id=\"1\"} 1\n"},
               {.metrics = "etcd_network_peer_reachable{To=\"1\"} 1\n"
                           "etcd_server_id{server_id=\"2\"} 1\n"},
               {.second_peer_url = "http://b:1"}},
         .findings =
             {"warning m3: a, m2 cannot reach it at its peer URL http://host:2380,http://b:1 |"}},
        {.name = "it has served before, and dials out",
         .m = {{.metrics = "etcd_server_id{server_id=\"1\"} 1\n"
                           "etcd_network_peer_inbound{From=\"2\"} 1\n"},
               {.down = E_TIMEOUT}},
         .count = 2,
         .findings = {"ok -: 1 of 1"}},
        {.name = "a silent member is not in the list",
         .m = {{.down = E_TIMEOUT}, {.list = WITHOUT_M1}},
         .count = 2,
         .findings = {"ok -: 1 of 1"}},
    };
    EXPECT_ROWS("peer-urls", ROWS);
}

static void a_round_trip_needs_three_probes(void **state)
{
    static const struct row ROWS[] = {
        {.name = "alone", .count = 1, .findings = {"ok -: no links"}},
        {.name = "two probes",
         .m = {[0] = {.metrics = "etcd_network_peer_round_trip_time_seconds_count{To=\"2\"} 2\n"
                                 "etcd_network_peer_round_trip_current_seconds{To=\"2\"} 4\n"}},
         .findings = {"skipped -: no member reports"}},
        {.name = "slow",
         .m = {[0] = {.metrics = "etcd_network_peer_round_trip_time_seconds_count{To=\"2\"} 3\n"
                                 "etcd_network_peer_round_trip_current_seconds{To=\"2\"} 4\n"}},
         .findings = {"warning m1: a round trip to m2 takes 4000.0 ms"}},
        {.name = "upstream",
         .m = {[0] = {.metrics = "etcd_network_peer_round_trip_time_seconds_count{To=\"2\"} 3\n"
                                 "etcd_network_peer_round_trip_time_seconds_sum{To=\"2\"} 0.15\n"}},
         .findings = {"ok -: at most 50.0 ms"}},
        {.name = "at the limit",
         .m = {{.metrics = "etcd_network_peer_round_trip_time_seconds_count{To=\"2\"} 3\n"
                           "etcd_network_peer_round_trip_current_seconds{To=\"2\"} 0.1\n"}},
         .findings = {"ok -: at most 100.0 ms"}},
        {.name = "one learner",
         .m = {{.learner = true}},
         .count = 1,
         .findings = {"skipped -: no member reports"}},
    };
    EXPECT_ROWS("peer-latency", ROWS);
}

static void the_first_expiry_counts(void **state)
{
    static const struct row ROWS[] = {
        {.name = "none", .findings = {"ok -: none was seen"}},
        {.name = "valid",
         .m = {[0] = {.expires_s = NOW_S + 900 * DAY_S}, [1] = {.expires_s = NOW_S + 410 * DAY_S}},
         .findings = {"ok -: first expires on 2028-02-29"}},
        {.name = "soon",
         .m = {[0] = {.expires_s = NOW_S + 30 * DAY_S}},
         .findings = {"warning m1: expires on 2027-02-14: CN=served"}},
        {.name = "expired",
         .m = {[0] = {.expires_s = -1}},
         .findings = {"broken m1: expired on 1969-12-31"}},
        {.name = "for ever",
         .m = {[0] = {.expires_s = INT64_C(253402300799)}},
         .findings = {"ok -: 9999-12-31"}},
        {.name = "of peers",
         .m = {[0] = {.expires_s = NOW_S + DAY_S,
                      .metrics =
                          "etcd_server_tls_certificate_expiry_timestamp_seconds{a=\"b\"} 1\n"}},
         .findings = {"broken m1: 1970-01-01: a="}},
        {.name = "of a client",
         .m = {[0] = {.metrics =
                          "etcd_server_tls_client_certificate_expiry_timestamp_seconds 1\n"}},
         .findings = {"warning m1: a client's certificate expired"}},
        {.name = "own, and nobody responds",
         .m = {[0] = {.down = E_DEADLINE_EXCEEDED}},
         .count = 1,
         .own_expires_s = 1,
         .findings = {"broken -: CN=own"}},
        {.name = "this second",
         .m = {{.expires_s = NOW_S,
                .metrics =
                    "etcd_server_tls_client_certificate_expiry_timestamp_seconds 1800000000\n"}},
         .findings = {"warning m1: a certificate expires on 2027-01-15",
                      "warning m1: client's certificate expires on"}},
        {.name = "a client's is judged by itself",
         .m = {{.expires_s = NOW_S - 1,
                .metrics =
                    "etcd_server_tls_client_certificate_expiry_timestamp_seconds 1900000000\n"}},
         .findings = {"broken m1: expired on 2027-01-15"}},
        {.name = "2100 is no leap year, but 2000 was",
         .m = {{.expires_s = INT64_C(4107542400)}},
         .own_expires_s = 951782400,
         .findings = {"broken -: expired on 2000-02-29"}},
        {.name = "2100",
         .m = {{.expires_s = INT64_C(4107542400)}},
         .findings = {"ok -: 2100-03-01"}},
        {.name = "nobody responds", .m = {{.down = E_TIMEOUT}}, .count = 1},
        {.name = "the served one is in the metrics too",
         .m = {{.expires_s = NOW_S,
                .metrics =
                    "etcd_server_tls_certificate_expiry_timestamp_seconds{a=\"b\"} 1800000000\n"}},
         .findings = {"warning m1: 2027-01-15: CN=served"}},
        {.name = "one learner",
         .m = {{.learner = true}},
         .count = 1,
         .findings = {"ok -: none was seen"}},
    };
    EXPECT_ROWS("certificates", ROWS);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_peers_reports_outweigh_the_dials),
        cmocka_unit_test(a_round_trip_needs_three_probes),
        cmocka_unit_test(the_first_expiry_counts),
    };
    return cmocka_run_group_tests_name("diagnosis: network", tests, NULL, NULL);
}
