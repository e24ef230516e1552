/* Events of a span of revisions, read from history and encoded once. */
#include "watch/batch.h"

#include "base/assert.h"
#include "base/err.h"
#include "pb/kv.h"
#include "pb/wire.h"
#include "watch/watch_int.h"

enum {
    FIELD_TYPE = 1,
    FIELD_KV = 2,
    FIELD_KEY = 1,
    FIELD_MOD_REVISION = 3,
    TYPE_DELETE = 1,
    EVENTS_FIRST = 4,
    BYTES_FIRST = 256,
    /* A long event is mostly alone in its batch, and the ring keeps a thousand batches. */
    EXACT_BYTES_MIN = 1024,
    /* What the apply actor copies at once: a millisecond. */
    BATCH_BYTES_MAX = 4 * 1024 * 1024
};

/* --- life -------------------------------------------------------------------------------------- */

struct watch_batch *watch_batch_ref(struct watch_batch *b)
{
    if (b != NULL) atomic_fetch_add_explicit(&b->refs, 1, memory_order_relaxed);
    return b;
}

void watch_batch_unref(struct watch_batch *b)
{
    if (b == NULL || atomic_fetch_sub_explicit(&b->refs, 1, memory_order_acq_rel) != 1) return;
    const struct alloc *a = b->alloc;
    alloc_free(a, b->events, b->cap * sizeof *b->events);
    rcbuf_unref(b->bytes);
    alloc_free(a, b, sizeof *b);
}

size_t watch_batch_find(const struct watch_batch *b, int64_t rev)
{
    size_t low = 0;
    size_t high = b->count;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        if (b->events[mid].main < rev) {
            low = mid + 1;
        } else {
            high = mid;
        }
    }
    return low;
}

size_t watch_batch_bytes(const struct watch_batch *b)
{
    return sizeof *b + b->cap * sizeof *b->events + (b->bytes == NULL ? 0 : b->bytes->len);
}

/* --- growing ----------------------------------------------------------------------------------- */

static int reserve_event(struct watch_batch *b)
{
    if (b->count < b->cap) return 0;
    size_t cap = b->cap == 0 ? EVENTS_FIRST : b->cap * 2;
    struct watch_event *grown = b->alloc->resize(
        b->alloc->arg, b->events, b->cap * sizeof *b->events, cap * sizeof *b->events);
    if (grown == NULL) return E_NOMEM;
    b->events = grown;
    b->cap = cap;
    return 0;
}

/* The buffer is not shared yet: it may be replaced by a larger one. */
static int reserve_bytes(struct watch_batch *b, size_t more)
{
    size_t cap = b->bytes == NULL ? 0 : b->bytes->len;
    if (cap - b->used >= more) return 0;
    size_t want = cap == 0 ? BYTES_FIRST : cap * 2;
    if (cap == 0 && more >= EXACT_BYTES_MIN) want = more;
    while (want < b->used + more)
        want *= 2;
    return rcbuf_resize(b->alloc, &b->bytes, want);
}

/* A stored deletion names its key only; its event tells the revision too. */
static size_t kv_size(const struct mvcc_change *c)
{
    return c->brief.whole_bytes +
           (c->deletion ? pb_uint_size(FIELD_MOD_REVISION, (uint64_t)c->main) : 0);
}

/* Writes the change's KeyValue to `to`, and makes `c->kv` and `*kv` describe all of it. A value is
 * decompressed straight into that place. */
static int write_kv(struct mvcc_history *h, struct mvcc_change *c, struct pb_kv *kv, uint8_t *to,
                    struct errmsg *em)
{
    if (c->kv.len == c->brief.whole_bytes) {
        memcpy(to, c->kv.data, c->kv.len);
        return 0;
    }
    const int rc = mvcc_history_kv(h, c, to, em);
    if (rc < 0) return rc;
    c->kv = bytes_of(to, c->brief.whole_bytes);
    return pb_kv_decode(c->kv, kv) < 0 ? E_CORRUPT : 0;
}

