/* Groups on their way: reading history, compactions that overtake, joining.
 *
 * Live watchers and sweeps advance in the same way: take the batch that has the next revision from the ring, or
 * read a slice of history; give it. The one difference is that a sweep goes no further than where the live ones are, and
 * there its watchers join them. */
#include "watch/kept.h"
#include "watch/watch_int.h"

/* --- what cannot be read ------------------------------------------------------------------------- */

static int64_t wants(const struct watch_group *g, const struct watch_watcher *w)
{
    return w->next > g->pos ? w->next : g->pos;
}

/* A compaction has passed the group: who still wanted something below it is overtaken, the others go on from there. */
static void overtake(struct watch_shard *s, struct watch_group *g, int64_t compacted)
{
    struct list *at = NULL;
    struct list *spare = NULL;
    LIST_EACH_SAFE(&g->watchers, at, spare)
    {
        struct watch_watcher *w = LIST_OBJECT(at, struct watch_watcher, link);
        if (wants(g, w) >= compacted) continue;
        watch__group_drop(w);
        w->next = compacted;
        watch__set_place(w, WATCH_OVERTAKEN);
        watch__tell_overtaken(w);
    }
    if (g->pos < compacted) g->pos = compacted;
    (void)s;
}

static void fail_all(struct watch_group *g, int rc)
{
    while (!list_empty(&g->watchers)) {
        struct watch_watcher *w = LIST_OBJECT(g->watchers.next, struct watch_watcher, link);
        w->leaving = true;
        w->leave_rc = rc;
        watch__leave(w);
    }
}

/* The compacted revision itself may be the one that is incomplete (mvcc_history_next()). */
static int64_t first_complete(const struct watch_shard *s, const struct watch_group *g)
{
    const int64_t compacted = mvcc_compacted(s->mvcc);
    return compacted > g->pos ? compacted : g->pos + 1;
}

/* Memory and broken pins pass; what cannot be read at all ends the watchers. */
static int refused(struct watch_shard *s, struct watch_group *g, int rc)
{
    if (rc == E_NOMEM) {
        s->starved = true;
    } else if (rc == E_COMPACTED) {
        overtake(s, g, first_complete(s, g));
    } else if (rc != E_INTR && rc != E_BUSY) {
        fail_all(g, rc);
    }
    return 1;
}

/* --- one step of a group ------------------------------------------------------------------------- */

static enum watch_need need_of(void *arg, struct bytes key, const struct mvcc_change *change)
{
    const struct watch_group *g = arg;
    enum watch_need need = WATCH_NEED_NOTHING;
    struct watch__cover c;
    const struct watch_watcher *first = watch__cover_first(&g->index, key, &c);
    for (; first != NULL; first = watch__cover_next(&g->index, &c)) {
        for (const struct watch_watcher *w = first; w != NULL; w = w->same_next) {
            if (change->main < w->next) continue;
            if (!(change->deletion ? w->no_delete : w->no_put)) return WATCH_NEED_ALL;
            need = WATCH_NEED_KEY;
        }
    }
    return need;
}

static size_t slice_bytes(const struct watch_group *g)
{
    ASSERT(g->count > 0);
    if (g->own) return WATCH_OWN_SLICE_BYTES;
    const struct watch_watcher *first = LIST_OBJECT(g->watchers.next, struct watch_watcher, link);
    return first->fragment && !g->begun && !g->live ? WATCH_FRAGMENTS_SLICE_BYTES
                                                    : WATCH_SLICE_BYTES;
}

/* Watchers of single keys need not pass the other keys' events, not even those in the ring. */
static bool open_by_keys(const struct watch_shard *s, struct watch_group *g, int64_t until)
{
    if (g->live || g->index.root != NULL || g->pos <= g->whole_until) return false;
    const bool far = until - g->pos >= WATCH_FAR_REVISIONS;
    if (!far && watch__ring_find(s, g->pos) != NULL) return false;
    if (g->begun && g->pos < g->scans_until) return false;
    if (watch__builder_open_keys(s, g, until)) return true;
    g->scans_until = g->pos + WATCH_SCAN_REVISIONS_PER_KEY * (int64_t)g->index.keys.count;
    return false;
}

