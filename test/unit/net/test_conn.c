/* Connections over the loopback interface and unix sockets, both ends on one loop. */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>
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
#include "os/sock_lookup.h"
#include "tempdir.h"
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
    int accepted_fd;
    bool full, timed_out;
};

static struct end *woken(void *arg)
{
    struct end *e = arg;
    loop_stop(e->w->loop);
    return e;
}

static void on_opened(void *arg)
{
    woken(arg)->opened = true;
}

static void on_received(void *arg, struct bytes data)
{
    struct end *e = woken(arg);
    assert_true(e->opened);
    assert_int_equal(buf_put_bytes(&e->got, data), 0);
    if (!e->close_on_input) return;
    net_close(e->conn);
    e->conn = NULL;
}

static void on_drained(void *arg)
{
    woken(arg)->drained = true;
}

static void on_eof(void *arg)
{
    woken(arg)->eof = true;
}

static void on_closed(void *arg, int rc, const char *why)
{
    struct end *e = woken(arg);
    assert_int_equal(e->rc, 0);
    e->rc = rc;
    (void)snprintf(e->why, sizeof e->why, "%s", why);
}

static const struct net_handler handler = {on_opened, on_received, on_drained, NULL, on_closed};

static void on_accepted(void *arg, int fd)
{
    struct world *w = arg;
    w->accepted_fd = fd;
    assert_int_equal(net_accept(w->net, fd, NULL, &handler, &w->server, &w->server.conn), 0);
}

static bool is_full(void *arg)
{
    struct world *w = arg;
    bool full = w->full;
    w->full = false;
    return full;
}

static void on_deadline(void *arg)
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

static int world_open(void **state)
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

static int world_close(void **state)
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
static void listen_at(struct world *w, const char *url, const char *host)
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

static void dial(struct world *w, uint64_t timeout_ms)
{
    const struct net_dial_opts opts = {.address = &w->address, .timeout_ms = timeout_ms};
    assert_int_equal(net_dial(w->net, &opts, &handler, &w->client, &w->client.conn), 0);
    assert_false(w->client.opened);
    assert_int_equal(w->client.rc, 0);
}

static void connect_pair(struct world *w)
{
    listen_at(w, "http://127.0.0.1:0", "127.0.0.1");
    dial(w, 0);
    RUN_UNTIL(w, w->client.opened && w->server.opened);
}

static void exchange(struct world *w)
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
static int raw_connect(struct world *w)
{
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    size_t count = 0;
    assert_int_equal(sock_resolve(w->address.place, addrs, &count, NULL), 0);
    int fd = socket(addrs[0].storage.ss_family, SOCK_STREAM, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&addrs[0].storage, addrs[0].len), 0);
    return fd;
}

static int socket_option(int fd, int level, int option)
{
    int value = 0;
    socklen_t len = sizeof value;
    assert_int_equal(getsockopt(fd, level, option, &value, &len), 0);
    return value;
}

/* --- cases ------------------------------------------------------------------------------------ */

static void urls_become_addresses(void **state)
{
    struct net_address a;
    assert_int_equal(net_address_parse(&a, "https://[::1]:2380", NULL), 0);
    assert_string_equal(a.place, "[::1]:2380");
    assert_true(a.tls && !a.unix_socket);
    assert_int_equal(net_address_parse(&a, "unix:///run/etcd.sock", NULL), 0);
    assert_string_equal(a.place, "/run/etcd.sock");
    assert_true(!a.tls && a.unix_socket);
    assert_int_equal(net_address_parse(&a, "unixs://m1:2380", NULL), 0);
    assert_true(a.tls && a.unix_socket);
    assert_int_equal(net_address_parse(&a, "ftp://a:1", NULL), E_INVAL);
}

static void a_name_is_resolved_and_bytes_travel(void **state)
{
    struct world *w = *state;
    char remote[SOCK_TEXT_BYTES_MAX];
    listen_at(w, "http://127.0.0.1:0", "localhost");
    exchange(w);
    net_remote_text(w->server.conn, remote);
    assert_memory_equal(remote, "127.0.0.1:", 10);
    assert_false(net_is_tls(w->server.conn));
    assert_int_equal(net_common_name(w->server.conn).len, 0);
}

