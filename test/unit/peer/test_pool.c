/* How the pool dials: for the peer and not for a call, and again if the address is stale. */
#include <poll.h>

#include "member.h"
#include "os/clock.h"

enum { CALLS = 600, TIMEOUT_MS = 200 };

static const char OK[] = "HTTP/1.1 200 x\r\nContent-Length: 0\r\n\r\n";
static const char MISDIRECTED[] = "HTTP/1.1 421 x\r\nContent-Length: 0\r\n\r\n";

struct outcome {
    atomic_uint count;
    atomic_int rc, status;
};

static void on_response(void *arg, const struct peer_response *resp)
{
    struct outcome *o = arg;
    o->rc = resp->rc;
    o->status = resp->status;
    o->count++;
}

static uint64_t now_ms(void)
{
    return os_clock.mono_ns(os_clock.arg) / 1000000;
}

/* A port that accepts connections, and then says nothing unless a test does. */
struct mute {
    int fd;
    char url[SOCK_TEXT_BYTES_MAX + 8];
    int accepted[CALLS];
    size_t count;
};

static void mute_open(struct mute *m)
{
    char place[SOCK_TEXT_BYTES_MAX];
    m->count = 0;
    assert_int_equal(sock_listen_tcp("127.0.0.1:0", &(struct sock_listen_opts){0}, &m->fd, NULL),
                     0);
    sock_local_text(m->fd, place);
    (void)snprintf(m->url, sizeof m->url, "http://%s", place);
}

/* Waits a millisecond for a connection, and returns how many have been accepted so far. */
static size_t mute_accept(struct mute *m)
{
    (void)poll(&(struct pollfd){.fd = m->fd, .events = POLLIN}, 1, 1);
    while (m->count < CALLS && sock_accept(m->fd, &m->accepted[m->count], NULL) == 0)
        m->count++;
    return m->count;
}

static void mute_close(struct mute *m)
{
    for (size_t i = 0; i < m->count; i++)
        sock_close(m->accepted[i]);
    sock_close(m->fd);
}

static void test_calls_that_expire_in_the_queue_open_no_further_connections(void **state)
{
    struct pair *p = *state;
    static struct outcome o;
    struct mute m;
    mute_open(&m);
    const struct peer_request req = {
        .url = m.url, .method = "GET", .path = "/", .timeout_ms = TIMEOUT_MS};
    const uint64_t began_ms = now_ms();
    for (size_t i = 0; i < CALLS; i++) {
        assert_int_equal(peer_request(p->a.t, &req, on_response, &o), 0);
        (void)mute_accept(&m);
    }
    EVENTUALLY(mute_accept(&m) > 0 && o.count == CALLS);
    assert_int_equal(o.rc, E_DEADLINE_EXCEEDED);
    /* Each connection has lived for a whole timeout. */
    assert_in_range(m.count, 1, PEER_REQUEST_CONNS_MAX * (1 + (now_ms() - began_ms) / TIMEOUT_MS));
    mute_close(&m);
}

static void test_a_connection_to_the_wrong_member_is_closed(void **state)
{
    struct pair *p = *state;
    static struct outcome o;
    struct mute m;
    char head[256] = "";
    size_t got = 0;
    mute_open(&m);
    const struct peer_request req = {
        .url = m.url, .method = "GET", .path = "/", .timeout_ms = PATIENCE_MS, .to = 0xb};
    assert_int_equal(peer_request(p->a.t, &req, on_response, &o), 0);
    EVENTUALLY(mute_accept(&m) == 1 && sock_read(m.accepted[0], head, sizeof head - 1, &got) == 0);
    assert_non_null(strstr(head, "X-Raft-To: b\r\n"));
    assert_int_equal(sock_write(m.accepted[0], bytes_str(MISDIRECTED), &got), 0);
    EVENTUALLY(o.count == 1);
    assert_int_equal(peer_request(p->a.t, &req, on_response, &o), 0);
    EVENTUALLY(mute_accept(&m) == 2);
    assert_int_equal(sock_read(m.accepted[0], head, sizeof head, &got), E_EOF);
    mute_close(&m);
}

static bool has_request(struct mute *m, size_t index)
{
    char head[256];
    size_t got = 0;
    return mute_accept(m) > index && sock_read(m->accepted[index], head, sizeof head, &got) == 0;
}

static void test_the_idle_connections_to_a_wrong_member_are_closed_too(void **state)
{
    struct pair *p = *state;
    static struct outcome o;
    struct mute m;
    size_t got = 0;
    char byte = 0;
    mute_open(&m);
    const struct peer_request req = {
        .url = m.url, .method = "GET", .path = "/", .timeout_ms = PATIENCE_MS};
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(peer_request(p->a.t, &req, on_response, &o), 0);
        EVENTUALLY(has_request(&m, i));
    }
    assert_int_equal(sock_write(m.accepted[0], bytes_str(OK), &got), 0);
    EVENTUALLY(o.count == 1);
    assert_int_equal(sock_write(m.accepted[1], bytes_str(MISDIRECTED), &got), 0);
    EVENTUALLY(sock_read(m.accepted[0], &byte, 1, &got) == E_EOF);
    mute_close(&m);
}

