/* Which deletions a member refuses for the memory that its cgroup has left. */
#include "apply/deletion.h"
#include "apply_build.h"
#include "node/node_admit.h"
#include "pb/pack.h"
#include "rpc/admit/checks.h"
#include "rpc/transport/local.h"
#include "rpc_fixture.h"
#include "test_heap.h"

/* The keys begin with the numbers 0000 to 2999, and hang on lease 1. */
enum { KEYS = 3000, KEY_BYTES = 500, KEY_COST = 15 + KEY_BYTES + 4096 / 7, USED = 1 << 24 };

static struct {
    struct rpc_fixture f;
    struct test_heap heap;
    struct arena arena;
    struct node_admit admit;
    struct loop *loop;
    struct rpc_thread *thread;
    unsigned waits; /* for a worker or the lease table */
    char error[400];
} w;

static void apply(uint32_t field, const ProtobufCMessage *request)
{
    uint8_t entry[2 * KEY_BYTES];
    uint8_t packed[2 * KEY_BYTES];
    const struct bytes body = bytes_of(packed, protobuf_c_message_pack(request, packed));
    uint8_t *end =
        pb_write_bytes(pb_write_bytes(entry, field, body), RAFT_HEADER, bytes_str("\10\1"));
    apply_result_free(rpc_fixture_apply(&w.f, bytes_of(entry, (size_t)(end - entry))));
}

static void commit(void)
{
    const struct backend *b = &w.f.store.face;
    struct backend_tx *tx = NULL;
    struct mvcc_run *run = NULL;
    assert_int_equal(mvcc_run_swap(w.f.member.mvcc, &run), 0);
    if (run == NULL) return;
    assert_int_equal(b->begin(b->arg, &tx, NULL), 0);
    assert_int_equal(mvcc_run_write(run, b, tx, NULL), 0);
    assert_int_equal(b->commit(tx, NULL), 0);
    mvcc_run_retire(w.f.member.mvcc, run);
}

static void submit(void *arg, struct rpc_wait *wait)
{
    if (wait->ask == RPC_ASK_COMMIT) commit();
    if (wait->ask != RPC_ASK_LEASE) {
        rpc_fixture_submit(arg, wait);
        return;
    }
    const struct node_lease_tables tables = {w.f.leases, apply_auth(w.f.member.apply), NULL};
    w.waits++;
    do {
        wait->rc = wait->lease->inspect(wait->lease, &tables);
    } while (wait->rc > 0);
    loop_post(wait->loop, &wait->task);
}

static void work(void *arg, struct rpc_job *job)
{
    w.waits++;
    rpc_fixture_work(arg, job);
}

static void fill(void)
{
    Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
    grant.id = grant.ttl = 1;
    apply(RAFT_LEASE_GRANT, &grant.base);
    for (int i = 0; i < KEYS; i++) {
        char key[KEY_BYTES + 1];
        (void)snprintf(key, sizeof key, "%04d%*s", i, KEY_BYTES - 4, "");
        Etcdserverpb__PutRequest *put = put_of(&w.arena, key, "v");
        put->lease = 1;
        apply(RAFT_PUT, &put->base);
    }
}

static int begin(void **state)
{
    struct rpc_member *m = &w.f.member;
    memset(&w, 0, sizeof w);
    test_heap_init(&w.heap);
    arena_init(&w.arena, &w.heap.alloc, 1 << 24);
    rpc_fixture_init(&w.f, &w.heap.alloc);
    w.admit.opts.mvcc = m->mvcc;
    w.admit.cgroup_used = USED;
    m->admit = &w.admit;
    m->submit = submit;
    m->work = work;
    fill();
    commit();
    assert_int_equal(loop_new(&w.heap.alloc, &w.loop, NULL), 0);
    return rpc_thread_new(m, w.loop, &w.heap.alloc, NULL, NULL, &w.thread);
}

static int end(void **state)
{
    loop_run_once(w.loop);
    assert_int_equal(w.admit.deleting_bytes, 0);
    rpc_thread_free(w.thread);
    loop_free(w.loop);
    rpc_fixture_deinit(&w.f);
    arena_deinit(&w.arena);
    test_heap_check_empty(&w.heap);
    return 0;
}

