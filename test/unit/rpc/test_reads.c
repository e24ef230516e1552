/* Which rows a request reads from the store, and on which thread it waits for the disk. */
#include "base/crc32c.h"
#include "base/endian.h"
#include "mvcc/mvcc_int.h"
#include "pb/kv.h"
#include "rpc/send/rows.h"
#include "rpc/transport/local.h"
#include "wire.h"

enum { ROWS = 1500, VALUE_BYTES_MAX = 12000, LONG_KEY_BYTES = 40000, JOBS_MAX = 4, IO = 0, WORKER };

/* Fields of RangeRequest, and a TxnRequest around such a request of `len` bytes. */
#define ALL             "\x0a\x01\x01\x12\x01\xff\x38\x01"
#define KEYS_ONLY       "\x40\x01"
#define DESCEND         "\x28\x02"
#define BY_MOD          "\x30\x03"
#define BY_VALUE        "\x30\x04"
#define TXN(outer, len) "\x12" outer "\x0a" len

static struct {
    struct test_heap heap;
    struct fake_backend store;
    struct backend counted;
    struct rpc_job_times times;
    struct rpc_member member;
    struct wire wire;
    struct rpc_job *queued[JOBS_MAX];
    size_t queued_count;
    int thread;
    uint64_t now_ns;
    bool uncached[ROWS];
    uint64_t damaged_revision;
    struct seen {
        size_t jobs, reads[2], waits[2], bytes;
        uint32_t crc;
        bool over, ready, refused, told_of_damage;
    } seen;
    uint64_t waits[2]; /* of all calls */
} w;

static void touch(struct bytes key)
{
    bool *uncached = &w.uncached[endian_load_be64(key.data) - 2];
    w.seen.reads[w.thread]++;
    w.seen.waits[w.thread] += *uncached;
    w.waits[w.thread] += *uncached;
    w.now_ns += *uncached ? 1000000 : 0;
    *uncached = false;
}

static int get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    if (t != TABLE_KEY || endian_load_be64(key.data) == w.damaged_revision) return E_NOTFOUND;
    touch(key);
    return w.store.face.get(r, t, key, value);
}

static int next(struct backend_cursor *c, struct bytes *key, struct bytes *value)
{
    int rc = w.store.face.next(c, key, value);
    if (rc == 0 && key != NULL) touch(*key);
    return rc;
}

static uint64_t page_waits(void)
{
    return w.waits[w.thread];
}

static uint64_t now_ns(void *arg)
{
    return w.now_ns;
}

static void work(void *arg, struct rpc_job *job)
{
    assert_true(w.queued_count < JOBS_MAX);
    w.queued[w.queued_count++] = job;
    w.seen.jobs++;
}

static void run_jobs(void)
{
    w.thread = WORKER;
    while (w.queued_count > 0) {
        struct rpc_job *job = w.queued[--w.queued_count];
        job->work(job);
        loop_post(job->wait.loop, &job->wait.task);
    }
    w.thread = IO;
}

/* Keys, revisions and values are all in the same order. */
static void fill_store(size_t value_bytes)
{
    static uint8_t text[LONG_KEY_BYTES] = {'k'};
    static uint8_t row[LONG_KEY_BYTES + VALUE_BYTES_MAX + 64];
    const struct backend *b = &w.store.face;
    struct backend_tx *tx = NULL;
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    for (uint32_t rev = 2; rev < ROWS + 2; rev++) {
        uint8_t name[17] = {[8] = '_'};
        endian_store_be64(name, rev);
        endian_store_be32(text + 1, rev);
        const struct pb_kv kv = {.key = bytes_of(text, rev == ROWS ? LONG_KEY_BYTES : 5 + rev % 20),
                                 .create_revision = rev,
                                 .mod_revision = rev,
                                 .version = 1,
                                 .value = bytes_of(text, value_bytes)};
        const struct bytes all = bytes_of(row, (size_t)(pb_kv_write(&kv, row) - row));
        assert_int_equal(b->put(tx, TABLE_KEY, bytes_of(name, sizeof name), all, NULL), 0);
    }
    assert_int_equal(b->commit(tx, NULL), 0);
}

static void begin(size_t value_bytes)
{
    static const struct clock CLOCK = {.mono_ns = now_ns};
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    fake_backend_init(&w.store);
    fill_store(value_bytes);
    w.counted = w.store.face;
    w.counted.get = get;
    w.counted.next = next;
    rpc_fixture_open(&w.member, NULL, &w.heap.alloc, &w.counted);
    w.member.clock = &CLOCK;
    w.member.times = &w.times;
    w.member.work = work;
    w.member.page_waits = page_waits;
    wire_begin(&w.wire, &w.member, &w.heap.alloc, &w.heap.alloc);
}

