/* Where watchers stand: groups, lists of those that wait, the ring of recent batches. */
#include "watch/kept.h"
#include "watch/watch_int.h"

/* --- groups -------------------------------------------------------------------------------------- */

void watch__group_init(struct watch_group *g, const struct watch_shard *s, bool live)
{
    *g = (struct watch_group){.live = live,
                              .reader = live ? WATCH_READER_LIVE : WATCH_READER_SWEEPS};
    watch__index_init(&g->index, s->alloc, s->opts.seed);
    list_init(&g->watchers);
    list_init(&g->link);
    list_init(&g->touched);
}

void watch__group_forget_prev(struct watch_group *g)
{
    rcbuf_unref(g->with_prev.bytes);
    g->with_prev = (struct watch_paired){.bytes = NULL};
}

void watch__group_drop_slice(struct watch_group *g)
{
    watch__prev_abandon(g);
    watch_builder_close(&g->builder);
    while (!list_empty(&g->touched))
        list_remove(g->touched.next);
    g->hit_count = g->prev_rows = g->lanes_opened = 0;
    watch_batch_unref(g->batch);
    g->batch = NULL;
}

void watch__group_free_hits(const struct watch_shard *s, struct watch_group *g)
{
    ASSERT(g->hit_count == 0);
    alloc_free(s->alloc, g->hits, g->hit_cap * sizeof *g->hits);
    g->hits = NULL;
    g->hit_cap = 0;
}

void watch__group_deinit(const struct watch_shard *s, struct watch_group *g)
{
    ASSERT(g->count == 0);
    watch__large_leave(s, g);
    watch__group_drop_slice(g);
    watch__group_free_hits(s, g);
    watch__index_deinit(&g->index);
}

/* What was sifted out before a watcher came may be for it. Then the slice is read again, and whole, so that newcomers cannot hold
 * the group up a second time. */
static void unsift(struct watch_group *g, const struct watch_watcher *w)
{
    const struct watch_batch *b = g->batch != NULL ? g->batch : g->builder.batch;
    if (b == NULL || b->sifted == 0 || b->sifted < w->next) return;
    g->whole_until = b->sifted;
    watch__group_drop_slice(g);
}

int64_t watch__group_from(const struct watch_group *g)
{
    const int64_t matched = g->batch != NULL && g->at > 0 ? g->batch->events[g->at - 1].main : 0;
    return matched >= g->pos ? matched + 1 : g->pos;
}

int64_t watch__live_from(const struct watch_shard *s)
{
    return watch__group_from(&s->live);
}

void watch__take_batch(struct watch_group *g, struct watch_batch *b)
{
    ASSERT(b->from <= g->pos && g->pos <= b->to);
    g->batch = b;
    g->at = watch_batch_find(b, g->pos);
}

int watch__group_add(struct watch_group *g, struct watch_watcher *w)
{
    ASSERT(w->group == NULL);
    ASSERT(list_empty(&w->link));
    int rc = watch__index_add(&g->index, w);
    if (rc < 0) return rc;
    unsift(g, w);
    g->stream = g->count == 0 || g->stream == w->stream ? w->stream : NULL;
    w->group = g;
    list_push_back(&g->watchers, &w->link);
    g->count++;
    watch__set_place(w, g == &w->stream->shard->live ? WATCH_LIVE : WATCH_SWEEP);
    return 0;
}

void watch__group_drop(struct watch_watcher *w)
{
    struct watch_group *g = w->group;
    ASSERT(g != NULL && g->count > 0);
    if (g->pairing.watcher == w) watch__prev_abandon(g);
    watch__index_remove(&g->index, w);
    list_remove(&w->link);
    list_remove(&w->touched);
    g->count--;
    w->group = NULL;
    /* What the group has passed need not be looked at again. */
    if (w->next < g->pos && !w->leaving) w->next = g->pos;
}

void watch__requeue(struct watch_watcher *w, struct list *queue)
{
    const int64_t next = watch__first_unsent(w->group, w);
    watch__group_drop(w);
    w->next = next;
    watch__set_place(w, WATCH_PENDING);
    list_push_back(queue, &w->link);
}

/* --- places -------------------------------------------------------------------------------------- */

static bool is_behind(enum watch_place place)
{
    return place != WATCH_LIVE && place != WATCH_NEW && place != WATCH_ENDED;
}

void watch__set_place(struct watch_watcher *w, enum watch_place place)
{
    struct watch_stream *st = w->stream;
    bool was = is_behind((enum watch_place)w->place);
    bool now = is_behind(place);
    if (was && !now) {
        ASSERT(st->behind_count > 0);
        st->behind_count--;
        st->shard->behind_count--;
        if (st->behind_count == 0) st->crowded = false;
    } else if (now && !was) {
        st->behind_count++;
        st->shard->behind_count++;
    }
    if (!now) w->heavy = false;
    w->place = (uint8_t)place;
}

void watch__uncount(struct watch_stream *st)
{
    ASSERT(st->watcher_count > 0);
    if (--st->watcher_count > 0) return;
    list_remove(&st->asking); /* no watcher is left that the response would be about */
    st->asked = 0;
}

