/* Lasting faults of the link between the leader and one follower, and the rule `isolation`. */
#include <inttypes.h>

#include "health/isolation.h"
#include "sim.h"

static void violate(const struct host *h, const char *what)
{
    world_fail(&h->sim->world, "isolation: member %" PRIu64 " %s", h->id, what);
}

/* --- in every run ----------------------------------------------------------------------------- */

void isolation_refused(struct host *h, const struct node_waiter *w)
{
    struct ref *ref = &h->sim->ref;
    h->sim->counts[COUNT_SENT_AWAY] += health_isolation(&h->p->status.health).isolated;
    if (map_u64_get(&ref->answers, w->request_id) != NULL)
        violate(h, "refuses a request that is committed");
    (void)map_u64_put(&ref->refused, w->request_id, h);
    if (!w->moves && h->sim->lasting.bad_link_to == h->id &&
        !health_condition(&h->p->status.health).refuses)
        violate(h, "refuses a client that does not move");
}

/* --- one link --------------------------------------------------------------------------------- */

static void plan_link(struct plan *p, struct world *w)
{
    p->occasion = LASTING_AT_REST;
    p->strangers = 0;
    p->snapshot_count = 1000;
    p->writers = 4;
    p->compacts = true;
}

static uint32_t choose_link(struct sim *s, struct host *victim)
{
    s->lasting.subject = (sim_leader(s) != NULL ? sim_leader(s) : victim)->id;
    s->lasting.bad_link_to = s->lasting.subject % s->plan.founders + 1;
    return model_bit(s->lasting.bad_link_to);
}

/* In one direction, in both, or with all other links of the follower. */
static uint32_t cut_link(struct sim *s, struct host *victim)
{
    const uint32_t unhealthy = choose_link(s, victim);
    const struct lasting *l = &s->lasting;
    static const int ways[] = {0, 0, 0, 1, 2, 3, 3, 3};
    const int way = ways[world_below(&s->world, sizeof ways / sizeof *ways)];
    s->net.cut[l->subject][l->bad_link_to] = way != 0;
    s->net.cut[l->bad_link_to][l->subject] = way != 1;
    if (way == 3) net_partition(&s->net, unhealthy);
    return unhealthy;
}

static bool is_small(struct sim *s, struct raft_message *m)
{
    return m->to != s->lasting.bad_link_to || m->type != RAFT_MSG_APP || m->entry_count == 0;
}

/* A proposal that raft has taken must wait: its outcome is open. */
static void check_clients(struct sim *s, const struct host *h)
{
    for (const struct client *c = s->clients; c < s->clients + s->client_count; c++) {
        if (c->host != h || c->request_id == 0 || !c->moves) continue;
        const bool unsent = c->reads || c->sent_us > s->lasting.isolated_us;
        const int64_t since_us = c->sent_us > s->lasting.isolated_us ? c->sent_us
                                                                     : s->lasting.isolated_us;
        if (unsent && s->world.now_us - since_us > lasting_timeout_us(s) / 2)
            violate(h, "keeps a client that could move");
    }
}

static void check_streams(struct sim *s, const struct host *h, bool settled)
{
    const struct node_status *status = &h->p->status;
    const bool hears_peer = !s->net.cut[h->id % s->plan.founders + 1][h->id];
    if (!hears_peer && health_isolation(&status->health).others_led)
        violate(h, "trusts an old report");
    if (!settled) return;
    if (atomic_load(&status->commit) >= s->lasting.due_index) return;
    if (!health_isolation(&status->health).starved)
        violate(h, "keeps the streams that require a leader");
    if (health_watcher_may_move(&status->health, s->ref.now.revision + 1) != hears_peer)
        violate(h, "misjudges whether its watchers have a better member");
    if (health_watcher_may_move(&status->health, s->ref.states[s->lasting.due_index].compacted))
        violate(h, "sends a watcher to a compacted revision");
}

static void check_link(struct sim *s, bool settled)
{
    struct lasting *l = &s->lasting;
    const struct host *h = &s->hosts[l->bad_link_to];
    if (h->p == NULL || sim_leader(s) != &s->hosts[l->subject]) return;
    for (const struct host *o = s->hosts + 1; o <= s->hosts + s->plan.founders; o++) {
        if (o != h && o->p != NULL && health_isolation(&o->p->status.health).isolated)
            violate(o, "is isolated with a good link");
    }
    if (!health_isolation(&h->p->status.health).isolated) {
        if (s->world.now_us - l->phase_us > 4 * lasting_timeout_us(s))
            violate(h, "does not notice its bad link");
        return;
    }
    if (l->isolated_us == 0) {
        l->isolated_us = s->world.now_us;
        isolation_begin_retries(&s->hosts[h->id]);
    }
    check_clients(s, h);
    check_streams(s, h, settled);
}

const struct lasting_kind lasting_cut_link = {.name = "BEHIND A CUT LINK",
                                              .plan = plan_link,
                                              .begin = cut_link,
                                              .check = check_link,
                                              .keeps_leader = true};
const struct lasting_kind lasting_narrow_link = {.name = "LOSING LARGE PACKETS",
                                                 .plan = plan_link,
                                                 .begin = choose_link,
                                                 .passes = is_small,
                                                 .check = check_link,
                                                 .keeps_leader = true};
