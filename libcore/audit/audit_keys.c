/* Requests are read with the decoder that serves them. A second reading of the wire could be made
 * to disagree with it, for example by a field that is sent twice. */
#include "audit/audit_keys.h"

#include <stdio.h>

#include "base/err.h"
#include "base/stack.h"
#include "etcdserverpb.pb-c.h"
#include "pb/unpack.h"
#include "pb/wire.h"

enum { JSON_BYTES_MAX = 2 * AUDIT_KEYS_BYTES_MAX, NAME_BYTES_MAX = 32 };

void audit_keys_init(struct audit_keys *k, const struct alloc *alloc)
{
    *k = (struct audit_keys){.omitted = 0};
    buf_init(&k->json, alloc, JSON_BYTES_MAX);
    k->writer = json_writer_of(&k->json, JSON_ESCAPE_PLAIN);
}

void audit_keys_deinit(struct audit_keys *k)
{
    buf_deinit(&k->json);
}

/* Writes NAME if the bytes are text, and otherwise NAME_base64. Returns whether they were cut. */
static bool put_bytes(struct json_writer *w, const char *name, struct bytes all)
{
    struct bytes shown =
        bytes_of(all.data, all.len < AUDIT_KEY_BYTES_MAX ? all.len : AUDIT_KEY_BYTES_MAX);
    char binary_name[NAME_BYTES_MAX];
    if (pb_utf8_valid(shown)) {
        json_put_text(w, name, shown);
    } else {
        (void)snprintf(binary_name, sizeof binary_name, "%s_base64", name);
        json_put_base64(w, binary_name, shown);
    }
    return shown.len < all.len;
}

void audit_keys_add(struct audit_keys *k, const struct audit_key *key)
{
    static const char *const OPS[] = {[AUDIT_GET] = "get",
                                      [AUDIT_WATCH] = "watch",
                                      [AUDIT_COMPARE] = "compare",
                                      [AUDIT_PUT] = "put",
                                      [AUDIT_DELETE] = "delete"};
    struct json_writer *w = &k->writer;
    k->writes |= key->op == AUDIT_PUT || key->op == AUDIT_DELETE;
    k->deletes_range |= key->op == AUDIT_DELETE && (key->range_end.len > 0 || key->recursive);
    if (k->json.len >= AUDIT_KEYS_BYTES_MAX) {
        k->omitted++;
        return;
    }
    json_begin_object(w, NULL);
    json_put_str(w, "op", OPS[key->op]);
    bool cut = put_bytes(w, "key", key->key);
    if (key->range_end.len > 0) cut |= put_bytes(w, "range_end", key->range_end);
    if (cut) json_put_bool(w, "truncated", true);
    if (key->recursive) json_put_bool(w, "recursive", true);
    if (key->deleted != NULL) json_put_int(w, "deleted", *key->deleted);
    json_end_object(w);
}

/* --- requests --------------------------------------------------------------------------------- */

/* `done` is what apply made of the operation, or NULL. */
static void add(struct audit_keys *k, enum audit_op op, ProtobufCBinaryData key,
                ProtobufCBinaryData range_end, const struct apply_op *done)
{
    if (done != NULL && op != AUDIT_PUT && op != AUDIT_DELETE) return;
    audit_keys_add(k, &(struct audit_key){
                          .op = op,
                          .key = bytes_of(key.data, key.len),
                          .range_end = bytes_of(range_end.data, range_end.len),
                          .deleted = done != NULL && op == AUDIT_DELETE ? &done->count : NULL});
}