static void end(void)
{
    wire_cut(&w.wire);
    run_jobs();
    wire_end(&w.wire);
    rpc_fixture_close(&w.member);
    assert_int_equal(w.store.open_reads, 0);
    fake_backend_deinit(&w.store);
    test_heap_check_empty(&w.heap);
}

static void on_message(void *arg, struct grpc_client_call *call, struct bytes msg)
{
    w.seen.bytes += msg.len;
    w.seen.crc = crc32c_update(w.seen.crc, msg.data, msg.len);
}

static void on_end(void *arg, struct grpc_client_call *call, const struct grpc_status *status)
{
    w.seen.over = status->code == GRPC_OK || w.damaged_revision != 0;
    w.seen.refused = status->unprocessed;
    w.seen.told_of_damage = bytes_eq(status->text, bytes_str(err_text(E_CORRUPT)));
}

static void start(const char *method, const char *request)
{
    static const struct grpc_client_events EVENTS = {.on_message = on_message, .on_end = on_end};
    static char path[64];
    struct grpc_client_call *call = NULL;
    (void)snprintf(path, sizeof path, "/etcdserverpb.%s", method);
    const struct grpc_client_call_opts o = {
        .path = path, .deadline_ns = GRPC_NEVER, .kind = GRPC_SERVER_STREAM, .events = &EVENTS};
    w.seen = (struct seen){0};
    assert_int_equal(grpc_client_start(w.wire.client, &o, 1, &call), 0);
    assert_int_equal(grpc_client_send(call, bytes_str(request)), 0);
    grpc_client_half_close(call);
}

static void run_until(size_t jobs)
{
    for (int i = 0; !w.seen.over && w.seen.jobs < jobs; i++) {
        assert_true(i < WIRE_ROUNDS_MAX);
        run_jobs();
        assert_true(wire_exchange(&w.wire, false));
    }
}

static struct seen ask(const char *method, const char *request)
{
    start(method, request);
    run_until(SIZE_MAX);
    return w.seen;
}

static void drop_cache(void)
{
    memset(w.uncached, true, sizeof w.uncached);
}

/* A sort by value shows the stored rows, so it tells what the index must give. */
static void keys_only_reads_no_row(void **state)
{
    static const char *const CASES[][3] = {
        {"KV/Range", ALL KEYS_ONLY, ALL KEYS_ONLY BY_VALUE},
        {"KV/Range", ALL KEYS_ONLY DESCEND, ALL KEYS_ONLY DESCEND BY_VALUE},
        {"KV/Range", ALL KEYS_ONLY BY_MOD, ALL KEYS_ONLY BY_VALUE},
        {"KV/Txn", TXN("\x0c", "\x0a") ALL KEYS_ONLY, TXN("\x0e", "\x0c") ALL KEYS_ONLY BY_VALUE}};
    begin(100);
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        const struct seen seen = ask(CASES[i][0], CASES[i][1]);
        assert_int_equal(seen.reads[IO] + seen.jobs, 0);
        assert_true(seen.bytes > LONG_KEY_BYTES + ROWS * 10);
        assert_int_equal(seen.crc, ask(CASES[i][0], CASES[i][2]).crc);
    }
    assert_int_equal(ask("KV/RangeStream", ALL KEYS_ONLY).reads[IO], 0);
    end();
}

static void count_move(void *arg)
{
    w.member.mvcc->moves++;
}

static void keys_only_reads_the_rows_of_keys_that_were_moved(void **state)
{
    static const char *const CASES[][2] = {{"KV/Range", ALL KEYS_ONLY},
                                           {"KV/Range", ALL KEYS_ONLY BY_MOD},
                                           {"KV/Range", ALL KEYS_ONLY "\x18\x05"},
                                           {"KV/RangeStream", ALL KEYS_ONLY},
                                           {"KV/Txn", TXN("\x0c", "\x0a") ALL KEYS_ONLY}};
    begin(100);
    for (size_t i = 0; i < sizeof CASES / sizeof *CASES; i++) {
        w.member.mvcc->lock = RPC_FIXTURE_NO_LOCK;
        const struct seen usual = ask(CASES[i][0], CASES[i][1]);
        w.member.mvcc->lock.read_done = count_move;
        const struct seen moved = ask(CASES[i][0], CASES[i][1]);
        assert_int_equal(moved.crc, usual.crc);
        assert_true(moved.reads[IO] > 0);
        assert_int_equal(w.store.open_reads, 0);
    }
    end();
}

