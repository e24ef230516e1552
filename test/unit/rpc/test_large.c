/* Answers larger than a piece: made as the client makes room for them, whole, and given up when what they show has gone. */
#include "base/endian.h"
#include "base/limits.h"
#include "etcdserverpb.pb-c.h"
#include "mvcc/compact.h"
#include "node/node_space.h"
#include "os/clock.h"
#include "pb/wire.h"
#include "rpc/send/reader.h"
#include "rpc/transport/local.h"
#include "wire.h"

enum {
    ROWS = 300,
    VALUE_BYTES = 10000, /* so the whole store is some 3 MB */
    MANY_ROWS = 5000,    /* more than an answer keeps of what it will show */
    MANY_VALUE_BYTES = 100,
    RANGES = 20, /* of a txn that shows all of it so many times */
    REVISION = ROWS + 1,
    HELD_BYTES_MAX = 1 << 20, /* far below what a txn shows */
};

struct world {
    struct test_heap heap;
    struct fake_backend store;
    struct rpc_member member;
    struct wire wire;
    struct grpc_client_call *call;
    uint64_t rows;
    size_t value_bytes;
    uint8_t *answer; /* the message that came */
    size_t answer_bytes;
    bool over;
    enum grpc_code code;
};

/* --- the store --------------------------------------------------------------------------------------------- */

static void fill_store(struct world *w)
{
    const struct backend *b = &w->store.face;
    struct backend_tx *tx = NULL;
    static uint8_t value[VALUE_BYTES], row[VALUE_BYTES + 64];
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    for (uint64_t i = 0; i < w->rows; i++) {
        uint8_t rev[17] = {[8] = '_'};
        char key[16];
        endian_store_be64(rev, i + 2);
        snprintf(key, sizeof key, "%06u", (unsigned)i);
        memset(value, (int)(i & 0xff), w->value_bytes);
        uint8_t *at = pb_write_bytes(row, 1, bytes_str(key));
        at = pb_write_uint(pb_write_uint(at, 2, i + 2), 3, i + 2);
        at = pb_write_uint(at, 4, 1);
        at = pb_write_bytes(at, 5, bytes_of(value, w->value_bytes));
        struct bytes all = bytes_of(row, (size_t)(at - row));
        assert_int_equal(b->put(tx, TABLE_KEY, bytes_of(rev, sizeof rev), all, NULL), 0);
    }
    assert_int_equal(b->commit(tx, NULL), 0);
}

/* Returns true if no reader holds the compaction back. */
static bool compaction_begins(struct world *w)
{
    struct mvcc_compact *job = NULL;
    assert_int_equal(mvcc_compact_begin(w->member.mvcc, &job), 0);
    mvcc_compact_abandon(job);
    return job != NULL;
}

/* A compaction above what a reader from before looks at. */
static void compact_above_readers(struct world *w)
{
    struct mvcc_run *run = NULL;
    mvcc_entry_begin(w->member.mvcc);
    assert_int_equal(mvcc_write_put(w->member.mvcc, bytes_str("000000"), bytes_str("new"), 0, NULL),
                     0);
    mvcc_entry_seal(w->member.mvcc, 1, 2);
    mvcc_entry_begin(w->member.mvcc);
    assert_int_equal(mvcc_write_compact(w->member.mvcc, REVISION + 1), 0);
    mvcc_entry_seal(w->member.mvcc, 2, 2);
    assert_int_equal(mvcc_run_swap(w->member.mvcc, &run), 0);
    mvcc_run_retire(w->member.mvcc, run);
    assert_false(compaction_begins(w));
}

/* The same, after longer than a reader may take. */
static void overtake_readers(struct world *w)
{
    compact_above_readers(w);
    mvcc_tick(w->member.mvcc, READ_PIN_MAX_MS + 1);
    assert_true(compaction_begins(w));
}

/* --- the wire ---------------------------------------------------------------------------------------------- */

/* The member has nothing to wait for: what is asked for is answered at once. */
static void client_speaks(struct world *w)
{
    bool moved = false;
    assert_true(wire_client_speaks(&w->wire, &moved));
    while (rpc_thread_pending(w->wire.thread) > 0)
        loop_run_once(w->wire.loop);
}

