/* Connections over socket pairs: the bytes of a client go in at one end, the member behind them is the test's. */
#include <errno.h>
#include <poll.h>
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

#include <cmocka.h>

#include "base/err.h"
#include "fake_backend.h"
#include "mvcc/mvcc.h"
#include "os/clock.h"
#include "os/sock.h"
#include "pb/wire.h"
#include "rpc_fixture.h"
#include "server/conn.h"
#include "server/server_int.h"
#include "test_heap.h"

enum {
    ROUNDS_MAX = 1000,
    DEADLINE_S = 30,
    PAGE_BYTES = 4 << 20,
    VALUE_BYTES = 1 << 20,
    SMALL_BUFFER_BYTES = 4096
};

#define STEP_NS                                                                                    \
    (11 * UINT64_C(1000000000)) /* longer than the wait for a protocol or for the last bytes */

static const uint8_t PREFACE[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
                                 "\0\0\0\4\0\0\0\0\0"; /* and empty SETTINGS */
enum { PREFACE_BYTES = sizeof PREFACE - 1 };

struct world {
    struct test_heap heap;
    struct clock clock;
    uint64_t now_ns, step_ns; /* the clock moves on by `step_ns` at each look */
    struct fake_backend store;
    struct rpc_member member;
    struct loop *loop;
    struct conn_set *set;
    size_t page_bytes;
    int socket_bytes;
};

/* --- the member ---------------------------------------------------------------------------------------- */

/* 2006-01-02T15:04:05Z */
static int64_t wall_ns(void *arg)
{
    (void)arg;
    return INT64_C(1136214245000000000);
}

static uint64_t mono_ns(void *arg)
{
    struct world *w = arg;
    w->now_ns += w->step_ns;
    return w->now_ns;
}

static int metrics(void *arg, struct buf *out)
{
    struct world *w = arg;
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < w->page_bytes; i++)
        rc = buf_put(out, "m", 1);
    return rc;
}

static void status(void *arg, struct rpc_status *out)
{
    (void)arg;
    memset(out, 0, sizeof *out);
}

/* One key, "k", whose value is large. */
static void fill(struct world *w)
{
    static uint8_t value[VALUE_BYTES], row[VALUE_BYTES + 64];
    static const uint8_t REVISION_2[17] = {[7] = 2, [8] = '_'};
    uint8_t *at = pb_write_bytes(row, 1, bytes_str("k"));
    at = pb_write_uint(pb_write_uint(pb_write_uint(at, 2, 2), 3, 2), 4, 1);
    at = pb_write_bytes(at, 5, bytes_of(value, sizeof value));
    fake_backend_set(&w->store, TABLE_KEY, bytes_of(REVISION_2, sizeof REVISION_2),
                     bytes_of(row, (size_t)(at - row)));
}

static int start(struct world *w)
{
    struct conn_limits limits = {.grpc = grpc_conn_opts_default(), .http = http1_opts_default()};
    return conn_set_new(w->loop, &w->heap.alloc, &w->clock, &w->member, &limits, &w->set);
}

static void begin(struct world *w)
{
    struct errmsg em = {""};
    memset(w, 0, sizeof *w);
    test_heap_init(&w->heap);
    w->now_ns = STEP_NS;
    w->page_bytes = 5;
    w->socket_bytes = SMALL_BUFFER_BYTES;
    w->clock = (struct clock){.mono_ns = mono_ns, .wall_ns = wall_ns, .arg = w};
    fake_backend_init(&w->store);
    fill(w);
    rpc_fixture_open(&w->member, w, &w->heap.alloc, &w->store.face);
    w->member.clock = &w->clock;
    w->member.metrics = metrics;
    w->member.status = status;
    assert_int_equal(loop_new(&w->heap.alloc, &w->loop, &em), 0);
    assert_int_equal(start(w), 0);
}

static void end(struct world *w)
{
    conn_set_close(w->set);
    assert_int_equal(conn_set_open(w->set), 0);
    conn_set_free(w->set);
    loop_free(w->loop);
    rpc_fixture_close(&w->member);
    fake_backend_deinit(&w->store);
    test_heap_check_empty(&w->heap);
}

