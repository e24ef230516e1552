/* The plan, the run, the rest. */
#include "cluster.h"

#include <inttypes.h>
#include <stdio.h>
#include <string.h>

enum { LEASE_SLACK_US = WORLD_S };

/* --- the plan ------------------------------------------------------------------------------------ */

static size_t one_of(struct world *w, const size_t *v, size_t n)
{
    return v[world_below(w, n)];
}

static struct raft_opts draw_raft(struct world *w)
{
    static const size_t message_bytes[] = {0, 64, 300, 4096, 1 << 20};
    static const size_t inflight_bytes[] = {0, 0, 200, 10000};
    static const size_t uncommitted[] = {0, 0, 500, 1 << 20};
    static const size_t applying[] = {0, 100, 1 << 20};
    struct raft_opts o = {
        .election_tick = 4 + (uint32_t)world_below(w, 12),
        .heartbeat_tick = 1,
        .pre_vote = world_chance(w, 50),
        .check_quorum = world_chance(w, 60),
        .step_down_on_removal = world_chance(w, 50),
        .disable_proposal_forwarding = world_chance(w, 10),
        .message_bytes_max = one_of(w, message_bytes, 5),
        .inflight_count_max = 1 + (uint32_t)world_below(w, world_chance(w, 50) ? 4 : 256),
        .inflight_bytes_max = one_of(w, inflight_bytes, 4),
        .uncommitted_bytes_max = one_of(w, uncommitted, 4),
        .applying_bytes_max = one_of(w, applying, 3),
    };
    if (world_chance(w, 20)) o.heartbeat_tick = 1 + (uint32_t)world_below(w, 3);
    o.lease_based_reads = o.check_quorum && world_chance(w, 35);
    if (o.lease_based_reads) o.election_tick = 4 + (uint32_t)world_below(w, 3);
    if (o.lease_based_reads) o.heartbeat_tick = 1;
    return o;
}

static struct nemesis_plan draw_nemesis(struct world *w, const struct raft_opts *raft)
{
    struct nemesis_plan p = {.pause_us = world_scale(w, 100 * WORLD_MS, 20 * WORLD_S),
                             .while_us = world_scale(w, 200 * WORLD_MS, 30 * WORLD_S)};
    p.kinds = (uint32_t)(prng_next(&w->prng) & ((1U << NEMESIS_KINDS) - 1));
    /* Few kinds at a time go deeper than many. */
    if (world_chance(w, 50)) p.kinds &= (uint32_t)prng_next(&w->prng);
    /* Leases are for clocks that keep step and for networks that deliver soon. */
    if (raft->lease_based_reads)
        p.kinds &= ~(1U << NEMESIS_PAUSE | 1U << NEMESIS_SKEW | 1U << NEMESIS_WEATHER |
                     1U << NEMESIS_SLOW_LINK);
    return p;
}

/* Some runs are about one thing, which chance alone brings about too seldom. */
static void focus_on_leases(struct world *w, struct cluster_plan *p)
{
    p->raft.check_quorum = true;
    p->raft.lease_based_reads = true;
    p->raft.election_tick = 4 + (uint32_t)world_below(w, 3);
    p->raft.heartbeat_tick = 1;
    p->nemesis = (struct nemesis_plan){1U << NEMESIS_PARTITION, 8 * WORLD_S, 15 * WORLD_S};
}

/* Leaders that come back and find themselves with one follower. */
static void focus_on_reads(struct world *w, struct cluster_plan *p)
{
    (void)w;
    p->raft.check_quorum = false;
    p->raft.pre_vote = false;
    p->raft.lease_based_reads = false;
    p->nemesis = (struct nemesis_plan){1U << NEMESIS_PARTITION | 1U << NEMESIS_TRANSFER, WORLD_S,
                                       4 * WORLD_S};
}

