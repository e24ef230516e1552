/* Lasting faults of disks: full, hung and slow. Besides the progress of the others, they check the
 * member's own condition (doc/decisions/health.md). */
#include <inttypes.h>

#include "node/node_space.h"
#include "sim.h"

static void violate(struct sim *s, const struct host *h, const char *what)
{
    world_fail(&s->world, "condition: while a member is %s, member %" PRIu64 " %s",
               s->plan.lasting->name, h->id, what);
}

static struct host *victim_of(struct sim *s)
{
    return &s->hosts[s->lasting.victim];
}

/* Returns the victim if it runs as one of at least three voters, or as a learner. */
static struct host *dispensable_victim(struct sim *s)
{
    struct host *h = victim_of(s);
    const struct model_conf conf = s->ref.now.conf;
    bool listed = h->p != NULL && h->p->ready && (model_members(conf) & model_bit(h->id)) != 0;
    return listed && model_quorum(conf, conf.voters & ~model_bit(h->id)) ? h : NULL;
}

static void check_aside(struct sim *s, const struct host *h, enum health_reason reason)
{
    const struct health_condition c = health_condition(&h->p->status.health);
    bool lags = atomic_load(&h->p->status.applied) < s->lasting.due_index;
    if (!health_has_reason(c, reason)) violate(s, h, "does not report it");
    if (sim_leader(s) == h) violate(s, h, "keeps leading");
    if (lags && !health_is_ready(c) && !c.refuses) violate(s, h, "lags, and keeps its clients");
}

/* --- another program fills one disk ----------------------------------------------------------- */

static void spend_reserve(void *arg, uint64_t life, void *payload)
{
    struct host *h = arg;
    if (h->sim->healing) return;
    h->wal_full = world_chance(&h->sim->world, 70);
    h->store_full = !h->wal_full || world_chance(&h->sim->world, 50);
}

static uint32_t fill_one(struct sim *s, struct host *victim)
{
    struct world *w = &s->world;
    struct host *other = sim_any_host(s);
    if (other != victim && world_chance(w, 30)) other->lacks_reports = true;
    victim->free_bytes = 0;
    if (world_chance(w, 70)) {
        world_at(w, world_scale(w, WORLD_MS, 3 * WORLD_S),
                 (struct world_event){.fn = spend_reserve, .arg = victim});
    }
    return model_bit(victim->id);
}

static void check_filled(struct sim *s, bool settled)
{
    const struct host *h = dispensable_victim(s);
    if (h == NULL) return;
    /* Fewer voters cannot do without one, and a removal may have got the cluster there. */
    if (s->ref.nospace_raised && s->ref.now.conf.removed == 0)
        violate(s, h, "raises NOSPACE for all");
    if (settled) check_aside(s, h, HEALTH_DISK_FULL);
}

const struct lasting_kind lasting_filled = {
    .name = "FILLED", .begin = fill_one, .check = check_filled, .keeps_leader = true};

/* --- equal disks fill together ---------------------------------------------------------------- */

enum { FILL_STEP_US = 100 * WORLD_MS, FILL_STEP_MIB = 2, SEGMENT_MIB = 61 };

static void fill_step(void *arg, uint64_t life, void *payload)
{
    struct sim *s = arg;
    if (s->healing || s->ref.nospace_raised) return;
    for (raft_id id = 1; id <= s->plan.founders; id++) {
        struct host *h = &s->hosts[id];
        h->taken_bytes += FILL_STEP_MIB * NODE_MIB;
        if (h->taken_bytes > h->free_bytes + NODE_BALLAST_BYTES)
            violate(s, h, "spends its reserve before NOSPACE is raised");
    }
    world_at(&s->world, FILL_STEP_US, (struct world_event){.fn = fill_step, .arg = s});
}

/* Some members have prepared their next WAL segment, and some have not. */
static uint32_t fill_all(struct sim *s, struct host *victim)
{
    for (raft_id id = 1; id <= s->plan.founders; id++) {
        bool prepared = id == victim->id || world_chance(&s->world, 30);
        s->hosts[id].free_bytes = (120 - (prepared ? SEGMENT_MIB : 0)) * NODE_MIB;
    }
    fill_step(s, 0, NULL);
    return s->ref.now.conf.voters;
}

