/* Random operations are encoded, decoded by protobuf-c, and answered as a server would. */
#include "kit.h"

#include "base/prng.h"
#include "etcdserverpb.pb-c.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "plain_heap.h"

enum { OPS_MAX = 4, REVISION = 50, CLUSTER = 7 };

#define IS_TXN(op)    ((op)->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN)
#define IS_DELETE(op) ((op)->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)

struct batch {
    struct plan_op ops[OPS_MAX];
    bool met[OPS_MAX], exists[OPS_MAX];
    size_t count, unmet_at; /* the op after the last one that was reported as unmet */
    bool nests;
    struct buf wire;
};

static struct bytes of(ProtobufCBinaryData data)
{
    return bytes_of(data.data, data.len);
}

/* Appends to a buffer of every size that is too small first. */
static void append(struct batch *b, const struct plan_op *op)
{
    const size_t before = b->wire.len;
    int rc = E_TOOBIG;
    for (size_t max = before + 1; rc != 0; max++) {
        struct buf tight;
        buf_init(&tight, &plain_heap, max);
        assert_int_equal(buf_put_bytes(&tight, buf_bytes(&b->wire)), 0);
        rc = plan_op_put(op, b->nests, &tight);
        assert_true(rc == 0 || (rc == E_TOOBIG && tight.len == before));
        buf_deinit(rc == 0 ? &b->wire : &tight);
        if (rc == 0) b->wire = tight;
    }
    assert_true(b->wire.len - before <= plan_op_size_max(op));
}

static void draw(struct batch *b, struct prng *r)
{
    static const char LONG_TEXT[120] = "k";
    *b = (struct batch){.count = 1 + prng_below(r, OPS_MAX), .nests = prng_below(r, 4) > 0};
    for (size_t i = 0; i < b->count; i++) {
        struct plan_op *op = &b->ops[i];
        op->key = bytes_of(LONG_TEXT, prng_below(r, 8) == 0 ? sizeof LONG_TEXT : i + 1);
        op->value =
            bytes_of(LONG_TEXT, prng_below(r, 8) == 0 ? sizeof LONG_TEXT : prng_below(r, 2));
        op->guard_end = bytes_of("z", prng_below(r, 2));
        op->lease = prng_between(r, 0, 2);
        op->revision = prng_between(r, 0, 9);
        op->guard = (enum plan_op_guard)prng_below(r, 3);
        op->deletes = prng_below(r, 2) == 0;
        op->keeps_lease = prng_below(r, 2) == 0;
        b->met[i] = op->guard == PLAN_OP_ALWAYS || !b->nests || prng_below(r, 2) == 0;
        b->exists[i] = prng_below(r, 2) == 0;
        append(b, op);
    }
}

static void expect_guard(const Etcdserverpb__Compare *c, const struct plan_op *op)
{
    assert_true(bytes_eq(of(c->key), op->key) && bytes_eq(of(c->range_end), op->guard_end));
    assert_int_equal(c->target, ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD);
    for (int64_t mod = op->revision - 1; mod <= op->revision + 1; mod++) {
        const bool less = c->result == ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
        const bool holds = less ? mod < c->mod_revision : mod == c->mod_revision;
        assert_int_equal(holds,
                         op->guard == PLAN_OP_IF_AT ? mod == op->revision : mod <= op->revision);
        assert_int_equal(plan_op_is_met(op, mod), holds);
    }
}

static void expect_request(const Etcdserverpb__RequestOp *seen, const struct plan_op *op)
{
    assert_int_equal(IS_DELETE(seen), op->deletes);
    if (op->deletes) {
        assert_true(bytes_eq(of(seen->request_delete_range->key), op->key));
        assert_int_equal(seen->request_delete_range->range_end.len, 0);
        return;
    }
    const Etcdserverpb__PutRequest *p = seen->request_put;
    assert_true(bytes_eq(of(p->key), op->key) && bytes_eq(of(p->value), op->value));
    assert_true(p->lease == op->lease && p->ignore_lease == op->keeps_lease);
}

static void expect_txn(const struct batch *b)
{
    Etcdserverpb__TxnRequest *t =
        etcdserverpb__txn_request__unpack(NULL, b->wire.len, b->wire.data);
    struct bytes rest = buf_bytes(&b->wire);
    size_t compares = 0;
    assert_int_equal(t->n_success, b->count);
    assert_int_equal(etcdserverpb__txn_request__get_packed_size(t), b->wire.len);
    for (size_t i = 0; i < b->count; i++) {
        const struct plan_op *op = &b->ops[i];
        const bool guarded = op->guard != PLAN_OP_ALWAYS;
        const Etcdserverpb__TxnRequest *own = IS_TXN(t->success[i]) ? t->success[i]->request_txn
                                                                    : NULL;
        assert_int_equal(own != NULL, guarded && b->nests);
        if (guarded) expect_guard(own != NULL ? own->compare[0] : t->compare[compares++], op);
        expect_request(own != NULL ? own->success[0] : t->success[i], op);
        const struct plan_op first = plan_op_first(rest);
        assert_int_equal(plan_op_first(plan_op_take(&rest, 1)).revision, first.revision);
        assert_true(bytes_eq(first.key, op->key) && first.deletes == op->deletes);
        if (op->guard != PLAN_OP_IF_NOT_AFTER)
            assert_int_equal(first.revision, guarded ? op->revision : 0);
    }
    assert_true(rest.len == 0 && t->n_compare == compares && plan_op_take(&rest, 1).len == 0);
    etcdserverpb__txn_request__free_unpacked(t, NULL);
}

