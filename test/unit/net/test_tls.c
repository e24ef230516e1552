/* Connections with TLS, and the limits on handshakes. test/e2e/security/tls checks certificates. */
#include "net/net_int.h"
#include "tempdir.h"
#include "tls/tls_int.h"
#include "world.h"

enum { CROWD = 8 };

static struct tempdir dir;
static char cert_file[TEMPDIR_PATH_BYTES_MAX];
static char key_file[TEMPDIR_PATH_BYTES_MAX];
static struct tls_context *server_tls, *client_tls;

static int contexts_open(void **state)
{
    static const char *const hosts[] = {"127.0.0.1"};
    tempdir_init(&dir);
    const struct tls_self_signed_opts own = {tempdir_path(&dir, "cert.pem", cert_file),
                                             tempdir_path(&dir, "key.pem", key_file),
                                             {hosts, 1},
                                             1};
    struct tls_opts opts = {
        .cert_file = cert_file, .key_file = key_file, .ca_file = cert_file, .verify = true};
    assert_int_equal(tls_write_self_signed(&own, NULL), 0);
    assert_int_equal(tls_context_new(&opts, &client_tls, NULL), 0);
    opts.server = opts.check_address = true;
    assert_int_equal(tls_context_new(&opts, &server_tls, NULL), 0);
    return 0;
}

static int contexts_close(void **state)
{
    tls_context_free(server_tls);
    tls_context_free(client_tls);
    tempdir_deinit(&dir);
    return 0;
}

static int secure_world_open(void **state)
{
    int rc = world_open(state);
    struct world *w = *state;
    w->accept.tls = server_tls;
    w->dial_tls = client_tls;
    w->net->handshakes.timeout_ms = DEADLINE_MS;
    return rc;
}

static void bytes_queued_before_the_handshake_arrive(void **state)
{
    struct world *w = *state;
    listen_at(w, "https://127.0.0.1:0", "127.0.0.1");
    exchange(w);
    assert_true(net_is_tls(w->server.conn));
    net_close(w->server.conn);
    w->server.conn = NULL;
    RUN_UNTIL(w, w->client.rc != 0);
    assert_int_equal(w->client.rc, E_EOF);
}

static void a_paused_reader_holds_the_writer_and_loses_nothing(void **state)
{
    connect_pair(*state);
    send_large(*state);
}

static void a_damaged_record_fails_the_connection(void **state)
{
    static const uint8_t record[37] = {23, 3, 3, 0, 32};
    struct world *w = *state;
    connect_pair(w);
    assert_int_equal(write(w->client.conn->fd, record, sizeof record), sizeof record);
    RUN_UNTIL(w, w->server.rc != 0 && w->client.rc != 0);
    assert_int_equal(w->server.rc, E_PROTO);
    assert_int_equal(w->server.got.len, 0);
    assert_non_null(strstr(w->client.why, "remote error"));
}

/* The client does not read, so refusals of further requests would pile up in the server. */
static void a_request_to_renegotiate_fails_the_connection(void **state)
{
    struct world *w = *state;
    struct tls_opts opts = client_tls->opts;
    opts.max_version = "TLS1.2";
    assert_int_equal(tls_context_new(&opts, &w->dial_tls, NULL), 0);
    connect_pair(w);
    net_set_reading(w->client.conn, false);
    SSL *ssl = w->client.conn->tls->session->ssl;
    (void)SSL_clear_options(ssl, SSL_OP_NO_RENEGOTIATION);
    assert_int_equal(SSL_renegotiate(ssl), 1);
    assert_int_equal(SSL_get_error(ssl, SSL_do_handshake(ssl)), SSL_ERROR_WANT_READ);
    net__tls_transmit(w->client.conn);
    RUN_UNTIL(w, w->server.rc != 0);
    assert_int_equal(w->server.rc, E_PROTO);
    assert_non_null(strstr(w->server.why, "renegotiation"));
    net_close(w->client.conn);
    w->client.conn = NULL;
    tls_context_free(w->dial_tls);
}