/* What the server has is taken from it and told to the client. */
static void server_speaks(struct world *w)
{
    bool moved = false;
    assert_true(wire_server_speaks(&w->wire, &moved));
}

static void exchange(struct world *w)
{
    assert_true(wire_exchange(&w->wire, true));
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    struct world *w = arg;
    (void)call;
    assert_null(w->answer);
    w->answer = malloc(msg.len);
    assert_non_null(w->answer);
    memcpy(w->answer, msg.data, msg.len);
    w->answer_bytes = msg.len;
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *st)
{
    struct world *w = arg;
    (void)call;
    w->call = NULL;
    w->over = true;
    w->code = st->code;
}

static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};

static void ask(struct world *w, const char *path, const ProtobufCMessage *request)
{
    const struct grpc_client_call_opts o = {
        .path = path, .deadline_ns = GRPC_NEVER, .kind = GRPC_UNARY, .events = &EVENTS, .arg = w};
    size_t len = protobuf_c_message_get_packed_size(request);
    uint8_t *bytes = malloc(len);
    assert_non_null(bytes);
    protobuf_c_message_pack(request, bytes);
    assert_int_equal(grpc_client_start(w->wire.client, &o, 1, &w->call), 0);
    assert_int_equal(grpc_client_send(w->call, bytes_of(bytes, len)), 0);
    grpc_client_half_close(w->call);
    free(bytes);
}

static void begin_with(struct world *w, uint64_t rows, size_t value_bytes)
{
    memset(w, 0, sizeof *w);
    w->rows = rows;
    w->value_bytes = value_bytes;
    test_heap_init(&w->heap);
    fake_backend_init(&w->store);
    fill_store(w);
    rpc_fixture_open(&w->member, w, &w->heap.alloc, &w->store.face);
    wire_begin(&w->wire, &w->member, &w->heap.alloc, &w->heap.alloc);
}

static void begin(struct world *w)
{
    begin_with(w, ROWS, VALUE_BYTES);
}

static void end(struct world *w)
{
    wire_cut(&w->wire);
    wire_end(&w->wire);
    rpc_fixture_close(&w->member);
    assert_int_equal(w->store.open_reads, 0);
    fake_backend_deinit(&w->store);
    free(w->answer);
    test_heap_check_empty(&w->heap);
}

/* --- the requests ------------------------------------------------------------------------------------------ */

static const ProtobufCBinaryData ALL = {1, (uint8_t *)(uintptr_t) ""};

/* A serializable range of everything, as an op of a txn. */
struct range_op {
    Etcdserverpb__RangeRequest range;
    Etcdserverpb__RequestOp op;
};

static Etcdserverpb__RequestOp *range_op(struct range_op *o)
{
    etcdserverpb__range_request__init(&o->range);
    etcdserverpb__request_op__init(&o->op);
    o->range.key = o->range.range_end = ALL;
    o->range.serializable = true;
    o->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    o->op.request_range = &o->range;
    return &o->op;
}

static void ask_range(struct world *w)
{
    struct range_op o;
    (void)range_op(&o);
    ask(w, "/etcdserverpb.KV/Range", &o.range.base);
}

static void ask_txn(struct world *w)
{
    struct range_op o[RANGES];
    Etcdserverpb__RequestOp *ops[RANGES];
    Etcdserverpb__TxnRequest q;
    etcdserverpb__txn_request__init(&q);
    for (size_t i = 0; i < RANGES; i++)
        ops[i] = range_op(&o[i]);
    q.success = ops;
    q.n_success = RANGES;
    ask(w, "/etcdserverpb.KV/Txn", &q.base);
}

static void check_rows(const Etcdserverpb__RangeResponse *r, size_t count, size_t value_bytes)
{
    assert_int_equal(r->count, ROWS);
    assert_int_equal(r->more, count < ROWS);
    assert_int_equal(r->n_kvs, count);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(r->kvs[i]->mod_revision, (int64_t)i + 2);
        assert_int_equal(r->kvs[i]->value.len, value_bytes);
        for (size_t k = 0; k < value_bytes; k += 999)
            assert_int_equal(r->kvs[i]->value.data[k], (uint8_t)i);
    }
}

