/* Where the quota's reserve and the limits of memory refuse a write, to the byte. */
#include "apply_fixture.h"

#include "node/node.h"
#include "node/node_admit.h"

#define KIB UINT64_C(1024)
#define MIB (1024 * KIB)

/* The reserve begins at START, and has 16 parts. */
#define QUOTA (100 * MIB)
#define START (84 * MIB)
#define PART  MIB

enum { TINY = NODE_TINY_BYTES, SMALL = NODE_SMALL_BYTES, LARGE = SMALL + 1, VALUE_BYTES = 2000 };

static struct world w;
static struct node_status status;
static struct node_admit a;

static char *value_of(size_t bytes)
{
    char *text = arena_new(&w.a, bytes + 1);
    text[bytes] = '\0';
    return memset(text, 'v', bytes);
}

static int set_up(void **state)
{
    world_open(&w);
    put(&w, "old", value_of(VALUE_BYTES));
    world_commit(&w);
    memset(&status, 0, sizeof status);
    a = (struct node_admit){.opts = {.quota_bytes = QUOTA,
                                     .apply = w.apply,
                                     .mvcc = w.m,
                                     .status = &status,
                                     .alloc = &w.heap.alloc}};
    return 0;
}

static int tear_down(void **state)
{
    world_close(&w);
    return 0;
}

static txn_request *put_txn(const char *key, size_t value_bytes, bool compares)
{
    txn_request *t = txn_new(&w.a);
    txn_success(&w.a, t, op_put(&w.a, put_of(&w.a, key, value_of(value_bytes))));
    if (compares) txn_compare(&w.a, t, compare_new(&w.a, key, ""));
    return t;
}

static void set_store(uint64_t bytes)
{
    apply_set_store_bytes(w.apply, bytes - mvcc_run_bytes(w.m));
}

static int try_write(const txn_request *t, uint64_t cost)
{
    const int rc = node_admit_write(&a, t, cost);
    if (rc == 0) node_admit_done(&a, cost);
    return rc;
}

/* Returns the smallest size of the store at which the write is refused, or QUOTA. */
static uint64_t refused_from(const txn_request *t, uint64_t cost)
{
    uint64_t low = MIB;
    for (uint64_t high = QUOTA; low < high;) {
        const uint64_t middle = low + (high - low) / 2;
        set_store(middle);
        const uint64_t refusals = a.reserve_refusals;
        const int rc = try_write(t, cost);
        assert_true(rc == 0 || rc == E_QUOTA);
        assert_int_equal(a.reserve_refusals, refusals + (rc < 0 && t != NULL));
        *(rc == 0 ? &low : &high) = middle + (rc == 0);
    }
    set_store(QUOTA);
    assert_int_equal(try_write(t, cost), 0); /* so that it raises the alarm */
    return low;
}

static void test_each_kind_of_write_gets_its_part_of_the_reserve(void **state)
{
    const txn_request *touch = put_txn("old", VALUE_BYTES + KIB, true);
    txn_request *compaction = put_txn("compact_rev_key", 1, true);
    assert_int_equal(refused_from(touch, LARGE), QUOTA);
    a.opts.reserve_bytes = QUOTA - START;
    assert_int_equal(refused_from(NULL, 1), START);
    assert_int_equal(refused_from(put_txn("new", 1, false), LARGE), START);
    assert_int_equal(refused_from(put_txn("new", 1, false), SMALL), START + 8 * PART);
    assert_int_equal(refused_from(put_txn("old", VALUE_BYTES, false), LARGE), START);
    assert_int_equal(refused_from(put_txn("old", VALUE_BYTES + KIB + 1, true), LARGE), START);
    assert_int_equal(refused_from(touch, LARGE), START + 12 * PART - LARGE);
    assert_int_equal(refused_from(put_txn("old", VALUE_BYTES - 1, false), LARGE),
                     START + 14 * PART - LARGE);
    assert_int_equal(refused_from(touch, SMALL), START + 14 * PART);
    assert_int_equal(refused_from(touch, TINY + 1), START + 14 * PART);
    assert_int_equal(refused_from(touch, TINY), START + 15 * PART);
    assert_int_equal(refused_from(compaction, TINY), QUOTA);
    assert_false(node_announces_compaction(compaction, TINY + 1));
    compaction->success[0] = op_range(&w.a, range_of(&w.a, "compact_rev_key", ""));
    assert_false(node_announces_compaction(compaction, 1));
    assert_false(node_announces_compaction(txn_new(&w.a), 1));
    a.stuck_revision = mvcc_revision(w.m);
    assert_int_equal(refused_from(touch, SMALL), QUOTA);
    assert_false(node_admit_unsticks(&a, LARGE) || node_admit_unsticks(NULL, 1));
}