/* --- the client ---------------------------------------------------------------------------------------- */

static const struct conn_face ALL = {true, true, RPC_HTTP_METRICS, {0}};

/* Gives the client's end. */
static int add(struct world *w, struct conn_face face)
{
    int fds[2];
    int bytes = w->socket_bytes;
    assert_int_equal(socketpair(AF_UNIX, SOCK_STREAM | SOCK_NONBLOCK | SOCK_CLOEXEC, 0, fds), 0);
    assert_int_equal(setsockopt(fds[1], SOL_SOCKET, SO_SNDBUF, &bytes, sizeof bytes), 0);
    conn_set_add(w->set, fds[1], face);
    return fds[0];
}

static void run(struct world *w)
{
    for (int i = 0; i < 8; i++)
        loop_run_once(w->loop);
}

static void say(struct world *w, int fd, const void *bytes, size_t len)
{
    assert_int_equal(send(fd, bytes, len, MSG_NOSIGNAL), len);
    run(w);
}

static void say_text(struct world *w, int fd, const char *text)
{
    say(w, fd, text, strlen(text));
}

/* What has come by now; a text. `*over` tells that the other end has closed. */
static size_t hear(int fd, char *out, size_t room, bool *over)
{
    size_t len = 0;
    ssize_t n = 0;
    while (len + 1 < room && (n = recv(fd, out + len, room - 1 - len, 0)) > 0)
        len += (size_t)n;
    *over = n == 0 || (n < 0 && errno == ECONNRESET); /* closed before it read all that was said */
    out[len] = '\0';
    return len;
}

static void expect_over(int fd)
{
    char seen[4096];
    bool over = false;
    (void)hear(fd, seen, sizeof seen, &over);
    assert_true(over);
}

/* Lets the loop run until only `count` connections are open. */
static void expect_open(struct world *w, size_t count)
{
    uint64_t end_ns = os_clock.mono_ns(NULL) + DEADLINE_S * UINT64_C(1000000000);
    while (conn_set_open(w->set) > count) {
        assert_true(os_clock.mono_ns(NULL) < end_ns);
        loop_run_once(w->loop);
        (void)poll(NULL, 0, 1);
    }
    assert_int_equal(conn_set_open(w->set), count);
}

static const char GET_METRICS[] = "GET /metrics HTTP/1.1\r\nHost: a\r\n\r\n";
static const char GET_NOTHING[] = "GET /nothing HTTP/1.1\r\nHost: a\r\n\r\n";

/* --- what the first bytes tell --------------------------------------------------------------------------- */

static void http1_is_known_byte_by_byte(void **state)
{
    (void)state;
    struct world w;
    char seen[4096];
    bool over;
    begin(&w);
    int fd = add(&w, ALL);
    for (size_t i = 0; i < sizeof GET_METRICS - 1; i++) {
        assert_int_equal(hear(fd, seen, sizeof seen, &over), 0);
        say(&w, fd, GET_METRICS + i, 1);
    }
    (void)hear(fd, seen, sizeof seen, &over);
    assert_non_null(strstr(seen, "HTTP/1.1 200 OK\r\n"));
    assert_non_null(strstr(seen, "\r\nDate: Mon, 02 Jan 2006 15:04:05 GMT\r\n"));
    assert_non_null(strstr(seen, "\r\n\r\nmmmmm"));
    assert_false(over);
    close(fd);
    run(&w);
    assert_int_equal(conn_set_open(w.set), 0);
    end(&w);
}

static void http2_is_known_byte_by_byte(void **state)
{
    (void)state;
    struct world w;
    char seen[4096];
    bool over;
    begin(&w);
    int fd = add(&w, ALL);
    for (size_t i = 0; i < PREFACE_BYTES; i++)
        say(&w, fd, PREFACE + i, 1);
    size_t len = hear(fd, seen, sizeof seen, &over);
    assert_in_range(len, 18, sizeof seen);
    assert_int_equal(seen[3], 4); /* SETTINGS, and further on the acknowledgement of ours */
    assert_memory_equal(seen + len - 9, "\0\0\0\4\1\0\0\0\0", 9);
    close(fd);
    run(&w);
    assert_int_equal(conn_set_open(w.set), 0);
    end(&w);
}

