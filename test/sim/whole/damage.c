/* Damage to a store as a fault. It outlives crashes, and is found by whatever meets it first: a
 * commit, a compaction, a copy of the store, the scrubber or a start. One member at a time
 * has it, since the last healthy store cannot be repaired. */
#include <inttypes.h>

#include "node/node_repair.h"
#include "sim.h"

bool damage_is_in(const struct host *h, const struct backend_memory *store)
{
    return store != NULL && h->damaged_store == store;
}

bool damage_exists(const struct sim *s)
{
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (s->hosts[id].damaged_store != NULL && !s->hosts[id].retired) return true;
    }
    return false;
}

bool damage_is_beyond_repair(struct sim *s)
{
    const struct host *leader = sim_leader(s);
    if (leader == NULL || leader->damaged_store == NULL) return false;
    const raft_index lost = apply_index(node_apply_core(leader->p->apply));
    for (const struct host *h = s->hosts + 1; h < s->hosts + NET_HOSTS; h++) {
        const bool member = (model_members(s->ref.now.conf) & model_bit(h->id)) != 0;
        if (h == leader || !member) continue;
        if (h->p == NULL || atomic_load(&h->p->status.last) >= lost) return false;
    }
    return true;
}

static void step_found(struct host *h, struct job *job)
{
    if (job->u.object == h->p->tables) node_apply_damaged(h->p->apply);
}

static void report(struct host *h)
{
    host_post(h, LANE_APPLY, step_found)->u.object = h->p->tables;
}

bool damage_is_met(struct host *h, uint64_t percent)
{
    if (!damage_is_in(h, h->p->tables->store) || !world_chance(&h->sim->world, percent))
        return false;
    report(h);
    return true;
}

/* --- the fault -------------------------------------------------------------------------------- */

static void scrub(void *arg, uint64_t life, void *payload)
{
    struct host *h = arg;
    if (h->p != NULL && h->life == life) (void)damage_is_met(h, 100);
}

/* A member that replays old configurations may take itself for the only voter. */
static bool may_strike(const struct sim *s, const struct host *h)
{
    if (h == NULL || h->p == NULL || damage_exists(s)) return false;
    if (h->p->incoming.step != STORAGE_INCOMING_IDLE) return false;
    const struct membership *members = apply_members(node_apply_core(h->p->apply));
    return h->p->ready && membership_voter_count(members) > 1;
}

static void strike(void *arg, uint64_t life, void *payload)
{
    struct sim *s = arg;
    struct world *w = &s->world;
    if (s->healing) return;
    struct host *h = world_chance(w, 40) ? sim_leader(s) : sim_any_host(s);
    if (may_strike(s, h)) {
        world_note(w, "DAMAGE", h->id, 0, 0);
        h->damaged_store = h->p->tables->store;
        world_at(w, world_scale(w, WORLD_MS, 4 * WORLD_S),
                 (struct world_event){.fn = scrub, .arg = h, .life = h->life});
        faults_aim(h, FAULT_CRASH, 20);
    }
    damage_begin(s);
}

void damage_begin(struct sim *s)
{
    if (!s->plan.damages) return;
    world_at(&s->world, world_between(&s->world, 0, 2 * WORLD_S),
             (struct world_event){.fn = strike, .arg = s});
}

/* --- the repair ------------------------------------------------------------------------------- */

void damage_set_aside(struct host *h)
{
    if (h->damaged_store == NULL) return;
    if (world_chance(&h->sim->world, 50)) (void)storage_keep_broken(&h->p->storage, NULL);
    host_crash_soon(h, 20, 3);
}

void damage_repaired(struct host *h)
{
    h->sim->counts[COUNT_REPAIRS] += h->damaged_store != NULL;
    h->damaged_store = NULL;
}

void damage_started(struct host *h, const struct storage_start *st)
{
    if ((st->rebuilds || st->awaits_repair) && !h->sim->plan.damages)
        world_fail(&h->sim->world, "exit: member %" PRIu64 " lost its store", h->id);
    h->sim->counts[COUNT_DAMAGED_STARTS] += st->awaits_repair;
}
