/* The course of a run with a lasting fault: calm, a prelude that brings the occasion about, the
 * fault, and the probe that checks progress meanwhile. */
#include <inttypes.h>

#include "sim.h"

enum {
    CALM_US_MAX = 60 * WORLD_S,
    LAG_US_MAX = 5 * WORLD_S,   /* of a follower that is to need a snapshot */
    ARMED_US_MAX = 3 * WORLD_S, /* an occasion with fewer steps than were drawn ends the wait */
    TRANSFER_STEPS_MAX = 16,
    CHANGE_STEPS_MAX = 48,
    LEASE_TTL_S = 2
};

int64_t lasting_timeout_us(const struct sim *s)
{
    return s->plan.tick_us * s->plan.election_ticks;
}

static int64_t bound_us(const struct sim *s)
{
    uint32_t timeouts = s->plan.lasting->bound_timeouts;
    return lasting_timeout_us(s) * (timeouts != 0 ? timeouts : LASTING_TIMEOUTS);
}

static void enter(struct sim *s, unsigned phase)
{
    s->lasting.phase = phase;
    s->lasting.phase_us = s->world.now_us;
}

static int64_t in_phase_us(const struct sim *s)
{
    return s->world.now_us - s->lasting.phase_us;
}

bool lasting_is_running(const struct sim *s)
{
    return s->plan.lasting != NULL && s->lasting.phase != LASTING_OVER;
}

/* --- the plan --------------------------------------------------------------------------------- */

static const struct lasting_kind *kind_in_turn(uint64_t turn)
{
    static const struct {
        const struct lasting_kind *kind;
        uint64_t weight;
    } rows[] = {
#define LASTING(kind, weight) {&lasting_##kind, weight},
#include "lasting.def"
#undef LASTING
    };
    uint64_t total = 0;
    for (size_t i = 0; i < sizeof rows / sizeof *rows; i++)
        total += rows[i].weight;
    size_t pick = 0;
    for (uint64_t left = turn % total; left >= rows[pick].weight; pick++)
        left -= rows[pick].weight;
    return rows[pick].kind;
}

/* But for the fault, the members are quick and have the server's default timing. */
void lasting_plan(struct plan *p, struct world *w, uint64_t turn)
{
    p->lasting = kind_in_turn(turn);
    p->occasion = (enum lasting_occasion)world_below(w, LASTING_OCCASIONS);
    p->founders = world_chance(w, 80) ? 3 : 5;
    p->duration_us = 0;
    p->faults = 0;
    p->tick_us = 100 * WORLD_MS;
    p->election_ticks = 10;
    p->pre_vote = true;
    p->checkpoint_us = 0;
    p->delay_us[LANE_STORE] = world_scale(w, WORLD_MS, 20 * WORLD_MS);
    p->delay_us[LANE_WORKER] = world_scale(w, WORLD_MS, 20 * WORLD_MS);
    p->keys_per_area = CLIENT_KEYS_FEW;
    p->writers = 1;
    p->think_us = 400 * WORLD_MS;
    p->watchers = (uint32_t)world_below(w, 2);
    p->lessees = (uint32_t)world_below(w, 2);
    p->auth = p->reconfigures = false;
    if (p->lasting->plan != NULL) p->lasting->plan(p, w);
    if (p->occasion != LASTING_IN_TRANSFER) return;
    p->snapshot_count = 4;
    p->catchup_entries = p->transfer_bytes = 0;
}

/* --- before the fault ------------------------------------------------------------------------- */

static struct host *pick_victim(struct sim *s)
{
    struct host *subject = &s->hosts[s->lasting.subject];
    uint64_t pick = world_below(&s->world, 100);
    if (pick < 55 && sim_leader(s) != NULL) return sim_leader(s);
    return pick < 75 && subject->p != NULL ? subject : sim_any_host(s);
}

static void strike(void *arg, uint64_t life, void *payload)
{
    static const enum counter_id counters[] = {[LASTING_AT_REST] = COUNT_LASTING_AT_REST,
                                               [LASTING_IN_TRANSFER] = COUNT_LASTING_IN_TRANSFER,
                                               [LASTING_IN_CHANGE] = COUNT_LASTING_IN_CHANGE};
    struct sim *s = arg;
    struct lasting *l = &s->lasting;
    if (l->phase != LASTING_ARMED) return;
    struct host *victim = pick_victim(s);
    s->counts[counters[l->steps_left <= 0 ? s->plan.occasion : LASTING_AT_REST]]++;
    world_note(&s->world, s->plan.lasting->name, victim->id, s->plan.occasion, l->subject);
    enter(s, LASTING_STRUCK);
    l->majority_us = s->world.now_us;
    l->through = 0;
    l->victim = victim->id;
    l->unhealthy = s->plan.lasting->begin(s, victim);
}

