/* Maintenance.Snapshot as a client sees it: over one connection, from a store that the test fills, with workers that the test is. */
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "etcdserverpb.pb-c.h"
#include "os/clock.h"
#include "os/sha256.h"
#include "rpc/send/reader.h"
#include "rpc/transport/local.h"
#include "simdisk.h"
#include "wire.h"

enum { FILE_BYTES_MAX = 16 << 20, ROWS = 80000, WINDOW_S = 30 };

/* What a client was told. */
struct told {
    struct grpc_client_call *call;
    uint8_t *file; /* all blobs */
    size_t bytes;
    size_t messages;
    uint64_t remaining; /* of the last message */
    bool orderly;       /* each message says rightly what is left */
    bool over;
    enum grpc_code code;
};

struct world {
    struct test_heap heap;
    struct fake_backend store;
    struct rpc_member member;
    struct rpc_job_times times;
    struct rpc_readers readers;
    struct clock clock;
    uint64_t now_ns;
    unsigned clock_reads;
    struct wire wire;
    struct rpc_wait *commit; /* asked for and not yet answered */
    int commit_rc;
    size_t jobs;
    struct told told;
};

/* --- the member ---------------------------------------------------------------------------------------- */

static void answer(struct rpc_wait *wait, int rc)
{
    wait->rc = rc;
    loop_post(wait->loop, &wait->task);
}

static void submit(void *arg, struct rpc_wait *chain)
{
    struct world *w = arg;
    assert_null(chain->next);
    assert_int_equal(chain->ask, RPC_ASK_COMMIT);
    assert_int_equal(w->jobs, 0);
    assert_int_equal(w->store.open_reads, 0); /* nothing is read before all is committed */
    answer(chain, w->commit_rc);
}

static void work(void *arg, struct rpc_job *job)
{
    struct world *w = arg;
    w->jobs++;
    job->work(job);
    loop_post(job->wait.loop, &job->wait.task);
}

static struct rpc_store_space measure(void *arg)
{
    return (struct rpc_store_space){.disk_room_bytes = INT32_MAX};
}

static uint64_t stepped_ns(void *arg)
{
    struct world *w = arg;
    w->clock_reads++;
    return w->now_ns;
}

/* Sets the clock ahead, and runs the loop until the stream has been checked. */
static void pass_s(struct world *w, uint64_t seconds)
{
    w->now_ns += seconds * 1000000000;
    for (const unsigned before = w->clock_reads; w->clock_reads == before;)
        loop_run_once(w->wire.loop);
}

/* --- the wire -------------------------------------------------------------------------------------------- */

static void exchange(struct world *w)
{
    assert_true(wire_exchange(&w->wire, true));
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct told *t = arg;
    (void)call;
    Etcdserverpb__SnapshotResponse *r =
        etcdserverpb__snapshot_response__unpack(NULL, msg.len, msg.data);
    assert_non_null(r);
    assert_string_equal(r->version, "3.7.0");
    assert_true(r->blob.len <= 32 * 1024);
    assert_true(t->bytes + r->blob.len <= FILE_BYTES_MAX);
    memcpy(t->file + t->bytes, r->blob.data, r->blob.len);
    if (t->messages > 0 && r->blob.len != SHA256_BYTES)
        t->orderly &= t->remaining - r->remaining_bytes == r->blob.len;
    t->bytes += r->blob.len;
    t->remaining = r->remaining_bytes;
    t->messages++;
    etcdserverpb__snapshot_response__free_unpacked(r, NULL);
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct told *t = arg;
    (void)call;
    t->call = NULL;
    t->over = true;
    t->code = st->code;
}

static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};

static void start(struct world *w)
{
    const struct grpc_client_call_opts o = {.path = "/etcdserverpb.Maintenance/Snapshot",
                                            .deadline_ns = GRPC_NEVER,
                                            .kind = GRPC_SERVER_STREAM,
                                            .events = &EVENTS,
                                            .arg = &w->told};
    w->told.orderly = true;
    assert_int_equal(grpc_client_start(w->wire.client, &o, 1, &w->told.call), 0);
    assert_int_equal(grpc_client_send(w->told.call, BYTES_EMPTY), 0);
    grpc_client_half_close(w->told.call);
}

