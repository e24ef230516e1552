/* Reads and writes of /v2/keys, expiry, and the other routes. */
#include "v2_world.h"

static void test_a_file_is_created_replaced_and_deleted(void **state)
{
    STEPS(*state, {"GET /v2/keys/a", "", 404, "{'errorCode':100,'message':'Key not found'"},
          {"PUT /v2/keys/a", "value=1+%3C", 201,
           "{'action':'set','node':{'key':'/a','value':'1 \\u003c','modifiedIndex':2,"
           "'createdIndex':2}}\n"},
          {"PUT /v2/keys/a", "value=2", 200, "'prevNode':{'key':'/a','value':'1 "},
          {"GET /v2/keys//x/../a/?quorum=true", "", 200, "'key':'/a','value':'2'"},
          {"PUT /v2/keys/a?noValueOnSuccess=true", "value=3", 200, "{'action':'set'}"},
          {"DELETE /v2/keys/a", "", 200,
           "{'action':'delete','node':{'key':'/a','modifiedIndex':5,'createdIndex':4}"},
          {"DELETE /v2/keys/a", "", 404, "'cause':'/a','index':5"});
}

static void test_conditions_decide_a_write(void **state)
{
    STEPS(*state, {"PUT /v2/keys/a?prevExist=true", "value=1", 404, "'errorCode':100"},
          {"PUT /v2/keys/a?prevExist=false", "value=1", 201, "'action':'create'"},
          {"PUT /v2/keys/a?prevExist=false", "value=2", 412, "'errorCode':105"},
          {"PUT /v2/keys/a?prevExist=true", "value=2", 200, "'modifiedIndex':3,'createdIndex':2"},
          {"PUT /v2/keys/a?prevValue=1", "value=3", 412, "'cause':'[1 != 2]'"},
          {"PUT /v2/keys/a?prevValue=1&prevIndex=2", "", 412, "'cause':'[1 != 2] [2 != 3]'"},
          {"PUT /v2/keys/a?prevIndex=3", "value=3", 200, "'action':'compareAndSwap'"},
          {"DELETE /v2/keys/a?prevValue=2", "", 412, "'errorCode':101"},
          {"DELETE /v2/keys/a?prevValue=3", "", 200, "'action':'compareAndDelete'"});
}

static void test_files_and_directories_do_not_stand_in_for_each_other(void **state)
{
    STEPS(*state, {"PUT /v2/keys/d/e/f", "value=1", 201, "'key':'/d/e/f'"},
          {"PUT /v2/keys/d", "value=1", 403, "'errorCode':102"},
          {"PUT /v2/keys/d/e/f/g", "value=1", 400, "'errorCode':104"},
          {"GET /v2/keys/d/e/f/g", "", 400, "'cause':'/d/e/f'"},
          {"GET /v2/keys/d/x/y", "", 404, "'cause':'/d/x'"},
          {"PUT /v2/keys/", "value=1", 400, "'errorCode':107"},
          {"DELETE /v2/keys/d", "", 403, "'errorCode':102"},
          {"DELETE /v2/keys/d?dir=true", "", 403, "'errorCode':108"},
          {"DELETE /v2/keys/d?recursive=true", "", 200, "'key':'/d','dir':true"},
          {"GET /v2/keys/d/e/f", "", 404, "'cause':'/d'"},
          {"PUT /v2/keys/d", "dir=true", 201, "'dir':true"},
          {"DELETE /v2/keys/d?dir=true", "", 200, "'action':'delete'"});
}

static void test_posts_get_names_in_order(void **state)
{
    STEPS(*state, {"POST /v2/keys/q", "value=1", 201, "'key':'/q/00000000000000000002'"},
          {"POST /v2/keys/q", "value=2", 201, "'key':'/q/00000000000000000003'"},
          {"POST /v2/keys/q/00000000000000000002", "value=3", 400, "'errorCode':104"});
}

static void test_invalid_requests_name_their_fault(void **state)
{
    STEPS(*state, {"PUT /v2/keys/a", "ttl=x", 400, "'errorCode':202"},
          {"PUT /v2/keys/a?prevIndex=x", "", 400, "'errorCode':203"},
          {"PUT /v2/keys/a?prevValue=", "", 400, "'errorCode':201"},
          {"PUT /v2/keys/a?prevExist=x", "", 400, "'errorCode':209"},
          {"PUT /v2/keys/a?wait=true", "", 400, "'errorCode':209"},
          {"PUT /v2/keys/a", "value=%zz", 400, "'errorCode':210"},
          {"PUT /v2/keys/a", "refresh=true&value=1&ttl=1", 400, "'errorCode':211"},
          {"PUT /v2/keys/a", "refresh=true", 400, "'errorCode':212"},
          {"PATCH /v2/keys/a", "", 405, "Method Not Allowed"}, {"GET /v2/keysx", "", 404, ""});
}