/* A slice is sifted: an event that no watcher needs is neither decompressed nor kept. */
static int open_slice(struct watch_shard *s, struct watch_group *g, int64_t until)
{
    const struct watch_sink *sink = &s->opts.sink;
    struct watch_batch *kept = g->live ? NULL : watch__kept_find(s, g);
    if (kept != NULL) g->last_bytes = kept->used;
    /* Watchers of quiet keys need nothing of their stream, and go on before a compaction passes. */
    if (g->last_bytes > 0 && watch__may_sleep(g) && !sink->writable(sink->arg, g->stream)) {
        watch__sleep(s, g);
        return 1;
    }
    if (kept != NULL) {
        g->begun = true;
        watch__take_batch(g, watch_batch_ref(kept));
        return 1;
    }
    size_t bytes_max = slice_bytes(g);
    const bool sifted = g->pos > g->whole_until;
    const bool by_keys = open_by_keys(s, g, until);
    g->begun = true;
    if (!by_keys) {
        struct watch_batch *b = watch__ring_take(s, g->pos, g->live ? g->pos : until, bytes_max,
                                                 sifted ? &g->index : NULL);
        if (b != NULL) {
            watch__take_batch(g, b);
            return 1;
        }
        int rc = watch_builder_open(&g->builder, s->mvcc, s->alloc, g->pos, until);
        if (rc < 0) return refused(s, g, rc);
    }
    if (sifted) g->builder.need = need_of;
    g->builder.arg = g;
    g->builder.bytes_max = bytes_max;
    /* Buffers of one size need not grow, and the heap gives out the same memory again. */
    if (g->last_bytes >= bytes_max) g->builder.expected_bytes = 2 * bytes_max;
    return 1;
}

/* A few events that no watcher here needs are cheaper than a second reading for other shards. */
static enum watch_need need_or_spare(void *arg, struct bytes key, const struct mvcc_change *change)
{
    struct watch_group *g = arg;
    const enum watch_need need = need_of(g, key, change);
    const size_t bytes = change->brief.whole_bytes + sizeof(struct watch_event);
    const bool spared = need != WATCH_NEED_ALL && bytes <= g->spare_bytes;
    if (spared) g->spare_bytes -= bytes;
    watch_gaps_note(&g->large[WATCH_LARGE_BATCH]->gaps, key, need != WATCH_NEED_ALL && !spared);
    return spared ? WATCH_NEED_ALL : need;
}

static int open_large(struct watch_shard *s, struct watch_group *g)
{
    const struct watch_large_key key = {.kind = WATCH_LARGE_BATCH, .rev = g->pos};
    const enum watch_role role = watch__large_join(s, g, key);
    g->begun = true;
    if (role == WATCH_TAKES) watch__take_batch(g, watch__large_take(s, g));
    if (role != WATCH_MAKES && role != WATCH_READS_PART) return 1;
    int rc = watch_builder_open(&g->builder, s->mvcc, s->alloc, g->pos, g->pos);
    if (rc < 0) return refused(s, g, rc);
    g->builder.arg = g;
    if (g->pos <= g->whole_until) return 1;
    if (role == WATCH_READS_PART) {
        g->builder.need = need_of;
    } else if (g->large[key.kind]->batch == NULL) {
        g->builder.need = need_or_spare;
        g->spare_bytes = s->opts.deletion_bytes_max;
        g->large[key.kind]->gaps = (struct watch_gaps){0};
    }
    return 1;
}

/* A slice ends before a large deletion, or gives way to the shared batch of it. Returns whether the
 * slice is complete. */
