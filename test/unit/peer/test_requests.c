/* Requests to the peer port: every refusal, and the requests that the owner serves and sends. */
#include <poll.h>

#include "member.h"
#include "os/thread.h"
#include "peer/server_int.h"

struct outcome {
    atomic_uint count;
    int rc, status;
    char body[256], cluster[32], allow[16];
};

static void keep(char *out, size_t size, struct bytes s)
{
    (void)snprintf(out, size, "%.*s", (int)s.len, s.len == 0 ? "" : (const char *)s.data);
}

static void on_response(void *arg, const struct peer_response *resp)
{
    struct outcome *o = arg;
    o->rc = resp->rc;
    o->status = resp->status;
    keep(o->body, sizeof o->body, resp->body);
    keep(o->cluster, sizeof o->cluster, peer_response_get(resp, "x-etcd-cluster-id"));
    keep(o->allow, sizeof o->allow, peer_response_get(resp, "allow"));
    o->count++;
}

#define FRAME(size) "\0\0\0\0\0\0\0" size
#define BODY(text)  (const uint8_t *)(text), sizeof(text) - 1

/* Member 1 knows member 2; member 3 is removed. `name` and `value` override a header. */
static const struct refusal {
    const char *method, *path, *name, *value;
    struct bytes body;
    int status;
    const char *text;
} REFUSALS[] = {
    {"GET", "/raft", "A", "", {0}, 405, "Method Not Allowed\n"},
    {"GET", "/raft/snapshot", "A", "", {0}, 405, "Method Not Allowed\n"},
    {"POST", "/raft/stream/message/2", "A", "", {0}, 405, "Method Not Allowed\n"},
    {"POST", "/raft", "X-Server-Version", "2.3.0", {0}, 412, "incompatible version\n"},
    {"POST", "/raft", "X-Server-Version", "", {0}, 412, "incompatible version\n"},
    {"POST", "/raft", "X-Server-Version", "x", {0}, 412, "incompatible version\n"},
    {"POST", "/raft", "X-Min-Cluster-Version", "3.8.0", {0}, 412, "incompatible version\n"},
    {"POST", "/raft", "X-Etcd-Cluster-ID", "c2", {0}, 412, "cluster ID mismatch\n"},
    {"POST", "/raft/snapshot", "X-Etcd-Cluster-ID", "", {BODY("x")}, 412, "cluster ID mismatch\n"},
    {"POST", "/raft", "A", "", {BODY("\x08")}, 400, "error unmarshalling raft message\n"},
    {"POST", "/raft", "A", "", {BODY("\x08\x01\x10\1\x18\2")}, 204, ""},
    {"POST",
     "/raft",
     "A",
     "",
     {BODY("\x08\x08\x10\1\x18\3")},
     403,
     "{\"message\":\"cannot process message from removed member\"}"},
    {"POST",
     "/raft",
     "A",
     "",
     {BODY("\x08\x08\x10\4\x18\2")},
     412,
     "cannot process message to mismatch member\n"},
    {"GET", "/raft/stream/other/2", "A", "", {0}, 404, "invalid path\n"},
    {"GET", "/raft/stream/msgapp/2/2", "A", "", {0}, 404, "invalid path\n"},
    {"GET", "/raft/stream/message/xyz", "A", "", {0}, 404, "invalid from\n"},
    {"GET", "/raft/stream/message/3", "A", "", {0}, 410, "removed member\n"},
    {"GET", "/raft/stream/message/4", "A", "", {0}, 404, "error sender not found\n"},
    {"GET", "/raft/stream/message/2", "X-Raft-To", "5", {0}, 412, "to field mismatch\n"},
    {"POST",
     "/raft/snapshot",
     "A",
     "",
     {0},
     400,
     "failed to decode raft message (unexpected EOF)\n"},
    {"POST",
     "/raft/snapshot",
     "A",
     "",
     {BODY("\0\0\0\0\4\0\0\1")},
     400,
     "failed to decode raft message (size limit exceeded)\n"},
    {"POST",
     "/raft/snapshot",
     "A",
     "",
     {BODY(FRAME("\6") "\x08\3\x10\1\x18\2")},
     400,
     "wrong raft message type\n"},
    {"POST",
     "/raft/snapshot",
     "A",
     "",
     {BODY(FRAME("\x0a") "\x08\7\x10\1\x18\3\x4a\2\x12\0")},
     403,
     "{\"message\":\"cannot process message from removed member\"}"},
};

