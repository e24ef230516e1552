/* Compares puts with the keys that they would replace; see apply/footprint.h. */
#include "apply/footprint.h"

#include "apply/apply_int.h"
#include "apply/walk.h"
#include "pb/kv.h"

static int64_t larger(int64_t a, int64_t b)
{
    return a > b ? a : b;
}

/* Returns the length of the row's encoded value and lease, or an error. The index has the length of
 * a key's newest row, so a row is read only if the key was written after the view had opened. */
static int64_t content_bytes(struct mvcc_view *v, struct bytes key, const struct mvcc_row *row)
{
    const struct pb_kv head = {.key = key,
                               .create_revision = row->create,
                               .mod_revision = row->mod,
                               .version = row->version};
    struct backend_brief kv = {.whole_bytes = row->kv_bytes};
    int rc = row->kv_bytes > 0 ? 0 : mvcc_view_brief(v, row, BACKEND_NEED_LENGTH, &kv, NULL);
    return rc < 0 ? rc : (int64_t)kv.whole_bytes - (int64_t)pb_kv_size(&head);
}

/* `then` may be NULL. */
static void add_put(struct mvcc_view *now, struct mvcc_view *then,
                    const Etcdserverpb__PutRequest *q, struct apply_footprint *f)
{
    const struct bytes key = apply__bytes(q->key);
    struct mvcc_row row;
    struct mvcc_row old;
    const int64_t bytes = mvcc_view_get(now, key, &row) < 0 ? -1 : content_bytes(now, key, &row);
    if (bytes < 0) {
        f->creates = true;
        return;
    }
    ASSERT(row.version > 0);
    /* The index does not have the lease that is kept, so that counts with its greatest length. */
    const struct pb_kv content = {.value = apply__bytes(q->value),
                                  .lease = q->ignore_lease ? -1 : q->lease};
    const int64_t growth = (int64_t)pb_kv_size(&content) - bytes;
    const bool existed = then != NULL && mvcc_view_get(then, key, &old) == 0 &&
                         old.create == row.create;
    f->growth_bytes = larger(f->growth_bytes, q->ignore_value ? 0 : growth);
    f->rewrites = larger(f->rewrites, row.version - (existed ? old.version : 1));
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

/* The view is opened for the first put that keeps a value. */
struct kept {
    struct mvcc *m;
    struct mvcc_view now;
    bool open;
};

static int64_t kept_bytes(void *arg, const Etcdserverpb__PutRequest *put)
{
    struct kept *k = arg;
    struct mvcc_row row;
    if (!put->ignore_value) return 0;
    const int rc = k->open ? 0 : mvcc_view_open(k->m, 0, &k->now);
    if (rc < 0) return rc;
    k->open = true;
    const struct bytes key = apply__bytes(put->key);
    if (mvcc_view_get(&k->now, key, &row) < 0) return 0;
    return larger(content_bytes(&k->now, key, &row), 0);
}

int apply_cost_with_kept_values(struct mvcc *m, const Etcdserverpb__TxnRequest *txn,
                                const struct alloc *alloc, uint64_t *out)
{
    struct kept k = {.m = m};
    ASSERT(out != NULL);
    const int rc = apply__cost_txn(txn, alloc, kept_bytes, &k, out);
    if (k.open) mvcc_view_close(&k.now);
    return rc;
}
