/* The shard: streams and watchers come and go, publications arrive, steps are made. */
#include "watch/kept.h"
#include "watch/watch_int.h"

static bool starts_before(const struct heap_item *a, const struct heap_item *b)
{
    return LIST_OBJECT(a, const struct watch_watcher, timer)->start <
           LIST_OBJECT(b, const struct watch_watcher, timer)->start;
}

int watch_shard_new(const struct watch_opts *opts, struct watch_shard **out)
{
    struct watch_shard *s = alloc_zero(opts->alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    s->opts = *opts;
    if (s->opts.ring_bytes_max == 0) s->opts.ring_bytes_max = WATCH_RING_BYTES_MAX;
    if (s->opts.sleeping_bytes_max == 0) s->opts.sleeping_bytes_max = WATCH_SLEEPING_BYTES_MAX;
    if (s->opts.prev_rows_max == 0) s->opts.prev_rows_max = WATCH_STEP_PREV_ROWS;
    if (s->opts.live_prev_rows_max == 0) s->opts.live_prev_rows_max = WATCH_LIVE_PREV_ROWS;
    s->alloc = opts->alloc;
    s->mvcc = opts->mvcc;
    watch__group_init(&s->live, s, true);
    list_init(&s->sweeps);
    list_init(&s->sleepers);
    list_init(&s->kept);
    list_init(&s->arrivals);
    list_init(&s->pending);
    list_init(&s->waiting);
    list_init(&s->lanes.queue);
    list_init(&s->asking);
    heap_init(&s->future, s->alloc, starts_before);
    for (size_t i = 0; i < WATCH_READERS; i++)
        s->prev.allowed[i] = WATCH_PREV_ANY;
    s->published = mvcc_revision(s->mvcc);
    s->live.pos = s->published + 1;
    *out = s;
    return 0;
}

void watch_shard_free(struct watch_shard *s)
{
    if (s == NULL) return;
    ASSERT(s->watcher_count == 0 && list_empty(&s->asking));
    ASSERT(list_empty(&s->sweeps) && s->lanes.count == 0);
    watch__group_deinit(s, &s->live);
    watch__ring_clear(s);
    watch__kept_clear(s);
    heap_deinit(&s->future);
    alloc_free(s->alloc, s->pieces, s->piece_cap * sizeof *s->pieces);
    alloc_free(s->alloc, s, sizeof *s);
}

int64_t watch_shard_position(const struct watch_shard *s)
{
    return s->live.pos - 1;
}

size_t watch_shard_watchers(const struct watch_shard *s)
{
    return s->watcher_count;
}

size_t watch_shard_behind(const struct watch_shard *s)
{
    return s->behind_count;
}

/* --- publications -------------------------------------------------------------------------------- */

void watch_shard_publish(struct watch_shard *s, int64_t to, struct watch_batch *batch)
{
    if (batch != NULL && batch->to >= s->live.pos && batch->to > s->published) {
        watch__ring_put(s, batch);
    } else {
        watch_batch_unref(batch);
    }
    if (to > s->published) s->published = to;
    ASSERT(s->published <= mvcc_revision(s->mvcc));
}

/* --- progress ------------------------------------------------------------------------------------ */

static bool holds(const struct watch_stream *st)
{
    return st->behind_count == 0 && st->future_count == 0 &&
           watch_shard_position(st->shard) >= st->asked_rev;
}

static void pass_starts(struct watch_shard *s)
{
    for (;;) {
        struct heap_item *first = heap_first(&s->future);
        if (first == NULL) return;
        struct watch_watcher *w = LIST_OBJECT(first, struct watch_watcher, timer);
        if (w->start > s->live.pos) return;
        heap_remove(&s->future, first);
        w->stream->future_count--;
    }
}

static void answer_one(struct watch_shard *s, struct watch_stream *st)
{
    const struct watch_sink *sink = &s->opts.sink;
    while (st->asked > 0) {
        int rc = sink->writable(sink->arg, st)
                     ? sink->progress(sink->arg, st, watch_shard_position(s))
                     : E_AGAIN;
        if (rc == E_NOMEM) s->starved = true;
        if (rc < 0) return;
        st->asked--;
    }
    list_remove(&st->asking);
}

static void answer_progress(struct watch_shard *s)
{
    struct list *at = NULL;
    struct list *spare = NULL;
    LIST_EACH_SAFE(&s->asking, at, spare)
    {
        struct watch_stream *st = LIST_OBJECT(at, struct watch_stream, asking);
        if (holds(st)) answer_one(s, st);
    }
}

void watch_stream_progress(struct watch_stream *st)
{
    struct watch_shard *s = st->shard;
    if (st->watcher_count == 0) return;
    int64_t now = mvcc_revision(s->mvcc);
    if (st->asked < UINT32_MAX) st->asked++;
    st->asked_rev = now;
    list_remove(&st->asking);
    list_push_back(&s->asking, &st->asking);
}

/* --- work ---------------------------------------------------------------------------------------- */

/* Without live watchers there is nobody to give to: the position just follows. */
static void follow(struct watch_shard *s)
{
    struct watch_group *g = &s->live;
    watch__group_drop_slice(g);
    watch__large_leave(s, g);
    if (g->pos <= s->published) g->pos = s->published + 1;
}

/* Keeps the history that live watchers and their lanes have not got yet. Errors: E_NOMEM. */
static int hold_position(struct watch_shard *s)
{
    int64_t pos = s->live.pos;
    for (size_t i = 0; s->lanes.count > 0 && i < WATCH_LIVE_LANES; i++) {
        if (s->lanes.at[i] != NULL && s->lanes.at[i]->pos < pos) pos = s->lanes.at[i]->pos;
    }
    return mvcc_hold_keep(s->mvcc, pos - 1, &s->hold);
}

static int work_of(const struct watch_group *g)
{
    return watch__waits(g) ? E_AGAIN : 1;
}

/* Returns 1 if there is work, E_AGAIN if all of it waits for other shards, else 0. */
static int work_left(const struct watch_shard *s)
{
    const struct watch_group *g = &s->live;
    const bool due = g->pos <= s->published || g->batch != NULL || g->builder.batch != NULL;
    int rc = !due || watch__is_held(s, g) ? 0 : work_of(g);
    for (size_t i = 0; s->lanes.count > 0 && i < WATCH_LANES && rc != 1; i++) {
        g = watch__lane_ready(s, i);
        if (g != NULL) rc = work_of(g);
    }
    for (const struct list *at = s->sweeps.next; at != &s->sweeps && rc != 1 && !s->held;
         at = at->next) {
        g = LIST_OBJECT(at, const struct watch_group, link);
        if (watch__is_held(s, g)) break; /* it keeps the turn */
        rc = work_of(g);
    }
    return list_empty(&s->pending) ? rc : 1;
}

int watch_shard_step(struct watch_shard *s)
{
    s->starved = false;
    if (s->live.count == 0) {
        follow(s);
    } else {
        (void)watch__advance(s, &s->live, s->published);
    }
    s->lanes_turn = (!s->lanes_turn || list_empty(&s->sweeps)) && watch__lane_step(s);
    if (s->watcher_count > 0 && hold_position(s) < 0) s->starved = true;
    pass_starts(s);
    watch__place_pending(s);
    /* Those who come together are to be swept together; but a steady stream of newcomers must not hold up the others. */
    if (!s->lanes_turn && (list_empty(&s->pending) || s->starved || ++s->turn % 4 == 0))
        watch__sweep_step(s);
    if (s->live.pos > s->begun_rev) answer_progress(s);
    if (s->watcher_count == 0) watch__ring_clear(s);
    if (s->behind_count == 0) watch__kept_clear(s);
    watch__assert_paused(&s->live);
    if (s->starved) return E_NOMEM;
    const int rc = work_left(s);
    if (rc == 0) watch__large_collect(s);
    return rc;
}

bool watch_shard_gathering(const struct watch_shard *s)
{
    return s->far_count > 0;
}

void watch_shard_admit(struct watch_shard *s)
{
    s->far_count = list_empty(&s->arrivals) ? 0 : WATCH_FAR_BURST; /* more are likely to come */
    list_splice_back(&s->pending, &s->arrivals);
}

/* --- streams ------------------------------------------------------------------------------------- */

void watch_stream_open(struct watch_stream *st, struct watch_shard *s)
{
    *st = (struct watch_stream){.shard = s};
    list_init(&st->parked);
    list_init(&st->asking);
}

void watch_stream_close(struct watch_stream *st)
{
    ASSERT(st->watcher_count == 0 && st->behind_count == 0 && st->future_count == 0);
    ASSERT(list_empty(&st->asking));
}

void watch_stream_wake(struct watch_stream *st)
{
    struct list *at = NULL;
    LIST_EACH(&st->parked, at)
    {
        struct watch_watcher *w = LIST_OBJECT(at, struct watch_watcher, link);
        if (w->place == WATCH_PARKED) watch__set_place(w, WATCH_PENDING);
    }
    if (st->parked.next != st->parked.prev) st->crowded = true;
    list_splice_back(&st->shard->pending, &st->parked);
    watch__wake_sweeps(st);
}

/* --- watchers ------------------------------------------------------------------------------------ */

static bool range_is_empty(const struct watch_watcher *w)
{
    if (w->end.len == 0 || (w->end.len == 1 && w->end.data[0] == 0)) return false;
    return bytes_cmp(w->key, w->end) >= 0;
}

static void reset(struct watch_watcher *w, struct watch_stream *st)
{
    w->leaving = false;
    list_init(&w->touched);
    w->place = WATCH_NEW;
    w->stream = st;
    w->group = NULL;
    w->timer.place = 0;
    w->same_next = w->same_prev = NULL;
    w->left = w->right = w->parent = w->furthest = NULL;
    w->revs = 0;
    w->heavy = false;
    w->hit_first = w->hit_last = 0;
    list_init(&w->link);
}

/* Room for everything that joining later must not fail for. */
static int reserve(struct watch_shard *s)
{
    size_t outside = s->watcher_count - s->live.count + 1;
    int rc = watch__index_reserve(&s->live.index, outside);
    return rc < 0 ? rc : heap_reserve(&s->future, 1);
}

/* Returns the list for a new watcher that starts in the past. */
static struct list *queue_for(struct watch_shard *s, const struct watch_watcher *w)
{
    if (!s->opts.gathers || s->live.pos - w->next <= WATCH_FAR_REVISIONS) return &s->pending;
    if (s->far_count == WATCH_FAR_BURST) return &s->arrivals;
    if (list_empty(&s->pending)) s->far_count++; /* else it has company already */
    return &s->pending;
}

int watch_add(struct watch_watcher *w, struct watch_stream *st, int64_t *current)
{
    struct watch_shard *s = st->shard;
    ASSERT(w->key.len > 0);
    if (range_is_empty(w)) return E_INVAL;
    int rc = reserve(s);
    if (rc == 0) rc = hold_position(s); /* before the revision is read */
    if (rc < 0) return rc;
    reset(w, st);
    int64_t now = mvcc_revision(s->mvcc);
    if (s->watcher_count == 0) { /* nobody followed until now */
        if (now > s->published) s->published = now;
        follow(s);
        (void)hold_position(s); /* the next step repeats it */
    }
    s->watcher_count++;
    st->watcher_count++;
    w->next = w->start > 0 ? w->start : now + 1;
    *current = now;
    st->asked_rev = now; /* an answer that is still owed must not be below this watcher's start */
    if (w->start > 0 && w->start < mvcc_compacted(s->mvcc)) { /* also when the ring still has it */
        watch__set_place(w, WATCH_OVERTAKEN);
        list_push_back(&s->pending, &w->link);
    } else if (w->next >= watch__live_from(s)) {
        rc = watch__group_add(&s->live, w);
        ASSERT(rc == 0);
        if (w->start > s->live.pos) {
            rc = heap_push(&s->future, &w->timer);
            ASSERT(rc == 0);
            st->future_count++;
        }
    } else {
        watch__set_place(w, WATCH_PENDING);
        list_push_back(queue_for(s, w), &w->link);
    }
    return 0;
}

/* Takes the watcher out of its group or list, and out of those that start in the future. */
static void unlink_watcher(struct watch_watcher *w)
{
    struct watch_stream *st = w->stream;
    struct watch_shard *s = st->shard;
    struct watch_group *g = w->group;
    if (g != NULL) {
        watch__group_drop(w);
        if (g != &s->live && g->count == 0) {
            watch__sweep_free(s, g);
            /* No step may follow that would move a lane's pin. If this fails, it was broken. */
            (void)hold_position(s);
        }
    } else {
        list_remove(&w->link);
    }
    if (heap_item_queued(&w->timer)) {
        heap_remove(&s->future, &w->timer);
        st->future_count--;
    }
}

void watch_cancel_as_compacted(struct watch_watcher *w)
{
    if (w->place == WATCH_OVERTAKEN || w->place == WATCH_ENDED) return;
    unlink_watcher(w);
    w->next = 1;
    watch__set_place(w, WATCH_OVERTAKEN);
    list_push_back(&w->stream->shard->pending, &w->link);
}

void watch_remove(struct watch_watcher *w)
{
    struct watch_shard *s = w->stream->shard;
    unlink_watcher(w);
    if (w->place != WATCH_ENDED) watch__uncount(w->stream);
    watch__set_place(w, WATCH_NEW);
    if (--s->watcher_count == 0) mvcc_hold_close(&s->hold);
}

bool watch_is_current(const struct watch_watcher *w)
{
    if (w->place != WATCH_LIVE || heap_item_queued(&w->timer)) return false;
    return w->next <= w->stream->shard->live.pos;
}