static void what_is_not_offered_is_closed(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    const struct {
        struct conn_face face;
        const void *bytes;
        size_t len;
    } cases[] = {{{false, true, RPC_HTTP_METRICS, {0}}, PREFACE, PREFACE_BYTES},
                 {{true, false, RPC_HTTP_METRICS, {0}}, GET_METRICS, sizeof GET_METRICS - 1}};
    for (size_t i = 0; i < sizeof cases / sizeof *cases; i++) {
        int fd = add(&w, cases[i].face);
        say(&w, fd, cases[i].bytes, cases[i].len);
        expect_over(fd);
        assert_int_equal(conn_set_open(w.set), 0);
        close(fd);
    }
    end(&w);
}

static void noise_is_answered_and_closed(void **state)
{
    (void)state;
    struct world w;
    char seen[4096];
    bool over;
    begin(&w);
    int fd = add(&w, ALL);
    say_text(&w, fd, "\x01\x02 noise\r\n\r\n");
    (void)hear(fd, seen, sizeof seen, &over);
    assert_non_null(strstr(seen, "HTTP/1.1 400 Bad Request"));
    assert_true(over);
    assert_int_equal(conn_set_open(w.set), 0);
    close(fd);
    end(&w);
}

static void who_says_nothing_is_closed_in_time(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    int quiet = add(&w, ALL);
    run(&w);
    assert_int_equal(conn_set_open(w.set), 1);
    close(quiet);
    run(&w);
    w.step_ns = STEP_NS;
    int silent = add(&w, ALL);
    say(&w, silent, PREFACE, 2); /* "PR": of neither protocol yet */
    expect_open(&w, 0);
    expect_over(silent);
    close(silent);
    end(&w);
}

/* --- clients that leave, and those that do not read --------------------------------------------------------- */

static void a_half_closed_client_gets_its_answers(void **state)
{
    (void)state;
    struct world w;
    char seen[4096];
    bool over;
    begin(&w);
    int fd = add(&w, ALL);
    assert_int_equal(send(fd, GET_METRICS, sizeof GET_METRICS - 1, 0), sizeof GET_METRICS - 1);
    assert_int_equal(send(fd, GET_NOTHING, sizeof GET_NOTHING - 1, 0), sizeof GET_NOTHING - 1);
    assert_int_equal(shutdown(fd, SHUT_WR), 0);
    run(&w);
    (void)hear(fd, seen, sizeof seen, &over);
    const char *first = strstr(seen, "HTTP/1.1 200 OK");
    assert_non_null(first);
    assert_non_null(strstr(first, "HTTP/1.1 404 Not Found"));
    assert_true(over);
    assert_int_equal(conn_set_open(w.set), 0);
    close(fd);
    end(&w);
}

static void a_large_answer_waits_for_its_reader(void **state)
{
    (void)state;
    static char seen[PAGE_BYTES + 65536];
    struct world w;
    bool over = false;
    begin(&w);
    w.page_bytes = PAGE_BYTES;
    int fd = add(&w, ALL);
    say_text(&w, fd, GET_METRICS);
    /* The reader is slow; meanwhile others are served. */
    int other = add(&w, ALL);
    char small[4096];
    say_text(&w, other, GET_NOTHING);
    (void)hear(other, small, sizeof small, &over);
    assert_non_null(strstr(small, "404 Not Found"));
    close(other);
    size_t len = 0;
    size_t head_bytes = 0;
    for (int round = 0; len < head_bytes + PAGE_BYTES && round < ROUNDS_MAX * 100; round++) {
        len += hear(fd, seen + len, sizeof seen - len, &over);
        const char *blank = head_bytes == 0 ? strstr(seen, "\r\n\r\n") : NULL;
        if (blank != NULL) head_bytes = blank + 4 - seen;
        loop_run_once(w.loop);
    }
    const char *body = strstr(seen, "\r\n\r\n");
    assert_non_null(body);
    assert_int_equal(strspn(body + 4, "m"), PAGE_BYTES);
    close(fd);
    run(&w);
    assert_int_equal(conn_set_open(w.set), 0);
    end(&w);
}

