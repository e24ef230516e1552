/* Lasting faults of a leader: it is lost under its followers' writes, or it is slow
 * (doc/decisions/raft.md, doc/decisions/health.md). */
#include "overload.h"
#include "sim.h"

enum {
    TRICKLE_US = 1500 * WORLD_MS, /* for each entry: the commit never stands still for long */
    SPELL_US = 2500 * WORLD_MS,
    SPELL_EVERY_US = 6 * WORLD_S,
    YIELD_PAUSE_US = 60 * WORLD_S,
    STANDSTILL_US_MAX = 3300 * WORLD_MS /* less than half the request timeout */
};

/* No snapshot is sent, and apply does not wait for the store. */
static void plan_plain(struct plan *p, struct world *w)
{
    p->occasion = LASTING_AT_REST;
    p->snapshot_count = 1000;
    p->run_bytes_max = 0;
}

static struct host *aim_at_leader(struct sim *s, struct host *victim)
{
    if (sim_leader(s) != NULL) victim = sim_leader(s);
    s->lasting.victim = victim->id;
    s->lasting.aimed_index = s->ref.index;
    return victim;
}

/* --- lost ------------------------------------------------------------------------------------- */

static uint32_t lose_leader(struct sim *s, struct host *victim)
{
    struct host *leader = aim_at_leader(s, victim);
    const uint64_t way = world_below(&s->world, 3);
    if (way == 0) return lasting_frozen.begin(s, leader);
    if (way == 1) return lasting_cut_off.begin(s, leader);
    host_stop(leader);
    return model_bit(leader->id);
}

const struct lasting_kind lasting_lost_leader = {
    .name = "A LOST LEADER", .plan = plan_plain, .begin = lose_leader, .loses_no_write = true};

/* --- slow links ------------------------------------------------------------------------------- */

static uint32_t throttle_leader(struct sim *s, struct host *victim)
{
    return model_bit(aim_at_leader(s, victim)->id);
}

static bool passes_no_entries(struct sim *s, struct raft_message *m)
{
    return m->type != RAFT_MSG_APP || m->entry_count == 0;
}

static bool passes_others_entries(struct sim *s, struct raft_message *m)
{
    return m->from != s->lasting.victim || passes_no_entries(s, m);
}

static bool trickles(struct sim *s, struct raft_message *m)
{
    const struct lasting *l = &s->lasting;
    if (passes_others_entries(s, m)) return true;
    raft_index last = l->aimed_index + (raft_index)((s->world.now_us - l->phase_us) / TRICKLE_US);
    if (m->index >= last) return false;
    if (m->index + m->entry_count > last) m->entry_count = last - m->index;
    return true;
}

static void plan_busy(struct plan *p, struct world *w)
{
    plan_plain(p, w);
    p->writers = 4;
}

static void check_has_yielded(struct sim *s, bool settled)
{
    if (settled && sim_leader(s) == &s->hosts[s->lasting.victim])
        world_fail(&s->world, "yield: a member that is %s keeps leading", s->plan.lasting->name);
}

static void check_standstill(struct sim *s, bool settled)
{
    check_has_yielded(s, s->world.now_us - s->lasting.phase_us > STANDSTILL_US_MAX);
}

const struct lasting_kind lasting_blocked_leader = {.name = "LOSING LARGE PACKETS",
                                                    .plan = plan_plain,
                                                    .begin = throttle_leader,
                                                    .passes = passes_others_entries,
                                                    .check = check_standstill,
                                                    .keeps_leader = true};
const struct lasting_kind lasting_throttled_leader = {.name = "THROTTLED",
                                                      .plan = plan_busy,
                                                      .begin = throttle_leader,
                                                      .passes = trickles,
                                                      .check = check_has_yielded,
                                                      .bound_timeouts = 14,
                                                      .keeps_leader = true};

/* What the leader has sent in `term` keeps arriving. */
static void arrive_late(void *arg, uint64_t term, void *payload)
{
    struct sim *s = arg;
    if (s->healing) return;
    for (raft_id id = 1; id <= s->plan.founders; id++) {
        struct raft_message m = {
            .type = RAFT_MSG_HEARTBEAT, .from = s->lasting.victim, .to = id, .term = term};
        if (id != m.from) net_send(&s->net, &m);
    }
    world_at(&s->world, lasting_timeout_us(s) / 2,
             (struct world_event){.fn = arrive_late, .arg = s, .life = term});
}

static uint32_t clog_leader(struct sim *s, struct host *victim)
{
    const struct host *leader = aim_at_leader(s, victim);
    if (leader == sim_leader(s)) arrive_late(s, atomic_load(&leader->p->status.term), NULL);
    return model_bit(leader->id);
}

static bool passes_no_responses(struct sim *s, struct raft_message *m)
{
    return m->to != s->lasting.victim || m->type == RAFT_MSG_PROP;
}

const struct lasting_kind lasting_clogged_leader = {.name = "CLOGGED BY WRITES",
                                                    .plan = plan_busy,
                                                    .begin = clog_leader,
                                                    .passes = passes_no_responses,
                                                    .keeps_leader = true};

static uint32_t throttle_all(struct sim *s, struct host *victim)
{
    return s->ref.now.conf.voters;
}

/* After the first yield, the repeated writes fill the followers' streams of messages too. */
static bool passes_beside_writes(struct sim *s, struct raft_message *m)
{
    const bool queued = m->type == RAFT_MSG_APP_RESP || m->type == RAFT_MSG_READ_INDEX ||
                        (m->type == RAFT_MSG_HEARTBEAT_RESP && m->log_term == 0);
    return passes_no_entries(s, m) && !(queued && s->lasting.yields > 0);
}

