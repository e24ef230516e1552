/* A RangeStream of large rows gives the same messages whatever the worker does that reads ahead,
 * and holds no more than that worker's rows. */
#include "base/crc32c.h"
#include "base/endian.h"
#include "pb/wire.h"
#include "wire.h"

enum { ROWS = 700, VALUE_BYTES_MAX = 12000, FRAME_BYTES = 16384 };
enum { HELD_BYTES_MAX = (1024 + 256) * 1024 };

enum worker {
    NEVER,   /* has other work until the stream has ended */
    AT_ONCE, /* is done before the I/O thread goes on */
    LATE,    /* begins a round of the loop later */
    FAILING  /* cannot read the store */
};

struct world {
    struct test_heap heap, server_heap;
    struct fake_backend store;
    struct backend counted; /* the store, with get() below */
    struct rpc_member member;
    struct wire wire;
    enum worker worker;
    struct rpc_job *job; /* not yet run */
    bool on_worker;
    size_t jobs, reads[2]; /* by the I/O thread and by the worker */
    size_t messages, bytes;
    uint32_t crc; /* of the messages and their lengths */
    bool over;
    enum grpc_code code;
};

static struct world world;

static int get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    if (world.on_worker && world.worker == FAILING) return E_NOMEM;
    world.reads[world.on_worker]++;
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
        const size_t value_bytes = i < ROWS - 200 ? 3000 + i * 997 % 4000 : VALUE_BYTES_MAX;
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

static void run_job(struct world *w)
{
    struct rpc_job *job = w->job;
    if (job == NULL) return;
    w->job = NULL;
    w->on_worker = true;
    job->work(job);
    w->on_worker = false;
    loop_post(job->wait.loop, &job->wait.task);
}

static void work(void *arg, struct rpc_job *job)
{
    struct world *w = arg;
    assert_null(w->job);
    w->job = job;
    w->jobs++;
    if (w->worker == AT_ONCE || w->worker == FAILING) run_job(w);
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct world *w = arg;
    w->messages++;
    w->bytes += msg.len;
    w->crc = crc32c_update(crc32c_update(w->crc, &msg.len, sizeof msg.len), msg.data, msg.len);
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct world *w = arg;
    w->over = true;
    w->code = st->code;
}

static void begin(struct world *w, enum worker worker)
{
    static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};
    static const char ALL_SERIALIZABLE[] = "\x0a\x01\0\x12\x01\0\x38\x01";
    memset(w, 0, sizeof *w);
    w->worker = worker;
    test_heap_init(&w->heap);
    test_heap_init(&w->server_heap);
    fake_backend_init(&w->store);
    fill_store(w);
    w->counted = w->store.face;
    w->counted.get = get;
    rpc_fixture_open(&w->member, w, &w->heap.alloc, &w->counted);
    w->member.work = work;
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
    w->reads[0] = 0;
}

static void one_round(struct world *w)
{
    bool moved = false;
    assert_true(wire_client_speaks(&w->wire, &moved));
    assert_true(wire_server_speaks(&w->wire, &moved));
    if (w->worker == LATE) run_job(w);
    if (rpc_thread_pending(w->wire.thread) > (w->job != NULL)) loop_run_once(w->wire.loop);
}

static void end(struct world *w)
{
    wire_cut(&w->wire);
    run_job(w);
    wire_end(&w->wire);
    rpc_fixture_close(&w->member);
    assert_int_equal(w->store.open_reads, 0);
    fake_backend_deinit(&w->store);
    test_heap_check_empty(&w->heap);
    test_heap_check_empty(&w->server_heap);
}

static void list_all(struct world *w, enum worker worker)
{
    begin(w, worker);
    const size_t before = w->server_heap.live_bytes;
    for (int i = 0; i < WIRE_ROUNDS_MAX && !w->over; i++) {
        one_round(w);
        assert_in_range(w->server_heap.live_bytes, 0, before + HELD_BYTES_MAX);
    }
    assert_true(w->over);
    assert_int_equal(w->code, GRPC_OK);
    end(w);
}

static void the_messages_do_not_depend_on_the_worker(void **state)
{
    struct world *w = &world;
    list_all(w, NEVER);
    assert_int_equal(w->jobs, 1);
    assert_int_equal(w->reads[1], 0);
    assert_true(w->bytes > (size_t)ROWS * 3000);
    /* The fake store has no parts, so a row that spans two frames is looked up for each. The first
     * rows are also measured. */
    const size_t alone = w->reads[0];
    assert_in_range(alone, ROWS, ROWS + w->bytes / FRAME_BYTES + w->messages + 5);
    const uint32_t crc = w->crc;
    for (enum worker worker = AT_ONCE; worker <= FAILING; worker++) {
        list_all(w, worker);
        assert_int_equal(w->crc, crc);
        assert_true(w->jobs > 1);
        assert_int_equal(w->reads[1] > 0, worker != FAILING);
        if (worker == AT_ONCE) assert_true(w->reads[1] > ROWS / 2 && w->reads[0] < ROWS / 2);
        /* Twice: the row at which a job ends. */
        assert_in_range(w->reads[0] + w->reads[1], ROWS, alone + w->jobs);
    }
}

static void a_client_may_go_while_the_worker_has_its_rows(void **state)
{
    struct world *w = &world;
    begin(w, NEVER);
    for (int i = 0; i < WIRE_ROUNDS_MAX && w->job == NULL; i++)
        one_round(w);
    assert_non_null(w->job);
    assert_false(w->over);
    end(w);
    assert_int_equal(w->reads[1], 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_messages_do_not_depend_on_the_worker),
        cmocka_unit_test(a_client_may_go_while_the_worker_has_its_rows),
    };
    return cmocka_run_group_tests_name("rpc_ahead", tests, NULL, NULL);
}
