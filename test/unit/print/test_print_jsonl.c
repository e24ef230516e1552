/* JSON lines about leases and the cluster: a line a thing, each name in each line. */
#include "../cli/kit.h"
#include "print/print.h"

static struct cli_printer printer(struct kit *k)
{
    return (struct cli_printer){.out = &k->out, .format = CLI_JSONL};
}

static void a_lease_is_a_line(void **state)
{
    struct kit *k = kit_new();
    struct cli_printer p = printer(k);
    Etcdserverpb__LeaseGrantResponse grant;
    Etcdserverpb__LeaseKeepAliveResponse kept = ETCDSERVERPB__LEASE_KEEP_ALIVE_RESPONSE__INIT;
    Etcdserverpb__LeaseRevokeResponse gone = ETCDSERVERPB__LEASE_REVOKE_RESPONSE__INIT;
    etcdserverpb__lease_grant_response__init(&grant);
    grant.id = kept.id = 255;
    grant.ttl = kept.ttl = 60;
    assert_int_equal(cli_print_grant(&p, &grant, &k->em), CLI_OK);
    assert_int_equal(cli_print_keep_alive(&p, &kept, &k->em), CLI_OK);
    assert_int_equal(cli_print_revoke(&p, -1, &gone, &k->em), CLI_OK);
    kit_expect(&k->out, "{\"lease\":\"ff\",\"ttl\":60}\n{\"lease\":\"ff\",\"ttl\":60}\n"
                        "{\"lease\":\"ffffffffffffffff\",\"revoked\":true}\n");
    kit_free(k);
}

static void keys_of_a_lease_may_hold_any_bytes(void **state)
{
    static const char *const KEYS[] = {"a", "\xff\n", "q\"", "\xfe"};
    struct kit *k = kit_new();
    struct cli_printer p = printer(k);
    Etcdserverpb__LeaseTimeToLiveResponse r = ETCDSERVERPB__LEASE_TIME_TO_LIVE_RESPONSE__INIT;
    ProtobufCBinaryData keys[4];
    for (size_t i = 0; i < 4; i++)
        keys[i] = (ProtobufCBinaryData){strlen(KEYS[i]), (uint8_t *)(uintptr_t)KEYS[i]};
    r.id = 1;
    r.ttl = -1;
    assert_int_equal(cli_print_time_to_live(&p, &r, true, &k->em), CLI_OK);
    kit_expect(&k->out, "{\"lease\":\"1\",\"ttl\":-1,\"granted_ttl\":0}\n");
    r.ttl = 7;
    r.grantedttl = 9;
    r.keys = keys;
    r.n_keys = 4;
    assert_int_equal(cli_print_time_to_live(&p, &r, true, &k->em), CLI_OK);
    kit_expect(&k->out, "{\"lease\":\"1\",\"ttl\":7,\"granted_ttl\":9,\"keys\":[\"a\",\"q\\\"\"],"
                        "\"keys_b64\":[\"/wo=\",\"/g==\"]}\n");
    kit_free(k);
}

static void a_list_of_leases_is_as_many_lines(void **state)
{
    struct kit *k = kit_new();
    struct cli_printer p = printer(k);
    Etcdserverpb__LeaseStatus a = ETCDSERVERPB__LEASE_STATUS__INIT, b = a;
    Etcdserverpb__LeaseStatus *list[] = {&a, &b};
    Etcdserverpb__LeaseLeasesResponse r = ETCDSERVERPB__LEASE_LEASES_RESPONSE__INIT;
    assert_int_equal(cli_print_leases(&p, &r, &k->em), CLI_OK);
    kit_expect(&k->out, "");
    a.id = 10;
    b.id = 11;
    r.leases = list;
    r.n_leases = 2;
    assert_int_equal(cli_print_leases(&p, &r, &k->em), CLI_OK);
    kit_expect(&k->out, "{\"lease\":\"a\"}\n{\"lease\":\"b\"}\n");
    kit_free(k);
}

