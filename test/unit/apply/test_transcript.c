/* What an entry does beside its effect on the keys. transcript.txt has each request, and after it
 * where it pauses, what it spends, what the metrics count, its log and the flags of its output. */
#include "apply/check.h"
#include "apply/pause.h"
#include "apply/txn.h"
#include "apply_fixture.h"
#include "log_lines.h"
#include "mvcc/values.h"

#define SAY(...)             log_lines_add(&said, __VA_ARGS__)
#define B(text)              bin_end(&w.a, text)
#define NEW(type, name, ...) (&(Etcdserverpb__##type){PB_BASE(etcdserverpb__##name), __VA_ARGS__})
#define PUT(k, ...)          NEW(PutRequest, put_request, .key = B(k), __VA_ARGS__)
#define RANGE(k, ...)        NEW(RangeRequest, range_request, .key = B(k), __VA_ARGS__)
#define DEL(k, ...)          NEW(DeleteRangeRequest, delete_range_request, .key = B(k), __VA_ARGS__)
#define IF(k, t, ...)                                                                              \
    NEW(Compare, compare, .key = B(k), .target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__##t,       \
        __VA_ARGS__)
#define ONE(k, t)  IF(k, t, .range_end = B(""))
#define TXN(...)   txn_of((const void *[]){__VA_ARGS__, NULL})
#define ENTRY(...) entry(#__VA_ARGS__, NEW(InternalRaftRequest, internal_raft_request, __VA_ARGS__))

static struct world w;
static struct log_lines said, logged;
static bool gate_is_open;

/* Takes compares, and the requests of the branch that follows their success. */
static txn_request *txn_of(const void *const *parts)
{
    txn_request *t = txn_new(&w.a);
    for (; *parts != NULL; parts++) {
        const ProtobufCMessageDescriptor *d = ((const ProtobufCMessage *)*parts)->descriptor;
        void *m = memcpy(arena_new(&w.a, d->sizeof_message), *parts, d->sizeof_message);
        if (d == &etcdserverpb__compare__descriptor) txn_compare(&w.a, t, m);
        if (d == &etcdserverpb__put_request__descriptor) txn_success(&w.a, t, op_put(&w.a, m));
        if (d == &etcdserverpb__range_request__descriptor) txn_success(&w.a, t, op_range(&w.a, m));
        if (d == &etcdserverpb__txn_request__descriptor) txn_success(&w.a, t, op_txn(&w.a, m));
        if (d == &etcdserverpb__delete_range_request__descriptor)
            txn_success(&w.a, t, op_delete(&w.a, m));
    }
    return t;
}

/* Refuses every other read of rows. */
static bool may_read(void *arg)
{
    gate_is_open = !gate_is_open;
    if (!gate_is_open) SAY(" (gate)");
    return gate_is_open;
}

static void say_count(const char *name, const counter *now, const counter *before)
{
    const uint64_t more = counter_get(now) - counter_get(before);
    if (more != 0) SAY(", %s %" PRIu64, name, more);
}

static void say_output(const struct apply_counts *before)
{
    const struct apply_counts *now = apply_counts(w.apply);
    const struct apply_result *r = w.out.result;
    SAY("\n  %s", w.out.kind < 0 ? "nothing" : apply_kind_name((size_t)w.out.kind));
    if (w.out.error != 0) SAY(", %s", err_symbol(w.out.error));
    if (w.out.force_snapshot) SAY(", forces a snapshot");
    if (w.out.raise_nospace) SAY(", raises NOSPACE");
    if (w.out.nospace_of != 0) SAY(", NOSPACE of %" PRIx64, w.out.nospace_of);
    if (mvcc__pins_taken(w.m)) SAY(", pins");
    say_count("puts", &now->puts, &before->puts);
    say_count("bytes", &now->put_bytes, &before->put_bytes);
    say_count("deletes", &now->deletes, &before->deletes);
    say_count("ranges", &now->ranges, &before->ranges);
    say_count("txns", &now->txns, &before->txns);
    say_count("TTL", &now->lease_ttl_s.sum, &before->lease_ttl_s.sum);
    for (size_t i = 0; r != NULL && i < r->op_count; i++) {
        SAY("%s %" PRId64 "/%zu", i == 0 ? "; revision/rows" : "", r->ops[i].revision,
            r->ops[i].row_count);
        if (r->ops[i].succeeded) SAY("+");
    }
    SAY("\n%s", logged.text);
    log_lines_init(&logged);
}

