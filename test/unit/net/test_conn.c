/* Connections over the loopback interface and unix sockets, both ends on one loop. */
#include <netinet/in.h>
#include <netinet/tcp.h>
#include <poll.h>

#include "net/blocking.h"
#include "os/sock_lookup.h"
#include "planted.h"
#include "tempdir.h"
#include "world.h"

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
    assert_int_equal(net_address_parse(&a, " HTTPS://[fe80::1%25lo]:1\n", NULL), 0);
    assert_string_equal(a.place, "[fe80::1%lo]:1");
    assert_true(a.tls);
    assert_int_equal(net_address_parse(&a, "http://[fe80::1%25]:1", NULL), 0);
    assert_string_equal(a.place, "[fe80::1%25]:1");
}

/* The second column is what Go's net/http dials. */
static void a_host_name_is_converted_as_by_go(void **state)
{
    static const char *const rows[][2] = {
        {"http://Plain.test.:1", "Plain.test.:1"},
        {"http://Müller.test:1", "xn--mller-kva.test:1"},
        {"http://MÜLLER.Test.:1", "xn--mller-kva.test.:1"},
        {"http://mu\u0308ller.test:1", "xn--mller-kva.test:1"},
        {"http://m%C3%9Cller.test:1", "xn--mller-kva.test:1"},
        {"http://faß.test:1", "xn--fa-hia.test:1"},
        {"http://ｆｕｌｌ。test:1", "full.test:1"},
        {"http://3年b組金八先生.ü:1", "xn--3b-ww4c5e180e575a65lsy2b.xn--tda:1"},
        {"http://😀-ü:1", "xn----eha29859a:1"},
        {"http://-ü.test:1", "-ü.test:1"},
        {"unix://ü:1", "ü:1"}};
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct net_address a;
        assert_int_equal(net_address_parse(&a, rows[i][0], NULL), 0);
        assert_string_equal(a.place, rows[i][1]);
    }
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

static const uint8_t *kept_input;

static void keep_input(void *arg, struct bytes data)
{
    assert_read_is_reported(data.data + data.len);
    kept_input = data.data;
    on_received(arg, data);
}

static void a_read_beyond_or_after_the_input_is_reported(void **state)
{
    static const struct net_handler KEEPER = {.received = keep_input, .closed = on_closed};
    struct world *w = *state;
    connect_pair(w);
    net_set_handler(w->server.conn, &KEEPER, &w->server);
    assert_int_equal(net_write(w->client.conn, bytes_str("ping")), 0);
    RUN_UNTIL(w, kept_input != NULL);
    assert_read_is_reported(kept_input);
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
    w->server.conn = NULL;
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

static void a_visit_without_a_response_is_closed_at_its_timeout(void **state)
{
    struct world *w = *state;
    struct net_visit v = {.dial.address = &w->address, .path = "/"};
    int fd = bound_socket(w);
    assert_int_equal(listen(fd, 1), 0);
    assert_int_equal(net_visit(&w->heap.alloc, &v, 20), E_DEADLINE_EXCEEDED);
    assert_null(v.conn);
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
    static const struct net_handler half = {on_opened, on_received, NULL, on_eof, on_closed, NULL};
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
    connect_pair(*state);
    send_large(*state);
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
static bool wait_for_pipe(void *job)
{
    char byte = 0;
    (void)!read(*(int *)job, &byte, 1);
    (void)close(*(int *)job);
    return false;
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
    const struct sock_lookup_opts opts = {&fds[0],       sizeof fds[0], sizeof fds[0],
                                          wait_for_pipe, never_done,    NULL};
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
        cmocka_unit_test(a_host_name_is_converted_as_by_go),
        CASE(a_read_beyond_or_after_the_input_is_reported),
        CASE(a_hanging_lookup_blocks_neither_the_loop_nor_other_names),
        CASE(a_name_is_resolved_and_bytes_travel),
        CASE(a_unix_socket_works_and_its_file_is_removed),
        CASE(the_ipv4_wildcard_accepts_both_families),
        CASE(accepted_sockets_have_keepalive),
        CASE(a_full_listener_accepts_later),
        CASE(a_refused_dial_says_so),
        CASE(a_silent_address_times_out),
        CASE(a_visit_without_a_response_is_closed_at_its_timeout),
        CASE(a_reset_right_after_data_is_reported),
        CASE(a_handler_may_close_and_the_other_side_sees_eof),
        CASE(a_half_closed_connection_can_still_respond),
        CASE(a_paused_reader_holds_the_writer_and_loses_nothing),
        CASE(a_failed_allocation_fails_the_connection),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
