/* What is found out about a write before it is proposed: its footprint, its cost, the keys that it
 * deletes, and the rows that it will read. */
#include "apply_fixture.h"

#include "apply/check.h"
#include "apply/deletion.h"
#include "apply/footprint.h"
#include "apply/probe.h"
#include "base/prng.h"

static struct world w;
static char rows_read[64];
static char damaged; /* the key whose row is; 0: none */

/* Notes the first letter of the row's key. */
static int get_row(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    struct pb_kv kv;
    assert_int_equal(store_get(r, t, key, value), 0);
    assert_int_equal(pb_kv_decode(*value, &kv), 0);
    const size_t count = strlen(rows_read);
    if (count + 1 < sizeof rows_read) rows_read[count] = (char)kv.key.data[0];
    return kv.key.data[0] == (uint8_t)damaged ? E_CORRUPT : 0;
}

/* The keys a to d have values of three bytes. "b" is written at 3, 6 and 7. */
static int set_up(void **state)
{
    world_open(&w);
    for (const char *key = "abcdbb"; *key != '\0'; key++)
        put(&w, (char[]){*key, '\0'}, "val");
    world_commit(&w);
    w.store.face.get = get_row;
    damaged = 0;
    return 0;
}

static int tear_down(void **state)
{
    world_close(&w);
    return 0;
}

/* Returns a txn with a read, and in its other branch a txn with these ops, which end with NULL. */
static txn_request *nested(request_op *const *ops)
{
    txn_request *t = txn_new(&w.a);
    txn_request *inner = txn_new(&w.a);
    txn_success(&w.a, t, op_range(&w.a, range_of(&w.a, "none", "")));
    txn_failure(&w.a, t, op_txn(&w.a, inner));
    for (; *ops != NULL; ops++)
        txn_success(&w.a, inner, *ops);
    return t;
}

#define TXN(...) nested((request_op *[]){__VA_ARGS__, NULL})

enum keeps { NOTHING, VALUE, LEASE, PREV_KV };

static request_op *put_op(const char *key, const char *value, enum keeps keeps)
{
    Etcdserverpb__PutRequest *p = put_of(&w.a, key, value);
    p->ignore_value = keeps == VALUE;
    p->ignore_lease = keeps == LEASE;
    p->prev_kv = keeps == PREV_KV;
    return op_put(&w.a, p);
}

static request_op *delete_op(const char *key, const char *end, bool prev_kv)
{
    Etcdserverpb__DeleteRangeRequest *d = delete_of(&w.a, key, end);
    d->prev_kv = prev_kv;
    return op_delete(&w.a, d);
}

/* Makes `call` with each of its allocations failing, and then with none. */
#define INSIST(call)                                                                               \
    for (size_t nth = 1, failed = true; failed; nth++) {                                           \
        w.heap.fail_at = w.heap.allocation_count + nth;                                            \
        const int rc_ = (call);                                                                    \
        failed = w.heap.allocation_count >= w.heap.fail_at;                                        \
        w.heap.fail_at = 0;                                                                        \
        assert_int_equal(rc_, failed ? E_NOMEM : 0);                                               \
    }

static void expect_footprint(const txn_request *t, int64_t since, struct apply_footprint expected)
{
    struct apply_footprint f;
    INSIST(apply_footprint(w.m, t, since, &w.heap.alloc, &f));
    assert_int_equal(f.creates, expected.creates);
    assert_int_equal(f.growth_bytes, expected.growth_bytes);
    assert_int_equal(f.rewrites, expected.rewrites);
}

