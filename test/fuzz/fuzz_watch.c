/* The Watch service of one connection: any bytes as requests of a stream, while the store changes, against what a client may rely on.
 *
 * A whole connection, without a socket: a client that sends, a thread of the server with its hub and shard, a store. The input is a
 * list of operations, a byte each, with what they need behind it: a message of any bytes, a message made of a few
 * bytes (so that the fuzzer need not invent protobuf), a put, a deletion, a compaction, a run of the loop, a client that does
 * not read, a stream that ends. A watcher's answers begin with "created", its events come in the order of their
 * revisions, none is of the future, and nothing follows its end.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "mvcc_kit.h"

#include "base/assert.h"
#include "etcdserverpb.pb-c.h"
#include "grpc/grpc_client.h"
#include "pb/wire.h"
#include "rpc/rpc.h"
#include "rpc/rpc_hub.h"
#include "rpc_fixture.h"
#include "test_heap.h"

enum {
    BUFFER_BYTES = 64 * 1024,
    RAW_MAX = 80,
    SEEN_MAX = 64,
    EVENTS_MAX = 3000,
    VALUE_BYTES = 3000
};

/* What a client knows of a watcher. */
struct seen {
    int64_t id;
    int64_t rev; /* of its last event */
};

struct world {
    struct test_heap heap;
    struct kit k;
    struct rpc_member member;
    struct loop *loop;
    struct rpc_thread *thread;
    struct grpc_conn *conn;
    struct grpc_pool *client_pool;
    struct grpc_client_conn *client;
    struct grpc_client_call *call;
    struct seen seen[SEEN_MAX];
    size_t seen_count;
    size_t events;
    bool deaf; /* the client does not read */
};

struct input {
    const uint8_t *at, *end;
};

static uint8_t take(struct input *in)
{
    return in->at < in->end ? *in->at++ : 0;
}

#ifdef PLANT_OVERFLOW
/* The bug: the key of an event is taken to be short. */
static void planted(struct bytes key)
{
    uint8_t room[2];
    if (key.len > 0) memcpy(room, key.data, key.len);
    ASSERT(key.len == 0 || room[0] == key.data[0]);
}
#else
static void planted(struct bytes key)
{
    (void)key;
}
#endif

/* --- the member ------------------------------------------------------------------------------------ */

static void submit(void *arg, struct rpc_wait *chain)
{
    (void)arg;
    ASSERT(chain == NULL); /* a watch asks the member nothing */
}

static void on_output(void *arg, struct grpc_conn *conn)
{
    (void)arg;
    (void)conn;
}

/* --- the client ------------------------------------------------------------------------------------ */

static struct seen *find(struct world *w, int64_t id)
{
    for (size_t i = 0; i < w->seen_count; i++) {
        if (w->seen[i].id == id) return &w->seen[i];
    }
    return NULL;
}

static void see_events(struct world *w, const Etcdserverpb__WatchResponse *r, struct seen *s)
{
    int64_t newest = mvcc_revision(w->k.m);
    ASSERT(s != NULL);
    for (size_t i = 0; i < r->n_events; i++) {
        const Mvccpb__Event *e = r->events[i];
        ASSERT(e->kv != NULL);
        planted(bytes_of(e->kv->key.data, e->kv->key.len));
        ASSERT(e->kv->mod_revision >= s->rev);
        ASSERT(e->kv->mod_revision <= newest);
        ASSERT(r->header->revision >= e->kv->mod_revision);
        s->rev = e->kv->mod_revision;
    }
    if (!r->fragment) s->rev++; /* a revision is never in two responses */
}

static void see(struct world *w, const Etcdserverpb__WatchResponse *r)
{
    struct seen *s = find(w, r->watch_id);
    ASSERT(r->header != NULL);
    if (r->created && !r->canceled) {
        ASSERT(s == NULL);
        if (w->seen_count < SEEN_MAX) w->seen[w->seen_count++] = (struct seen){r->watch_id, 0};
    } else if (r->canceled && r->compact_revision == 0) {
        if (s != NULL) *s = w->seen[--w->seen_count];
    } else if (r->n_events > 0 && w->seen_count < SEEN_MAX) {
        see_events(w, r, s);
    }
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct world *w = arg;
    (void)call;
    Etcdserverpb__WatchResponse *r = etcdserverpb__watch_response__unpack(NULL, msg.len, msg.data);
    ASSERT(r != NULL);
    see(w, r);
    etcdserverpb__watch_response__free_unpacked(r, NULL);
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct world *w = arg;
    (void)call;
    (void)st;
    w->call = NULL;
}