/* The call outlasts the test, so no timeout frees its connection. */
static void ask(struct pair *p, const struct mute *m, struct outcome *o)
{
    const struct peer_request req = {
        .url = m->url, .method = "GET", .path = "/", .timeout_ms = (uint64_t)10 * PATIENCE_MS};
    assert_int_equal(peer_request(p->a.t, &req, on_response, o), 0);
}

static void occupy(struct pair *p, struct mute *m, struct outcome *o, size_t connections)
{
    for (size_t i = 0; i < connections; i++) {
        ask(p, m, o);
        EVENTUALLY(has_request(m, i));
    }
}

/* As when a firewall has forgotten the connections, so that each would cost a call its timeout. */
static void test_after_a_timeout_a_new_connection_replaces_the_idle_ones(void **state)
{
    struct pair *p = *state;
    static struct outcome o;
    struct mute m;
    size_t got = 0;
    char byte = 0;
    mute_open(&m);
    occupy(p, &m, &o, 2);
    for (unsigned i = 0; i < 2; i++) {
        assert_int_equal(sock_write(m.accepted[i], bytes_str(OK), &got), 0);
        EVENTUALLY(o.count == i + 1);
    }
    const struct peer_request req = {.url = m.url, .method = "GET", .path = "/", .timeout_ms = 1};
    assert_int_equal(peer_request(p->a.t, &req, on_response, &o), 0);
    EVENTUALLY(mute_accept(&m) == 3);
    EVENTUALLY(sock_read(m.accepted[0], &byte, 1, &got) == E_EOF);
    ask(p, &m, &o);
    EVENTUALLY(has_request(&m, 2));
    mute_close(&m);
}

/* Responds on the first connection, which the next waiting call takes, and adds another call.
 * Returns the number of connections. */
static size_t respond_once(struct pair *p, struct mute *m, struct outcome *o)
{
    size_t got = 0;
    ask(p, m, o);
    assert_int_equal(sock_write(m->accepted[0], bytes_str(OK), &got), 0);
    EVENTUALLY(has_request(m, 0));
    return mute_accept(m);
}

/* As at a distant leader, where a connection carries only a few renewals a second. */
static void test_a_backlog_gets_more_connections_while_the_peer_responds(void **state)
{
    struct pair *p = *state;
    static struct outcome o;
    struct mute m;
    mute_open(&m);
    occupy(p, &m, &o, PEER_REQUEST_CONNS_MAX);
    for (size_t i = 0; i < CALLS; i++)
        ask(p, &m, &o);
    EVENTUALLY(respond_once(p, &m, &o) > (size_t)2 * PEER_REQUEST_CONNS_MAX);
    mute_close(&m);
}

static void test_a_request_that_cannot_be_sent_completes_with_an_error(void **state)
{
    struct pair *p = *state;
    static struct outcome o;
    char long_url[2 * NET_PLACE_BYTES_MAX];
    (void)snprintf(long_url, sizeof long_url, "http://%0*d", (int)sizeof long_url - 8, 0);
    const struct peer_request requests[] = {
        {.url = long_url, .method = "GET", .path = "/", .timeout_ms = PATIENCE_MS},
        {.url = p->b.url, .method = "GET", .path = "/a\r\nb", .timeout_ms = PATIENCE_MS}};
    for (size_t i = 0; i < sizeof requests / sizeof *requests; i++) {
        assert_int_equal(peer_request(p->a.t, &requests[i], on_response, &o), 0);
        EVENTUALLY(o.count == i + 1);
        assert_int_equal(o.rc, E_INVAL);
    }
}

static int status_for(const struct member *m, const char *path, raft_id to)
{
    struct outcome o = {0};
    const struct peer_request req = {
        .url = m->url, .method = "GET", .path = path, .timeout_ms = PATIENCE_MS, .to = to};
    assert_int_equal(peer_request_blocking(&os_heap, NULL, &req, on_response, &o), 0);
    return o.status;
}

static void test_a_member_refuses_requests_for_another(void **state)
{
    const struct pair *p = *state;
    assert_int_equal(status_for(&p->b, "/other", p->b.id), 404);
    assert_int_equal(status_for(&p->b, "/other", p->a.id), 421);
    assert_int_equal(status_for(&p->b, "/raft/probing", p->b.id), 200);
    assert_int_equal(status_for(&p->b, "/raft/probing", p->a.id), 421);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        PAIR_CASE(test_calls_that_expire_in_the_queue_open_no_further_connections),
        PAIR_CASE(test_a_connection_to_the_wrong_member_is_closed),
        PAIR_CASE(test_the_idle_connections_to_a_wrong_member_are_closed_too),
        PAIR_CASE(test_after_a_timeout_a_new_connection_replaces_the_idle_ones),
        PAIR_CASE(test_a_backlog_gets_more_connections_while_the_peer_responds),
        PAIR_CASE(test_a_request_that_cannot_be_sent_completes_with_an_error),
        PAIR_CASE(test_a_member_refuses_requests_for_another),
    };
    return cmocka_run_group_tests_name("peer: pool", tests, NULL, NULL);
}
