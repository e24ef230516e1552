/* Shards take turns at large deletions (struct watch_turns).
 *
 * A group that finds such a revision while another shard has the turn drops what it has made of it,
 * and begins again later. Its watchers keep their place, so live ones stay safe from compactions.
 * Buffers are shared by their content, which needs no rule about filters, compactions or stores. */
#include "watch/watch_int.h"

/* Needs the turn. A buffer with one reference has no other user, and can get none. */
static void drop_unused(struct watch_turns *t)
{
    const size_t count = atomic_load(&t->count);
    size_t kept = 0;
    for (size_t i = 0; i < count; i++) {
        if (atomic_load(&t->buffers[i].shared->refs) > 1) {
            t->buffers[kept++] = t->buffers[i];
        } else {
            rcbuf_unref(t->buffers[i].shared);
        }
    }
    atomic_store(&t->count, kept);
}

void watch_turns_deinit(struct watch_turns *t)
{
    for (size_t i = atomic_exchange(&t->count, 0); i > 0; i--)
        rcbuf_unref(t->buffers[i - 1].shared);
}

void watch__turn_update(struct watch_shard *s)
{
    struct watch_turns *t = s->opts.turns;
    if (t == NULL || (s->large.turn == WATCH_TURN_NONE && atomic_load(&t->count) == 0)) return;
    uint64_t serving = atomic_load(&t->serving);
    if (s->large.turn == WATCH_TURN_AWAITED && serving != s->large.ticket) return;
    if (s->large.turn == WATCH_TURN_NONE &&
        !atomic_compare_exchange_strong(&t->tickets, &serving, serving + 1))
        return;
    drop_unused(t);
    s->large.turn = s->large.groups > 0 ? WATCH_TURN_HELD : WATCH_TURN_NONE;
    if (s->large.groups == 0) atomic_fetch_add(&t->serving, 1);
}

bool watch__is_large(const struct watch_shard *s, size_t deletion_bytes)
{
    return s->opts.turns != NULL && deletion_bytes > s->opts.deletion_bytes_max;
}

bool watch__turn_take(struct watch_shard *s, struct watch_group *g)
{
    if (!g->large) s->large.groups++;
    g->large = true;
    if (s->large.turn == WATCH_TURN_NONE) {
        s->large.ticket = atomic_fetch_add(&s->opts.turns->tickets, 1);
        s->large.turn = WATCH_TURN_AWAITED;
        watch__turn_update(s);
    }
    return s->large.turn == WATCH_TURN_HELD;
}

void watch__turn_end(struct watch_shard *s, struct watch_group *g)
{
    if (!g->large) return;
    ASSERT(s->large.groups > 0);
    s->large.groups--;
    g->large = false;
}

bool watch__waits(const struct watch_shard *s, const struct watch_group *g)
{
    return g->large && s->large.turn != WATCH_TURN_HELD;
}

bool watch__sweeps_wait(const struct watch_shard *s)
{
    return s->held || (s->large.turn != WATCH_TURN_HELD && s->large.groups > (size_t)s->live.large);
}

void watch__share(const struct watch_shard *s, struct rcbuf **made, size_t used)
{
    struct watch_turns *t = s->opts.turns;
    ASSERT(s->large.turn == WATCH_TURN_HELD);
    const struct bytes content = bytes_of((*made)->data, used);
    const size_t count = atomic_load(&t->count);
    for (size_t i = 0; i < count; i++) {
        if (!bytes_eq(t->buffers[i].bytes, content)) continue;
        rcbuf_unref(*made);
        *made = rcbuf_ref(t->buffers[i].shared);
        return;
    }
    if (count == WATCH_TURNS_BUFFERS_MAX) return;
    t->buffers[count] = (struct watch_piece){content, rcbuf_ref(*made)};
    atomic_store(&t->count, count + 1);
}
