/* Which sweep a watcher joins, and sweeps that sleep while their stream is full.
 *
 * A shared sweep waits for no stream: a watcher that cannot take its response leaves it. If a
 * stream has many such watchers, each round would serve a few of them and read the slice again for
 * the rest. They therefore continue in sweeps of that stream alone, which can wait for it.
 *
 * Previous values can take much longer to read than the events. So watchers with `prev_kv` never
 * share a sweep with the others. One that turns out to need many such values is "heavy": it leaves
 * its shared sweep, and shares one only with other heavy watchers until it has caught up. */
#include "watch/kept.h"
#include "watch/watch_int.h"

/* --- sets of sweeps --- */

static struct watch_sweeps *set_of(struct watch_shard *s, const struct watch_group *g)
{
    return g->own ? &g->stream->own[g->prev_kv] : &s->shared[g->prev_kv + g->heavy];
}

static void enlist(struct watch_shard *s, struct watch_group *g, bool own)
{
    g->own = own;
    struct watch_sweeps *set = set_of(s, g);
    ASSERT(set->count < WATCH_SWEEPS_MAX);
    set->at[set->count++] = g;
}

static void delist(struct watch_shard *s, struct watch_group *g)
{
    if (watch__is_lane(g)) {
        watch__lane_vacate(s, g);
        return;
    }
    struct watch_sweeps *set = set_of(s, g);
    size_t kept = 0;
    for (size_t i = 0; i < set->count; i++) {
        if (set->at[i] != g) set->at[kept++] = set->at[i];
    }
    ASSERT(kept + 1 == set->count);
    set->count = kept;
    if (!g->own) list_splice_back(&s->pending, &s->waiting);
}

/* Takes a sweep out of the turns, or out of the sleepers. */
static void unlink_sweep(struct watch_shard *s, struct watch_group *g)
{
    list_remove(&g->link);
    s->sleeping_bytes -= g->sleeping_bytes;
    g->sleeping_bytes = 0;
}

static struct watch_group *sweep_new(struct watch_shard *s, const struct watch_watcher *w, bool own)
{
    struct watch_group *g = alloc_new(s->alloc, sizeof *g);
    if (g == NULL) return NULL;
    watch__group_init(g, s, false);
    g->pos = w->next;
    g->stream = w->stream;
    g->prev_kv = w->prev_kv;
    g->heavy = w->heavy;
    /* So that a short history is one response with the current revision, as upstream's is. */
    if (s->published - s->live.pos < WATCH_FAR_REVISIONS) g->awaited = s->published;
    list_push_back(&s->sweeps, &g->link);
    enlist(s, g, own);
    return g;
}

void watch__sweep_free(struct watch_shard *s, struct watch_group *g)
{
    unlink_sweep(s, g);
    delist(s, g);
    watch__group_deinit(s, g);
    alloc_free(s->alloc, g, sizeof *g);
}

/* --- sleeping --- */

static void give_up_slice(struct watch_shard *s, struct watch_group *g)
{
    if (g->asleep) unlink_sweep(s, g);
    watch__group_drop_slice(g);
    watch__group_free_hits(s, g);
}

bool watch__may_sleep(const struct watch_group *g)
{
    if (g->live || g->stream == NULL) return false;
    return g->own || g->stream->own[g->prev_kv].count < WATCH_SWEEPS_MAX;
}

void watch__sleep(struct watch_shard *s, struct watch_group *g)
{
    ASSERT(g->builder.batch == NULL); /* it would hold a view */
    if (!g->own) {
        delist(s, g);
        enlist(s, g, true);
    }
    unlink_sweep(s, g);
    watch__large_leave(s, g);
    g->asleep = true;
    if (g->batch == NULL) return;
    while (s->sleeping_bytes > s->opts.sleeping_bytes_max)
        give_up_slice(s, LIST_OBJECT(s->sleepers.next, struct watch_group, link));
    g->sleeping_bytes = watch_batch_bytes(g->batch) + g->hit_cap * sizeof *g->hits +
                        rcbuf_bytes(g->with_prev.bytes).len;
    /* One huge revision cannot be read in parts, so a few of them may stay. */
    if (g->sleeping_bytes > s->opts.sleeping_bytes_max / 4)
        g->sleeping_bytes = s->opts.sleeping_bytes_max / 4;
    s->sleeping_bytes += g->sleeping_bytes;
    list_push_back(&s->sleepers, &g->link);
    watch__kept_fit(s);
}