static Etcdserverpb__TxnResponse *txn_answer(const struct world *w)
{
    assert_true(w->over);
    assert_int_equal(w->code, GRPC_OK);
    Etcdserverpb__TxnResponse *r =
        etcdserverpb__txn_response__unpack(NULL, w->answer_bytes, w->answer);
    assert_non_null(r);
    assert_true(r->succeeded);
    assert_int_equal(r->header->revision, REVISION);
    assert_int_equal(r->header->member_id, 9);
    return r;
}

/* --- the cases ----------------------------------------------------------------------------------------------- */

static void many_rows_are_found_again(void **state)
{
    (void)state;
    struct world w;
    begin_with(&w, MANY_ROWS, MANY_VALUE_BYTES);
    struct range_op o;
    (void)range_op(&o);
    o.range.limit = MANY_ROWS - 1;
    size_t before = w.heap.live_bytes;
    ask(&w, "/etcdserverpb.KV/Range", &o.range.base);
    client_speaks(&w);
    assert_in_range(w.heap.live_bytes - before, 0, 16 * MANY_ROWS); /* half of a row's worth each */
    exchange(&w);
    assert_true(w.over);
    assert_int_equal(w.code, GRPC_OK);
    Etcdserverpb__RangeResponse *r =
        etcdserverpb__range_response__unpack(NULL, w.answer_bytes, w.answer);
    assert_non_null(r);
    assert_int_equal(r->count, MANY_ROWS);
    assert_true(r->more);
    assert_int_equal(r->n_kvs, MANY_ROWS - 1);
    for (size_t i = 0; i < r->n_kvs; i++) {
        assert_int_equal(r->kvs[i]->mod_revision, (int64_t)i + 2);
        assert_int_equal(r->kvs[i]->value.len, MANY_VALUE_BYTES);
        assert_int_equal(r->kvs[i]->value.data[MANY_VALUE_BYTES - 1], (uint8_t)i);
    }
    etcdserverpb__range_response__free_unpacked(r, NULL);
    end(&w);
}

static void a_txn_shows_all_its_ranges(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    ask_txn(&w);
    exchange(&w);
    Etcdserverpb__TxnResponse *r = txn_answer(&w);
    assert_int_equal(r->n_responses, RANGES);
    for (size_t i = 0; i < RANGES; i++)
        check_rows(r->responses[i]->response_range, ROWS, VALUE_BYTES);
    etcdserverpb__txn_response__free_unpacked(r, NULL);
    end(&w);
}

/* Ranges with a limit, of keys only and without rows, side by side. */
static void ops_of_all_sizes_stand_in_order(void **state)
{
    (void)state;
    struct world w;
    struct range_op few, keys, none, last;
    Etcdserverpb__TxnRequest q = ETCDSERVERPB__TXN_REQUEST__INIT;
    Etcdserverpb__RequestOp *ops[] = {range_op(&few), range_op(&keys), range_op(&none),
                                      range_op(&last)};
    begin(&w);
    few.range.limit = 7;
    keys.range.keys_only = true;
    none.range.count_only = true;
    q.success = ops;
    q.n_success = 4;
    ask(&w, "/etcdserverpb.KV/Txn", &q.base);
    exchange(&w);
    Etcdserverpb__TxnResponse *r = txn_answer(&w);
    assert_int_equal(r->n_responses, 4);
    check_rows(r->responses[0]->response_range, 7, VALUE_BYTES);
    check_rows(r->responses[1]->response_range, ROWS, 0);
    assert_int_equal(r->responses[2]->response_range->n_kvs, 0);
    assert_int_equal(r->responses[2]->response_range->count, ROWS);
    check_rows(r->responses[3]->response_range, ROWS, VALUE_BYTES);
    etcdserverpb__txn_response__free_unpacked(r, NULL);
    end(&w);
}

