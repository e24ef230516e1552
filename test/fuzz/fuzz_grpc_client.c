/* Bytes of a server into the client's side of a connection with one call of each kind.
 *
 * The first byte is a set of the flags below. Every call must end exactly once, and nothing may
 * leak. Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "grpc/grpc_client.h"
#include "test_heap.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

enum { GREETED = 1, BYTEWISE = 2, TIME_PASSES = 4, IN_PIECES = 8, HOLDS = 16, CANCELS = 32 };
enum { CALLS = 4, STEP_NS = 100000000, MESSAGE_BYTES_MAX = 1 << 20 };

struct caller {
    struct grpc_client_call *call; /* NULL once it has ended */
    unsigned how;
    uint64_t piece_at; /* where the next piece must begin */
};

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    const struct caller *c = arg;
    ASSERT(c->call == call && msg.len <= MESSAGE_BYTES_MAX);
#ifdef PLANT_OVERFLOW
    uint8_t room[8]; /* the bug: a message is taken to be short */
    if (msg.len > 0) memcpy(room, msg.data, msg.len);
    ASSERT(msg.len == 0 || room[0] == msg.data[0]);
#endif
    if ((c->how & HOLDS) != 0) grpc_client_hold(call);
    if ((c->how & CANCELS) != 0) grpc_client_cancel(call);
}

static void on_piece(void *arg, struct grpc_client_call *call, uint64_t len, uint64_t at,
                     struct bytes piece)
{
    struct caller *c = arg;
    ASSERT(c->call == call && at == c->piece_at && at + piece.len <= len);
    c->piece_at = at + piece.len == len ? 0 : at + piece.len;
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *status)
{
    struct caller *c = arg;
    ASSERT(c->call == call);
    c->call = NULL;
}

static void start(struct grpc_client_conn *conn, struct caller *c, enum grpc_kind kind)
{
    static const struct grpc_client_events WHOLE = {.on_message = on_message, .on_end = on_end};
    static const struct grpc_client_events PIECES = {
        .on_message = on_message, .on_piece = on_piece, .on_end = on_end};
    const struct grpc_client_call_opts opts = {
        .path = "/etcdserverpb.KV/Range",
        .deadline_ns = kind == GRPC_UNARY ? UINT64_C(50) * STEP_NS : GRPC_NEVER,
        .kind = kind,
        .events = (c->how & IN_PIECES) != 0 ? &PIECES : &WHOLE,
        .arg = c};
    int rc = grpc_client_start(conn, &opts, 1, &c->call);
    if (rc == 0) rc = grpc_client_send(c->call, bytes_str("request"));
    ASSERT(rc == 0);
    if (kind == GRPC_UNARY || kind == GRPC_SERVER_STREAM) grpc_client_half_close(c->call);
}

static void run_round(struct grpc_client_conn *conn, struct caller *callers, uint64_t now_ns)
{
    static uint8_t out[GRPC_PULL_BYTES];
    for (size_t i = 0; i < CALLS; i++) {
        if (callers[i].call != NULL) grpc_client_release(callers[i].call);
    }
    (void)grpc_client_conn_tick(conn, now_ns);
    while (grpc_client_conn_pull(conn, out, sizeof out, now_ns) > 0) {}
}

static void converse(struct grpc_client_conn *conn, struct caller *callers, struct bytes in)
{
    static const uint8_t SETTINGS[9] = {[3] = 4};
    const unsigned how = callers[0].how;
    const size_t step = (how & BYTEWISE) != 0 ? 1 : in.len;
    uint64_t now_ns = 1;
    if ((how & GREETED) != 0) (void)grpc_client_conn_feed(conn, SETTINGS, sizeof SETTINGS, now_ns);
    run_round(conn, callers, now_ns);
    for (size_t at = 0; at < in.len; at += step) {
        if (grpc_client_conn_feed(conn, in.data + at, step, now_ns) < 0) break;
        if ((how & TIME_PASSES) != 0) now_ns += STEP_NS;
        run_round(conn, callers, now_ns);
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    if (size == 0) return 0;
    struct test_heap heap;
    struct caller callers[CALLS];
    test_heap_init(&heap);
    struct grpc_client_opts opts = grpc_client_opts_default();
    opts.pool = grpc_pool_new(&heap.alloc, 0);
    opts.authority = "server";
    opts.recv_bytes_max = MESSAGE_BYTES_MAX;
    struct grpc_client_conn *conn = grpc_client_conn_new(&opts, 1);
    for (size_t i = 0; i < CALLS; i++) {
        callers[i] = (struct caller){.how = data[0]};
        start(conn, &callers[i], (enum grpc_kind)i);
    }
    converse(conn, callers, bytes_of(data + 1, size - 1));
    grpc_client_conn_free(conn);
    for (size_t i = 0; i < CALLS; i++)
        ASSERT(callers[i].call == NULL);
    grpc_pool_free(opts.pool);
    ASSERT(heap.live_blocks == 0);
    return 0;
}
