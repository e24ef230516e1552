/* Large responses: their order on one connection, and gzip. */
#include "rig.h"

#include "base/endian.h"
#include "grpc/grpc_int.h"

enum { LARGE = 200000 };

struct maker {
    struct grpc_call *call;
    int32_t stream_id;
    size_t made;
    int error; /* returned once half of LARGE is made */
    unsigned released;
};

static uint8_t byte_at(size_t i)
{
    return (uint8_t)('a' + (i * i * 2654435761U >> 20) % 8);
}

static int make(void *arg, uint8_t *out, size_t cap)
{
    struct maker *m = arg;
    if (m->error != 0 && m->made >= LARGE / 2) return m->error;
    for (size_t i = 0; i < cap; i++)
        out[i] = byte_at(m->made++);
    return (int)cap;
}

static void release(void *arg)
{
    ((struct maker *)arg)->released++;
}

static void respond(struct rig *r, struct maker *m, size_t len, const char *encoding)
{
    m->stream_id =
        wire_call(r, "/t.S/Later", "grpc-encoding", encoding, bytes_of("\0\0\0\0\0", 5), true);
    while (rig_wire_to_conn(r)) {}
    m->call = r->last;
    const struct grpc_source source = {len, make, release, m};
    assert_int_equal(grpc_call_send_source(m->call, &source), 0);
    grpc_call_finish(m->call, GRPC_OK, BYTES_EMPTY);
}

static void widen(struct rig *r, int32_t stream_id)
{
    assert_int_equal(nghttp2_submit_window_update(r->wire, 0, stream_id, 1 << 24), 0);
    while (rig_wire_to_conn(r)) {}
}

/* Begins responses on a new connection, which only the first `narrow` streams' windows limit. */
static struct rig *begin(struct maker *m, size_t count, size_t narrow, const char *encoding)
{
    struct rig *r = rig_new();
    widen(r, 0);
    for (size_t i = 0; i < count; i++) {
        respond(r, &m[i], LARGE, encoding);
        if (i >= narrow) widen(r, m[i].stream_id);
    }
    return r;
}

/* Pulls without passing on the client's window updates. */
static void drain(struct rig *r)
{
    while (grpc_conn_want_write(r->conn))
        (void)rig_conn_to_wire(r);
}

static void the_oldest_ends_before_the_next_begins(void **state)
{
    for (int gzip = 0; gzip < 2; gzip++) {
        struct maker m[8] = {0};
        struct rig *r = begin(m, 8, 0, gzip ? "gzip" : "identity");
        while (grpc_conn_want_write(r->conn)) {
            (void)rig_conn_to_wire(r);
            for (size_t i = 1; i < 8; i++)
                assert_true(m[i].made == 0 || m[i - 1].released == 1);
        }
        assert_int_equal(m[7].released, 1);
        rig_free(r);
    }
}

static void blocked_streams_are_skipped_and_keep_their_place(void **state)
{
    struct maker m[4] = {[1].error = E_AGAIN};
    struct rig *r = begin(m, 4, 1, "identity");
    while (m[2].made == 0)
        assert_true(rig_conn_to_wire(r));
    assert_int_equal(m[0].released + m[1].released, 0);
    widen(r, m[0].stream_id);
    m[1].error = 0;
    grpc_call_resume(m[1].call);
    while (m[2].released == 0)
        assert_true(rig_conn_to_wire(r));
    assert_int_equal(m[0].released + m[1].released, 2);
    drain(r);
    assert_int_equal(m[3].made, LARGE);
    rig_free(r);
}

static void smaller_responses_do_not_wait(void **state)
{
    struct maker m[3] = {0};
    struct rig *r = begin(m, 0, 0, NULL);
    respond(r, &m[0], (size_t)10 * LARGE, "gzip");
    respond(r, &m[1], LARGE, "identity");
    respond(r, &m[2], 100, "identity");
    assert_true(rig_conn_to_wire(r));
    assert_int_equal(m[2].released, 1);
    assert_true(m[1].made > 0);
    (void)rig_conn_to_wire(r);
    assert_in_range(m[0].made, 1, GRPC_PULL_BYTES);
    rig_free(r);
    assert_int_equal(m[0].released, 1);
}

static void cancelled_and_failed_calls_pass_the_turn_on(void **state)
{
    for (int gzip = 0; gzip < 2; gzip++) {
        struct maker m[4] = {[2].error = E_IO};
        struct rig *r = begin(m, 4, 0, gzip ? "gzip" : "identity");
        assert_true(rig_conn_to_wire(r));
        for (size_t i = 0; i < 2; i++)
            nghttp2_submit_rst_stream(r->wire, 0, m[i].stream_id, NGHTTP2_CANCEL);
        while (rig_wire_to_conn(r)) {}
        drain(r);
        assert_non_null(strstr(r->frames.text, "RST 5 2\n"));
        assert_int_equal(m[3].made, LARGE);
        assert_int_equal(grpc_conn_call_count(r->conn), 0);
        rig_free(r);
    }
}

