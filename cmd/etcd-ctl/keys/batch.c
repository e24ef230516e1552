/* Reads that share a round trip; see batch.h. */
#include "batch.h"

#include "os/heap.h"
#include "pager.h"

/* The number of keys follows the size of the last response, and starts at one. */
enum { RESPONSE_BYTES = 1024 * 1024, KEY_BYTES_MAX = 64 * 1024 };

void key_batch_init(struct key_batch *b)
{
    *b = (struct key_batch){.size = 1, .size_max = KEY_BATCH_MAX};
    arena_init(&b->keys, &os_heap, SIZE_MAX / 2);
    arena_init(&b->arena, &os_heap, KEY_PAGE_BYTES_MAX);
}

void key_batch_deinit(struct key_batch *b)
{
    arena_deinit(&b->keys);
    arena_deinit(&b->arena);
}

bool key_batch_add(struct key_batch *b)
{
    const Etcdserverpb__RangeRequest *request = &b->requests[b->count];
    b->responses[b->count++] = NULL;
    b->key_bytes += request->key.len;
    if (request->range_end.len > 0) b->size_max = 1;
    return b->count >= ctl_min(b->size, b->size_max) || b->key_bytes > KEY_BYTES_MAX;
}

static const Etcdserverpb__TxnResponse *call(struct key_batch *b, struct ctl *ctl)
{
    Etcdserverpb__RequestOp ops[KEY_BATCH_MAX], *list[KEY_BATCH_MAX];
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    struct errmsg ignored = {""};
    for (size_t i = 0; i < b->count; i++) {
        list[i] = &ops[i];
        etcdserverpb__request_op__init(list[i]);
        ops[i].request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
        ops[i].request_range = &b->requests[i];
    }
    txn.success = list;
    txn.n_success = b->count;
    return ctl_call(ctl, &(struct ctl_rpc){.arena = &b->arena}, &txn.base, &ignored);
}

/* Returns the size of the values. Inside a transaction, a header has only the revision. */
static size_t take_responses(struct key_batch *b, const Etcdserverpb__TxnResponse *txn)
{
    size_t bytes = 0;
    for (size_t i = 0; i < b->count && i < txn->n_responses; i++) {
        const Etcdserverpb__ResponseOp *op = txn->responses[i];
        if (op->response_case != ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE) continue;
        op->response_range->header = txn->header;
        b->responses[i] = op->response_range;
        if (op->response_range->n_kvs > 0) bytes += op->response_range->kvs[0]->value.len;
    }
    return bytes;
}

void key_batch_read(struct key_batch *b, struct ctl *ctl)
{
    size_t bytes = 0;
    if (b->count > 1) {
        const Etcdserverpb__TxnResponse *txn = call(b, ctl);
        /* The server may allow fewer operations, or as a learner none. */
        if (txn == NULL) b->size_max = b->count / 2;
        if (txn != NULL) bytes = take_responses(b, txn);
    }
    if (bytes < RESPONSE_BYTES / 2 && b->count == b->size && b->size < b->size_max) b->size *= 2;
    for (; bytes > (size_t)2 * RESPONSE_BYTES && b->size > 1; bytes /= 2)
        b->size /= 2;
}

void key_batch_reset(struct key_batch *b)
{
    b->count = b->key_bytes = 0;
    arena_reset(&b->keys);
    arena_reset(&b->arena);
}
