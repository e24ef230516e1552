/* The losses of a run with --auto-rejoin, and the rule `rejoin` (rejoin.h). */
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "sim.h"
#include "wal/wal_fs.h"

enum { METADATA_CRC_OFFSET = 28 }; /* in a segment */

void rejoin_plan(struct plan *p, struct world *w)
{
    p->rejoins = true;
    p->founders = world_chance(w, 75) ? 3 : REJOIN_MACHINES_MAX;
    p->reconfigures = false;
    p->snapshot_count += p->founders; /* one of the first entries alone looks like a restore */
    p->tick_us = 100 * WORLD_MS;
    p->election_ticks = 5;
    p->duration_us = world_between(w, 14 * WORLD_S, 22 * WORLD_S);
    p->writers = 1;
    p->think_us = 200 * WORLD_MS;
    p->watchers = p->lessees = 0;
    p->fault_every_us = world_scale(w, WORLD_S, 6 * WORLD_S);
    p->fault_lasts_us = 2 * WORLD_S;
    if (world_chance(w, 70)) p->faults |= 1U << FAULT_CRASH_IN_IO;
    if (world_chance(w, 70)) p->faults |= 1U << FAULT_PARTITION;
}

struct machine *rejoin_machine(const struct host *h)
{
    return &h->sim->rejoins.machines[(h->id - 1) % h->sim->plan.founders];
}

static bool is_voter(const struct machine *m)
{
    return (m->sim->ref.now.conf.voters & model_bit(m->host->id)) != 0;
}

/* --- losses ----------------------------------------------------------------------------------- */

static bool damage_wal(struct host *h)
{
    const struct disk *d = simdisk_face(h->disk);
    struct wal_fs_names names = {0};
    struct wal_path path = {""};
    size_t len = 0;
    (void)wal_fs_list(d, &h->sim->region.alloc, h->dir.wal, &names, NULL);
    for (size_t i = 0; i < names.count; i++) {
        if (wal_fs_has_suffix(names.v[i], ".wal"))
            (void)wal_fs_join(h->dir.wal, names.v[i], &path, NULL);
    }
    wal_fs_names_deinit(&names);
    if (path.text[0] == '\0') return false;
    uint8_t *content = simdisk_get_file(h->disk, path.text, &len);
    content[METADATA_CRC_OFFSET] ^= 1;
    simdisk_settle(h->disk);
    simdisk_put_file(h->disk, path.text, bytes_of(content, len));
    free(content);
    return true;
}

static void lose_data(struct machine *m)
{
    struct sim *s = m->sim;
    struct host *h = m->host;
    rejoin_crash(m, world_chance(&s->world, 50));
    if (h->synced > s->plan.founders) s->rejoins.forgetful |= model_bit(h->id);
    s->counts[COUNT_WIPED_LEARNERS] += h->id > s->plan.founders && !is_voter(m);
    m->stranded |= (s->rejoins.ticketed & model_bit(h->id)) != 0;
    m->damaged = !m->lost && world_chance(&s->world, 30) && damage_wal(h);
    faults_aim(h, FAULT_PARTITION, 40); /* nobody can tell it that it has run */
    m->lost = true;
    m->losses++;
    m->damages = m->damaged ? m->damages + 1 : 0;
    world_note(&s->world, m->damaged ? "DAMAGED WAL" : "WIPE", h->id, 0, 0);
    if (m->damaged) return;
    s->counts[COUNT_WIPES]++;
    simdisk_free(h->disk);
    h->disk = simdisk_new();
}

/* Returns how many machines other than `victim` keep their data, and know the present members. */
static uint32_t intact_without(const struct sim *s, const struct machine *victim)
{
    uint32_t count = 0;
    for (const struct machine *m = s->rejoins.machines; m < s->rejoins.machines + s->plan.founders;
         m++) {
        bool current = m->host->applied >= s->changed_at && m->host->applied > s->plan.founders;
        count += m != victim && !m->lost && !m->doomed && is_voter(m) && current;
    }
    return count;
}

static void remove_by_operator(struct machine *m)
{
    struct sim *s = m->sim;
    struct client *c = &s->clients[s->client_count - 1];
    if (c->request_id != 0 || !client_connect(c)) return;
    m->doomed = true;
    call_change_members(c, PB_REMOVE_NODE, m->host->id, false);
}

/* A machine that has just lost its data is the likeliest victim. */
static struct machine *pick_victim(struct sim *s)
{
    struct world *w = &s->world;
    for (uint32_t i = 0; i < s->plan.founders; i++) {
        struct machine *m = &s->rejoins.machines[i];
        if (m->losses > 0 && world_chance(w, 40)) return m;
    }
    if (sim_leader(s) != NULL && world_chance(w, 30)) return rejoin_machine(sim_leader(s));
    return &s->rejoins.machines[world_below(w, s->plan.founders)];
}

