/* The course of a run: faults under load, then recovery, which must end with all members equal. */
#include "sim.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "forced.h"

enum { HEAL_US = 90 * WORLD_S, POLL_US = 250 * WORLD_MS, BYTES_MAX = 1 << 20 };

struct bytes sim_peer_url(raft_id id)
{
    static const char urls[NET_HOSTS][12] = {
        "",           "http://a:1", "http://b:1", "http://c:1", "http://d:1", "http://e:1",
        "http://f:1", "http://g:1", "http://h:1", "http://i:1", "http://j:1", "http://k:1",
        "http://l:1", "http://m:1", "http://n:1", "http://o:1"};
    return bytes_str(urls[id]);
}

struct host *sim_any_host(struct sim *s)
{
    struct host *up[NET_HOSTS];
    size_t count = 0;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (s->hosts[id].p != NULL) up[count++] = &s->hosts[id];
    }
    return count == 0 ? NULL : up[world_below(&s->world, count)];
}

struct host *sim_leader(struct sim *s)
{
    struct host *best = NULL;
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        const struct process *p = s->hosts[id].p;
        if (p == NULL || !atomic_load(&p->status.leader)) continue;
        if (best == NULL || atomic_load(&p->status.term) > atomic_load(&best->p->status.term))
            best = &s->hosts[id];
    }
    return best;
}

bool sim_connected(const struct sim *s, raft_id a, raft_id b)
{
    return s->hosts[a].p != NULL && s->hosts[b].p != NULL && !s->net.cut[a][b] && !s->net.cut[b][a];
}

/* --- the network's callbacks ------------------------------------------------------------------ */

static void arrive(void *arg, struct raft_message *m)
{
    struct sim *s = arg;
    host_receive(&s->hosts[m->to], m);
}

/* --- members come and go ---------------------------------------------------------------------- */

/* Returns true once a voter has applied the removal, and so refuses the member. */
static bool removal_is_known(const struct sim *s, raft_id removed)
{
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        bool votes = (s->ref.now.conf.voters & model_bit(id)) != 0;
        if (votes && s->hosts[id].applied >= s->ref.removed_at[removed]) return true;
    }
    return false;
}

static void tend_hosts(struct sim *s)
{
    const struct model_conf conf = s->ref.now.conf;
    if (s->plan.rejoins) rejoin_check(s);
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        struct host *h = &s->hosts[id];
        bool added = ((model_members(conf) | conf.removed) & model_bit(id)) != 0;
        bool removed = (conf.removed & model_bit(id)) != 0;
        if (h->retired || !added || !world_chance(&s->world, 40)) continue;
        if (s->plan.rejoins) {
            if (removed && removal_is_known(s, id)) rejoin_removed(h);
        } else if (removed && removal_is_known(s, id)) {
            h->retired = true;
            host_crash(h, false);
        } else if (!h->used) {
            host_start(h);
        }
    }
}

static bool run_for(struct sim *s, int64_t span_us)
{
    int64_t until_us = s->world.now_us + span_us;
    while (!s->world.failed && world_step(&s->world, until_us)) {}
    if (!s->world.failed) tend_hosts(s);
    return !s->world.failed;
}

/* --- recovery --------------------------------------------------------------------------------- */

static const char *host_lacks(const struct sim *s, const struct host *h)
{
    if (h->p == NULL || h->p->leaving) return "a member does not run";
    if (h->id == s->odd_one) return NULL;
    if (!h->p->ready) return "a member is not ready";
    if (!health_is_ready(health_condition(&h->p->status.health))) return "a member stays aside";
    if (health_isolation(&h->p->status.health).isolated) return "a member stays isolated";
    if (atomic_load(&h->p->status.applied) < s->ref.index) return "a member lags";
    if (host_lacks_lineage(h)) return "a member has no lineage";
    if (history_is_due(h)) return "a store stays above the threshold of its quota";
    if (h->p->open_waits > 0) return "a request gets no response";
    return mvcc_compact_pending(h->p->tables->mvcc) ? "a compaction does not end" : NULL;
}