static void request_refused(const struct member *to, const struct refusal *r, struct outcome *o)
{
    const struct http1_field fields[] = {{bytes_str(r->name), bytes_str(r->value)},
                                         {bytes_str("X-Server-Version"), bytes_str("3.6.14")},
                                         {bytes_str("X-Min-Cluster-Version"), bytes_str("3.0.0")},
                                         {bytes_str("X-Etcd-Cluster-Id"), bytes_str("c1")}};
    const struct peer_request req = {to->url, r->method,   r->path, fields, 4,
                                     r->body, PATIENCE_MS, NULL,    false,  0};
    assert_int_equal(peer_request_blocking(&os_heap, NULL, &req, on_response, o), 0);
}

static void each_refusal_has_its_status_and_text(void **state)
{
    struct pair *p = *state;
    assert_int_equal(peer_remove(p->a.t, 3), 0);
    pair_connect(p);
    for (size_t i = 0; i < sizeof REFUSALS / sizeof *REFUSALS; i++) {
        const struct refusal *r = &REFUSALS[i];
        struct outcome o = {0};
        request_refused(&p->a, r, &o);
        assert_string_equal(o.body, r->text);
        assert_int_equal(o.status, r->status);
        assert_string_equal(o.cluster, r->status == 405 ? "" : "c1");
        assert_int_equal(o.allow[0] != '\0', r->status == 405);
    }
    assert_int_equal(p->a.messages, 0);
    assert_null(p->a.snapshot);
}

static struct peer_request request_to(const struct member *m, const char *path, struct bytes body)
{
    static const struct http1_field field = {{(const uint8_t *)"Allow", 5},
                                             {(const uint8_t *)"it", 2}};
    return (struct peer_request){m->url, "POST",      path, &field, 1,
                                 body,   PATIENCE_MS, NULL, false,  0};
}

static void probes_and_oversized_bodies_do_not_reach_the_owner(void **state)
{
    struct pair *p = *state;
    struct outcome o = {0};
    struct peer_request req = request_to(&p->a, "/raft/probing", BYTES_EMPTY);
    assert_int_equal(peer_request_blocking(&os_heap, NULL, &req, on_response, &o), 0);
    assert_memory_equal(o.body, "{\"OK\":true,\"Now\":\"2", 19);
    static const uint8_t big[4 << 20];
    req = request_to(&p->a, "/echo", bytes_of(big, sizeof big));
    assert_int_equal(peer_request_blocking(&os_heap, NULL, &req, on_response, &o), 0);
    assert_int_equal(o.status, 413);
    req = request_to(&p->a, "/raft/", BYTES_EMPTY);
    assert_int_equal(peer_request_blocking(&os_heap, NULL, &req, on_response, &o), 0);
    assert_string_equal(o.body, "404 page not found\n");
}

#define FIELDS                                                                                     \
    "Host: a\r\nX-Server-Version: 3.7.1\r\nX-Min-Cluster-Version: 3.0.0\r\n"                       \
    "X-Etcd-Cluster-Id: c1\r\n"
#define LONG_POST "POST /raft HTTP/1.1\r\n" FIELDS "Content-Length: 200000000\r\n\r\n"

/* Gives a socket that has sent `head`, and at least `body_bytes` after it. */
static int send_request(const struct member *to, const char *head, size_t body_bytes)
{
    static const uint8_t block[1 << 20];
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    size_t count = 0;
    assert_int_equal(sock_resolve(to->url + strlen("http://"), addrs, &count, NULL), 0);
    int fd = socket(AF_INET, SOCK_STREAM, 0);
    assert_int_equal(connect(fd, (struct sockaddr *)&addrs[0].storage, addrs[0].len), 0);
    assert_int_equal(send(fd, head, strlen(head), 0), strlen(head));
    for (size_t sent = 0; sent < body_bytes;) {
        const ssize_t n = send(fd, block, sizeof block, MSG_NOSIGNAL);
        if (n < 0) break; /* the member has closed the connection */
        sent += (size_t)n;
    }
    return fd;
}

/* Takes the socket. */
static void expect_status(int fd, const char *status)
{
    char line[sizeof "HTTP/1.1 200"] = "";
    assert_int_equal(poll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, PATIENCE_MS), 1);
    assert_int_equal(recv(fd, line, sizeof line - 1, MSG_WAITALL), sizeof line - 1);
    assert_string_equal(line + strlen("HTTP/1.1 "), status);
    sock_close(fd);
}

static void a_stream_without_chunks_and_an_endless_message_are_refused(void **state)
{
    static const char STREAM[] = "GET /raft/stream/message/2 HTTP/1.0\r\n" FIELDS
                                 "X-Raft-To: 1\r\n\r\n";
    struct pair *p = *state;
    pair_connect(p);
    expect_status(send_request(&p->a, STREAM, 0), "505");
    expect_status(send_request(&p->a, LONG_POST, PEER_BODIES_BYTES_MAX + 1), "400");
}