static void a_waiting_call_is_stalled_only_if_its_lane_is(void **state)
{
    struct maker m[3] = {0};
    struct rig *r = begin(m, 3, 0, "identity");
    for (uint64_t now = 1; now <= 2; now++) {
        assert_true(rig_conn_to_wire(r));
        assert_int_equal(grpc_conn_reset_stalled(r->conn, now, 1), 0);
    }
    assert_int_equal(grpc_conn_reset_stalled(r->conn, 3, 1), 3);
    rig_free(r);
}

/* Returns the length of the message as it was sent. */
static size_t expect_message(struct rig *r, bool zipped)
{
    struct bytes body = bytes_of(r->body + 5, r->body_len - 5);
    struct buf plain;
    buf_init(&plain, &r->heap.alloc, SIZE_MAX / 2);
    assert_int_equal(r->body[0], zipped);
    assert_int_equal(endian_load_be32(r->body + 1), body.len);
    assert_int_equal(
        zipped ? grpc__gunzip(r->pool, body, LARGE, &plain) : buf_put_bytes(&plain, body), 0);
    assert_int_equal(plain.len, LARGE);
    for (size_t i = 0; i < LARGE; i++)
        assert_int_equal(plain.data[i], byte_at(i));
    buf_deinit(&plain);
    r->body_len = 0;
    return body.len;
}

static void expect_body(struct rig *r, bool zipped)
{
    assert_int_equal(expect_message(r, zipped) < LARGE / 2, zipped);
}

static void gzip_beyond_the_budget_continues_in_stored_blocks(void **state)
{
    struct rig *r = malloc(sizeof *r);
    rig_init_opts(r);
    r->opts.gzip_bytes_max = GRPC_DEFLATER_BYTES;
    rig_open(r);
    widen(r, 0);
    for (int i = 0; i < 2; i++) {
        struct maker m = {0};
        respond(r, &m, LARGE, "gzip");
        drain(r);
        assert_in_range(m.made, 1, LARGE - 1); /* the client has stalled */
        widen(r, m.stream_id);
        drain(r);
        assert_in_range(expect_message(r, true), UINT16_MAX, LARGE - 1);
    }
    rig_free(r);
}

static void gzip_is_skipped_while_the_budget_is_taken(void **state)
{
    struct maker m[3] = {[0].error = E_AGAIN};
    struct rig *r = malloc(sizeof *r);
    rig_init_opts(r);
    r->opts.gzip_bytes_max = LARGE + GRPC_DEFLATER_BYTES;
    rig_open(r);
    widen(r, 0);
    for (size_t i = 0; i < 2; i++) {
        respond(r, &m[i], LARGE, "gzip");
        widen(r, m[i].stream_id);
    }
    drain(r);
    expect_body(r, false);
    m[0].error = 0;
    grpc_call_resume(m[0].call);
    drain(r);
    expect_body(r, true);
    respond(r, &m[2], LARGE, "gzip");
    widen(r, m[2].stream_id);
    drain(r);
    expect_body(r, true);
    rig_free(r);
}

static void gzip_survives_every_failed_allocation(void **state)
{
    for (size_t n = 1, failures = 1; failures > 0; n++) {
        struct maker m = {0};
        struct rig *r = begin(&m, 1, 0, "gzip");
        r->heap.fail_at = r->heap.allocation_count + n;
        drain(r);
        failures = r->heap.failure_count;
        r->heap.fail_at = 0;
        if (strstr(r->frames.text, "grpc-status: 0") != NULL) expect_body(r, r->body[0]);
        rig_free(r);
        assert_int_equal(m.released, 1);
    }
}

static struct grpc_call *gzip_stream(struct rig *r)
{
    const int32_t id =
        wire_call(r, "/t.S/Sink", "grpc-encoding", "gzip", bytes_of("\0\0\0\0\0", 5), false);
    while (rig_wire_to_conn(r)) {}
    widen(r, id);
    return r->last;
}

