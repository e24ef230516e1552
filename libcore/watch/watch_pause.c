/* What a group of watchers holds between two steps (watch/watch_pause.h). */
#include "watch/watch_pause.h"

#include "watch/watch_int.h"

static bool makes(const struct watch_group *g, enum watch_large_kind kind)
{
    return g->large[kind] != NULL && atomic_load(&g->large[kind]->maker) == g;
}

void watch__assert_paused(const struct watch_group *g)
{
    ASSERT(g->batch == NULL || g->builder.batch == NULL);
    ASSERT(g->builder.batch != NULL || g->builder.view.pin == NULL);
    ASSERT(g->batch != NULL || (g->with_prev.bytes == NULL && list_empty(&g->touched)));
    ASSERT(g->prev_view.rev == 0 || (g->pairing.watcher != NULL && g->prev_view.view.suspended));
    ASSERT(g->pairing.watcher == NULL || !g->asleep);
    /* Nobody waits for a client, and no two groups wait for each other. */
    ASSERT(!g->deferred && (!makes(g, WATCH_LARGE_PREV) || g->pairing.watcher != NULL));
    ASSERT(!makes(g, WATCH_LARGE_BATCH) || (g->batch == NULL && !g->asleep));
}

static uint32_t pauses_of(const struct watch_group *g)
{
    if (g->builder.batch != NULL) return 1U << WATCH_PAUSE_READ;
    if (g->pairing.watcher != NULL) return 1U << WATCH_PAUSE_READ_PREV;
    if (g->batch != NULL) return 1U << WATCH_PAUSE_GIVE;
    if (g->large[WATCH_LARGE_PREV] != NULL) return 1U << WATCH_PAUSE_AWAIT_PREV;
    if (g->large[WATCH_LARGE_BATCH] == NULL || makes(g, WATCH_LARGE_BATCH)) return 0;
    return 1U << WATCH_PAUSE_AWAIT_BATCH;
}

uint32_t watch_shard_pauses(const struct watch_shard *s)
{
    uint32_t pauses = pauses_of(&s->live);
    for (size_t i = 0; i < WATCH_LANES; i++) {
        if (s->lanes.at[i] != NULL) pauses |= pauses_of(s->lanes.at[i]);
    }
    for (const struct list *at = s->sweeps.next; at != &s->sweeps; at = at->next)
        pauses |= pauses_of(LIST_OBJECT(at, const struct watch_group, link));
    return pauses;
}
