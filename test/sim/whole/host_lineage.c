/* A host's marks on disk, and the rule that no member is taken for different without cause. */
#include <inttypes.h>

#include "health/verdict.h"
#include "node/node_health.h"
#include "sim.h"
#include "storage/marks.h"

/* A member that runs other software writes no marks. It may be upgraded once it has run. */
int host_open_marks(struct host *h, struct errmsg *em)
{
    struct sim *s = h->sim;
    const struct tables *t = h->p->tables;
    const struct storage_loaded store = {.state = &t->state,
                                         .mvcc = t->mvcc,
                                         .backend = &t->backend,
                                         .listens = true,
                                         .wall_ms = host_now_ns(h) / 1000000};
    bool ran = node_raft_past(h->p->raft) == HEALTH_PAST_RAN;
    if (h->lacks_reports && s->plan.upgrades && ran && world_chance(&s->world, 60)) {
        h->lacks_reports = false;
        s->counts[COUNT_UPGRADES]++;
    }
    return h->lacks_reports ? 0 : storage_open_marks(&h->p->storage, &store, h->p->raft, em);
}

static void step_saved(struct host *h, struct job *job)
{
    node_raft_marks_saved(h->p->raft, job->ok);
}

static void step_save(struct host *h, struct job *job)
{
    struct errmsg em = {""};
    bool saved = storage_save_marks(&h->p->storage, job->u.marks, &em) == 0;
    host_post(h, LANE_RAFT, step_saved)->ok = saved;
}

void host_save_marks(struct host *h)
{
    struct health_marks marks;
    if (!h->lacks_reports && node_raft_next_marks(h->p->raft, &marks))
        host_post(h, LANE_WORKER, step_save)->u.marks = marks;
}

static void step_answer(struct host *h, struct job *job)
{
    const struct host *peer = &h->sim->hosts[job->u.number];
    enum health_answer answer = HEALTH_NO_ANSWER;
    if (sim_connected(h->sim, h->id, peer->id) && !peer->paused) {
        const struct member *listed =
            membership_find(apply_members(node_apply_core(peer->p->apply)), h->id);
        answer = health_id_has_run(listed, listed != NULL, h->id) ? HEALTH_HAS_RUN
                                                                  : HEALTH_HAS_NOT_RUN;
        h->sim->counts[COUNT_BLANK_QUERIES]++;
    }
    node_raft_answer(h->p->raft, peer->id, answer);
}

void host_ask_peers(struct host *h)
{
    for (raft_id id; (id = node_raft_next_question(h->p->raft)) != 0;)
        host_post(h, LANE_RAFT, step_answer)->u.number = id;
}

static bool is_removed(const struct host *h)
{
    return (h->sim->ref.now.conf.removed & model_bit(h->id)) != 0;
}

/* A lineage may be lost with the last member that had it. */
static void check_id(struct host *h)
{
    struct sim *s = h->sim;
    const uint64_t id = health_lineage_id(health_lineage(&h->p->status.health));
    if (id == 0 || id == h->lineage_id) return;
    for (const struct host *other = s->hosts + 1; other < s->hosts + NET_HOSTS; other++) {
        if (other->lineage_id == 0 || other->lineage_id == id || is_removed(other)) continue;
        world_fail(&s->world, "divergence: member %" PRIu64 " begins a second lineage", h->id);
    }
    h->lineage_id = id;
}

/* Beside other software it can only take one that a member has. */
bool host_lacks_lineage(const struct host *h)
{
    const struct sim *s = h->sim;
    bool mixed = false;
    bool known = false;
    if (h->lacks_reports || health_lineage_id(health_lineage(&h->p->status.health)) != 0)
        return false;
    for (const struct host *other = s->hosts + 1; other < s->hosts + NET_HOSTS; other++) {
        if (other->p == NULL || is_removed(other)) continue;
        mixed |= other->lacks_reports;
        known |= health_lineage_id(health_lineage(&other->p->status.health)) != 0;
    }
    return known || !mixed;
}

void host_check_lineage(struct host *h)
{
    struct sim *s = h->sim;
    const struct health_lineage_status *status = &h->p->status.health.lineage;
    const uint64_t comparisons = atomic_load(&status->comparisons);
    s->counts[COUNT_COMPARISONS] += comparisons - h->p->comparisons;
    h->p->comparisons = comparisons;
    if (h->id == s->odd_one || is_removed(h)) return;
    check_id(h);
    if (health_divergence(&h->p->status.health) != HEALTH_NOT_DIVERGED)
        world_fail(&s->world, "divergence: a false verdict on member %" PRIu64, h->id);
    bool suspects = atomic_load(&status->differs) || atomic_load(&status->foreign_peers) > 0;
    if (suspects && s->odd_one == 0)
        world_fail(&s->world, "divergence: member %" PRIu64 " finds a false difference", h->id);
}