static void a_connection_is_closed_when_unfinished_bodies_hold_too_much(void **state)
{
    const struct pair *p = *state;
    struct pollfd senders[2];
    char byte = 0;
    for (size_t i = 0; i < 2; i++) {
        const int fd = send_request(&p->a, LONG_POST, PEER_BODIES_BYTES_MAX / 2 + 1);
        senders[i] = (struct pollfd){.fd = fd, .events = POLLIN};
    }
    assert_int_equal(poll(senders, 2, PATIENCE_MS), 1);
    assert_true(recv(senders[senders[0].revents == 0].fd, &byte, 1, 0) <= 0);
    sock_close(senders[0].fd);
    sock_close(senders[1].fd);
}

static void more_requests_than_connections_each_complete_once(void **state)
{
    struct pair *p = *state;
    static struct outcome outcomes[10 * PEER_REQUEST_CONNS_MAX];
    const size_t count = sizeof outcomes / sizeof *outcomes;
    char text[32];
    for (size_t i = 0; i < count; i++) {
        (void)snprintf(text, sizeof text, "%zu", i);
        const struct peer_request req = request_to(&p->b, "/echo", bytes_str(text));
        assert_int_equal(peer_request(p->a.t, &req, on_response, &outcomes[i]), 0);
    }
    for (size_t i = 0; i < count; i++) {
        EVENTUALLY(outcomes[i].count == 1);
        (void)snprintf(text, sizeof text, "%zu", i);
        assert_string_equal(outcomes[i].body, text);
        assert_string_equal(outcomes[i].allow, "it");
    }
}

static void a_request_without_a_response_times_out(void **state)
{
    struct pair *p = *state;
    struct outcome o = {0};
    struct peer_request req = request_to(&p->b, "/later", BYTES_EMPTY);
    req.timeout_ms = 50;
    assert_int_equal(peer_request(p->a.t, &req, on_response, &o), 0);
    EVENTUALLY(o.count == 1);
    assert_int_equal(o.rc, E_DEADLINE_EXCEEDED);
    peer_transport_stop(p->b.t);
    if (p->b.exchange != NULL) peer_exchange_fail(p->b.exchange, 500, "late", NULL);
}

static void a_stop_completes_requests_and_refuses_new_ones(void **state)
{
    struct pair *p = *state;
    struct outcome o = {0};
    const struct peer_request req = request_to(&p->b, "/later", BYTES_EMPTY);
    assert_int_equal(peer_request(p->a.t, &req, on_response, &o), 0);
    EVENTUALLY(p->b.exchange != NULL);
    peer_transport_stop(p->a.t);
    assert_int_equal(o.count, 1);
    assert_int_equal(o.rc, E_CLOSED);
    assert_int_equal(peer_request(p->a.t, &req, on_response, &o), E_CLOSED);
    peer_exchange_fail(p->b.exchange, 500, "nobody hears this", NULL);
}

static void a_transport_that_never_started_completes_its_requests(void **state)
{
    const struct pair *p = *state;
    struct peer_opts opts = p->a.t->opts;
    struct peer_transport *t = NULL;
    struct outcome o = {0};
    opts.url_count = opts.listener_count = 0;
    opts.version = "3.7.1";
    assert_int_equal(peer_transport_new(&opts, &t, NULL), 0);
    const struct peer_request req = request_to(&p->b, "/echo", BYTES_EMPTY);
    assert_int_equal(peer_request(t, &req, on_response, &o), 0);
    peer_transport_free(t);
    assert_int_equal(o.count, 1);
    assert_int_equal(o.rc, E_CLOSED);
}

static void a_blocking_request_reports_why_it_failed(void **state)
{
    struct outcome o = {0};
    struct peer_request req = {.url = "x", .method = "GET", .path = "/", .timeout_ms = PATIENCE_MS};
    assert_int_equal(peer_request_blocking(&os_heap, NULL, &req, on_response, &o), E_INVAL);
    req.url = "unix:///nonexistent/socket";
    assert_int_equal(peer_request_blocking(&os_heap, NULL, &req, on_response, &o), E_CONNREFUSED);
    assert_int_equal(o.count, 2);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        PAIR_CASE(each_refusal_has_its_status_and_text),
        PAIR_CASE(probes_and_oversized_bodies_do_not_reach_the_owner),
        PAIR_CASE(a_stream_without_chunks_and_an_endless_message_are_refused),
        PAIR_CASE(a_connection_is_closed_when_unfinished_bodies_hold_too_much),
        PAIR_CASE(more_requests_than_connections_each_complete_once),
        PAIR_CASE(a_request_without_a_response_times_out),
        PAIR_CASE(a_stop_completes_requests_and_refuses_new_ones),
        PAIR_CASE(a_transport_that_never_started_completes_its_requests),
        cmocka_unit_test(a_blocking_request_reports_why_it_failed),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
