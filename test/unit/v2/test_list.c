/* Listings: their shape, their memory, and what ends one. Also waits. */
#include "http1/cut_short.h"
#include "v2/layout.h"
#include "v2_world.h"

enum { FILES = 40, VALUE_BYTES = 100 * 1024, KIB = 1024 };

/* Writes /d/a/00 to /d/a/39 with large values, and /d/b/last. */
static void fill(struct world *w)
{
    static char form[VALUE_BYTES + sizeof "value="] = "value=";
    memset(form + strlen("value="), 'v', VALUE_BYTES);
    for (int i = 0; i < FILES; i++) {
        char line[LINE_BYTES];
        (void)snprintf(line, sizeof line, "PUT /v2/keys/d/a/%02d", i);
        STEPS(w, {line, form, 201, ""});
    }
    STEPS(w, {"PUT /v2/keys/d/b/last", "value=old", 201, ""});
}

static struct client begin_listing(struct world *w)
{
    struct client c = client_open(w, NULL);
    client_send(&c, "GET /v2/keys/d?recursive=true", "");
    return c;
}

static void test_a_tree_is_listed_by_name_without_hidden_nodes(void **state)
{
    STEPS(*state, {"GET /v2/keys", "", 200, "{'action':'get','node':{'dir':true}}\n"},
          {"PUT /v2/keys/d/z", "value=1", 201, ""}, {"PUT /v2/keys/d/-/x", "value=2", 201, ""},
          {"PUT /v2/keys/d/_h/x", "value=3", 201, ""}, {"PUT /v2/keys/d/e", "dir=true", 201, ""},
          {"PUT /v2/keys/d-", "value=4", 201, ""},
          {"GET /v2/keys/d?recursive=true", "", 200,
           "{'action':'get','node':{'key':'/d','dir':true,'nodes':[{'key':'/d/-','dir':true,"
           "'nodes':[{'key':'/d/-/x','value':'2','modifiedIndex':3,'createdIndex':3}],"
           "'modifiedIndex':3,'createdIndex':3},{'key':'/d/e','dir':true,'modifiedIndex':5,"
           "'createdIndex':5},{'key':'/d/z','value':'1','modifiedIndex':2,'createdIndex':2}],"
           "'modifiedIndex':2,'createdIndex':2}}\n"},
          {"GET /v2/keys/d", "", 200, "[{'key':'/d/-','dir':true,'modifiedIndex':3"},
          {"GET /v2/keys/d/_h", "", 200, "'nodes':[{'key':'/d/_h/x'"});
}

static void test_the_deepest_tree_is_listed(void **state)
{
    char line[LINE_BYTES] = "PUT /v2/keys";
    for (int i = 0; i < V2_DEPTH_MAX; i++)
        memcpy(line + strlen(line), "/a", sizeof "/a");
    STEPS(*state, {line, "dir=true", 201, ""},
          {"GET /v2/keys?recursive=true", "", 200, line + strlen("PUT /v2/keys")});
}

static void test_an_unread_listing_is_small_and_keeps_its_revision(void **state)
{
    struct world *w = *state;
    fill(w);
    const size_t before = w->heap.live_bytes;
    struct client c = begin_listing(w);
    assert_true(w->heap.live_bytes + http1_conn_out(c.conn).len < before + (size_t)1024 * KIB);
    STEPS(w, {"PUT /v2/keys/d/b/last", "value=new", 200, ""},
          {"DELETE /v2/keys/d/a?recursive=true", "", 200, ""});
    expect_part(client_read(&c), "{'key':'/d/b/last','value':'old'");
    assert_true(c.complete);
    assert_in_range(c.body.len, FILES * VALUE_BYTES, FILES * (VALUE_BYTES + 100));
    client_close(&c);
}

static void test_a_listing_stalls_only_while_nothing_is_read(void **state)
{
    fill(*state);
    struct client c = begin_listing(*state);
    assert_false(http1_conn_stalled(c.conn, 100, 10));
    assert_true(http1_conn_stalled(c.conn, 110, 10));
    http1_conn_sent(c.conn, 1);
    assert_false(http1_conn_stalled(c.conn, 120, 10));
    client_close(&c);
}

