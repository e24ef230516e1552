/* A member without raft, disk or sockets, and HTTP clients of its v2 API. A proposal is applied at
 * once, what needs more of raft times out, and the clock stands still unless a test moves it. */
#ifndef TEST_LIB_V2_WORLD_H
#define TEST_LIB_V2_WORLD_H

#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <stdio.h>

#include <cmocka.h>

#include "base/text.h"
#include "http1/client.h"
#include "os/heap.h"
#include "rpc/transport/local.h"
#include "rpc_fixture.h"
#include "test_heap.h"
#include "v2/v2.h"

enum { TEXT_BYTES_MAX = 64 << 20, LINE_BYTES = 256, QUIET_ROUNDS = 3 };

#define SECOND_NS INT64_C(1000000000)

struct world {
    struct test_heap heap; /* of v2 and rpc; all else uses the system's */
    int64_t wall_ns;
    struct clock clock;
    struct log log;
    struct rpc_slow_lines slow_lines;
    struct buf denials; /* "METHOD USER REMOTE ERROR" of each such log line */
    struct rpc_fixture f;
    struct loop *loop;
    struct rpc_thread *rpc;
    struct v2_shared *shared;
    struct v2 *v2;
};

struct client {
    struct world *w;
    struct http1_conn *conn;
    struct http1_reader *reader;
    const char *user; /* "NAME:PASSWORD", or NULL */
    int status;       /* 0: no response yet */
    bool complete;
    struct buf body; /* followed by a NUL */
};

/* --- the member ------------------------------------------------------------------------------- */

static inline uint64_t world_mono_ns(void *arg)
{
    return 2;
}

static inline int64_t world_wall_ns(void *arg)
{
    return ((const struct world *)arg)->wall_ns;
}

static inline void world_log(void *arg, const struct log_event *e)
{
    struct world *w = arg;
    if (strcmp(e->msg, "request denied") != 0) return;
    assert_int_equal(buf_printf(&w->denials, "%s %s %s %s\n", e->fields[0].v.str,
                                e->fields[1].v.str, e->fields[2].v.str, e->fields[3].v.str),
                     0);
}

static inline void world_grpc_output(void *arg, struct grpc_conn *conn)
{
}

static inline void world_http_output(void *arg, struct http1_conn *conn)
{
}

static inline void world_init(struct world *w)
{
    struct errmsg em = {""};
    *w = (struct world){.wall_ns = 1000 * SECOND_NS,
                        .clock = {.mono_ns = world_mono_ns, .wall_ns = world_wall_ns, .arg = w},
                        .log = {.emit = world_log, .arg = w}};
    rpc_fixture_init(&w->f, &os_heap);
    w->f.member.clock = &w->clock;
    w->f.member.log = &w->log;
    w->f.member.slow_lines = &w->slow_lines;
    test_heap_init(&w->heap);
    buf_init(&w->denials, &os_heap, TEXT_BYTES_MAX);
    assert_int_equal(login_pool_new(&os_heap, 1, &w->f.auth.pool), 0);
    assert_int_equal(loop_new(&os_heap, &w->loop, &em), 0);
    assert_int_equal(
        rpc_thread_new(&w->f.member, w->loop, &w->heap.alloc, world_grpc_output, NULL, &w->rpc), 0);
    rpc_thread_on_http_output(w->rpc, world_http_output, NULL);
    assert_int_equal(v2_shared_new(&w->heap.alloc, &w->clock, "self", &w->shared), 0);
    const struct v2_opts v2 = {w->shared, &w->f.member, w->rpc, w->loop,
                               rpc_thread_http(w->rpc, RPC_HTTP_CLIENT)};
    assert_int_equal(v2_new(&v2, &w->v2), 0);
}

/* Runs the member until it has nothing to do. */
static inline void world_settle(struct world *w)
{
    for (int quiet = 0; quiet < QUIET_ROUNDS;) {
        rpc_thread_submit(w->rpc);
        loop_run_once(w->loop);
        quiet = rpc_thread_pending(w->rpc) == 0 ? quiet + 1 : 0;
    }
}

/* All clients must be closed. */
static inline void world_deinit(struct world *w)
{
    v2_drain(w->v2);
    world_settle(w);
    v2_free(w->v2);
    v2_shared_free(w->shared);
    login_pool_free(w->f.auth.pool);
    rpc_thread_free(w->rpc);
    loop_free(w->loop);
    rpc_fixture_deinit(&w->f);
    buf_deinit(&w->denials);
    test_heap_check_empty(&w->heap);
}

