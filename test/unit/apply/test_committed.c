/* Entries that this server would not propose but that upstream can commit. */
#include "apply_fixture.h"

#include "apply/apply_int.h"
#include "apply/check.h"
#include "auth/auth.h"
#include "pb/unpack.h"
#include "pb/wire.h"

enum { DEEP = 10000 };

#define LITERAL(text) bytes_of(text, sizeof(text) - 1)

static struct buf scratch(struct world *w)
{
    struct buf b;
    buf_init(&b, &w->store_heap.alloc, (size_t)1 << 30);
    return b;
}

/* Returns `value` as the field `number`, followed by `rest`. */
static struct bytes field(struct world *w, uint32_t number, struct bytes value, struct bytes rest)
{
    struct buf b = scratch(w);
    assert_int_equal(pb_put_bytes(&b, number, value), 0);
    assert_int_equal(buf_put_bytes(&b, rest), 0);
    struct bytes kept = arena_copy(&w->a, buf_bytes(&b));
    buf_deinit(&b);
    return kept;
}

static struct bytes entry_of(struct world *w, uint32_t number, struct bytes request)
{
    return field(w, number, request, field(w, 100, LITERAL("\x08\x01"), BYTES_EMPTY));
}

/* Returns `depth` txns inside each other; the innermost puts a key. */
static txn_request *nest(struct world *w, int depth)
{
    txn_request *t = txn_new(&w->a);
    txn_success(&w->a, t, op_put(&w->a, put_of(&w->a, "k", "deep")));
    for (int i = 1; i < depth; i++) {
        txn_request *outer = txn_new(&w->a);
        txn_success(&w->a, outer, op_txn(&w->a, t));
        t = outer;
    }
    return t;
}

static struct bytes packed(struct world *w, const txn_request *t)
{
    struct buf b = scratch(w);
    assert_int_equal(apply_txn_pack(t, &w->heap.alloc, &b), 0);
    struct bytes kept = arena_copy(&w->a, buf_bytes(&b));
    buf_deinit(&b);
    return kept;
}

static void test_a_txn_of_any_depth_is_applied(void **state)
{
    struct world w;
    world_open(&w);
    w.budget = 100;
    assert_int_equal(feed_bytes(&w, entry_of(&w, 6, packed(&w, nest(&w, DEEP)))), APPLY_DONE);
    assert_int_equal(w.out.result->error, 0);
    assert_int_equal(w.out.result->op_count, DEEP + 1);
    assert_int_equal(mvcc_revision(w.m), 2);
    world_close(&w);
}

static void test_the_depth_of_a_request_follows_the_op_limit(void **state)
{
    struct world w;
    world_open(&w);
    const txn_request *t = nest(&w, DEEP);
    uint64_t cost = 0;
    assert_int_equal(apply_check_txn(t, DEEP, &w.heap.alloc), 0);
    assert_int_equal(apply_check_txn(t, DEEP - 1, &w.heap.alloc), E_TOO_MANY_OPS);
    assert_int_equal(apply_cost_txn(t, &w.heap.alloc, &cost), 0);
    assert_int_equal(cost, apply_cost_put(1, 4));
    world_close(&w);
}

/* Upstream 3.7 panics on an entry that is nested more than 10,000 messages deep. */
static void test_a_request_is_no_deeper_than_upstream_decodes(void **state)
{
    struct world w;
    world_open(&w);
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_txn};
    const ProtobufCMessageDescriptor *d = &etcdserverpb__txn_request__descriptor;
    ProtobufCMessage *m = NULL;
    assert_int_equal(pb_unpack_opts(d, packed(&w, nest(&w, 4999)), &opts, &w.a, &m, NULL), 0);
    assert_int_equal(pb_unpack_opts(d, packed(&w, nest(&w, 5000)), &opts, &w.a, &m, NULL),
                     E_TOOBIG);
    world_close(&w);
}

