/* Entries about the cluster, changes of its members, and entries that end the process. */
#include "apply/pause.h"
#include "apply_fixture.h"
#include "log_lines.h"

/* ---- the cluster ----------------------------------------------------------------------------- */

static void test_cluster_version(void **state)
{
    struct world w;
    world_open(&w);
    set_version(&w, "3.7.0");
    assert_true(w.out.members_changed);
    assert_false(w.out.force_snapshot);
    assert_int_equal(w.out.result->ops[0].kind, APPLY_OP_OTHER);
    assert_span(membership_version(apply_members(w.apply)), "3.7.0");
    set_version(&w, "3.6.0");
    assert_true(w.out.force_snapshot);
    set_version(&w, "3.6.0");
    assert_false(w.out.force_snapshot);
    world_commit(&w);
    assert_span(store_value(&w.store, TABLE_CLUSTER, "clusterVersion"), "3.6.0");
    set_version(&w, "3.8.0");
    assert_non_null(strstr(w.out.fatal, "3.8.0"));
    assert_int_equal(mvcc_applied_index(w.m), 3);
    world_close(&w);
}

static void test_attributes(void **state)
{
    struct world w;
    world_open(&w);
    assert_int_equal(set_attributes(&w, SELF), APPLY_DONE);
    assert_int_equal(w.out.result->op_count, 1);
    assert_span(membership_find(apply_members(w.apply), SELF)->name, "n1");
    world_commit(&w);
    assert_span(store_value(&w.store, TABLE_MEMBERS, "a1"),
                "{\"id\":161,\"peerURLs\":[\"http://self:2380\"],\"name\":\"n1\","
                "\"clientURLs\":[\"http://c:2379\"]}");
    assert_int_equal(set_attributes(&w, 0xbad), APPLY_FATAL);
    assert_non_null(strstr(w.out.fatal, "bad"));
    assert_non_null(strstr(w.out.fatal, "keep the data directory, and check that --max-learners"));
    world_close(&w);
}

static void test_downgrade_info(void **state)
{
    struct world w;
    world_open(&w);
    REQUEST(r);
    Membershippb__DowngradeInfoSetRequest q;
    membershippb__downgrade_info_set_request__init(&q);
    char target[] = "3.6.0";
    q.enabled = 1;
    q.ver = target;
    r.downgrade_info_set = &q;
    assert_int_equal(feed(&w, &r), APPLY_DONE);
    assert_int_equal(w.out.result->op_count, 1);
    assert_true(membership_downgrade(apply_members(w.apply)).enabled);
    q.enabled = 0;
    assert_int_equal(feed(&w, &r), APPLY_DONE);
    world_commit(&w);
    assert_span(store_value(&w.store, TABLE_CLUSTER, "downgrade"),
                "{\"target-version\":\"\",\"enabled\":false}");
    world_close(&w);
}

static void test_version_test_does_nothing(void **state)
{
    struct world w;
    world_open(&w);
    REQUEST(r);
    Etcdserverpb__DowngradeVersionTestRequest q;
    etcdserverpb__downgrade_version_test_request__init(&q);
    r.downgrade_version_test = &q;
    assert_int_equal(feed(&w, &r), APPLY_DONE);
    assert_int_equal(mvcc_applied_index(w.m), 1);
    world_close(&w);
}

/* ---- conf changes ---------------------------------------------------------------------------- */

#define B_JSON "{\"id\":178,\"peerURLs\":[\"http://b:2380\"]}"

static void test_a_member_is_added_and_removed(void **state)
{
    struct world w;
    world_open(&w);
    uint64_t both[] = {SELF, 0xb2};
    w.conf = (struct pb_conf_state){.voters = {both, 2}};
    assert_int_equal(conf(&w, PB_ADD_NODE, 0xb2, B_JSON), APPLY_DONE);
    assert_int_equal(w.out.result->error, 0);
    assert_int_equal(w.out.result->ops[0].kind, APPLY_OP_CONF_CHANGE);
    assert_int_equal(membership_count(w.out.result->members), 2);
    assert_int_equal(w.out.peer_action, APPLY_PEER_ADD);
    assert_int_equal(w.out.peer_id, 0xb2);
    world_commit(&w);
    assert_span(store_value(&w.store, TABLE_MEMBERS, "b2"), B_JSON);
    assert_span(store_value(&w.store, TABLE_META, "confState"),
                "{\"voters\":[161,178],\"auto_leave\":false}");
    w.conf.voters.count = 1;
    assert_int_equal(conf(&w, PB_REMOVE_NODE, 0xb2, ""), APPLY_DONE);
    assert_int_equal(w.out.peer_action, APPLY_PEER_REMOVE);
    assert_false(w.out.removed_self);
    world_commit(&w);
    assert_null(store_value(&w.store, TABLE_MEMBERS, "b2").data);
    assert_span(store_value(&w.store, TABLE_MEMBERS_REMOVED, "b2"), "removed");
    w.conf.voters.count = 0;
    assert_int_equal(conf(&w, PB_REMOVE_NODE, SELF, ""), APPLY_DONE);
    world_commit(&w);
    assert_span(store_value(&w.store, TABLE_META, "confState"), "{\"auto_leave\":false}");
    assert_true(w.out.removed_self);
    assert_int_equal(w.out.peer_action, APPLY_PEER_NONE);
    world_close(&w);
}

