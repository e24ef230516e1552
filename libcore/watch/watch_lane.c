/* The lane: where live watchers go while the previous values of a huge revision are read for them.
 *
 * That can take seconds, and a group gives its revisions in order, so every other live watcher of
 * the thread would wait. The lane is a second group that works like the live one and that the
 * shard's pin covers too. It follows the live group, and its watchers return when it has caught
 * up. */
#include "watch/watch_int.h"

/* Returns how many previous values a watcher needs. The count ends just above `most`. */
static size_t prev_rows(const struct watch_group *g, const struct watch_watcher *w, size_t most)
{
    size_t rows = 0;
    if (!w->prev_kv || w->leaving) return 0;
    for (size_t at = w->hit_first; at != 0 && rows <= most; at = g->hits[at - 1].next) {
        const struct watch__hit *h = &g->hits[at - 1];
        for (size_t i = h->first; i <= h->last && rows <= most; i++)
            rows += !g->batch->events[i].creation;
    }
    return rows;
}

/* Without memory the watcher stays live, which only costs the others time. */
static void move(struct watch_shard *s, struct watch_watcher *w, int64_t rev)
{
    if (watch__index_reserve(&s->lane.index, 1) < 0) return;
    watch__group_drop(w);
    w->next = rev;
    const int rc = watch__group_add(&s->lane, w);
    ASSERT(rc == 0);
}

void watch__lane_take(struct watch_shard *s)
{
    struct watch_group *live = &s->live;
    struct watch_group *lane = &s->lane;
    const size_t most = s->opts.live_prev_rows_max;
    if (live->at <= most || live->pairing.watcher != NULL) return;
    const struct watch_event *last = &live->batch->events[live->at - 1];
    if ((last - most)->main != last->main) return;
    const bool begins = lane->count == 0;
    if (!begins && watch__group_from(lane) > last->main) return;
    ASSERT(!begins || (lane->batch == NULL && lane->builder.batch == NULL));
    size_t rows_left = most; /* for all watchers that stay */
    struct list *at = NULL;
    struct list *spare = NULL;
    LIST_EACH_SAFE(&live->touched, at, spare)
    {
        struct watch_watcher *w = LIST_OBJECT(at, struct watch_watcher, touched);
        const size_t rows = prev_rows(live, w, rows_left);
        if (rows > rows_left) {
            move(s, w, last->main);
        } else {
            rows_left -= rows;
        }
    }
    if (!begins || lane->count == 0) return;
    lane->pos = last->main;
    watch__take_batch(lane, watch_batch_ref(live->batch));
}

void watch__lane_settle(struct watch_shard *s)
{
    if (s->lane.count > 0) return;
    watch__group_drop_slice(&s->lane);
    watch__large_leave(s, &s->lane);
    watch__group_free_hits(s, &s->lane);
    watch__index_shrink(&s->lane.index, 0);
}