static void the_wrong_host_is_refused_before_any_byte(void **state)
{
    struct world *w = *state;
    listen_at(w, "https://127.0.0.1:0", "localhost");
    dial(w, 0);
    assert_int_equal(net_send(w->client.conn, bytes_str("secret")), 0);
    RUN_UNTIL(w, w->client.rc != 0 && w->server.rc != 0);
    assert_int_equal(w->client.rc, E_PROTO);
    assert_non_null(strstr(w->client.why, "valid for 127.0.0.1, not localhost"));
    assert_false(w->client.opened || w->server.opened);
}

static void an_https_address_is_never_dialled_in_plain_text(void **state)
{
    struct world *w = *state;
    listen_at(w, "https://127.0.0.1:0", "127.0.0.1");
    w->dial_tls = NULL;
    dial(w, 0);
    RUN_UNTIL(w, w->client.rc != 0);
    assert_int_equal(w->client.rc, E_PROTO);
    assert_null(w->server.conn);
}

static void a_client_that_resets_before_it_is_accepted_is_dropped(void **state)
{
    struct world *w = *state;
    const struct linger reset = {.l_onoff = 1};
    listen_at(w, "https://127.0.0.1:0", "127.0.0.1");
    int fd = raw_connect(w);
    assert_int_equal(setsockopt(fd, SOL_SOCKET, SO_LINGER, &reset, sizeof reset), 0);
    sock_close(fd);
    RUN_UNTIL(w, w->server.rc != 0);
    assert_string_equal(w->server.why, "connection closed before the TLS handshake");
    assert_int_equal(w->net->handshakes.count, 0);
}

static void a_silent_client_times_out(void **state)
{
    struct world *w = *state;
    w->net->handshakes.timeout_ms = 10;
    listen_at(w, "https://127.0.0.1:0", "127.0.0.1");
    int fd = raw_connect(w);
    RUN_UNTIL(w, w->server.rc != 0);
    assert_int_equal(w->server.rc, E_DEADLINE_EXCEEDED);
    sock_close(fd);
}

/* Clients on socket pairs that have not said anything yet. */
struct crowd {
    struct end ends[CROWD];
    int fds[CROWD];
};

static void crowd_open(struct world *w, struct crowd *crowd)
{
    for (size_t i = 0; i < CROWD; i++) {
        struct end *e = &crowd->ends[i];
        int pair[2];
        assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK, 0, pair), 0);
        *e = (struct end){.w = w};
        crowd->fds[i] = pair[0];
        assert_int_equal(net_accept(w->net, pair[1], &w->accept, &handler, e, &e->conn), 0);
    }
}

static size_t crowd_failures(const struct crowd *crowd)
{
    size_t count = 0;
    for (size_t i = 0; i < CROWD; i++)
        count += crowd->ends[i].rc != 0;
    return count;
}

static void crowd_close(struct crowd *crowd)
{
    for (size_t i = 0; i < CROWD; i++) {
        net_close(crowd->ends[i].conn);
        sock_close(crowd->fds[i]);
    }
}

/* Gives each handshake one step to do, which fails. */
static void crowd_speak(const struct crowd *crowd)
{
    static const uint8_t bad_hello[] = {22, 3, 1, 0, 4, 1, 0, 0, 0};
    for (size_t i = 0; i < CROWD; i++)
        assert_int_equal(write(crowd->fds[i], bad_hello, sizeof bad_hello), sizeof bad_hello);
}

static void the_oldest_handshake_gives_way(void **state)
{
    struct world *w = *state;
    struct crowd crowd;
    w->net->handshakes.count_max = CROWD;
    crowd_open(w, &crowd);
    connect_pair(w); /* both of its ends count */
    RUN_UNTIL(w, crowd_failures(&crowd) == 2);
    assert_int_equal(crowd.ends[0].rc, E_BUSY);
    assert_int_equal(crowd.ends[1].rc, E_BUSY);
    crowd_close(&crowd);
}