static void test_the_footprint_is_that_of_the_worst_put(void **state)
{
    expect_footprint(TXN(put_op("new", "v", NOTHING)), 1,
                     (struct apply_footprint){true, INT64_MIN, 0});
    expect_footprint(TXN(put_op("a", "v", NOTHING)), 1, (struct apply_footprint){false, -2, 0});
    expect_footprint(TXN(put_op("a", "", VALUE)), 1, (struct apply_footprint){false, 0, 0});
    expect_footprint(TXN(put_op("a", "val", LEASE)), 1, (struct apply_footprint){false, 11, 0});
    const txn_request *t =
        TXN(put_op("b", "v", NOTHING), put_op("c", "value", NOTHING), put_op("a", "val", NOTHING));
    expect_footprint(t, 2, (struct apply_footprint){false, 2, 2});
    expect_footprint(t, 6, (struct apply_footprint){false, 2, 1});
    expect_footprint(t, 99, (struct apply_footprint){false, 2, 2});
    assert_int_equal(feed_txn(&w, TXN(delete_op("b", "", false))->failure[0]->request_txn),
                     APPLY_DONE);
    put(&w, "b", "");
    put(&w, "b", "");
    expect_footprint(t, 7, (struct apply_footprint){false, 3, 1});
}

static void test_a_kept_value_costs_its_length_and_a_kept_lease_is_listed(void **state)
{
    const txn_request *t = TXN(put_op("a", "", VALUE), put_op("b", "v", LEASE),
                               put_op("new", "", VALUE), put_op("c", "", VALUE),
                               put_op("d", "v", LEASE));
    uint64_t plain = 0;
    uint64_t cost = 0;
    struct buf keys;
    INSIST(apply_cost_txn(t, &w.heap.alloc, &plain));
    INSIST(apply_cost_with_kept_values(w.m, t, &w.heap.alloc, &cost));
    assert_int_equal(cost, plain + 2 * (2 + strlen("val")));
    buf_init(&keys, &w.heap.alloc, 100);
    INSIST((buf_reset(&keys), apply_txn_kept_leases(t, &w.heap.alloc, &keys)));
    assert_span(buf_bytes(&keys), "\n\1b\n\1d");
    buf_deinit(&keys);
}

static void test_negative_revisions_are_settled(void **state)
{
    request_op *ops[] = {op_range(&w.a, range_of(&w.a, "a", "")), put_op("b", "v", NOTHING),
                         op_range(&w.a, range_of(&w.a, "a", "")), NULL};
    ops[0]->request_range->revision = 1;
    ops[2]->request_range->revision = -1;
    INSIST(apply_txn_settle(nested(ops), &w.heap.alloc));
    assert_true(ops[0]->request_range->revision == 1 && ops[2]->request_range->revision == 0);
}

static void test_the_operand_of_another_target_must_be_zero(void **state)
{
    txn_request *t = txn_new(&w.a);
    compare_request *c = compare_new(&w.a, "a", "");
    txn_compare(&w.a, t, c);
    c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
    c->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL;
    c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION;
    for (c->version = 0; c->version < 2; c->version++)
        assert_int_equal(apply_check_txn(t, 9, &w.heap.alloc), c->version ? E_COMPARE_OPERAND : 0);
    c->target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
    for (size_t i = 0; i < 3; i++) {
        c->value = bin(&w.a, (const char *[]){"", "0", "1"}[i]);
        assert_int_equal(apply_check_txn(t, 9, &w.heap.alloc), i == 2 ? E_COMPARE_OPERAND : 0);
    }
    c->result++;
    assert_int_equal(apply_check_txn(t, 9, &w.heap.alloc), E_COMPARE_UNKNOWN);
    c->result--;
    c->target++;
    assert_int_equal(apply_check_txn(t, 9, &w.heap.alloc), E_COMPARE_UNKNOWN);
}

/* ---- deletions ---- */

static int measure(const txn_request *t, size_t steps_max, struct apply_deletion_cost *cost)
{
    struct apply_deletion d;
    int rc = apply_deletion_init(&d, t, &w.heap.alloc);
    if (rc == 0) rc = apply_deletion_measure(&d, w.m, steps_max, cost);
    apply_deletion_deinit(&d);
    return rc;
}