/* Tails that are overwritten back and forth: each leader reaches member 1 alone, and is elected by the others. */
static void focus_on_tails(struct world *w, struct cluster_plan *p)
{
    p->raft.check_quorum = false;
    p->raft.pre_vote = false;
    p->raft.lease_based_reads = false;
    p->raft.election_tick = 3 + (uint32_t)world_below(w, 3);
    p->raft.heartbeat_tick = 1;
    p->lonely_leaders = true;
    p->nemesis = (struct nemesis_plan){1U << NEMESIS_CAMPAIGN | 1U << NEMESIS_SLOW_DISK, WORLD_S,
                                       2 * WORLD_S};
}

/* Candidates and leaders that crash before their disks have answered, and are soon back. */
static void focus_on_forgetting(struct world *w, struct cluster_plan *p)
{
    p->raft.check_quorum = false;
    p->raft.pre_vote = false;
    p->raft.lease_based_reads = false;
    p->raft.election_tick = 4 + (uint32_t)world_below(w, 6);
    p->raft.heartbeat_tick = 1;
    p->first_members = 3;
    p->nemesis = (struct nemesis_plan){1U << NEMESIS_CAMPAIGN | 1U << NEMESIS_SLOW_DISK |
                                           1U << NEMESIS_CRASH,
                                       300 * WORLD_MS, 4 * WORLD_S};
}

static void focus(struct world *w, struct cluster_plan *p)
{
    static void (*const themes[])(struct world *, struct cluster_plan *) = {
        focus_on_leases, focus_on_reads, focus_on_tails, focus_on_forgetting};
    p->focused = true;
    p->first_members = 5;
    p->clients = 5;
    p->duration_us = world_between(w, 20 * WORLD_S, 60 * WORLD_S);
    themes[world_below(w, 4)](w, p);
}

static struct cluster_plan draw_plan(struct world *w, int64_t duration_us)
{
    struct cluster_plan p = {
        .first_members = 1 + (uint32_t)world_below(w, CLUSTER_MEMBERS_MAX),
        .clients = 1 + (uint32_t)world_below(w, MACHINE_CLIENTS - 1),
        .duration_us = world_scale(w, 10 * WORLD_S, 600 * WORLD_S),
        .raft = draw_raft(w),
        .times = {.tick_us = 100 * WORLD_MS,
                  .sync_high_us = world_scale(w, 100, 20 * WORLD_MS),
                  .apply_us = world_scale(w, 10, 10 * WORLD_MS)},
        .weather = {.delay_low_us = 100, .delay_high_us = world_scale(w, 200, 40 * WORLD_MS)},
        .snapshot_every = world_chance(w, 60) ? 3 + world_below(w, 200) : 0,
        .snapshot_keep = world_below(w, world_chance(w, 70) ? 50 : 1000),
        .evicts = world_chance(w, 50),
        .evict_keep = world_below(w, 20),
    };
    if (world_chance(w, 30)) p.first_members = 3;
    if (duration_us != 0) p.duration_us = duration_us;
    p.nemesis = draw_nemesis(w, &p.raft);
    if (duration_us == 0 && world_chance(w, 40)) focus(w, &p);
    /* Without either of both, who cannot campaign and is in a later term would never be heard again. */
    if ((p.nemesis.kinds & (1U << NEMESIS_CONF | 1U << NEMESIS_JOINT)) != 0 && !p.raft.pre_vote)
        p.raft.check_quorum = true;
    if (p.raft.lease_based_reads)
        p.lease_us = 2 * p.raft.election_tick * p.times.tick_us + LEASE_SLACK_US;
    return p;
}

/* --- birth and death ----------------------------------------------------------------------------- */

static void arrive(void *arg, struct raft_message *m)
{
    struct cluster *c = arg;
    member_receive(&c->members[m->to], m);
}

static bool snapshot_done(void *arg, raft_id from, raft_id to, bool ok)
{
    struct cluster *c = arg;
    struct member *m = &c->members[from];
    if (m->up && m->paused) return false;
    member_snapshot_done(m, to, ok);
    return true;
}