/* What raft is shown, and the answer to the caller. */
static void refused(struct world *w, int type, uint64_t node, const char *context, int error)
{
    struct pb_conf_change cc = {
        .id = 99, .type = type, .node_id = node, .context = bytes_str(context)};
    struct buf out;
    buf_init(&out, &w->store_heap.alloc, 4096);
    assert_int_equal(pb_conf_change_put(&cc, &out), 0);
    struct apply_entry e = {
        .index = ++w->index, .term = 1, .type = PB_ENTRY_CONF_CHANGE, .data = buf_bytes(&out)};
    apply_result_free(w->out.result);
    apply_begin(w->apply, &e);
    uint32_t budget = 10;
    assert_int_equal(apply_step(w->apply, 0, &budget, &w->out), APPLY_CONF);
    assert_int_equal(w->out.conf.node_id, 0);
    assert_int_equal(apply_pause(w->apply), APPLY_PAUSE_CONF);
    apply_conf_done(w->apply, &w->conf);
    assert_int_equal(apply_pause(w->apply), APPLY_PAUSE_CONF);
    assert_int_equal(apply_step(w->apply, 0, &budget, &w->out), APPLY_DONE);
    assert_int_equal(w->out.request_id, 99);
    assert_int_equal(w->out.kind, -1);
    assert_int_equal(w->out.result->error, error);
    assert_null(w->out.result->members);
    assert_int_equal(w->out.peer_action, APPLY_PEER_NONE);
    apply_result_free(w->out.result);
    w->out.result = NULL;
    buf_deinit(&out);
}

static void test_invalid_changes_are_refused_in_order(void **state)
{
    struct world w;
    world_open(&w);
    uint64_t self[] = {SELF};
    w.conf = (struct pb_conf_state){.voters = {self, 1}};
    refused(&w, PB_ADD_NODE, SELF, "{\"id\":161,\"peerURLs\":[\"http://self:2380\"]}",
            E_MEMBER_EXIST);
    refused(&w, PB_ADD_NODE, 0xb2, "{\"id\":178,\"peerURLs\":[\"http://self:2380\"]}",
            E_PEER_URL_EXIST);
    refused(&w, PB_ADD_NODE, 0xb2, "{\"id\":178,\"peerURLs\":null,\"isPromote\":true}",
            E_MEMBER_NOT_FOUND);
    refused(&w, PB_ADD_NODE, SELF, "{\"id\":161,\"peerURLs\":null,\"isPromote\":true}",
            E_MEMBER_NOT_LEARNER);
    refused(&w, PB_REMOVE_NODE, 0xb2, "", E_MEMBER_NOT_FOUND);
    refused(&w, PB_UPDATE_NODE, 0xb2, B_JSON, E_MEMBER_NOT_FOUND);
    assert_int_equal(mvcc_applied_index(w.m), 6); /* each moved the index all the same */
    assert_int_equal(conf(&w, PB_ADD_LEARNER_NODE, 0xb2,
                          "{\"id\":178,\"peerURLs\":[\"http://b\"],\"isLearner\":true}"),
                     APPLY_DONE);
    assert_int_equal(w.out.result->error, 0);
    refused(&w, PB_ADD_LEARNER_NODE, 0xc3,
            "{\"id\":195,\"peerURLs\":[\"http://c\"],\"isLearner\":true}", E_TOO_MANY_LEARNERS);
    assert_int_equal(
        conf(&w, PB_ADD_NODE, 0xb2, "{\"id\":178,\"peerURLs\":null,\"isPromote\":true}"),
        APPLY_DONE);
    assert_int_equal(w.out.peer_action, APPLY_PEER_NONE); /* it is a peer already */
    world_close(&w);
}