static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};

static void open_stream(struct world *w)
{
    const struct grpc_client_call_opts o = {.path = "/etcdserverpb.Watch/Watch",
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = GRPC_BIDI,
                                            .events = &EVENTS,
                                            .arg = w};
    w->seen_count = 0;
    if (grpc_client_start(w->client, &o, 1, &w->call) < 0) w->call = NULL;
}

/* Moves bytes both ways until neither side has any. */
static void exchange(struct world *w)
{
    static uint8_t buffer[BUFFER_BYTES];
    size_t n;
    for (bool moved = true; moved;) {
        moved = false;
        while ((n = grpc_client_conn_pull(w->client, buffer, sizeof buffer, 1)) > 0) {
            moved = true;
            if (grpc_conn_feed(w->conn, buffer, n, 1) < 0) return;
            rpc_thread_submit(w->thread);
        }
        while (!w->deaf && (n = grpc_conn_pull(w->conn, buffer, sizeof buffer, 1)) > 0) {
            moved = true;
            if (grpc_client_conn_feed(w->client, buffer, n, 1) < 0) return;
        }
        loop_run_once(w->loop);
    }
}

static void begin(struct world *w)
{
    struct errmsg em = {""};
    *w = (struct world){.deaf = false};
    test_heap_init(&w->heap);
    kit_init(&w->k);
    int rc = loop_new(&w->heap.alloc, &w->loop, &em);
    ASSERT(rc == 0);
    w->member = rpc_fixture_member(w, w->k.m);
    w->member.submit = submit;
    rc = rpc_hub_new(w->k.m, &w->heap.alloc, &w->member.hub);
    ASSERT(rc == 0);
    rc = rpc_thread_new(&w->member, w->loop, &w->heap.alloc, on_output, NULL, &w->thread);
    ASSERT(rc == 0);
    struct grpc_conn_opts so = grpc_conn_opts_default();
    so.pool = rpc_thread_pool(w->thread);
    w->conn = grpc_conn_new(&so, rpc_thread_grpc(w->thread), 1);
    struct grpc_client_opts co = grpc_client_opts_default();
    w->client_pool = grpc_pool_new(&w->heap.alloc, 1 << 20);
    co.pool = w->client_pool;
    co.authority = "test";
    co.user_agent = "test";
    co.scheme = "http";
    co.call_queue_bytes = 1 << 20;
    w->client = grpc_client_conn_new(&co, 1);
    ASSERT(w->conn != NULL);
    ASSERT(w->client != NULL);
    exchange(w);
    open_stream(w);
}

static void end(struct world *w)
{
    grpc_client_conn_free(w->client);
    grpc_conn_free(w->conn);
    ASSERT(rpc_thread_pending(w->thread) == 0);
    rpc_thread_free(w->thread);
    grpc_pool_free(w->client_pool);
    rpc_hub_free(w->member.hub);
    loop_free(w->loop);
    ASSERT(w->heap.live_blocks == 0);
    kit_deinit(&w->k);
}

/* --- operations ------------------------------------------------------------------------------------- */

static void send_message(struct world *w, struct bytes msg)
{
    if (w->call == NULL) open_stream(w);
    if (w->call != NULL) (void)grpc_client_send(w->call, msg);
}

static void send_raw(struct world *w, struct input *in)
{
    size_t n = take(in) % RAW_MAX;
    size_t left = (size_t)(in->end - in->at);
    if (n > left) n = left;
    send_message(w, bytes_of(in->at, n));
    in->at += n;
}

static void send_packed(struct world *w, const Etcdserverpb__WatchRequest *q)
{
    uint8_t packed[256];
    ASSERT(etcdserverpb__watch_request__get_packed_size(q) <= sizeof packed);
    send_message(w, bytes_of(packed, etcdserverpb__watch_request__pack(q, packed)));
}