static void take_id(struct cluster *c, raft_id id, bool joined)
{
    struct member *m = &c->members[id];
    *m = (struct member){.c = c, .w = &c->world, .id = id, .used = true, .joined = joined};
    m->times = c->plan.times;
    m->unsynced_from = UINT64_MAX;
}

void cluster_init(struct cluster *c, uint64_t seed, bool tracing, int64_t duration_us)
{
    memset(c, 0, sizeof *c);
    world_init(&c->world, seed, tracing);
    struct world *w = &c->world;
    c->plan = draw_plan(w, duration_us);
    c->net = (struct net){.w = w,
                          .alloc = &w->alloc,
                          .weather = c->plan.weather,
                          .arrive = arrive,
                          .snapshot_done = snapshot_done,
                          .arg = c};
    struct model_conf first = {0};
    for (raft_id id = 1; id <= c->plan.first_members; id++)
        first.voters |= model_bit(id);
    check_init(&c->check, w, first);
    for (raft_id id = 1; id <= c->plan.first_members; id++)
        take_id(c, id, false);
    for (uint64_t i = 0; i < c->plan.clients; i++) {
        client_init(&c->clients[i], c, i);
        c->clients[i].pause_us =
            world_scale(w, 10 * WORLD_MS, c->plan.focused ? 100 * WORLD_MS : 5 * WORLD_S);
    }
}

void cluster_deinit(struct cluster *c)
{
    for (raft_id id = 1; id < NET_HOSTS; id++)
        if (c->members[id].used) member_free(&c->members[id]);
    check_deinit(&c->check);
    world_deinit(&c->world);
}

/* --- what the parts ask and tell ----------------------------------------------------------------- */

struct member *cluster_any_up(struct cluster *c)
{
    struct member *up[NET_HOSTS];
    uint64_t n = 0;
    for (raft_id id = 1; id < NET_HOSTS; id++)
        if (c->members[id].up && !c->members[id].dying) up[n++] = &c->members[id];
    return n == 0 ? NULL : up[world_below(&c->world, n)];
}

struct member *cluster_leader(struct cluster *c)
{
    struct member *best = NULL;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        struct member *m = &c->members[id];
        if (!m->up || m->dying || m->seen.state != RAFT_LEADER) continue;
        if (best == NULL || m->seen.hard_state.term > best->seen.hard_state.term) best = m;
    }
    return best;
}

size_t cluster_first_entries(struct cluster *c, struct raft_entry **out)
{
    struct raft_entry es[CLUSTER_MEMBERS_MAX] = {0};
    uint32_t n = c->plan.first_members;
    for (uint32_t i = 0; i < n; i++) {
        const uint8_t add[] = {3 << 3, (uint8_t)(i + 1)}; /* ConfChange: add node i + 1 */
        es[i] = (struct raft_entry){.term = 1, .index = i + 1, .type = RAFT_ENTRY_CONF_CHANGE};
        es[i].data = rcbuf_copy(&c->world.alloc, bytes_of(add, sizeof add));
    }
    (void)raft_entries_copy(&c->world.alloc, es, n, out);
    for (uint32_t i = 0; i < n; i++)
        rcbuf_unref(es[i].data);
    return n;
}

struct member *cluster_add(struct cluster *c)
{
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (c->members[id].used) continue;
        take_id(c, id, true);
        return &c->members[id];
    }
    return NULL;
}

void cluster_leads(struct cluster *c, const struct member *m)
{
    if (!c->plan.lonely_leaders || c->healing || m->id == 1) return;
    for (raft_id a = 1; a < NET_HOSTS; a++)
        for (raft_id b = 1; b < NET_HOSTS; b++)
            c->net.cut[a][b] = (a == m->id && b != 1) || (b == m->id && a != 1);
    /* It refuses an append only when its disk has answered, so a term must last longer than a sync. */
    c->members[1].times.sync_low_us = 50 * WORLD_MS;
    c->members[1].times.sync_high_us = 400 * WORLD_MS;
    c->members[1].echoes = true;
}

void cluster_write_done(struct cluster *c, struct machine_write write, const struct member *at,
                        raft_index index)
{
    client_write_done(&c->clients[write.client], write.number, at, index);
}