static void a_unix_socket_works_and_its_file_is_removed(void **state)
{
    struct world *w = *state;
    struct tempdir dir;
    char url[TEMPDIR_PATH_BYTES_MAX + 16];
    tempdir_init(&dir);
    (void)snprintf(url, sizeof url, "unix://%s/s", dir.path);
    listen_at(w, url, NULL);
    exchange(w);
    net_listener_close(w->listener);
    w->listener = NULL;
    assert_int_equal(access(w->address.place, F_OK), -1);
    net_close(w->client.conn);
    w->client.opened = false;
    dial(w, 0);
    RUN_UNTIL(w, w->client.rc != 0);
    assert_int_equal(w->client.rc, E_CONNREFUSED);
    tempdir_deinit(&dir);
}

static bool has_ipv6_loopback(void)
{
    int fd = -1;
    if (sock_listen_tcp("[::1]:0", NULL, &fd, NULL) < 0) return false;
    sock_close(fd);
    return true;
}

static void the_ipv4_wildcard_accepts_both_families(void **state)
{
    struct world *w = *state;
    if (!has_ipv6_loopback()) skip();
    listen_at(w, "http://0.0.0.0:0", "[::1]");
    exchange(w);
    net_close(w->server.conn);
    w->server.opened = false;
    char port[16];
    (void)snprintf(port, sizeof port, "%s", strrchr(w->address.place, ':'));
    (void)snprintf(w->address.place, sizeof w->address.place, "127.0.0.1%s", port);
    int fd = raw_connect(w);
    RUN_UNTIL(w, w->server.opened);
    sock_close(fd);
}

static void accepted_sockets_have_keepalive(void **state)
{
    struct world *w = *state;
    connect_pair(w);
    assert_int_equal(socket_option(w->accepted_fd, SOL_SOCKET, SO_KEEPALIVE), 1);
    assert_int_equal(socket_option(w->accepted_fd, IPPROTO_TCP, TCP_KEEPIDLE), 30);
    assert_int_equal(socket_option(w->accepted_fd, IPPROTO_TCP, TCP_KEEPINTVL), 30);
}

static void a_full_listener_accepts_later(void **state)
{
    struct world *w = *state;
    w->full = true;
    connect_pair(w);
    assert_false(w->full);
}

/* Gives a socket that is bound to a loopback port, and makes that port w->address. */
static int bound_socket(struct world *w)
{
    struct sockaddr_in any = {.sin_family = AF_INET, .sin_addr = {htonl(INADDR_LOOPBACK)}};
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(bind(fd, (struct sockaddr *)&any, sizeof any), 0);
    sock_local_text(fd, w->address.place);
    return fd;
}

static void a_refused_dial_says_so(void **state)
{
    struct world *w = *state;
    int fd = bound_socket(w);
    dial(w, 0);
    RUN_UNTIL(w, w->client.rc != 0);
    assert_int_equal(w->client.rc, E_CONNREFUSED);
    assert_non_null(strstr(w->client.why, "connect: connection refused"));
    assert_int_equal(net_send(w->client.conn, bytes_str("x")), E_CLOSED);
    sock_close(fd);
}

static void a_silent_address_times_out(void **state)
{
    struct world *w = *state;
    int fd = bound_socket(w);
    assert_int_equal(listen(fd, 0), 0);
    int first = raw_connect(w); /* fills the backlog: further SYNs are dropped */
    assert_int_equal(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, DEADLINE_MS), 1);
    dial(w, 20);
    RUN_UNTIL(w, w->client.rc != 0);
    assert_int_equal(w->client.rc, E_DEADLINE_EXCEEDED);
    assert_non_null(strstr(w->client.why, "i/o timeout"));
    sock_close(first);
    sock_close(fd);
}

