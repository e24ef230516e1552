/* Giving the events of a batch to the watchers of a group.
 *
 * Events are matched one by one; each watcher that is met gathers runs of neighbouring events. Live watchers get what they
 * gathered at the end of each revision, those of a sweep at the end of the portion, or when they have a thousand
 * revisions: so the events of a revision are always one response, and a history is few. A portion
 * with too many bytes is given in several responses.
 * A sweep may fall asleep between two watchers; its position moves when all have their portion.
 * Any group may pause while it reads previous values (watch_prev.c). */
#include "watch/watch_int.h"

/* --- gathering ----------------------------------------------------------------------------------- */

static void touch(struct watch_group *g, struct watch_watcher *w)
{
    if (!list_empty(&w->touched)) return;
    w->hit_first = 0;
    w->revs = 0;
    list_push_back(&g->touched, &w->touched);
}

/* It leaves at the end of the portion, and comes again for what it has gathered and not got. */
static void mark_leaving(struct watch_watcher *w, int rc, int64_t next)
{
    w->leaving = true;
    w->leave_rc = rc;
    w->next = next;
    w->hit_first = 0;
}

static int push_hit(struct watch_shard *s, struct watch_group *g, struct watch_watcher *w, size_t i)
{
    if (w->hit_first != 0 && g->hits[w->hit_last - 1].last + 1 == i) {
        g->hits[w->hit_last - 1].last = i;
        return 0;
    }
    if (g->hit_count == g->hit_cap) {
        void *v = g->hits;
        if (watch__grow(s->alloc, &v, &g->hit_cap, sizeof *g->hits) < 0) return E_NOMEM;
        g->hits = v;
    }
    g->hits[g->hit_count++] = (struct watch__hit){.first = i, .last = i};
    if (w->hit_first == 0) {
        w->hit_first = g->hit_count;
    } else {
        g->hits[w->hit_last - 1].next = g->hit_count;
    }
    w->hit_last = g->hit_count;
    return 0;
}

/* --- giving -------------------------------------------------------------------------------------- */

static struct watch__spot spot_of(const struct watch_group *g, const struct watch_watcher *w,
                                  size_t n)
{
    for (size_t at = w->hit_first;; at = g->hits[at - 1].next) {
        ASSERT(at != 0);
        const struct watch__hit *h = &g->hits[at - 1];
        if (n <= h->last - h->first) return (struct watch__spot){at, h->first + n};
        n -= h->last - h->first + 1;
    }
}

static void forget_through(struct watch_group *g, struct watch_watcher *w, struct watch__spot last)
{
    struct watch__hit *h = &g->hits[last.hit - 1];
    w->hit_first = last.event == h->last ? h->next : last.hit;
    h->first = last.event + 1;
    w->next = g->batch->events[last.event].main + 1;
}

/* Some clients resume after the header's revision, so the watcher must have everything up to it.
 * In the last slice of history that is the current revision, which upstream always sends. */
static int64_t header_revision(const struct watch_shard *s, const struct watch_group *g,
                               struct watch__spot last)
{
    const struct watch_batch *b = g->batch;
    const struct watch__hit *h = &g->hits[last.hit - 1];
    const int64_t rev = b->events[last.event].main;
    if (g->live || last.event < h->last || h->next != 0) return rev;
    const int64_t matched = g->at < b->count ? b->events[g->at].main - 1 : b->to;
    const int64_t live = watch__live_from(s) - 1; /* no later progress notice is below it */
    const int64_t complete = matched < live ? matched : live;
    return complete > rev ? complete : rev;
}

static int send_pieces(struct watch_shard *s, struct watch_group *g, struct watch_watcher *w)
{
    const struct watch__spot last = spot_of(g, w, s->event_count - 1);
    const int64_t rev = g->batch->events[last.event].main;
    const struct watch_out out = {.revision = header_revision(s, g, last),
                                  .last = rev,
                                  .pieces = s->pieces,
                                  .piece_count = s->piece_count,
                                  .count = s->event_count};
    int rc = s->opts.sink.events(s->opts.sink.arg, w, &out);
    if (rc == 0) forget_through(g, w, last);
    return rc;
}

/* A response that has paused is finished even if its stream has filled up since. Otherwise a busy
 * stream could make it start again and again. */
static int make_pieces(struct watch_shard *s, struct watch_group *g, const struct watch_watcher *w)
{
    const struct watch_sink *sink = &s->opts.sink;
    const bool resumes = g->pairing.watcher != NULL;
    if (!resumes && !sink->writable(sink->arg, w->stream)) return E_AGAIN;
    int rc = watch__pieces_make(s, w, g->batch);
    return rc == 0 && resumes && !sink->writable(sink->arg, w->stream) ? E_AGAIN : rc;
}

