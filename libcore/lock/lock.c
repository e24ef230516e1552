/* Requests are built as protobuf-c structs on the stack and encoded at once. */
#include "lock/lock.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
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

bool lock_contends(const struct lock_claim *claim, const Mvccpb__KeyValue *kv)
{
    const size_t skipped = claim->prefix.len;
    ASSERT(skipped > 0);
    return kv->key.len >= skipped &&
           memchr(kv->key.data + skipped, '/', kv->key.len - skipped) == NULL;
}

/* --- parts of requests ------------------------------------------------------------------------ */

static Etcdserverpb__RangeRequest own_key(const struct lock_claim *claim)
{
    Etcdserverpb__RangeRequest r = ETCDSERVERPB__RANGE_REQUEST__INIT;
    r.key = pb_binary(claim->key);
    r.keys_only = true;
    return r;
}

Etcdserverpb__RangeRequest lock_oldest(const struct lock_claim *claim)
{
    Etcdserverpb__RangeRequest r = ETCDSERVERPB__RANGE_REQUEST__INIT;
    r.key = pb_binary(claim->prefix);
    r.range_end = pb_binary(claim->prefix_end);
    r.limit = 1;
    r.sort_target = ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE;
    r.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__ASCEND;
    return r;
}

Etcdserverpb__RangeRequest lock__youngest_before(const struct lock_claim *claim)
{
    Etcdserverpb__RangeRequest predecessor = lock_oldest(claim);
    predecessor.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    predecessor.max_create_revision = claim->revision - 1;
    predecessor.keys_only = true;
    return predecessor;
}

static Etcdserverpb__PutRequest put_of(const struct lock_claim *claim, struct bytes value)
{
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = pb_binary(claim->key);
    put.value = pb_binary(value);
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
};

static void deletion_init(struct deletion *d, Etcdserverpb__Compare condition)
{
    *d = (struct deletion){.condition = condition,
                           .compare = &d->condition,
                           .del = ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT,
                           .op = ETCDSERVERPB__REQUEST_OP__INIT,
                           .success = &d->op,
                           .txn = txn_of(&d->compare, &d->success, 1)};
    d->del.key = condition.key;
    d->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    d->op.request_delete_range = &d->del;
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
    Etcdserverpb__RangeRequest owner = lock_oldest(claim);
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
    Etcdserverpb__RangeRequest owner = lock_oldest(claim);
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
    Etcdserverpb__RangeRequest predecessor = lock__youngest_before(claim);
    return put_guarded(claim, range_op(&predecessor), &own, out);
}

int lock_put_watch_delete(struct bytes key, int64_t revision, struct buf *out)
{
    Etcdserverpb__WatchCreateRequest__FilterType no_put =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = pb_binary(key);
    create.filters = &no_put;
    create.n_filters = 1;
    return put_watch(&create, revision, out);
}

int lock_put_watch_all(const struct lock_claim *claim, int64_t revision, struct buf *out)
{
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = pb_binary(claim->prefix);
    create.range_end = pb_binary(claim->prefix_end);
    return put_watch(&create, revision, out);
}

int lock_put_withdraw(const struct lock_claim *claim, struct buf *out)
{
    struct deletion d;
    ASSERT(claim->written != 0);
    deletion_init(&d, pb_modified_at(claim->key, claim->written));
    Etcdserverpb__RangeRequest own = own_key(claim);
    Etcdserverpb__RequestOp get_own = range_op(&own);
    Etcdserverpb__RequestOp *otherwise = &get_own;
    d.txn.failure = &otherwise;
    d.txn.n_failure = 1;
    return pb_pack(&d.txn.base, out);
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
    ASSERT(claim->revision > 0); /* 0 would compare equal for an absent key */
    put.ignore_lease = claim->lease == 0;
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

/* Returns the state of a claim that has just written its key, given the range's oldest key. */
static int state_after_write(struct lock_claim *claim, const Mvccpb__KeyValue *oldest)
{
    claim->shared = false;
    if (oldest->create_revision == claim->revision) return LOCK_OWNED;
    return lock_contends(claim, oldest) ? LOCK_WAITING : LOCK_HIDDEN;
}

int lock_read_enqueue(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response)
{
    const Mvccpb__KeyValue *found = key_at(response, response->succeeded ? 1 : 0);
    if (found == NULL) return E_PROTO;
    claim->written = response->succeeded ? response->header->revision : 0;
    claim->revision = response->succeeded ? claim->written : found->create_revision;
    return response->succeeded ? state_after_write(claim, found) : LOCK_SHARED;
}

int lock_read_adopt(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response)
{
    if (!response->succeeded) return LOCK_EXPIRED;
    const Mvccpb__KeyValue *owner = key_at(response, 1);
    if (owner == NULL) return E_PROTO;
    const int state = state_after_write(claim, owner);
    claim->written = state == LOCK_HIDDEN ? -1 : 0;
    if (state == LOCK_WAITING) claim->written = response->header->revision;
    return state;
}

int lock_read_check(struct lock_claim *claim, const Etcdserverpb__TxnResponse *response,
                    struct bytes *predecessor)
{
    if (!response->succeeded) return LOCK_EXPIRED;
    const Etcdserverpb__RangeResponse *older = range_at(response, 0);
    const Mvccpb__KeyValue *own = key_at(response, 1);
    if (older == NULL || own == NULL) return E_PROTO;
    claim->shared = own->mod_revision != claim->revision;
    if (older->n_kvs == 0) return lock_read_search(claim, BYTES_EMPTY);
    if (!lock_contends(claim, older->kvs[0])) return LOCK_HIDDEN;
    *predecessor = bytes_of(older->kvs[0]->key.data, older->kvs[0]->key.len);
    return LOCK_WAITING;
}

int lock_read_search(const struct lock_claim *claim, struct bytes predecessor)
{
    if (predecessor.len > 0) return LOCK_WAITING;
    return claim->shared ? LOCK_SHARED : LOCK_OWNED;
}

int64_t lock_read_withdraw(const struct lock_claim *claim,
                           const Etcdserverpb__TxnResponse *response)
{
    const Mvccpb__KeyValue *own = key_at(response, 0);
    return own != NULL && own->create_revision == claim->revision ? own->mod_revision : 0;
}