static void test_each_key_of_the_deleted_ranges_counts_once(void **state)
{
    static const char *const BOUNDS[] = {"", "a", "b", "c", "d", "e", "0"};
    struct prng r;
    prng_init(&r, 1);
    for (int round = 0; round < 300; round++) {
        request_op *ops[5] = {put_op("x", "v", NOTHING)};
        struct apply_deletion_cost expected = {0};
        struct apply_deletion_cost cost;
        unsigned deleted = 0;
        bool prev_kv = false;
        for (size_t i = 1; i <= (size_t)round % 4; i++) {
            const unsigned key = (unsigned)prng_below(&r, 6);
            const unsigned end = (unsigned)prng_below(&r, 7);
            ops[i] = delete_op(BOUNDS[key], BOUNDS[end], prng_below(&r, 3) == 0);
            if (key == 0 || end <= key) continue;
            deleted |= (1U << end) - (1U << key);
            prev_kv |= ops[i]->request_delete_range->prev_kv;
        }
        for (unsigned key = 1; key <= 4; key++) {
            if (deleted >> key & 1) apply_deletion_add(&expected, 1, prev_kv);
        }
        INSIST(measure(nested(ops), 3, &cost));
        assert_memory_equal(&cost, &expected, sizeof cost);
        assert_true(cost.bytes <= apply_deletion_bytes_max(w.m));
    }
    const txn_request *two = TXN(delete_op("a", "b", false), delete_op("c", "d", false));
    assert_int_equal(measure(two, 1, &(struct apply_deletion_cost){0}), E_AGAIN);
    assert_int_equal(measure(two, 2, &(struct apply_deletion_cost){0}), 0);
}

/* A tombstone takes 15 bytes beside its key in the run, and 40 in a page with 4,080 for rows. */
static void test_a_long_key_costs_whole_pages(void **state)
{
    static const uint64_t PAGE_SHARES[][2] = {{1, 41},      {2000, 2048}, {2001, 4096},
                                              {4040, 4096}, {4041, 8192}, {8136, 8192},
                                              {8137, 12288}};
    for (size_t i = 0; i < sizeof PAGE_SHARES / sizeof *PAGE_SHARES; i++) {
        struct apply_deletion_cost cost = {1, 1};
        apply_deletion_add(&cost, PAGE_SHARES[i][0], i == 0);
        assert_int_equal(cost.keys, 2);
        assert_int_equal(cost.bytes, 1 + 15 + PAGE_SHARES[i][0] + PAGE_SHARES[i][1] +
                                         (i == 0 ? sizeof(struct mvcc_row) : 0));
    }
}

/* ---- probes ---- */

static int probe(struct apply_probe p, const void *request)
{
    memset(rows_read, 0, sizeof rows_read);
    p.mvcc = w.m;
    p.alloc = &w.heap.alloc;
    return apply_probe(&p, request);
}

static void expect_reads(const void *request, const char *to_apply, const char *to_respond)
{
    for (int responses = 0; responses < 2; responses++) {
        const struct apply_probe p = {.responses = responses, .rows_left = 99, .bytes_left = 9999};
        const char *expected = responses ? to_respond : to_apply;
        damaged = 0;
        assert_int_equal(probe(p, request), 0);
        assert_string_equal(rows_read, expected);
        damaged = expected[0];
        assert_int_equal(probe(p, request), damaged != 0 ? E_CORRUPT : 0);
        assert_int_equal(strlen(rows_read), damaged != 0);
    }
}

static void test_a_probe_reads_the_rows_that_the_write_will(void **state)
{
    Etcdserverpb__RangeRequest *range = range_of(&w.a, "a", "d");
    txn_request *t = TXN(op_range(&w.a, range));
    expect_reads(TXN(put_op("a", "", VALUE), put_op("b", "", PREV_KV), put_op("c", "", LEASE),
                     put_op("d", "", NOTHING)),
                 "ac", "abc");
    expect_reads(put_op("a", "", VALUE)->request_put, "a", "a");
    expect_reads(TXN(delete_op("a", "c", false), delete_op("c", "0", true)), "", "cd");
    expect_reads(delete_op("a", "", true)->request_delete_range, "", "a");
    range->limit = 2;
    expect_reads(t, "", "ab");
    range->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    expect_reads(t, "", "abc");
    range->keys_only = true;
    expect_reads(t, "", "");
    range->sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    range->sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
    expect_reads(t, "abc", "abc");
    range->revision = 99;
    expect_reads(t, "", "");
    for (int target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE; target > 1; target--) {
        txn_compare(&w.a, t, compare_new(&w.a, (char[]){(char)('e' - target), '\0'}, ""));
        t->compare[t->n_compare - 1]->target = (Etcdserverpb__Compare__CompareTarget)target;
    }
    expect_reads(t, "ab", "ab");
}