static void test_a_txn_is_encoded_as_protobuf_c_encodes_it(void **state)
{
    struct world w;
    world_open(&w);
    txn_request *t = nest(&w, 30);
    txn_compare(&w.a, t, compare_new(&w.a, "a", "z"));
    txn_success(&w.a, t, op_delete(&w.a, delete_of(&w.a, "a", "")));
    txn_failure(&w.a, t, op_txn(&w.a, txn_new(&w.a)));
    txn_failure(&w.a, t, op_range(&w.a, range_of(&w.a, "a", "0")));
    txn_failure(&w.a, t, op_txn(&w.a, nest(&w, 3)));
    request_op empty = ETCDSERVERPB__REQUEST_OP__INIT;
    txn_failure(&w.a, t, &empty);
    txn_failure(&w.a, t, op_put(&w.a, put_of(&w.a, "", "")));
    struct buf want = scratch(&w);
    assert_int_equal(pb_pack(&t->base, &want), 0);
    assert_true(bytes_eq(packed(&w, t), buf_bytes(&want)));
    buf_deinit(&want);
    world_close(&w);
}

static void test_a_put_is_encoded_as_protobuf_c_encodes_it(void **state)
{
    const int64_t leases[] = {0, 1, 128, INT64_MAX, -1, INT64_MIN};
    const size_t lengths[] = {0, 1, 127, 128};
    uint8_t text[129];
    uint8_t want[512];
    struct world w;
    world_open(&w);
    for (size_t i = 0; i < sizeof text; i++)
        text[i] = (uint8_t)i;
    /* A new field needs its lines in pb/pack.c. */
    assert_int_equal(etcdserverpb__put_request__descriptor.n_fields, 6);
    for (size_t i = 0; i < 128 * (sizeof leases / sizeof *leases); i++) {
        Etcdserverpb__PutRequest p = ETCDSERVERPB__PUT_REQUEST__INIT;
        p.key = (ProtobufCBinaryData){lengths[i % 4], text};
        p.value = (ProtobufCBinaryData){lengths[i / 4 % 4], text + 1};
        p.prev_kv = (i & 16) != 0;
        p.ignore_value = (i & 32) != 0;
        p.ignore_lease = (i & 64) != 0;
        p.lease = leases[i / 128];
        struct buf got = scratch(&w);
        assert_int_equal(pb_pack(&p.base, &got), 0);
        assert_true(
            bytes_eq(buf_bytes(&got), bytes_of(want, protobuf_c_message_pack(&p.base, want))));
        buf_deinit(&got);
    }
    world_close(&w);
}

static void test_an_explicitly_empty_range_end_is_not_proposed(void **state)
{
    struct world w;
    world_open(&w);
    ProtobufCMessage *m = NULL;
    struct bytes sent =
        field(&w, 2, field(&w, 3, LITERAL("\x0a\x01k\x12\x00"), BYTES_EMPTY), BYTES_EMPTY);
    struct bytes want = field(&w, 2, field(&w, 3, LITERAL("\x0a\x01k"), BYTES_EMPTY), BYTES_EMPTY);
    assert_int_equal(pb_unpack(&etcdserverpb__txn_request__descriptor, sent, &w.a, &m, NULL), 0);
    assert_true(bytes_eq(packed(&w, (txn_request *)m), want));
    world_close(&w);
}

static void test_names_may_hold_any_bytes(void **state)
{
    const struct bytes names[] = {LITERAL("a"), LITERAL("a\0b"), LITERAL("\0"), LITERAL("\xff")};
    struct world w;
    world_open(&w);
    for (size_t i = 0; i < 4; i++) {
        struct bytes role_add = entry_of(&w, 1200, field(&w, 1, names[i], BYTES_EMPTY));
        assert_int_equal(feed_bytes(&w, role_add), APPLY_DONE);
        assert_int_equal(w.out.result->error, 0);
        assert_int_equal(w.out.force_snapshot, names[i].data[0] == 0xff);
        assert_non_null(auth_role_find(apply_auth(w.apply), names[i]));
    }
    world_commit(&w);
    size_t at;
    assert_true(store_find(&w.store, TABLE_AUTH_ROLES, names[1], &at));
    world_close(&w);
}