void cluster_read_done(struct cluster *c, uint64_t id, const struct member *at)
{
    client_read_done(&c->clients[id >> 32], id & UINT32_MAX, at);
}

void cluster_applied(struct cluster *c, struct member *m)
{
    raft_index every = c->plan.snapshot_every;
    if (c->plan.evicts && world_chance(&c->world, 20)) member_evict(m, c->plan.evict_keep);
    if (every != 0 && m->machine.applied >= m->snapshot.applied + every) member_take_snapshot(m);
}

void cluster_snapshot_saved(struct cluster *c, struct member *m, raft_index index)
{
    if (index <= c->plan.snapshot_keep) return;
    raft_compact(m->raft, index - c->plan.snapshot_keep);
    member_purge(m, index);
}

static bool known_for_good(const struct cluster *c, raft_index index)
{
    uint32_t know = 0;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        const struct member_shadow *s = &c->members[id].shadow;
        if (s->commit >= index || s->snapshot >= index) know |= model_bit(id);
    }
    return model_quorum(c->check.confs[c->check.conf_count - 1].conf, know);
}

static void retire(void *arg, uint64_t life, void *payload)
{
    struct cluster *c = arg;
    struct member *m = &c->members[life];
    (void)payload;
    if (!known_for_good(c, m->removed_at)) {
        world_at(&c->world, WORLD_S, (struct world_event){.fn = retire, .arg = c, .life = life});
        return;
    }
    world_note(&c->world, "retires", m->id, 0, 0);
    m->retired = true;
    member_crash(m);
}

void cluster_member_removed(struct cluster *c, struct member *m, raft_index index)
{
    int64_t delay_us = world_scale(&c->world, WORLD_MS, 20 * WORLD_S);
    m->removed_at = index;
    world_at(&c->world, delay_us, (struct world_event){.fn = retire, .arg = c, .life = m->id});
}

static void restart(void *arg, uint64_t life, void *payload)
{
    struct cluster *c = arg;
    (void)payload;
    nemesis_restart(&c->nemesis, life);
}

void cluster_member_down(struct cluster *c, struct member *m)
{
    int64_t delay_us = c->healing ? WORLD_S : world_scale(&c->world, WORLD_MS, 10 * WORLD_S);
    world_at(&c->world, delay_us, (struct world_event){.fn = restart, .arg = c, .life = m->id});
}

/* --- the run ------------------------------------------------------------------------------------- */

static bool run_until(struct cluster *c, int64_t until_us)
{
    while (!c->world.failed && world_step(&c->world, until_us)) {}
    return !c->world.failed;
}

/* Who is no member any more is switched off by whoever runs the cluster. */
static void retire_strangers(struct cluster *c)
{
    const struct check_conf *confs = c->check.confs;
    size_t last = c->check.conf_count - 1;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        struct member *m = &c->members[id];
        if (!m->used || m->retired || (confs[last].conf.removed & model_bit(id)) == 0) continue;
        size_t at = last;
        while ((confs[at - 1].conf.removed & model_bit(id)) != 0)
            at--;
        if (!known_for_good(c, confs[at].index)) continue;
        m->retired = true;
        member_crash(m);
    }
}

/* NULL: every member runs and has applied what was committed at `begin`; else what is missing. */
static const char *not_equal(struct cluster *c, raft_index begin)
{
    struct member *leader = cluster_leader(c);
    if (leader == NULL) return "no leader";
    if (model_joint(leader->machine.conf)) return "a joint configuration";
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        const struct member *m = &c->members[id];
        if ((model_members(leader->machine.conf) & model_bit(id)) == 0) continue;
        if (!m->up) return "a member is down";
        if (m->machine.applied < begin) return "a member lags behind";
    }
    return NULL;
}

/* NULL: also, every client was answered twice since `done`. */
static const char *not_at_rest(struct cluster *c, const uint64_t *done, raft_index begin)
{
    for (uint64_t i = 0; i < c->plan.clients; i++)
        if (c->clients[i].done < done[i] + 2) return "a client is not answered";
    return not_equal(c, begin);
}

