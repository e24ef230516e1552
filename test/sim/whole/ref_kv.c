/* The model's keys: one list of all changes, in which each points to the key's previous one. */
#include "base/assert.h"
#include "ref.h"

static uint64_t hash_of(struct bytes s)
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
    const bool open = end.len == 1 && end.data[0] == 0;
    return bytes_cmp(name_of(k), key) >= 0 && (open || bytes_cmp(name_of(k), end) < 0);
}

/* Returns the position in `sorted` of the first key that is not below `name`. */
static size_t position_of(const struct ref *r, struct bytes name)
{
    size_t low = 0;
    for (size_t high = r->key_count; low < high;) {
        const size_t middle = (low + high) / 2;
        if (bytes_cmp(name_of(r->sorted[middle]), name) < 0)
            low = middle + 1;
        else
            high = middle;
    }
    return low;
}

/* Collects the rows of a range in key order, up to REF_KEYS_MAX, and returns their number. */
static size_t rows_in(const struct ref *r, struct bytes key, struct bytes end, int64_t revision,
                      const struct ref_change **rows)
{
    size_t count = 0;
    for (size_t i = position_of(r, key); i < r->key_count && ref_key_in(r->sorted[i], key, end);
         i++) {
        const struct ref_change *c = ref_get(r, r->sorted[i], revision);
        if (c != NULL) rows[count++] = c;
    }
    return count;
}

bool ref_has_key(const struct ref *r, struct bytes key)
{
    const struct ref_change *row = NULL;
    return rows_in(r, key, BYTES_EMPTY, r->now.revision, &row) > 0;
}

static struct ref_key *key_of(struct ref *r, struct bytes name)
{
    const size_t at = position_of(r, name);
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

static uint64_t digest_change(struct bytes key, const struct ref_change *c)
{
    uint64_t h = world_mix(world_mix(hash_of(key), hash_of(c->value)), (uint64_t)c->revision);
    h = world_mix(world_mix(h, (uint64_t)c->create), (uint64_t)c->version);
    return world_mix(h, (uint64_t)c->lease);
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
    c.digest = digest_change(name_of(k), &c);
    k->newest = r->change_count++;
    r->changes[k->newest] = c;
}

/* --- digests ---------------------------------------------------------------------------------- */

/* `row` may be NULL. A response without values takes the lease from there, if the index knew it. */
static uint64_t digest_kv(struct bytes encoded, const struct mvcc_row *row)
{
    struct pb_kv kv;
    if (pb_kv_decode(encoded, &kv) < 0) return 0;
    if (row != NULL && row->kv_bytes != 0 && row->lease != kv.lease) return 0;
    const struct ref_change c = {.revision = kv.mod_revision,
                                 .create = kv.create_revision,
                                 .version = kv.version,
                                 .lease = kv.lease,
                                 .value = kv.value};
    return digest_change(kv.key, &c);
}

bool ref_change_is(const struct ref_change *c, struct bytes kv)
{
    return c->digest == digest_kv(kv, NULL);
}

/* An operation enters a digest after its rows. */
static uint64_t digest_op(uint64_t h, const struct apply_op *op)
{
    h = world_mix(h, op->keys_only);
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
            h = world_mix(h, digest_kv(kv, &op.rows[k]));
        }
        if (op.kind == APPLY_OP_TXN) op.revision = 0; /* repeats the result's */
        h = digest_op(h, &op);
    }
    return world_mix(h, (uint64_t)result->revision);
}

/* --- operations ------------------------------------------------------------------------------- */

struct execution {
    struct ref *r;
    const struct ref_state *state;
    int64_t before;   /* the revision before the request */
    int64_t revision; /* one more, once a key has changed */
    uint64_t digest;
};

static void add_row(struct execution *x, const struct ref_change *c)
{
    x->digest = world_mix(x->digest, c->digest);
}

