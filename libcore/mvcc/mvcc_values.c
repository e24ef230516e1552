/* The values that a sort by value compares, without holding them all decompressed.
 *
 * A value that lies in a run or unchanged in the store is only pointed to. Of any other the start
 * is copied, as much as an equal share of HEADS_BYTES allows. Two values whose known bytes do not
 * decide are read again. */
#include "mvcc/mvcc_int.h"
#include "pb/kv.h"

enum {
    HEADS_BYTES = 1024 * 1024,
    HEAD_BYTES_MIN = 32,
    BYTES_PER_COST = 256 /* are decompressed in the time that the index takes for a row */
};

struct value {
    const uint8_t *data;
    uint32_t known_bytes;
    bool cut; /* the value is longer */
};

struct mvcc_values {
    struct mvcc_view *v;
    size_t count;
    struct value *of;
    uint8_t *heads; /* `head_bytes` for each row; NULL until needed */
    size_t head_bytes;
    struct buf held; /* the whole value of `held_row` */
    size_t held_row;
};

struct mvcc_values *mvcc__values_new(struct mvcc_view *v, size_t count)
{
    ASSERT(count > 0);
    const struct alloc *a = v->m->alloc;
    struct mvcc_values *s = alloc_new(a, sizeof *s);
    if (s == NULL) return NULL;
    *s = (struct mvcc_values){.v = v, .count = count, .held_row = SIZE_MAX};
    s->head_bytes = HEADS_BYTES / count > HEAD_BYTES_MIN ? HEADS_BYTES / count : HEAD_BYTES_MIN;
    buf_init(&s->held, a, INT32_MAX);
    s->of = alloc_new(a, count * sizeof *s->of);
    if (s->of != NULL) return s;
    mvcc__values_free(s);
    return NULL;
}

void mvcc__values_free(struct mvcc_values *s)
{
    if (s == NULL) return;
    const struct alloc *a = s->v->m->alloc;
    alloc_free(a, s->of, s->count * sizeof *s->of);
    alloc_free(a, s->heads, s->count * s->head_bytes);
    buf_deinit(&s->held);
    alloc_free(a, s, sizeof *s);
}

static int value_in(struct bytes stored, const struct mvcc_row *row, struct bytes *out,
                    struct errmsg *em)
{
    struct pb_kv kv;
    if (pb_kv_decode(stored, &kv) < 0) {
        errmsg_set(em, "revision %lld,%u is not a valid KeyValue", (long long)row->mod, row->sub);
        return E_CORRUPT;
    }
    *out = kv.value;
    return 0;
}

static int read_value(struct mvcc_values *s, const struct mvcc_row *row, struct bytes *out,
                      struct errmsg *em)
{
    struct bytes stored = BYTES_EMPTY;
    int rc = mvcc_view_kv(s->v, row, &stored, em);
    return rc < 0 ? rc : value_in(stored, row, out, em);
}

static int cost_of(size_t bytes)
{
    return 1 + (int)(bytes / BYTES_PER_COST);
}

int mvcc__values_load(struct mvcc_values *s, const struct mvcc_row *rows, size_t i,
                      struct errmsg *em)
{
    ASSERT(i < s->count);
    struct backend_brief brief;
    struct bytes value = BYTES_EMPTY;
    int rc = mvcc_view_brief(s->v, &rows[i], BACKEND_NEED_FIELDS, &brief, em);
    if (rc < 0) return rc;
    rc = brief.in_place ? value_in(brief.bytes, &rows[i], &value, em)
                        : read_value(s, &rows[i], &value, em);
    if (rc < 0) return rc;
    s->of[i] = (struct value){value.data, (uint32_t)value.len, false};
    if (brief.in_place || value.len == 0) return 1;
    if (s->heads == NULL) s->heads = alloc_new(s->v->m->alloc, s->count * s->head_bytes);
    if (s->heads == NULL) return E_NOMEM;
    const size_t n = value.len < s->head_bytes ? value.len : s->head_bytes;
    memcpy(s->heads + i * s->head_bytes, value.data, n);
    s->of[i] = (struct value){s->heads + i * s->head_bytes, (uint32_t)n, n < value.len};
    return cost_of(value.len);
}

/* A merge compares the same `x` until it is taken, so its value is held. */
static int cmp_whole(struct mvcc_values *s, const struct mvcc_row *rows, size_t x, size_t y,
                     int *order, struct errmsg *em)
{
    struct bytes value = BYTES_EMPTY;
    int rc = 0;
    if (s->held_row != x) {
        s->held_row = SIZE_MAX;
        buf_reset(&s->held);
        rc = read_value(s, &rows[x], &value, em);
        if (rc == 0) rc = buf_put_bytes(&s->held, value);
        if (rc < 0) return rc;
        s->held_row = x;
    }
    rc = read_value(s, &rows[y], &value, em);
    if (rc < 0) return rc;
    *order = bytes_cmp(buf_bytes(&s->held), value);
    return cost_of(s->held.len + value.len);
}

int mvcc__values_cmp(struct mvcc_values *s, const struct mvcc_row *rows, size_t x, size_t y,
                     int *order, struct errmsg *em)
{
    ASSERT(x < s->count && y < s->count);
    const struct value a = s->of[x];
    const struct value b = s->of[y];
    const size_t n = a.known_bytes < b.known_bytes ? a.known_bytes : b.known_bytes;
    *order = bytes_cmp(bytes_of(a.data, n), bytes_of(b.data, n));
    if (*order != 0) return 1;
    if (a.cut || b.cut) return cmp_whole(s, rows, x, y, order, em);
    *order = (a.known_bytes > b.known_bytes) - (a.known_bytes < b.known_bytes);
    return 1;
}