/* Returns what is still missing for the end of the run, or NULL. */
static const char *missing(struct sim *s)
{
    if (sim_leader(s) == NULL) return "there is no leader";
    if (s->plan.rejoins && rejoin_is_due(s)) return "a member has not rejoined";
    for (size_t i = 0; i < s->client_count; i++) {
        if (s->clients[i].step == writer_step && !s->clients[i].served)
            return s->clients[i].wrote ? "no read succeeds" : "no write succeeds";
    }
    if (s->ref.lease_count > 0) return "a lease does not expire";
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        bool member = (model_members(s->ref.now.conf) & model_bit(id)) != 0;
        if (member && host_lacks(s, &s->hosts[id]) != NULL) return host_lacks(s, &s->hosts[id]);
    }
    for (size_t i = 0; i < s->client_count; i++) {
        if (s->clients[i].step == watcher_step && !watcher_is_current(&s->clients[i]))
            return "a watcher lacks events";
    }
    return NULL;
}

static void heal(struct sim *s)
{
    int64_t limit_us = s->world.now_us + (s->rejoins.wrecked ? HEAL_US / 8 : HEAL_US);
    s->healing = true;
    world_note(&s->world, "HEAL", 0, 0, 0);
    net_heal(&s->net);
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        host_recover(&s->hosts[id]);
        if (s->hosts[id].used) host_start(&s->hosts[id]);
    }
    while (run_for(s, POLL_US) && missing(s) != NULL && s->world.now_us < limit_us) {}
    if (s->world.failed) return;
    if (missing(s) == NULL) {
        for (raft_id id = 1; id < NET_HOSTS; id++) {
            if ((model_members(s->ref.now.conf) & model_bit(id)) != 0) audit_all(&s->hosts[id]);
        }
    } else if (!s->rejoins.wrecked && !damage_is_beyond_repair(s)) {
        world_fail(&s->world, "progress: %d s after the last fault, %s", HEAL_US / WORLD_S,
                   missing(s));
    }
}

/* --- the run ---------------------------------------------------------------------------------- */

static void begin(struct sim *s, const struct runner_seed *seed)
{
    struct world *w = &s->world;
    const struct alloc *alloc = &s->region.alloc;
    world_init(w, seed->seed, seed->trace);
    region_init(&s->region);
    plan_draw(&s->plan, w);
    s->counts[COUNT_SOLE_MEMBERS] += s->plan.founders == 1;
    s->counts[COUNT_LARGEST_CLUSTERS] += s->plan.founders == SIM_MEMBERS_MAX;
    if (seed->time_us != 0) s->plan.duration_us = seed->time_us;
    s->net = (struct net){.w = w,
                          .alloc = alloc,
                          .weather = s->plan.weather,
                          .arrive = arrive,
                          .arg = s,
                          .proposals_once = true};
    check_init(&s->check, w, (struct model_conf){0});
    ref_init(&s->ref, w, alloc, s->counts);
    map_u64_init(&s->hashes, alloc, 0);
    map_u64_init(&s->unwanted, alloc, 0);
    buf_init(&s->totals, alloc, SIZE_MAX / 2);
    buf_init(&s->scratch, alloc, BYTES_MAX);
    arena_init(&s->arena, alloc, BYTES_MAX);
    for (raft_id id = 1; id < NET_HOSTS; id++)
        host_init(&s->hosts[id], s, id);
    for (raft_id id = 1; id <= s->plan.founders; id++)
        host_start_in(&s->hosts[id], world_between(w, WORLD_MS, 200 * WORLD_MS));
    clients_begin(s);
    faults_begin(s);
    missed_begin(s);
    if (s->plan.rejoins) rejoin_begin(s);
}

void sim_run(const struct runner_seed *seed, uint64_t *counts, struct runner_outcome *out)
{
    struct sim *s = calloc(1, sizeof *s);
    if (s == NULL) abort();
    s->counts = counts;
    begin(s, seed);
    while ((s->world.now_us < s->plan.duration_us || lasting_is_running(s)) && run_for(s, POLL_US))
        forced_poll(s);
    if (!s->world.failed) heal(s);
    world_deinit(&s->world);
    check_deinit(&s->check);
    for (raft_id id = 1; id < NET_HOSTS; id++)
        host_deinit(&s->hosts[id]);
    region_reset(&s->region);
    out->world = s->world;
    free(s);
}