static const char *const LISTS[][2] = {{"KV/Range", ALL},
                                       {"KV/Range", ALL DESCEND},
                                       {"KV/RangeStream", ALL},
                                       {"KV/Txn", TXN("\x0a", "\x08") ALL},
                                       {"KV/Range", ALL BY_VALUE},
                                       {"KV/Range", ALL "\x18\x3c"},      /* 60 rows */
                                       {"KV/Range", ALL "\x18\xac\x02"}}; /* 300, in one piece */
enum { PLAIN_LISTS = 4 };

static void a_cached_list_looks_most_rows_up_once(void **state)
{
    begin(100);
    for (size_t i = 0; i < PLAIN_LISTS; i++) {
        const struct seen seen = ask(LISTS[i][0], LISTS[i][1]);
        /* Twice: those that one piece could hold, and those that lie in two frames. */
        assert_in_range(seen.reads[IO], ROWS,
                        ROWS + RPC_ONE_PIECE_BYTES_MAX / 100 + seen.bytes / 8192);
        assert_int_equal(seen.jobs, 0);
    }
    end();
}

static void a_sort_by_value_does_not_measure_its_rows_again(void **state)
{
    begin(2000);
    const struct seen seen = ask("KV/Range", ALL BY_VALUE);
    assert_in_range(seen.reads[IO], ROWS, ROWS + seen.bytes / 8192);
    assert_int_equal(seen.crc, ask("KV/Range", ALL).crc);
    end();
}

static void a_list_that_misses_a_row_gets_a_status_or_is_repeated(void **state)
{
    for (size_t value_bytes = 100; value_bytes < 2000; value_bytes += 800) {
        begin(value_bytes);
        w.damaged_revision = 10;
        assert_true(ask("KV/Range", ALL).told_of_damage);
        w.damaged_revision = ROWS / 2;
        for (size_t i = 0; i < PLAIN_LISTS; i++) {
            const struct seen seen = ask(LISTS[i][0], LISTS[i][1]);
            assert_true(seen.told_of_damage || seen.refused);
        }
        end();
    }
}

static void gets_go_to_a_worker_while_they_miss_the_cache(void **state)
{
    static const char *const GETS[][2] = {{"KV/Range", ALL "\x18\x01"},
                                          {"KV/Txn", TXN("\x0c", "\x0a") ALL "\x18\x01"}};
    for (size_t i = 0; i < 2; i++) {
        begin(100);
        const uint32_t crc = ask(GETS[i][0], GETS[i][1]).crc;
        for (int turn = 0; turn < 140; turn++) {
            if (turn < 100 && turn % 10 == 0) drop_cache();
            assert_int_equal(ask(GETS[i][0], GETS[i][1]).crc, crc);
        }
        assert_int_equal(w.waits[IO], 1);
        assert_int_equal(w.waits[WORKER], 9);
        assert_int_equal(w.seen.jobs, 0);
        end();
    }
}

static void a_worker_waits_for_the_pages_of_a_watcher(void **state)
{
    begin(VALUE_BYTES_MAX);
    drop_cache();
    start("Watch/Watch", "\x0a\x08\x0a\x01\x01\x12\x01\xff\x18\x02"); /* all, from revision 2 */
    for (int i = 0; w.seen.bytes < (size_t)ROWS * VALUE_BYTES_MAX; i++) {
        assert_true(i < WIRE_ROUNDS_MAX);
        run_jobs();
        assert_true(wire_exchange(&w.wire, false));
    }
    assert_in_range(w.waits[IO], 1, 25); /* one step */
    assert_true(w.waits[WORKER] > ROWS - 50);
    end();
}

static void a_worker_waits_for_the_pages_of_a_txn(void **state)
{
    static const char *const TXNS[] = {
        /* No value of any key equals "x". Its range makes the txn serializable. */
        "\x0a\x0e\x08\x03\x10\x03\x1a\x01\x01\x3a\x01x\x82\x04\x01\xff" TXN("\x0c", "\x0a")
            ALL KEYS_ONLY,
        TXN("\x0e", "\x0c") ALL KEYS_ONLY BY_VALUE};
    for (size_t i = 0; i < sizeof TXNS / sizeof *TXNS; i++) {
        begin(100);
        const struct seen cached = ask("KV/Txn", TXNS[i]);
        assert_int_equal(cached.jobs, 0);
        drop_cache();
        const struct seen seen = ask("KV/Txn", TXNS[i]);
        assert_in_range(seen.waits[IO], 0, 4 * 8); /* a sort asks for each 8 values */
        assert_int_equal(seen.waits[IO] + seen.waits[WORKER], ROWS);
        assert_int_equal(seen.crc, cached.crc);
        end();
    }
}