static struct bytes keep(struct ref *r, ProtobufCBinaryData value)
{
    if (value.len == 0) return BYTES_EMPTY;
    return bytes_of(memcpy(alloc_new(r->alloc, value.len), value.data, value.len), value.len);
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
                               .lease = old != NULL && p->ignore_lease ? old->lease : p->lease,
                               .value = old != NULL && p->ignore_value ? old->value
                                                                       : keep(x->r, p->value)});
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

/* --- ranges ----------------------------------------------------------------------------------- */

static int order_of(int64_t a, int64_t b)
{
    return (a > b) - (a < b);
}

static int sort_order(const Etcdserverpb__RangeRequest *q, const struct ref_change *a,
                      const struct ref_change *b)
{
    const int orders[] = {
        [ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__KEY] =
            bytes_cmp(name_of(a->key), name_of(b->key)),
        [ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VERSION] = order_of(a->version, b->version),
        [ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__CREATE] = order_of(a->create, b->create),
        [ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__MOD] = order_of(a->revision, b->revision),
        [ETCDSERVERPB__RANGE_REQUEST__SORT_TARGET__VALUE] = bytes_cmp(a->value, b->value)};
    const bool descends = q->sort_order == ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    return descends ? -orders[q->sort_target] : orders[q->sort_target];
}

/* Upstream leaves the order of equal rows open; ours stay in key order. */
static void sort(const Etcdserverpb__RangeRequest *q, const struct ref_change **rows, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        const struct ref_change *row = rows[i];
        size_t at = i;
        for (; at > 0 && sort_order(q, row, rows[at - 1]) < 0; at--)
            rows[at] = rows[at - 1];
        rows[at] = row;
    }
}

static bool is_within(int64_t revision, int64_t min, int64_t max)
{
    return revision >= min && (max == 0 || revision <= max);
}

/* Returns how many rows are left to sort. */
static size_t filter(const Etcdserverpb__RangeRequest *q, const struct ref_change **rows,
                     size_t count)
{
    size_t kept = 0;
    for (size_t i = 0; i < count && !q->count_only; i++) {
        if (is_within(rows[i]->revision, q->min_mod_revision, q->max_mod_revision) &&
            is_within(rows[i]->create, q->min_create_revision, q->max_create_revision))
            rows[kept++] = rows[i];
    }
    return kept;
}

static void range(struct execution *x, const Etcdserverpb__RangeRequest *q)
{
    const struct ref_change *rows[REF_KEYS_MAX];
    size_t count = rows_in(x->r, ref_bytes(q->key), ref_bytes(q->range_end),
                           q->revision > 0 ? q->revision : x->revision, rows);
    struct apply_op op = {.kind = APPLY_OP_RANGE,
                          .keys_only = q->keys_only,
                          .revision = x->revision,
                          .count = (int64_t)count};
    count = filter(q, rows, count);
    sort(q, rows, count);
    op.more = q->limit > 0 && count > (size_t)q->limit;
    for (size_t i = 0; i < (op.more ? (size_t)q->limit : count); i++)
        add_row(x, rows[i]);
    x->digest = digest_op(x->digest, &op);
}

/* --- transactions; the generator bounds their nesting, and so this recursion ------------------ */

/* An operand of another kind than the target counts as absent. */
static bool row_holds(const Etcdserverpb__Compare *c, const struct ref_change *row)
{
    const bool fits = (int)c->target_union_case ==
                      ETCDSERVERPB__COMPARE__TARGET_UNION_VERSION + (int)c->target;
    const int64_t numbers[] = {[ETCDSERVERPB__COMPARE__COMPARE_TARGET__VERSION] = row->version,
                               [ETCDSERVERPB__COMPARE__COMPARE_TARGET__CREATE] = row->create,
                               [ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD] = row->revision,
                               [ETCDSERVERPB__COMPARE__COMPARE_TARGET__LEASE] = row->lease};
    const int order = c->target == ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE
                          ? bytes_cmp(row->value, fits ? ref_bytes(c->value) : BYTES_EMPTY)
                          : order_of(numbers[c->target], fits ? c->version : 0);
    const bool results[] = {[ETCDSERVERPB__COMPARE__COMPARE_RESULT__EQUAL] = order == 0,
                            [ETCDSERVERPB__COMPARE__COMPARE_RESULT__GREATER] = order > 0,
                            [ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS] = order < 0,
                            [ETCDSERVERPB__COMPARE__COMPARE_RESULT__NOT_EQUAL] = order != 0};
    return results[c->result];
}

