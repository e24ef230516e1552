/* Faults: at random times one of the plan's kinds strikes a host, for a random while. */
#include "sim.h"

static void after_a_while(struct sim *s, world_fn fn, void *arg)
{
    int64_t lasts_us = s->plan.fault_lasts_us;
    world_at(&s->world, world_scale(&s->world, lasts_us / 8, lasts_us),
             (struct world_event){.fn = fn, .arg = arg});
}

static void recover(void *arg, uint64_t life, void *payload)
{
    host_recover(arg);
}

/* --- processes -------------------------------------------------------------------------------- */

static void crash(struct sim *s, struct host *h)
{
    struct world *w = &s->world;
    bool power_loss = world_chance(w, 60);
    uint64_t others_percent = world_chance(w, 20) ? (world_chance(w, 50) ? 100 : 60) : 0;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (id == h->id || world_chance(w, others_percent)) host_crash(&s->hosts[id], power_loss);
    }
}

static void crash_in_io(struct sim *s, struct host *h)
{
    host_crash_soon(h, 100, world_scale(&s->world, 2, 100));
}

static void stop(struct sim *s, struct host *h)
{
    host_stop(h);
}

static void pause_host(struct sim *s, struct host *h)
{
    s->counts[COUNT_PAUSES]++;
    host_pause(h, true);
    after_a_while(s, recover, h);
}

/* Ticks come faster or slower; the monotonic clock, which times leases, stays true. */
static void skew(struct sim *s, struct host *h)
{
    h->tick_us = s->plan.tick_us * world_between(&s->world, 50, 200) / 100;
}

static void slow_lane(struct sim *s, struct host *h)
{
    struct world *w = &s->world;
    h->delay_us[world_below(w, LANE_COUNT)] = world_scale(w, 20 * WORLD_MS, 2 * WORLD_S);
    after_a_while(s, recover, h);
}

/* Each key of a transaction takes long, as if there were many. */
static void slow_apply(struct sim *s, struct host *h)
{
    h->budget = 1;
    h->delay_us[LANE_APPLY] = world_scale(&s->world, 50 * WORLD_MS, 500 * WORLD_MS);
    after_a_while(s, recover, h);
}

/* --- disks ------------------------------------------------------------------------------------ */

static void bad_disk(struct sim *s, struct host *h)
{
    struct world *w = &s->world;
    if (h->disk_fault) return;
    struct simdisk_fault fault = {.nth = 1 + world_below(w, 30)};
    fault.rc = world_chance(w, 50) ? E_NOSPACE : E_IO;
    fault.forever = world_chance(w, 50);
    h->disk_fault = true;
    simdisk_set_fault(h->disk, fault);
    after_a_while(s, recover, h);
}

static void full_disk(struct sim *s, struct host *h)
{
    uint64_t which = 1 + world_below(&s->world, 4);
    if (s->plan.maintenance_us != 0 && world_chance(&s->world, 40)) which = 4;
    h->wal_full = which & 1;
    h->store_full = which & 2;
    h->over_quota = which == 4;
    h->bloated |= h->over_quota && s->plan.maintenance_us != 0;
    after_a_while(s, recover, h);
}

static void defragment(struct sim *s, struct host *h)
{
    host_request_defragment(h);
}

/* --- the network ------------------------------------------------------------------------------ */

static void heal_net(void *arg, uint64_t life, void *payload)
{
    struct sim *s = arg;
    net_heal(&s->net);
    s->net.weather = s->plan.weather;
}

static void partition(struct sim *s, struct host *h)
{
    uint32_t side = model_bit(h->id);
    if (world_chance(&s->world, 30)) side |= (uint32_t)world_below(&s->world, 1U << NET_HOSTS);
    s->counts[COUNT_PARTITIONS]++;
    net_partition(&s->net, side);
    after_a_while(s, heal_net, s);
}

static void one_way(struct sim *s, struct host *h)
{
    net_one_way(&s->net, h->id);
    after_a_while(s, heal_net, s);
}

static void weather(struct sim *s, struct host *h)
{
    net_draw_weather(&s->net);
    after_a_while(s, heal_net, s);
}

static void slow_link(struct sim *s, struct host *h)
{
    net_slow_link(&s->net, s->plan.founders);
    after_a_while(s, heal_net, s);
}

/* The others give the leader up early, since it refuses them or since they have restarted. */
static void reject(struct sim *s, struct host *h)
{
    if (sim_leader(s) != NULL) h = sim_leader(s);
    bool restarts = world_chance(&s->world, 30);
    net_partition(&s->net, model_bit(h->id));
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        struct host *other = &s->hosts[id];
        if (other == h || other->p == NULL) continue;
        if (restarts) {
            host_crash(other, false);
            host_start_in(other, 2 * WORLD_MS);
        } else {
            host_lose_peer(other, h->id, true);
        }
    }
    after_a_while(s, heal_net, s);
}

static void rumour(struct sim *s, struct host *h)
{
    const struct host *other = sim_any_host(s);
    if (other != h) host_lose_peer(h, other->id, world_chance(&s->world, 70));
}

/* Sometimes the old leader hears nothing from then on, and does not learn that it has succeeded. */
static void transfer(struct sim *s, struct host *h)
{
    struct host *leader = sim_leader(s);
    if (leader == NULL) return;
    call_move_leader(leader, h != leader ? h->id : sim_any_host(s)->id);
    if ((s->plan.faults & 1U << FAULT_PARTITION) == 0 || world_chance(&s->world, 35)) return;
    for (raft_id id = 1; id < NET_HOSTS; id++)
        s->net.cut[id][leader->id] = true;
    after_a_while(s, heal_net, s);
}

