/* More than one endpoint, and endpoints in trouble: balancing, retries, reconnecting. */
#include <unistd.h>

#include "client/client_int.h"
#include "kit.h"
#include "test_heap.h"

/* A server on a loopback address of this process, so nobody takes its port once it stops. */
static struct fake *start_on_own_address(void)
{
    char address[FAKE_ADDRESS_BYTES];
    int pid = (int)getpid();
    (void)snprintf(address, sizeof address, "127.250.%d.%d:0", pid / 250 % 250, 1 + pid % 250);
    return fake_start(address);
}

/* An address where nobody listens: that of a server that has gone. */
static void dead_address(char out[FAKE_ADDRESS_BYTES])
{
    struct fake *f = start_on_own_address();
    memcpy(out, f->address, FAKE_ADDRESS_BYTES);
    fake_stop(f);
}

static void without_endpoints_nothing_is_available(void **state)
{
    struct kit *k = kit_new(NULL, NULL, NULL);
    kit_open(k);
    assert_true(kit_call(k, "/t.T/Echo", READ, bytes_str(""), 0) < 0);
    assert_string_equal(k->st.text, "etcdclient: no available endpoints");
    kit_free(k);
}

static void a_dead_endpoint_takes_all_the_time_there_is(void **state)
{
    char dead[FAKE_ADDRESS_BYTES];
    dead_address(dead);
    static const char *const OTHERS[] = {"", "unix:/no/such/socket", "no.such.host.invalid:1",
                                         ":x"};
    for (size_t i = 0; i < sizeof OTHERS / sizeof *OTHERS; i++) {
        struct kit *k = kit_new(dead, OTHERS[i], NULL);
        kit_open(k);
        uint64_t start = fake_now();
        assert_int_equal(kit_call(k, "/t.T/Echo", READ, bytes_str(""), 150 * MS),
                         E_DEADLINE_EXCEEDED);
        assert_true(fake_now() - start >= 150 * MS);
        assert_string_equal(k->st.text, "context deadline exceeded");
        kit_free(k);
    }
}

static void live_endpoints_are_used_in_turn(void **state)
{
    char dead[FAKE_ADDRESS_BYTES];
    dead_address(dead);
    struct fake *a = fake_start("127.0.0.1:0");
    struct fake *b = fake_start("127.0.0.1:0");
    struct kit *k = kit_new(a->address, dead, b->address);
    kit_open(k);
    /* The first calls go to whoever answered first; from then on each has its turn. */
    while (atomic_load(&a->calls) == 0 || atomic_load(&b->calls) == 0)
        kit_echo(k, "x");
    int before[2] = {atomic_load(&a->calls), atomic_load(&b->calls)};
    for (int i = 0; i < 100; i++)
        kit_echo(k, "x");
    assert_int_equal(atomic_load(&a->calls) - before[0], 50);
    assert_int_equal(atomic_load(&b->calls) - before[1], 50);
    kit_free(k);
    fake_stop(a);
    fake_stop(b);
}

/* The one server responds to its connections in the order in which they were made. */
static void new_clients_begin_at_every_endpoint(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    unsigned chosen = 0;
    for (int i = 0; chosen != 7; i++) {
        assert_true(i < 200);
        struct kit *k = kit_new(f->address, f->address, f->address);
        struct client_link *l = NULL;
        kit_open(k);
        assert_int_equal(client__find_endpoint(k->c, GRPC_NEVER, &l, &k->st), 0);
        for (unsigned at = 0; at < 3; at++)
            chosen |= (unsigned)(k->c->channel.endpoints[at] == l->endpoint) << at;
        kit_free(k);
    }
    fake_stop(f);
}

static void reads_are_tried_again_when_the_connection_breaks(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    /* More tries than calls prove a repeat; a slow machine gets longer calls to make one. */
    int calls = 0;
    do {
        assert_true(++calls < 10);
        assert_int_equal(kit_call(k, "/t.T/Drop", READ, bytes_str(""), 100 * MS << calls),
                         E_DEADLINE_EXCEEDED);
    } while (atomic_load(&f->calls) <= calls);
    kit_echo(k, "after");
    kit_free(k);
    fake_stop(f);
}

static void writes_are_not(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    assert_true(kit_call(k, "/t.T/Drop", WRITE, bytes_str(""), 10000 * MS) < 0);
    assert_int_equal(k->st.code, GRPC_UNAVAILABLE);
    assert_int_equal(atomic_load(&f->calls), 1);
    kit_echo(k, "after");
    kit_free(k);
    fake_stop(f);
}

static void reads_wait_for_a_member_in_trouble(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    atomic_store(&f->failures_left, 3);
    assert_int_equal(kit_call(k, "/t.T/Busy", READ, bytes_str("x"), 10000 * MS), 0);
    assert_int_equal(atomic_load(&f->calls), 4);
    atomic_store(&f->failures_left, 3);
    assert_true(kit_call(k, "/t.T/Busy", WRITE, bytes_str("x"), 10000 * MS) < 0);
    assert_string_equal(k->st.text, "etcdserver: no leader");
    assert_int_equal(atomic_load(&f->calls), 5);
    kit_free(k);
    fake_stop(f);
}

