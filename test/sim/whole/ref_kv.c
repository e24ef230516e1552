/* The model's keys: one list of all changes, in which each points to the key's previous one. */
#include <stdlib.h>

#include "base/assert.h"
#include "ref.h"

uint64_t ref_hash(struct bytes s)
{
    uint64_t h = s.len;
    for (size_t i = 0; i < s.len; i++)
        h = (h ^ s.data[i]) * 0x100000001b3U;
    return h;
}

static struct bytes name_of(const struct ref_key *k)
{
    return bytes_of(k->name, k->len);
}

bool ref_key_in(const struct ref_key *k, struct bytes key, struct bytes end)
{
    if (end.len == 0) return bytes_eq(name_of(k), key);
    return bytes_cmp(name_of(k), key) >= 0 && bytes_cmp(name_of(k), end) < 0;
}

static struct ref_key *key_of(struct ref *r, struct bytes name)
{
    size_t at = 0;
    while (at < r->key_count && bytes_cmp(name_of(r->sorted[at]), name) < 0)
        at++;
    if (at < r->key_count && bytes_eq(name_of(r->sorted[at]), name)) return r->sorted[at];
    ASSERT(r->key_count < REF_KEYS_MAX && name.len <= REF_KEY_BYTES_MAX);
    struct ref_key *k = &r->keys[r->key_count];
    memcpy(k->name, name.data, name.len);
    k->len = name.len;
    memmove(r->sorted + at + 1, r->sorted + at, (r->key_count++ - at) * sizeof *r->sorted);
    r->sorted[at] = k;
    return k;
}

const struct ref_change *ref_get(const struct ref *r, const struct ref_key *k, int64_t revision)
{
    size_t at = k->newest;
    while (at != 0 && r->changes[at].revision > revision)
        at = r->changes[at].previous;
    return at != 0 && r->changes[at].version != 0 ? &r->changes[at] : NULL;
}

size_t ref_changes_from(const struct ref *r, int64_t revision)
{
    size_t at = r->change_count;
    while (at > 1 && r->changes[at - 1].revision >= revision)
        at--;
    return at;
}

static void append(struct ref *r, struct ref_key *k, struct ref_change c)
{
    if (r->change_count >= r->change_cap) {
        size_t cap = 2 * r->change_cap + 256;
        r->changes =
            r->alloc->resize(r->alloc->arg, r->changes, r->change_cap * sizeof c, cap * sizeof c);
        r->change_cap = cap;
    }
    c.key = k;
    c.previous = k->newest;
    c.index = r->index;
    k->newest = r->change_count++;
    r->changes[k->newest] = c;
}

/* --- digests ---------------------------------------------------------------------------------- */

static uint64_t digest_change(uint64_t key, const struct ref_change *c)
{
    uint64_t h = world_mix(world_mix(key, c->value), (uint64_t)c->revision);
    h = world_mix(world_mix(h, (uint64_t)c->create), (uint64_t)c->version);
    return world_mix(h, (uint64_t)c->lease);
}

static uint64_t digest_row(const struct ref_change *c)
{
    return digest_change(ref_hash(name_of(c->key)), c);
}

static uint64_t digest_kv(struct bytes encoded)
{
    struct pb_kv kv;
    if (pb_kv_decode(encoded, &kv) < 0) return 0;
    const struct ref_change c = {.revision = kv.mod_revision,
                                 .create = kv.create_revision,
                                 .version = kv.version,
                                 .lease = kv.lease,
                                 .value = ref_hash(kv.value)};
    return digest_change(ref_hash(kv.key), &c);
}

bool ref_change_is(const struct ref_change *c, struct bytes kv)
{
    return digest_row(c) == digest_kv(kv);
}

/* An operation enters a digest after its rows. */
static uint64_t digest_op(uint64_t h, const struct apply_op *op)
{
    h = world_mix(h, (uint64_t)op->kind << 2 | (uint64_t)op->succeeded << 1 | op->more);
    return world_mix(world_mix(h, (uint64_t)op->count), (uint64_t)op->revision);
}

uint64_t ref_digest(const struct apply_result *result)
{
    uint64_t h = 0;
    for (size_t i = 0; i < result->op_count && result->ops[i].kind <= APPLY_OP_TXN; i++) {
        struct apply_op op = result->ops[i];
        for (size_t k = 0; k < op.row_count; k++) {
            struct bytes kv = BYTES_EMPTY;
            (void)mvcc_view_kv(op.view, &op.rows[k], &kv, NULL);
            h = world_mix(h, digest_kv(kv));
        }
        if (op.kind == APPLY_OP_TXN) op.revision = 0; /* repeats the result's */
        h = digest_op(h, &op);
    }
    return world_mix(h, (uint64_t)result->revision);
}

/* --- operations ------------------------------------------------------------------------------- */

struct execution {
    struct ref *r;
    int64_t before;   /* the revision before the request */
    int64_t revision; /* one more, once a key has changed */
    uint64_t digest;
};

static void add_row(struct execution *x, const struct ref_change *c)
{
    x->digest = world_mix(x->digest, digest_row(c));
}

static void put(struct execution *x, const Etcdserverpb__PutRequest *p)
{
    struct ref_key *k = key_of(x->r, ref_bytes(p->key));
    const struct ref_change *old = ref_get(x->r, k, x->revision);
    x->revision = x->before + 1;
    if (old != NULL && p->prev_kv) add_row(x, old);
    append(x->r, k,
           (struct ref_change){.revision = x->revision,
                               .create = old != NULL ? old->create : x->revision,
                               .version = old != NULL ? old->version + 1 : 1,
                               .lease = p->lease,
                               .value = ref_hash(ref_bytes(p->value))});
    const struct apply_op op = {.kind = APPLY_OP_PUT, .revision = x->revision};
    x->digest = digest_op(x->digest, &op);
}