static void a_reader_that_leaves_midway_costs_nothing(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    w.page_bytes = PAGE_BYTES;
    int fd = add(&w, ALL);
    say_text(&w, fd, GET_METRICS);
    assert_int_equal(conn_set_open(w.set), 1);
    close(fd);
    run(&w);
    assert_int_equal(conn_set_open(w.set), 0);
    end(&w);
}

/* Gives a client that has left its last response unread for longer than a silent one may stay. */
static int add_slow_reader(struct world *w)
{
    w->page_bytes = (size_t)8 * SMALL_BUFFER_BYTES;
    int fd = add(w, ALL);
    say_text(w, fd, "GET /metrics HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n");
    w->step_ns = STEP_NS;
    int silent = add(w, ALL);
    expect_open(w, 1);
    expect_over(silent);
    close(silent);
    return fd;
}

static void an_unread_last_response_waits_until_the_stop(void **state)
{
    struct world w;
    begin(&w);
    int fd = add_slow_reader(&w);
    conn_set_drain(w.set);
    expect_open(&w, 0);
    close(fd);
    end(&w);
}

static void an_unread_last_response_waits_until_memory_is_short(void **state)
{
    struct world w;
    begin(&w);
    int fd = add_slow_reader(&w);
    conn_set_shed_stalled(w.set);
    conn_set_shed_stalled(w.set);
    assert_int_equal(conn_set_open(w.set), 0);
    close(fd);
    end(&w);
}

/* --- calls ---------------------------------------------------------------------------------------------------- */

enum {
    FRAME_DATA = 0,
    FRAME_HEADERS = 1,
    FRAME_SETTINGS = 4,
    FRAME_RST_STREAM = 3,
    FRAME_WINDOW_UPDATE = 8
};
enum { END_STREAM = 1, END_HEADERS = 4, FRAME_HEAD_BYTES = 9, FRAME_BYTES_MAX = 512 };

static void say_frame(struct world *w, int fd, const uint8_t head[3], const void *body, size_t len)
{
    uint8_t out[FRAME_BYTES_MAX] = {0, (uint8_t)(len >> 8), (uint8_t)len, head[0], head[1]};
    out[8] = head[2];
    memcpy(out + FRAME_HEAD_BYTES, body, len);
    say(w, fd, out, FRAME_HEAD_BYTES + len);
}

/* Begins a call on stream 1. */
static void say_call(struct world *w, int fd, const char *path)
{
    const char *const texts[] = {":method", "POST",         ":scheme",          "http", ":path",
                                 path,      "content-type", "application/grpc", "te",   "trailers"};
    uint8_t block[FRAME_BYTES_MAX];
    size_t len = 0;
    for (size_t i = 0; i < sizeof texts / sizeof *texts; i++) {
        size_t n = strlen(texts[i]);
        if (i % 2 == 0) block[len++] = 0; /* a literal field, not to be remembered */
        block[len++] = (uint8_t)n;
        memcpy(block + len, texts[i], n);
        len += n;
    }
    say_frame(w, fd, (const uint8_t[]){FRAME_HEADERS, END_HEADERS, 1}, block, len);
}

/* No part of it reaches the member, which has no way to be asked. */
static void half_a_request_asks_for_nothing(void **state)
{
    (void)state;
    struct world w;
    static const uint8_t PUT[] = "\0\0\0\0\x64\x0a\x01k\x12"; /* the begin of 100 bytes */
    for (size_t sent = 0; sent < sizeof PUT; sent++) {
        begin(&w);
        int fd = add(&w, ALL);
        say(&w, fd, PREFACE, PREFACE_BYTES);
        say_call(&w, fd, "/etcdserverpb.KV/Put");
        say_frame(&w, fd, (const uint8_t[]){FRAME_DATA, 0, 1}, PUT, sent);
        assert_int_equal(conn_set_open(w.set), 1);
        close(fd);
        run(&w);
        assert_int_equal(conn_set_open(w.set), 0);
        end(&w);
    }
}

