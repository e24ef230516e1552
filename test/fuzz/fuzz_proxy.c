/* What the gRPC proxy parses: requests, responses and registrations. The server's own decoder must
 * find every key of a rewritten transaction inside the namespace, and must read a watch request as
 * the proxy does.
 *
 * Built with PLANT_OVERFLOW it holds a bug to be found. */
#include "base/assert.h"
#include "etcdserverpb.pb-c.h"
#include "pb/unpack.h"
#include "proxy/keys.h"
#include "proxy/registry.h"
#include "test_heap.h"

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size);

static void check_inside(ProtobufCBinaryData key, ProtobufCBinaryData end)
{
    if (key.len == 0 && end.len == 0) return; /* the server rejects it */
    ASSERT(key.len >= 2 && memcmp(key.data, "n/", 2) == 0);
    struct bytes last = bytes_of(end.data, end.len);
    ASSERT(end.len == 0 || (end.len >= 2 && bytes_cmp(last, bytes_str("n0")) <= 0));
}

static void check_op(const Etcdserverpb__RequestOp *op)
{
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)
        check_inside(op->request_range->key, op->request_range->range_end);
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
        check_inside(op->request_put->key, (ProtobufCBinaryData){0});
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
        check_inside(op->request_delete_range->key, op->request_delete_range->range_end);
}

static void check_txn(struct bytes rewritten, struct arena *arena)
{
    ProtobufCMessage *msg = NULL;
    if (pb_unpack(&etcdserverpb__txn_request__descriptor, rewritten, arena, &msg, NULL) < 0) return;
    const Etcdserverpb__TxnRequest *txn = (const void *)msg;
    for (size_t i = 0; i < txn->n_compare; i++)
        check_inside(txn->compare[i]->key, txn->compare[i]->range_end);
    for (size_t i = 0; i < txn->n_success; i++)
        check_op(txn->success[i]);
    for (size_t i = 0; i < txn->n_failure; i++)
        check_op(txn->failure[i]);
}

static void check_nested(void *arg, enum shape shape, struct key_range range)
{
    ASSERT(range.key.len == 0 || range.key.data[0] == 'n');
#ifdef PLANT_OVERFLOW
    volatile uint8_t lengths[4];
    lengths[range.key.len] = 1;
#endif
}

static void check_watch(struct bytes in, struct arena *arena)
{
    ProtobufCMessage *msg = NULL;
    struct watch_request ours;
    int rc = proxy__watch_parse(in, arena->alloc, &ours);
    if (pb_unpack(&etcdserverpb__watch_request__descriptor, in, arena, &msg, NULL) < 0) return;
    const Etcdserverpb__WatchRequest *theirs = (const void *)msg;
    ASSERT(rc == 0);
    ASSERT(ours.kind == (uint32_t)theirs->request_union_case);
    if (ours.kind != WATCH_CREATE) return;
    const Etcdserverpb__WatchCreateRequest *q = theirs->create_request;
    ASSERT(bytes_eq(ours.range.key, bytes_of(q->key.data, q->key.len)));
    ASSERT(bytes_eq(ours.range.end, bytes_of(q->range_end.data, q->range_end.len)));
    ASSERT(ours.start == q->start_revision);
    ASSERT(ours.id == q->watch_id);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    const struct bytes in = bytes_of(data, size);
    struct test_heap heap;
    struct arena arena;
    struct range_request range;
    test_heap_init(&heap);
    arena_init(&arena, &heap.alloc, SIZE_MAX / 2);
    struct pb_writer w = proxy__writer(&heap.alloc);
    for (int shape = SHAPE_RANGE; shape < SHAPE_COUNT; shape++) {
        w.rc = 0;
        buf_reset(&w.buf);
        proxy__rewrite(&w, (enum shape)shape, in, bytes_str("n/"));
        if (w.rc < 0 || shape != SHAPE_TXN) continue;
        check_txn(buf_bytes(&w.buf), &arena);
        int rc = proxy__each_range(SHAPE_TXN, buf_bytes(&w.buf), check_nested, NULL);
        ASSERT(rc == 0);
    }
    check_watch(in, &arena);
    (void)proxy__range_parse(in, &range);
    w.rc = 0;
    proxy__put_unwrapped(&w, in, in);
    proxy__put_registered(&w, in);
    buf_deinit(&w.buf);
    arena_deinit(&arena);
    return 0;
}