/* A client that gives no room is told no more than that; nothing is read for it meanwhile. */
static void a_client_that_does_not_read_costs_little(void **state)
{
    (void)state;
    struct world w;
    static uint8_t buffer[WIRE_BUFFER_BYTES];
    begin(&w);
    size_t before = w.heap.live_bytes;
    ask_txn(&w);
    client_speaks(&w);
    while (grpc_conn_pull(w.wire.conn, buffer, sizeof buffer, 1) > 0)
        continue;
    assert_in_range(w.heap.live_bytes - before, 0, HELD_BYTES_MAX);
    assert_int_equal(w.store.open_reads, 0);
    end(&w);
}

static void an_answer_whose_rows_went_is_reset(void **state)
{
    (void)state;
    void (*const asks[])(struct world * w) = {ask_range, ask_txn};
    for (size_t i = 0; i < 2; i++) {
        struct world w;
        begin(&w);
        asks[i](&w);
        client_speaks(&w);
        server_speaks(&w); /* as much as there is room for */
        overtake_readers(&w);
        exchange(&w);
        assert_true(w.over);
        assert_int_equal(w.code, GRPC_INTERNAL);
        assert_null(w.answer);
        end(&w);
    }
}

static void a_client_that_goes_leaves_nothing(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    ask_txn(&w);
    client_speaks(&w);
    server_speaks(&w);
    grpc_client_cancel(w.call);
    exchange(&w);
    end(&w);
}

static void only_an_answer_that_does_not_move_is_stalled(void **state)
{
    (void)state;
    struct world w;
    begin(&w);
    ask_txn(&w);
    client_speaks(&w);
    assert_int_equal(grpc_conn_reset_stalled(w.wire.conn, 100, 10), 0);
    server_speaks(&w);
    assert_int_equal(grpc_conn_reset_stalled(w.wire.conn, 200, 10), 0);
    assert_int_equal(grpc_conn_reset_stalled(w.wire.conn, 209, 10), 0);
    size_t before = w.heap.live_bytes;
    assert_int_equal(grpc_conn_reset_stalled(w.wire.conn, 210, 10), 1);
    assert_true(w.heap.live_bytes + RANGES * ROWS * sizeof(struct mvcc_row) / 2 < before);
    exchange(&w);
    assert_int_equal(w.code, GRPC_RESOURCE_EXHAUSTED);
    assert_null(w.answer);
    end(&w);
}

static void a_long_sort_is_given_up_when_memory_gets_short(void **state)
{
    (void)state;
    struct world w;
    struct range_op o;
    _Atomic int shed = RPC_SHED_NOTHING;
    _Atomic uint64_t sheds = 0;
    bool moved = false;
    begin_with(&w, MANY_ROWS, MANY_VALUE_BYTES);
    w.member.shed = &shed;
    w.member.sheds = &sheds;
    range_op(&o)->request_range->sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD;
    ask(&w, "/etcdserverpb.KV/Range", &o.range.base);
    assert_true(wire_client_speaks(&w.wire, &moved));
    shed = RPC_SHED_LARGE;
    exchange(&w);
    assert_int_equal(w.code, GRPC_RESOURCE_EXHAUSTED);
    end(&w);
}

/* --- responses that hold a compaction back ---------------------------------------------------- */

static struct node_status node;
static struct rpc_readers readers;
static struct rpc_budget *const memory = &readers.budgets[RPC_HOLDS_MEMORY];
static int64_t spare_bytes;
static uint64_t clock_ms;
static unsigned clock_reads;

static uint64_t stepped_ns(void *arg)
{
    clock_reads++;
    return clock_ms * 1000000;
}

/* Sets the clock ahead, and runs the loop until the responses have been checked. */
static void pass_ms(struct world *w, uint64_t ms)
{
    clock_ms += ms;
    for (const unsigned before = clock_reads; clock_reads == before;)
        loop_run_once(w->wire.loop);
}

static struct rpc_store_space measure(void *arg)
{
    return (struct rpc_store_space){.disk_room_bytes = NODE_PLENTY_BYTES + spare_bytes};
}