static void hit(void *arg, uint64_t life, void *payload)
{
    struct machine *m = arg;
    struct sim *s = m->sim;
    struct world *w = &s->world;
    if (s->healing) return;
    uint32_t intact = intact_without(s, m);
    bool majority = intact > s->plan.founders / 2;
    /* One ID is left for a founder that crashes before it has written anything. */
    bool has_id = (m->losses + 3) * s->plan.founders < NET_HOSTS;
    if (!m->host->used || !has_id || (!majority && !(s->rejoins.reckless && intact > 0))) return;
    if (majority && !m->doomed && world_chance(w, 22)) {
        remove_by_operator(m);
        return;
    }
    s->counts[COUNT_WIPED_MAJORITIES] += !majority && !m->lost;
    s->rejoins.wrecked |= !majority;
    lose_data(m);
}

static void strike(void *arg, uint64_t life, void *payload)
{
    struct sim *s = arg;
    struct world *w = &s->world;
    if (s->healing) return;
    world_at(w, world_scale(w, 200 * WORLD_MS, 6 * WORLD_S),
             (struct world_event){.fn = strike, .arg = s});
    hit(pick_victim(s), 0, NULL);
}

/* A hit has no effect until the others have applied the addition, so it is repeated. */
static void hit_learner(void *arg, uint64_t life, void *payload)
{
    struct machine *m = arg;
    hit(m, 0, NULL);
    if (m->sim->healing || m->lost || m->doomed || is_voter(m)) return;
    world_at(&m->sim->world, 10 * WORLD_MS, (struct world_event){.fn = hit_learner, .arg = m});
}

void rejoin_aim(struct machine *m)
{
    struct world *w = &m->sim->world;
    if (!world_chance(w, 80)) return;
    world_at(w, world_scale(w, WORLD_MS, 100 * WORLD_MS),
             (struct world_event){.fn = hit_learner, .arg = m});
}

void rejoin_begin(struct sim *s)
{
    struct world *w = &s->world;
    for (raft_id id = 1; id <= s->plan.founders; id++) {
        *rejoin_machine(&s->hosts[id]) =
            (struct machine){.sim = s, .host = &s->hosts[id], .url = sim_peer_url(id)};
    }
    s->rejoins.reckless = world_chance(w, 35);
    world_at(w, world_between(w, 0, 2 * WORLD_S), (struct world_event){.fn = strike, .arg = s});
}

/* The operator empties the directory, as the removed member's last message advises. */
void rejoin_removed(struct host *h)
{
    struct machine *m = rejoin_machine(h);
    if (m->host != h || h->p == NULL) return;
    h->sim->rejoins.banned |= model_bit(h->id);
    lose_data(m);
}

/* --- the rule --------------------------------------------------------------------------------- */

void rejoin_check(struct sim *s)
{
    const struct model_conf conf = s->ref.now.conf;
    uint32_t replaced = (model_members(conf) | conf.removed) >> s->plan.founders & ~1U;
    if ((replaced & ~s->rejoins.ticketed) != 0)
        world_fail(&s->world, "rejoin: a member was replaced without a ticket");
    if ((replaced & s->rejoins.banned) != 0)
        world_fail(&s->world, "rejoin: a member that the operator has removed is back");
    if (__builtin_popcount(conf.learners) > 1)
        world_fail(&s->world, "rejoin: two members are being replaced at once");
}

static uint32_t kept_wals(const struct machine *m)
{
    uint32_t count = 0;
    for (int generation = 1; generation < NET_HOSTS; generation++) {
        char path[64];
        (void)snprintf(path, sizeof path, "d/member.replaced.%d/wal", generation);
        count += simdisk_exists(m->host->disk, path);
    }
    return count;
}

/* A learner may start again under its ID if nobody has heard from it. Without pre-vote, so may a
 * founder whose only entries no other member has kept. */
void rejoin_check_start(struct machine *m, raft_id id)
{
    struct sim *s = m->sim;
    bool learner = id > s->plan.founders && (s->ref.now.conf.voters & model_bit(id)) == 0;
    bool counts = s->plan.pre_vote || s->ref.index > s->plan.founders;
    if ((s->rejoins.forgetful & model_bit(id)) != 0 && !learner && counts)
        world_fail(&s->world, "rejoin: member %" PRIu64 " starts empty under its old ID", id);
    if (m->damaged && kept_wals(m) < m->damages)
        world_fail(&s->world, "rejoin: the old data of member %" PRIu64 " is gone", m->host->id);
}

bool rejoin_is_due(const struct sim *s)
{
    for (uint32_t i = 0; i < s->plan.founders; i++) {
        const struct machine *m = &s->rejoins.machines[i];
        if (!m->doomed && !m->stranded && (m->lost || !is_voter(m))) return true;
    }
    return s->ref.now.conf.learners != 0;
}