static int add(struct watch_builder *builder, struct mvcc_change *c, struct pb_kv *kv,
               struct errmsg *em)
{
    struct watch_batch *b = builder->batch;
    const size_t slack = c->kv.len < c->brief.whole_bytes ? BACKEND_SLACK_BYTES : 0;
    size_t inner = kv_size(c);
    size_t body = (c->deletion ? pb_uint_size(FIELD_TYPE, TYPE_DELETE) : 0) +
                  pb_len_size(FIELD_KV, inner);
    size_t len = pb_len_size(WATCH_FIELD_EVENT, body);
    if (len > UINT32_MAX) return E_CORRUPT;
    int rc = reserve_event(b);
    if (rc == 0) rc = reserve_bytes(b, len + slack);
    if (rc < 0) return rc;
    uint8_t *piece = b->bytes->data + b->used;
    uint8_t *start = pb_write_len(piece, WATCH_FIELD_EVENT, body);
    uint8_t *at = c->deletion ? pb_write_uint(start, FIELD_TYPE, TYPE_DELETE) : start;
    uint8_t *stored = pb_write_len(at, FIELD_KV, inner);
    rc = write_kv(&builder->history, c, kv, stored, em);
    if (rc < 0) return rc;
    if (c->deletion) (void)pb_write_uint(stored + c->kv.len, FIELD_MOD_REVISION, (uint64_t)c->main);
    size_t key_at =
        kv->key.len == 0 ? 0 : (size_t)(stored - piece) + (size_t)(kv->key.data - c->kv.data);
    b->events[b->count++] =
        (struct watch_event){.main = c->main,
                             .at = b->used,
                             .len = (uint32_t)len,
                             .body = (uint32_t)(start - piece),
                             .key_at = (uint32_t)key_at,
                             .key_len = (uint32_t)kv->key.len,
                             .deletion = c->deletion,
                             .creation = !c->deletion && kv->create_revision == kv->mod_revision};
    b->used += len;
    return 0;
}

struct watch_batch *watch__batch_new(const struct alloc *alloc, int64_t from, int64_t to)
{
    struct watch_batch *b = alloc_zero(alloc, sizeof *b);
    if (b == NULL) return NULL;
    atomic_init(&b->refs, 1);
    b->alloc = alloc;
    b->from = from;
    b->to = to;
    return b;
}

int watch__batch_append(struct watch_batch *out, const struct watch_batch *b, int64_t from,
                        const struct watch_index *only)
{
    ASSERT(out->to < from && from <= b->to);
    for (size_t i = watch_batch_find(b, from); i < b->count; i++) {
        struct watch_event e = b->events[i];
        struct watch__cover c;
        if (only != NULL && watch__cover_first(only, watch_event_key(b, &e), &c) == NULL) {
            out->sifted = e.main;
            continue;
        }
        int rc = reserve_event(out);
        if (rc == 0) rc = reserve_bytes(out, e.len);
        if (rc < 0) return rc;
        memcpy(out->bytes->data + out->used, b->bytes->data + e.at, e.len);
        e.at = out->used;
        out->used += e.len;
        out->events[out->count++] = e;
    }
    out->to = b->to;
    return 0;
}

size_t watch__batch_deletion_bytes(const struct watch_batch *b)
{
    if (b->count == 0 || !b->events[b->count - 1].deletion) return 0;
    const size_t first = watch_batch_find(b, b->events[b->count - 1].main);
    return b->used - b->events[first].at + (b->count - first) * sizeof *b->events;
}

bool watch__batch_cut(struct watch_batch *b)
{
    ASSERT(b->count > 0);
    const size_t first = watch_batch_find(b, b->events[b->count - 1].main);
    if (first == 0) return false;
    b->count = first;
    b->used = b->events[first].at;
    b->to = b->events[first].main - 1;
    if (b->sifted > b->to) b->sifted = b->to;
    return true;
}

/* --- reading history --------------------------------------------------------------------------- */

/* Starts on the builder's open view, which an error closes. */
static int begin(struct watch_builder *b, const struct alloc *alloc, int64_t from, int64_t to)
{
    ASSERT(b->batch == NULL);
    ASSERT(from > 0 && from <= to && to <= b->view.rev);
    struct watch_batch *batch = watch__batch_new(alloc, from, to);
    if (batch == NULL) {
        mvcc_view_close(&b->view);
        return E_NOMEM;
    }
    mvcc_history_init(&b->history, &b->view, from, to);
    b->batch = batch;
    b->last = 0;
    b->history.mode = MVCC_HISTORY_BRIEF;
    b->rows = b->row_bytes = b->expected_bytes = 0;
    b->bytes_max = WATCH_SLICE_BYTES;
    b->step_bytes_max = WATCH_STEP_BYTES;
    b->need = NULL;
    return 0;
}