/* The bytes of DATA frames that have come whole or in part; `*at` is where the next frame begins. */
static size_t data_bytes(const char *seen, size_t len, size_t *at)
{
    size_t sum = 0;
    while (*at + FRAME_HEAD_BYTES <= len) {
        const uint8_t *f = (const uint8_t *)seen + *at;
        size_t body = (size_t)f[0] << 16 | (size_t)f[1] << 8 | f[2];
        if (*at + FRAME_HEAD_BYTES + body > len) break;
        if (f[3] == FRAME_DATA) sum += body;
        *at += FRAME_HEAD_BYTES + body;
    }
    return sum;
}

static void a_large_range_waits_for_its_reader(void **state)
{
    (void)state;
    static char seen[VALUE_BYTES + 65536];
    static const uint8_t RANGE[] = "\0\0\0\0\x05\x0a\x01k\x38\x01"; /* serializable */
    struct world w;
    bool over = false;
    size_t len = 0, at = 0, got = 0;
    begin(&w);
    int fd = add(&w, ALL);
    say(&w, fd, PREFACE, PREFACE_BYTES);
    say_frame(&w, fd, (const uint8_t[]){FRAME_SETTINGS, 0, 0}, "\0\4\x7f\xff\xff\xff", 6);
    say_frame(&w, fd, (const uint8_t[]){FRAME_WINDOW_UPDATE, 0, 0}, "\x7f\0\0\0", 4);
    say_call(&w, fd, "/etcdserverpb.KV/Range");
    say_frame(&w, fd, (const uint8_t[]){FRAME_DATA, END_STREAM, 1}, RANGE, sizeof RANGE - 1);
    for (int round = 0; got < VALUE_BYTES && round < ROUNDS_MAX * 100; round++) {
        len += hear(fd, seen + len, sizeof seen - len, &over);
        got += data_bytes(seen, len, &at);
        loop_run_once(w.loop);
    }
    assert_in_range(got, VALUE_BYTES, VALUE_BYTES + 64);
    assert_false(over);
    close(fd);
    run(&w);
    assert_int_equal(conn_set_open(w.set), 0);
    end(&w);
}

/* Returns what one round of the loop sends of a response that has waited for its window. */
static size_t bytes_of_a_round(const char *path, const void *request, size_t len, uint8_t flags)
{
    static char seen[VALUE_BYTES];
    static const uint8_t WINDOW[] = {0, 0, 4, FRAME_WINDOW_UPDATE, 0, 0, 0, 0, 0, 0x7f, 0, 0, 0};
    struct world w;
    bool over = false;
    begin(&w);
    w.socket_bytes = VALUE_BYTES; /* by default Linux grants at least 416 KiB */
    int fd = add(&w, ALL);
    say(&w, fd, PREFACE, PREFACE_BYTES);
    say_frame(&w, fd, (const uint8_t[]){FRAME_SETTINGS, 0, 0}, "\0\4\x7f\xff\xff\xff", 6);
    say_call(&w, fd, path);
    say_frame(&w, fd, (const uint8_t[]){FRAME_DATA, flags, 1}, request, len);
    (void)hear(fd, seen, sizeof seen, &over);
    assert_int_equal(send(fd, WINDOW, sizeof WINDOW, 0), sizeof WINDOW);
    loop_run_once(w.loop);
    const size_t bytes = hear(fd, seen, sizeof seen, &over);
    close(fd);
    run(&w);
    end(&w);
    return bytes;
}

static void only_a_backlog_gets_longer_turns(void **state)
{
    (void)state;
    enum { TWO_TURNS_BYTES = 4 * GRPC_PULL_BYTES };
    static const uint8_t RANGE[] = "\0\0\0\0\x05\x0a\x01k\x38\x01";
    static const uint8_t WATCH[] = "\0\0\0\0\x07\x0a\x05\x0a\x01k\x18\x02"; /* from revision 2 */
    assert_in_range(bytes_of_a_round("/etcdserverpb.KV/Range", RANGE, sizeof RANGE - 1, END_STREAM),
                    1, TWO_TURNS_BYTES);
    assert_in_range(bytes_of_a_round("/etcdserverpb.Watch/Watch", WATCH, sizeof WATCH - 1, 0),
                    TWO_TURNS_BYTES, VALUE_BYTES * 3 / 4);
}

