/* A client that puts, deletes, reads and runs transactions. */
#include "sim.h"

enum { TXN_OPS_MAX = 8, VALUE_BYTES_MAX = 700 };

/* The storage of one operation. */
struct op {
    Etcdserverpb__RequestOp op;
    Etcdserverpb__PutRequest put;
    Etcdserverpb__RangeRequest range;
    Etcdserverpb__DeleteRangeRequest del;
    uint8_t value[VALUE_BYTES_MAX];
};

/* Some values span several sectors of the WAL. */
static void make_put(struct sim *s, struct op *o, struct bytes key)
{
    struct world *w = &s->world;
    uint64_t unique = prng_next(&w->prng);
    size_t len = world_chance(w, 5) ? sizeof o->value : sizeof unique;
    memset(o->value, 'v', len);
    memcpy(o->value, &unique, sizeof unique);
    o->put = (Etcdserverpb__PutRequest)ETCDSERVERPB__PUT_REQUEST__INIT;
    o->put.key = client_binary(key);
    o->put.value = (ProtobufCBinaryData){len, o->value};
    o->put.prev_kv = world_chance(w, 30);
    if (world_chance(w, 15)) o->put.lease = s->last_lease;
    o->op = (Etcdserverpb__RequestOp)ETCDSERVERPB__REQUEST_OP__INIT;
    o->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT;
    o->op.request_put = &o->put;
}

static void make_delete(struct sim *s, struct op *o, struct bytes key, struct bytes end)
{
    o->del = (Etcdserverpb__DeleteRangeRequest)ETCDSERVERPB__DELETE_RANGE_REQUEST__INIT;
    o->del.key = client_binary(key);
    o->del.range_end = client_binary(end);
    o->del.prev_kv = world_chance(&s->world, 30);
    o->op = (Etcdserverpb__RequestOp)ETCDSERVERPB__REQUEST_OP__INIT;
    o->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE;
    o->op.request_delete_range = &o->del;
}

static void make_range(struct sim *s, struct op *o)
{
    struct world *w = &s->world;
    struct bytes key;
    struct bytes end;
    client_range(w, &key, &end);
    o->range = (Etcdserverpb__RangeRequest)ETCDSERVERPB__RANGE_REQUEST__INIT;
    o->range.key = client_binary(key);
    o->range.range_end = client_binary(end);
    if (world_chance(w, 25)) o->range.revision = client_revision(s);
    if (world_chance(w, 20)) o->range.limit = world_between(w, 1, 4);
    if (world_chance(w, 10)) o->range.sort_order = ETCDSERVERPB__RANGE_REQUEST__SORT_ORDER__DESCEND;
    o->op = (Etcdserverpb__RequestOp)ETCDSERVERPB__REQUEST_OP__INIT;
    o->op.request_case = ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE;
    o->op.request_range = &o->range;
}

/* A transaction may change a key only once, so a repeated key becomes a range. */
static void make_ops(struct sim *s, struct op *ops, size_t count, bool writes)
{
    struct world *w = &s->world;
    uint64_t changed = 0;
    for (size_t i = 0; i < count; i++) {
        struct bytes key = client_key(w, (int)world_below(w, 2));
        uint64_t bit = UINT64_C(1) << ((key.data[0] - 'a') * 10 + key.data[1] - '0');
        if (!writes || (changed & bit) != 0 || world_chance(w, 20))
            make_range(s, &ops[i]);
        else if (world_chance(w, 75))
            make_put(s, &ops[i], key);
        else
            make_delete(s, &ops[i], key, BYTES_EMPTY);
        changed |= bit;
    }
}

static struct bytes encode_txn(struct client *c, bool writes)
{
    struct world *w = &c->sim->world;
    struct op ops[TXN_OPS_MAX];
    Etcdserverpb__RequestOp *list[TXN_OPS_MAX];
    Etcdserverpb__Compare compare = ETCDSERVERPB__COMPARE__INIT;
    Etcdserverpb__Compare *compares = &compare;
    Etcdserverpb__TxnRequest txn = ETCDSERVERPB__TXN_REQUEST__INIT;
    size_t count = (size_t)world_scale(w, 1, writes ? TXN_OPS_MAX : 2);
    make_ops(c->sim, ops, count, writes);
    for (size_t i = 0; i < count; i++)
        list[i] = &ops[i].op;
    compare.key = client_binary(client_key(w, (int)world_below(w, 2)));
    compare.result = ETCDSERVERPB__COMPARE__COMPARE_RESULT__LESS;
    compare.target = ETCDSERVERPB__COMPARE__COMPARE_TARGET__MOD;
    compare.target_union_case = ETCDSERVERPB__COMPARE__TARGET_UNION_MOD_REVISION;
    compare.mod_revision = client_revision(c->sim);
    txn.compare = &compares;
    txn.n_compare = world_chance(w, writes ? 50 : 10);
    txn.n_failure = txn.n_compare == 0 ? 0 : count / 2;
    txn.n_success = count - txn.n_failure;
    txn.success = list;
    txn.failure = list + txn.n_success;
    return client_encode(c, &txn.base);
}

void writer_read_at(struct host *h)
{
    if (node_is_closed(node_condition(&h->p->status))) return;
    struct client *c = &h->sim->clients[SIM_CLIENTS_MAX - 1]; /* no plan has so many */
    *c = (struct client){.sim = h->sim, .user = AUTH_ROOT, .host = h, .life = h->life};
    call_read(c, encode_txn(c, false), true, NULL);
}

/* A compaction at a deletion has a row to keep that no range can show. */
static void deleted(struct client *c, int error, const struct apply_result *result)
{
    if (error < 0 || !c->sim->plan.compacts || !world_chance(&c->sim->world, 20)) return;
    Etcdserverpb__CompactionRequest q = ETCDSERVERPB__COMPACTION_REQUEST__INIT;
    q.revision = result->revision;
    call_propose(c, FIELD_COMPACTION, client_encode(c, &q.base), NULL);
}

void writer_step(struct client *c)
{
    struct sim *s = c->sim;
    struct world *w = &s->world;
    struct op op;
    if (c->served) return;
    if ((!client_is_connected(c) || world_chance(w, 30)) && !client_connect(c)) return;
    uint64_t pick = world_below(w, 100);
    if (s->healing) pick = c->wrote ? 60 : 0;
    if (pick < 30) {
        make_put(s, &op, client_key(w, (int)world_below(w, 2)));
        call_propose(c, FIELD_PUT, client_encode(c, &op.put.base), NULL);
    } else if (pick < 40) {
        struct bytes key;
        struct bytes end;
        client_range(w, &key, &end);
        make_delete(s, &op, key, end);
        call_propose(c, FIELD_DELETE_RANGE, client_encode(c, &op.del.base), deleted);
    } else if (pick < 60) {
        call_propose(c, FIELD_TXN, encode_txn(c, true), NULL);
    } else {
        call_read(c, encode_txn(c, false), pick >= 92, NULL);
    }
}