static void test_a_large_message_of_a_stream_is_compressed_in_steps(void **state)
{
    static uint8_t msg[LARGE];
    struct rig *r = begin(NULL, 0, 0, NULL);
    (void)make(&(struct maker){0}, msg, sizeof msg);
    (void)gzip_stream(r);
    const struct grpc_part parts[] = {{bytes_of(msg, 10), NULL},
                                      {bytes_of(msg + 10, LARGE - 10), NULL}};
    assert_int_equal(grpc_call_send_parts(r->last, parts, 2), 0);
    (void)rig_conn_to_wire(r);
    (void)rig_conn_to_wire(r);
    assert_true(grpc_conn_busy(r->conn));
    drain(r);
    expect_body(r, true);
    for (size_t n = 1, failures = 1; failures > 0; n++) {
        const size_t before = r->heap.failure_count;
        r->heap.fail_at = r->heap.allocation_count + n;
        const int rc = grpc_call_send_parts(r->last, parts, 2);
        failures = r->heap.failure_count - before;
        r->heap.fail_at = 0;
        assert_int_equal(rc, failures > 0 ? E_NOMEM : 0);
    }
    rig_free(r); /* with the last message unsent */
}

static void test_messages_of_many_streams_take_turns_to_be_compressed(void **state)
{
    enum { STREAMS = 16 };
    static uint8_t msg[LARGE];
    struct grpc_call *calls[STREAMS];
    struct rig *r = malloc(sizeof *r);
    rig_init_opts(r);
    r->opts.gzip_bytes_max = (size_t)8 * GRPC_DEFLATER_BYTES;
    rig_open(r);
    widen(r, 0);
    for (size_t i = 0; i < STREAMS; i++)
        calls[i] = gzip_stream(r);
    for (size_t i = 0; i < STREAMS; i++)
        assert_int_equal(grpc_call_send(calls[i], bytes_of(msg, sizeof msg)), 0);
    drain(r);
    assert_in_range(r->body_len, STREAMS * 100, LARGE / 4);
    for (size_t i = 0; i < STREAMS; i++)
        assert_true(grpc_call_writable(calls[i]));
    rig_free(r);
}

static void test_a_stream_does_not_wait_for_a_compression_that_stands_still(void **state)
{
    static uint8_t msg[LARGE];
    struct maker m = {.error = E_AGAIN};
    struct rig *r = malloc(sizeof *r);
    (void)make(&(struct maker){0}, msg, sizeof msg);
    rig_init_opts(r);
    r->opts.gzip_bytes_max = LARGE + GRPC_DEFLATER_BYTES;
    rig_open(r);
    widen(r, 0);
    respond(r, &m, LARGE, "gzip");
    drain(r);
    struct grpc_call *call = gzip_stream(r);
    assert_int_equal(grpc_call_send(call, bytes_of(msg, sizeof msg)), 0);
    drain(r);
    expect_body(r, false);
    rig_free(r);
}

static void test_a_stream_that_waits_for_a_deflater_is_not_stalled(void **state)
{
    static uint8_t msg[LARGE];
    struct rig *r = begin(NULL, 0, 0, NULL);
    const size_t budget = r->opts.gzip_bytes_max;
    (void)make(&(struct maker){0}, msg, sizeof msg);
    assert_true(grpc__pool_reserve(r->pool, budget, budget));
    assert_int_equal(grpc_call_send(gzip_stream(r), bytes_of(msg, sizeof msg)), 0);
    for (uint64_t now = 1; now <= 8; now++) {
        (void)rig_conn_to_wire(r);
        assert_int_equal(grpc_conn_reset_stalled(r->conn, now, 1), 0);
    }
    assert_int_equal(r->body_len, 0);
    grpc__pool_unreserve(r->pool, budget);
    drain(r);
    expect_body(r, true);
    rig_free(r);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        RIG_TEST(the_oldest_ends_before_the_next_begins),
        RIG_TEST(blocked_streams_are_skipped_and_keep_their_place),
        RIG_TEST(smaller_responses_do_not_wait),
        RIG_TEST(cancelled_and_failed_calls_pass_the_turn_on),
        RIG_TEST(a_waiting_call_is_stalled_only_if_its_lane_is),
        RIG_TEST(gzip_beyond_the_budget_continues_in_stored_blocks),
        RIG_TEST(gzip_is_skipped_while_the_budget_is_taken),
        RIG_TEST(gzip_survives_every_failed_allocation),
        RIG_TEST(test_a_large_message_of_a_stream_is_compressed_in_steps),
        RIG_TEST(test_messages_of_many_streams_take_turns_to_be_compressed),
        RIG_TEST(test_a_stream_does_not_wait_for_a_compression_that_stands_still),
        RIG_TEST(test_a_stream_that_waits_for_a_deflater_is_not_stalled),
    };
    return cmocka_run_group_tests_name("grpc large", tests, NULL, NULL);
}