/* A step would have refused the hello with E_PROTO. */
static void test_no_step_is_spent_on_a_caller_that_has_left(void **state)
{
    struct world *w = *state;
    struct crowd crowd;
    crowd_open(w, &crowd);
    crowd_speak(&crowd);
    assert_int_equal(shutdown(crowd.fds[0], SHUT_WR), 0);
    RUN_UNTIL(w, crowd_failures(&crowd) == CROWD);
    assert_int_equal(crowd.ends[0].rc, E_EOF);
    assert_int_equal(crowd.ends[1].rc, E_PROTO);
    crowd_close(&crowd);
}

static void a_round_does_one_step(void **state)
{
    struct world *w = *state;
    struct crowd crowd;
    crowd_open(w, &crowd);
    crowd_speak(&crowd);
    for (size_t seen = 0; seen < CROWD && !w->timed_out;) {
        loop_run_once(w->loop);
        assert_in_range(crowd_failures(&crowd), seen, seen + 1);
        seen = crowd_failures(&crowd);
    }
    assert_false(w->timed_out);
    crowd_close(&crowd);
}

static void steps_wait_for_credit_and_established_connections_do_not(void **state)
{
    struct world *w = *state;
    struct crowd crowd;
    connect_pair(w);
    w->net->handshakes.credit_ns = INT64_MIN / 2;
    crowd_open(w, &crowd);
    crowd_speak(&crowd);
    for (size_t i = 1; i <= 2 * CROWD; i++) {
        assert_int_equal(net_send(w->client.conn, bytes_str("x")), 0);
        RUN_UNTIL(w, w->server.got.len == i);
    }
    assert_int_equal(crowd_failures(&crowd), 0);
    w->net->handshakes.credit_ns = 0;
    loop_timer_start(w->net->handshakes.pause, 0, 0);
    RUN_UNTIL(w, crowd_failures(&crowd) == CROWD);
    crowd_close(&crowd);
}

static void a_connection_may_be_closed_while_the_thread_does_its_step(void **state)
{
    struct world *w = *state;
    struct crowd crowd;
    struct net_handshakes *all = &w->net->handshakes;
    crowd_open(w, &crowd);
    crowd_speak(&crowd);
    all->turn_pending = true; /* the turn is taken by hand, so that the loop cannot conclude it */
    net__handshake_input(crowd.ends[0].conn);
    all->turn.run(&all->turn);
    assert_ptr_equal(all->stepper.conn, crowd.ends[0].conn);
    assert_true(all->stepper.has_thread);
    crowd_close(&crowd);
    assert_null(all->stepper.conn);
    connect_pair(w);
}

static void every_allocation_of_a_dial_may_fail(void **state)
{
    struct world *w = *state;
    listen_at(w, "https://127.0.0.1:0", "127.0.0.1");
    const struct net_dial_opts opts = {&w->address, client_tls, 0};
    for (size_t n = 1; w->client.conn == NULL; n++) {
        w->heap.fail_at = w->heap.allocation_count + n;
        int rc = net_dial(w->net, &opts, &handler, &w->client, &w->client.conn);
        assert_int_equal(rc, w->client.conn == NULL ? E_NOMEM : 0);
    }
    w->heap.fail_at = 0;
    assert_true(w->heap.failure_count > 2);
    RUN_UNTIL(w, w->client.opened);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, secure_world_open, world_close)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(bytes_queued_before_the_handshake_arrive),
        CASE(a_paused_reader_holds_the_writer_and_loses_nothing),
        CASE(a_damaged_record_fails_the_connection),
        CASE(a_request_to_renegotiate_fails_the_connection),
        CASE(the_wrong_host_is_refused_before_any_byte),
        CASE(an_https_address_is_never_dialled_in_plain_text),
        CASE(a_silent_client_times_out),
        CASE(a_client_that_resets_before_it_is_accepted_is_dropped),
        CASE(the_oldest_handshake_gives_way),
        CASE(test_no_step_is_spent_on_a_caller_that_has_left),
        CASE(a_round_does_one_step),
        CASE(a_connection_may_be_closed_while_the_thread_does_its_step),
        CASE(steps_wait_for_credit_and_established_connections_do_not),
        CASE(every_allocation_of_a_dial_may_fail),
    };
    return cmocka_run_group_tests(tests, contexts_open, contexts_close);
}
