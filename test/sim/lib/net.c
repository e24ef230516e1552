/* One event a message in flight. */
#include "net.h"

#include <stdlib.h>
#include <string.h>

enum { SNAPSHOT_TIMEOUT_US = 500 * WORLD_MS };

struct flight {
    struct raft_message m;
};

static void drop_flight(void *arg, uint64_t life, void *payload)
{
    struct net *n = arg;
    struct flight *f = payload;
    (void)life;
    raft_message_deinit(&f->m, n->alloc);
    free(f);
}

struct outcome {
    raft_id from;
    raft_id to;
    bool ok;
};

static void drop_outcome(void *arg, uint64_t life, void *payload)
{
    (void)arg;
    (void)life;
    free(payload);
}

enum { OUTCOME_AGAIN_US = 100 * WORLD_MS };

/* The sender's own transport tells it, so unlike a message it is never lost: raft waits for it. */
static void tell_outcome(void *arg, uint64_t life, void *payload)
{
    struct net *n = arg;
    struct outcome *o = payload;
    (void)life;
    if (n->snapshot_done(n->arg, o->from, o->to, o->ok)) {
        free(o);
        return;
    }
    struct world_event again = {.fn = tell_outcome, .drop = drop_outcome, .arg = n, .payload = o};
    world_at(n->w, OUTCOME_AGAIN_US, again);
}

static void snapshot_outcome(struct net *n, const struct raft_message *m, bool ok, int64_t after_us)
{
    if (m->type != RAFT_MSG_SNAP) return;
    struct outcome *o = malloc(sizeof *o);
    if (o == NULL) abort();
    *o = (struct outcome){m->from, m->to, ok};
    world_at(
        n->w, after_us,
        (struct world_event){.fn = tell_outcome, .drop = drop_outcome, .arg = n, .payload = o});
}

static void land(void *arg, uint64_t life, void *payload)
{
    struct net *n = arg;
    struct flight *f = payload;
    (void)life;
    bool cut = n->cut[f->m.from][f->m.to];
    snapshot_outcome(n, &f->m, !cut, cut ? SNAPSHOT_TIMEOUT_US : WORLD_MS);
    world_note(n->w, cut ? "cut off" : "arrives", f->m.to, (uint64_t)f->m.type, f->m.term);
    struct raft_message m = f->m;
    free(f);
    if (cut)
        raft_message_deinit(&m, n->alloc);
    else
        n->arrive(n->arg, &m);
}

static void launch(struct net *n, struct raft_message *m)
{
    const struct net_weather *is = &n->weather;
    raft_id from = m->from;
    raft_id to = m->to;
    int64_t delay_us = world_between(n->w, is->delay_low_us, is->delay_high_us);
    delay_us += n->slow_us[from][to];
    int64_t at_us = n->w->now_us + delay_us;
    if (!is->reorders && at_us < n->last_us[from][to]) at_us = n->last_us[from][to];
    n->last_us[from][to] = at_us;
    struct flight *f = malloc(sizeof *f);
    if (f == NULL) abort();
    f->m = *m;
    world_at(n->w, at_us - n->w->now_us,
             (struct world_event){.fn = land, .drop = drop_flight, .arg = n, .payload = f});
}

static struct raft_message copy_message(struct net *n, const struct raft_message *m)
{
    struct raft_message c = *m;
    if (raft_entries_copy(n->alloc, m->entries, m->entry_count, &c.entries) < 0) abort();
    if (m->snapshot != NULL) {
        c.snapshot = alloc_new(n->alloc, sizeof *c.snapshot);
        *c.snapshot = *m->snapshot;
        (void)rcbuf_ref(c.snapshot->data);
    }
    return c;
}

void net_send(struct net *n, struct raft_message *m)
{
    n->sent++;
    bool lost = n->cut[m->from][m->to] || world_chance(n->w, n->weather.loss_percent);
    world_note(n->w, lost ? "lost" : "sends", m->from, (uint64_t)m->type << 8 | m->to, m->index);
    if (lost) {
        snapshot_outcome(n, m, false, SNAPSHOT_TIMEOUT_US);
        raft_message_deinit(m, n->alloc);
        return;
    }
    bool once = n->proposals_once && m->type == RAFT_MSG_PROP;
    if (!once && world_chance(n->w, n->weather.repeat_percent)) {
        struct raft_message again = copy_message(n, m);
        launch(n, &again);
    }
    launch(n, m);
}

void net_heal(struct net *n)
{
    memset(n->cut, 0, sizeof n->cut);
    memset(n->slow_us, 0, sizeof n->slow_us);
    n->weather = (struct net_weather){.delay_low_us = WORLD_MS, .delay_high_us = 5 * WORLD_MS};
}

void net_partition(struct net *n, uint32_t side)
{
    for (raft_id a = 1; a < NET_HOSTS; a++)
        for (raft_id b = 1; b < NET_HOSTS; b++)
            n->cut[a][b] = (side >> a & 1) != (side >> b & 1);
}

void net_one_way(struct net *n, raft_id id)
{
    bool out = world_chance(n->w, 50);
    for (raft_id other = 1; other < NET_HOSTS; other++) {
        if (other == id || world_chance(n->w, 30)) continue;
        n->cut[out ? id : other][out ? other : id] = true;
    }
}

void net_draw_weather(struct net *n)
{
    struct world *w = n->w;
    n->weather = (struct net_weather){
        .delay_low_us = 0,
        .delay_high_us = world_scale(w, WORLD_MS, 2 * WORLD_S),
        .loss_percent = world_chance(w, 60) ? (uint32_t)world_below(w, 50) : 0,
        .repeat_percent = world_chance(w, 60) ? (uint32_t)world_below(w, 30) : 0,
        .reorders = world_chance(w, 70),
    };
}

void net_slow_link(struct net *n, raft_id host_count)
{
    raft_id from = 1 + world_below(n->w, host_count);
    raft_id to = 1 + world_below(n->w, host_count);
    n->slow_us[from][to] = world_scale(n->w, 5 * WORLD_MS, 3 * WORLD_S);
}