static void wake_set(struct watch_shard *s, const struct watch_sweeps *set)
{
    if (set->count == 0) return;
    struct watch_group *first = set->at[0];
    delist(s, first); /* the first may fill the stream again, so they take turns */
    enlist(s, first, true);
    for (size_t i = 0; i < set->count; i++) {
        struct watch_group *g = set->at[i];
        if (!g->asleep) continue;
        unlink_sweep(s, g);
        g->asleep = false;
        list_push_back(&s->sweeps, &g->link);
    }
}

void watch__wake_sweeps(struct watch_stream *st)
{
    st->prev_kv_first = !st->prev_kv_first;
    wake_set(st->shard, &st->own[st->prev_kv_first]);
    wake_set(st->shard, &st->own[!st->prev_kv_first]);
}

/* --- placing --- */

/* Returns whether the sweep can give everything from `rev` on without reading anything again. */
static bool can_serve(const struct watch_group *g, int64_t rev)
{
    if (watch__pairs_large(g)) return false; /* it could, but much later than a new one */
    if (g->batch != NULL) return rev > g->batch->to;
    if (g->builder.batch != NULL && rev <= g->builder.batch->sifted) return false;
    return rev >= g->pos || !g->begun;
}

static int64_t distance(const struct watch_group *g, int64_t rev)
{
    return rev > g->pos ? rev - g->pos : g->pos - rev;
}

/* Returns the nearest sweep that can serve `rev`, or NULL. A distant one is a last resort; of the
 * shared ones then only one that has not begun, because another will end sooner. */
static struct watch_group *nearest(const struct watch_sweeps *set, int64_t rev)
{
    struct watch_group *best = NULL;
    for (size_t i = 0; i < set->count; i++) {
        struct watch_group *g = set->at[i];
        bool resort = set->count == WATCH_SWEEPS_MAX && (g->own || !g->begun);
        if (!can_serve(g, rev) || (distance(g, rev) > WATCH_SWEEP_AHEAD_MAX && !resort)) continue;
        if (best == NULL || distance(g, rev) < distance(best, rev)) best = g;
    }
    return best;
}

/* The sweeps of a slow stream may never end, so a watcher cannot wait for that. Returns the
 * hindmost, ready to go back. */
static struct watch_group *restart_last(struct watch_shard *s, const struct watch_sweeps *set)
{
    struct watch_group *g = set->at[0];
    for (size_t i = 1; i < set->count; i++) {
        if (set->at[i]->pos < g->pos) g = set->at[i];
    }
    give_up_slice(s, g);
    struct list *at = NULL;
    LIST_EACH(&g->watchers, at)
    {
        struct watch_watcher *w = LIST_OBJECT(at, struct watch_watcher, link);
        if (w->next < g->pos) w->next = g->pos;
    }
    g->begun = false;
    return g;
}

static void place_in_sweep(struct watch_shard *s, struct watch_watcher *w)
{
    const struct watch_sweeps *set = &w->stream->own[w->prev_kv];
    const bool own = w->stream->crowded || set->count > 0;
    if (!own) set = &s->shared[w->prev_kv + w->heavy];
    bool full = set->count == WATCH_SWEEPS_MAX;
    struct watch_group *g = nearest(set, w->next);
    if (g == NULL && full && !own) {
        list_push_back(&s->waiting, &w->link);
        return;
    }
    if (g == NULL) g = full ? restart_last(s, set) : sweep_new(s, w, own);
    if (g != NULL && watch__group_add(g, w) == 0) {
        if (w->next < g->pos) g->pos = w->next;
        return;
    }
    if (g != NULL && g->count == 0) watch__sweep_free(s, g);
    s->starved = true;
    list_push_back(&s->pending, &w->link);
}

static void place_one(struct watch_shard *s, struct watch_watcher *w)
{
    if (w->place == WATCH_OVERTAKEN) { /* memory was short when it was to be told */
        watch__tell_overtaken(w);
    } else if (w->next < watch__live_from(s)) {
        place_in_sweep(s, w);
    } else {
        int rc = watch__group_add(&s->live, w);
        ASSERT(rc == 0); /* the live index has room for all watchers */
    }
}

void watch__place_pending(struct watch_shard *s)
{
    for (int i = 0; i < WATCH_STEP_WATCHERS && !list_empty(&s->pending) && !s->starved; i++)
        place_one(s, LIST_OBJECT(list_pop_front(&s->pending), struct watch_watcher, link));
}
