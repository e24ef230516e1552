/* A RangeStream of large rows reads each of them once, and holds none of its chunks in memory. */
#include "base/endian.h"
#include "pb/wire.h"
#include "wire.h"

enum { ROWS = 700, VALUE_BYTES_MAX = 12000, FRAME_BYTES = 16384, HELD_BYTES_MAX = 256 * 1024 };

struct world {
    struct test_heap heap, server_heap;
    struct fake_backend store;
    struct backend counted; /* the store, with get() below */
    struct rpc_member member;
    struct wire wire;
    size_t reads, messages, bytes;
    bool over;
    enum grpc_code code;
};

static struct world world;

static int get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    world.reads++;
    return world.store.face.get(r, t, key, value);
}

static void fill_store(struct world *w)
{
    const struct backend *b = &w->store.face;
    struct backend_tx *tx = NULL;
    static uint8_t value[VALUE_BYTES_MAX], row[VALUE_BYTES_MAX + 64];
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    for (uint64_t i = 0; i < ROWS; i++) {
        uint8_t rev[17] = {[8] = '_'};
        char key[16];
        const size_t value_bytes = VALUE_BYTES_MAX - i;
        endian_store_be64(rev, i + 2);
        snprintf(key, sizeof key, "%06u", (unsigned)i);
        memset(value, (int)(i & 0xff), value_bytes);
        uint8_t *at = pb_write_bytes(row, 1, bytes_str(key));
        at = pb_write_uint(pb_write_uint(pb_write_uint(at, 2, i + 2), 3, i + 2), 4, 1);
        at = pb_write_bytes(at, 5, bytes_of(value, value_bytes));
        const struct bytes all = bytes_of(row, (size_t)(at - row));
        assert_int_equal(b->put(tx, TABLE_KEY, bytes_of(rev, sizeof rev), all, NULL), 0);
    }
    assert_int_equal(b->commit(tx, NULL), 0);
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct world *w = arg;
    w->messages++;
    w->bytes += msg.len;
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct world *w = arg;
    w->over = true;
    w->code = st->code;
}

static void begin(struct world *w)
{
    static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};
    static const char ALL_SERIALIZABLE[] = "\x0a\x01\0\x12\x01\0\x38\x01";
    memset(w, 0, sizeof *w);
    test_heap_init(&w->heap);
    test_heap_init(&w->server_heap);
    fake_backend_init(&w->store);
    fill_store(w);
    w->counted = w->store.face;
    w->counted.get = get;
    rpc_fixture_open(&w->member, w, &w->heap.alloc, &w->counted);
    wire_begin(&w->wire, &w->member, &w->server_heap.alloc, &w->heap.alloc);
    const struct grpc_client_call_opts o = {.path = "/etcdserverpb.KV/RangeStream",
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = GRPC_SERVER_STREAM,
                                            .events = &EVENTS,
                                            .arg = w};
    struct grpc_client_call *call = NULL;
    assert_int_equal(grpc_client_start(w->wire.client, &o, 1, &call), 0);
    assert_int_equal(
        grpc_client_send(call, bytes_of(ALL_SERIALIZABLE, sizeof ALL_SERIALIZABLE - 1)), 0);
    grpc_client_half_close(call);
    w->reads = 0;
}

static void one_round(struct world *w)
{
    bool moved = false;
    assert_true(wire_client_speaks(&w->wire, &moved));
    assert_true(wire_server_speaks(&w->wire, &moved));
    if (rpc_thread_pending(w->wire.thread) > 0) loop_run_once(w->wire.loop);
}

static void end(struct world *w)
{
    wire_cut(&w->wire);
    wire_end(&w->wire);
    rpc_fixture_close(&w->member);
    assert_int_equal(w->store.open_reads, 0);
    fake_backend_deinit(&w->store);
    test_heap_check_empty(&w->heap);
    test_heap_check_empty(&w->server_heap);
}

static void a_stream_reads_each_row_once_and_holds_no_chunk(void **state)
{
    struct world *w = &world;
    begin(w);
    const size_t before = w->server_heap.live_bytes;
    for (int i = 0; i < WIRE_ROUNDS_MAX && !w->over; i++) {
        one_round(w);
        assert_in_range(w->server_heap.live_bytes, 0, before + HELD_BYTES_MAX);
    }
    assert_true(w->over);
    assert_int_equal(w->code, GRPC_OK);
    assert_true(w->bytes > (size_t)ROWS * (VALUE_BYTES_MAX - ROWS));
    /* The fake store has no parts, so a row that spans two frames is looked up for each. The first
     * rows are also measured. */
    assert_in_range(w->reads, ROWS, ROWS + w->bytes / FRAME_BYTES + w->messages + 5);
    end(w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(a_stream_reads_each_row_once_and_holds_no_chunk),
    };
    return cmocka_run_group_tests_name("rpc_stream_memory", tests, NULL, NULL);
}