static void the_deadline_holds_between_tries(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    atomic_store(&f->failures_left, 1000000);
    assert_int_equal(kit_call(k, "/t.T/Busy", READ, bytes_str("x"), 120 * MS), E_DEADLINE_EXCEEDED);
    assert_string_equal(k->st.text, "context deadline exceeded");
    kit_free(k);
    fake_stop(f);
}

static void a_member_that_refuses_does_not_hide_one_that_was_late(void **state)
{
    struct fake *late = fake_start("127.0.0.1:0");
    struct fake *refuser = fake_start("127.0.0.1:0");
    struct kit *k = kit_new(late->address, refuser->address, NULL);
    kit_open(k);
    while (atomic_load(&late->calls) < 2 || atomic_load(&refuser->calls) < 2)
        kit_echo(k, "connected");
    client_poll(k->c);
    k->c->channel.endpoints[0]->silent_ns = fake_now();
    atomic_store(&refuser->failures_left, 1000);
    assert_int_equal(kit_call(k, "/t.T/Busy", READ, bytes_str(""), 0), 0);
    kit_free(k);
    fake_stop(late);
    fake_stop(refuser);
}

static void expect_learner_passed_over(enum grpc_code code)
{
    char body[128];
    (void)snprintf(body, sizeof body, "%c%s", code, err_text(E_NOT_SUPPORTED_FOR_LEARNER));
    struct fake *a = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(a->address);
    assert_int_equal(kit_call(k, "/t.T/Fail", READ, bytes_str(body), 0),
                     E_NOT_SUPPORTED_FOR_LEARNER);
    assert_int_equal(atomic_load(&a->calls), 1);
    kit_free(k);
    struct fake *b = fake_start("127.0.0.1:0");
    k = kit_new(a->address, b->address, NULL);
    kit_open(k);
    int calls = 1;
    do {
        assert_true(++calls < 10);
        assert_true(kit_call(k, "/t.T/Fail", WRITE, bytes_str(body), 100 * MS << calls) < 0);
    } while (atomic_load(&a->calls) + atomic_load(&b->calls) <= calls);
    kit_free(k);
    fake_stop(a);
    fake_stop(b);
}

static void a_learner_is_passed_over(void **state)
{
    expect_learner_passed_over(GRPC_FAILED_PRECONDITION);
    expect_learner_passed_over(GRPC_UNAVAILABLE); /* upstream 3.4 and 3.5 */
}

static void a_write_leaves_a_member_that_has_stepped_aside(void **state)
{
    struct fake *a = fake_start("127.0.0.1:0");
    struct fake *b = fake_start("127.0.0.1:0");
    struct kit *k = kit_new(a->address, b->address, NULL);
    char body[128];
    kit_open(k);
    (void)snprintf(body, sizeof body, "%c%s", GRPC_UNAVAILABLE, err_text(E_TIMEOUT));
    assert_int_equal(kit_call(k, "/t.T/Fail", WRITE, bytes_str(body), 0), E_TIMEOUT);
    assert_int_equal(atomic_load(&a->calls) + atomic_load(&b->calls), 1);
    (void)snprintf(body, sizeof body, "%c%s", GRPC_UNAVAILABLE, err_text(E_STEPPED_ASIDE));
    assert_int_equal(kit_call(k, "/t.T/Fail", WRITE, bytes_str(body), 0), E_STEPPED_ASIDE);
    assert_int_equal(atomic_load(&a->calls) + atomic_load(&b->calls), 1 + 100);
    kit_free(k);
    fake_stop(a);
    fake_stop(b);
}

static void an_old_auth_revision_is_retried_without_a_token(void **state)
{
    static const char BODY[] = "\3etcdserver: revision of auth store is old";
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    int calls = 0;
    do {
        assert_true(++calls < 10);
        assert_true(kit_call(k, "/t.T/Fail", WRITE, bytes_str(BODY), 100 * MS << calls) < 0);
    } while (atomic_load(&f->calls) <= calls);
    kit_free(k);
    fake_stop(f);
}

static void connects_anew_after_goaway(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    kit_echo(k, "before");
    fake_drain_all(f);
    for (int i = 0; i < 100000 && atomic_load(&f->accepted) < 2; i++)
        kit_echo(k, "x");
    assert_int_equal(atomic_load(&f->accepted), 2);
    kit_free(k);
    fake_stop(f);
}

static void an_open_stream_does_not_delay_the_next_connection(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    struct kit *k = kit_of(f->address);
    struct client_stream *s = NULL;
    const struct client_request hang = {.path = "/t.T/Hang"};
    assert_int_equal(client_stream_open(k->c, &hang, true, &s, &k->st), 0);
    kit_echo(k, "before");
    fake_drain_all(f);
    while (atomic_load(&f->accepted) < 2)
        kit_echo(k, "x");
    assert_false(s->ended);
    client_stream_close(s);
    kit_free(k);
    fake_stop(f);
}

