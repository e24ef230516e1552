/* Both ends of a connection on one loop, with all that their handlers have seen. */
#ifndef TEST_UNIT_NET_WORLD_H
#define TEST_UNIT_NET_WORLD_H

#include <setjmp.h>
#include <stdarg.h>
#include <stdio.h>
#include <string.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/buf.h"
#include "base/err.h"
#include "net/net.h"
#include "os/heap.h"
#include "test_heap.h"

enum { DEADLINE_MS = 60 * 1000, LARGE_BYTES = 24 * 1024 * 1024 };

struct world;

/* One end of a connection, and all that its handler has seen. */
struct end {
    struct world *w;
    struct net_conn *conn;
    struct buf got;
    bool opened, drained, eof, close_on_input;
    int rc;
    char why[ERRMSG_BYTES_MAX];
};

struct world {
    struct test_heap heap;
    struct loop *loop;
    struct loop_timer *deadline;
    struct net *net;
    struct net_listener *listener;
    struct net_address address;
    struct end client, server;
    struct net_accept_opts accept;
    struct tls_context *dial_tls;
    int accepted_fd;
    bool full, timed_out;
};

static inline struct end *woken(void *arg)
{
    struct end *e = arg;
    loop_stop(e->w->loop);
    return e;
}

static inline void on_opened(void *arg)
{
    woken(arg)->opened = true;
}

static inline void on_received(void *arg, struct bytes data)
{
    struct end *e = woken(arg);
    assert_true(e->opened);
    assert_int_equal(buf_put_bytes(&e->got, data), 0);
    if (!e->close_on_input) return;
    net_close(e->conn);
    e->conn = NULL;
}

static inline void on_drained(void *arg)
{
    woken(arg)->drained = true;
}

static inline void on_eof(void *arg)
{
    woken(arg)->eof = true;
}

static inline void on_closed(void *arg, int rc, const char *why)
{
    struct end *e = woken(arg);
    assert_int_equal(e->rc, 0);
    e->rc = rc;
    (void)snprintf(e->why, sizeof e->why, "%s", why);
}

static const struct net_handler handler = {on_opened, on_received, on_drained,
                                           NULL,      on_closed,   NULL};

static inline void on_accepted(void *arg, int fd)
{
    struct world *w = arg;
    w->accepted_fd = fd;
    assert_null(w->server.conn);
    assert_int_equal(net_accept(w->net, fd, &w->accept, &handler, &w->server, &w->server.conn), 0);
}

static inline bool is_full(void *arg)
{
    struct world *w = arg;
    bool full = w->full;
    w->full = false;
    return full;
}

static inline void on_deadline(void *arg)
{
    struct world *w = arg;
    w->timed_out = true;
    loop_stop(w->loop);
}

#define RUN_UNTIL(w, condition)                                                                    \
    do {                                                                                           \
        while (!(condition) && !(w)->timed_out)                                                    \
            loop_run((w)->loop);                                                                   \
        assert_true(condition);                                                                    \
    } while (0)

static inline int world_open(void **state)
{
    struct world *w = alloc_zero(&os_heap, sizeof *w);
    test_heap_init(&w->heap);
    assert_int_equal(loop_new(&os_heap, &w->loop, NULL), 0);
    assert_int_equal(net_new(w->loop, &w->heap.alloc, &w->net), 0);
    assert_int_equal(loop_timer_open(w->loop, on_deadline, w, &w->deadline), 0);
    loop_timer_start(w->deadline, DEADLINE_MS, 0);
    w->client.w = w->server.w = w;
    buf_init(&w->client.got, &os_heap, SIZE_MAX);
    buf_init(&w->server.got, &os_heap, SIZE_MAX);
    *state = w;
    return 0;
}

static inline int world_close(void **state)
{
    struct world *w = *state;
    net_close(w->client.conn);
    net_close(w->server.conn);
    net_listener_close(w->listener);
    net_free(w->net);
    loop_timer_close(w->deadline);
    loop_free(w->loop);
    buf_deinit(&w->client.got);
    buf_deinit(&w->server.got);
    test_heap_check_empty(&w->heap);
    alloc_free(&os_heap, w, sizeof *w);
    return 0;
}

