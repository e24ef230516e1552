/* Slices for the sweeps of other streams; see kept.h. */
#include "watch/kept.h"

#include "watch/watch_int.h"

/* A sifted slice can be tiny, and each search passes all of them. */
enum { SLICE_BYTES_MIN = 64 * 1024 };

/* Even a sifted batch has all events of one range of keys, from some revision on. */
struct kept {
    struct list link;
    struct watch_batch *batch;
    int64_t range_from;
    size_t key_len, end_len;
    uint8_t range[];
};

static size_t block_bytes(const struct kept *k)
{
    return sizeof *k + k->key_len + k->end_len;
}

static size_t charged_bytes(const struct kept *k)
{
    const size_t bytes = block_bytes(k) + watch_batch_bytes(k->batch);
    return bytes > SLICE_BYTES_MIN ? bytes : SLICE_BYTES_MIN;
}

static void drop_oldest(struct watch_shard *s)
{
    ASSERT(!list_empty(&s->kept));
    struct kept *k = LIST_OBJECT(list_pop_front(&s->kept), struct kept, link);
    s->kept_bytes -= charged_bytes(k);
    watch_batch_unref(k->batch);
    alloc_free(s->alloc, k, block_bytes(k));
}

void watch__kept_fit(struct watch_shard *s)
{
    while (s->kept_bytes > 0 && s->kept_bytes + s->sleeping_bytes > s->opts.sleeping_bytes_max)
        drop_oldest(s);
}

void watch__kept_clear(struct watch_shard *s)
{
    while (s->kept_bytes > 0)
        drop_oldest(s);
}

void watch__kept_add(struct watch_shard *s, const struct watch_group *g)
{
    ASSERT(g->batch != NULL && g->count > 0);
    if (g->stream != NULL && g->stream->behind_count == s->behind_count) return;
    const struct watch_watcher *w = LIST_OBJECT(g->watchers.next, struct watch_watcher, link);
    struct kept *k = alloc_new(s->alloc, sizeof *k + w->key.len + w->end.len);
    if (k == NULL) return;
    *k = (struct kept){.batch = watch_batch_ref(g->batch),
                       .range_from = w->no_put || w->no_delete ? INT64_MAX : w->next,
                       .key_len = w->key.len,
                       .end_len = w->end.len};
    memcpy(k->range, w->key.data, w->key.len);
    if (w->end.len > 0) memcpy(k->range + w->key.len, w->end.data, w->end.len);
    list_push_back(&s->kept, &k->link);
    s->kept_bytes += charged_bytes(k);
    watch__kept_fit(s);
}

static bool serves(const struct kept *k, const struct watch_group *g)
{
    if (g->pos < k->batch->from || g->pos > k->batch->to) return false;
    if (g->pos > k->batch->sifted) return true;
    if (g->pos < k->range_from) return false;
    for (const struct list *at = g->watchers.next; at != &g->watchers; at = at->next) {
        const struct watch_watcher *w = LIST_OBJECT(at, const struct watch_watcher, link);
        if (!bytes_eq(w->key, bytes_of(k->range, k->key_len)) ||
            !bytes_eq(w->end, bytes_of(k->range + k->key_len, k->end_len)))
            return false;
    }
    return true;
}

struct watch_batch *watch__kept_find(const struct watch_shard *s, const struct watch_group *g)
{
    for (const struct list *at = s->kept.prev; at != &s->kept; at = at->prev) {
        const struct kept *k = LIST_OBJECT(at, const struct kept, link);
        if (serves(k, g)) return k->batch;
    }
    return NULL;
}