static void test_a_node_expires_unless_it_is_refreshed(void **state)
{
    struct world *w = *state;
    STEPS(w, {"PUT /v2/keys/a", "value=1&ttl=5", 201, "'1970-01-01T00:16:45Z','ttl':5"},
          {"PUT /v2/keys/d", "dir=true&ttl=5", 201, "'ttl':5"},
          {"PUT /v2/keys/d/f", "value=1", 201, ""},
          {"PUT /v2/keys/a", "refresh=true&ttl=60", 200, "'value':'1','expiration'"});
    struct client waiter = client_open(w, NULL);
    client_send(&waiter, "GET /v2/keys/d/f?wait=true", "");
    w->wall_ns += 10 * SECOND_NS;
    while (!waiter.complete)
        (void)client_read(&waiter);
    expect_part(client_read(&waiter), "{'action':'expire','node':{'key':'/d','dir':true");
    client_close(&waiter);
    STEPS(w, {"GET /v2/keys/d/f", "", 404, ""}, {"GET /v2/keys/a", "", 200, "'ttl':50"});
}

static void test_members_and_statistics_are_shown(void **state)
{
    STEPS(*state, {"GET /v2/members", "", 200, "{'members':[{'id':'9','name':'self','peerURLs'"},
          {"GET /v2/members/leader", "", 200, "{'id':'9'"}, {"GET /v2/members/9", "", 404, ""},
          {"POST /v2/members", "{}", 415, "accept application/json"},
          {"DELETE /v2/members/xyz", "", 404, "No such member: xyz"},
          {"DELETE /v2/members", "", 405, ""},
          {"GET /v2/machines", "", 200, "http://a:2379, http://b:2379"},
          {"PUT /v2/keys/a", "", 201, ""}, {"GET /v2/keys/b", "", 404, ""},
          {"GET /v2/stats/store", "", 200, "'getsSuccess':0,'getsFail':1,'setsSuccess':1"},
          {"GET /v2/stats/self", "", 200, "'state':'StateLeader'"},
          {"GET /v2/stats/leader", "", 200, "{'leader':'9','followers':{}}"});
}

/* Returns whether the failure was reached. */
static bool request_with_failure(const struct step *s, size_t n)
{
    struct world w;
    world_init(&w);
    STEPS(&w, {"PUT /v2/keys/d/e/f", "value=1", 201, ""});
    struct client c = client_open(&w, NULL);
    w.heap.fail_at = w.heap.allocation_count + n;
    client_send(&c, s->line, s->form);
    const char *body = client_read(&c);
    const bool failed = w.heap.failure_count > 0;
    w.heap.fail_at = 0;
    if (!failed || (c.complete && c.status < 500)) {
        assert_int_equal(c.status, s->status);
        expect_part(body, s->part);
    }
    client_close(&c);
    world_deinit(&w);
    return failed;
}

static void test_a_failed_allocation_gives_an_error_or_the_right_response(void **state)
{
    static const struct step REQUESTS[] = {
        {"GET /v2/keys/?recursive=true", "", 200, "'nodes':[{'key':'/d/e/f','value':'1'"},
        {"GET /v2/keys/d/x", "", 404, "'cause':'/d/x'"},
        {"POST /v2/keys/d", "value=2&ttl=9", 201, "'value':'2'"},
        {"DELETE /v2/keys/d?recursive=true", "", 200, "'prevNode'"},
        {"GET /v2/machines", "", 200, "http://a:2379, http://b:2379"}};
    size_t failures = 0; /* without a sanitizer, the pool's idle blocks serve many requests */
    for (size_t i = 0; i < sizeof REQUESTS / sizeof *REQUESTS; i++) {
        for (size_t n = 1; request_with_failure(&REQUESTS[i], n); n++)
            failures++;
    }
    assert_true(failures > 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        WORLD_TEST(test_a_file_is_created_replaced_and_deleted),
        WORLD_TEST(test_conditions_decide_a_write),
        WORLD_TEST(test_files_and_directories_do_not_stand_in_for_each_other),
        WORLD_TEST(test_posts_get_names_in_order),
        WORLD_TEST(test_invalid_requests_name_their_fault),
        WORLD_TEST(test_a_node_expires_unless_it_is_refreshed),
        WORLD_TEST(test_members_and_statistics_are_shown),
        cmocka_unit_test(test_a_failed_allocation_gives_an_error_or_the_right_response),
    };
    return cmocka_run_group_tests_name("v2: keys", tests, NULL, NULL);
}