static void at_rest(struct plan *p, struct world *w)
{
    p->occasion = LASTING_AT_REST;
}

const struct lasting_kind lasting_filled_together = {
    .name = "FILLED WITH THE OTHERS", .plan = at_rest, .begin = fill_all};

/* --- hung ------------------------------------------------------------------------------------- */

/* Small write buffers, so that apply soon waits for the store. */
static void small_runs(struct plan *p, struct world *w)
{
    p->run_bytes_max = 256;
    p->commit_interval_us = 100 * WORLD_MS;
}

static uint32_t hang_store(struct sim *s, struct host *victim)
{
    victim->hung[LANE_STORE] = true;
    return model_bit(victim->id);
}

static uint32_t hang_wal(struct sim *s, struct host *victim)
{
    victim->hung[LANE_WAL] = true;
    return model_bit(victim->id);
}

static void check_hung(struct sim *s, bool settled)
{
    const struct host *h = dispensable_victim(s);
    if (h == NULL || !settled) return;
    bool wal = h->hung[LANE_WAL];
    int64_t began_ns = wal ? h->p->wal_calls.began_ns : h->p->store_calls.began_ns;
    if (began_ns != 0 && host_now_ns(h) - began_ns > 4 * lasting_timeout_us(s) * 1000)
        check_aside(s, h, wal ? HEALTH_WAL_HUNG : HEALTH_STORE_HUNG);
}

const struct lasting_kind lasting_hung_store = {.name = "HUNG IN ITS STORE",
                                                .plan = small_runs,
                                                .begin = hang_store,
                                                .check = check_hung,
                                                .keeps_leader = true};
const struct lasting_kind lasting_hung_wal = {
    .name = "HUNG IN ITS WAL", .begin = hang_wal, .check = check_hung, .keeps_leader = true};

/* --- slow ------------------------------------------------------------------------------------- */

static uint32_t slow_one(struct sim *s, struct host *victim)
{
    victim->wal_sync_us = world_between(&s->world, 300 * WORLD_MS, 900 * WORLD_MS);
    return model_bit(victim->id);
}

static void check_slow(struct sim *s, bool settled)
{
    const struct host *h = dispensable_victim(s);
    if (h == NULL || !settled) return;
    if (!health_is_ready(health_condition(&h->p->status.health))) violate(s, h, "fails its probes");
    if (!health_has_reason(health_condition(&h->p->status.health), HEALTH_DISK_SLOW))
        violate(s, h, "does not report it");
}

static uint32_t slow_all(struct sim *s, struct host *victim)
{
    /* The slowest disks stop the commit index for as long as the links of a leader that yields. */
    const int64_t least_us = world_below(&s->world, 2) == 0 ? 150 * WORLD_MS : 2500 * WORLD_MS;
    int64_t sync_us = world_scale(&s->world, least_us, 3 * WORLD_S);
    for (raft_id id = 1; id <= s->plan.founders; id++)
        s->hosts[id].wal_sync_us = world_between(&s->world, sync_us * 3 / 4, sync_us);
    return s->ref.now.conf.voters;
}

static void check_nobody_aside(struct sim *s, bool settled)
{
    for (raft_id id = 1; id <= s->plan.founders; id++) {
        const struct host *h = &s->hosts[id];
        if (h->p != NULL && health_condition(&h->p->status.health).reasons != 0)
            violate(s, h, "steps aside");
    }
}

const struct lasting_kind lasting_slow_one = {.name = "SLOWER THAN THE OTHERS",
                                              .plan = at_rest,
                                              .begin = slow_one,
                                              .check = check_slow,
                                              .bound_timeouts = 36,
                                              .keeps_leader = true};
const struct lasting_kind lasting_slow_all = {.name = "AS SLOW AS THE OTHERS",
                                              .plan = at_rest,
                                              .begin = slow_all,
                                              .check = check_nobody_aside,
                                              .never_yields = true};
