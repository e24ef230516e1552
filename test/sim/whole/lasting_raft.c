/* Lasting faults that bear on elections, and on what a write waits for. */
#include "sim.h"

enum { FLAP_EVERY_US = 2 * WORLD_S, FLAP_US = 30 * WORLD_MS };

static void at_rest(struct plan *p, struct world *w)
{
    p->occasion = LASTING_AT_REST;
}

/* Returns a client that is connected to `h`, or NULL. */
static struct client *writer_at(struct sim *s, struct host *h)
{
    struct client *c = s->clients;
    while (c->step != writer_step)
        c++;
    return h != NULL && client_connect_to(c, h) ? c : NULL;
}

/* --- slow syncs ------------------------------------------------------------------------------- */

/* A tiny run would be full, and wait for its commit, during each sync. */
static void plan_one_slow(struct plan *p, struct world *w)
{
    at_rest(p, w);
    p->run_bytes_max = 0;
}

static uint32_t slow_one_disk(struct sim *s, struct host *victim)
{
    victim->wal_sync_us = 400 * WORLD_MS;
    return 0;
}

const struct lasting_kind lasting_one_slow_sync = {.name = "SYNCING SLOWLY",
                                                   .plan = plan_one_slow,
                                                   .begin = slow_one_disk,
                                                   .write_us_max = 300 * WORLD_MS};

static void plan_all_slow(struct plan *p, struct world *w)
{
    plan_one_slow(p, w);
    p->founders = 3;
    p->watchers = p->lessees = 0;
    p->think_us = 4 * WORLD_S;
}

static uint32_t slow_all_disks(struct sim *s, struct host *victim)
{
    int64_t sync_us = world_between(&s->world, 1200 * WORLD_MS, 1500 * WORLD_MS);
    for (raft_id id = 1; id < NET_HOSTS; id++)
        s->hosts[id].wal_sync_us = sync_us;
    return lasting_dead.begin(s, sim_leader(s) != NULL ? sim_leader(s) : victim);
}

/* A ballot takes two syncs and may be split several times; a write may wait for two syncs too. */
const struct lasting_kind lasting_all_slow_syncs = {.name = "AS SLOW AS ALL",
                                                    .plan = plan_all_slow,
                                                    .begin = slow_all_disks,
                                                    .bound_timeouts = 48,
                                                    .keeps_leader = true};

/* --- a flapping port -------------------------------------------------------------------------- */

static void end_flap(void *arg, uint64_t life, void *payload)
{
    net_heal(&((struct sim *)arg)->net);
}

/* The worst case: it follows the leader, and resets the connections that the leader dialled too. */
static void flap(void *arg, uint64_t life, void *payload)
{
    struct sim *s = arg;
    const struct host *leader = sim_leader(s);
    if (s->healing) return;
    world_at(&s->world, FLAP_EVERY_US, (struct world_event){.fn = flap, .arg = s});
    if (leader == NULL) return;
    net_partition(&s->net, model_bit(leader->id));
    for (raft_id id = 1; id < NET_HOSTS; id++) {
        if (id != leader->id) host_lose_peer(&s->hosts[id], leader->id, true);
    }
    world_at(&s->world, FLAP_US, (struct world_event){.fn = end_flap, .arg = s});
}

static uint32_t begin_flapping(struct sim *s, struct host *victim)
{
    flap(s, 0, NULL);
    return 0;
}

const struct lasting_kind lasting_flapping_port = {
    .name = "FLAPPING", .plan = at_rest, .begin = begin_flapping, .keeps_leader = true};

/* --- a removal whose commit is missed --------------------------------------------------------- */

static void plan_four_voters(struct plan *p, struct world *w)
{
    at_rest(p, w);
    p->founders = 4;
    p->snapshot_count = 1000;
}

static uint32_t remove_leader(struct sim *s, struct host *victim)
{
    struct host *leader = sim_leader(s);
    struct client *c = writer_at(s, leader);
    if (c == NULL) return 0;
    struct host *down = &s->hosts[leader->id % 4 + 1];
    s->lasting.subject = leader->id;
    s->lasting.aimed_at = down->id % 4 + 1;
    call_change_members(c, PB_REMOVE_NODE, leader->id, false);
    Etcdserverpb__PutRequest put = ETCDSERVERPB__PUT_REQUEST__INIT;
    put.key = put.value = client_binary(client_key(s, 0));
    call_propose(c, FIELD_PUT, client_encode(c, &put.base), NULL);
    return lasting_dead.begin(s, down) | model_bit(leader->id);
}

/* One follower gets the entries after the removal but not its commit, and the other the reverse. */
static bool hide_commit(struct sim *s, struct raft_message *m)
{
    struct lasting *l = &s->lasting;
    if (m->from != l->subject || (m->type != RAFT_MSG_APP && m->type != RAFT_MSG_HEARTBEAT))
        return true;
    for (size_t i = 0; i < m->entry_count; i++) {
        if (m->entries[i].type != RAFT_ENTRY_NORMAL) l->aimed_index = m->entries[i].index;
    }
    if (l->aimed_index == 0) return true;
    if (m->to == l->aimed_at) {
        if (m->commit >= l->aimed_index) m->commit = l->aimed_index - 1;
        return true;
    }
    while (m->entry_count > 0 && m->index + m->entry_count > l->aimed_index)
        m->entry_count--;
    return m->index <= l->aimed_index;
}

const struct lasting_kind lasting_missed_removal = {.name = "REMOVED UNNOTICED",
                                                    .plan = plan_four_voters,
                                                    .begin = remove_leader,
                                                    .passes = hide_commit,
                                                    .keeps_leader = true};

/* --- a learner that is ahead of the only voter ------------------------------------------------ */

static void plan_sole_voter(struct plan *p, struct world *w)
{
    at_rest(p, w);
    p->founders = 1;
    p->writers = 3;
    p->think_us = 200 * WORLD_MS;
    p->budget = 256;
}

static void read_at_learner(void *arg, uint64_t life, void *payload)
{
    struct host *learner = arg;
    if (learner->sim->healing) return;
    if (learner->p != NULL && learner->p->ready) writer_read_at(learner);
    world_at(&learner->sim->world, 100 * WORLD_MS,
             (struct world_event){.fn = read_at_learner, .arg = learner});
}

static uint32_t outrun_voter(struct sim *s, struct host *victim)
{
    struct client *c = writer_at(s, victim);
    if (c != NULL) call_change_members(c, PB_ADD_LEARNER_NODE, 2, false);
    victim->delay_us[LANE_APPLY] = 150 * WORLD_MS;
    read_at_learner(&s->hosts[2], 0, NULL);
    return 0;
}

const struct lasting_kind lasting_learner_ahead = {
    .name = "APPLYING SLOWLY", .plan = plan_sole_voter, .begin = outrun_voter};
