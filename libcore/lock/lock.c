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

static Etcdserverpb__RangeRequest own_key(const struct lock_claim *claim)
{
    Etcdserverpb__RangeRequest r = ETCDSERVERPB__RANGE_REQUEST__INIT;
    r.key = binary(claim->key);
    r.keys_only = true;
    return r;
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

/* A transaction that runs one or two operations if the claim's key still exists. */
static int put_guarded(const struct lock_claim *claim, Etcdserverpb__RequestOp first,
                       Etcdserverpb__RangeRequest *second, struct buf *out)
{
    Etcdserverpb__Compare exists = pb_created_at(claim->key, claim->revision);
    Etcdserverpb__Compare *compare = &exists;
    Etcdserverpb__RequestOp read = range_op(second);
    Etcdserverpb__RequestOp *success[] = {&first, &read};
    const Etcdserverpb__TxnRequest txn = txn_of(&compare, success, second != NULL ? 2 : 1);
    return pb_pack(&txn.base, out);
}

/* A transaction that deletes the key of its condition. It must not be moved. */
struct deletion {
    Etcdserverpb__Compare condition, *compare;
    Etcdserverpb__DeleteRangeRequest del;
    Etcdserverpb__RequestOp op, *success;
    Etcdserverpb__TxnRequest txn;
    Etcdserverpb__RequestOp nested; /* has `txn` */
};

static void deletion_init(struct deletion *d, Etcdserverpb__Compare condition)
{
    *d = (struct deletion){.condition = condition,
                           .compare = &d->condition,
                           .del = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT,
                           .op = ETCDSERVERPB__REQUEST_OP__INIT,
                           .success = &d->op,
                           .txn = txn_of(&d->compare, &d->success, 1),
                           .nested = ETCDSERVERPB__REQUEST_OP__INIT};
    d->del.key = condition.key;
    d->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    d->op.request_delete_range = &d->del;
    d->nested.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    d->nested.request_txn = &d->txn;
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

int lock_put_enqueue(const struct lock_claim *claim, struct bytes value, struct buf *out)
{
    Etcdserverpb__PutRequest put = put_of(claim, value);
    Etcdserverpb__RangeRequest owner = contender(claim, false);
    Etcdserverpb__RangeRequest own = own_key(claim);
    owner.keys_only = true;
    Etcdserverpb__RequestOp write = put_op(&put);
    Etcdserverpb__RequestOp get_owner = range_op(&owner);
    Etcdserverpb__RequestOp get_own = range_op(&own);
    Etcdserverpb__RequestOp *success[] = {&write, &get_owner};
    Etcdserverpb__RequestOp *failure = &get_own;

    Etcdserverpb__Compare absent = pb_created_at(claim->key, 0);
    Etcdserverpb__Compare *if_absent = &absent;
    Etcdserverpb__TxnRequest txn = txn_of(&if_absent, success, 2);
    txn.failure = &failure;
    txn.n_failure = 1;
    return pb_pack(&txn.base, out);
}

int lock_put_adopt(const struct lock_claim *claim, const struct bytes *value, struct buf *out)
{
    Etcdserverpb__PutRequest put = put_of(claim, value != NULL ? *value : BYTES_EMPTY);
    Etcdserverpb__RangeRequest owner = contender(claim, false);
    owner.keys_only = true;
    if (value == NULL) {
        put.lease = 0;
        put.ignore_value = put.ignore_lease = true;
    }
    return put_guarded(claim, put_op(&put), &owner, out);
}

int lock_put_check(const struct lock_claim *claim, struct buf *out)
{
    Etcdserverpb__RangeRequest own = own_key(claim);
    Etcdserverpb__RangeRequest predecessor = contender(claim, true);
    predecessor.max_create_revision = claim->revision - 1;
    predecessor.keys_only = true;
    return put_guarded(claim, range_op(&predecessor), &own, out);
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
    struct deletion at_head;
    struct deletion in_queue;
    deletion_init(&at_head, pb_modified_at(claim->key, claim->written));
    deletion_init(&in_queue, pb_created_at(claim->key, claim->revision));
    Etcdserverpb__RangeRequest own = own_key(claim);
    Etcdserverpb__RequestOp get_own = range_op(&own);
    Etcdserverpb__RequestOp *otherwise = &get_own;
    at_head.txn.failure = &otherwise;
    at_head.txn.n_failure = 1;

    Etcdserverpb__Compare none_older = pb_created_at(claim->prefix, claim->revision - 1);
    none_older.range_end = binary(claim->prefix_end);
    none_older.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER;
    Etcdserverpb__Compare *compare = &none_older;
    Etcdserverpb__RequestOp *success = &at_head.nested;
    Etcdserverpb__RequestOp *failure = &in_queue.nested;
    Etcdserverpb__TxnRequest txn = txn_of(&compare, &success, 1);
    txn.failure = &failure;
    txn.n_failure = 1;
    return pb_pack(&txn.base, out);
}

int lock_put_older(const struct lock_claim *claim, int64_t revision, struct buf *out)
{
    Etcdserverpb__RangeRequest older = contender(claim, true);
    older.max_create_revision = claim->revision - 1;
    older.keys_only = true;
    older.revision = revision;
    return pb_pack(&older.base, out);
}

int lock_put_resign(const struct lock_claim *claim, struct buf *out)
{
    struct deletion d;
    deletion_init(&d, pb_created_at(claim->key, claim->revision));
    return pb_pack(&d.txn.base, out);
}

int lock_put_proclaim(const struct lock_claim *claim, struct bytes value, struct buf *out)
{
    Etcdserverpb__PutRequest put = put_of(claim, value);
    /* Revision 0 compares equal for an absent key, on which ignore_lease is an error. */
    put.ignore_lease = claim->lease == 0 && claim->revision != 0;
    return put_guarded(claim, put_op(&put), NULL, out);
}

/* --- responses -------------------------------------------------------------------------------- */

static const Etcdserverpb__RangeResponse *range_at(const Etcdserverpb__TxnResponse *txn, size_t i)
{
    if (txn->header == NULL || i >= txn->n_responses) return NULL;
    const Etcdserverpb__ResponseOp *op = txn->responses[i];
    bool is_range = op->response_case == ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_RANGE;
    return is_range ? op->response_range : NULL;
}

static const Mvccpb__KeyValue *key_at(const Etcdserverpb__TxnResponse *txn, size_t i)
{
    const Etcdserverpb__RangeResponse *range = range_at(txn, i);
    return range != NULL && range->n_kvs > 0 ? range->kvs[0] : NULL;
}

int lock_read_enqueue(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response)
{
    const Mvccpb__KeyValue *found = key_at(response, response->succeeded ? 1 : 0);
    if (found == NULL) return E_PROTO;
    claim->written = response->succeeded ? response->header->revision : 0;
    claim->revision = response->succeeded ? claim->written : found->create_revision;
    if (!response->succeeded) return LOCK_SHARED;
    return found->create_revision == claim->revision ? LOCK_OWNED : LOCK_WAITING;
}

int lock_read_adopt(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response)
{
    if (!response->succeeded) return LOCK_EXPIRED;
    const Mvccpb__KeyValue *owner = key_at(response, 1);
    if (owner == NULL) return E_PROTO;
    const bool owns = owner->create_revision == claim->revision;
    claim->written = owns ? 0 : response->header->revision;
    return owns ? LOCK_OWNED : LOCK_WAITING;
}

int lock_read_check(const struct lock_claim *claim, const Etcdserverpb__TxnResponse *response,
                    struct bytes *predecessor)
{
    if (!response->succeeded) return LOCK_EXPIRED;
    const Etcdserverpb__RangeResponse *older = range_at(response, 0);
    const Mvccpb__KeyValue *own = key_at(response, 1);
    if (older == NULL || own == NULL) return E_PROTO;
    if (older->n_kvs == 0) return own->mod_revision == claim->revision ? LOCK_OWNED : LOCK_SHARED;
    *predecessor = bytes_of(older->kvs[0]->key.data, older->kvs[0]->key.len);
    return LOCK_WAITING;
}

int64_t lock_read_withdraw(const struct lock_claim *claim,
                           const Etcdserverpb__TxnResponse *response)
{
    if (response->n_responses == 0) return 0;
    const Etcdserverpb__ResponseOp *op = response->responses[0];
    if (op->response_case != ETCDSERVERPB__RESPONSE_OP__RESPONSE_RESPONSE_TXN) return 0;
    const Mvccpb__KeyValue *own = key_at(op->response_txn, 0);
    return own != NULL && own->create_revision == claim->revision ? own->mod_revision : 0;
}