/* Returns the code of a call at a member whose cgroup has `spare` bytes left. */
static enum grpc_code call(const char *service, const char *name, const ProtobufCMessage *request,
                           uint64_t spare)
{
    const struct rpc_local_opts opts = {.method = rpc_method_find(service, name),
                                        .on_ready = rpc_fixture_nothing};
    struct rpc_local *local = NULL;
    struct rpc_piece piece;
    uint8_t packed[1024];
    w.admit.cgroup_bytes = USED + spare;
    assert_int_equal(rpc_local_open(w.thread, &opts, &local), 0);
    rpc_local_send(local, bytes_of(packed, protobuf_c_message_pack(request, packed)));
    for (int i = 0; rpc_local_read(local, &piece) != 0; i++) {
        assert_true(i < 100);
        rpc_thread_submit(w.thread);
        loop_run_once(w.loop);
    }
    const struct rpc_local_status s = rpc_local_status(local);
    (void)snprintf(w.error, sizeof w.error, "%.*s", (int)s.text.len, (const char *)s.text.data);
    rpc_local_close(local);
    return s.code;
}

static uint64_t with_margin(uint64_t bytes)
{
    return bytes + bytes / 6;
}

/* The request needs exactly the memory for `keys` keys. */
static void expect_need(const char *service, const char *name, const ProtobufCMessage *request,
                        int keys)
{
    char text[64];
    (void)snprintf(text, sizeof text, "deleting %d keys", keys);
    const uint64_t bytes = with_margin((uint64_t)keys * KEY_COST);
    assert_int_equal(call(service, name, request, bytes - 1), GRPC_RESOURCE_EXHAUSTED);
    assert_non_null(strstr(w.error, text));
    assert_int_equal(mvcc_live_count(w.f.member.mvcc), KEYS);
    assert_int_equal(call(service, name, request, bytes), GRPC_OK);
    assert_true(mvcc_live_count(w.f.member.mvcc) < KEYS);
}

static enum grpc_code delete_range(const char *key, const char *end, uint64_t spare)
{
    return call("etcdserverpb.KV", "DeleteRange", &delete_of(&w.arena, key, end)->base, spare);
}

static void a_range_needs_memory_for_each_key(void **state)
{
    expect_need("etcdserverpb.KV", "DeleteRange", &delete_of(&w.arena, "1", "3")->base, 2000);
}

static void on_tmpfs_the_tombstones_count_again_in_the_file(void **state)
{
    const uint64_t bytes = UINT64_C(2000) * KEY_COST;
    w.admit.store_in_memory = true;
    assert_int_equal(delete_range("1", "3", with_margin(bytes) + bytes / 2),
                     GRPC_RESOURCE_EXHAUSTED);
    assert_int_equal(delete_range("1", "3", with_margin(bytes) + bytes), GRPC_OK);
}

static void a_txn_counts_each_key_of_any_branch_once(void **state)
{
    txn_request *txn = txn_new(&w.arena);
    txn_request *inner = txn_new(&w.arena);
    txn_success(&w.arena, txn, op_delete(&w.arena, delete_of(&w.arena, "05", "12")));
    txn_success(&w.arena, txn, op_delete(&w.arena, delete_of(&w.arena, "00", "10")));
    txn_success(&w.arena, txn, op_delete(&w.arena, delete_of(&w.arena, "01", "02")));
    txn_success(&w.arena, txn, op_delete(&w.arena, delete_of(&w.arena, "20", "15")));
    txn_success(&w.arena, inner, op_delete(&w.arena, delete_of(&w.arena, "26", "27")));
    Etcdserverpb__DeleteRangeRequest *rest = delete_of(&w.arena, "25", "");
    rest->range_end = (ProtobufCBinaryData){1, (uint8_t[]){0}};
    txn_failure(&w.arena, inner, op_delete(&w.arena, rest));
    txn_failure(&w.arena, txn, op_txn(&w.arena, inner));
    expect_need("etcdserverpb.KV", "Txn", &txn->base, 1200 + 500);
}

static void a_revocation_counts_the_keys_of_its_lease(void **state)
{
    Etcdserverpb__LeaseRevokeRequest q = ETCDSERVERPB__LEASE_REVOKE_REQUEST__INIT;
    q.id = 2;
    assert_int_equal(call("etcdserverpb.Lease", "LeaseRevoke", &q.base, 0), GRPC_NOT_FOUND);
    q.id = 1;
    expect_need("etcdserverpb.Lease", "LeaseRevoke", &q.base, KEYS);
}