static void add_single(struct audit_keys *k, const ProtobufCMessage *m, const struct apply_op *done)
{
    if (m->descriptor == &etcdserverpb__range_request__descriptor) {
        const Etcdserverpb__RangeRequest *q = (const void *)m;
        add(k, AUDIT_GET, q->key, q->range_end, done);
    } else if (m->descriptor == &etcdserverpb__put_request__descriptor) {
        const Etcdserverpb__PutRequest *q = (const void *)m;
        add(k, AUDIT_PUT, q->key, (ProtobufCBinaryData){0, NULL}, done);
    } else if (m->descriptor == &etcdserverpb__delete_range_request__descriptor) {
        const Etcdserverpb__DeleteRangeRequest *q = (const void *)m;
        add(k, AUDIT_DELETE, q->key, q->range_end, done);
    } else {
        const Etcdserverpb__WatchRequest *q = (const void *)m;
        if (q->request_union_case == ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST)
            add(k, AUDIT_WATCH, q->create_request->key, q->create_request->range_end, NULL);
    }
}

/* A txn that the walk is inside. Its operations are numbered through both branches. */
struct level {
    const Etcdserverpb__TxnRequest *txn;
    size_t at, end;
};

static void enter(struct audit_keys *k, struct stack *levels, const Etcdserverpb__TxnRequest *txn,
                  const struct apply_op *done)
{
    struct level *l = stack_push(levels);
    if (l == NULL) {
        k->writer.rc = E_NOMEM;
        return;
    }
    *l = (struct level){txn, 0, txn->n_success + txn->n_failure};
    if (done != NULL && done->succeeded) l->end = txn->n_success;
    if (done != NULL && !done->succeeded) l->at = txn->n_success;
    for (size_t i = 0; i < txn->n_compare; i++)
        add(k, AUDIT_COMPARE, txn->compare[i]->key, txn->compare[i]->range_end, done);
}

/* The operations of a result are in the order in which this walk meets them. */
static const struct apply_op *next_done(const struct apply_result *result, size_t *at)
{
    return result != NULL && *at < result->op_count ? &result->ops[(*at)++] : NULL;
}

static void add_txn(struct audit_keys *k, const Etcdserverpb__TxnRequest *txn,
                    const struct apply_result *result)
{
    struct level first[8];
    struct stack levels = STACK_IN(first, k->json.alloc);
    size_t done_at = 0;
    enter(k, &levels, txn, next_done(result, &done_at));
    while (levels.count > 0 && k->writer.rc == 0) {
        struct level *l = stack_top(&levels);
        if (l->at == l->end) {
            levels.count--;
            continue;
        }
        size_t i = l->at++;
        const Etcdserverpb__RequestOp *op =
            i < l->txn->n_success ? l->txn->success[i] : l->txn->failure[i - l->txn->n_success];
        const struct apply_op *done = next_done(result, &done_at);
        if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN) {
            enter(k, &levels, op->request_txn, done);
        } else if (op->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST__NOT_SET) {
            add_single(k, &op->request_range->base, done); /* any member of the union */
        }
    }
    stack_deinit(&levels);
}

bool audit_keys_add_request(struct audit_keys *k, const ProtobufCMessageDescriptor *type,
                            struct bytes msg, const struct apply_result *result)
{
    bool is_txn = type == &etcdserverpb__txn_request__descriptor;
    if (!is_txn && type != &etcdserverpb__range_request__descriptor &&
        type != &etcdserverpb__put_request__descriptor &&
        type != &etcdserverpb__delete_range_request__descriptor &&
        type != &etcdserverpb__watch_request__descriptor)
        return false;
    const struct pb_unpack_opts opts = {.bounds = is_txn ? &pb_bounds_txn : NULL, .alias = true};
    ProtobufCMessage *m = NULL;
    struct arena arena;
    arena_init(&arena, k->json.alloc, SIZE_MAX / 2); /* the bounds limit it */
    int rc = pb_unpack_opts(type, msg, &opts, &arena, &m, NULL);
    if (rc == E_NOMEM) k->writer.rc = rc;
    if (rc == 0 && is_txn) add_txn(k, (const void *)m, result);
    if (rc == 0 && !is_txn) add_single(k, m, next_done(result, &(size_t){0}));
    arena_deinit(&arena);
    return true;
}