static void begin_stalled(struct world *w, void (*request)(struct world *w), int64_t bytes_max)
{
    static struct clock stepped;
    stepped = os_clock;
    stepped.mono_ns = stepped_ns;
    clock_ms = 1;
    begin(w);
    w->member.clock = &stepped;
    request(w);
    client_speaks(w);
    server_speaks(w);
    node.compaction_awaited = false;
    w->member.node = &node;
    w->member.readers = &readers;
    readers = (struct rpc_readers){.measure = measure};
    rpc_readers_set_budgets(&readers, 0);
    memory->max = bytes_max;
    compact_above_readers(w);
    pass_ms(w, 0);
    assert_int_equal(memory->used, 0);
}

static void await_compaction(struct world *w)
{
    while (!compaction_begins(w))
        pass_ms(w, 0);
}

static void end_whole_range(struct world *w)
{
    exchange(w);
    assert_int_equal(w->code, GRPC_OK);
    Etcdserverpb__RangeResponse *r =
        etcdserverpb__range_response__unpack(NULL, w->answer_bytes, w->answer);
    check_rows(r, ROWS, VALUE_BYTES);
    etcdserverpb__range_response__free_unpacked(r, NULL);
    assert_int_equal(memory->used, 0);
    end(w);
}

static void end_reset(struct world *w)
{
    assert_int_equal(memory->used, 0);
    exchange(w);
    assert_int_equal(w->code, GRPC_INTERNAL);
    end(w);
}

static void an_awaited_compaction_passes_a_range_that_stays_whole(void **state)
{
    struct world w;
    begin_stalled(&w, ask_range, INT32_MAX);
    node.compaction_awaited = true;
    pass_ms(&w, 0);
    client_speaks(&w); /* it reads during the copy */
    server_speaks(&w);
    await_compaction(&w);
    end_whole_range(&w);
}

static void a_range_is_copied_at_once_from_half_of_the_quota_on(void **state)
{
    struct world w;
    static struct rpc_fixture f;
    const uint64_t half = APPLY_QUOTA_BYTES_DEFAULT / 2;
    begin_stalled(&w, ask_range, INT32_MAX);
    rpc_fixture_init(&f, &w.heap.alloc);
    w.member.apply = f.member.apply;
    apply_set_store_bytes(w.member.apply, half - 1);
    pass_ms(&w, 0);
    assert_int_equal(memory->used, 0);
    apply_set_store_bytes(w.member.apply, half);
    pass_ms(&w, 0);
    assert_true(memory->used > 0);
    await_compaction(&w);
    w.member.apply = NULL;
    rpc_fixture_deinit(&f);
    end_whole_range(&w);
}

static void an_awaited_compaction_passes_a_txn_that_stays_whole(void **state)
{
    struct world w;
    begin_stalled(&w, ask_txn, INT32_MAX);
    node.compaction_awaited = true;
    await_compaction(&w);
    exchange(&w);
    Etcdserverpb__TxnResponse *r = txn_answer(&w);
    for (size_t i = 0; i < RANGES; i++)
        check_rows(r->responses[i]->response_range, ROWS, VALUE_BYTES);
    etcdserverpb__txn_response__free_unpacked(r, NULL);
    end(&w);
}

static void a_slow_reader_is_copied_before_its_pin_is_broken(void **state)
{
    struct world w;
    begin_stalled(&w, ask_range, INT32_MAX);
    pass_ms(&w, READ_PIN_MAX_MS / 2);
    assert_int_equal(memory->used, 0);
    client_speaks(&w);
    server_speaks(&w);
    await_compaction(&w);
    end_whole_range(&w);
}

static void a_reader_may_pause_for_any_time(void **state)
{
    struct world w;
    begin_stalled(&w, ask_range, INT32_MAX);
    pass_ms(&w, READ_PIN_MAX_MS * 2 / 3);
    assert_true(memory->used > 0);
    await_compaction(&w);
    pass_ms(&w, UINT64_C(1000) * READ_PIN_MAX_MS);
    end_whole_range(&w);
}

static void a_copy_that_nobody_reads_is_freed_when_needed(void **state)
{
    struct world w;
    begin_stalled(&w, ask_range, INT32_MAX);
    node.compaction_awaited = true;
    await_compaction(&w);
    memory->max = 0;
    pass_ms(&w, READ_PIN_MAX_MS);
    assert_true(memory->used > 0);
    pass_ms(&w, 1);
    end_reset(&w);
}