static void test_a_compaction_leaves_a_long_listing_incomplete(void **state)
{
    struct world *w = *state;
    fill(w);
    struct client c = begin_listing(w);
    STEPS(w, {"PUT /v2/keys/x", "", 201, "'modifiedIndex':43"});
    world_call(w, "etcdserverpb.KV", "Compact", bytes_str("\x08\x2b"));
    (void)client_read(&c);
    assert_false(c.complete);
    assert_true(http1_conn_done(c.conn));
    client_close(&c);
}

static void test_short_memory_refuses_a_listing_but_not_a_file(void **state)
{
    struct world *w = *state;
    STEPS(w, {"PUT /v2/keys/d/f", "value=1", 201, ""});
    w->f.shed = RPC_SHED_LARGE;
    STEPS(w, {"GET /v2/keys/d", "", 500, "'cause':'etcdserver: memory limit exceeded'"},
          {"GET /v2/keys/d/f", "", 200, "'value':'1'"});
}

static void test_pipelined_requests_wait_for_unread_responses(void **state)
{
    fill(*state);
    struct client c = client_open(*state, NULL);
    for (int i = 0; i < FILES; i++) {
        client_send(&c, "GET /v2/keys/d/a/00", "");
        (void)http1_conn_tick(c.conn, 1);
    }
    assert_in_range(http1_conn_out(c.conn).len, VALUE_BYTES, 512 * KIB);
    size_t total = 0;
    for (size_t len = 0; (len = http1_conn_out(c.conn).len) > 0; total += len) {
        http1_conn_sent(c.conn, len);
        world_settle(*state);
    }
    assert_true(total > (size_t)FILES * VALUE_BYTES);
    client_close(&c);
}

static void test_a_wait_gets_the_next_event_that_it_covers(void **state)
{
    struct client c = client_open(*state, NULL);
    client_send(&c, "GET /v2/keys/d?wait=true&recursive=true", "");
    STEPS(*state, {"PUT /v2/keys/dd", "", 201, ""}, {"PUT /v2/keys/d/_hidden", "", 201, ""});
    assert_string_equal(client_read(&c), "");
    STEPS(*state, {"PUT /v2/keys/d/e/f", "value=1", 201, ""});
    expect_part(client_read(&c), "{'action':'set','node':{'key':'/d/e/f','value':'1'");
    assert_true(c.complete);
    client_close(&c);
}

static void test_a_stream_follows_until_the_member_stops(void **state)
{
    struct world *w = *state;
    struct client c = client_open(w, NULL);
    client_send(&c, "GET /v2/keys/d/f?wait=true&stream=true", "");
    STEPS(w, {"PUT /v2/keys/d/f", "value=1", 201, ""},
          {"DELETE /v2/keys/d?recursive=true", "", 200, ""});
    expect_part(client_read(&c), "'createdIndex':2}}\n{'action':'delete','node':{'key':'/d'");
    assert_false(c.complete);
    v2_drain(w->v2);
    (void)client_read(&c);
    assert_true(c.complete);
    client_close(&c);
}

static void test_history_is_replayed_from_an_index_unless_compacted(void **state)
{
    for (int i = 0; i < 4; i++)
        STEPS(*state, {"PUT /v2/keys/a", "", i == 0 ? 201 : 200, ""});
    world_call(*state, "etcdserverpb.KV", "Compact", bytes_str("\x08\x03"));
    STEPS(*state, {"GET /v2/keys/a?wait=true&waitIndex=2", "", 400, "'errorCode':401"},
          {"GET /v2/keys/a?wait=true&waitIndex=5", "", 200, "'value':'','modifiedIndex':5"});
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(test_a_tree_is_listed_by_name_without_hidden_nodes),
        WORLD_TEST(test_the_deepest_tree_is_listed),
        WORLD_TEST(test_an_unread_listing_is_small_and_keeps_its_revision),
        WORLD_TEST(test_a_listing_stalls_only_while_nothing_is_read),
        WORLD_TEST(test_a_compaction_leaves_a_long_listing_incomplete),
        WORLD_TEST(test_short_memory_refuses_a_listing_but_not_a_file),
        WORLD_TEST(test_pipelined_requests_wait_for_unread_responses),
        WORLD_TEST(test_a_wait_gets_the_next_event_that_it_covers),
        WORLD_TEST(test_a_stream_follows_until_the_member_stops),
        WORLD_TEST(test_history_is_replayed_from_an_index_unless_compacted),
    };
    return cmocka_run_group_tests_name("v2: listings and waits", tests, NULL, NULL);
}