static void entry(const char *text, Etcdserverpb__InternalRaftRequest *request)
{
    static const char *const PAUSES[APPLY_PAUSE_COUNT] = {
        "none",   "path", "compare-keys", "compare-rows", "check",  "ops",        "range-keys",
        "values", "sort", "rows",         "delete",       "revoke", "checkpoint", "conf"};
    const struct apply_entry e = {++w.index, w.term, PB_ENTRY_NORMAL, pack_request(&w, request)};
    struct apply_counts before;
    uint32_t budget = w.budget;
    memcpy(&before, apply_counts(w.apply), sizeof before);
    apply_result_free(w.out.result);
    SAY("> %s\n ", text);
    const size_t holds = index_lock.holds;
    apply_begin(w.apply, &e);
    for (; apply_step(w.apply, 0, &budget, &w.out) == APPLY_MORE; budget = w.budget) {
        SAY(" %s", PAUSES[apply_pause(w.apply)]);
        assert_int_equal(budget, 0);
        assert_int_equal(w.store.reads_open, 0);
    }
    assert_int_equal(apply_pause(w.apply), APPLY_PAUSE_NONE);
    SAY(" spends %u, holds %zu", w.budget - budget, index_lock.holds - holds);
    say_output(&before);
    world_commit(&w);
}

static void single_requests(void)
{
    ENTRY(.lease_grant = NEW(LeaseGrantRequest, lease_grant_request, .id = 7, .ttl = 60));
    ENTRY(.put = PUT("a", .value = B("333"), .lease = 7));
    ENTRY(.put = PUT("b", .value = B("22"), .lease = 7, .prev_kv = true));
    ENTRY(.put = PUT("c", .value = B("1")));
    ENTRY(.put = PUT("a", .ignore_value = true, .lease = 7));
    ENTRY(.put = PUT("b", .value = B("2"), .ignore_lease = true));
    ENTRY(.put = PUT("b", .lease = 8));
    ENTRY(.delete_range = DEL("x", .prev_kv = true));
    ENTRY(.compaction = NEW(CompactionRequest, compaction_request, .revision = 3));
    ENTRY(.range = RANGE("a", .revision = 1));
    ENTRY(.range = RANGE("a", .revision = 3));
    ENTRY(.range = RANGE("a", .revision = 6));
    ENTRY(.range = RANGE("a", .revision = 7));
    ENTRY(.range = RANGE("a", .revision = 0));
}

static void transactions(void)
{
    ENTRY(.txn = TXN(ONE("x", MOD), ONE("x", CREATE), ONE("c", LEASE)));
    ENTRY(.txn = TXN(ONE("c", VALUE)));
    ENTRY(.txn = TXN(ONE("x", MOD), ONE("y", MOD), DEL("x", .prev_kv = 0)));
    ENTRY(.txn = TXN(IF("c", LEASE, .range_end = B("d")), RANGE("a", .revision = 1)));
    ENTRY(.txn = TXN(IF("a", MOD, .range_end = B("0"), .result = 1)));
    ENTRY(.txn = TXN(RANGE("a", .range_end = B("0"), .sort_order = 1, .sort_target = 4)));
    ENTRY(.txn = TXN(PUT("d", .prev_kv = true), PUT("e", .lease = 0), TXN(PUT("f", .lease = 0))));
    ENTRY(.txn = TXN(PUT("d", .ignore_value = true), PUT("e", .ignore_lease = true)));
    ENTRY(.txn = TXN(DEL("f", .prev_kv = true), RANGE("a", .limit = 1), DEL("x", .prev_kv = 0)));
    ENTRY(.txn = TXN(DEL("e", .range_end = B("0")), PUT("e", .ignore_value = true)));
    ENTRY(.txn = TXN(DEL("e", .range_end = B("0")), PUT("f", .prev_kv = true)));
}

static void leases_and_the_quota(void)
{
    Etcdserverpb__LeaseCheckpoint *two[] = {NEW(LeaseCheckpoint, lease_checkpoint, .id = 7),
                                            NEW(LeaseCheckpoint, lease_checkpoint, .id = 8)};
    ENTRY(.lease_checkpoint = NEW(LeaseCheckpointRequest, lease_checkpoint_request, 2, two));
    ENTRY(.lease_revoke = NEW(LeaseRevokeRequest, lease_revoke_request, .id = 7));
    apply_set_store_bytes(w.apply, (uint64_t)w.quota_bytes - apply_cost_put(1, 1));
    ENTRY(.put = PUT("a", .lease = 0));
    ENTRY(.put = PUT("a", .value = B("1")));
    apply_set_store_bytes(w.apply, (uint64_t)w.quota_bytes);
    ENTRY(.txn = TXN(DEL("a", .prev_kv = 0)));
    ENTRY(.alarm = NEW(AlarmRequest, alarm_request, .action = 1, .memberid = 5, .alarm = 1));
    ENTRY(.alarm = NEW(AlarmRequest, alarm_request, .action = 2, .memberid = 5, .alarm = 1));
    ENTRY(.alarm = NEW(AlarmRequest, alarm_request, .action = 1, .memberid = 5, .alarm = 2));
}