static void test_writes_in_flight_count_here_and_four_times_for_each_peer(void **state)
{
    const txn_request *touch = put_txn("old", VALUE_BYTES, true);
    a.opts.reserve_bytes = QUOTA - START;
    status.health.other_members = 2;
    for (int i = 0; i < 64; i++)
        assert_int_equal(node_admit_write(&a, touch, SMALL), 0);
    assert_int_equal(node_admit_write(&a, touch, MIB / 2), 0);
    const uint64_t here = MIB + MIB / 2;
    assert_int_equal(refused_from(touch, LARGE), START + 12 * PART - here - 4 * MIB - LARGE);
    assert_int_equal(refused_from(put_txn("new", 1, false), SMALL),
                     START + 12 * PART - here - 8 * MIB - SMALL);
    assert_int_equal(refused_from(touch, SMALL), START + 14 * PART - here);
}

static void test_a_key_may_be_touched_four_times_inside_the_reserve(void **state)
{
    static const enum node_reserve_stage BY_PART[] = {[0] = NODE_RESERVE_NO_LARGE,
                                                      [8] = NODE_RESERVE_NO_NEW_KEYS,
                                                      [14] = NODE_RESERVE_NO_UPDATES};
    const txn_request *touch = put_txn("old", VALUE_BYTES, true);
    set_store(QUOTA);
    assert_int_equal(node_admit_tick(&a), NODE_RESERVE_UNUSED);
    a.opts.reserve_bytes = QUOTA - START;
    for (int began_clear = 0; began_clear < 2; began_clear++) {
        put(&w, "old", value_of(VALUE_BYTES));
        set_store(START - began_clear);
        assert_int_equal(node_admit_tick(&a), !began_clear);
        for (int touches = 0; touches <= 4; touches++) {
            set_store(START);
            assert_int_equal(node_admit_tick(&a), NODE_RESERVE_NO_LARGE);
            assert_int_equal(try_write(touch, LARGE), touches < 4 ? 0 : E_QUOTA);
            put(&w, "old", value_of(VALUE_BYTES));
        }
    }
    for (size_t part = 0; part < sizeof BY_PART / sizeof *BY_PART; part++) {
        if (BY_PART[part] == NODE_RESERVE_UNUSED) continue;
        set_store(START + part * PART - 1);
        assert_int_equal(node_admit_tick(&a), BY_PART[part] - 1);
        set_store(START + part * PART);
        assert_int_equal(node_admit_tick(&a), BY_PART[part]);
    }
}

/* ---- memory ---- */

#define LIMIT (4800 * KIB)
#define MOST  (LIMIT / 10 * 9)

/* The write must pass exactly as long as `bytes` fit beside the memory in use. */
static void expect_need(uint64_t cost, uint64_t bytes)
{
    a.memory_used = MOST - bytes;
    assert_int_equal(try_write(NULL, cost), 0);
    a.memory_used++;
    assert_int_equal(try_write(NULL, cost), E_MEMORY_LIMIT);
    a.memory_used = 0;
}

static void test_a_large_write_needs_memory_for_its_copies_and_those_in_flight(void **state)
{
    const uint64_t buffer = LIMIT / 16;
    put(&w, "old", "uncommitted");
    const uint64_t runs = mvcc_run_bytes(w.m);
    const uint64_t large = runs + LARGE;
    a.opts.memory_bytes = LIMIT;
    expect_need(LARGE, 3 * LARGE + runs);
    assert_int_equal(node_admit_write(&a, NULL, large), 0);
    expect_need(buffer, 3 * buffer + 2 * large);
    expect_need(buffer + 1, 3 * (buffer + 1) + 3 * large + runs);
    assert_int_equal(node_buffer_bytes(LIMIT, MIB), buffer);
    assert_int_equal(node_buffer_bytes(LIMIT, 9) + node_buffer_bytes(0, 9), 18);
}