static void a_member_and_an_alarm_are_lines(void **state)
{
    static char *urls[] = {(char *)(uintptr_t) "http://a:1", (char *)(uintptr_t) "http://b:2"};
    struct kit *k = kit_new();
    struct cli_printer p = printer(k);
    Etcdserverpb__Member m, unstarted;
    Etcdserverpb__Member *members[] = {&m, &unstarted};
    Etcdserverpb__MemberListResponse r = ETCDSERVERPB__MEMBER_LIST_RESPONSE__INIT;
    Etcdserverpb__AlarmMember alarm = ETCDSERVERPB__ALARM_MEMBER__INIT;
    Etcdserverpb__AlarmMember *alarms[] = {&alarm};
    Etcdserverpb__AlarmResponse raised = ETCDSERVERPB__ALARM_RESPONSE__INIT;
    etcdserverpb__member__init(&m);
    etcdserverpb__member__init(&unstarted);
    m.id = alarm.memberid = 0xff;
    m.name = (char *)(uintptr_t) "n";
    m.peerurls = urls;
    m.n_peerurls = 2;
    unstarted.islearner = true;
    r.members = members;
    r.n_members = 2;
    assert_int_equal(cli_print_members(&p, &r, &k->em), CLI_OK);
    kit_expect(&k->out, "{\"id\":\"ff\",\"started\":true,\"name\":\"n\",\"peer_urls\":"
                        "[\"http://a:1\",\"http://b:2\"],\"client_urls\":[],\"is_learner\":false}\n"
                        "{\"id\":\"0\",\"started\":false,\"name\":\"\",\"peer_urls\":[],"
                        "\"client_urls\":[],\"is_learner\":true}\n");
    alarm.alarm = ETCDSERVERPB__ALARM_TYPE__NOSPACE;
    raised.alarms = alarms;
    raised.n_alarms = 1;
    assert_int_equal(cli_print_alarms(&p, &raised, &k->em), CLI_OK);
    kit_expect(&k->out, "{\"member_id\":\"ff\",\"alarm\":\"NOSPACE\"}\n");
    kit_free(k);
}

static void health_has_all_endpoints_on_one_stream(void **state)
{
    static const struct cli_health ROWS[] = {
        {{(const uint8_t *)"a:1", 3}, true, 1500000, ""},
        {{(const uint8_t *)"b:2", 3}, false, 2000000000, "too bad"}};
    struct kit *k = kit_new();
    struct cli_printer p = printer(k);
    assert_int_equal(cli_print_health(&p, ROWS, 2, &k->err, &k->em), CLI_OK);
    kit_expect(&k->out, "{\"endpoint\":\"a:1\",\"healthy\":true,\"took_seconds\":0.001500}\n"
                        "{\"endpoint\":\"b:2\",\"healthy\":false,\"took_seconds\":2.000000,"
                        "\"error\":\"too bad\"}\n");
    kit_expect(&k->err, "");
    kit_free(k);
}

static void status_and_hash_tell_all_numbers(void **state)
{
    struct kit *k = kit_new();
    struct cli_printer p = printer(k);
    Etcdserverpb__ResponseHeader h = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    Etcdserverpb__StatusResponse s;
    Etcdserverpb__HashKVResponse hash = ETCDSERVERPB__HASH_KVRESPONSE__INIT;
    const struct cli_response row = {bytes_str("a:1"), {&s}};
    const struct cli_response hash_row = {bytes_str("a:1"), {&hash}};
    etcdserverpb__status_response__init(&s);
    h.member_id = s.leader = 0xfe;
    h.revision = 3;
    s.header = &h;
    s.version = (char *)(uintptr_t) "3.7.1";
    s.raftindex = UINT64_MAX;
    hash.hash = UINT32_MAX;
    hash.compact_revision = -1;
    assert_int_equal(cli_print_status(&p, &row, 1, &k->em), CLI_OK);
    kit_expect(&k->out,
               "{\"endpoint\":\"a:1\",\"id\":\"fe\",\"version\":\"3.7.1\",\"storage_version\":\"\","
               "\"db_size\":0,\"db_size_in_use\":0,\"db_size_quota\":0,\"is_leader\":true,"
               "\"is_learner\":false,\"raft_term\":0,\"raft_index\":18446744073709551615,"
               "\"raft_applied_index\":0,\"errors\":[],\"downgrade_enabled\":false,"
               "\"downgrade_target_version\":\"\",\"revision\":3,\"db_size_uncompressed\":0}\n");
    assert_int_equal(cli_print_hash(&p, &hash_row, 1, &k->em), CLI_OK);
    kit_expect(&k->out, "{\"endpoint\":\"a:1\",\"hash\":4294967295,\"hash_revision\":0,"
                        "\"compact_revision\":-1}\n");
    kit_free(k);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_lease_is_a_line),
        cmocka_unit_test(keys_of_a_lease_may_hold_any_bytes),
        cmocka_unit_test(a_list_of_leases_is_as_many_lines),
        cmocka_unit_test(a_member_and_an_alarm_are_lines),
        cmocka_unit_test(health_has_all_endpoints_on_one_stream),
        cmocka_unit_test(status_and_hash_tell_all_numbers),
    };
    return cmocka_run_group_tests_name("json lines of leases and cluster", tests, NULL, NULL);
}
