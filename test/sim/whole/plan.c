/* Draws the settings, clients and faults of a run. Small buffers and frequent snapshots bring rare
 * paths near; few kinds of faults at a time go deeper than many. */
#include "sim.h"

#define BIT(kind) (1U << FAULT_##kind)

/* Consecutive seeds take the themes in turn, so that chance leaves none out. A round begins with
 * the lasting faults, and ends with seeds that have no theme. */
enum { ROUND_SEEDS = 23, LASTING_SEEDS = 6 };
enum { HISTORY_ROUNDS = 6 }; /* one of so many has --quota-compaction */

static void draw_settings(struct plan *p, struct world *w)
{
    static const size_t run_bytes[] = {0, 0, 256, 2048};
    p->tick_us = world_chance(w, 30) ? 100 * WORLD_MS : 200 * WORLD_MS;
    p->election_ticks = p->tick_us == 100 * WORLD_MS ? 5 + (uint32_t)world_below(w, 6) : 5;
    p->pre_vote = world_chance(w, 85);
    p->snapshot_count = (uint64_t)world_scale(w, 4, 256);
    p->catchup_entries = (uint64_t)world_scale(w, 1, 32) - 1;
    p->transfer_bytes = world_chance(w, 50) ? (uint64_t)world_scale(w, 2 << 10, 256 << 10) : 0;
    p->commit_interval_us = world_scale(w, 20 * WORLD_MS, 2 * WORLD_S);
    p->checkpoint_us = world_chance(w, 20) ? WORLD_S : 0;
    p->run_bytes_max = run_bytes[world_below(w, 4)];
    p->portion_rows = (size_t)world_scale(w, 2, 64);
    p->ring_bytes_max = world_chance(w, 50) ? 0 : 1;
}

static void draw_speeds(struct plan *p, struct world *w)
{
    p->delay_us[LANE_RAFT] = world_scale(w, 10, 2 * WORLD_MS);
    p->delay_us[LANE_APPLY] = world_scale(w, 10, 4 * WORLD_MS);
    p->delay_us[LANE_IO] = world_scale(w, 10, 10 * WORLD_MS);
    p->delay_us[LANE_WAL] = world_scale(w, 200, 15 * WORLD_MS);
    p->delay_us[LANE_STORE] = world_scale(w, WORLD_MS, 100 * WORLD_MS);
    p->delay_us[LANE_WORKER] = world_scale(w, WORLD_MS, 60 * WORLD_MS);
    p->budget = (uint32_t)world_scale(w, 4, 256);
    p->weather = (struct net_weather){.delay_low_us = 100,
                                      .delay_high_us = world_scale(w, 200, 20 * WORLD_MS)};
}

static void draw_load(struct plan *p, struct world *w)
{
    p->writers = 1 + (uint32_t)world_below(w, 4);
    p->think_us = p->writers * world_scale(w, 30 * WORLD_MS, 200 * WORLD_MS);
    p->patience_us = WORLD_S;
    p->keys_per_area = world_chance(w, 15) ? CLIENT_KEYS_MAX : CLIENT_KEYS_FEW;
    p->txn_ops_max = 8;
    p->watchers = (uint32_t)world_below(w, 3);
    p->lessees = (uint32_t)world_below(w, 4);
    p->locks = world_chance(w, 60);
    p->auth = world_chance(w, 35);
    p->compacts = world_chance(w, 70);
    p->reconfigures = world_chance(w, 35);
}

/* Some members run other software, or all do at first. */
static void draw_strangers(struct plan *p, struct world *w)
{
    if (!world_chance(w, 25)) return;
    p->upgrades = world_chance(w, 50);
    p->strangers = p->upgrades ? UINT32_MAX : (uint32_t)prng_next(&w->prng);
}

/* --- themes: what chance alone brings about too seldom ---------------------------------------- */

static void focus_on_resets(struct plan *p, struct world *w)
{
    p->founders = 2 + (uint32_t)world_below(w, SIM_MEMBERS_MAX - 1);
    p->faults = BIT(RESETS);
    p->fault_every_us = 400 * WORLD_MS;
    p->pre_vote = true;
    p->reconfigures = false;
    p->writers = 1;
}

