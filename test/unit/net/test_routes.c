/* Dials through a proxy, which the world's listener plays, and the memory of slow lookups. */
#include <stdatomic.h>
#include <stdlib.h>

#include "net/route_int.h"
#include "os/sock_lookup.h"
#include "world.h"

/* The target is not exempt from the proxy, and a direct dial of it fails without a packet. */
static void listen_as_proxy(struct world *w)
{
    listen_at(w, "http://127.0.0.1:0", "127.0.0.1");
    assert_int_equal(setenv("HTTPS_PROXY", w->address.place, 1), 0);
    assert_int_equal(setenv("NO_PROXY", "other.test", 1), 0);
    w->address = (struct net_address){.place = "192.0.2.1:99999", .proxy = NET_PROXY_GRPC};
}

static void respond_to_connect(struct world *w, const char *response)
{
    static const char REQUEST[] =
        "CONNECT 192.0.2.1:99999 HTTP/1.1\r\nHost: 192.0.2.1:99999\r\n\r\n";
    listen_as_proxy(w);
    dial(w, 0);
    RUN_UNTIL(w, w->server.got.len == strlen(REQUEST));
    assert_memory_equal(w->server.got.data, REQUEST, strlen(REQUEST));
    assert_int_equal(net_write(w->server.conn, bytes_str(response)), 0);
}

static void test_bytes_after_the_proxys_response_are_the_targets(void **state)
{
    struct world *w = *state;
    respond_to_connect(w, "HTTP/1.1 200 OK\nA: b\r\n\r\nhello");
    RUN_UNTIL(w, w->client.got.len == 5);
    assert_memory_equal(w->client.got.data, "hello", 5);
}

static void test_a_failure_names_both_routes(void **state)
{
    struct world *w = *state;
    respond_to_connect(w, "HTTP/1.1 407 Log in\r\n\r\n");
    RUN_UNTIL(w, w->client.rc < 0);
    assert_string_equal(w->client.why, "dial tcp: address 99999: invalid port (proxy: the response "
                                       "to CONNECT is \"HTTP/1.1 407 Log in\")");
}

static void test_a_dial_is_closed_in_the_middle_of_the_response(void **state)
{
    struct world *w = *state;
    respond_to_connect(w, "HTTP/1.1 200 OK\r\n");
    loop_run_once(w->loop);
    assert_false(w->client.opened);
    net_close(w->client.conn);
    w->client.conn = NULL;
    RUN_UNTIL(w, w->server.rc < 0);
}

static void test_a_tunnel_without_a_response_is_closed_at_its_timeout(void **state)
{
    struct world *w = *state;
    struct net_tunnel t = {
        .net = w->net, .timeout_ms = DEADLINE_MS, .done = on_closed, .arg = &w->client};
    listen_as_proxy(w);
    assert_int_equal(net__tunnel_start(&t, getenv("HTTPS_PROXY"), &w->address, NULL), 0);
    t.timeout_ms = 20; /* for the response; the dial of the proxy has its time already */
    RUN_UNTIL(w, w->client.rc != 0 && w->server.rc != 0);
    assert_string_equal(w->client.why, "no response to CONNECT");
    net__tunnel_close(&t);
}

static void test_any_allocation_of_a_start_may_fail(void **state)
{
    struct world *w = *state;
    const struct net_dial_opts opts = {.address = &w->address};
    listen_as_proxy(w);
    size_t before = w->heap.live_bytes;
    for (size_t failing = 1; failing < 8; failing++) {
        struct net_conn *conn = NULL;
        w->heap.fail_at = w->heap.allocation_count + failing;
        int rc = net_dial(w->net, &opts, &handler, &w->client, &conn);
        assert_true(rc == 0 || rc == E_NOMEM);
        net_close(conn);
        assert_int_equal(w->heap.live_bytes, before);
    }
}