static void delete_range(struct execution *x, const Etcdserverpb__DeleteRangeRequest *d)
{
    struct apply_op op = {.kind = APPLY_OP_DELETE_RANGE};
    for (size_t i = 0; i < x->r->key_count; i++) {
        struct ref_key *k = x->r->sorted[i];
        if (!ref_key_in(k, ref_bytes(d->key), ref_bytes(d->range_end))) continue;
        const struct ref_change *old = ref_get(x->r, k, x->revision);
        if (old == NULL) continue;
        if (d->prev_kv) add_row(x, old);
        x->revision = x->before + 1;
        append(x->r, k, (struct ref_change){.revision = x->revision});
        op.count++;
    }
    op.revision = x->revision;
    x->digest = digest_op(x->digest, &op);
}

void ref__delete_leased(struct ref *r, int64_t lease)
{
    int64_t next = r->now.revision + 1;
    for (size_t i = 0; i < r->key_count; i++) {
        const struct ref_change *c = ref_get(r, r->sorted[i], next);
        if (c == NULL || c->lease != lease) continue;
        append(r, r->sorted[i], (struct ref_change){.revision = next});
        r->now.revision = next;
    }
}

static int by_create(const void *a, const void *b)
{
    int64_t x = (*(const struct ref_change *const *)a)->create;
    int64_t y = (*(const struct ref_change *const *)b)->create;
    return (x > y) - (x < y);
}

/* Only lock keys are sorted by create revision, and no two of them have the same. */
static void range(struct execution *x, const Etcdserverpb__RangeRequest *q)
{
    const struct ref_change *rows[REF_KEYS_MAX];
    struct apply_op op = {.kind = APPLY_OP_RANGE, .revision = x->revision};
    size_t count = 0;
    for (size_t i = 0; i < x->r->key_count; i++) {
        const struct ref_key *k = x->r->sorted[i];
        if (!ref_key_in(k, ref_bytes(q->key), ref_bytes(q->range_end))) continue;
        const struct ref_change *c = ref_get(x->r, k, q->revision > 0 ? q->revision : x->revision);
        if (c == NULL) continue;
        op.count++;
        if (q->max_create_revision == 0 || c->create <= q->max_create_revision) rows[count++] = c;
    }
    if (q->sort_target == ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE)
        qsort(rows, count, sizeof *rows, by_create);
    bool descends = q->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    op.more = q->limit > 0 && count > (size_t)q->limit;
    for (size_t i = 0; i < (op.more ? (size_t)q->limit : count); i++)
        add_row(x, rows[descends ? count - 1 - i : i]);
    x->digest = digest_op(x->digest, &op);
}

static bool holds(struct ref *r, int64_t revision, const Etcdserverpb__Compare *c)
{
    static const struct ref_change absent;
    const struct ref_change *row = ref_get(r, key_of(r, ref_bytes(c->key)), revision);
    if (row == NULL) row = &absent;
    bool creates = c->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE;
    int64_t difference = creates ? row->create - c->create_revision
                                 : row->revision - c->mod_revision;
    return c->result == ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS ? difference < 0
                                                                    : difference == 0;
}

static int refusal(const struct ref *r, const struct ref_state *state,
                   const Etcdserverpb__RequestOp *op)
{
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) {
        int64_t lease = op->request_put->lease;
        return lease == 0 || ref_lease_exists(r, lease, r->index) ? 0 : E_LEASE_NOT_FOUND;
    }
    if (op->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE) return 0;
    int64_t revision = op->request_range->revision;
    if (revision > state->revision) return E_FUTURE_REV;
    return revision > 0 && revision < state->compacted ? E_COMPACTED : 0;
}

struct ref_answer ref__txn(struct ref *r, struct ref_state *state,
                           const Etcdserverpb__TxnRequest *txn, bool bare)
{
    struct execution x = {r, state->revision, state->revision, 0};
    struct apply_op head = {.kind = APPLY_OP_TXN, .succeeded = true};
    for (size_t i = 0; i < txn->n_compare; i++)
        head.succeeded &= holds(r, x.before, txn->compare[i]);
    Etcdserverpb__RequestOp **ops = head.succeeded ? txn->success : txn->failure;
    size_t count = head.succeeded ? txn->n_success : txn->n_failure;
    for (size_t i = 0; i < count; i++) {
        int error = refusal(r, state, ops[i]);
        if (error < 0) return (struct ref_answer){.error = error};
    }
    if (!bare) x.digest = digest_op(0, &head);
    for (size_t i = 0; i < count; i++) {
        if (ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
            put(&x, ops[i]->request_put);
        else if (ops[i]->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)
            range(&x, ops[i]->request_range);
        else
            delete_range(&x, ops[i]->request_delete_range);
    }
    state->revision = x.revision;
    return (struct ref_answer){.digest = world_mix(x.digest, (uint64_t)x.revision)};
}

struct ref_answer ref_read(struct ref *r, raft_index index, const Etcdserverpb__TxnRequest *txn)
{
    struct ref_state state = r->states[index];
    struct ref_answer answer = ref__txn(r, &state, txn, false);
    answer.index = index;
    return answer;
}