/* Gives one response. Returns false if the group has to sleep or pause, or is deferred. */
static bool give_one(struct watch_shard *s, struct watch_group *g, struct watch_watcher *w)
{
    if (w->hit_first == 0 || w->leaving) return true;
    const int64_t first = watch__first_unsent(g, w);
    int rc = make_pieces(s, g, w);
    if (w->group != g) return true; /* it has moved to a lane */
    if (g->pairing.watcher != NULL) return false;
    if (rc == 0) rc = send_pieces(s, g, w);
    if (rc == E_AGAIN && (g->deferred || watch__may_sleep(g))) return false;
    if (rc == E_INTR || rc == E_BUSY) rc = E_NOMEM; /* a broken pin, or too many reads: once more */
    if (rc < 0) mark_leaving(w, rc, first);
    return true;
}

/* A thousand revisions are a response, whether or not filters left any of their events. */
static void count_revision(struct watch_group *g, struct watch_watcher *w, int64_t rev)
{
    if (w->revs > 0 && w->rev_last == rev) return;
    w->rev_last = rev;
    if (++w->revs == WATCH_RESPONSE_REVISIONS) g->response_full = true;
}

static void meet(struct watch_shard *s, struct watch_group *g, struct watch_watcher *w, size_t i)
{
    const struct watch_event *e = &g->batch->events[i];
    if (e->main < w->next || w->leaving) return;
    touch(g, w);
    if (!g->live) count_revision(g, w, e->main);
    if (e->deletion ? w->no_delete : w->no_put) return;
    if (push_hit(s, g, w, i) == 0) return;
    int64_t first = w->hit_first == 0 ? e->main : watch__first_unsent(g, w);
    mark_leaving(w, E_NOMEM, first);
    list_remove(&w->touched); /* it leaves first, before the group can fall asleep */
    list_push_front(&g->touched, &w->touched);
}

/* Gives the touched watchers their responses in turn, so that they can share each of them. Returns
 * false if give_one() does. */
static bool give_touched(struct watch_shard *s, struct watch_group *g)
{
    while (!list_empty(&g->touched)) {
        struct watch_watcher *w = LIST_OBJECT(g->touched.next, struct watch_watcher, touched);
        if (!give_one(s, g, w)) return false;
        if (w->group != g) continue;
        list_remove(&w->touched);
        if (w->hit_first != 0) list_push_back(&g->touched, &w->touched);
        if (w->leaving) watch__leave(w);
    }
    g->hit_count = g->prev_rows = g->lanes_opened = 0;
    return true;
}

static size_t meet_all(struct watch_shard *s, struct watch_group *g, size_t i)
{
    struct watch__cover c;
    size_t met = 0;
    struct bytes key = watch_event_key(g->batch, &g->batch->events[i]);
    struct watch_watcher *first = watch__cover_first(&g->index, key, &c);
    for (; first != NULL; first = watch__cover_next(&g->index, &c)) {
        for (struct watch_watcher *w = first; w != NULL; w = w->same_next) {
            meet(s, g, w, i);
            met++;
        }
    }
    return met;
}

static bool is_enough(const struct watch_group *g, size_t met, size_t events)
{
    if (!g->live) return met >= WATCH_SWEEP_HITS || g->response_full;
    return met >= WATCH_STEP_HITS || events >= WATCH_STEP_EVENTS;
}

static bool has_more(const struct watch_group *g, int64_t until)
{
    return g->at < g->batch->count && g->batch->events[g->at].main <= until;
}

/* Matches the next portion of the batch. */
static void gather(struct watch_shard *s, struct watch_group *g, int64_t until)
{
    const struct watch_event *events = g->batch->events;
    size_t met = 0;
    g->response_full = false;
    for (size_t start = g->at; has_more(g, until); g->at++) {
        bool border = g->at > start && events[g->at].main != events[g->at - 1].main;
        if (border && g->live && !give_touched(s, g)) break;
        if (border && is_enough(g, met, g->at - start)) break;
        if (g->count > 0) met += meet_all(s, g, g->at);
    }
}

int watch__give(struct watch_shard *s, struct watch_group *g, int64_t until)
{
    const struct watch_batch *b = g->batch;
    ASSERT(b != NULL);
    s->prev.rows = s->prev.bytes = 0;
    if (list_empty(&g->touched)) {
        gather(s, g, until);
        watch__shed_heavy(s, g);
    }
    bool given = !g->deferred && give_touched(s, g);
    watch__pieces_release(s);
    watch__prev_rest(g);
    if (g->deferred || g->pairing.watcher != NULL) {
        if (g->live) g->pos = b->events[g->at - 1].main;
        if (g == &s->live) s->begun_rev = g->pos;
        if (g->deferred) watch__group_drop_slice(g);
        g->deferred = false;
        return 1;
    }
    watch__large_leave(s, g);
    if (!given) {
        watch__sleep(s, g);
        return 1;
    }
    watch__group_forget_prev(g);
    if (g->hit_cap * sizeof *g->hits > WATCH_KEPT_BYTES) watch__group_free_hits(s, g);
    if (has_more(g, until)) {
        g->pos = b->events[g->at].main;
        return 1;
    }
    g->pos = (b->to < until ? b->to : until) + 1;
    return 0;
}