/* --- the end ------------------------------------------------------------------------------------------------ */

static void draining_lets_calls_end_and_takes_no_more(void **state)
{
    (void)state;
    struct world w;
    char seen[4096];
    bool over;
    begin(&w);
    int fresh = add(&w, ALL);
    int http2 = add(&w, ALL);
    say(&w, http2, PREFACE, PREFACE_BYTES);
    int http1 = add(&w, ALL);
    say_text(&w, http1, GET_NOTHING);
    assert_int_equal(conn_set_open(w.set), 3);
    conn_set_drain(w.set);
    run(&w);
    expect_over(fresh);
    expect_over(http1);
    size_t len = hear(http2, seen, sizeof seen, &over);
    size_t goaway = 0;
    for (size_t at = 0; at + 9 <= len;) {
        if (seen[at + 3] == 7) goaway++;
        at += 9 + ((size_t)(uint8_t)seen[at + 1] << 8 | (uint8_t)seen[at + 2]);
    }
    assert_int_equal(goaway, 1);
    assert_false(over); /* calls that are on their way may still come */
    int late = add(&w, ALL);
    expect_over(late);
    conn_set_close_idle(w.set);
    run(&w);
    assert_int_equal(conn_set_open(w.set), 0);
    close(fresh);
    close(http1);
    close(http2);
    close(late);
    end(&w);
}

/* Polls once, `ms` after the stop began. A timer without a delay fires in the next round. */
static void poll_stop(struct world *w, struct server *s, uint64_t ms)
{
    w->now_ns = s->control.stop_start_ns + ms * 1000000;
    loop_timer_start(s->control.stop_timer, 0, 0);
    run(w);
}

/* The clients never answer the draining ping, and the clock stays within its 5 s. */
static void a_stop_closes_a_connection_that_becomes_idle_late(void **state)
{
    static const struct config CONFIG;
    static struct server s = {.config = &CONFIG, .phase = SERVER_DRAINING, .net.io_count = 1};
    struct world w;
    begin(&w);
    s.alloc = &w.heap.alloc;
    s.clock = w.clock;
    s.net.io[0] = (struct io_thread){.s = &s, .loop = w.loop, .conns = w.set};
    s.control.loop = w.loop;
    s.control.stop_start_ns = w.now_ns;
    assert_int_equal(server__stop_init(&s), 0);
    const int idle = add(&w, ALL), busy = add(&w, ALL);
    say(&w, idle, PREFACE, PREFACE_BYTES);
    say(&w, busy, PREFACE, PREFACE_BYTES);
    say_call(&w, busy, "/etcdserverpb.KV/Put");
    conn_set_drain(w.set);
    poll_stop(&w, &s, 500);
    assert_int_equal(conn_set_open(w.set), 2);
    poll_stop(&w, &s, 2000);
    expect_over(idle);
    say_frame(&w, busy, (const uint8_t[]){FRAME_RST_STREAM, 0, 1}, "\0\0\0\x08", 4); /* CANCEL */
    assert_int_equal(conn_set_open(w.set), 1);
    poll_stop(&w, &s, 3000);
    assert_int_equal(conn_set_open(w.set), 0);
    close(idle);
    close(busy);
    loop_timer_close(s.control.stop_timer);
    end(&w);
}

static void a_stalled_reader_is_closed_when_memory_is_short(void **state)
{
    struct world w;
    begin(&w);
    w.page_bytes = PAGE_BYTES;
    int fd = add(&w, ALL);
    say_text(&w, fd, GET_METRICS);
    conn_set_shed_stalled(w.set);
    assert_int_equal(conn_set_open(w.set), 1);
    w.now_ns += STEP_NS;
    conn_set_shed_stalled(w.set);
    assert_int_equal(conn_set_open(w.set), 0);
    close(fd);
    end(&w);
}