static void count_warning(void *arg, const struct log_event *e)
{
    *(int *)arg += e->level == LOG_WARN && strstr(e->msg, "HashKV") != NULL;
}

static void test_a_put_inside_a_deleted_from_key_range_is_kept_and_logged(void **state)
{
    int warnings = 0;
    struct world w;
    world_init(&w);
    w.log = &(struct log){.emit = count_warning, .arg = &warnings};
    assert_int_equal(world_start(&w), 0);
    for (int keep_value = 0; keep_value < 2; keep_value++) {
        put(&w, "k", "old");
        Etcdserverpb__PutRequest *p = put_of(&w.a, "k", keep_value ? "" : "new");
        p->ignore_value = keep_value;
        txn_request *t = txn_new(&w.a);
        txn_success(&w.a, t, op_delete(&w.a, delete_of(&w.a, "b", "0")));
        txn_success(&w.a, t, op_put(&w.a, p));
        txn_success(&w.a, t, op_range(&w.a, range_of(&w.a, "k", "")));
        assert_int_equal(feed_txn(&w, t), APPLY_DONE);
        assert_span(row_of(w.out.result, 3, 0).value, keep_value ? "" : "new");
        assert_int_equal(row_of(w.out.result, 3, 0).version, 1);
        assert_int_equal(warnings, keep_value + 1);
    }
    txn_request *below = txn_new(&w.a);
    txn_success(&w.a, below, op_delete(&w.a, delete_of(&w.a, "b", "0")));
    txn_success(&w.a, below, op_put(&w.a, put_of(&w.a, "a", "")));
    assert_int_equal(feed_txn(&w, below), APPLY_DONE);
    assert_int_equal(warnings, 2);
    world_close(&w);
}

static struct bytes v2_put(struct world *w, const char *path)
{
    return field(w, 2, bytes_str("PUT"), field(w, 3, bytes_str(path), LITERAL("\x08\x01")));
}

static void test_v2_requests_of_old_logs(void **state)
{
    struct world w;
    world_init(&w);
    w.consistent = 2;
    assert_int_equal(world_start(&w), 0);
    assert_int_equal(feed_bytes(&w, v2_put(&w, "/0/version")), APPLY_DONE);
    assert_int_equal(feed_bytes(&w, v2_put(&w, "/1/key")), APPLY_DONE);
    assert_true(w.out.replayed);
    assert_int_equal(feed_bytes(&w, v2_put(&w, "/0/members/a1/attributes")), APPLY_DONE);
    assert_int_equal(feed_bytes(&w, entry_of(&w, 2, v2_put(&w, "/0/version"))), APPLY_DONE);
    assert_true(w.out.force_snapshot);
    assert_int_equal(mvcc_applied_index(w.m), 4);
    assert_int_equal(mvcc_revision(w.m), 1);
    assert_int_equal(feed_bytes(&w, v2_put(&w, "/1/key")), APPLY_FATAL);
    world_close(&w);
}

static void test_a_v2_put_is_the_clusters_only_at_its_two_paths(void **state)
{
    static const char *const OTHERS[] = {"/0/members//attributes", "/0/members/a1/raftAttributes",
                                         "/1/members/a1/attributes"};
    struct world w;
    struct apply__request r;
    world_init(&w);
    for (size_t i = 0; i < sizeof OTHERS / sizeof *OTHERS; i++) {
        assert_int_equal(apply__request_decode(v2_put(&w, OTHERS[i]), &w.a, &r, NULL), 0);
        assert_int_equal(r.v2, APPLY__V2_KEYS);
    }
    world_close(&w);
}

#define HEADER "\xa2\x06\x07\x08\x05\x12\1u\x18\x09"
#define PUT    "\x22\3\n\1k"

