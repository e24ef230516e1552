/* What a client port serves, with a member behind it: the routes, headers and credentials of v2,
 * of the JSON gateway and of the plain endpoints, and the handler of each RPC.
 *
 * First byte: bit 0 enables authentication; bits 1 and 2 choose the entry below, for the rest.
 * Nothing may crash or leak. Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "gateway/gateway.h"
#include "server/bridge.h"
#include "v2_world.h"

enum entry {
    ENTRY_V2,      /* the bytes of an HTTP/1 connection */
    ENTRY_GATEWAY, /* the same */
    ENTRY_BRIDGE,  /* those of an HTTP/2 connection, after its preface */
    ENTRY_RPC      /* a method's number, a token after its length, and a request */
};

enum { ROUNDS = 16 };

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static int put_nothing(void *arg, struct buf *out)
{
    return 0;
}

/* The store has no file to copy or to hash, so a worker's job is not done. */
static void skip_job(void *arg, struct rpc_job *job)
{
    job->wait.rc = E_TIMEOUT;
    loop_post(job->wait.loop, &job->wait.task);
}

static void serve_http1(struct world *w, const struct http1_handler *handler, struct bytes input)
{
    const struct http1_opts opts = http1_opts_default();
    struct http1_conn *c = http1_conn_new(&w->heap.alloc, &opts, handler, 1);
    (void)http1_conn_feed(c, input.data, input.len, 1);
    for (int i = 0; i < ROUNDS; i++) {
        world_settle(w);
        const size_t len = http1_conn_out(c).len;
        if (len == 0) break;
#ifdef PLANT_OVERFLOW
        uint8_t room[512];
        memcpy(room, http1_conn_out(c).data, len);
        ASSERT(room[0] == http1_conn_out(c).data[0]);
#endif
        http1_conn_sent(c, len);
        (void)http1_conn_tick(c, 1);
    }
    http1_conn_eof(c);
    world_settle(w);
    http1_conn_free(c);
}

static void serve_http2(struct world *w, const struct http1_handler *handler, struct bytes input)
{
    static const char PREFACE[] = "PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\4\0\0\0\0\0";
    static uint8_t out[GRPC_PULL_BYTES];
    struct map_u64 owners;
    struct grpc_conn_opts opts = grpc_conn_opts_default();
    map_u64_init(&owners, &w->heap.alloc, 0);
    opts.pool = rpc_thread_pool(w->rpc);
    struct grpc_conn *c = grpc_conn_new(&opts, rpc_thread_grpc(w->rpc), 1);
    const struct bridge_opts plain = {.alloc = &w->heap.alloc,
                                      .http = http1_opts_default(),
                                      .handler = handler,
                                      .owners = &owners,
                                      .owner = w,
                                      .wake = rpc_fixture_nothing};
    struct bridge *bridge = bridge_new(c, &plain, 1);
    (void)grpc_conn_feed(c, (const uint8_t *)PREFACE, sizeof PREFACE - 1, 1);
    (void)grpc_conn_feed(c, input.data, input.len, 1);
    for (int i = 0; i < ROUNDS; i++) {
        world_settle(w);
        (void)bridge_pump(bridge, 1);
        if (grpc_conn_pull(c, out, sizeof out, 1) == 0) break;
    }
    grpc_conn_free(c);
    bridge_free(bridge);
    map_u64_deinit(&owners);
}

static void serve_rpc(struct world *w, struct bytes input)
{
    if (input.len < 2 || input.len - 2 < input.data[1]) return;
    const size_t head = 2 + (size_t)input.data[1];
    struct rpc_local_opts opts = {.method = input.data[0] % rpc_method_count(),
                                  .on_ready = rpc_fixture_nothing};
    if (head > 2) opts.metadata.token = bytes_of(input.data + 2, head - 2);
    struct rpc_local *call = NULL;
    struct rpc_piece piece;
    if (rpc_local_open(w->rpc, &opts, &call) < 0) return;
    rpc_local_send(call, bytes_of(input.data + head, input.len - head));
    for (int i = 0; i < ROUNDS; i++) {
        world_settle(w);
        if (rpc_local_read(call, &piece) <= 0) break;
    }
    rpc_local_close(call);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static struct world w;
    struct rpc_health_counts health = {0};
    struct gateway *gateway = NULL;
    if (size == 0) return 0;
    const struct bytes input = bytes_of(data + 1, size - 1);
    world_init(&w);
    w.f.member.health = &health;
    w.f.member.vars = w.f.member.metrics = put_nothing;
    w.f.member.work = skip_job;
    w.f.member.timeout_ms = 60000;
    const struct gateway_opts opts = {w.rpc, w.loop, &w.heap.alloc, NULL, 1 << 20};
    assert_int_equal(gateway_new(&opts, &gateway), 0);
    if ((data[0] & 1) != 0) {
        world_call(&w, "etcdserverpb.Auth", "UserAdd", bytes_str("\n\4root\22\2pw"));
        world_call(&w, "etcdserverpb.Auth", "UserGrantRole", bytes_str("\n\4root\22\4root"));
        world_call(&w, "etcdserverpb.Auth", "AuthEnable", BYTES_EMPTY);
    }
    switch ((enum entry)(data[0] >> 1 & 3)) {
    case ENTRY_V2: serve_http1(&w, v2_http(w.v2), input); break;
    case ENTRY_GATEWAY: serve_http1(&w, gateway_http(gateway), input); break;
    case ENTRY_BRIDGE: serve_http2(&w, gateway_http(gateway), input); break;
    case ENTRY_RPC: serve_rpc(&w, input); break;
    }
    world_settle(&w);
    gateway_free(gateway);
    world_deinit(&w);
    return 0;
}
