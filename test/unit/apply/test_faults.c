/* An allocation or a read fails: the entry ends the process and nothing of it is sealed. */
#include "apply/pause.h"
#include "apply_fixture.h"

#define NEW(type, name, ...) (&(type){PB_BASE(name), __VA_ARGS__})
#define ADD(...)                                                                                   \
    script_add(                                                                                    \
        w, s,                                                                                      \
        NEW(Etcdserverpb__InternalRaftRequest, etcdserverpb__internal_raft_request, __VA_ARGS__))

enum { ENTRIES_MAX = 32 };

struct script {
    struct apply_entry entries[ENTRIES_MAX];
    size_t count;
    int64_t revisions[ENTRIES_MAX + 1]; /* of the store behind each entry, without failures */
};

static void script_add(struct world *w, struct script *s, Etcdserverpb__InternalRaftRequest *r)
{
    s->entries[s->count++] = (struct apply_entry){.data = pack_request(w, r)};
}

static void script_txn(struct world *w, struct script *s)
{
    txn_request *t = txn_new(&w->a);
    txn_compare(&w->a, t, compare_new(&w->a, "key", "kez"));
    Etcdserverpb__DeleteRangeRequest *d = delete_of(&w->a, "key2", "key4");
    d->prev_kv = 1;
    txn_request *in = txn_new(&w->a);
    txn_success(&w->a, in, op_range(&w->a, range_of(&w->a, "a", "0")));
    txn_failure(&w->a, t, op_range(&w->a, range_of(&w->a, "key0", "0")));
    txn_failure(&w->a, t, op_put(&w->a, put_of(&w->a, "new", "x")));
    txn_failure(&w->a, t, op_delete(&w->a, d));
    txn_failure(&w->a, t, op_txn(&w->a, in));
    REQUEST(r);
    r.txn = t;
    script_add(w, s, &r);
}

static void script_leases(struct world *w, struct script *s)
{
    REQUEST(grant);
    Etcdserverpb__LeaseGrantRequest g = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    g.id = 7;
    g.ttl = 60;
    grant.lease_grant = &g;
    script_add(w, s, &grant);
    REQUEST(put);
    put.put = put_of(&w->a, "leased", "v");
    put.put->lease = 7;
    put.put->prev_kv = 1;
    script_add(w, s, &put);
    script_add(w, s, &put);
    REQUEST(revoke);
    Etcdserverpb__LeaseRevokeRequest q = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    q.id = 7;
    revoke.lease_revoke = &q;
    script_add(w, s, &revoke);
}

static void script_conf(struct world *w, struct script *s)
{
    struct pb_conf_change cc = {
        .id = 5,
        .type = PB_ADD_NODE,
        .node_id = 0xb2,
        .context = bytes_str("{\"id\":178,\"peerURLs\":[\"http://b:2380\"]}")};
    struct buf out;
    buf_init(&out, &w->store_heap.alloc, 4096);
    assert_int_equal(pb_conf_change_put(&cc, &out), 0);
    s->entries[s->count++] = (struct apply_entry){.type = PB_ENTRY_CONF_CHANGE,
                                                  .data = arena_copy(&w->a, buf_bytes(&out))};
    buf_deinit(&out);
}

static void script_cluster(struct world *w, struct script *s)
{
    ADD(.cluster_version_set = NEW(Membershippb__ClusterVersionSetRequest,
                                   membershippb__cluster_version_set_request, (char[]){"3.7.0"}));
    ADD(.downgrade_info_set = NEW(Membershippb__DowngradeInfoSetRequest,
                                  membershippb__downgrade_info_set_request, .enabled = false));
    ADD(.cluster_member_attr_set = NEW(Membershippb__ClusterMemberAttrSetRequest,
                                       membershippb__cluster_member_attr_set_request, SELF));
    for (int action = 2; action >= 0; action--) {
        ADD(.alarm = NEW(Etcdserverpb__AlarmRequest, etcdserverpb__alarm_request,
                         (Etcdserverpb__AlarmRequest__AlarmAction)action, 5,
                         ETCDSERVERPB__ALARM_TYPE__NOSPACE));
    }
}