static void focus_on_leases(struct plan *p, struct world *w)
{
    p->founders = world_chance(w, 70) ? 3 : 5;
    p->faults &= BIT(PAUSE) | BIT(SKEW) | BIT(SLOW_LINK);
    p->faults |= BIT(PARTITION) | BIT(REJECT) | BIT(TRANSFER);
    if (world_chance(w, 30)) p->checkpoint_us = WORLD_S;
    p->fault_every_us = 3000 * WORLD_MS;
    p->fault_lasts_us = 16 * WORLD_S;
    p->tick_us = 250 * WORLD_MS;
    p->election_ticks = 8;
    p->duration_us += 4 * WORLD_S;
    p->lessees = 5;
    p->writers = 1;
    p->think_us = WORLD_S;
    p->watchers = 0;
    p->locks = p->auth = p->compacts = p->reconfigures = false;
}

static void focus_on_snapshots(struct plan *p, struct world *w)
{
    p->founders = 3;
    p->snapshot_count = 4 + world_below(w, 8);
    p->catchup_entries = 0;
    p->transfer_bytes = world_chance(w, 35) ? (uint64_t)world_scale(w, 2 << 10, 256 << 10) : 0;
    p->delay_us[LANE_STORE] = world_scale(w, 20 * WORLD_MS, 400 * WORLD_MS);
    p->faults &= BIT(WEATHER) | BIT(SLOW_LANE) | BIT(TRANSFER) | BIT(SLOW_APPLY) | BIT(CRASH) |
                 BIT(DEFRAGMENT);
    p->faults |= BIT(PARTITION) | BIT(CRASH_IN_IO);
    if (world_chance(w, 50)) p->weather.repeat_percent = 15;
    p->fault_every_us = 400 * WORLD_MS;
    p->fault_lasts_us = 2 * WORLD_S;
}

/* Responses to rounds of reads come late, twice and out of order. */
static void focus_on_reads(struct plan *p, struct world *w)
{
    p->founders = 3;
    p->writers = 4;
    p->think_us = 30 * WORLD_MS;
    p->duration_us = 5 * WORLD_S;
    p->weather.delay_high_us = 80 * WORLD_MS;
    p->weather.repeat_percent = 30;
    p->weather.reorders = true;
    p->faults &= BIT(PAUSE) | BIT(SLOW_LINK) | BIT(TRANSFER) | BIT(PARTITION);
}

/* The faults come while the cluster forms, and some of its first members join it. */
static void focus_on_birth(struct plan *p, struct world *w)
{
    p->founders = world_chance(w, 60) ? 3 : 5;
    p->joiners = 1 + (uint32_t)world_below(w, p->founders / 2);
    p->duration_us = 4 * WORLD_S;
    p->delay_us[LANE_WORKER] = 100 * WORLD_MS;
    p->faults = BIT(CRASH) | BIT(CRASH_IN_IO) | BIT(PARTITION) | BIT(WEATHER);
    p->fault_every_us = 200 * WORLD_MS;
}

/* Small clusters grow and shrink, across the point where a leader is the only voter. */
static void focus_on_members(struct plan *p, struct world *w)
{
    p->founders = 1 + (uint32_t)world_below(w, 3);
    p->reconfigures = true;
    p->faults |= BIT(SLOW_LANE) | BIT(SLOW_APPLY);
}

/* Stores are damaged, among all other faults. A short WAL cannot rebuild them. */
static void focus_on_damage(struct plan *p, struct world *w)
{
    if (p->founders == 1) p->founders = 3;
    if (world_chance(w, 60)) p->snapshot_count = 4 + world_below(w, 16);
    p->damages = true;
    p->duration_us += 4 * WORLD_S;
}

/* Leaders change under patient writers, while members restart as other programs. */
static void focus_on_repeats(struct plan *p, struct world *w)
{
    p->founders = world_chance(w, 80) ? 3 : 5;
    p->swaps = world_chance(w, 80);
    p->writers = 6;
    p->think_us = 100 * WORLD_MS;
    p->patience_us = 5 * WORLD_S;
    p->watchers = 0;
    p->snapshot_count = (uint64_t)world_scale(w, 4, 64);
    p->catchup_entries = p->transfer_bytes = 0;
    p->weather.delay_high_us = world_scale(w, 10 * WORLD_MS, 80 * WORLD_MS);
    p->faults &= BIT(PAUSE) | BIT(SLOW_LINK) | BIT(ONE_WAY) | BIT(CRASH) | BIT(SLOW_APPLY) |
                 BIT(STOP);
    p->faults |= BIT(TRANSFER);
    p->fault_every_us = 200 * WORLD_MS;
    p->fault_lasts_us = 2 * WORLD_S;
}