static void a_reset_right_after_data_is_reported(void **state)
{
    struct world *w = *state;
    const struct linger reset = {.l_onoff = 1};
    listen_at(w, "http://127.0.0.1:0", "127.0.0.1");
    int fd = raw_connect(w);
    RUN_UNTIL(w, w->server.opened);
    assert_int_equal(write(fd, "last", 4), 4);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset), 0);
    sock_close(fd);
    RUN_UNTIL(w, w->server.rc != 0);
    assert_int_equal(w->server.rc, E_CLOSED);
    assert_int_equal(w->server.got.len, 4);
}

static void a_handler_may_close_and_the_other_side_sees_eof(void **state)
{
    struct world *w = *state;
    connect_pair(w);
    w->server.close_on_input = true;
    assert_int_equal(net_send(w->client.conn, bytes_str("bye")), 0);
    RUN_UNTIL(w, w->client.rc != 0);
    assert_int_equal(w->client.rc, E_EOF);
    assert_int_equal(w->server.rc, 0);
}

static void a_half_closed_connection_can_still_respond(void **state)
{
    static const struct net_handler half = {on_opened, on_received, NULL, on_eof, on_closed};
    struct world *w = *state;
    char response[2];
    listen_at(w, "http://127.0.0.1:0", "127.0.0.1");
    int fd = raw_connect(w);
    RUN_UNTIL(w, w->server.opened);
    net_set_handler(w->server.conn, &half, &w->server);
    assert_int_equal(shutdown(fd, SHUT_WR), 0);
    RUN_UNTIL(w, w->server.eof);
    assert_int_equal(net_write(w->server.conn, bytes_str("ok")), 0);
    assert_int_equal(read(fd, response, 2), 2);
    sock_close(fd);
}

static void a_paused_reader_holds_the_writer_and_loses_nothing(void **state)
{
    struct world *w = *state;
    connect_pair(w);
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

static void a_failed_allocation_fails_the_connection(void **state)
{
    struct world *w = *state;
    connect_pair(w);
    w->heap.fail_at = w->heap.allocation_count + 1;
    assert_int_equal(net_send(w->client.conn, bytes_str("x")), E_NOMEM);
    RUN_UNTIL(w, w->client.rc != 0);
    assert_int_equal(w->client.rc, E_NOMEM);
}

/* Stands for a name server that does not respond: reads one byte from the pipe in `job`. */
static void wait_for_pipe(void *job)
{
    char byte = 0;
    (void)!read(*(int *)job, &byte, 1);
    (void)close(*(int *)job);
}

static void never_done(void *arg, const void *job)
{
    fail();
}

static void a_hanging_lookup_blocks_neither_the_loop_nor_other_names(void **state)
{
    struct world *w = *state;
    struct sock_lookup *lookup = NULL;
    int fds[2];
    assert_int_equal(pipe(fds), 0);
    const struct sock_lookup_opts opts = {&fds[0], sizeof fds[0], wait_for_pipe, never_done, NULL};
    assert_int_equal(sock_lookup_start(w->loop, &opts, &lookup), 0);
    listen_at(w, "http://127.0.0.1:0", "localhost");
    exchange(w);
    sock_lookup_close(lookup);
    (void)close(fds[1]);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, world_open, world_close)

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(urls_become_addresses),
        CASE(a_hanging_lookup_blocks_neither_the_loop_nor_other_names),
        CASE(a_name_is_resolved_and_bytes_travel),
        CASE(a_unix_socket_works_and_its_file_is_removed),
        CASE(the_ipv4_wildcard_accepts_both_families),
        CASE(accepted_sockets_have_keepalive),
        CASE(a_full_listener_accepts_later),
        CASE(a_refused_dial_says_so),
        CASE(a_silent_address_times_out),
        CASE(a_reset_right_after_data_is_reported),
        CASE(a_handler_may_close_and_the_other_side_sees_eof),
        CASE(a_half_closed_connection_can_still_respond),
        CASE(a_paused_reader_holds_the_writer_and_loses_nothing),
        CASE(a_failed_allocation_fails_the_connection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
