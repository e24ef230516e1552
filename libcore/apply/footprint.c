/* Compares puts with the keys that they would replace; see apply/footprint.h. */
#include "apply/footprint.h"

#include "apply/apply_int.h"
#include "apply/walk.h"
#include "pb/wire.h"

enum { KV_VALUE = 5 }; /* the field of a KeyValue */

static int64_t larger(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

/* Returns the length of the row's encoded field `value`, or an error. */
static int64_t value_field_bytes(struct mvcc_view *v, const struct mvcc_row *row)
{
    struct backend_brief kv;
    struct bytes head = BYTES_EMPTY;
    struct bytes lease = BYTES_EMPTY;
    int rc = mvcc_view_brief(v, row, BACKEND_NEED_FIELDS, &kv, NULL);
    if (rc == 0) rc = mvcc_kv_strip(kv.bytes, &head, &lease);
    return rc < 0 ? rc : (int64_t)(kv.whole_bytes - head.len - lease.len);
}

/* `then` may be NULL. */
static void add_put(struct mvcc_view *now, struct mvcc_view *then,
                    const Etcdserverpb__PutRequest *q, struct apply_footprint *f)
{
    const struct bytes key = apply__bytes(q->key);
    struct mvcc_row row;
    struct mvcc_row old;
    const int64_t bytes = mvcc_view_get(now, key, &row) < 0 ? -1 : value_field_bytes(now, &row);
    if (bytes < 0) {
        f->creates = true;
        return;
    }
    ASSERT(row.version > 0);
    const int64_t growth = (int64_t)pb_len_size(KV_VALUE, q->value.len) - bytes;
    const bool existed = then != NULL && mvcc_view_get(then, key, &old) == 0 &&
                         old.create == row.create;
    f->growth_bytes = larger(f->growth_bytes, q->ignore_value ? 0 : growth);
    f->rewrites = larger(f->rewrites, row.version - (existed ? old.version : 1));
    if (q->ignore_value) f->kept_bytes += (uint64_t)bytes;
}

int apply_footprint(struct mvcc *m, const Etcdserverpb__TxnRequest *txn, int64_t since,
                    const struct alloc *alloc, struct apply_footprint *out)
{
    struct apply_footprint f = {.growth_bytes = INT64_MIN};
    struct apply__walk walk;
    struct mvcc_view now;
    struct mvcc_view then;
    ASSERT(since >= 0);
    int rc = mvcc_view_open(m, 0, &now);
    if (rc < 0) return rc;
    /* If a compaction passes that revision just now, all of a key's rewrites count. */
    const bool has_past = mvcc_view_open(m, larger(since, mvcc_compacted(m)), &then) == 0;
    apply__walk_init(&walk, txn, alloc);
    while ((rc = apply__walk_next(&walk)) > APPLY__END) {
        if (rc == APPLY__OP &&
            walk.op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
            add_put(&now, has_past ? &then : NULL, walk.op->request_put, &f);
    }
    apply__walk_deinit(&walk);
    if (has_past) mvcc_view_close(&then);
    mvcc_view_close(&now);
    if (rc == 0) *out = f;
    return rc;
}