static bool holds(const struct execution *x, const Etcdserverpb__Compare *c)
{
    static const struct ref_change absent;
    const struct ref_change *rows[REF_KEYS_MAX];
    const size_t count = rows_in(x->r, ref_bytes(c->key), ref_bytes(c->range_end), x->before, rows);
    if (count == 0)
        return c->target != ETCDSERVERPB__COMPARE__COMPARE_TARGET__VALUE && row_holds(c, &absent);
    for (size_t i = 0; i < count; i++) {
        if (!row_holds(c, rows[i])) return false;
    }
    return true;
}

struct branch {
    bool succeeded;
    Etcdserverpb__RequestOp **ops;
    size_t count;
};

/* The compares of nested transactions, too, see the state before the request. */
static struct branch branch_of(const struct execution *x, const Etcdserverpb__TxnRequest *txn)
{
    for (size_t i = 0; i < txn->n_compare; i++) {
        if (!holds(x, txn->compare[i])) return (struct branch){false, txn->failure, txn->n_failure};
    }
    return (struct branch){true, txn->success, txn->n_success};
}

static int put_refusal(const struct execution *x, const Etcdserverpb__PutRequest *p)
{
    if (p->lease != 0 && !ref_lease_exists(x->r, p->lease, x->r->index)) return E_LEASE_NOT_FOUND;
    const bool needs_row = p->ignore_value || p->ignore_lease;
    return needs_row && !ref_has_key(x->r, ref_bytes(p->key)) ? E_KEY_NOT_FOUND : 0;
}

static int range_refusal(const struct execution *x, int64_t revision)
{
    if (revision > x->before) return E_FUTURE_REV;
    return revision > 0 && revision < x->state->compacted ? E_COMPACTED : 0;
}

static int refusal(const struct execution *x, struct branch b)
{
    int error = 0;
    for (size_t i = 0; i < b.count && error == 0; i++) {
        const Etcdserverpb__RequestOp *op = b.ops[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
            error = put_refusal(x, op->request_put);
        else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)
            error = range_refusal(x, op->request_range->revision);
        else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN)
            error = refusal(x, branch_of(x, op->request_txn));
    }
    return error;
}

static void execute(struct execution *x, struct branch b, bool bare)
{
    const struct apply_op head = {.kind = APPLY_OP_TXN, .succeeded = b.succeeded};
    if (!bare) x->digest = digest_op(x->digest, &head);
    for (size_t i = 0; i < b.count; i++) {
        const Etcdserverpb__RequestOp *op = b.ops[i];
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
            put(x, op->request_put);
        else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)
            range(x, op->request_range);
        else if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN)
            execute(x, branch_of(x, op->request_txn), false);
        else
            delete_range(x, op->request_delete_range);
    }
}

bool ref__every_part(const Etcdserverpb__TxnRequest *txn, ref_part_fn test, const void *arg)
{
    bool all = true;
    for (size_t i = 0; i < txn->n_compare; i++)
        all &= test(arg, txn->compare[i], NULL);
    for (size_t i = 0; i < txn->n_success + txn->n_failure; i++) {
        const Etcdserverpb__RequestOp *op = i < txn->n_success ? txn->success[i]
                                                               : txn->failure[i - txn->n_success];
        all &= op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN
                   ? ref__every_part(op->request_txn, test, arg)
                   : test(arg, NULL, op);
    }
    return all;
}

struct ref_answer ref__txn(struct ref *r, struct ref_state *state,
                           const Etcdserverpb__TxnRequest *txn, bool bare)
{
    struct execution x = {r, state, state->revision, state->revision, 0};
    const struct branch b = branch_of(&x, txn);
    const int error = refusal(&x, b);
    if (error < 0) return (struct ref_answer){.error = error};
    execute(&x, b, bare);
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
