/* A voter misses several changes of voters, and is killed while it writes what it has missed. Then
 * it can reach only one other voter, which stopped hearing from the leader after the last change.
 * The two are a majority of the old configuration, but not of the new one. */
#include "sim.h"

enum { POLL_US = 100 * WORLD_MS, CHANGES_MAX = 4 };

void missed_plan(struct plan *p, struct world *w)
{
    p->founders = 3;
    p->misses = 2 + (uint32_t)world_below(w, CHANGES_MAX - 1);
    p->duration_us = 16 * WORLD_S;
    p->snapshot_count = 1000;
    p->faults &= 1U << FAULT_SKEW | 1U << FAULT_SLOW_LINK;
    p->pre_vote = world_chance(w, 50);
    p->strangers = world_chance(w, 50) ? (uint32_t)prng_next(&w->prng) : 0;
    p->writers = 1;
    p->think_us = 400 * WORLD_MS;
    p->watchers = p->lessees = 0;
    p->reconfigures = false;
}

static void stop_victim(struct sim *s, const struct host *leader)
{
    struct missed *m = &s->missed;
    m->victim = (leader->id + world_below(&s->world, 2)) % 3 + 1;
    m->witness = 1 + 2 + 3 - leader->id - m->victim;
    m->phase = MISSED_CHANGES;
    s->hosts[m->victim].stays_down = true;
    host_crash(&s->hosts[m->victim], false);
}

static void add_or_promote(struct sim *s, struct host *leader)
{
    const struct model_conf conf = s->ref.now.conf;
    struct client *c = &s->clients[s->client_count - 1]; /* the operator */
    if (!raft_may_change_conf(node_raft_core(leader->p->raft)) || !client_connect_to(c, leader))
        return;
    const raft_id newcomer = (raft_id)(32 - __builtin_clz(model_members(conf)));
    if (conf.learners != 0)
        call_change_members(c, PB_ADD_NODE, (raft_id)__builtin_ctz(conf.learners), true);
    else if (leader->p->learners_max > 0 && world_chance(&s->world, 40))
        call_change_members(c, PB_ADD_LEARNER_NODE, newcomer, false);
    else
        call_change_members(c, PB_ADD_NODE, newcomer, false);
}

static void change_voters(struct sim *s, struct host *leader)
{
    struct missed *m = &s->missed;
    if ((uint32_t)__builtin_popcount(s->ref.now.conf.voters) < 3 + s->plan.misses) {
        add_or_promote(s, leader);
        return;
    }
    net_partition(&s->net, model_bit(m->witness));
    m->return_at = atomic_load(&leader->p->status.last) + 1 + world_below(&s->world, 6);
    m->phase = MISSED_WRITES;
}

static void return_victim(struct sim *s)
{
    struct host *h = &s->hosts[s->missed.victim];
    s->missed.phase = MISSED_RETURN;
    h->stays_down = false;
    host_start(h);
}

static void poll(void *arg, uint64_t life, void *payload)
{
    struct sim *s = arg;
    struct host *leader = sim_leader(s);
    const enum missed_phase phase = s->missed.phase;
    if (s->healing || phase >= MISSED_RETURN) return;
    world_at(&s->world, POLL_US, (struct world_event){.fn = poll, .arg = s});
    if (leader == NULL || !leader->p->ready) return;
    if (phase == MISSED_CALM && s->world.now_us > 3 * WORLD_S) stop_victim(s, leader);
    if (phase == MISSED_CHANGES) change_voters(s, leader);
    if (phase == MISSED_WRITES && s->ref.index >= s->missed.return_at) return_victim(s);
}

void missed_begin(struct sim *s)
{
    if (s->plan.misses != 0) poll(s, 0, NULL);
}

size_t missed_tear(struct host *h, const struct node_persist *p)
{
    struct sim *s = h->sim;
    struct missed *m = &s->missed;
    if (m->phase != MISSED_RETURN || h->id != m->victim || s->healing) return 0;
    size_t changed = p->entry_count;
    while (changed > 0 && p->entries[changed - 1].type == RAFT_ENTRY_NORMAL)
        changed--;
    if (changed == 0) return 0;
    m->phase = MISSED_OVER;
    s->counts[COUNT_MISSED_CHANGES]++;
    net_partition(&s->net, model_bit(m->victim) | model_bit(m->witness));
    const size_t least = world_chance(&s->world, 80) ? changed : 1;
    return least + world_below(&s->world, p->entry_count - least + 1);
}