static bool twice(void *arg)
{
    return strlen(rows_read) < 2;
}

static void test_a_probe_ends_at_its_limits(void **state)
{
    const void *all = delete_op("a", "0", true)->request_delete_range;
    const struct apply_probe limits[] = {
        {.responses = true, .rows_left = 2, .bytes_left = 999},
        {.responses = true, .rows_left = 99, .bytes_left = 2 * 14},
        {.responses = true, .rows_left = 99, .bytes_left = 999, .gate.may_read = twice}};
    for (size_t i = 0; i < sizeof limits / sizeof *limits; i++) {
        assert_int_equal(probe(limits[i], all), E_AGAIN);
        assert_string_equal(rows_read, "ab");
    }
    const void *kept = TXN(put_op("a", "", VALUE), put_op("b", "", VALUE), put_op("c", "", VALUE));
    assert_int_equal(probe(limits[1], kept), E_AGAIN);
    assert_string_equal(rows_read, "ab");
    assert_int_equal(
        probe((struct apply_probe){.responses = true, .rows_left = 4, .bytes_left = 43}, all), 0);
}

static void test_a_suspended_result_names_its_oldest_revision(void **state)
{
    txn_request *t = txn_new(&w.a);
    for (int64_t revision = 3; revision < 6; revision++) {
        Etcdserverpb__RangeRequest *range = range_of(&w.a, "a", "");
        range->revision = revision % 5;
        txn_success(&w.a, t, op_range(&w.a, range));
    }
    assert_int_equal(feed_txn(&w, t), APPLY_DONE);
    assert_int_equal(apply_result_suspend(w.out.result), 3);
    for (size_t i = 1; i < w.out.result->op_count; i++)
        assert_true(w.out.result->ops[i].view->suspended);
    REQUEST(alone);
    alone.range = t->success[1]->request_range;
    assert_int_equal(feed(&w, &alone), APPLY_DONE);
    assert_int_equal(apply_result_suspend(w.out.result), 4);
}

static void test_no_walk_of_a_deep_transaction_keeps_memory(void **state)
{
    txn_request *t = TXN(delete_op("b", "0", false), put_op("c", "", VALUE));
    const size_t before = w.heap.live_bytes;
    const struct alloc *alloc = &w.heap.alloc;
    struct apply_probe p = {w.m, alloc, .rows_left = 99, .bytes_left = 999};
    struct apply_deletion deletion;
    struct buf out;
    uint64_t cost = 0;
    for (int depth = 0; depth < 40; depth++)
        t = TXN(op_txn(&w.a, t));
    buf_init(&out, alloc, 4096);
    assert_int_equal(apply_check_txn(t, 999, alloc), E_DUPLICATE_KEY);
    assert_int_equal(apply_txn_settle(t, alloc), 0);
    assert_int_equal(apply_txn_kept_leases(t, alloc, &out), 0);
    assert_int_equal(apply_probe(&p, &t->base), 0);
    assert_int_equal(apply_footprint(w.m, t, 1, alloc, &(struct apply_footprint){0}), 0);
    assert_int_equal(apply_cost_with_kept_values(w.m, t, alloc, &cost), 0);
    assert_int_equal(cost, apply_cost_put(1, 2 + 3)); /* the value has a tag and a length */
    assert_int_equal(apply_deletion_init(&deletion, t, alloc), 0);
    apply_deletion_deinit(&deletion);
    buf_deinit(&out);
    assert_int_equal(w.heap.live_bytes, before);
}