/* Listens at `url`; w->address is then `host` with the port that was chosen. */
static inline void listen_at(struct world *w, const char *url, const char *host)
{
    static const struct net_listener_handler accepting = {on_accepted, is_full};
    char text[SOCK_TEXT_BYTES_MAX];
    assert_int_equal(net_address_parse(&w->address, url, NULL), 0);
    assert_int_equal(net_listen(&w->heap.alloc, &w->address, NULL, &w->listener, NULL), 0);
    assert_int_equal(net_listener_start(w->listener, w->loop, &accepting, w), 0);
    if (host == NULL) return;
    net_listener_text(w->listener, text);
    (void)snprintf(w->address.place, sizeof w->address.place, "%s%s", host, strrchr(text, ':'));
}

static inline void dial(struct world *w, uint64_t timeout_ms)
{
    const struct net_dial_opts opts = {&w->address, w->dial_tls, timeout_ms};
    assert_int_equal(net_dial(w->net, &opts, &handler, &w->client, &w->client.conn), 0);
    assert_false(w->client.opened);
    assert_int_equal(w->client.rc, 0);
}

static inline void connect_pair(struct world *w)
{
    listen_at(w, w->dial_tls != NULL ? "https://127.0.0.1:0" : "http://127.0.0.1:0", "127.0.0.1");
    dial(w, 0);
    RUN_UNTIL(w, w->client.opened && w->server.opened);
}

static inline void exchange(struct world *w)
{
    dial(w, 0);
    assert_int_equal(net_send(w->client.conn, bytes_str("pi")), 0);
    assert_int_equal(net_write(w->client.conn, bytes_str("ng")), 0);
    RUN_UNTIL(w, w->server.got.len == 4);
    assert_memory_equal(w->server.got.data, "ping", 4);
    assert_int_equal(net_write(w->server.conn, bytes_str("pong")), 0);
    RUN_UNTIL(w, w->client.got.len == 4);
    assert_memory_equal(w->client.got.data, "pong", 4);
}

/* Connects a plain socket to the listener. */
static inline int raw_connect(struct world *w)
{
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    size_t count = 0;
    assert_int_equal(sock_resolve(w->address.place, addrs, &count, NULL), 0);
    int fd = socket(addrs[0].storage.ss_family, SOCK_STREAM, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&addrs[0].storage, addrs[0].len), 0);
    return fd;
}

/* Sends more than the sockets hold to a paused reader, in copied and shared pieces. */
static inline void send_large(struct world *w)
{
    struct rcbuf *large = rcbuf_new(&os_heap, LARGE_BYTES);
    for (size_t i = 0; i < LARGE_BYTES; i++)
        large->data[i] = (uint8_t)(i % 251);
    net_set_reading(w->server.conn, false);
    for (size_t at = 0; at < LARGE_BYTES; at += LARGE_BYTES / 256) {
        struct bytes rest = bytes_of(large->data + at + 7, LARGE_BYTES / 256 - 7);
        assert_int_equal(net_write(w->client.conn, bytes_of(large->data + at, 7)), 0);
        assert_int_equal(net_send_shared(w->client.conn, large, rest), 0);
    }
    assert_true(w->heap.live_bytes < LARGE_BYTES / 8); /* shared, not copied */
    for (int i = 0; i < 100; i++)
        loop_run_once(w->loop);
    assert_int_equal(w->server.got.len, 0);
    assert_true(net_queued(w->client.conn) > 0);
    assert_false(w->client.drained);
    net_set_reading(w->server.conn, true);
    RUN_UNTIL(w, w->client.drained && w->server.got.len == LARGE_BYTES);
    assert_int_equal(memcmp(w->server.got.data, large->data, LARGE_BYTES), 0);
    assert_int_equal(atomic_load(&large->refs), 1);
    rcbuf_unref(large);
}

#endif
