/* Streamed request bodies, upgrades, and the client's side. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>

#include <cmocka.h>

#include "base/err.h"
#include "http1/client.h"
#include "test_heap.h"

#define POST "POST /s HTTP/1.1\r\nHost: h\r\n"

struct world {
    struct test_heap heap;
    struct http1_handler handler;
    struct http1_conn *conn;
    struct buf seen; /* body bytes, and a mark in angle brackets for each event */
};

static void note(struct world *w, const char *text)
{
    assert_int_equal(buf_put_str(&w->seen, text), 0);
}

static void on_head(void *arg, struct http1_conn *c, const struct http1_request *req)
{
    if (bytes_eq(req->path, bytes_str("/s"))) http1_stream_body(c);
}

static void on_request(void *arg, struct http1_conn *c, const struct http1_request *req)
{
    note(arg, "<request>");
}

static void on_body(void *arg, struct http1_conn *c, struct bytes piece)
{
    struct world *w = arg;
    assert_int_equal(buf_put_bytes(&w->seen, piece), 0);
}

static void on_body_end(void *arg, struct http1_conn *c)
{
    note(arg, "<end>");
}

static void on_abort(void *arg, struct http1_conn *c)
{
    note(arg, "<abort>");
}

static void on_eof(void *arg, struct http1_conn *c)
{
    note(arg, "<eof>");
}

static int setup(void **state)
{
    static struct world w;
    test_heap_init(&w.heap);
    w.handler = (struct http1_handler){.arg = &w,
                                       .on_request = on_request,
                                       .on_abort = on_abort,
                                       .on_head = on_head,
                                       .on_body = on_body,
                                       .on_body_end = on_body_end,
                                       .on_eof = on_eof};
    struct http1_opts opts = http1_opts_default();
    opts.body_bytes_max = 4;
    w.conn = http1_conn_new(&w.heap.alloc, &opts, &w.handler, 1);
    buf_init(&w.seen, &w.heap.alloc, 4096);
    *state = &w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;
    http1_conn_free(w->conn);
    buf_deinit(&w->seen);
    return w->heap.live_blocks == 0 ? 0 : -1;
}

static void feed(struct world *w, const char *text)
{
    assert_int_equal(http1_conn_feed(w->conn, (const uint8_t *)text, strlen(text), 1), 0);
}

static void assert_text(struct bytes got, const char *expected)
{
    if (bytes_eq(got, bytes_str(expected))) return;
    fail_msg("expected \"%s\", got \"%.*s\"", expected, (int)got.len, (const char *)got.data);
}

static void a_streamed_body_has_no_size_limit_and_keeps_the_connection(void **state)
{
    struct world *w = *state;
    feed(w, POST "Content-Length: 10\r\n\r\n01234");
    feed(w, "56789");
    assert_int_equal(http1_respond(w->conn, &(struct http1_response){.status = 204}), 0);
    feed(w, POST "Transfer-Encoding: chunked\r\n\r\n2\r\nab\r\n3\r\ncde\r\n0\r\n\r\n");
    assert_text(buf_bytes(&w->seen), "0123456789<end>abcde<end>");
}

static void a_held_body_waits_until_it_is_resumed(void **state)
{
    struct world *w = *state;
    feed(w, POST "Content-Length: 4\r\n\r\nab");
    http1_hold(w->conn, true);
    feed(w, "cd");
    http1_conn_eof(w->conn);
    assert_false(http1_conn_want_read(w->conn));
    assert_text(buf_bytes(&w->seen), "ab");
    http1_hold(w->conn, false);
    (void)http1_conn_tick(w->conn, 2);
    assert_text(buf_bytes(&w->seen), "abcd<end>");
}

static void a_response_may_stream_while_the_body_arrives(void **state)
{
    struct world *w = *state;
    feed(w, POST "Transfer-Encoding: chunked\r\n\r\n1\r\na\r\n");
    assert_int_equal(http1_begin(w->conn, &(struct http1_response){.status = 200}), 0);
    feed(w, "1\r\nb\r\n");
    assert_text(buf_bytes(&w->seen), "ab");
    assert_int_equal(http1_end(w->conn), 0);
    assert_true(http1_conn_done(w->conn));
}

static void a_truncated_body_is_aborted(void **state)
{
    struct world *w = *state;
    feed(w, POST "Content-Length: 4\r\n\r\nab");
    http1_conn_eof(w->conn);
    assert_text(buf_bytes(&w->seen), "ab<abort>");
}

static void a_malformed_chunk_is_refused_and_aborted(void **state)
{
    struct world *w = *state;
    feed(w, POST "Transfer-Encoding: chunked\r\n\r\nzz\r\n");
    assert_text(buf_bytes(&w->seen), "<abort>");
    assert_memory_equal(http1_conn_out(w->conn).data, "HTTP/1.1 400", 12);
}

static void the_end_of_input_during_a_response_is_reported_once(void **state)
{
    struct world *w = *state;
    feed(w, "GET / HTTP/1.1\r\nHost: h\r\n\r\n");
    http1_conn_eof(w->conn);
    http1_conn_sent(w->conn, 0);
    assert_text(buf_bytes(&w->seen), "<request><eof>");
}