static void check_only_yields(struct sim *s, bool settled)
{
    struct lasting *l = &s->lasting;
    const struct host *leader = sim_leader(s);
    if (leader == NULL || l->yields == 0) return;
    const raft_term term = atomic_load(&leader->p->status.term);
    if (term > l->term && l->term > l->yield_term)
        world_fail(&s->world, "yield: the quorum check deposes the leader that follows a yield");
    l->term = term;
    if (s->world.now_us - l->yield_us > lasting_timeout_us(s) / 2 &&
        !health_isolation(&s->hosts[l->yielder].p->status.health).isolated)
        world_fail(&s->world,
                   "isolation: a leader has yielded for its links, and keeps its clients");
}

/* It lasts for more than two of the shortest pauses. */
const struct lasting_kind lasting_throttled_all = {.name = "THROTTLED WITH THE OTHERS",
                                                   .plan = plan_plain,
                                                   .begin = throttle_all,
                                                   .passes = passes_beside_writes,
                                                   .check = check_only_yields,
                                                   .bound_timeouts = 112};

/* --- a slow disk ------------------------------------------------------------------------------ */

static void toggle_spell(void *arg, uint64_t life, void *payload)
{
    struct host *h = arg;
    const bool begins = h->wal_sync_us == 0;
    if (h->sim->healing) return;
    h->wal_sync_us = begins ? 300 * WORLD_MS : 0;
    world_at(&h->sim->world, begins ? SPELL_US : SPELL_EVERY_US - SPELL_US,
             (struct world_event){.fn = toggle_spell, .arg = h});
}

static uint32_t begin_spells(struct sim *s, struct host *victim)
{
    toggle_spell(aim_at_leader(s, victim), 0, NULL);
    return 0;
}

const struct lasting_kind lasting_slow_spells = {
    .name = "SLOW AT TIMES", .plan = plan_plain, .begin = begin_spells, .never_yields = true};

/* Apply soon waits for the store, and the store for the WAL. */
static void plan_small_runs(struct plan *p, struct world *w)
{
    plan_busy(p, w);
    p->run_bytes_max = 256;
    p->think_us = 200 * WORLD_MS;
}

static uint32_t hold_up(struct sim *s, struct host *victim)
{
    aim_at_leader(s, victim)->wal_sync_us = 1800 * WORLD_MS;
    return model_bit(s->lasting.victim);
}

const struct lasting_kind lasting_holding_up = {.name = "HOLDING CLIENTS UP",
                                                .plan = plan_small_runs,
                                                .begin = hold_up,
                                                .check = check_has_yielded,
                                                .bound_timeouts = 16};

/* --- large writes, on a disk and links that suffice for them ---------------------------------- */

enum {
    LARGE_BYTES = 500 * 1000,
    LARGE_ARRIVES_US = 3 * WORLD_S,
    STREAM_BYTES = 4096,
    STREAM_EVERY_US = 50 * WORLD_MS,
    SYNC_US = 100 * WORLD_MS - 20, /* only its bytes make a sync longer than a slow one */
    SYNC_BYTE_NS = 25
};

static bool large_has_arrived(const struct sim *s)
{
    return s->world.now_us - s->lasting.phase_us > LARGE_ARRIVES_US;
}

static void stream_puts(void *arg, uint64_t life, void *payload)
{
    struct host *h = arg;
    if (large_has_arrived(h->sim)) return;
    if (health_has_reason(health_condition(&h->p->status.health), HEALTH_DISK_SLOW))
        world_fail(&h->sim->world, "condition: a disk counts as slow for the bytes of its syncs");
    (void)overload_put_in_vain(h, STREAM_BYTES);
    world_at(&h->sim->world, STREAM_EVERY_US, (struct world_event){.fn = stream_puts, .arg = h});
}

static uint32_t write_much(struct sim *s, struct host *victim)
{
    struct host *leader = aim_at_leader(s, victim);
    leader->wal_sync_us = SYNC_US;
    leader->wal_byte_ns = SYNC_BYTE_NS;
    (void)overload_put_in_vain(leader, LARGE_BYTES);
    stream_puts(leader, 0, NULL);
    return 0;
}

static bool passes_in_time(struct sim *s, struct raft_message *m)
{
    return large_has_arrived(s) || passes_no_entries(s, m);
}

const struct lasting_kind lasting_large_writes = {.name = "TAKING LARGE WRITES",
                                                  .plan = plan_plain,
                                                  .begin = write_much,
                                                  .passes = passes_in_time,
                                                  .never_yields = true};

/* --- the rule, for every lasting fault -------------------------------------------------------- */

/* The first to report a yield is that leader. */
void lasting_saw_yield(const struct host *h, raft_term term)
{
    struct sim *s = h->sim;
    struct lasting *l = &s->lasting;
    if (term <= l->yield_term) return;
    s->counts[COUNT_YIELDS]++;
    l->yield_term = term;
    if (l->phase != LASTING_STRUCK) return;
    const int64_t pause_us = l->yields == 0 ? 0 : (int64_t)YIELD_PAUSE_US << (l->yields - 1);
    const bool early = s->world.now_us - l->yield_us < pause_us - lasting_timeout_us(s);
    if (early || s->plan.lasting->never_yields) {
        world_fail(&s->world, "yield: while a member is %s, a leader yields %s",
                   s->plan.lasting->name, early ? "again too soon" : "without need");
    }
    l->yielder = h->id;
    l->yield_us = s->world.now_us;
    l->yields++;
}