static void test_small_writes_have_an_allowance_and_tiny_ones_always_pass(void **state)
{
    a.opts.memory_bytes = LIMIT;
    a.memory_used = LIMIT;
    for (int i = 0; i < 6; i++)
        assert_int_equal(node_admit_write(&a, NULL, SMALL), 0);
    assert_int_equal(node_admit_write(&a, NULL, 4 * KIB), 0); /* a third of a buffer in all */
    assert_int_equal(try_write(NULL, TINY), 0);
    expect_need(TINY + 1, 100 * KIB + TINY + 1 + mvcc_run_bytes(w.m));
}

static void test_unfinished_requests_may_grow_only_while_there_is_memory(void **state)
{
    const size_t buffer = LIMIT / 16;
    size_t first = 0;
    size_t second = 0;
    assert_true(node_admit_unfinished(&a, &first, LIMIT) && first == 0);
    a.opts.memory_bytes = LIMIT;
    a.memory_used = MOST - mvcc_run_bytes(w.m) - 2 * (buffer + 5);
    assert_true(node_admit_unfinished(&a, &first, 5));
    assert_true(node_admit_unfinished(&a, &second, buffer));
    assert_false(node_admit_unfinished(&a, &first, 6));
    a.memory_used = LIMIT;
    assert_true(node_admit_unfinished(&a, &first, 6) && node_admit_unfinished(&a, &first, 1));
    assert_true(node_admit_unfinished(&a, &first, 0) && node_admit_unfinished(&a, &second, 0));
    assert_true(node_admit_unfinished(&a, &first, 9) && node_admit_unfinished(&a, &first, buffer));
    assert_false(node_admit_unfinished(&a, &second, 1));
}

static void expect_deletion_needs(uint64_t bytes)
{
    a.cgroup_bytes = a.cgroup_used + bytes;
    assert_true(node_admit_deletion_fits(&a, 6 * MIB));
    a.cgroup_bytes--;
    assert_false(node_admit_deletion(&a, 6 * MIB));
}

static void test_a_large_deletion_must_fit_into_the_cgroup(void **state)
{
    put(&w, "old", "uncommitted");
    const uint64_t runs = mvcc_run_bytes(w.m);
    a.cgroup_used = 5;
    assert_true(node_admit_deletion(&a, 3 * MIB));
    expect_deletion_needs(3 * MIB + 3 * runs + 7 * MIB);
    a.store_in_memory = true;
    a.reusable_bytes = MIB;
    expect_deletion_needs(3 * MIB + 3 * runs + 6 * MIB + 2 * (3 * MIB + runs));
    node_admit_deletion_done(&a, 3 * MIB);
    a.store_in_memory = false;
    a.reusable_bytes = 9 * MIB;
    expect_deletion_needs(3 * runs + 4 * MIB);
    a.cgroup_bytes = 1;
    assert_true(node_admit_deletion_fits(&a, NODE_SMALL_DELETION_BYTES));
    assert_false(node_admit_deletion_fits(&a, NODE_SMALL_DELETION_BYTES + 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_each_kind_of_write_gets_its_part_of_the_reserve,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_writes_in_flight_count_here_and_four_times_for_each_peer, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_key_may_be_touched_four_times_inside_the_reserve,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_a_large_write_needs_memory_for_its_copies_and_those_in_flight, set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_small_writes_have_an_allowance_and_tiny_ones_always_pass, set_up, tear_down),
        cmocka_unit_test_setup_teardown(
            test_unfinished_requests_may_grow_only_while_there_is_memory, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_large_deletion_must_fit_into_the_cgroup, set_up,
                                        tear_down),
    };
    return cmocka_run_group_tests_name("node: admission", tests, NULL, NULL);
}