static bool stop_at_large(struct watch_shard *s, struct watch_group *g, bool complete)
{
    struct watch_batch *b = g->builder.batch;
    if (g->large[WATCH_LARGE_BATCH] != NULL || !watch__is_large(s, watch__batch_deletion_bytes(b)))
        return complete;
    if (watch__batch_cut(b)) return true;
    const struct watch_large_key key = {.kind = WATCH_LARGE_BATCH, .rev = b->events[0].main};
    if (watch__large_join(s, g, key) == WATCH_ALONE) return complete;
    watch__group_drop_slice(g);
    g->pos = key.rev;
    return false;
}

static int read_slice(struct watch_shard *s, struct watch_group *g, int64_t until)
{
    const size_t rows = g->builder.history.narrow ? WATCH_STEP_LISTED_ROWS : WATCH_STEP_ROWS;
    const size_t before = g->builder.batch->used;
    int rc = watch_builder_step(&g->builder, rows, NULL);
    if (rc < 0) return refused(s, g, rc);
    if (!watch__large_charge(g, g->builder.batch->used - before)) {
        watch__group_drop_slice(g);
        return 1;
    }
    if (!stop_at_large(s, g, rc == 0)) return 1;
    watch__take_batch(g, watch_builder_take(&g->builder));
    watch__large_offer(s, g, WATCH_LARGE_BATCH);
    g->last_bytes = g->batch->used;
    /* The last slice is not kept, so that a short history stays one response for everybody. */
    if (!g->live && g->large[WATCH_LARGE_BATCH] == NULL && g->batch->to < until)
        watch__kept_add(s, g);
    return 1;
}

int watch__advance(struct watch_shard *s, struct watch_group *g, int64_t until)
{
    if (g->builder.batch != NULL) return read_slice(s, g, until);
    if (g->batch != NULL) {
        if (watch__give(s, g, until) > 0) return 1;
        watch_batch_unref(g->batch);
        g->batch = NULL;
        return g->pos <= until;
    }
    const struct watch_large *large = g->large[WATCH_LARGE_BATCH];
    if (g->pos > until || (large != NULL && large->key.rev != g->pos)) watch__large_leave(s, g);
    if (g->pos > until) return 0;
    if (watch__waits(g)) return 1;
    return g->large[WATCH_LARGE_BATCH] != NULL ? open_large(s, g) : open_slice(s, g, until);
}

/* --- sweeps -------------------------------------------------------------------------------------- */

/* The sweep stands where the live watchers stand: what it has given ends exactly where they go on. */
static void join(struct watch_shard *s, struct watch_group *g)
{
    ASSERT(g->pos >= watch__live_from(s));
    for (int i = 0; i < WATCH_STEP_WATCHERS && !list_empty(&g->watchers); i++) {
        struct watch_watcher *w = LIST_OBJECT(g->watchers.next, struct watch_watcher, link);
        watch__group_drop(w);
        int rc = watch__group_add(&s->live, w);
        ASSERT(rc == 0);
    }
}

static int64_t sweep_until(const struct watch_shard *s)
{
    return watch__live_from(s) - 1;
}

static bool has_slice(const struct watch_group *g)
{
    return g->builder.batch != NULL || g->batch != NULL;
}

struct watch_reads watch_shard_reads(const struct watch_shard *s)
{
    if (list_empty(&s->sweeps)) return (struct watch_reads){0};
    const struct watch_builder *b = &LIST_OBJECT(s->sweeps.next, struct watch_group, link)->builder;
    const struct mvcc_history *h = &b->history;
    if (b->batch == NULL || (h->narrow && h->at == h->row_count)) return (struct watch_reads){0};
    if (!h->narrow) return (struct watch_reads){.from = b->last > 0 ? b->last : b->batch->from};
    const size_t left = h->row_count - h->at;
    return (struct watch_reads){
        .from = h->rows[h->at].mod,
        .rows = &h->rows[h->at],
        .row_count = left < WATCH_STEP_LISTED_ROWS ? left : WATCH_STEP_LISTED_ROWS};
}