static void a_copy_takes_the_place_of_a_slow_reader(void **state)
{
    struct world w;
    struct rpc_reader other = {.member = &w.member};
    begin_stalled(&w, ask_range, INT32_MAX);
    assert_true(rpc__reader_take(&other, RPC_HOLDS_MEMORY, memory->max, 0));
    assert_false(rpc__reader_must_end(&other, true));
    node.compaction_awaited = true;
    pass_ms(&w, 0);
    assert_true(rpc__reader_must_end(&other, true));
    rpc__reader_release(&other);
    await_compaction(&w);
    end_whole_range(&w);
}

static void beyond_the_limit_a_stalled_response_is_reset(void **state)
{
    struct world w;
    begin_stalled(&w, ask_range, VALUE_BYTES);
    node.compaction_awaited = true;
    pass_ms(&w, READ_PIN_MAX_MS);
    assert_false(compaction_begins(&w));
    pass_ms(&w, 1);
    assert_true(compaction_begins(&w));
    end_reset(&w);
}

/* Behind large socket buffers, a slow client seems to read nothing for many seconds. */
static void half_of_the_limit_is_kept_for_clients_that_read(void **state)
{
    struct world w;
    begin_stalled(&w, ask_range, (int64_t)ROWS * VALUE_BYTES);
    node.compaction_awaited = true;
    pass_ms(&w, READ_PIN_MAX_MS / 3);
    assert_int_equal(memory->used, 0);
    client_speaks(&w);
    server_speaks(&w);
    await_compaction(&w);
    end_whole_range(&w);
}

static struct rpc_budget *const files = &readers.budgets[RPC_HOLDS_FILE];
static unsigned file_jobs;

static void count_job(void *arg, struct rpc_job *job)
{
    file_jobs++;
    rpc_fixture_work(arg, job);
}

/* The response does not fit into memory, and is read a little just before half its time is over. */
static void begin_slow_with_files(struct world *w, const char *dir, int64_t spare)
{
    begin_stalled(w, ask_range, VALUE_BYTES);
    readers.dir = dir;
    w->member.work = count_job;
    spare_bytes = spare;
    file_jobs = 0;
    client_speaks(w);
    server_speaks(w);
    pass_ms(w, READ_PIN_MAX_MS / 2);
}

static void end_with_files(struct world *w)
{
    exchange(w);
    while (files->used > 0 || !w->over) {
        client_speaks(w);
        server_speaks(w);
    }
    end_whole_range(w);
}

static void beyond_the_limit_a_slow_reader_gets_its_range_from_a_file(void **state)
{
    struct world w;
    begin_slow_with_files(&w, P_tmpdir, INT32_MAX);
    pass_ms(&w, 0);
    pass_ms(&w, 0);
    client_speaks(&w); /* it has room during the copy */
    server_speaks(&w);
    await_compaction(&w);
    assert_true(files->used > 0);
    end_with_files(&w);
}

static void without_a_file_the_compaction_waits_for_the_reader(void **state)
{
    for (unsigned has_space = 0; has_space < 2; has_space++) {
        struct world w;
        begin_slow_with_files(&w, "/dev/null/none", has_space ? INT32_MAX : VALUE_BYTES);
        pass_ms(&w, 0);
        pass_ms(&w, 0);
        assert_int_equal(file_jobs, has_space);
        assert_false(compaction_begins(&w));
        end_with_files(&w);
    }
}

static void a_response_without_a_file_takes_memory_that_becomes_free(void **state)
{
    struct world w;
    begin_slow_with_files(&w, "/dev/null/none", INT32_MAX);
    pass_ms(&w, 0);
    pass_ms(&w, 0);
    memory->max = INT32_MAX;
    pass_ms(&w, 0);
    assert_true(memory->used > 0);
    await_compaction(&w);
    end_with_files(&w);
}

/* --- in-process calls ------------------------------------------------------------------------- */

static void count_ready(void *arg)
{
    ++*(int *)arg;
}

