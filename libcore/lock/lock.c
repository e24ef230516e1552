/* Requests are built as protobuf-c structs on the stack and encoded at once. */
#include "lock/lock.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/err.h"
#include "pb/compare.h"
#include "pb/pack.h"

enum { LEASE_TEXT_BYTES_MAX = 18 /* a sign, 16 digits and a zero byte */ };

int lock_claim_init(struct lock_claim *claim, struct bytes name, int64_t lease, struct arena *arena)
{
    uint8_t *key = arena_new(arena, name.len + 1 + LEASE_TEXT_BYTES_MAX);
    uint8_t *end = arena_new(arena, name.len + 1);
    if (key == NULL || end == NULL) return E_NOMEM;
    if (name.len > 0) {
        memcpy(key, name.data, name.len);
        memcpy(end, name.data, name.len);
    }
    key[name.len] = '/';
    end[name.len] = '/' + 1;
    /* As Go's %x, which writes a negative number with a sign. */
    int digits = snprintf((char *)key + name.len + 1, LEASE_TEXT_BYTES_MAX, "%s%" PRIx64,
                          lease < 0 ? "-" : "", lease < 0 ? 0 - (uint64_t)lease : (uint64_t)lease);
    *claim = (struct lock_claim){.prefix = bytes_of(key, name.len + 1),
                                 .prefix_end = bytes_of(end, name.len + 1),
                                 .key = bytes_of(key, name.len + 1 + (size_t)digits),
                                 .lease = lease};
    return 0;
}

/* --- parts of requests ------------------------------------------------------------------------ */

static ProtobufCBinaryData binary(struct bytes s)
{
    return (ProtobufCBinaryData){s.len, (uint8_t *)(uintptr_t)s.data};
}

static Etcdserverpb__Compare value_differs(struct bytes key, struct bytes value)
{
    Etcdserverpb__Compare c = ETCDSERVERPB__COMPARE__INIT;
    c.key = binary(key);
    c.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL;
    c.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE;
    c.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_VALUE;
    c.value = binary(value);
    return c;
}

/* The oldest contender, or with `newest` the youngest. */
static Etcdserverpb__RangeRequest contender(const struct lock_claim *claim, bool newest)
{
    Etcdserverpb__RangeRequest r = ETCDSERVERPB__RANGE_REQUEST__INIT;
    r.key = binary(claim->prefix);
    r.range_end = binary(claim->prefix_end);
    r.limit = 1;
    r.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    r.sort_order = newest ? ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND
                          : ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    return r;
}

static Etcdserverpb__PutRequest put_of(const struct lock_claim *claim, struct bytes value)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = binary(claim->key);
    put.value = binary(value);
    put.lease = claim->lease;
    return put;
}

static Etcdserverpb__RequestOp put_op(Etcdserverpb__PutRequest *put)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    op.request_put = put;
    return op;
}

static Etcdserverpb__RequestOp range_op(Etcdserverpb__RangeRequest *range)
{
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    op.request_range = range;
    return op;
}

static Etcdserverpb__TxnRequest txn_of(Etcdserverpb__Compare **compare,
                                       Etcdserverpb__RequestOp **success, size_t success_count)
{
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    txn.compare = compare;
    txn.n_compare = 1;
    txn.success = success;
    txn.n_success = success_count;
    return txn;
}

/* A transaction that runs `op` if the claim's key still exists. */
static int put_guarded(const struct lock_claim *claim, Etcdserverpb__RequestOp op, struct buf *out)
{
    Etcdserverpb__Compare exists = pb_created_at(claim->key, claim->revision);
    Etcdserverpb__Compare *compare = &exists;
    Etcdserverpb__RequestOp *success = &op;
    const Etcdserverpb__TxnRequest txn = txn_of(&compare, &success, 1);
    return pb_pack(&txn.base, out);
}

static int put_watch(Etcdserverpb__WatchCreateRequest *create, int64_t revision, struct buf *out)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    create->start_revision = revision + 1;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = create;
    return pb_pack(&request.base, out);
}

/* --- requests --------------------------------------------------------------------------------- */