void watch_shard_hold(struct watch_shard *s, bool held)
{
    s->held = held;
}

static void place_again(struct watch_shard *s, struct watch_group *g)
{
    for (int i = 0; i < WATCH_STEP_WATCHERS && !list_empty(&g->watchers); i++) {
        struct watch_watcher *w = LIST_OBJECT(g->watchers.next, struct watch_watcher, link);
        watch__group_drop(w);
        watch__set_place(w, WATCH_PENDING);
        list_push_back(&s->pending, &w->link);
    }
}

bool watch__lane_step(struct watch_shard *s)
{
    struct watch_group *g = watch__lane_next(s);
    if (g == NULL) return false;
    ASSERT(g->count > 0);
    if (g->end < sweep_until(s)) {
        if (watch__advance(s, g, g->end) == 0) place_again(s, g);
    } else if (watch__advance(s, g, sweep_until(s)) == 0) {
        join(s, g);
    }
    watch__assert_paused(g);
    if (g->count == 0) watch__sweep_free(s, g);
    return true;
}

/* The previous values of a large deletion take too long to keep the turn for them. It passes
 * whenever none are being fetched, and those that were have been read. */
static bool ends_turn(const struct watch_shard *s, const struct watch_group *g, bool has_given)
{
    if (g->pairing.watcher == NULL) return !g->asleep && (has_given || !has_slice(g));
    return watch__pairs_large(g) && watch_shard_wants_prev(s, WATCH_READER_SWEEPS);
}

/* Any slice can need many previous values, so others get a turn in between. The streams' own sweeps
 * with `prev_kv` do not pass it to each other, because all of them could then hold a slice. */
static void share_turn(struct watch_shard *s, struct watch_group *g)
{
    if (++g->prev_steps < WATCH_TURN_PREV_STEPS || !watch_shard_wants_prev(s, WATCH_READER_SWEEPS))
        return;
    g->prev_steps = 0;
    if (!g->own) {
        list_push_back(&s->sweeps, list_pop_front(&s->sweeps));
        return;
    }
    for (struct list *at = g->link.next; at != &s->sweeps; at = at->next) {
        const struct watch_group *other = LIST_OBJECT(at, const struct watch_group, link);
        if (other->own && other->prev_kv) continue;
        list_remove(at);
        list_push_front(&s->sweeps, at);
        return;
    }
}

/* A new sweep waits only while the live group needs no previous values and no other shard. */
static bool awaits_live(const struct watch_shard *s, const struct watch_group *g)
{
    return !g->begun && s->live.pos <= g->awaited && s->live.pairing.watcher == NULL &&
           !watch__waits(&s->live);
}

/* A sweep keeps the turn from opening a slice to giving it, so that few slices exist at once. */
void watch__sweep_step(struct watch_shard *s)
{
    if (list_empty(&s->sweeps) || s->held) return;
    struct watch_group *g = LIST_OBJECT(s->sweeps.next, struct watch_group, link);
    if (!g->begun && !list_empty(&s->pending) && !s->starved) return; /* more may join it */
    if (awaits_live(s, g)) return;
    bool gives = g->batch != NULL;
    int64_t compacted = mvcc_compacted(s->mvcc);
    if (!has_slice(g) && g->pos < compacted && watch__ring_find(s, g->pos) == NULL)
        overtake(s, g, compacted);
    if (g->count > 0 && watch__advance(s, g, sweep_until(s)) == 0) join(s, g);
    watch__assert_paused(g);
    if (g->count == 0) {
        watch__sweep_free(s, g);
    } else if (ends_turn(s, g, gives)) {
        list_push_back(&s->sweeps, list_pop_front(&s->sweeps));
    } else if (g->pairing.watcher != NULL) {
        share_turn(s, g);
    }
}