static void test_each_entry_does_the_recorded_work(void **state)
{
    log_lines_init(&said);
    log_lines_init(&logged);
    for (int sliced = 0; sliced < 2; sliced++) {
        SAY("== %s\n", sliced ? "in the smallest slices, behind a gate" : "at once");
        world_init(&w);
        w.log = &logged.face;
        w.quota_bytes = 1000;
        w.budget = sliced ? 1 : 100000;
        w.gate.may_read = sliced ? may_read : NULL;
        assert_int_equal(world_start(&w), 0);
        single_requests();
        transactions();
        leases_and_the_quota();
        world_close(&w);
    }
    log_lines_expect_file(&said, "test/unit/apply/transcript.txt");
}

static void test_a_read_counts_its_ranges_and_can_end_at_any_pause(void **state)
{
    world_open(&w);
    put(&w, "a", "1");
    put(&w, "b", "2");
    const txn_request *t = TXN(IF("a", MOD, .range_end = B("0"), .result = 1),
                               RANGE("a", .range_end = B("0")), RANGE("b", .limit = 0));
    for (int steps = 0, rc = 1; rc == 1; steps++) {
        struct apply_read *r = NULL;
        assert_int_equal(apply_read_new(&w.heap.alloc, w.m, t, &r), 0);
        for (int i = 0; i < steps && rc == 1; i++)
            rc = apply_read_step(r, &(uint32_t){0}, NULL);
        if (rc == 0) {
            assert_int_equal(apply_read_ranges(r), 3);
            assert_true(mvcc__pins_below(w.m, 2, 0)); /* any revision may still be named */
            apply_result_free(apply_read_take(r));
            assert_false(mvcc__pins_taken(w.m));
        }
        apply_read_free(r);
    }
    world_close(&w);
}

static void test_an_entry_can_be_given_up_at_any_pause(void **state)
{
    enum apply_state s = APPLY_MORE;
    for (int steps = 2; s == APPLY_MORE; steps++) {
        REQUEST(r);
        world_open(&w);
        put(&w, "a", "1");
        put(&w, "b", "2");
        apply_result_free(w.out.result);
        r.txn =
            TXN(RANGE("a", .range_end = B("0")), DEL("a", .range_end = B("0"), .prev_kv = true));
        apply_begin(w.apply, &(struct apply_entry){3, 1, PB_ENTRY_NORMAL, pack_request(&w, &r)});
        for (int i = 0; i < steps / 2 && s == APPLY_MORE; i++)
            s = apply_step(w.apply, 0, &(uint32_t){0}, &w.out);
        if (s == APPLY_MORE && steps % 2 == 0) {
            apply_abandon(w.apply);
            assert_false(mvcc__pins_taken(w.m));
        }
        world_close(&w);
    }
    assert_int_equal(s, APPLY_DONE);
}

static void test_long_values_and_many_rows_are_charged_by_their_size(void **state)
{
    static char value[3 * MVCC_BYTES_PER_ROW + 1];
    size_t pauses[APPLY_PAUSE_COUNT] = {0};
    uint32_t budget = 100;
    REQUEST(r);
    world_open(&w);
    w.nobody_waits = true;
    for (int i = 0; i <= MVCC_SLICE_KEYS; i++)
        put(&w, (char[]){(char)('a' + i / 26), (char)('a' + i % 26), 0}, "");
    put(&w, "aa", memset(value, 'v', sizeof value - 1));
    r.put = PUT("aa", .ignore_value = true);
    apply_begin(w.apply, &(struct apply_entry){++w.index, 1, .data = pack_request(&w, &r)});
    assert_int_equal(apply_step(w.apply, 0, &budget, &w.out), APPLY_DONE);
    assert_int_equal(100 - budget, 3 + 3); /* the check, the put and the row; its bytes */
    w.nobody_waits = false;
    r.put = NULL;
    r.range = RANGE("a", .range_end = B("0"));
    apply_begin(w.apply, &(struct apply_entry){++w.index, 1, .data = pack_request(&w, &r)});
    while (apply_step(w.apply, 0, &(uint32_t){MVCC_SLICE_KEYS / 16}, &w.out) == APPLY_MORE)
        pauses[apply_pause(w.apply)]++;
    assert_int_equal(pauses[APPLY_PAUSE_RANGE_ROWS], 2); /* before each slice of rows */
    world_close(&w);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_each_entry_does_the_recorded_work),
        cmocka_unit_test(test_a_read_counts_its_ranges_and_can_end_at_any_pause),
        cmocka_unit_test(test_an_entry_can_be_given_up_at_any_pause),
        cmocka_unit_test(test_long_values_and_many_rows_are_charged_by_their_size),
    };
    return cmocka_run_group_tests_name("apply: transcript", tests, NULL, NULL);
}