static void a_worker_waits_for_the_pages_of_a_list(void **state)
{
    begin(100);
    for (size_t i = 0; i < sizeof LISTS / sizeof *LISTS; i++) {
        drop_cache();
        const struct seen seen = ask(LISTS[i][0], LISTS[i][1]);
        assert_in_range(seen.waits[IO], 0, 2 * 4); /* each pass may have to notice */
        assert_true(seen.waits[WORKER] > 50);
        assert_int_equal(seen.crc, ask(LISTS[i][0], LISTS[i][1]).crc);
    }
    end();
}

static void one_missing_page_costs_few_jobs(void **state)
{
    begin(100);
    w.uncached[100] = true;
    assert_int_equal(ask("KV/Range", ALL).jobs, 4);
    end();
}

static void a_client_may_go_while_a_job_is_out(void **state)
{
    for (size_t i = 0; i < sizeof LISTS / sizeof *LISTS; i++) {
        begin(100);
        drop_cache();
        start(LISTS[i][0], LISTS[i][1]);
        run_until(1);
        assert_int_equal(w.queued_count, 1);
        end();
    }
}

static void on_ready(void *arg)
{
    w.seen.ready = true;
}

static void an_in_process_call_is_woken_too(void **state)
{
    const struct rpc_local_opts o = {.method = rpc_method_find("etcdserverpb.KV", "Range"),
                                     .on_ready = on_ready};
    struct rpc_local *call = NULL;
    struct rpc_piece piece;
    begin(100);
    const uint32_t crc = ask("KV/Range", ALL).crc;
    drop_cache();
    w.seen = (struct seen){0};
    assert_int_equal(rpc_local_open(w.wire.thread, &o, &call), 0);
    rpc_local_send(call, bytes_str(ALL));
    for (int rc = 1; rc != 0;) {
        rc = rpc_local_read(call, &piece);
        if (rc > 0) on_message(NULL, NULL, piece.bytes);
        for (w.seen.ready = rc >= 0; !w.seen.ready; loop_run_once(w.wire.loop)) {
            assert_true(rpc_thread_pending(w.wire.thread) > 0);
            run_jobs();
        }
    }
    assert_int_equal(w.seen.crc, crc);
    assert_in_range(w.seen.waits[IO], 1, 4);
    rpc_local_close(call);
    end();
}

static void a_hash_takes_turns_on_the_workers(void **state)
{
    begin(VALUE_BYTES_MAX);
    const struct seen in_turns = ask("Maintenance/HashKV", "");
    assert_true(in_turns.jobs >= 3);
    w.times.hashes_open = 1000; /* so many must not keep a read transaction each */
    assert_int_equal(ask("Maintenance/HashKV", "").jobs, 1);
    assert_int_equal(w.seen.crc, in_turns.crc);
    w.times.hashes_open = 0;
    start("Maintenance/HashKV", "");
    run_until(2);
    end();
    assert_int_equal(w.times.hashes_open, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(keys_only_reads_no_row),
        cmocka_unit_test(keys_only_reads_the_rows_of_keys_that_were_moved),
        cmocka_unit_test(a_cached_list_looks_most_rows_up_once),
        cmocka_unit_test(a_sort_by_value_does_not_measure_its_rows_again),
        cmocka_unit_test(a_list_that_misses_a_row_gets_a_status_or_is_repeated),
        cmocka_unit_test(gets_go_to_a_worker_while_they_miss_the_cache),
        cmocka_unit_test(a_worker_waits_for_the_pages_of_a_watcher),
        cmocka_unit_test(a_worker_waits_for_the_pages_of_a_txn),
        cmocka_unit_test(a_worker_waits_for_the_pages_of_a_list),
        cmocka_unit_test(one_missing_page_costs_few_jobs),
        cmocka_unit_test(a_client_may_go_while_a_job_is_out),
        cmocka_unit_test(an_in_process_call_is_woken_too),
        cmocka_unit_test(a_hash_takes_turns_on_the_workers),
    };
    return cmocka_run_group_tests_name("rpc reads", tests, NULL, NULL);
}