void lasting_step(struct sim *s, enum lasting_occasion occasion)
{
    struct lasting *l = &s->lasting;
    if (l->phase != LASTING_ARMED || occasion != s->plan.occasion || --l->steps_left != 0) return;
    world_at(&s->world, 0, (struct world_event){.fn = strike, .arg = s});
}

static void arm(struct sim *s, int64_t steps_max)
{
    enter(s, LASTING_ARMED);
    s->lasting.steps_left = world_scale(&s->world, 1, steps_max);
}

/* Only a write that leaves on a stream is repeated, and streams open at a member's next tick. */
static bool all_are_ready(struct sim *s)
{
    const struct host *leader = sim_leader(s);
    if (leader == NULL) return false;
    for (raft_id id = 1; id <= s->plan.founders; id++) {
        const struct process *p = s->hosts[id].p;
        if (p == NULL || !p->ready) return false;
        if (s->plan.lasting->loses_no_write && id != leader->id && !p->streams[leader->id].open)
            return false;
    }
    return true;
}

static void change_members(struct client *c)
{
    struct sim *s = c->sim;
    uint64_t pick = world_below(&s->world, 3);
    static const enum pb_conf_change_type types[] = {PB_ADD_NODE, PB_ADD_LEARNER_NODE,
                                                     PB_REMOVE_NODE};
    s->lasting.subject = types[pick] == PB_REMOVE_NODE ? sim_any_host(s)->id : s->plan.founders + 1;
    (void)client_connect_to(c, sim_leader(s));
    call_change_members(c, types[pick], s->lasting.subject, false);
    arm(s, CHANGE_STEPS_MAX);
}

static void begin_prelude(struct client *c)
{
    struct sim *s = c->sim;
    switch (s->plan.occasion) {
    case LASTING_IN_TRANSFER:
        s->lasting.subject = sim_leader(s)->id % s->plan.founders + 1;
        net_partition(&s->net, model_bit(s->lasting.subject));
        enter(s, LASTING_PRELUDE);
        break;
    case LASTING_IN_CHANGE: change_members(c); break;
    case LASTING_AT_REST:
    case LASTING_OCCASIONS:
        arm(s, 1);
        lasting_step(s, LASTING_AT_REST);
        break;
    }
}

/* --- the probe -------------------------------------------------------------------------------- */

static uint32_t healthy_voters(const struct sim *s)
{
    uint32_t set = 0;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (s->hosts[id].p != NULL) set |= model_bit(id);
    }
    return set & s->ref.now.conf.voters & ~s->lasting.unhealthy;
}

static bool has_settled(const struct sim *s, int64_t at_us)
{
    return s->lasting.phase == LASTING_STRUCK && at_us > s->lasting.majority_us + bound_us(s);
}

static void written(struct client *c, int error, const struct apply_result *result)
{
    struct sim *s = c->sim;
    struct lasting *l = &s->lasting;
    int64_t took_us = s->world.now_us - c->sent_us;
    int64_t limit_us = s->plan.lasting->write_us_max;
    bool early = took_us < 5 * WORLD_S && (healthy_voters(s) & model_bit(l->through)) != 0;
    if (error < 0 && !s->healing && s->plan.lasting->loses_no_write && early)
        world_fail(&s->world, "once: a write is lost with its leader: %s", err_symbol(error));
    if (error < 0 || s->healing) return;
    if (limit_us != 0 && has_settled(s, c->sent_us) && took_us > limit_us) {
        world_fail(&s->world,
                   "progress: while a member is %s, a write through %" PRIu64 " takes %" PRId64
                   " ms",
                   s->plan.lasting->name, c->host->id, took_us / WORLD_MS);
    }
    s->counts[COUNT_LASTING_WRITES] += l->phase == LASTING_STRUCK;
    l->through = 0;
}

static void granted(struct client *c, int error, const struct apply_result *result)
{
    struct lasting *l = &c->sim->lasting;
    if (error < 0) l->lease = 0;
    l->granted_us = c->sim->world.now_us;
    written(c, error, result);
}

static void send_write(struct client *c)
{
    struct sim *s = c->sim;
    if (s->lasting.phase == LASTING_STRUCK && s->lasting.lease == 0 &&
        s->last_lease + 1 < REF_LEASES_MAX) {
        Etcdserverpb__LeaseGrantRequest grant = ETCDSERVERPB__LEASE_GRANT_REQUEST__INIT;
        grant.id = s->lasting.lease = ++s->last_lease;
        grant.ttl = LEASE_TTL_S;
        call_propose(c, FIELD_LEASE_GRANT, client_encode(c, &grant.base), granted);
        return;
    }
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = put.value = client_binary(client_key(s, 0));
    call_propose(c, FIELD_PUT, client_encode(c, &put.base), written);
}