/* --- resets that must not depose the leader --------------------------------------------------- */

static void restore_link(void *arg, uint64_t link, void *payload)
{
    struct sim *s = arg;
    raft_id a = link / NET_HOSTS;
    raft_id b = link % NET_HOSTS;
    s->net.cut[a][b] = s->net.cut[b][a] = false;
}

/* A reset loses what is in flight. If the next dial is refused too, the link stays down. */
static void reset_link(struct sim *s, raft_id a, raft_id b, bool refused)
{
    struct world *w = &s->world;
    if (s->net.cut[a][b]) return;
    s->net.cut[a][b] = s->net.cut[b][a] = true;
    host_lose_peer(&s->hosts[a], b, refused);
    host_lose_peer(&s->hosts[b], a, refused);
    int64_t down_us = world_scale(w, WORLD_MS, refused ? 3 * WORLD_S : 10 * WORLD_MS);
    world_at(w, down_us,
             (struct world_event){.fn = restore_link, .arg = s, .life = a * NET_HOSTS + b});
}

/* Returns the members that follow `leader` and are connected to it, itself included. */
static uint32_t supporters(struct sim *s, const struct host *leader)
{
    uint32_t set = 0;
    for (raft_id id = 1; id <= s->plan.founders; id++) {
        if (sim_connected(s, leader->id, id) &&
            atomic_load(&s->hosts[id].p->status.lead) == leader->id)
            set |= model_bit(id);
    }
    return set;
}

/* Any link may be reset. Dials are refused on any link too, but for those between the leader and
 * a majority that has heard from it. */
static void resets(struct sim *s, struct host *h)
{
    struct world *w = &s->world;
    const struct host *leader = sim_leader(s);
    if (leader == NULL) return;
    uint32_t kept = supporters(s, leader);
    if (s->steady_term == 0 && kept != s->ref.now.conf.voters) return;
    s->steady_term = atomic_load(&leader->p->status.term);
    s->counts[COUNT_SURVIVED_RESETS]++;
    uint64_t percent = 1 + world_below(w, 130);
    for (raft_id a = 1; a <= s->plan.founders; a++) {
        for (raft_id b = a + 1; b <= s->plan.founders; b++) {
            if (!world_chance(w, percent)) continue;
            uint32_t lost = a == leader->id ? model_bit(b) : b == leader->id ? model_bit(a) : 0;
            bool refused = world_chance(w, 60) && model_quorum(s->ref.now.conf, kept & ~lost);
            if (refused) kept &= ~lost;
            reset_link(s, a, b, refused);
        }
    }
}

/* --- the schedule ----------------------------------------------------------------------------- */

static const struct {
    const char *name;
    void (*strike)(struct sim *s, struct host *h);
} kinds[FAULT_KINDS] = {
    [FAULT_CRASH] = {"CRASH", crash},
    [FAULT_CRASH_IN_IO] = {"CRASH IN I/O", crash_in_io},
    [FAULT_STOP] = {"STOP", stop},
    [FAULT_PAUSE] = {"PAUSE", pause_host},
    [FAULT_SKEW] = {"SKEW", skew},
    [FAULT_PARTITION] = {"PARTITION", partition},
    [FAULT_ONE_WAY] = {"ONE WAY", one_way},
    [FAULT_WEATHER] = {"WEATHER", weather},
    [FAULT_SLOW_LINK] = {"SLOW LINK", slow_link},
    [FAULT_REJECT] = {"REJECT", reject},
    [FAULT_RUMOUR] = {"RUMOUR", rumour},
    [FAULT_TRANSFER] = {"TRANSFER", transfer},
    [FAULT_SLOW_LANE] = {"SLOW THREAD", slow_lane},
    [FAULT_SLOW_APPLY] = {"SLOW APPLY", slow_apply},
    [FAULT_BAD_DISK] = {"BAD DISK", bad_disk},
    [FAULT_FULL_DISK] = {"FULL DISK", full_disk},
    [FAULT_DEFRAGMENT] = {"DEFRAGMENT", defragment},
    [FAULT_RESETS] = {"RESETS", resets},
};

static void strike(void *arg, uint64_t life, void *payload)
{
    struct sim *s = arg;
    struct world *w = &s->world;
    if (s->healing) return;
    struct host *h = sim_leader(s);
    if (h == NULL || world_chance(w, 65)) h = sim_any_host(s);
    uint64_t kind = world_below(w, FAULT_KINDS);
    while ((s->plan.faults >> kind & 1) == 0)
        kind = world_below(w, FAULT_KINDS);
    if (h != NULL) {
        world_note(w, kinds[kind].name, h->id, 0, 0);
        kinds[kind].strike(s, h);
    }
    world_at(w, world_between(w, s->plan.fault_every_us / 8, 2 * s->plan.fault_every_us),
             (struct world_event){.fn = strike, .arg = s});
}

void faults_aim(struct host *h, enum fault_kind kind, uint64_t percent)
{
    struct sim *s = h->sim;
    if (s->healing || (s->plan.faults >> kind & 1) == 0 || !world_chance(&s->world, percent))
        return;
    world_note(&s->world, kinds[kind].name, h->id, 0, 0);
    kinds[kind].strike(s, h);
}

void faults_begin(struct sim *s)
{
    damage_begin(s);
    if (s->plan.faults == 0) return;
    world_at(&s->world, world_between(&s->world, 0, 2 * WORLD_S),
             (struct world_event){.fn = strike, .arg = s});
}