static void test_every_compare_and_every_op_of_a_transaction_counts(void **state)
{
    txn_request *t = txn_new(&w.a);
    struct buf packed;
    txn_compare(&w.a, t, compare_new(&w.a, "a", ""));
    txn_compare(&w.a, t, compare_new(&w.a, "", "longer"));
    for (int i = 0; i < 2; i++) {
        txn_success(&w.a, t, op_range(&w.a, range_of(&w.a, "a", "")));
        txn_failure(&w.a, t, op_range(&w.a, range_of(&w.a, "a", "")));
        t->success[i]->request_range->serializable = true;
        t->failure[i]->request_range->serializable = i == 0;
    }
    assert_int_equal(apply_check_txn(t, 9, &w.heap.alloc), E_EMPTY_KEY);
    assert_false(apply_txn_is_serializable(t));
    t->failure[1]->request_range->serializable = true;
    assert_true(apply_txn_is_serializable(t));
    buf_init(&packed, &w.heap.alloc, 4096);
    assert_int_equal(apply_txn_pack(t, &w.heap.alloc, &packed), 0);
    assert_int_equal(packed.len, pb_packed_size(&t->base));
    buf_deinit(&packed);
}

static void test_no_deletion_costs_more_than_the_bound(void **state)
{
    struct apply_deletion_cost all = {0};
    for (uint64_t i = 0; i < mvcc_live_count(w.m); i++)
        apply_deletion_add(&all, 1, true);
    const uint64_t of_keys = 3 * (uint64_t)mvcc_index_bytes(w.m);
    assert_in_range(apply_deletion_bytes_max(w.m) - of_keys, all.bytes, 2 * all.bytes);
    const uint64_t beside_key = (apply_deletion_bytes_max(w.m) - of_keys) / all.keys;
    for (size_t len = 1; len < 9000; len++) {
        struct apply_deletion_cost one = {0};
        apply_deletion_add(&one, len, true);
        assert_true(one.bytes <= beside_key + 3 * len);
    }
}

/* Adds more keys than two steps through the index visit. */
static int64_t put_many(void)
{
    const int count = 2 * MVCC_SLICE_KEYS + 1;
    mvcc_entry_begin(w.m);
    for (int i = 0; i < count; i++) {
        const uint8_t key[] = {'k', (uint8_t)(i >> 8), (uint8_t)i};
        assert_int_equal(mvcc_write_put(w.m, bytes_of(key, sizeof key), BYTES_EMPTY, 0, NULL), 0);
    }
    mvcc_entry_seal(w.m, w.index + 1, w.term);
    return count;
}

static size_t reads_begun;

static int count_read(void *arg, struct backend_read **out, struct errmsg *em)
{
    reads_begun++;
    return store_read_begin(arg, out, em);
}

static void test_a_long_range_is_measured_and_probed_in_steps(void **state)
{
    const int64_t count = put_many();
    const txn_request *t = TXN(delete_op("k", "l", true));
    struct apply_deletion_cost cost = {0};
    assert_int_equal(measure(t, 2, &cost), E_AGAIN);
    assert_int_equal(cost.keys, 0);
    INSIST(measure(t, 3, &cost));
    assert_int_equal(cost.keys, count);
    /* Each step has its own read transaction, and all but the last count as 32 rows. */
    world_commit(&w);
    w.store.face.read_begin = count_read;
    struct apply_probe p = {w.m, &w.heap.alloc, true, .rows_left = 9999, .bytes_left = 99999};
    assert_int_equal(apply_probe(&p, &t->base), 0);
    assert_int_equal(9999 - p.rows_left, count + 2 * (int64_t)32);
    assert_int_equal(reads_begun, 3);
    p.rows_left = MVCC_SLICE_KEYS + 32;
    assert_int_equal(apply_probe(&p, &t->base), E_AGAIN);
    assert_int_equal(p.rows_left, 0);
    p.rows_left = MVCC_SLICE_KEYS + 32 + 1; /* which allows a second step */
    assert_int_equal(apply_probe(&p, &t->base), E_AGAIN);
    assert_int_equal(p.rows_left, -32);
}