/* The probe stays with one voter until its write has succeeded. */
static void write_through(struct client *c, uint32_t voters)
{
    struct sim *s = c->sim;
    struct lasting *l = &s->lasting;
    if (c->request_id != 0 || voters == 0) return;
    while (l->through == 0 || (voters & model_bit(l->through)) == 0) {
        l->through = world_below(&s->world, NET_HOSTS);
        l->begun_us = s->world.now_us;
    }
    if (client_connect_to(c, &s->hosts[l->through])) send_write(c);
}

/* --- the rule --------------------------------------------------------------------------------- */

static bool is_overdue(const struct sim *s, int64_t since_us, int64_t allowed_us)
{
    if (since_us < s->lasting.majority_us) since_us = s->lasting.majority_us;
    return s->world.now_us - since_us > allowed_us;
}

static void check_leader_is_kept(struct sim *s)
{
    struct lasting *l = &s->lasting;
    if (!has_settled(s, s->world.now_us)) l->term = 0;
    if (!has_settled(s, s->world.now_us) || sim_leader(s) == NULL) return;
    raft_term term = atomic_load(&sim_leader(s)->p->status.term);
    if (l->term == 0) l->term = term;
    if (term > l->term)
        world_fail(&s->world, "progress: while a member is %s, elections go on",
                   s->plan.lasting->name);
}

static void check_progress(struct client *c, uint32_t voters)
{
    struct sim *s = c->sim;
    struct lasting *l = &s->lasting;
    const char *name = s->plan.lasting->name;
    if (!model_quorum(s->ref.now.conf, voters)) l->majority_us = s->world.now_us;
    if ((voters & model_bit(l->through)) != 0 && is_overdue(s, l->begun_us, bound_us(s))) {
        world_fail(&s->world,
                   "progress: while a member is %s, no write through %" PRIu64 " succeeds", name,
                   l->through);
    }
    bool holds_lease = l->lease != 0 && (c->request_id == 0 || c->done != granted) &&
                       ref_lease_exists(&s->ref, l->lease, s->ref.index);
    if (holds_lease && is_overdue(s, l->granted_us, LEASE_TTL_S * WORLD_S + bound_us(s)))
        world_fail(&s->world, "progress: while a member is %s, a lease does not expire", name);
    if (in_phase_us(s) < bound_us(s) / 2) l->due_index = s->ref.index;
    if (s->plan.lasting->check != NULL) s->plan.lasting->check(s, has_settled(s, s->world.now_us));
    if (s->plan.lasting->keeps_leader) check_leader_is_kept(s);
}

/* --- the course ------------------------------------------------------------------------------- */

static void advance(struct client *c)
{
    struct sim *s = c->sim;
    struct lasting *l = &s->lasting;
    switch (l->phase) {
    case LASTING_CALM:
        if (in_phase_us(s) > CALM_US_MAX) world_fail(&s->world, "progress: no cluster forms");
        if (c->request_id == 0 && all_are_ready(s) && world_chance(&s->world, 30)) begin_prelude(c);
        break;
    case LASTING_PRELUDE:
        if (s->ref.index < s->hosts[l->subject].applied + 4 * s->plan.snapshot_count &&
            in_phase_us(s) < LAG_US_MAX)
            break;
        net_heal(&s->net);
        arm(s, TRANSFER_STEPS_MAX);
        break;
    case LASTING_ARMED:
        if (in_phase_us(s) > ARMED_US_MAX) strike(s, 0, NULL);
        break;
    case LASTING_STRUCK:
        check_progress(c, healthy_voters(s));
        /* The probe may begin its first write only after it has given one up. */
        if (in_phase_us(s) >
            bound_us(s) + 2 * LEASE_TTL_S * WORLD_S + bound_us(s) / LASTING_TIMEOUTS)
            enter(s, LASTING_OVER);
        break;
    case LASTING_OVER: break;
    }
}

void lasting_probe_step(struct client *c)
{
    struct sim *s = c->sim;
    /* A proposal may be lost on its way, or wait at the member that was struck. */
    bool waits = s->plan.lasting->loses_no_write &&
                 (healthy_voters(s) & model_bit(s->lasting.through)) != 0;
    if (c->request_id != 0 && !waits &&
        s->world.now_us - c->sent_us > bound_us(s) / LASTING_TIMEOUTS)
        call_cancel(c);
    advance(c);
    if (s->lasting.phase == LASTING_OVER || s->lasting.phase == LASTING_CALM) return;
    uint32_t voters = healthy_voters(s);
    if (s->lasting.phase == LASTING_PRELUDE) voters &= ~model_bit(s->lasting.subject);
    write_through(c, voters);
}
