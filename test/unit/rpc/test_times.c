/* How calls are timed and told of, at the place where each of them ends, with a clock of the test's. */
#include <setjmp.h>
#include <stdarg.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include <cmocka.h>

#include "rpc/rpc_int.h"
#include "rpc_fixture.h"
#include "test_heap.h"

#define MS INT64_C(1000000)

enum { LINES_MAX = 8, LINE_BYTES = 64, FIELD_BYTES = 256 };

struct world {
    struct test_heap heap;
    int64_t now_ns;
    struct clock clock;
    struct log log;
    bool debug;
    bool errors_only;
    struct rpc_member member;
    struct rpc_slow_lines slow_lines;
    struct rpc_thread thread;
    struct rpc_call call;
    char lines[LINES_MAX][LINE_BYTES];
    char request[FIELD_BYTES]; /* of the last line that had one */
    size_t line_count;
    uint64_t suppressed; /* the sum of that field */
};

static uint64_t mono_ns(void *arg)
{
    return (uint64_t)((struct world *)arg)->now_ns;
}

static int64_t wall_ns(void *arg)
{
    return ((struct world *)arg)->now_ns + INT64_C(1700000000000000000);
}

static void keep_line(void *arg, const struct log_event *e)
{
    struct world *w = arg;
    assert_in_range(w->line_count, 0, LINES_MAX - 1);
    strncpy(w->lines[w->line_count++], e->msg, LINE_BYTES - 1);
    for (size_t i = 0; i < e->field_count; i++) {
        const char *name = e->fields[i].name;
        if (strcmp(name, "suppressed") == 0) w->suppressed += e->fields[i].v.u;
        if (strcmp(name, "request") == 0 || strcmp(name, "request content") == 0)
            strncpy(w->request, e->fields[i].v.str, FIELD_BYTES - 1);
    }
}

static bool is_enabled(void *arg, enum log_level level)
{
    if (((struct world *)arg)->errors_only) return level > LOG_WARN;
    return level > LOG_DEBUG || ((struct world *)arg)->debug;
}

static int setup(void **state)
{
    static struct world w;
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    w.now_ns = 1000 * MS;
    w.clock = (struct clock){mono_ns, wall_ns, &w};
    w.log = (struct log){.emit = keep_line, .arg = &w, .enabled = is_enabled};
    w.member = rpc_fixture_member(NULL, NULL);
    w.member.clock = &w.clock;
    w.member.log = &w.log;
    w.member.slow_lines = &w.slow_lines;
    w.member.warn_read_ns = 100 * MS;
    w.member.warn_unary_ns = 300 * MS;
    w.thread.member = &w.member;
    w.thread.alloc = &w.heap.alloc;
    assert_int_equal(rpc__times_new(&w.thread), 0);
    assert_int_equal(rpc__counts_new(&w.thread), 0);
    *state = &w;
    return 0;
}

static int teardown(void **state)
{
    struct world *w = *state;
    rpc__times_free(&w->thread);
    rpc__counts_free(&w->thread);
    test_heap_check_empty(&w->heap);
    return 0;
}

static void begin(struct world *w, const char *method, enum rpc_request request)
{
    bool known = false;
    memset(&w->call, 0, sizeof w->call);
    w->thread.now_ns = 0;
    w->call.t = &w->thread;
    w->call.method = rpc__find(bytes_str("etcdserverpb.KV"), bytes_str(method), &known);
    assert_non_null(w->call.method);
    w->call.timed.request = request;
    w->call.timed.start_ns = rpc__now(&w->thread);
}

static uint64_t counted(const struct histogram *h)
{
    uint64_t n = 0;
    for (size_t i = 0; i <= HISTOGRAM_BUCKETS_MAX; i++)
        n += counter_get(&h->bucket[i]);
    return n;
}

static void a_read_is_timed_from_when_it_could_be_done(void **state)
{
    struct world *w = *state;
    begin(w, "Range", RPC_REQUEST_RANGE);
    w->now_ns += 5 * MS;
    w->thread.now_ns = 0; /* it waited: another round of the loop */
    rpc__timed_look(&w->call);
    w->now_ns += 2 * MS;
    rpc__timed_end(&w->call, GRPC_OK);
    const struct rpc_times *t = w->thread.times;
    assert_int_equal(counter_get(&t->request[RPC_REQUEST_RANGE][1].sum), 7 * MS);
    assert_int_equal(counter_get(&t->range[1].sum), 2 * MS);
    assert_int_equal(counter_get(&t->ranges), 1);
    assert_int_equal(w->line_count, 0);
}

static void a_read_that_found_no_leader_is_no_range(void **state)
{
    struct world *w = *state;
    begin(w, "Range", RPC_REQUEST_RANGE);
    rpc__timed_end(&w->call, GRPC_UNAVAILABLE);
    const struct rpc_times *t = w->thread.times;
    assert_int_equal(counted(&t->request[RPC_REQUEST_RANGE][0]), 1);
    assert_int_equal(counted(&t->range[0]) + counted(&t->range[1]), 0);
}