/* --- the store --------------------------------------------------------------------------------------------- */

static void fill_store(struct world *w)
{
    const struct backend *b = &w->store.face;
    struct backend_tx *tx = NULL;
    static const uint8_t value[100];
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    for (uint64_t i = 0; i < ROWS; i++) {
        uint8_t key[17] = {[8] = '_'};
        endian_store_be64(key, i + 2);
        struct bytes v = bytes_of(value, sizeof value);
        assert_int_equal(b->put(tx, TABLE_KEY, bytes_of(key, sizeof key), v, NULL), 0);
    }
    assert_int_equal(b->put(tx, TABLE_META, bytes_str("storageVersion"), bytes_str("3.7.0"), NULL),
                     0);
    assert_int_equal(b->commit(tx, NULL), 0);
}

static void begin(struct world *w)
{
    memset(w, 0, sizeof *w);
    test_heap_init(&w->heap);
    w->told.file = malloc(FILE_BYTES_MAX);
    assert_non_null(w->told.file);
    fake_backend_init(&w->store);
    rpc_fixture_open(&w->member, w, &w->heap.alloc, &w->store.face);
    fill_store(w);
    w->clock = os_clock;
    w->clock.mono_ns = stepped_ns;
    w->clock.arg = w;
    w->now_ns = 1;
    w->readers.measure = measure;
    rpc_readers_set_budgets(&w->readers, 0);
    w->member.clock = &w->clock;
    w->member.readers = &w->readers;
    w->member.times = &w->times;
    w->member.submit = submit;
    w->member.work = work;
    wire_begin(&w->wire, &w->member, &w->heap.alloc, &w->heap.alloc);
}

static void end(struct world *w)
{
    wire_cut(&w->wire);
    wire_end(&w->wire);
    rpc_fixture_close(&w->member);
    assert_int_equal(w->store.open_reads, 0);
    fake_backend_deinit(&w->store);
    free(w->told.file);
    test_heap_check_empty(&w->heap);
}

static int count_row(void *arg, struct bytes name, struct bytes key, struct bytes value)
{
    (void)key, (void)value;
    if (bytes_eq(name, bytes_str("key"))) ++*(size_t *)arg;
    return 0;
}

/* --- the cases ----------------------------------------------------------------------------------------------- */

static void the_stream_is_a_sound_file_and_its_sum(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    start(&w);
    exchange(&w);
    assert_true(w.told.over);
    assert_int_equal(w.told.code, GRPC_OK);
    assert_true(w.told.orderly);
    assert_int_equal(w.told.remaining, 0);
    assert_true(w.told.messages > 60);
    size_t len = w.told.bytes - SHA256_BYTES, rows = 0;
    assert_int_equal(w.told.bytes % BBOLT_TRAILER_MODULO, SHA256_BYTES);
    struct sha256 *sha = sha256_new();
    uint8_t sum[SHA256_BYTES];
    sha256_put(sha, bytes_of(w.told.file, len));
    sha256_end(sha, sum);
    sha256_free(sha);
    assert_memory_equal(sum, w.told.file + len, sizeof sum);
    struct simdisk *disk = simdisk_new();
    simdisk_put_file(disk, "db", bytes_of(w.told.file, w.told.bytes));
    struct bbolt *b = NULL;
    struct errmsg em = {""};
    const struct bbolt_opts o = {.alloc = &w.heap.alloc, .disk = simdisk_face(disk), .path = "db"};
    const struct bbolt_walk_opts wo = {.row = count_row, .arg = &rows};
    assert_int_equal(bbolt_open(&o, &b, &em), 0);
    assert_int_equal(bbolt_walk(b, &wo, NULL, &em), 0);
    assert_int_equal(rows, ROWS);
    bbolt_close(b);
    simdisk_free(disk);
    end(&w);
}