static void an_upgraded_connection_carries_raw_bytes(void **state)
{
    struct world *w = *state;
    feed(w, "GET / HTTP/1.1\r\nHost: h\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\nearly");
    assert_int_equal(http1_upgrade(w->conn, &(struct http1_response){.status = 101}), 0);
    assert_int_equal(http1_write(w->conn, bytes_str("out")), 0);
    assert_text(http1_conn_out(w->conn), "HTTP/1.1 101 Switching Protocols\r\n\r\nout");
    feed(w, " late");
    http1_conn_eof(w->conn);
    assert_text(buf_bytes(&w->seen), "<request>early late<end>");
}

/* Reads `text` in pieces of `step` bytes and then its end; returns the last result. */
static int read_responses(struct world *w, const char *text, size_t step)
{
    struct http1_reader *r = http1_reader_new(&w->heap.alloc);
    int rc = 0;
    buf_reset(&w->seen);
    for (size_t at = 0, len = strlen(text); at < len && rc >= 0; at += step) {
        struct bytes input = bytes_of(text + at, step < len - at ? step : len - at);
        struct bytes piece;
        while ((rc = http1_reader_next(r, &input, &piece)) > 0) {
            const struct http1_response_head *h = http1_reader_head(r);
            struct bytes x = http1_fields_get(h->fields, rc == HTTP1_READ_HEAD ? 1 : 0, "x-a");
            if (rc == HTTP1_READ_HEAD) (void)buf_printf(&w->seen, "<%d>", h->status);
            on_body(w, NULL, rc == HTTP1_READ_PIECE ? piece : x);
            if (rc == HTTP1_READ_END) note(w, h->keep_alive ? "<end>" : "<close>");
        }
    }
    if (http1_reader_eof(r)) note(w, "<eof>");
    http1_reader_free(r);
    return rc;
}

static void responses_are_read_alike_however_they_are_split(void **state)
{
    struct world *w = *state;
    const char *text = "HTTP/1.1 100 Continue\r\n\r\n"
                       "HTTP/1.1 204 No Content\r\nX-A: one\r\n\r\n"
                       "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\nabc"
                       "HTTP/1.1 404 No\r\nTransfer-Encoding: chunked\r\n\r\n"
                       "2\r\nde\r\n1\r\nf\r\n0\r\nTrailer: t\r\n\r\n"
                       "HTTP/1.0 200 OK\r\nA: b\r\n\r\nrest";
    for (size_t step = 1; step <= strlen(text); step++) {
        assert_int_equal(read_responses(w, text, step), 0);
        assert_text(buf_bytes(&w->seen), "<204>one<end><200>abc<end><404>def<end><200>rest<eof>");
    }
}

static void bad_and_truncated_responses_never_complete(void **state)
{
    struct world *w = *state;
    assert_int_equal(read_responses(w, "SSH-2.0\r\n", 99), E_PROTO);
    assert_int_equal(read_responses(w, "HTTP/1.1 200 OK\r\nContent-Length: 3\r\n\r\na", 99), 0);
    assert_text(buf_bytes(&w->seen), "<200>a");
}

static void a_request_head_cannot_be_forged(void **state)
{
    struct world *w = *state;
    const struct http1_field field = {bytes_str("A"), bytes_str("b\r\nC: d")};
    struct http1_request_head head = {"POST", "/p q", "h:1", &field, 1, 2};
    assert_int_equal(http1_put_request_head(&w->seen, &head), E_INVAL);
    head.target = "/p";
    assert_int_equal(http1_put_request_head(&w->seen, &head), 0);
    assert_text(buf_bytes(&w->seen),
                "POST /p HTTP/1.1\r\nHost: h:1\r\nA: b  C: d\r\nContent-Length: 2\r\n\r\n");
}

static void a_stream_keeps_its_large_buffer_until_it_is_idle(void **state)
{
    static const uint8_t EVENT[256 * 1024];
    struct world *w = *state;
    uint64_t due_ns = 2;
    feed(w, POST "Content-Length: 0\r\n\r\n");
    assert_int_equal(http1_begin(w->conn, &(struct http1_response){.status = 200}), 0);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(http1_write(w->conn, bytes_of(EVENT, sizeof EVENT)), 0);
        due_ns = http1_conn_tick(w->conn, due_ns - 1);
        http1_conn_sent(w->conn, http1_conn_out(w->conn).len);
        assert_int_equal(http1_conn_tick(w->conn, due_ns - 1), due_ns);
        assert_true(w->heap.live_bytes > sizeof EVENT);
    }
    assert_int_equal(http1_conn_tick(w->conn, due_ns), HTTP1_NEVER);
    assert_true(w->heap.live_bytes < sizeof EVENT);
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_streamed_body_has_no_size_limit_and_keeps_the_connection),
        CASE(a_held_body_waits_until_it_is_resumed),
        CASE(a_response_may_stream_while_the_body_arrives),
        CASE(a_stream_keeps_its_large_buffer_until_it_is_idle),
        CASE(a_truncated_body_is_aborted),
        CASE(a_malformed_chunk_is_refused_and_aborted),
        CASE(the_end_of_input_during_a_response_is_reported_once),
        CASE(an_upgraded_connection_carries_raw_bytes),
        CASE(responses_are_read_alike_however_they_are_split),
        CASE(bad_and_truncated_responses_never_complete),
        CASE(a_request_head_cannot_be_forged),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
