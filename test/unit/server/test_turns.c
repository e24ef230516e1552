/* Turns: what one client asks for at length takes its share of a thread, round by round, and not the thread. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/ioctl.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/endian.h"
#include "fake_backend.h"
#include "grpc/grpc_client.h"
#include "mvcc/mvcc.h"
#include "os/clock.h"
#include "pb/wire.h"
#include "rpc_fixture.h"
#include "server/conn.h"
#include "test_heap.h"

enum {
    ROWS = 3000,       /* several slices of a walk */
    VALUE_BYTES = 500, /* so all of them are several buffers */
    CALLS = 12,
    ROUNDS_MAX = 10000,
    SOCKET_BYTES = 1 << 20,
    BUFFER_BYTES = 64 * 1024,
    ROUND_BYTES_MAX = 8 * GRPC_PULL_BYTES /* well below what the socket would take */
};

struct world {
    struct test_heap heap;
    struct fake_backend store;
    struct rpc_member member;
    struct loop *loop;
    struct conn_set *set;
    struct grpc_pool *pool;
    struct grpc_client_conn *client;
    int fd; /* the client's */
    size_t ended, ended_well, answer_bytes;
    size_t submits, submitted;
};

static void fill_store(struct world *w)
{
    const struct backend *b = &w->store.face;
    struct backend_tx *tx = NULL;
    static const uint8_t value[VALUE_BYTES];
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    for (uint64_t i = 0; i < ROWS; i++) {
        uint8_t rev[17] = {[8] = '_'};
        uint8_t row[VALUE_BYTES + 64];
        char key[16];
        endian_store_be64(rev, i + 2);
        snprintf(key, sizeof key, "%06u", (unsigned)i);
        uint8_t *at = pb_write_bytes(row, 1, bytes_str(key));
        at = pb_write_uint(pb_write_uint(at, 2, i + 2), 3, i + 2);
        at = pb_write_uint(at, 4, 1);
        at = pb_write_bytes(at, 5, bytes_of(value, sizeof value));
        struct bytes all = bytes_of(row, (size_t)(at - row));
        assert_int_equal(b->put(tx, TABLE_KEY, bytes_of(rev, sizeof rev), all, NULL), 0);
    }
    assert_int_equal(b->commit(tx, NULL), 0);
}

static void connect_client(struct world *w)
{
    int fds[2];
    int bytes = SOCKET_BYTES;
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds), 0);
    assert_int_equal(setsockopt(fds[1], SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes), 0);
    conn_set_add(w->set, fds[1], (struct conn_face){true, true, RPC_HTTP_METRICS, {0}});
    w->fd = fds[0];
    struct grpc_client_opts co = grpc_client_opts_default();
    w->pool = grpc_pool_new(&w->heap.alloc, 1 << 20);
    co.pool = w->pool;
    co.authority = "test";
    co.user_agent = "test";
    co.scheme = "http";
    w->client = grpc_client_conn_new(&co, 1);
    assert_non_null(w->client);
}

static void begin(struct world *w)
{
    struct errmsg em = {""};
    struct conn_limits limits = {.grpc = grpc_conn_opts_default(), .http = http1_opts_default()};
    memset(w, 0, sizeof *w);
    test_heap_init(&w->heap);
    fake_backend_init(&w->store);
    fill_store(w);
    rpc_fixture_open(&w->member, w, &w->heap.alloc, &w->store.face);
    assert_int_equal(loop_new(&w->heap.alloc, &w->loop, &em), 0);
    assert_int_equal(conn_set_new(w->loop, &w->heap.alloc, &os_clock, &w->member, &limits, &w->set),
                     0);
    connect_client(w);
}

static void end(struct world *w)
{
    grpc_client_conn_free(w->client);
    grpc_pool_free(w->pool);
    close(w->fd);
    for (int i = 0; i < ROUNDS_MAX && conn_set_open(w->set) > 0; i++)
        loop_run_once(w->loop);
    conn_set_close(w->set);
    conn_set_free(w->set);
    loop_free(w->loop);
    rpc_fixture_close(&w->member);
    fake_backend_deinit(&w->store);
    test_heap_check_empty(&w->heap);
}

/* --- the client ------------------------------------------------------------------------------------------- */

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct world *w = arg;
    (void)call;
    w->answer_bytes += msg.len;
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct world *w = arg;
    (void)call;
    w->ended++;
    w->ended_well += st->code == GRPC_OK;
}

static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};

/* A serializable range of everything, or of what is older than all of it: the walk is the same, the answer is empty. */
static void ask(struct world *w, bool of_nothing)
{
    struct grpc_client_call *call = NULL;
    uint8_t body[32];
    const struct grpc_client_call_opts o = {.path = "/etcdserverpb.KV/Range",
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = GRPC_UNARY,
                                            .events = &EVENTS,
                                            .arg = w};
    assert_int_equal(grpc_client_start(w->client, &o, 1, &call), 0);
    uint8_t *at = pb_write_bytes(body, 1, bytes_of("", 1));
    at = pb_write_uint(pb_write_bytes(at, 2, bytes_of("", 1)), 7, 1);
    if (of_nothing) at = pb_write_uint(at, 11, 1); /* max_mod_revision */
    assert_int_equal(grpc_client_send(call, bytes_of(body, (size_t)(at - body))), 0);
    grpc_client_half_close(call);
}