/* Makes a v3 call as root, which must succeed. */
static inline void world_call(struct world *w, const char *service, const char *method,
                              struct bytes request)
{
    const struct rpc_local_opts opts = {.method = rpc_method_find(service, method),
                                        .common_name = bytes_str("root"),
                                        .on_ready = rpc_fixture_nothing};
    struct rpc_local *call = NULL;
    struct rpc_piece piece;
    assert_int_equal(rpc_local_open(w->rpc, &opts, &call), 0);
    rpc_local_send(call, request);
    while (rpc_local_read(call, &piece) != 0)
        world_settle(w);
    assert_int_equal(rpc_local_status(call).code, GRPC_OK);
    rpc_local_close(call);
}

/* --- clients ---------------------------------------------------------------------------------- */

static inline struct client client_open(struct world *w, const char *user)
{
    struct http1_opts opts = http1_opts_default();
    (void)snprintf(opts.identity.address, sizeof opts.identity.address, "client:1");
    struct client c = {
        .w = w, .user = user, .conn = http1_conn_new(&os_heap, &opts, v2_http(w->v2), 1)};
    buf_init(&c.body, &os_heap, TEXT_BYTES_MAX);
    return c;
}

static inline void client_close(struct client *c)
{
    http1_conn_free(c->conn);
    if (c->reader != NULL) http1_reader_free(c->reader);
    buf_deinit(&c->body);
}

/* Sends "METHOD TARGET" with a form as its body, and reads nothing. */
static inline void client_send(struct client *c, const char *line, const char *form)
{
    struct buf text;
    buf_init(&text, &os_heap, TEXT_BYTES_MAX);
    assert_int_equal(buf_printf(&text, "%s HTTP/1.1\r\nHost: a\r\nAuthorization: Basic ", line), 0);
    assert_int_equal(text_put_base64(&text, bytes_str(c->user != NULL ? c->user : "")), 0);
    assert_int_equal(buf_printf(&text,
                                "\r\nContent-Type: application/x-www-form-urlencoded\r\n"
                                "Content-Length: %zu\r\n\r\n%s",
                                strlen(form), form),
                     0);
    if (c->reader != NULL) http1_reader_free(c->reader);
    c->reader = http1_reader_new(&os_heap);
    c->status = 0;
    c->complete = false;
    buf_reset(&c->body);
    assert_int_equal(http1_conn_feed(c->conn, text.data, text.len, 1), 0);
    buf_deinit(&text);
    world_settle(c->w);
}

static inline void client_take(struct client *c, struct bytes in)
{
    struct bytes piece;
    for (int event = 0; !c->complete;) {
        event = http1_reader_next(c->reader, &in, &piece);
        assert_true(event >= 0);
        if (event == HTTP1_READ_MORE) return;
        if (event == HTTP1_READ_HEAD) c->status = http1_reader_head(c->reader)->status;
        if (event == HTTP1_READ_PIECE) assert_int_equal(buf_put_bytes(&c->body, piece), 0);
        c->complete = event == HTTP1_READ_END;
    }
}

/* Reads all that the member has to send now, and returns the body so far. */
static inline const char *client_read(struct client *c)
{
    world_settle(c->w);
    for (struct bytes out; (out = http1_conn_out(c->conn)).len > 0; world_settle(c->w)) {
        client_take(c, out);
        http1_conn_sent(c->conn, out.len);
    }
    assert_int_equal(buf_put_u8(&c->body, 0), 0);
    c->body.len--;
    return (const char *)c->body.data;
}

/* Checks that `text` contains `part`, in which ' stands for ". */
static inline void expect_part(const char *text, const char *part)
{
    char wanted[4 * LINE_BYTES];
    assert_true((size_t)snprintf(wanted, sizeof wanted, "%s", part) < sizeof wanted);
    for (char *quote = wanted; (quote = strchr(quote, '\'')) != NULL;)
        *quote = '"';
    if (strstr(text, wanted) == NULL) fail_msg("expected %s in %.2000s", wanted, text);
}

/* A request, and the status and a part of the body of its response. */
struct step {
    const char *line;
    const char *form;
    int status;
    const char *part;
};

static inline void run_steps(struct world *w, const char *user, const struct step *steps)
{
    struct client c = client_open(w, user);
    for (const struct step *s = steps; s->line != NULL; s++) {
        client_send(&c, s->line, s->form);
        const char *body = client_read(&c);
        if (c.status != s->status || !c.complete)
            fail_msg("%s: expected %d, got %d %.2000s", s->line, s->status, c.status, body);
        expect_part(body, s->part);
    }
    client_close(&c);
}

#define STEPS_AS(w, user, ...) run_steps(w, user, (const struct step[]){__VA_ARGS__, {0}})
#define STEPS(w, ...)          STEPS_AS(w, NULL, __VA_ARGS__)

/* For WORLD_TEST(): the state of a test is a new world. */
static inline int world_setup(void **state)
{
    static struct world w;
    world_init(&w);
    *state = &w;
    return 0;
}

static inline int world_teardown(void **state)
{
    world_deinit(*state);
    return 0;
}

#define WORLD_TEST(test) cmocka_unit_test_setup_teardown(test, world_setup, world_teardown)

#endif