/* Nesting beyond a walk's first levels, more views than the first block of pins has, and a sort. */
static void script_reads(struct world *w, struct script *s)
{
    txn_request *t = txn_new(&w->a);
    Etcdserverpb__RangeRequest *old = range_of(&w->a, "a", "0");
    Etcdserverpb__PutRequest *kept = put_of(&w->a, "key0", "");
    Etcdserverpb__RangeRequest *counts = range_of(&w->a, "none", "");
    old->revision = 5;
    old->sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
    kept->ignore_value = kept->prev_kv = true;
    txn_success(&w->a, t, op_put(&w->a, kept));
    for (int i = 0; i < PINS_PER_BLOCK; i++)
        txn_success(&w->a, t, op_range(&w->a, i == 0 ? old : counts));
    for (int depth = 0; depth < 9; depth++) {
        txn_request *outer = txn_new(&w->a);
        txn_success(&w->a, outer, op_txn(&w->a, t));
        t = outer;
    }
    ADD(.txn = t);
    ADD(.range = old);
    ADD(.compaction =
            NEW(Etcdserverpb__CompactionRequest, etcdserverpb__compaction_request, .revision = 5));
}

/* One entry at least of each kind that allocates. */
static void script_write(struct world *w, struct script *s)
{
    for (int i = 0; i < 6; i++) {
        char key[16];
        (void)snprintf(key, sizeof key, "key%d", i);
        REQUEST(r);
        r.put = put_of(&w->a, key, "a value of some length");
        script_add(w, s, &r);
    }
    script_leases(w, s);
    script_txn(w, s);
    script_reads(w, s);
    script_cluster(w, s);
    script_conf(w, s);
}

/* Feeds the script until it is over or broken. */
static enum apply_state script_run(struct world *w, const struct script *s)
{
    static const uint64_t both[] = {SELF, 0xb2};
    w->conf = (struct pb_conf_state){.voters = {both, 2}};
    enum apply_state state = APPLY_DONE;
    for (size_t i = 0; state == APPLY_DONE && i < s->count; i++) {
        state = feed_typed(w, s->entries[i].type, s->entries[i].data);
    }
    return state;
}

static void script_prepare(struct world *w, struct script *s)
{
    world_open(w);
    script_write(w, s);
    s->revisions[0] = mvcc_revision(w->m);
    for (size_t i = 0; i < s->count; i++) {
        struct script one = {.entries = {s->entries[i]}, .count = 1};
        assert_int_equal(script_run(w, &one), APPLY_DONE);
        if (w->out.result != NULL) assert_int_equal(w->out.result->error, 0);
        s->revisions[i + 1] = mvcc_revision(w->m);
    }
}

static bool check_one(const struct script *s, size_t fail_at, bool nobody_waits)
{
    struct world w;
    world_open(&w);
    w.budget = 3;
    w.nobody_waits = nobody_waits;
    w.heap.fail_at = w.heap.allocation_count + fail_at;
    enum apply_state state = script_run(&w, s);
    bool failed = w.heap.failure_count > 0;
    uint64_t sealed = failed ? w.index - 1 : w.index;
    w.heap.fail_at = 0;
    assert_int_equal(state, failed ? APPLY_FATAL : APPLY_DONE);
    assert_int_equal(mvcc_applied_index(w.m), sealed);
    assert_int_equal(apply_index(w.apply), sealed);
    assert_int_equal(mvcc_revision(w.m), s->revisions[sealed]);
    if (failed) {
        assert_null(w.out.result);
        assert_false(w.out.damaged);
        assert_false(mvcc__pins_taken(w.m));
        assert_non_null(strstr(w.out.fatal, " memory"));
    }
    world_close(&w);
    return failed;
}

static void test_no_failed_allocation_refuses_an_entry(void **state)
{
    struct world clean;
    struct script s = {.count = 0};
    script_prepare(&clean, &s);
    for (int nobody_waits = 0; nobody_waits < 2; nobody_waits++) {
        size_t n = 0;
        while (check_one(&s, n + 1, nobody_waits)) {
            n++;
        }
        assert_true(n > (nobody_waits ? 20 : 40));
    }
    world_close(&clean);
}