static void follow(struct test_heap *h, void *arg)
{
    const char *given[] = {"unixs:/no/a", "unixs:/no/a", "unixs:/no/b"};
    const char *urls[] = {"http://127.0.0.1:1", "unixs:/no/b", "unixs:/no/b", "unixs:/no/c"};
    const struct client_opts o = {
        .endpoints = given, .endpoint_count = 3, .user_agent = "test", .alloc = &h->alloc};
    struct client *c = NULL;
    struct errmsg em = {""};
    size_t count = 1;
    if (client_new(&o, &c, &em) < 0) return;
    const struct client_endpoint *kept = c->channel.endpoints[2];
    assert_int_equal(client_channel_follow(&c->channel, urls, &count, &em), E_NOTFOUND);
    count = 4;
    const bool followed = client_channel_follow(&c->channel, urls, &count, &em) == 0;
    assert_int_equal(count, 3);
    assert_int_equal(c->channel.count, followed ? 2 : 3);
    assert_ptr_equal(c->channel.endpoints[followed ? 0 : 2], kept);
    client_free(c);
}

static void advertised_endpoints_replace_the_given_ones_and_keep_tls(void **state)
{
    assert_true(test_heap_every_failure(follow, NULL) > 10);
}

static void an_election_has_its_time_once(void **state)
{
    const uint64_t s = 1000 * MS;
    uint64_t until_ns = 0;
    assert_true(client_awaits_election(&until_ns, 100 * s, 100 * s));
    assert_true(client_awaits_election(&until_ns, 104 * s, 104 * s));
    assert_false(client_awaits_election(&until_ns, 106 * s, 106 * s));
    assert_true(client_awaits_election(&until_ns, 200 * s, 200 * s));
    /* The member has had this stream for long, and has waited itself. */
    assert_false(client_awaits_election(&until_ns, 300 * s, 400 * s));
    assert_false(client_awaits_election(&until_ns, 401 * s, 401 * s));
}

static void finds_a_server_that_comes_back(void **state)
{
    char address[FAKE_ADDRESS_BYTES];
    struct fake *f = start_on_own_address();
    memcpy(address, f->address, sizeof address);
    struct kit *k = kit_of(address);
    kit_echo(k, "before");
    fake_stop(f);
    assert_int_equal(kit_call(k, "/t.T/Echo", READ, bytes_str("x"), 50 * MS), E_DEADLINE_EXCEEDED);
    f = fake_start(address);
    kit_echo(k, "after");
    kit_free(k);
    fake_stop(f);
}

/* One life of a client in which the n-th allocation fails: it ends in an answer or an error, with nothing left. */
static void live(struct test_heap *h, void *arg)
{
    struct fake *f = arg;
    struct client *c = NULL;
    struct buf answer;
    struct client_status st;
    struct errmsg em = {""};
    const char *endpoints[] = {f->address};
    struct client_opts o = {
        .endpoints = endpoints, .endpoint_count = 1, .user_agent = "test", .alloc = &h->alloc};
    struct client_request r = {
        .path = "/t.T/Echo", .body = bytes_str("x"), .timeout_ns = 5000 * MS};
    buf_init(&answer, &h->alloc, SIZE_MAX / 2);
    if (client_new(&o, &c, &em) == 0) {
        int rc = client_unary(c, &r, &answer, &st);
        assert_true(rc == 0 || st.code != GRPC_OK);
        client_free(c);
    }
    buf_deinit(&answer);
}

static void every_allocation_may_fail(void **state)
{
    struct fake *f = fake_start("127.0.0.1:0");
    assert_true(test_heap_every_failure(live, f) > 10);
    fake_stop(f);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(without_endpoints_nothing_is_available),
        cmocka_unit_test(a_dead_endpoint_takes_all_the_time_there_is),
        cmocka_unit_test(live_endpoints_are_used_in_turn),
        cmocka_unit_test(new_clients_begin_at_every_endpoint),
        cmocka_unit_test(reads_are_tried_again_when_the_connection_breaks),
        cmocka_unit_test(writes_are_not),
        cmocka_unit_test(reads_wait_for_a_member_in_trouble),
        cmocka_unit_test(the_deadline_holds_between_tries),
        cmocka_unit_test(a_member_that_refuses_does_not_hide_one_that_was_late),
        cmocka_unit_test(a_learner_is_passed_over),
        cmocka_unit_test(a_write_leaves_a_member_that_has_stepped_aside),
        cmocka_unit_test(an_old_auth_revision_is_retried_without_a_token),
        cmocka_unit_test(connects_anew_after_goaway),
        cmocka_unit_test(an_open_stream_does_not_delay_the_next_connection),
        cmocka_unit_test(advertised_endpoints_replace_the_given_ones_and_keep_tls),
        cmocka_unit_test(an_election_has_its_time_once),
        cmocka_unit_test(finds_a_server_that_comes_back),
        cmocka_unit_test(every_allocation_may_fail),
    };
    return cmocka_run_group_tests_name("client endpoints", tests, NULL, NULL);
}