static void no_commit_is_no_snapshot(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    w.commit_rc = E_STOPPED;
    start(&w);
    exchange(&w);
    assert_true(w.told.over);
    assert_int_equal(w.told.code, GRPC_UNAVAILABLE);
    assert_int_equal(w.jobs, 0);
    end(&w);
}

static void a_store_that_takes_no_reader_is_told(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    w.store.fail_begin = E_BUSY;
    start(&w);
    exchange(&w);
    assert_true(w.told.over);
    assert_int_equal(w.told.code, GRPC_UNAVAILABLE);
    end(&w);
}

/* While the client does not read, no more than a piece and its queue are made; once it does, all comes. */
static void a_client_that_waits_holds_back_the_work(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    start(&w);
    grpc_client_hold(w.told.call);
    exchange(&w);
    size_t jobs = w.jobs;
    assert_in_range(jobs, 1, 8);
    assert_int_equal(w.store.open_reads, 1);
    exchange(&w);
    pass_s(&w, WINDOW_S);
    pass_s(&w, UINT64_C(1000) * WINDOW_S);
    assert_int_equal(w.readers.budgets[RPC_HOLDS_SNAPSHOT].slow, 1);
    assert_int_equal(w.jobs, jobs);
    grpc_client_release(w.told.call);
    exchange(&w);
    assert_true(w.told.over);
    assert_int_equal(w.told.code, GRPC_OK);
    assert_true(w.told.orderly);
    assert_true(w.jobs > jobs + 3);
    end(&w);
}

static void a_client_that_is_slow_and_in_the_way_is_dropped(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    w.readers.map_blocked = true;
    start(&w);
    grpc_client_hold(w.told.call);
    exchange(&w);
    pass_s(&w, WINDOW_S); /* in this one it has taken enough */
    pass_s(&w, WINDOW_S - 1);
    assert_int_equal(w.store.open_reads, 1);
    pass_s(&w, 1);
    assert_int_equal(w.store.open_reads, 0);
    if (w.told.call != NULL) grpc_client_release(w.told.call);
    exchange(&w);
    assert_true(w.told.over);
    assert_int_not_equal(w.told.code, GRPC_OK);
    end(&w);
}

static void never_read(void *arg)
{
    (void)arg;
}

/* The JSON gateway is such a client. */
static void a_local_client_that_is_slow_and_in_the_way_is_dropped(void **state)
{
    (void)state;
    struct world w;
    struct rpc_local *call = NULL;
    struct rpc_piece piece;
    const struct rpc_local_opts opts = {
        .method = rpc_method_find("etcdserverpb.Maintenance", "Snapshot"), .on_ready = never_read};
    begin(&w);
    w.readers.map_blocked = true;
    assert_int_equal(rpc_local_open(w.wire.thread, &opts, &call), 0);
    rpc_local_send(call, BYTES_EMPTY);
    exchange(&w);
    for (int i = 0; i < 2 && w.store.open_reads > 0; i++)
        pass_s(&w, WINDOW_S);
    assert_int_equal(w.store.open_reads, 0);
    while (rpc_local_read(call, &piece) > 0)
        continue;
    assert_int_equal(rpc_local_status(call).code, GRPC_INTERNAL);
    rpc_local_close(call);
    end(&w);
}

static void a_client_that_goes_leaves_nothing(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    start(&w);
    grpc_client_hold(w.told.call);
    exchange(&w);
    assert_int_equal(w.store.open_reads, 1);
    grpc_client_cancel(w.told.call);
    exchange(&w);
    assert_int_equal(w.store.open_reads, 0);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(the_stream_is_a_sound_file_and_its_sum),
        cmocka_unit_test(no_commit_is_no_snapshot),
        cmocka_unit_test(a_store_that_takes_no_reader_is_told),
        cmocka_unit_test(a_client_that_waits_holds_back_the_work),
        cmocka_unit_test(a_client_that_is_slow_and_in_the_way_is_dropped),
        cmocka_unit_test(a_local_client_that_is_slow_and_in_the_way_is_dropped),
        cmocka_unit_test(a_client_that_goes_leaves_nothing),
    };
    return cmocka_run_group_tests_name("rpc_snapshot", tests, NULL, NULL);
}