static void start_with_failures(struct test_heap *h, void *arg)
{
    struct apply *a = NULL;
    struct errmsg em = {{0}};
    struct apply_config c = {.alloc = &h->alloc};
    struct apply_start start = {
        .conf_state_json = bytes_str("{\"voters\":[1],\"auto_leave\":false}")};
    int rc = apply_new(&c, &start, &a, &em);
    assert_int_equal(rc, h->failure_count > 0 ? E_NOMEM : 0);
    if (rc == 0) apply_free(a);
}

static void test_birth_without_memory(void **state)
{
    assert_true(test_heap_every_failure(start_with_failures, NULL) >= 3);
}

static void test_a_read_without_memory_holds_nothing(void **state)
{
    struct world w;
    world_open(&w);
    put(&w, "a", "1");
    put(&w, "b", "2");
    txn_request *t = txn_new(&w.a);
    txn_compare(&w.a, t, compare_new(&w.a, "a", "0"));
    for (int64_t revision = 0; revision < 4; revision += 2) {
        txn_failure(&w.a, t, op_range(&w.a, range_of(&w.a, "a", "0")));
        t->failure[t->n_failure - 1]->request_range->revision = revision;
    }
    for (size_t n = 1, failed = true; failed; n++) {
        struct apply_read *r = NULL;
        w.heap.fail_at = w.heap.allocation_count + n;
        int rc = apply_read_new(&w.heap.alloc, w.m, t, &r);
        if (rc == 0) rc = apply_read_step(r, &(uint32_t){UINT32_MAX}, NULL);
        failed = w.heap.allocation_count >= w.heap.fail_at;
        assert_int_equal(rc, failed ? E_NOMEM : 0);
        apply_read_free(r);
        assert_false(mvcc__pins_taken(w.m));
    }
    world_close(&w);
}

/* ---- rows that cannot be read ---- */

static int read_error;

/* Without an error, the row is there but does not parse. */
static int get_bad_row(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    *value = bytes_str("\x0a");
    return read_error;
}

enum reader { KEEPS_VALUE, COMPARES_VALUE, COMPARES_LEASES, SORTS, READERS };

static txn_request *txn_that_reads(struct world *w, enum reader reader)
{
    txn_request *t = txn_new(&w->a);
    Etcdserverpb__PutRequest *p = put_of(&w->a, "a", "");
    Etcdserverpb__RangeRequest *r = range_of(&w->a, "a", "0");
    compare_request *c = compare_new(&w->a, "a", reader == COMPARES_LEASES ? "0" : "");
    p->ignore_value = p->prev_kv = reader == KEEPS_VALUE;
    if (reader == SORTS) r->sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE;
    if (reader == COMPARES_VALUE) c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    if (reader == COMPARES_LEASES) c->target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE;
    txn_compare(&w->a, t, c);
    c->result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
    txn_success(&w->a, t, op_range(&w->a, r));
    txn_success(&w->a, t, op_put(&w->a, p));
    return t;
}

static void test_only_a_damaged_row_lets_an_entry_wait_for_another_store(void **state)
{
    static const int ERRORS[] = {E_CORRUPT, E_IO, 0};
    for (size_t i = 0; i < READERS * sizeof ERRORS / sizeof *ERRORS; i++) {
        struct world w;
        world_open(&w);
        put(&w, "a", "1");
        put(&w, "b", "2");
        world_commit(&w);
        w.store.face.get = get_bad_row;
        read_error = ERRORS[i / READERS];
        assert_int_equal(feed_txn(&w, txn_that_reads(&w, (enum reader)(i % READERS))), APPLY_FATAL);
        assert_int_equal(w.out.damaged, read_error != E_IO);
        assert_int_equal(mvcc_revision(w.m), 3);
        assert_int_equal(apply_pause(w.apply), APPLY_PAUSE_NONE);
        if (read_error == 0 && i % READERS == KEEPS_VALUE) {
            assert_string_equal(
                w.out.fatal,
                "cannot apply entry 3 of term 1: the row at revision 2 does not parse");
        }
        world_close(&w);
    }
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_no_failed_allocation_refuses_an_entry),
        cmocka_unit_test(test_birth_without_memory),
        cmocka_unit_test(test_a_read_without_memory_holds_nothing),
        cmocka_unit_test(test_only_a_damaged_row_lets_an_entry_wait_for_another_store),
    };
    return cmocka_run_group_tests_name("apply: faults", tests, NULL, NULL);
}
