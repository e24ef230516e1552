/* Counts again what the model's shards keep account of, between two calls. */
#ifndef TEST_UNIT_WATCH_AUDIT_H
#define TEST_UNIT_WATCH_AUDIT_H

#include "model.h"

#include "watch/watch_int.h"
#include "watch/watch_pause.h"

struct tally {
    size_t members;                /* of groups */
    size_t users[WATCH_LARGE_MAX]; /* of each large deletion */
    size_t sleeping_bytes;         /* of this shard, as are the rest */
    uint32_t pauses;
};

static size_t length_of(const struct list *head)
{
    size_t count = 0;
    for (const struct list *at = head->next; at != head; at = at->next)
        count++;
    return count;
}

static uint32_t pause_of(const struct watch_group *g)
{
    const struct watch_large *batch = g->large[WATCH_LARGE_BATCH];
    if (g->builder.batch != NULL) return 1U << WATCH_PAUSE_READ;
    if (g->batch != NULL)
        return 1U << (g->pairing.watcher != NULL ? WATCH_PAUSE_READ_PREV : WATCH_PAUSE_GIVE);
    if (g->large[WATCH_LARGE_PREV] != NULL) return 1U << WATCH_PAUSE_AWAIT_PREV;
    return batch != NULL && batch->maker != g ? 1U << WATCH_PAUSE_AWAIT_BATCH : 0;
}

static void audit_group(const struct model *m, const struct watch_group *g, struct tally *t)
{
    assert_int_equal(length_of(&g->watchers), g->count);
    for (const struct list *at = g->watchers.next; at != &g->watchers; at = at->next) {
        const struct watch_watcher *w = LIST_OBJECT(at, const struct watch_watcher, link);
        assert_ptr_equal(w->group, g);
        assert_int_equal(w->place, g->reader == WATCH_READER_LIVE ? WATCH_LIVE : WATCH_SWEEP);
        assert_true(g->stream == NULL || g->stream == w->stream);
        assert_true(g->reader == WATCH_READER_LIVE ? !w->heavy : w->prev_kv == g->prev_kv);
    }
    if (g->batch == NULL) assert_int_equal(g->hit_count + g->prev_rows + g->lanes_opened, 0);
    for (size_t kind = 0; kind < WATCH_LARGE_KINDS; kind++) {
        if (g->large[kind] == NULL) continue;
        assert_false(g->asleep);
        t->users[g->large[kind] - m->large.at]++;
    }
    assert_int_equal(g->sleeping_bytes > 0, g->asleep && g->batch != NULL);
    t->members += g->count;
    t->sleeping_bytes += g->sleeping_bytes;
    if (!g->asleep) t->pauses |= pause_of(g);
}

/* Returns how many are awake. */
static size_t audit_sweeps(const struct model *m, const struct watch_sweeps *set, bool own,
                           struct tally *t)
{
    size_t awake = 0;
    for (size_t i = 0; i < set->count; i++) {
        const struct watch_group *g = set->at[i];
        assert_true(g->count > 0 && g->own == own && (own || !g->asleep));
        assert_int_equal(g->reader, WATCH_READER_SWEEPS);
        audit_group(m, g, t);
        awake += !g->asleep;
    }
    return awake;
}

static void audit_ring(const struct watch_shard *s)
{
    size_t bytes = 0;
    for (size_t i = 0; i < s->ring.count; i++) {
        const struct watch_batch *b = s->ring.batches[(s->ring.first + i) % WATCH_RING_BATCHES];
        bytes += watch_batch_bytes(b);
    }
    assert_int_equal(s->ring.bytes, bytes);
    assert_true(bytes <= s->opts.ring_bytes_max || s->ring.count == 1);
}

static void audit_pin(const struct watch_shard *s, const struct watch_group *g)
{
    struct mvcc_hold needed = {0};
    assert_int_equal(mvcc_hold_keep(s->mvcc, g->pos - 1, &needed), 0);
    assert_true(s->hold.pin->value <= needed.pin->value);
    mvcc_hold_close(&needed);
}

static void audit_stream(const struct model *m, const struct watch_stream *st)
{
    size_t counted = 0;
    size_t behind = 0;
    size_t parked = 0;
    for (const struct model_watcher *w = m->watchers; w < m->watchers + WATCHERS; w++) {
        if (!w->used || w->w.stream != st || w->overtaken) continue;
        counted++;
        behind += w->w.place != WATCH_LIVE;
        parked += w->w.place == WATCH_PARKED;
    }
    assert_int_equal(st->watcher_count, counted);
    assert_int_equal(st->behind_count, behind);
    assert_in_range(length_of(&st->parked), parked, behind);
    assert_true(behind > 0 || !st->crowded);
    assert_int_equal(list_empty(&st->asking), st->asked == 0);
}

static void audit_shard(const struct model *m, const struct watch_shard *s, struct tally *t)
{
    size_t awake = 0;
    size_t lanes = 0;
    size_t behind = 0;
    t->sleeping_bytes = t->pauses = 0;
    audit_group(m, &s->live, t);
    for (size_t i = 0; i < WATCH_LANES; i++) {
        if (s->lanes.at[i] == NULL) continue;
        assert_int_equal(s->lanes.at[i]->live, i < WATCH_LIVE_LANES);
        assert_int_equal(s->lanes.at[i]->reader, WATCH_READER_LANE + i);
        if (i < WATCH_LIVE_LANES && s->hold.pin != NULL) audit_pin(s, s->lanes.at[i]);
        audit_group(m, s->lanes.at[i], t);
        lanes++;
    }
    for (size_t i = 0; i < sizeof s->shared / sizeof *s->shared; i++)
        awake += audit_sweeps(m, &s->shared[i], false, t);
    for (size_t i = 0; i < STREAMS; i++) {
        const struct watch_stream *st = &m->streams[i].st;
        if (st->shard != s) continue;
        audit_stream(m, st);
        awake += audit_sweeps(m, &st->own[false], true, t);
        awake += audit_sweeps(m, &st->own[true], true, t);
        behind += st->behind_count;
    }
    assert_int_equal(s->lanes.count, lanes);
    assert_int_equal(watch_shard_readers(s), lanes > 0 ? WATCH_READERS : WATCH_READER_LANE);
    assert_int_equal(length_of(&s->sweeps), awake);
    assert_int_equal(watch_shard_behind(s), behind);
    assert_int_equal(watch_shard_pauses(s), t->pauses);
    assert_int_equal(s->sleeping_bytes, t->sleeping_bytes);
    assert_in_range(s->sleeping_bytes, 0, s->opts.sleeping_bytes_max / 4 * 5);
    assert_true(s->kept_bytes == 0 ||
                s->kept_bytes + s->sleeping_bytes <= s->opts.sleeping_bytes_max);
    audit_ring(s);
}

static void audit(const struct model *m)
{
    struct tally t = {0};
    size_t members = 0;
    size_t entries = 0;
    for (size_t i = 0; i < SHARDS; i++)
        audit_shard(m, m->shards[i], &t);
    for (const struct model_watcher *w = m->watchers; w < m->watchers + WATCHERS; w++)
        members += w->used && w->w.group != NULL;
    assert_int_equal(t.members, members);
    for (size_t i = 0; i < WATCH_LARGE_MAX; i++) {
        assert_int_equal(m->large.at[i].users, t.users[i]);
        assert_true(t.users[i] > 0 || m->large.at[i].maker == NULL);
        entries += m->large.at[i].key.rev != 0;
    }
    assert_int_equal(m->large.count, entries);
}

#endif