/* A plain put needs no memory. Every other spelling gets the verdict of the general decoder. */
static void test_a_put_is_decoded_in_any_spelling(void **state)
{
    enum { IN_PLACE = 1 };
    const struct {
        struct bytes data;
        int outcome;
    } rows[] = {
        {LITERAL(PUT HEADER), IN_PLACE},
        {LITERAL(HEADER PUT), IN_PLACE},
        {LITERAL("\x22\x0d\n\1k\x12\0\x18\0\x20\0\x28\0\x30\0" HEADER), IN_PLACE},
        {LITERAL("\x22\5\n\1k\x38\1" HEADER), IN_PLACE},
        {LITERAL(PUT "\xa2\x06\x09\x08\x05\x12\1u\x18\x09\x22\0"), IN_PLACE},
        {LITERAL(PUT HEADER "\x08\0"), 0},
        {LITERAL(PUT "\x22\0" HEADER), 0},
        {LITERAL(PUT HEADER "\xa2\x06\0"), 0},
        {LITERAL("\x22\5\n\1k\x08\1" HEADER), 0},
        {LITERAL("\x22\5\n\1k\x32\0" HEADER), 0},
        {LITERAL(PUT "\xa2\x06\x09\x08\x05\x12\1u\x18\x09\x1a\0"), 0},
        {LITERAL(PUT), E_CORRUPT},
        {LITERAL(PUT HEADER "\x22"), E_CORRUPT},
        {LITERAL("\x22\1\n" HEADER), E_CORRUPT},
        {LITERAL("\x22\1\n" PUT HEADER), E_CORRUPT},
        {LITERAL(PUT "\xa2\x06\1\x08"), E_CORRUPT},
        {LITERAL(PUT "\xa2\x06\1\x08" HEADER), E_CORRUPT},
    };
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++) {
        struct world w;
        struct apply__request r;
        world_init(&w);
        int rc = apply__request_decode(rows[i].data, &w.a, &r, NULL);
        if (rc == 0 && w.store_heap.allocation_count == 0) rc = IN_PLACE;
        if (rc != rows[i].outcome) fail_msg("row %zu: %d, not %d", i, rc, rows[i].outcome);
        if (rc >= 0) {
            assert_true(r.id == 5 && r.caller.revision == 9 && r.msg == &r.put);
            assert_span(r.caller.user, "u");
            assert_span(r.put.key, "k");
            assert_false(r.put.prev_kv || r.put.ignore_value || r.put.ignore_lease);
        }
        world_close(&w);
    }
}

static void test_an_empty_header_names_no_request_and_no_caller(void **state)
{
    struct apply__request r = {.id = 7, .caller.revision = 7};
    assert_int_equal(apply__request_decode(LITERAL(PUT "\xa2\x06\0"), NULL, &r, NULL), 0);
    assert_int_equal(r.id, 0);
    assert_int_equal(r.caller.revision, 0);
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_a_txn_of_any_depth_is_applied),
        cmocka_unit_test(test_the_depth_of_a_request_follows_the_op_limit),
        cmocka_unit_test(test_a_request_is_no_deeper_than_upstream_decodes),
        cmocka_unit_test(test_a_txn_is_encoded_as_protobuf_c_encodes_it),
        cmocka_unit_test(test_a_put_is_encoded_as_protobuf_c_encodes_it),
        cmocka_unit_test(test_an_explicitly_empty_range_end_is_not_proposed),
        cmocka_unit_test(test_names_may_hold_any_bytes),
        cmocka_unit_test(test_a_put_inside_a_deleted_from_key_range_is_kept_and_logged),
        cmocka_unit_test(test_v2_requests_of_old_logs),
        cmocka_unit_test(test_a_v2_put_is_the_clusters_only_at_its_two_paths),
        cmocka_unit_test(test_a_put_is_decoded_in_any_spelling),
        cmocka_unit_test(test_an_empty_header_names_no_request_and_no_caller),
    };
    return cmocka_run_group_tests_name("apply committed", tests, NULL, NULL);
}