/* Gives four bytes at a time, and notes their offset. */
static int get_part(struct backend_read *r, struct bytes key, size_t offset,
                    struct backend_part *part)
{
    struct bytes whole;
    assert_int_equal(store_get(r, TABLE_KEY, key, &whole), 0);
    assert_int_equal(backend_part_of(whole, offset, part), 0);
    if (part->bytes.len > 4) part->bytes.len = 4;
    rows_read[strlen(rows_read)] = (char)('0' + offset / 4);
    return offset % 4 == 0 ? 0 : E_CORRUPT;
}

static void test_a_probe_decompresses_only_the_values_that_apply_will(void **state)
{
    const struct apply_probe p = {.responses = true, .rows_left = 99, .bytes_left = 999};
    w.store.face.get_part = get_part;
    assert_int_equal(probe(p, TXN(put_op("a", "", VALUE), op_new(&w.a), put_op("b", "", LEASE),
                                  delete_op("c", "", true))),
                     0);
    assert_string_equal(rows_read, "0123bc");
}

/* The index has no length for a row that an entry in progress has replaced. */
static void test_a_row_that_is_being_replaced_is_read_for_its_length(void **state)
{
    const txn_request *t = TXN(put_op("a", "", VALUE), put_op("e", "", VALUE));
    uint64_t cost = 0;
    put(&w, "e", "");
    mvcc_entry_begin(w.m);
    assert_int_equal(mvcc_write_put(w.m, bytes_str("a"), bytes_str("longer"), 0, NULL), 0);
    assert_int_equal(apply_cost_with_kept_values(w.m, t, &w.heap.alloc, &cost), 0);
    assert_int_equal(cost, apply_cost_put(1, 2 + 3) + apply_cost_put(1, 0));
    damaged = 'a';
    expect_footprint(t, 1, (struct apply_footprint){true, 0, 0});
    mvcc_entry_abandon(w.m);
}

static void test_an_estimate_fails_without_memory_for_its_view(void **state)
{
    const txn_request *t = TXN(put_op("a", "", VALUE), delete_op("b", "0", false));
    struct mvcc_view views[PINS_PER_BLOCK];
    struct apply_deletion d;
    assert_int_equal(apply_deletion_init(&d, t, &w.heap.alloc), 0);
    for (size_t i = 0; i < PINS_PER_BLOCK; i++)
        assert_int_equal(mvcc_view_open(w.m, 0, &views[i]), 0);
    w.heap.fail_at = 1;
    w.heap.fail_on = true;
    assert_int_equal(apply_cost_with_kept_values(w.m, t, &w.heap.alloc, &(uint64_t){0}), E_NOMEM);
    assert_int_equal(apply_footprint(w.m, t, 1, &w.heap.alloc, &(struct apply_footprint){0}),
                     E_NOMEM);
    assert_int_equal(apply_deletion_measure(&d, w.m, 9, &(struct apply_deletion_cost){0}), E_NOMEM);
    for (size_t i = 0; i < PINS_PER_BLOCK; i++)
        mvcc_view_close(&views[i]);
    apply_deletion_deinit(&d);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test_setup_teardown(test_the_footprint_is_that_of_the_worst_put, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(
            test_a_kept_value_costs_its_length_and_a_kept_lease_is_listed, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_negative_revisions_are_settled, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_the_operand_of_another_target_must_be_zero, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_each_key_of_the_deleted_ranges_counts_once, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_long_key_costs_whole_pages, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_probe_reads_the_rows_that_the_write_will, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_probe_ends_at_its_limits, set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_suspended_result_names_its_oldest_revision, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_no_walk_of_a_deep_transaction_keeps_memory, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_every_compare_and_every_op_of_a_transaction_counts,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_no_deletion_costs_more_than_the_bound, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_long_range_is_measured_and_probed_in_steps, set_up,
                                        tear_down),
        cmocka_unit_test_setup_teardown(test_a_probe_decompresses_only_the_values_that_apply_will,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_a_row_that_is_being_replaced_is_read_for_its_length,
                                        set_up, tear_down),
        cmocka_unit_test_setup_teardown(test_an_estimate_fails_without_memory_for_its_view, set_up,
                                        tear_down),
    };
    return cmocka_run_group_tests_name("apply: estimates", tests, NULL, NULL);
}