/* Five bytes: flags, key, end, start, id. */
static void send_create(struct world *w, struct input *in)
{
    Etcdserverpb__WatchRequest q = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest c = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest__FilterType filters[2];
    uint8_t flags = take(in);
    uint8_t key[2] = {'k', (uint8_t)('a' + take(in) % 8)};
    uint8_t last[2] = {'k', (uint8_t)('a' + take(in) % 10)};
    uint8_t start = take(in);
    int64_t now = mvcc_revision(w->k.m);
    c.key = (ProtobufCBinaryData){sizeof key, key};
    if ((flags & 1) != 0) c.range_end = (ProtobufCBinaryData){sizeof last, last};
    c.prev_kv = (flags & 2) != 0;
    c.fragment = (flags & 4) != 0;
    c.progress_notify = (flags & 8) != 0;
    c.filters = filters;
    if ((flags & 16) != 0)
        filters[c.n_filters++] = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    if ((flags & 32) != 0)
        filters[c.n_filters++] = ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NODELETE;
    if ((flags & 64) != 0) c.start_revision = now + 2 - start;
    if ((flags & 128) != 0) c.watch_id = take(in) % 8;
    q.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    q.create_request = &c;
    send_packed(w, &q);
}

static void send_cancel(struct world *w, struct input *in)
{
    Etcdserverpb__WatchRequest q = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCancelRequest c = ETCDSERVERPB__WATCH_CANCEL_REQUEST__INIT;
    c.watch_id = (int8_t)take(in);
    q.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CANCEL_REQUEST;
    q.cancel_request = &c;
    send_packed(w, &q);
}

static void send_progress(struct world *w)
{
    Etcdserverpb__WatchRequest q = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest p = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    q.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    q.progress_request = &p;
    send_packed(w, &q);
}

/* Some puts in one entry or in several; some values are large, so that responses fall into fragments. */
static void write(struct world *w, struct input *in)
{
    static char large[VALUE_BYTES + 1];
    uint8_t how = take(in);
    memset(large, 'v', VALUE_BYTES);
    for (size_t n = 1 + how % 32; n > 0 && w->events < EVENTS_MAX; n--, w->events++) {
        char key[4] = {'k', (char)('a' + (how + n) % 8), '\0', '\0'};
        if ((how & 64) != 0) key[2] = '2';
        mvcc_entry_begin(w->k.m);
        (void)kit_write(&w->k, key, (how & 32) != 0 ? large : "v");
        kit_seal(&w->k);
    }
    rpc_hub_publish(w->member.hub, &(struct loop_batch){0});
}

static void erase(struct world *w, struct input *in)
{
    char from[3] = {'k', (char)('a' + take(in) % 8), '\0'};
    char to[3] = {'k', (char)('a' + take(in) % 12), '\0'};
    mvcc_entry_begin(w->k.m);
    (void)kit_erase(&w->k, bytes_str(from), bytes_str(to));
    kit_seal(&w->k);
    rpc_hub_publish(w->member.hub, &(struct loop_batch){0});
}

static void compact(struct world *w, struct input *in)
{
    int64_t rev = mvcc_revision(w->k.m) - take(in);
    if (rev > 1) (void)kit_compact(&w->k, rev);
    kit_commit(&w->k);
    (void)kit_work(&w->k);
}

static void operate(struct world *w, struct input *in)
{
    switch (take(in) % 14) {
    case 0:
    case 1: send_raw(w, in); break;
    case 2:
    case 3:
    case 4: send_create(w, in); break;
    case 5: send_cancel(w, in); break;
    case 6: send_progress(w); break;
    case 7:
    case 8: write(w, in); break;
    case 9: erase(w, in); break;
    case 10: compact(w, in); break;
    case 11: w->deaf = !w->deaf; break;
    case 12:
        if (w->call != NULL && take(in) % 2 == 0)
            grpc_client_half_close(w->call);
        else if (w->call != NULL)
            grpc_client_cancel(w->call);
        break;
    default: exchange(w); break;
    }
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);
int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct world w;
    struct input in = {data, data + size};
    begin(&w);
    while (in.at < in.end)
        operate(&w, &in);
    w.deaf = false;
    exchange(&w);
    end(&w);
    return 0;
}