/* Starts an in-process range over all keys and runs the loop until its response is queued. */
static struct rpc_local *local_range(struct world *w, int *ready_count)
{
    struct range_op o;
    uint8_t request[64];
    struct rpc_local *l = NULL;
    const struct rpc_local_opts opts = {.method = rpc_method_find("etcdserverpb.KV", "Range"),
                                        .on_ready = count_ready,
                                        .arg = ready_count};
    assert_int_equal(rpc_local_open(w->wire.thread, &opts, &l), 0);
    size_t len = protobuf_c_message_pack(&range_op(&o)->request_range->base, request);
    rpc_local_send(l, bytes_of(request, len));
    assert_int_equal(*ready_count, 0);
    exchange(w);
    assert_true(*ready_count > 0);
    return l;
}

static void an_in_process_call_gets_the_same_response(void **state)
{
    struct world w;
    struct range_op o;
    struct buf msg;
    int ready_count = 0;
    begin(&w);
    ask(&w, "/etcdserverpb.KV/Range", &range_op(&o)->request_range->base);
    exchange(&w);
    struct rpc_local *l = local_range(&w, &ready_count);
    buf_init(&msg, &w.heap.alloc, SIZE_MAX);
    assert_int_equal(rpc_local_read_message(l, &msg), 1);
    assert_true(bytes_eq(buf_bytes(&msg), bytes_of(w.answer, w.answer_bytes)));
    assert_int_equal(rpc_local_read_message(l, &msg), 0);
    assert_int_equal(rpc_local_status(l).code, GRPC_OK);
    buf_deinit(&msg);
    rpc_local_close(l);
    end(&w);
}

static void an_in_process_response_whose_rows_went_fails(void **state)
{
    struct world w;
    struct rpc_piece piece;
    int ready_count = 0;
    begin(&w);
    struct rpc_local *l = local_range(&w, &ready_count);
    assert_int_equal(rpc_local_read(l, &piece), 1);
    assert_true(piece.first && !piece.last);
    overtake_readers(&w);
    assert_int_equal(rpc_local_read(l, &piece), 0);
    assert_int_equal(rpc_local_status(l).code, GRPC_INTERNAL);
    rpc_local_close(l);
    end(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(only_an_answer_that_does_not_move_is_stalled),
        cmocka_unit_test(a_long_sort_is_given_up_when_memory_gets_short),
        cmocka_unit_test(a_txn_shows_all_its_ranges),
        cmocka_unit_test(ops_of_all_sizes_stand_in_order),
        cmocka_unit_test(a_client_that_does_not_read_costs_little),
        cmocka_unit_test(many_rows_are_found_again),
        cmocka_unit_test(an_answer_whose_rows_went_is_reset),
        cmocka_unit_test(a_client_that_goes_leaves_nothing),
        cmocka_unit_test(an_awaited_compaction_passes_a_range_that_stays_whole),
        cmocka_unit_test(a_range_is_copied_at_once_from_half_of_the_quota_on),
        cmocka_unit_test(an_awaited_compaction_passes_a_txn_that_stays_whole),
        cmocka_unit_test(a_slow_reader_is_copied_before_its_pin_is_broken),
        cmocka_unit_test(a_reader_may_pause_for_any_time),
        cmocka_unit_test(a_copy_that_nobody_reads_is_freed_when_needed),
        cmocka_unit_test(a_copy_takes_the_place_of_a_slow_reader),
        cmocka_unit_test(beyond_the_limit_a_stalled_response_is_reset),
        cmocka_unit_test(half_of_the_limit_is_kept_for_clients_that_read),
        cmocka_unit_test(beyond_the_limit_a_slow_reader_gets_its_range_from_a_file),
        cmocka_unit_test(without_a_file_the_compaction_waits_for_the_reader),
        cmocka_unit_test(a_response_without_a_file_takes_memory_that_becomes_free),
        cmocka_unit_test(an_in_process_call_gets_the_same_response),
        cmocka_unit_test(an_in_process_response_whose_rows_went_fails),
    };
    return cmocka_run_group_tests_name("rpc_large", tests, NULL, NULL);
}
