/* Measures deletions before they are proposed; see apply/deletion.h. */
#include "apply/deletion.h"

#include <stdlib.h>

#include "apply/apply_int.h"
#include "apply/walk.h"

/* A tombstone is in its run and in a page of the commit. Beside the key, it takes this much in
 * each, as measured. */
enum { RUN_BYTES = 15, ROW_BYTES = 40, PREV_KV_BYTES = sizeof(struct mvcc_row) };
enum { PAGE_BYTES = 4096, PAGE_HEADER_BYTES = 16, PAGE_CAPACITY = PAGE_BYTES - PAGE_HEADER_BYTES };

#define RANGES_BYTES_MAX (SIZE_MAX / 2) /* the size of the request bounds them */

struct range {
    struct bytes key, end;
};

/* A page holds only whole rows, so a long key can take twice its size. */
static uint64_t share_of_pages(uint64_t row_bytes)
{
    ASSERT(row_bytes > 0);
    if (row_bytes <= PAGE_CAPACITY) return PAGE_BYTES / (PAGE_CAPACITY / row_bytes);
    return (PAGE_HEADER_BYTES + row_bytes + PAGE_BYTES - 1) / PAGE_BYTES * PAGE_BYTES;
}

void apply_deletion_add(struct apply_deletion_cost *cost, size_t key_bytes, bool prev_kv)
{
    cost->keys++;
    cost->bytes += RUN_BYTES + key_bytes + share_of_pages(ROW_BYTES + (uint64_t)key_bytes) +
                   (prev_kv ? PREV_KV_BYTES : 0);
}

uint64_t apply_deletion_bytes_max(const struct mvcc *m)
{
    const uint64_t beside_key = RUN_BYTES + 2 * (ROW_BYTES + PAGE_HEADER_BYTES) + PREV_KV_BYTES;
    return mvcc_live_count(m) * beside_key + 3 * (uint64_t)mvcc_index_bytes(m);
}

/* --- the ranges ------------------------------------------------------------------------------- */

static struct range *ranges_of(const struct apply_deletion *d)
{
    return (struct range *)(void *)d->ranges.data;
}

static size_t range_count(const struct apply_deletion *d)
{
    return d->ranges.len / sizeof(struct range);
}

static bool is_open(struct range r)
{
    return r.end.len == 1 && r.end.data[0] == 0;
}

static bool ends_after(struct range r, struct bytes key)
{
    return is_open(r) || bytes_cmp(r.end, key) > 0;
}

static int add_range(struct apply_deletion *d, const Etcdserverpb__DeleteRangeRequest *q)
{
    struct range r = {apply__bytes(q->key), apply__bytes(q->range_end)};
    if (r.key.len == 0 || !ends_after(r, r.key)) return 0;
    r = (struct range){arena_copy(&d->keys, r.key), arena_copy(&d->keys, r.end)};
    if (r.key.data == NULL || r.end.data == NULL) return E_NOMEM;
    d->prev_kv |= q->prev_kv;
    return buf_put(&d->ranges, &r, sizeof r);
}

static int compare_ranges(const void *a, const void *b)
{
    return bytes_cmp(((const struct range *)a)->key, ((const struct range *)b)->key);
}

/* A key is deleted once, however many ranges have it. */
static void merge_ranges(struct apply_deletion *d)
{
    struct range *last = ranges_of(d);
    const struct range *end = last + range_count(d);
    ASSERT(last < end);
    qsort(last, range_count(d), sizeof *last, compare_ranges);
    for (const struct range *r = last + 1; r < end; r++) {
        if (!ends_after(*last, r->key)) {
            *++last = *r;
        } else if (!is_open(*last) && ends_after(*r, last->end)) {
            last->end = r->end;
        }
    }
    d->ranges.len = (size_t)(last + 1 - ranges_of(d)) * sizeof *last;
}

int apply_deletion_init(struct apply_deletion *d, const Etcdserverpb__TxnRequest *txn,
                        const struct alloc *alloc)
{
    struct apply__walk walk;
    int rc = 0;
    *d = (struct apply_deletion){0};
    arena_init(&d->keys, alloc, RANGES_BYTES_MAX);
    buf_init(&d->ranges, alloc, RANGES_BYTES_MAX);
    apply__walk_init(&walk, txn, alloc);
    while (rc >= 0 && (rc = apply__walk_next(&walk)) > APPLY__END) {
        if (rc == APPLY__OP &&
            walk.op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
            rc = add_range(d, walk.op->request_delete_range);
    }
    apply__walk_deinit(&walk);
    if (rc == 0 && range_count(d) > 1) merge_ranges(d);
    return rc;
}

void apply_deletion_deinit(struct apply_deletion *d)
{
    buf_deinit(&d->ranges);
    arena_deinit(&d->keys);
}

/* --- their keys ------------------------------------------------------------------------------- */

static int measure_range(struct mvcc_view *v, struct range r, bool prev_kv, size_t *steps_left,
                         struct apply_deletion_cost *cost)
{
    const struct mvcc_range_opts o = {.key = r.key, .end = r.end, .window = MVCC_SLICE_KEYS};
    struct mvcc_range range;
    int rc = 1;
    mvcc_range_init(&range, v, &o);
    for (size_t at = 0; rc > 0 && *steps_left > 0; --*steps_left) {
        rc = mvcc_range_step(&range, MVCC_SLICE_KEYS, NULL);
        for (; rc >= 0 && at < mvcc_range_ready(&range); at++)
            apply_deletion_add(cost, mvcc_range_row(&range, at)->key_len, prev_kv);
    }
    mvcc_range_deinit(&range);
    return rc > 0 ? E_AGAIN : rc;
}

int apply_deletion_measure(const struct apply_deletion *d, struct mvcc *m, size_t steps_max,
                           struct apply_deletion_cost *out)
{
    struct apply_deletion_cost cost = {0};
    struct mvcc_view v;
    int rc = range_count(d) > 0 ? mvcc_view_open(m, 0, &v) : 0;
    if (rc < 0) return rc;
    for (size_t i = 0; i < range_count(d) && rc == 0; i++)
        rc = measure_range(&v, ranges_of(d)[i], d->prev_kv, &steps_max, &cost);
    if (range_count(d) > 0) mvcc_view_close(&v);
    if (rc == 0) *out = cost;
    return rc;
}