static void test_exceptions_cover_networks_and_ports(void **state)
{
    static const struct {
        const char *place, *exceptions;
        bool proxied;
    } ROWS[] = {{"[2001:db8::1]:1", "2001:db8::/32", false},
                {"[2001:db8::1]:1", "2001:db9::/32,0.0.0.0/0", true},
                {"[2001:db8::1]:1", "[2001:db8:0::1]:1", false},
                {"[2001:db8::1]:1", "2001:db8::1", false},
                {"[::1]:1", "", false},
                {"10.1.2.3:1", ",, 10.0.0.0/8", false},
                {"10.1.2.3:1", "10.1.2.3:2,10.0.0.0/33,10.0.0.0/,/,:1,.,*.", true},
                {"a.b:1", "10.0.0.0/0,a.b/1", true}};
    for (size_t i = 0; i < sizeof ROWS / sizeof *ROWS; i++) {
        struct net_address target = {.proxy = NET_PROXY_HTTP};
        const struct net_proxy_variables v = {"proxy", "", ROWS[i].exceptions};
        (void)snprintf(target.place, sizeof target.place, "%s", ROWS[i].place);
        if ((net__proxy_choose(v, &target) != NULL) != ROWS[i].proxied) fail_msg("row %zu", i);
    }
}

/* --- lookups ---------------------------------------------------------------------------------- */

struct job {
    int query; /* negative: it fails */
    int serial;
};

static atomic_int serials;

static bool work_slowly(void *copy)
{
    struct job *j = copy;
    thread_pause((SOCK_LOOKUP_SLOW_MS + 10) * UINT64_C(1000000));
    j->serial = ++serials;
    return j->query >= 0;
}

static void on_done(void *arg, const void *copy)
{
    woken(arg)->rc = ((const struct job *)copy)->serial;
}

static int look_up(struct world *w, int query)
{
    const struct job j = {.query = query};
    const struct sock_lookup_opts opts = {&j,          sizeof j, sizeof j.query,
                                          work_slowly, on_done,  &w->client};
    struct sock_lookup *lookup = NULL;
    w->client.rc = 0;
    assert_int_equal(sock_lookup_start(w->loop, &opts, &lookup), 0);
    RUN_UNTIL(w, w->client.rc != 0);
    sock_lookup_close(lookup);
    return w->client.rc;
}

static void test_a_slow_success_is_remembered_for_its_query_alone(void **state)
{
    assert_int_equal(look_up(*state, 1), 1);
    assert_int_equal(look_up(*state, 1), 1);
    assert_int_equal(look_up(*state, -1), 2);
    assert_int_equal(look_up(*state, -1), 3);
}

static atomic_int silent_count;
static atomic_bool silence_ended;

static bool work_after_silence(void *copy)
{
    silent_count++;
    while (!silence_ended)
        thread_pause(1000000);
    ((struct job *)copy)->serial = -1;
    return false;
}

static void test_equal_lookups_without_an_answer_share_their_threads(void **state)
{
    struct world *w = *state;
    const struct job j = {.query = 7};
    const struct sock_lookup_opts opts = {&j,      sizeof j,  sizeof j.query, work_after_silence,
                                          on_done, &w->server};
    struct sock_lookup *lookup = NULL;
    for (int i = 0; i < 2 * SOCK_LOOKUPS_MAX; i++) {
        sock_lookup_close(lookup);
        assert_int_equal(sock_lookup_start(w->loop, &opts, &lookup), 0);
    }
    assert_true(look_up(w, 2) > 0);
    silence_ended = true;
    RUN_UNTIL(w, w->server.rc == -1);
    assert_in_range(silent_count, 1, SOCK_LOOKUPS_EQUAL_MAX);
    sock_lookup_close(lookup);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, world_open, world_close)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(test_bytes_after_the_proxys_response_are_the_targets),
        CASE(test_a_failure_names_both_routes),
        CASE(test_a_dial_is_closed_in_the_middle_of_the_response),
        CASE(test_a_tunnel_without_a_response_is_closed_at_its_timeout),
        CASE(test_any_allocation_of_a_start_may_fail),
        cmocka_unit_test(test_exceptions_cover_networks_and_ports),
        CASE(test_a_slow_success_is_remembered_for_its_query_alone),
        CASE(test_equal_lookups_without_an_answer_share_their_threads),
    };
    return cmocka_run_group_tests_name("net: routes", tests, NULL, NULL);
}