/* ---- responses ---- */

struct response {
    Etcdserverpb__ResponseHeader header;
    Etcdserverpb__TxnResponse whole, own[OPS_MAX];
    Etcdserverpb__PutResponse put;
    Etcdserverpb__DeleteRangeResponse deletions[OPS_MAX];
    Etcdserverpb__ResponseOp inner[OPS_MAX], outer[OPS_MAX], *inners[OPS_MAX], *outers[OPS_MAX];
};

static void respond_to(const struct batch *b, size_t i, struct response *r)
{
    Etcdserverpb__ResponseOp *op = r->outers[i] = r->inners[i] = &r->inner[i];
    r->deletions[i] =
        (Etcdserverpb__DeleteRangeResponse){PB_BASE(etcdserverpb__delete_range_response),
                                            .header = &r->header, .deleted = b->exists[i]};
    *op = (Etcdserverpb__ResponseOp){
        PB_BASE(etcdserverpb__response_op),
        .response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_PUT, .response_put = &r->put};
    if (b->ops[i].deletes) {
        op->response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_DELETE_RANGE;
        op->response_delete_range = &r->deletions[i];
    }
    if (!b->nests || b->ops[i].guard == PLAN_OP_ALWAYS) return;
    r->own[i] = (Etcdserverpb__TxnResponse){PB_BASE(etcdserverpb__txn_response),
                                            .header = &r->header, .succeeded = b->met[i],
                                            .n_responses = b->met[i], .responses = &r->inners[i]};
    r->outer[i] = (Etcdserverpb__ResponseOp){
        PB_BASE(etcdserverpb__response_op),
        .response_case = ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN,
        .response_txn = &r->own[i]};
    r->outers[i] = &r->outer[i];
}

/* Returns the response to the call that plan_op_request() chooses. */
static const ProtobufCMessage *respond(const struct batch *b, struct response *r)
{
    const struct plan_op_request request = plan_op_request(buf_bytes(&b->wire));
    const bool guarded = b->ops[0].guard != PLAN_OP_ALWAYS;
    const bool single = b->count == 1 && (b->nests || !guarded);
    const char *plain = b->ops[0].deletes ? "DeleteRange" : "Put";
    assert_string_equal(strrchr(request.path, '/') + 1, single && !guarded ? plain : "Txn");
    assert_int_equal(request.body.len < b->wire.len, single);
    r->header = (Etcdserverpb__ResponseHeader){PB_BASE(etcdserverpb__response_header),
                                               .cluster_id = CLUSTER, .revision = REVISION};
    r->put = (Etcdserverpb__PutResponse){PB_BASE(etcdserverpb__put_response), .header = &r->header};
    r->whole = (Etcdserverpb__TxnResponse){PB_BASE(etcdserverpb__txn_response),
                                           .header = &r->header, .succeeded = true,
                                           .n_responses = b->count, .responses = r->outers};
    for (size_t i = 0; i < b->count; i++)
        respond_to(b, i, r);
    return single ? (const ProtobufCMessage *)r->outers[0]->response_put : &r->whole.base;
}

static void on_unmet(void *arg, const struct plan_op *op)
{
    struct batch *b = arg;
    while (b->met[b->unmet_at])
        b->unmet_at++;
    assert_true(bytes_eq(op->key, b->ops[b->unmet_at++].key));
}

static bool count(struct batch *b, const ProtobufCMessage *response, struct plan_op_counts *counts)
{
    uint8_t wire[512];
    const struct bytes packed = bytes_of(wire, protobuf_c_message_pack(response, wire));
    return plan_op_count(buf_bytes(&b->wire), packed, counts, on_unmet, b);
}

static void expect_counts(struct batch *b, struct plan_op_counts counts)
{
    struct response r;
    struct plan_op_counts expected = counts;
    int64_t before = REVISION;
    for (size_t i = 0; i < b->count; i++) {
        expected.unmet += !b->met[i];
        expected.deleted += b->met[i] && b->ops[i].deletes && b->exists[i];
        if (b->met[i] && (!b->ops[i].deletes || b->exists[i])) before = REVISION - 1;
    }
    if (counts.before == 0 || before < counts.before) expected.before = before;
    if (counts.revision < REVISION) expected.revision = REVISION;
    expected.cluster_id = CLUSTER;
    assert_true(count(b, respond(b, &r), &counts));
    assert_memory_equal(&counts, &expected, sizeof counts);
    for (size_t i = b->unmet_at; i < b->count; i++)
        assert_true(b->met[i]);
    r.whole.succeeded = r.whole.n_responses = 0;
    if (b->count > 1) assert_false(count(b, &r.whole.base, &counts));
}

static void test_operations_and_their_results_survive_the_wire(void **state)
{
    static const struct plan_op_counts EARLIER[] = {{0}, {1, 2, 9, 8, 1}, {0, 0, 99, 98, 1}};
    struct prng r;
    prng_init(&r, 1);
    for (size_t round = 0; round < 300; round++) {
        struct batch b;
        draw(&b, &r);
        expect_txn(&b);
        expect_counts(&b, EARLIER[round % COUNT(EARLIER)]);
        buf_deinit(&b.wire);
    }
    assert_true(plan_op_is_met(&(struct plan_op){.guard = PLAN_OP_ALWAYS}, 1));
}

int main(void)
{
    const struct CMUnitTest tests[] = {
        cmocka_unit_test(test_operations_and_their_results_survive_the_wire),
    };
    return cmocka_run_group_tests_name("plan: operations on the wire", tests, NULL, NULL);
}