int lock_put_enqueue(const struct lock_claim *claim, const struct bytes *value, struct buf *out)
{
    const struct bytes content = value != NULL ? *value : BYTES_EMPTY;
    Etcdserverpb__PutRequest put = put_of(claim, content);
    Etcdserverpb__RangeRequest owner = contender(claim, false);
    Etcdserverpb__RangeRequest own = ETCDSERVERPB__RANGE_REQUEST__INIT;
    own.key = binary(claim->key);
    own.keys_only = true;
    owner.keys_only = true;
    Etcdserverpb__RequestOp write = put_op(&put);
    Etcdserverpb__RequestOp get_owner = range_op(&owner);
    Etcdserverpb__RequestOp get_own = range_op(&own);
    Etcdserverpb__RequestOp *success[] = {&write, &get_owner};

    Etcdserverpb__Compare differs = value_differs(claim->key, content);
    Etcdserverpb__Compare *if_differs = &differs;
    Etcdserverpb__TxnRequest update = txn_of(&if_differs, success, 1);
    Etcdserverpb__RequestOp update_op = ETCDSERVERPB__REQUEST_OP__INIT;
    update_op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    update_op.request_txn = &update;
    Etcdserverpb__RequestOp *failure[] = {&get_own, &get_owner, &update_op};

    Etcdserverpb__Compare absent = pb_created_at(claim->key, 0);
    Etcdserverpb__Compare *if_absent = &absent;
    Etcdserverpb__TxnRequest txn = txn_of(&if_absent, success, 2);
    txn.failure = failure;
    txn.n_failure = value != NULL ? 3 : 2;
    return pb_pack(&txn.base, out);
}

int lock_put_check(const struct lock_claim *claim, struct buf *out)
{
    Etcdserverpb__RangeRequest predecessor = contender(claim, true);
    predecessor.max_create_revision = claim->revision - 1;
    predecessor.keys_only = true;
    return put_guarded(claim, range_op(&predecessor), out);
}

int lock_put_watch_delete(struct bytes key, int64_t revision, struct buf *out)
{
    Etcdserverpb__WatchCreateRequest__FilterType no_put =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = binary(key);
    create.filters = &no_put;
    create.n_filters = 1;
    return put_watch(&create, revision, out);
}

int lock_put_watch_all(const struct lock_claim *claim, int64_t revision, struct buf *out)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = binary(claim->prefix);
    create.range_end = binary(claim->prefix_end);
    return put_watch(&create, revision, out);
}

int lock_put_owner(const struct lock_claim *claim, struct buf *out)
{
    const Etcdserverpb__RangeRequest owner = contender(claim, false);
    return pb_pack(&owner.base, out);
}

int lock_put_withdraw(const struct lock_claim *claim, struct buf *out)
{
    Etcdserverpb__DeleteRangeRequest del = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    Etcdserverpb__RequestOp op = ETCDSERVERPB__REQUEST_OP__INIT;
    del.key = binary(claim->key);
    op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    op.request_delete_range = &del;
    return put_guarded(claim, op, out);
}

int lock_put_proclaim(const struct lock_claim *claim, struct bytes value, struct buf *out)
{
    Etcdserverpb__PutRequest put = put_of(claim, value);
    /* Revision 0 compares equal for an absent key, on which ignore_lease is an error. */
    put.ignore_lease = claim->lease == 0 && claim->revision != 0;
    return put_guarded(claim, put_op(&put), out);
}

/* --- responses -------------------------------------------------------------------------------- */

static const Etcdserverpb__RangeResponse *range_at(const Etcdserverpb__TxnResponse *txn, size_t i)
{
    if (txn->header == NULL || i >= txn->n_responses) return NULL;
    const Etcdserverpb__ResponseOp *op = txn->responses[i];
    bool is_range = op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
    return is_range ? op->response_range : NULL;
}

int lock_read_enqueue(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response)
{
    const Etcdserverpb__RangeResponse *own = range_at(response, 0);
    const Etcdserverpb__RangeResponse *owner = range_at(response, 1);
    if (owner == NULL || owner->n_kvs == 0) return E_PROTO;
    if (!response->succeeded && (own == NULL || own->n_kvs == 0)) return E_PROTO;
    claim->revision = response->succeeded ? response->header->revision
                                          : own->kvs[0]->create_revision;
    return owner->kvs[0]->create_revision == claim->revision ? LOCK_OWNED : LOCK_WAITING;
}

int lock_read_check(const Etcdserverpb__TxnResponse *response, struct bytes *predecessor)
{
    if (!response->succeeded) return LOCK_EXPIRED;
    const Etcdserverpb__RangeResponse *older = range_at(response, 0);
    if (older == NULL) return E_PROTO;
    if (older->n_kvs == 0) return LOCK_OWNED;
    *predecessor = bytes_of(older->kvs[0]->key.data, older->kvs[0]->key.len);
    return LOCK_WAITING;
}
