/* Lanes: where watchers go while their previous values are slow to read.
 *
 * A group gives its revisions in order, and sweeps run one at a time, so all other watchers would
 * wait. A watcher therefore leaves its group as soon as one of its previous values needs
 * the disk, or if one revision has very many (watch_prev.c decides). It takes along the watchers
 * that asked for the same events, because they share its responses. They form a lane: a group that
 * continues with the same batch, and whose rows are fetched independently of all other groups.
 *
 * A lane from the live group works like that group, and the shard's pin covers it. It follows the
 * live group, and its watchers return when it has caught up. A lane from a sweep finishes that
 * sweep's slice, and its watchers are then placed again. If their stream fills up first, the lane
 * becomes a sleeping sweep of that stream.
 *
 * Each lane matches events and holds a response, so there are only a few of each kind. The last one
 * is common: it takes all watchers that want previous values at that moment. If a sweep needs the
 * disk while all lanes are taken, all such watchers move to a queue, and are placed again when a
 * lane ends. One by one, each of them would cost the sweep another wait for the disk.
 * If memory is short, a watcher stays in its group, which only costs the others time. */
#include "watch/watch_int.h"

enum { NO_LANE = WATCH_LANES };

/* --- entering --- */

static bool is_common(size_t slot)
{
    return slot == WATCH_LIVE_LANES - 1 || slot == WATCH_LANES - 1;
}

int64_t watch__first_unsent(const struct watch_group *g, const struct watch_watcher *w)
{
    return g->batch->events[g->hits[w->hit_first - 1].first].main;
}

/* Returns a free slot, or that of the live group's common lane if it can still give `rev`.
 * Each lane that a sweep opens for one portion leaves it one slot less, until only the common one
 * remains. Otherwise lanes that end quickly would let it wait for the disk for each watcher. */
static size_t find_slot(const struct watch_shard *s, const struct watch_group *g, int64_t rev)
{
    const bool live = g->live;
    const size_t end = live ? WATCH_LIVE_LANES : WATCH_LANES;
    const size_t skipped = g->lanes_opened < WATCH_LANES - WATCH_LIVE_LANES ? g->lanes_opened : 0;
    for (size_t slot = live ? 0 : WATCH_LIVE_LANES + skipped; slot < end; slot++) {
        if (s->lanes.at[slot] == NULL) return slot;
    }
    return live && watch__group_from(s->lanes.at[end - 1]) <= rev ? end - 1 : NO_LANE;
}

static bool wants_the_same(const struct watch_watcher *a, const struct watch_watcher *b)
{
    return a->no_put == b->no_put && a->no_delete == b->no_delete && bytes_eq(a->key, b->key) &&
           bytes_eq(a->end, b->end);
}

/* Moves the first of the touched watchers and its companions, as far as there is memory. */
static void move_watchers(struct watch_group *g, struct watch_group *lane, bool common)
{
    const struct watch_watcher *first = g->pairing.watcher;
    struct list *at = NULL;
    struct list *spare = NULL;
    ASSERT(g->touched.next == &first->touched);
    LIST_EACH_SAFE(&g->touched, at, spare)
    {
        struct watch_watcher *w = LIST_OBJECT(at, struct watch_watcher, touched);
        if (!w->prev_kv || w->hit_first == 0 || (!common && !wants_the_same(w, first))) continue;
        if (watch__index_reserve(&lane->index, 1) < 0) return;
        watch__group_drop(w);
        w->next = watch__first_unsent(g, w);
        if (w->next < lane->pos) lane->pos = w->next;
        const int rc = watch__group_add(lane, w);
        ASSERT(rc == 0);
    }
}

static void open_lane(struct watch_shard *s, struct watch_group *g, size_t slot)
{
    struct watch_group *lane = alloc_new(s->alloc, sizeof *lane);
    if (lane == NULL) return;
    watch__group_init(lane, s, g->live);
    lane->reader = (enum watch_reader)(WATCH_READER_LANE + slot);
    lane->prev_kv = lane->begun = true;
    lane->pos = g->batch->to;
    lane->end = g->live ? INT64_MAX : g->batch->to;
    s->lanes.at[slot] = lane;
    s->lanes.count++;
    g->lanes_opened++;
    /* After a wait for the disk, only the rows that have just been read are known to be cached. */
    if (s->prev.allowed[g->reader] == 0 && !s->prev.held[lane->reader])
        s->prev.allowed[lane->reader] = g->with_prev.count;
    move_watchers(g, lane, is_common(slot));
    watch__take_batch(lane, watch_batch_ref(g->batch));
    if (lane->count == 0) watch__sweep_free(s, lane);
}

bool watch__lane_take(struct watch_shard *s, struct watch_group *g)
{
    ASSERT(g->pairing.watcher != NULL);
    if (watch__is_lane(g)) return false;
    const size_t slot = find_slot(s, g, watch__first_unsent(g, g->pairing.watcher));
    if (slot == NO_LANE) return false;
    if (s->lanes.at[slot] == NULL) {
        open_lane(s, g, slot);
    } else {
        move_watchers(g, s->lanes.at[slot], true);
    }
    if (g->pairing.watcher != NULL) return false;
    if (!s->prev.held[g->reader]) s->prev.allowed[g->reader] = WATCH_PREV_ANY;
    return true;
}

bool watch__lane_take_or_queue(struct watch_shard *s, struct watch_group *g)
{
    if (g->reader != WATCH_READER_SWEEPS || find_slot(s, g, 0) != NO_LANE)
        return watch__lane_take(s, g);
    struct list *at = NULL;
    struct list *spare = NULL;
    LIST_EACH_SAFE(&g->touched, at, spare)
    {
        struct watch_watcher *w = LIST_OBJECT(at, struct watch_watcher, touched);
        if (w->prev_kv && w->hit_first != 0) watch__requeue(w, &s->lanes.queue);
    }
    ASSERT(g->pairing.watcher == NULL);
    if (!s->prev.held[g->reader]) s->prev.allowed[g->reader] = WATCH_PREV_ANY;
    return true;
}

void watch__lane_vacate(struct watch_shard *s, struct watch_group *g)
{
    struct watch_group **slot = &s->lanes.at[g->reader - WATCH_READER_LANE];
    ASSERT(*slot == g);
    *slot = NULL;
    s->lanes.count--;
    g->reader = WATCH_READER_SWEEPS;
    if (g->live) return;
    /* Those who have waited come before the lane's own watchers. */
    list_splice_back(&s->lanes.queue, &s->pending);
    list_splice_back(&s->pending, &s->lanes.queue);
}

/* --- turns --- */

struct watch_group *watch__lane_ready(const struct watch_shard *s, size_t slot)
{
    struct watch_group *g = s->lanes.at[slot];
    /* While the live group pauses in a revision, more watchers may need the common lane for it. */
    if (slot == WATCH_LIVE_LANES - 1 && s->live.pairing.watcher != NULL) return NULL;
    return g == NULL || watch__is_held(s, g) ? NULL : g;
}

struct watch_group *watch__lane_next(struct watch_shard *s)
{
    struct watch_group *g = NULL;
    for (size_t i = 0; s->lanes.count > 0 && i < WATCH_LANES && g == NULL; i++) {
        s->lanes.turn = (s->lanes.turn + 1) % WATCH_LANES;
        g = watch__lane_ready(s, s->lanes.turn);
    }
    return g;
}
