/* Who encodes a large deletion, and how long the result is kept (watch/large.h). */
#include "watch/watch_int.h"

enum { EVENT_FRAME_BYTES = 16 }; /* about what an event has beside its row */

static void clear(struct watch_large_set *set, struct watch_large *e)
{
    ASSERT(e->users == 0);
    if (e->key.rev == 0) return;
    rcbuf_unref(e->key.source);
    rcbuf_unref(e->paired.bytes);
    watch_batch_unref(e->batch);
    *e = (struct watch_large){.users = 0};
    atomic_fetch_sub(&set->count, 1);
}

void watch_large_set_deinit(struct watch_large_set *set)
{
    for (size_t i = 0; i < WATCH_LARGE_MAX; i++)
        clear(set, &set->at[i]);
}

/* A result stays while a stream has still to send it, since a later shard would duplicate it. */
static bool is_in_use(const struct watch_large *e)
{
    if (e->users > 0 || (e->batch != NULL && atomic_load(&e->batch->refs) > 1)) return true;
    const struct rcbuf *bytes = e->batch != NULL ? e->batch->bytes : e->paired.bytes;
    return bytes != NULL && atomic_load(&bytes->refs) > 1;
}

void watch__large_collect(const struct watch_shard *s)
{
    struct watch_large_set *set = s->opts.large;
    if (set == NULL || atomic_load(&set->count) == 0) return;
    set->lock->write(set->lock->arg);
    /* Previous values go first, since they hold their batch. */
    for (unsigned kind = 0; kind < WATCH_LARGE_KINDS; kind++) {
        for (struct watch_large *e = set->at; e < set->at + WATCH_LARGE_MAX; e++) {
            if (e->key.kind == kind && !is_in_use(e)) clear(set, e);
        }
    }
    set->lock->write_done(set->lock->arg);
}

static bool is_same(const struct watch_large_key *a, const struct watch_large_key *b)
{
    if (a->rev != b->rev || a->store != b->store || a->events.len != b->events.len) return false;
    if (!watch_choice_eq(a->choice, b->choice)) return false;
    return a->events.data == b->events.data || bytes_eq(a->events, b->events);
}

static struct watch_large *find_or_add(struct watch_large_set *set,
                                       const struct watch_large_key *key)
{
    struct watch_large *spare = NULL;
    for (struct watch_large *e = set->at; e < set->at + WATCH_LARGE_MAX; e++) {
        if (is_same(&e->key, key)) return e;
        if (e->users == 0 && (spare == NULL || e->key.rev < spare->key.rev)) spare = e;
    }
    if (spare == NULL) return NULL;
    clear(set, spare);
    spare->key = *key;
    spare->key.source = rcbuf_ref(key->source);
    atomic_fetch_add(&set->count, 1);
    return spare;
}

/* Needs no lock: only the maker itself clears the field, and it publishes nothing here. */
void watch__large_resign(const struct watch_group *g, enum watch_large_kind kind)
{
    struct watch_large *e = g->large[kind];
    if (e != NULL && atomic_load(&e->maker) == g) atomic_store(&e->maker, NULL);
}

/* Needs the lock. */
static void leave(struct watch_group *g, enum watch_large_kind kind)
{
    struct watch_large *e = g->large[kind];
    if (e == NULL) return;
    ASSERT(e->users > 0);
    e->users--;
    watch__large_resign(g, kind);
    g->large[kind] = NULL;
}

static bool batch_suffices(const struct watch_large *e, const struct watch_group *g)
{
    if (e->batch->sifted == 0) return true;
    if (e->key.rev <= g->whole_until) return false;
    for (const struct list *at = g->watchers.next; at != &g->watchers; at = at->next) {
        const struct watch_watcher *w = LIST_OBJECT(at, const struct watch_watcher, link);
        if (w->next <= e->key.rev && watch_gaps_meet(&e->gaps, w->key, w->end)) return false;
    }
    return true;
}