static bool more_up_to_date(const struct member *a, const struct member *b)
{
    raft_term at = raft_term_of(a->raft, a->seen.last);
    raft_term bt = raft_term_of(b->raft, b->seen.last);
    return at > bt || (at == bt && a->seen.last > b->seen.last);
}

/* Whether those that run would elect it, going by their logs. */
static bool electable(const struct cluster *c, const struct member *m)
{
    uint32_t votes = 0;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        const struct member *o = &c->members[id];
        if (o->up && !more_up_to_date(o, m)) votes |= model_bit(id);
    }
    return model_quorum(m->machine.conf, votes);
}

/* May campaign by what it has applied. */
static bool stands(const struct member *m)
{
    return m->up && ((m->machine.conf.voters | m->machine.conf.outgoing) & model_bit(m->id)) != 0;
}

/* A member that may not campaign and refuses its vote to `m`, which counts on it; 0: none. */
static raft_id refuser(const struct cluster *c, const struct member *m)
{
    struct model_conf conf = m->machine.conf;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        const struct member *o = &c->members[id];
        bool counted = ((conf.voters | conf.outgoing) & model_bit(id)) != 0;
        if (o->up && counted && !stands(o) && more_up_to_date(o, m)) return id;
    }
    return 0;
}

/* A corner that raft as upstream has it cannot leave, since a change is in force only where it is applied: a member that was demoted
 * or removed may not campaign, has the longest log, and so refuses its vote to those who still count on it. All of this
 * must be so, and nobody else electable either. */
static bool cornered(struct cluster *c)
{
    raft_id by = 0;
    raft_id of = 0;
    if (cluster_leader(c) != NULL) return false;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        const struct member *m = &c->members[id];
        if (!stands(m)) continue;
        if (electable(c, m)) return false;
        raft_id r = refuser(c, m);
        if (r == 0) continue;
        by = r;
        of = id;
    }
    if (by == 0) return false;
    (void)snprintf(c->corner, sizeof c->corner,
                   "member %" PRIu64 " may not campaign, and refuses its vote to member %" PRIu64,
                   by, of);
    return true;
}

static bool heal(struct cluster *c)
{
    uint64_t done[MACHINE_CLIENTS];
    int64_t begin_us = c->world.now_us;
    raft_index begin = c->check.committed;
    const char *missing = NULL;
    c->healing = true;
    world_note(&c->world, "heals", 0, 0, 0);
    nemesis_end(&c->nemesis);
    for (uint64_t i = 0; i < c->plan.clients; i++) {
        c->clients[i].pause_us = 200 * WORLD_MS;
        done[i] = c->clients[i].done;
    }
    int64_t limit_us = CLUSTER_HEAL_US + (int64_t)begin * CLUSTER_ENTRY_US;
    while (c->world.now_us < begin_us + limit_us) {
        if (!run_until(c, c->world.now_us + WORLD_S)) return false;
        retire_strangers(c);
        nemesis_leave_joint(&c->nemesis);
        missing = not_at_rest(c, done, begin);
        if (missing == NULL) return true;
    }
    c->cornered = cornered(c);
    if (c->cornered) return true;
    for (raft_id id = 1; id < NET_HOSTS; id++)
        if (c->members[id].used)
            world_note(&c->world, "ends at", id, c->members[id].machine.applied,
                       c->members[id].seen.hard_state.commit);
    world_fail(&c->world, "progress: %d s after the last fault: %s", (int)(limit_us / WORLD_S),
               missing);
    return false;
}

bool cluster_run(struct cluster *c)
{
    nemesis_begin(&c->nemesis, c);
    for (raft_id id = 1; id <= c->plan.first_members; id++)
        nemesis_restart(&c->nemesis, id);
    for (uint64_t i = 0; i < c->plan.clients; i++)
        client_begin(&c->clients[i]);
    return run_until(c, c->plan.duration_us) && heal(c);
}