void watch__tell_overtaken(struct watch_watcher *w)
{
    struct watch_shard *s = w->stream->shard;
    const struct watch_sink *sink = &s->opts.sink;
    const int64_t compacted = mvcc_compacted(s->mvcc);
    const int64_t first = compacted > w->next ? compacted : w->next;
    ASSERT(w->place == WATCH_OVERTAKEN);
    int rc = sink->writable(sink->arg, w->stream) ? sink->overtaken(sink->arg, w, first) : E_AGAIN;
    if (rc == 0) {
        watch__set_place(w, WATCH_ENDED);
        watch__uncount(w->stream);
    } else if (rc == E_AGAIN) {
        list_push_back(&w->stream->parked, &w->link);
    } else {
        s->starved = true;
        list_push_back(&s->pending, &w->link);
    }
}

void watch__leave(struct watch_watcher *w)
{
    struct watch_shard *s = w->stream->shard;
    const struct watch_sink *sink = &s->opts.sink;
    ASSERT(w->leaving);
    watch__group_drop(w);
    w->leaving = false;
    if (w->leave_rc == E_AGAIN) {
        watch__set_place(w, WATCH_PARKED);
        list_push_back(&w->stream->parked, &w->link);
    } else if (w->leave_rc == E_NOMEM) {
        s->starved = true;
        watch__set_place(w, WATCH_PENDING);
        list_push_back(&s->pending, &w->link);
    } else {
        watch__set_place(w, WATCH_OVERTAKEN);
        sink->failed(sink->arg, w, w->leave_rc);
    }
}

/* --- the ring ------------------------------------------------------------------------------------ */

static struct watch_batch *ring_at(const struct watch_shard *s, size_t i)
{
    return s->ring.batches[(s->ring.first + i) % WATCH_RING_BATCHES];
}

static void ring_drop_first(struct watch_shard *s)
{
    struct watch_batch *b = ring_at(s, 0);
    s->ring.bytes -= watch_batch_bytes(b);
    s->ring.first = (s->ring.first + 1) % WATCH_RING_BATCHES;
    s->ring.count--;
    watch_batch_unref(b);
}

void watch__ring_clear(struct watch_shard *s)
{
    while (s->ring.count > 0)
        ring_drop_first(s);
}

void watch_shard_trim(struct watch_shard *s)
{
    watch__index_shrink(&s->live.index, s->watcher_count - s->live.count);
    watch__large_collect(s);
    watch__kept_clear(s);
    int64_t *ends = s->ring.trimmed_at;
    while (s->ring.count > 0 && ring_at(s, 0)->to <= ends[0])
        ring_drop_first(s);
    memmove(ends, ends + 1, (WATCH_RING_TRIMS - 1) * sizeof *ends);
    ends[WATCH_RING_TRIMS - 1] = s->ring.count > 0 ? ring_at(s, s->ring.count - 1)->to : 0;
}

struct watch_batch *watch__ring_find(const struct watch_shard *s, int64_t rev)
{
    size_t low = 0;
    size_t high = s->ring.count;
    /* Live watchers want the newest batch, and the older ones have left the processor's cache. */
    if (high > 0 && ring_at(s, high - 1)->from <= rev) low = high - 1;
    while (low < high) {
        size_t mid = low + (high - low) / 2;
        struct watch_batch *b = ring_at(s, mid);
        if (b->to < rev) {
            low = mid + 1;
        } else if (b->from > rev) {
            high = mid;
        } else {
            return b;
        }
    }
    return NULL;
}

/* A sweep gives what it has of a slice as one response, so it takes several batches as one. */
static int join_batches(const struct watch_shard *s, int64_t until, size_t bytes_max,
                        const struct watch_index *only, struct watch_batch *out)
{
    for (size_t seen = 0; out->to < until && seen < WATCH_SLICE_EVENTS && out->used < bytes_max;) {
        const struct watch_batch *b = watch__ring_find(s, out->to + 1);
        if (b == NULL) return 0;
        seen += b->count - watch_batch_find(b, out->to + 1);
        int rc = watch__batch_append(out, b, out->to + 1, only);
        if (rc < 0) return rc;
    }
    return 0;
}

struct watch_batch *watch__ring_take(const struct watch_shard *s, int64_t rev, int64_t until,
                                     size_t bytes_max, const struct watch_index *only)
{
    struct watch_batch *first = watch__ring_find(s, rev);
    if (first == NULL || first->to >= until || first->used >= bytes_max)
        return watch_batch_ref(first);
    struct watch_batch *out = watch__batch_new(s->alloc, rev, rev - 1);
    if (out == NULL) return watch_batch_ref(first);
    if (join_batches(s, until, bytes_max, only, out) == 0) return out;
    watch_batch_unref(out);
    return watch_batch_ref(first);
}

void watch__ring_put(struct watch_shard *s, struct watch_batch *b)
{
    size_t max = s->opts.ring_bytes_max;
    if (s->ring.count > 0 && ring_at(s, s->ring.count - 1)->to + 1 != b->from) watch__ring_clear(s);
    s->ring.bytes += watch_batch_bytes(b);
    while (s->ring.count > 0 && (s->ring.bytes > max || s->ring.count == WATCH_RING_BATCHES))
        ring_drop_first(s);
    s->ring.batches[(s->ring.first + s->ring.count) % WATCH_RING_BATCHES] = b;
    s->ring.count++;
}