static enum watch_role role_at(const struct watch_large *e, const struct watch_group *g)
{
    if (e->paired.bytes != NULL || (e->batch != NULL && batch_suffices(e, g))) return WATCH_TAKES;
    if (atomic_load(&e->maker) != NULL) return WATCH_WAITS;
    return atomic_load(&e->parts_left) > 0 ? WATCH_READS_PART : WATCH_MAKES;
}

enum watch_role watch__large_join(const struct watch_shard *s, struct watch_group *g,
                                  struct watch_large_key key)
{
    struct watch_large_set *set = s->opts.large;
    ASSERT(key.rev > 0 && (key.kind == WATCH_LARGE_PREV) == (key.events.len > 0));
    key.store = mvcc_identity(s->mvcc);
    watch__large_collect(s);
    set->lock->write(set->lock->arg);
    leave(g, key.kind);
    struct watch_large *e = find_or_add(set, &key);
    const enum watch_role role = e != NULL ? role_at(e, g) : WATCH_ALONE;
    if (role != WATCH_ALONE) {
        g->large[key.kind] = e;
        e->users++;
    }
    if (role == WATCH_MAKES) atomic_store(&e->maker, g);
    set->lock->write_done(set->lock->arg);
    return role;
}

struct watch_batch *watch__large_take(const struct watch_shard *s, const struct watch_group *g)
{
    const struct rwlock *lock = s->opts.large->lock;
    lock->write(lock->arg);
    struct watch_batch *b = watch_batch_ref(g->large[WATCH_LARGE_BATCH]->batch);
    lock->write_done(lock->arg);
    return b;
}

void watch__large_offer(const struct watch_shard *s, struct watch_group *g,
                        enum watch_large_kind kind)
{
    struct watch_large *e = g->large[kind];
    if (e == NULL || atomic_load(&e->maker) != g) return;
    const struct rwlock *lock = s->opts.large->lock;
    lock->write(lock->arg);
    if (kind == WATCH_LARGE_BATCH) {
        ASSERT(g->batch->from == e->key.rev && g->batch->to == e->key.rev);
        watch_batch_unref(e->batch);
        const size_t whole_bytes = g->builder.row_bytes + g->builder.rows * EVENT_FRAME_BYTES;
        if (g->batch->sifted != 0) atomic_store(&e->parts_left, (int64_t)whole_bytes);
        e->batch = watch_batch_ref(g->batch);
    } else {
        e->paired = g->with_prev;
        e->paired.bytes = rcbuf_ref(g->with_prev.bytes);
    }
    atomic_store(&e->maker, NULL);
    lock->write_done(lock->arg);
}

bool watch__large_charge(const struct watch_group *g, size_t bytes)
{
    struct watch_large *e = g->large[WATCH_LARGE_BATCH];
    if (e == NULL || bytes == 0 || atomic_load(&e->maker) == g) return true;
    return atomic_fetch_sub(&e->parts_left, (int64_t)bytes) >= (int64_t)bytes;
}

void watch__large_leave(const struct watch_shard *s, struct watch_group *g)
{
    if (g->large[WATCH_LARGE_PREV] == NULL && g->large[WATCH_LARGE_BATCH] == NULL) return;
    const struct rwlock *lock = s->opts.large->lock;
    lock->write(lock->arg);
    leave(g, WATCH_LARGE_PREV);
    leave(g, WATCH_LARGE_BATCH);
    lock->write_done(lock->arg);
}

bool watch__is_large(const struct watch_shard *s, size_t deletion_bytes)
{
    return s->opts.large != NULL && deletion_bytes > s->opts.deletion_bytes_max;
}

bool watch__waits(const struct watch_group *g)
{
    if (g->batch != NULL || g->builder.batch != NULL) return false;
    for (size_t kind = 0; kind < WATCH_LARGE_KINDS; kind++) {
        const void *maker = g->large[kind] != NULL ? atomic_load(&g->large[kind]->maker) : NULL;
        if (maker != NULL && maker != g) return true;
    }
    return false;
}

bool watch__pairs_large(const struct watch_group *g)
{
    return g->pairing.watcher != NULL ? g->pairing.large : g->large[WATCH_LARGE_PREV] != NULL;
}