static void expect_put(struct world *w, int rc, uint64_t good, uint64_t bad)
{
    const struct rpc_times *t = w->thread.times;
    begin(w, "Put", RPC_REQUEST_PUT);
    w->call.job.wait.rc = rc;
    rpc__timed_end(&w->call, err_grpc_code(rc));
    assert_int_equal(counted(&t->request[RPC_REQUEST_PUT][1]), good);
    assert_int_equal(counted(&t->request[RPC_REQUEST_PUT][0]), bad);
}

static void a_write_fails_only_when_raft_does_not_take_it(void **state)
{
    struct world *w = *state;
    expect_put(w, 0, 1, 0);
    expect_put(w, E_KEY_NOT_FOUND, 2, 0);
    expect_put(w, E_TIMEOUT, 3, 0);
    expect_put(w, E_DEADLINE_EXCEEDED, 3, 1);
    expect_put(w, E_TOO_MANY_REQUESTS, 3, 1); /* turned away before: not counted */
}

static void what_is_slow_is_told(void **state)
{
    struct world *w = *state;
    static const uint8_t KEY[] = {0x0a, 3, 'k', 'e', 'y'};
    begin(w, "Range", RPC_REQUEST_RANGE);
    w->thread.handling = &w->call;
    w->thread.message = bytes_of(KEY, sizeof KEY);
    w->now_ns += 101 * MS;
    rpc__timed_end(&w->call, GRPC_OK);
    assert_int_equal(w->line_count, 2);
    assert_string_equal(w->lines[0], "apply request took too long");
    assert_string_equal(w->lines[1], "trace");
    assert_string_equal(w->request, "key:\"key\"");
    assert_int_equal(counter_get(&w->thread.times->slow), 1);
    w->now_ns += 200 * MS; /* 301 in all */
    rpc__timed_end(&w->call, GRPC_OK);
    assert_int_equal(w->line_count, 5);
    assert_string_equal(w->lines[4], "request stats");
}

/* Returns the lines about so many reads that have each taken a second. */
static size_t lines_of_slow_reads(struct world *w, int count)
{
    size_t lines = 0;
    for (int i = 0; i < count; i++) {
        begin(w, "Range", RPC_REQUEST_RANGE);
        w->call.timed.start_ns -= 1000 * MS;
        w->line_count = 0;
        rpc__timed_end(&w->call, GRPC_OK);
        lines += w->line_count;
    }
    return lines;
}

static void an_overload_does_not_flood_the_log(void **state)
{
    struct world *w = *state;
    w->now_ns = 5000 * MS;
    assert_int_equal(lines_of_slow_reads(w, 1000), 3 * 100);
    assert_int_equal(counter_get(&w->thread.times->slow), 1000);
    w->now_ns += 500 * MS;
    assert_int_equal(lines_of_slow_reads(w, 1000), 3 * 50);
    assert_int_equal(w->suppressed, 3 * 900);
    w->debug = true;
    assert_int_equal(lines_of_slow_reads(w, 1000), 3 * 1000);
}

static void a_slow_read_is_counted_at_any_level(void **state)
{
    struct world *w = *state;
    w->errors_only = true;
    begin(w, "Range", RPC_REQUEST_RANGE);
    w->now_ns += 301 * MS;
    rpc__timed_end(&w->call, GRPC_OK);
    assert_int_equal(w->line_count, 0);
    assert_int_equal(counter_get(&w->thread.times->slow), 1);
}

static void at_level_debug_each_call_is_told(void **state)
{
    struct world *w = *state;
    w->debug = true;
    begin(w, "Compact", RPC_REQUEST_NONE);
    rpc__timed_end(&w->call, GRPC_OK);
    assert_int_equal(w->line_count, 1);
    assert_string_equal(w->lines[0], "request stats");
    begin(w, "RangeStream", RPC_REQUEST_NONE); /* streams are not */
    rpc__timed_end(&w->call, GRPC_OK);
    assert_int_equal(w->line_count, 1);
}

static void methods_are_timed_when_asked_for(void **state)
{
    struct world *w = *state;
    struct histogram sum;
    memset(&sum, 0, sizeof sum);
    w->member.times_methods = true;
    begin(w, "RangeStream", RPC_REQUEST_NONE);
    w->now_ns += 20 * MS;
    rpc__timed_end(&w->call, GRPC_OK);
    for (size_t m = 0; m < rpc_method_count(); m++)
        rpc_thread_handling(&w->thread, m, &sum);
    assert_int_equal(counted(&sum), 1);
    assert_int_equal(counter_get(&sum.bucket[2]), 1); /* up to 25 ms */
}

#define CASE(f) cmocka_unit_test_setup_teardown(f, setup, teardown)

int main(void)
{
    const struct CMUnitTest tests[] = {
        CASE(a_read_is_timed_from_when_it_could_be_done),
        CASE(a_read_that_found_no_leader_is_no_range),
        CASE(a_write_fails_only_when_raft_does_not_take_it),
        CASE(what_is_slow_is_told),
        CASE(an_overload_does_not_flood_the_log),
        CASE(a_slow_read_is_counted_at_any_level),
        CASE(at_level_debug_each_call_is_told),
        CASE(methods_are_timed_when_asked_for),
    };
    return cmocka_run_group_tests_name("rpc: times", tests, NULL, NULL);
}