static void test_conf_state_is_written_when_it_changes(void **state)
{
    static struct log_lines said;
    struct world w;
    world_init(&w);
    log_lines_init(&said);
    w.log = &said.face;
    assert_int_equal(world_start(&w), 0);
    uint64_t self[] = {SELF};
    w.conf = (struct pb_conf_state){.voters = {self, 1}};
    refused(&w, PB_REMOVE_NODE, 0xb2, "", E_MEMBER_NOT_FOUND);
    assert_non_null(strstr(said.text, "warn: refused a conf change member-id=b2 error="));
    world_commit(&w);
    assert_span(store_value(&w.store, TABLE_META, "confState"),
                "{\"voters\":[161],\"auto_leave\":false}");
    w.store.count = 0;
    refused(&w, PB_REMOVE_NODE, 0xb2, "", E_MEMBER_NOT_FOUND);
    world_commit(&w);
    assert_null(store_value(&w.store, TABLE_META, "confState").data);
    world_close(&w);
}

static void test_an_impossible_conf_change_is_fatal(void **state)
{
    const struct {
        int type;
        const char *context;
    } cases[] = {{PB_ADD_NODE, "{"}, {PB_ADD_NODE, "{\"id\":1,\"peerURLs\":[]}"}, {9, ""}};
    for (size_t i = 0; i < 3; i++) {
        struct world w;
        world_open(&w);
        assert_int_equal(conf(&w, cases[i].type, 0xb2, cases[i].context), APPLY_FATAL);
        assert_non_null(strstr(w.out.fatal, "cannot apply entry 1 of term 1"));
        assert_int_equal(mvcc_applied_index(w.m), 0);
        world_close(&w);
    }
}

/* ---- what ends the process ------------------------------------------------------------------- */

static void fatal(struct bytes data, int32_t type, const char *says)
{
    struct world w;
    world_open(&w);
    assert_int_equal(feed_typed(&w, type, data), APPLY_FATAL);
    if (strstr(w.out.fatal, says) == NULL) fail_msg("\"%s\" lacks \"%s\"", w.out.fatal, says);
    assert_null(w.out.result);
    assert_int_equal(mvcc_applied_index(w.m), 0);
    assert_int_equal(apply_index(w.apply), 0);
    assert_int_equal(world_finish(&w), APPLY_FATAL); /* and stays so */
    world_close(&w);
}

static void test_fatal_entries(void **state)
{
    fatal(bytes_of("\x22\x05", 2), PB_ENTRY_NORMAL, "cannot apply entry 1 of term 1");
    fatal(bytes_of("\x22\x00", 2), PB_ENTRY_NORMAL, "neither an id nor a header");
    fatal(bytes_of("\x08\x01", 2), PB_ENTRY_NORMAL, "does not know");
    fatal(bytes_of("\x12\x00\x08\x01", 4), PB_ENTRY_NORMAL, "v2 API");
    fatal(bytes_of("\x08\x01", 2), PB_ENTRY_CONF_CHANGE_V2, "type 2 is unknown");
    fatal(bytes_of("\x08\x01", 2), 7, "type 7 is unknown");
    fatal(bytes_str("\x08\x01\xa2\x51\3\n\1x"), PB_ENTRY_NORMAL, "cluster version to \"x\"");
    fatal(bytes_of("\x08", 1), PB_ENTRY_CONF_CHANGE, "does not parse");
}

static void test_reads_of_users_leave_no_trace(void **state)
{
    struct world w;
    world_open(&w);
    struct bytes auth_status = bytes_of("\x08\x01\xaa\x3f\x00", 5);
    assert_int_equal(feed_bytes(&w, auth_status), APPLY_DONE);
    assert_int_equal(w.out.result->error, 0);
    w.nobody_waits = true;
    assert_int_equal(feed_bytes(&w, auth_status), APPLY_DONE);
    assert_int_equal(mvcc_applied_index(w.m), 2);
    world_close(&w);
}

static void test_the_end_of_a_bad_peer_url_forces_a_snapshot(void **state)
{
    struct world w;
    world_open(&w);
    assert_int_equal(conf(&w, PB_ADD_NODE, 0xb2, "{\"id\":178,\"peerURLs\":[\" http://b:1\"]}"),
                     APPLY_DONE);
    assert_false(w.out.force_snapshot);
    for (int was_bad = 1; was_bad >= 0; was_bad--) {
        assert_int_equal(conf(&w, PB_UPDATE_NODE, 0xb2,
                              was_bad ? B_JSON : "{\"id\":178,\"peerURLs\":[\"http://c:1\"]}"),
                         APPLY_DONE);
        assert_int_equal(w.out.peer_action, APPLY_PEER_UPDATE);
        assert_int_equal(w.out.force_snapshot, was_bad);
    }
    world_close(&w);
}