static void client_says(struct world *w)
{
    static uint8_t buffer[BUFFER_BYTES];
    size_t n;
    while ((n = grpc_client_conn_pull(w->client, buffer, sizeof buffer, 1)) > 0)
        assert_int_equal(send(w->fd, buffer, n, MSG_NOSIGNAL), n);
}

/* Gives how much had come. */
static size_t client_hears(struct world *w)
{
    static uint8_t buffer[BUFFER_BYTES];
    size_t all = 0;
    ssize_t n;
    while ((n = recv(w->fd, buffer, sizeof buffer, 0)) > 0) {
        assert_int_equal(grpc_client_conn_feed(w->client, buffer, (size_t)n, 1), 0);
        all += (size_t)n;
    }
    return all;
}

static void greet(struct world *w)
{
    for (int i = 0; i < 8; i++) {
        client_says(w);
        loop_run_once(w->loop);
        (void)client_hears(w);
    }
}

/* --- the cases ----------------------------------------------------------------------------------------------- */

static void a_long_answer_leaves_a_few_buffers_a_round(void **state)
{
    (void)state;
    struct world w;
    size_t most = 0;
    int rounds = 0;
    begin(&w);
    greet(&w);
    ask(&w, false);
    for (; w.ended == 0 && rounds < ROUNDS_MAX; rounds++) {
        client_says(&w);
        loop_run_once(w.loop);
        size_t came = client_hears(&w);
        if (came > most) most = came;
    }
    assert_int_equal(w.ended_well, 1);
    assert_in_range(w.answer_bytes, ROWS * VALUE_BYTES, SIZE_MAX);
    assert_in_range(most, 1, ROUND_BYTES_MAX);
    assert_in_range(rounds, w.answer_bytes / ROUND_BYTES_MAX, ROUNDS_MAX);
    end(&w);
}

static void long_walks_take_turns(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    greet(&w);
    for (int i = 0; i < CALLS; i++)
        ask(&w, true);
    client_says(&w);
    for (int i = 0; w.ended == 0 && i < ROUNDS_MAX; i++) {
        loop_run_once(w.loop);
        (void)client_hears(&w);
    }
    /* All have the same way to go: side by side they would end in the same round. */
    assert_in_range(w.ended, 1, CALLS - 1);
    for (int i = 0; w.ended < CALLS && i < ROUNDS_MAX; i++) {
        loop_run_once(w.loop);
        (void)client_hears(&w);
    }
    assert_int_equal(w.ended_well, CALLS);
    end(&w);
}

/* Counts the batch and fails its requests. */
static void submit(void *arg, struct rpc_wait *chain)
{
    struct world *w = arg;
    w->submits++;
    for (; chain != NULL; chain = chain->next) {
        w->submitted++;
        chain->rc = E_TIMEOUT;
        loop_post(chain->loop, &chain->task);
    }
}

static void connections_share_batches(void **state)
{
    enum { CONNS = 40 }; /* more than one batch may have */
    (void)state;
    struct world w;
    int fds[CONNS][2];
    uint8_t bytes[BUFFER_BYTES];
    struct grpc_client_call *call = NULL;
    const struct grpc_client_call_opts o = {.path = "/etcdserverpb.KV/Range",
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = GRPC_UNARY,
                                            .events = &EVENTS,
                                            .arg = &w};
    begin(&w);
    static struct node_status follower; /* its reads need a round */
    w.member.node = &follower;
    w.member.submit = submit;
    assert_int_equal(grpc_client_start(w.client, &o, 1, &call), 0);
    assert_int_equal(grpc_client_send(call, bytes_str("\x0a\x01k")), 0);
    grpc_client_half_close(call);
    size_t len = grpc_client_conn_pull(w.client, bytes, sizeof bytes, 1);
    for (int i = 0; i < CONNS; i++) {
        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, fds[i]), 0);
        assert_int_equal(send(fds[i][0], bytes, len, 0), len);
        conn_set_add(w.set, fds[i][1], (struct conn_face){true, true, RPC_HTTP_METRICS, {0}});
    }
    for (int i = 0; i < 8; i++)
        loop_run_once(w.loop);
    assert_int_equal(w.submitted, CONNS);
    assert_int_equal(w.submits, 2);
    for (int i = 0; i < CONNS; i++)
        close(fds[i][0]);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {cmocka_unit_test(a_long_answer_leaves_a_few_buffers_a_round),
                                       cmocka_unit_test(connections_share_batches),
                                       cmocka_unit_test(long_walks_take_turns)};
    return cmocka_run_group_tests_name("turns", tests, NULL, NULL);
}