static void a_piece_is_deleted_without_any_memory_left(void **state)
{
    assert_int_equal(delete_range("00", "01", 0), GRPC_OK);
    assert_int_equal(w.waits, 0);
    assert_int_equal(delete_range("01", "10", 0), GRPC_OK);
}

/* The peaks of a member's anonymous memory, divided by the number of keys that it deleted. */
static void the_cost_covers_the_measured_memory(void **state)
{
    static const struct {
        size_t key_bytes;
        uint64_t peak_bytes;
    } MEASURED[] = {{100, 276},   {300, 715},   {1000, 2541},
                    {1400, 3679}, {2100, 6551}, {4200, 13026}};
    for (size_t i = 0; i < sizeof MEASURED / sizeof *MEASURED; i++) {
        struct apply_deletion_cost cost = {0};
        apply_deletion_add(&cost, MEASURED[i].key_bytes, false);
        assert_in_range(MEASURED[i].peak_bytes, cost.bytes, with_margin(cost.bytes));
    }
}

static void nothing_is_counted_if_all_keys_would_fit(void **state)
{
    assert_int_equal(delete_range("0", "3", with_margin(apply_deletion_bytes_max(w.f.member.mvcc))),
                     GRPC_OK);
    assert_int_equal(w.waits, 0);
}

static void other_deletions_and_the_pages_that_lmdb_keeps_count(void **state)
{
    const uint64_t bytes = (uint64_t)KEYS * KEY_COST;
    w.admit.cgroup_bytes = UINT64_C(2) * USED;
    assert_true(node_admit_deletion(&w.admit, bytes));
    assert_int_equal(delete_range("0", "3", bytes + with_margin(bytes) - 1),
                     GRPC_RESOURCE_EXHAUSTED);
    node_admit_deletion_done(&w.admit, bytes);
    w.admit.reusable_bytes = bytes;
    assert_int_equal(delete_range("0", "3", with_margin(bytes) - bytes / 2 - 1),
                     GRPC_RESOURCE_EXHAUSTED);
    assert_int_equal(delete_range("0", "3", with_margin(bytes) - bytes / 2), GRPC_OK);
}

static void a_deletion_waits_for_the_commit_of_the_previous_one(void **state)
{
    const uint64_t spare = with_margin(UINT64_C(1500) * KEY_COST);
    assert_int_equal(delete_range("0", "15", spare), GRPC_OK);
    assert_false(node_admit_deletion_fits(&w.admit, UINT64_C(1500) * KEY_COST));
    assert_int_equal(delete_range("15", "3", spare), GRPC_OK);
}

static void measuring_survives_each_failed_allocation(void **state)
{
    txn_request *txn = txn_new(&w.arena);
    txn_success(&w.arena, txn, op_delete(&w.arena, delete_of(&w.arena, "0", "1")));
    txn_failure(&w.arena, txn, op_delete(&w.arena, delete_of(&w.arena, "2", "3")));
    struct apply_deletion_cost cost = {0};
    int rc = E_NOMEM;
    for (size_t nth = 1; rc == E_NOMEM; nth++) {
        struct apply_deletion d;
        w.heap.fail_at = w.heap.allocation_count + nth;
        rc = apply_deletion_init(&d, txn, &w.heap.alloc);
        if (rc == 0) rc = apply_deletion_measure(&d, w.f.member.mvcc, SIZE_MAX, &cost);
        apply_deletion_deinit(&d);
    }
    w.heap.fail_at = 0;
    assert_int_equal(rc, 0);
    assert_int_equal(cost.keys, 2000);
}

int main(void)
{
#define T(f) cmocka_unit_test_setup_teardown(f, begin, end)
    const struct CMUnitTest tests[] = {
        T(a_range_needs_memory_for_each_key),
        T(on_tmpfs_the_tombstones_count_again_in_the_file),
        T(a_txn_counts_each_key_of_any_branch_once),
        T(a_revocation_counts_the_keys_of_its_lease),
        T(a_piece_is_deleted_without_any_memory_left),
        cmocka_unit_test(the_cost_covers_the_measured_memory),
        T(nothing_is_counted_if_all_keys_would_fit),
        T(other_deletions_and_the_pages_that_lmdb_keeps_count),
        T(a_deletion_waits_for_the_commit_of_the_previous_one),
        T(measuring_survives_each_failed_allocation),
    };
    return cmocka_run_group_tests(tests, NULL, NULL);
}