int watch_builder_open(struct watch_builder *b, struct mvcc *m, const struct alloc *alloc,
                       int64_t from, int64_t to)
{
    int rc = mvcc_view_open_history(m, from, &b->view);
    return rc < 0 ? rc : begin(b, alloc, from, to);
}

bool watch__builder_open_keys(const struct watch_shard *s, struct watch_group *g, int64_t to)
{
    struct watch_builder *b = &g->builder;
    if (mvcc_view_open_history(s->mvcc, g->pos > 1 ? g->pos - 1 : 1, &b->view) < 0) return false;
    if (begin(b, s->alloc, g->pos, to) < 0) return false;
    if (!mvcc_history_narrow(&b->history, &g->index.keys)) {
        watch_builder_close(b);
        return false;
    }
    b->batch->to = b->batch->sifted = b->history.to;
    return true;
}

static bool is_full(const struct watch_builder *b)
{
    return b->rows >= WATCH_SLICE_EVENTS || b->batch->used >= b->bytes_max;
}

/* Adds as much of a change as is needed. */
static int sift(struct watch_builder *b, struct mvcc_change *c, struct errmsg *em)
{
    struct pb_kv kv;
    if (pb_kv_decode(c->kv, &kv) < 0) return E_CORRUPT;
    enum watch_need need = b->need == NULL ? WATCH_NEED_ALL : b->need(b->arg, kv.key, c);
    if (need != WATCH_NEED_ALL && !b->history.narrow) b->batch->sifted = c->main;
    if (need == WATCH_NEED_NOTHING) return 0;
    if (need == WATCH_NEED_KEY) {
        c->kv = kv.key; /* its piece is never sent */
        c->brief = backend_brief_of(kv.key);
    }
    int rc = 0;
    if (b->batch->bytes == NULL && c->brief.whole_bytes < b->expected_bytes)
        rc = reserve_bytes(b->batch, b->expected_bytes);
    return rc < 0 ? rc : add(b, c, &kv, em);
}

/* 1: a row was read; 0: the batch is complete. */
static int read_row(struct watch_builder *b, struct errmsg *em)
{
    struct mvcc_change c;
    int rc = mvcc_history_next(&b->history, &c, em);
    if (rc == E_NOTFOUND) return 0;
    if (rc < 0) return rc;
    if (c.main != b->last && is_full(b)) {
        b->batch->to = c.main - 1;
        if (b->history.narrow) b->batch->sifted = b->batch->to;
        return 0;
    }
    b->last = c.main;
    b->rows++;
    b->row_bytes += c.brief.whole_bytes;
    rc = sift(b, &c, em);
    return rc < 0 ? rc : 1;
}

int watch_builder_step(struct watch_builder *b, size_t rows_max, struct errmsg *em)
{
    ASSERT(b->batch != NULL);
    ASSERT(mvcc_view_is_whole(&b->view));
    int rc = 1;
    size_t before = b->row_bytes;
    for (size_t i = 0; i < rows_max && rc == 1; i++) {
        if (b->row_bytes - before >= b->step_bytes_max) break;
        rc = read_row(b, em);
    }
    if (rc < 0) watch_builder_close(b);
    return rc;
}

struct watch_batch *watch_builder_take(struct watch_builder *b)
{
    struct watch_batch *batch = b->batch;
    ASSERT(batch != NULL);
    b->batch = NULL;
    mvcc_history_deinit(&b->history);
    mvcc_view_close(&b->view);
    return batch;
}

void watch_builder_close(struct watch_builder *b)
{
    if (b->batch != NULL) watch_batch_unref(watch_builder_take(b));
}

struct watch_batch *watch_batch_read(struct mvcc *m, const struct alloc *alloc, int64_t from,
                                     int64_t to, size_t events_max)
{
    struct watch_builder b = {.batch = NULL};
    if (watch_builder_open(&b, m, alloc, from, to) < 0) return NULL;
    b.bytes_max = b.step_bytes_max = BATCH_BYTES_MAX;
    int rc = watch_builder_step(&b, events_max, NULL);
    if (rc == 0) return watch_builder_take(&b);
    watch_builder_close(&b);
    return NULL;
}