/* Sends the first 96 KiB of a request of 1 MiB. */
static void say_unfinished(struct world *w, int fd, bool grpc)
{
    enum { MESSAGE_LENGTH_AT = FRAME_HEAD_BYTES + 1 };
    static const uint8_t FRAME[FRAME_HEAD_BYTES + 0x4000] = {
        [1] = 0x40, [3] = FRAME_DATA, [8] = 1, [MESSAGE_LENGTH_AT + 1] = 0x10};
    if (grpc) {
        say(w, fd, PREFACE, PREFACE_BYTES);
        say_call(w, fd, "/etcdserverpb.KV/Put");
    } else {
        say_text(w, fd, "POST /metrics HTTP/1.1\r\nHost: a\r\nContent-Length: 1048576\r\n\r\n");
    }
    for (int i = 0; i < 6; i++)
        say(w, fd, FRAME, sizeof FRAME);
}

static void unfinished_requests_are_refused_when_memory_is_short(void **state)
{
    for (int grpc = 0; grpc <= 1; grpc++) {
        struct world w;
        const _Atomic int shed = RPC_SHED_GROWTH;
        _Atomic uint64_t sheds = 0;
        begin(&w);
        int fd = add(&w, ALL);
        say_unfinished(&w, fd, grpc);
        w.member.shed = &shed;
        w.member.sheds = &sheds;
        conn_set_shed_stalled(w.set);
        run(&w);
        assert_int_equal(sheds, 1);
        close(fd);
        run(&w);
        end(&w);
    }
}

/* Whatever allocation fails, the connection ends or is served; nothing is lost or leaked. */
static void every_allocation_may_fail(void **state)
{
    (void)state;
    struct world w;
    bool failed = true;
    for (uint64_t n = 1; failed && n < ROUNDS_MAX; n++) {
        char seen[4096];
        bool over;
        begin(&w);
        w.heap.fail_at = w.heap.allocation_count + n;
        int http1 = add(&w, ALL);
        int http2 = add(&w, ALL);
        /* A connection that could not be made is closed already. */
        (void)send(http1, GET_METRICS, sizeof GET_METRICS - 1, MSG_NOSIGNAL);
        (void)send(http2, PREFACE, PREFACE_BYTES, MSG_NOSIGNAL);
        run(&w);
        failed = w.heap.failure_count > 0;
        if (!failed) {
            (void)hear(http1, seen, sizeof seen, &over);
            assert_non_null(strstr(seen, "200 OK"));
        }
        close(http1);
        close(http2);
        run(&w);
        end(&w);
    }
    assert_false(failed);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(http1_is_known_byte_by_byte),
        cmocka_unit_test(http2_is_known_byte_by_byte),
        cmocka_unit_test(what_is_not_offered_is_closed),
        cmocka_unit_test(noise_is_answered_and_closed),
        cmocka_unit_test(who_says_nothing_is_closed_in_time),
        cmocka_unit_test(a_half_closed_client_gets_its_answers),
        cmocka_unit_test(a_large_answer_waits_for_its_reader),
        cmocka_unit_test(a_reader_that_leaves_midway_costs_nothing),
        cmocka_unit_test(an_unread_last_response_waits_until_the_stop),
        cmocka_unit_test(an_unread_last_response_waits_until_memory_is_short),
        cmocka_unit_test(half_a_request_asks_for_nothing),
        cmocka_unit_test(a_large_range_waits_for_its_reader),
        cmocka_unit_test(only_a_backlog_gets_longer_turns),
        cmocka_unit_test(draining_lets_calls_end_and_takes_no_more),
        cmocka_unit_test(a_stop_closes_a_connection_that_becomes_idle_late),
        cmocka_unit_test(a_stalled_reader_is_closed_when_memory_is_short),
        cmocka_unit_test(unfinished_requests_are_refused_when_memory_is_short),
        cmocka_unit_test(every_allocation_may_fail),
    };
    return cmocka_run_group_tests_name("conn", tests, NULL, NULL);
}