/* As after a snapshot that holds the present tables, and the entries up to `index`. */
static void restart_at(struct world *w, uint64_t index)
{
    const struct apply_start start = {.consistent_index = index,
                                      .consistent_term = 1,
                                      .conf_state_json = bytes_str("{}"),
                                      .members = apply_members(w->apply),
                                      .alarms = apply_alarms(w->apply),
                                      .auth = apply_auth(w->apply)};
    w->heap.fail_at = w->heap.allocation_count + 1;
    assert_int_equal(apply_restart(w->apply, &start), E_NOMEM);
    assert_int_equal(apply_restart(w->apply, &start), 0);
}

static void test_a_replayed_change_names_only_peers_that_the_table_confirms(void **state)
{
    static const struct {
        uint64_t id;
        int type;
        enum apply_peer_action action;
    } ROWS[] = {
        {0xb2, PB_ADD_NODE, APPLY_PEER_ADD},       {0xb2, PB_UPDATE_NODE, APPLY_PEER_UPDATE},
        {0xb2, PB_REMOVE_NODE, APPLY_PEER_NONE},   {0xc3, PB_ADD_NODE, APPLY_PEER_NONE},
        {0xc3, PB_REMOVE_NODE, APPLY_PEER_REMOVE}, {0xd4, PB_REMOVE_NODE, APPLY_PEER_NONE}};
    struct world w;
    world_open(&w);
    assert_int_equal(conf(&w, PB_ADD_NODE, 0xb2, B_JSON), APPLY_DONE);
    assert_int_equal(conf(&w, PB_ADD_NODE, 0xc3, "{\"id\":195,\"peerURLs\":[\"http://c:1\"]}"),
                     APPLY_DONE);
    assert_int_equal(conf(&w, PB_REMOVE_NODE, 0xc3, ""), APPLY_DONE);
    assert_int_equal(set_attributes(&w, 0xc3), APPLY_DONE);
    assert_false(w.out.members_changed);
    restart_at(&w, 99);
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        assert_int_equal(conf(&w, ROWS[i].type, ROWS[i].id, ""), APPLY_DONE);
        assert_int_equal(w.out.peer_action, ROWS[i].action);
    }
    assert_int_equal(set_attributes(&w, 0xc3), APPLY_DONE);
    world_close(&w);
}

static void test_after_a_restart_a_fatal_entry_has_its_own_message(void **state)
{
    struct world w;
    world_open(&w);
    assert_int_equal(feed_typed(&w, 7, BYTES_EMPTY), APPLY_FATAL);
    apply_abandon(w.apply);
    restart_at(&w, 99);
    assert_int_equal(feed_typed(&w, 8, BYTES_EMPTY), APPLY_FATAL);
    assert_string_equal(w.out.fatal, "cannot apply entry 2 of term 1: its type 8 is unknown");
    apply_abandon(w.apply);
    restart_at(&w, 2);
    w.heap.fail_at = w.heap.allocation_count + 1;
    assert_int_equal(feed_put(&w, put_of(&w.a, "k", "v")), APPLY_FATAL);
    assert_string_equal(w.out.fatal, "cannot apply entry 3 of term 1: out of memory");
    world_close(&w);
}

static void test_attributes_have_any_number_of_urls(void **state)
{
    struct world w;
    world_open(&w);
    assert_int_equal(feed_bytes(&w, bytes_str("\x08\1\xaa\x51\x0b\x08\xa1\1\x12\6\x12\1x\x12\1y")),
                     APPLY_DONE);
    const struct member *m = membership_find(apply_members(w.apply), SELF);
    assert_int_equal(m->client_url_count, 2);
    assert_span(m->client_urls[1], "y");
    assert_int_equal(feed_bytes(&w, bytes_str("\x08\1\xaa\x51\3\x08\xa1\1")), APPLY_DONE);
    assert_int_equal(membership_find(apply_members(w.apply), SELF)->client_url_count, 0);
    world_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_cluster_version),
        cmocka_unit_test(test_attributes),
        cmocka_unit_test(test_downgrade_info),
        cmocka_unit_test(test_version_test_does_nothing),
        cmocka_unit_test(test_a_member_is_added_and_removed),
        cmocka_unit_test(test_invalid_changes_are_refused_in_order),
        cmocka_unit_test(test_conf_state_is_written_when_it_changes),
        cmocka_unit_test(test_an_impossible_conf_change_is_fatal),
        cmocka_unit_test(test_fatal_entries),
        cmocka_unit_test(test_reads_of_users_leave_no_trace),
        cmocka_unit_test(test_the_end_of_a_bad_peer_url_forces_a_snapshot),
        cmocka_unit_test(test_a_replayed_change_names_only_peers_that_the_table_confirms),
        cmocka_unit_test(test_after_a_restart_a_fatal_entry_has_its_own_message),
        cmocka_unit_test(test_attributes_have_any_number_of_urls),
    };
    return cmocka_run_group_tests_name("apply cluster", tests, NULL, NULL);
}