/* Large requests on many keys, in tiny slices, while runs are retired and history is compacted. */
static void focus_on_slices(struct plan *p, struct world *w)
{
    p->founders = world_chance(w, 50) ? 1 : 3;
    p->duration_us = 3 * WORLD_S;
    p->tick_us = 100 * WORLD_MS;
    p->election_ticks = 5;
    p->budget = (uint32_t)world_scale(w, 1, 8);
    p->delay_us[LANE_APPLY] = world_scale(w, 100, 400) * p->budget;
    p->delay_us[LANE_WAL] = world_scale(w, 200, 2 * WORLD_MS);
    p->delay_us[LANE_STORE] = world_scale(w, 2 * WORLD_MS, 20 * WORLD_MS);
    p->commit_interval_us = world_scale(w, 10 * WORLD_MS, 80 * WORLD_MS);
    p->checkpoint_us = world_chance(w, 50) ? WORLD_S : 0;
    p->keys_per_area = (uint32_t)world_between(w, 12, CLIENT_KEYS_MAX);
    p->txn_ops_max = 48;
    p->writers = 5;
    p->think_us = 20 * WORLD_MS;
    p->watchers = 2;
    p->lessees = 1 + (uint32_t)world_below(w, 2);
    p->fault_every_us = 2 * WORLD_S;
    p->auth = false;
    p->compacts = true;
    p->reconfigures = false;
}

void plan_draw(struct plan *p, struct world *w)
{
    static const uint32_t sizes[] = {1, 1, 2, 3, 3, 3, 3, 3, 3, 4, 5, 5, 6, 7};
    static void (*const themes[])(struct plan *, struct world *) = {
        focus_on_resets,  focus_on_leases,  focus_on_leases, focus_on_snapshots, focus_on_snapshots,
        focus_on_birth,   focus_on_members, focus_on_reads,  rejoin_plan,        focus_on_damage,
        focus_on_repeats, focus_on_repeats, focus_on_slices, missed_plan};
    *p = (struct plan){.founders = sizes[world_below(w, sizeof sizes / sizeof *sizes)]};
    p->duration_us = world_chance(w, 2) ? world_between(w, 30 * WORLD_S, 120 * WORLD_S)
                                        : world_between(w, 5 * WORLD_S, 12 * WORLD_S);
    draw_settings(p, w);
    draw_speeds(p, w);
    draw_load(p, w);
    p->faults = (uint32_t)prng_next(&w->prng) & (BIT(RESETS) - 1);
    if (world_chance(w, 50)) p->faults &= (uint32_t)prng_next(&w->prng);
    p->fault_every_us = world_scale(w, 150 * WORLD_MS, 2 * WORLD_S);
    p->fault_lasts_us = world_scale(w, 500 * WORLD_MS, 6 * WORLD_S);
    const uint64_t place = w->seed % ROUND_SEEDS;
    if (place < LASTING_SEEDS) {
        lasting_plan(p, w, w->seed / ROUND_SEEDS * LASTING_SEEDS + place);
    } else if (place - LASTING_SEEDS < sizeof themes / sizeof *themes) {
        themes[place - LASTING_SEEDS](p, w);
    }
    if (p->lasting == NULL && (p->faults & BIT(FULL_DISK)) != 0 && world_chance(w, 60)) {
        p->maintenance_us = world_scale(w, WORLD_S, 15 * WORLD_S);
        p->faults |= BIT(DEFRAGMENT);
    }
    if (p->lasting == NULL && !p->rejoins && !p->damages) draw_strangers(p, w);
    if (p->lasting == NULL && !p->rejoins && w->seed / ROUND_SEEDS % HISTORY_ROUNDS == 0)
        history_plan(p, w);
}
