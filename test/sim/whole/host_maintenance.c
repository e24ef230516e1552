/* Runs the policies of the maintenance module on a host, as server/upkeep/maintenance.c does. */
#include "alarm/alarm.h"
#include "node/node_health.h"
#include "node/node_space.h"
#include "overload.h"
#include "sim.h"

struct chore {
    struct host_wait wait; /* first */
    struct node_request request;
    int64_t revision; /* of a compaction */
};

void host_maintenance_start(struct host *h)
{
    const struct plan *plan = &h->sim->plan;
    struct process *p = h->p;
    if (plan->maintenance_us == 0) return;
    const struct maintenance_reclaim_opts o = {.defragments = true,
                                               .disarms = true,
                                               .delay_ns = plan->maintenance_us * 1000,
                                               .seed = prng_next(&h->sim->world.prng)};
    maintenance_reclaim_init(&p->reclaim, &o);
    maintenance_compaction_init(&p->compaction, &h->region.alloc, MAINTENANCE_PERIODIC,
                                plan->tick_us * 1000 * 10, host_now_ns(h));
    history_start(h);
}

static struct chore *chore_new(struct host *h,
                               void (*replied)(struct host *h, const struct node_reply *reply))
{
    struct chore *c = host_wait_new(h, sizeof *c, replied);
    c->wait.waiter.request_id = node_ids_next(&h->p->ids);
    return c;
}

static void chore_free(struct host *h, const struct node_reply *reply)
{
    apply_result_free(reply->result);
    host_wait_free(h, reply->waiter, sizeof(struct chore));
}

static void step_propose(struct host *h, struct job *job)
{
    struct chore *c = job->u.object;
    c->request.waiter = &c->wait.waiter;
    int rc = node_raft_propose(h->p->raft, &c->request);
    rcbuf_unref(c->request.data);
    if (rc < 0) host_replied(h, &(struct node_reply){.waiter = &c->wait.waiter, .error = rc});
}

/* --- compaction: its interval is one tick ----------------------------------------------------- */

static void compact(struct host *h, int64_t revision,
                    void (*replied)(struct host *h, const struct node_reply *reply))
{
    struct chore *c = chore_new(h, replied);
    c->revision = revision;
    c->request.data = node_compaction_entry(&h->region.alloc, revision, c->wait.waiter.request_id);
    host_post(h, LANE_RAFT, step_propose)->u.object = c;
}

static void compacted(struct host *h, const struct node_reply *reply)
{
    const struct chore *c = (const struct chore *)reply->waiter;
    if (reply->error == 0 || reply->error == E_COMPACTED)
        maintenance_compaction_done(&h->p->compaction, c->revision, host_now_ns(h));
    h->sim->counts[COUNT_AUTO_COMPACTIONS] += reply->error == 0;
    h->p->compacting = false;
    chore_free(h, reply);
}

static void check_compaction(struct host *h)
{
    struct process *p = h->p;
    const int64_t revision = mvcc_revision(p->mvcc);
    if (!h->sim->plan.compacts || h->sim->healing || p->compacting) return;
    const int64_t at = atomic_load(&p->status.leader)
                           ? maintenance_compaction_check(&p->compaction, revision, host_now_ns(h))
                           : 0;
    (void)maintenance_compaction_note(&p->compaction, revision, host_now_ns(h));
    if (at == 0) return;
    p->compacting = true;
    compact(h, at, compacted);
}

static void compacted_for_quota(struct host *h, const struct node_reply *reply)
{
    history_done(h, reply->error);
    chore_free(h, reply);
}

static void check_quota(struct host *h)
{
    const int64_t at = history_step(h);
    if (at != 0) compact(h, at, compacted_for_quota);
}

/* --- defragmentation and the alarm ------------------------------------------------------------ */

static void defragmented(struct host *h, const struct node_reply *reply)
{
    maintenance_reclaim_defragmented(&h->p->reclaim, host_now_ns(h));
    h->sim->counts[COUNT_AUTO_DEFRAGMENTATIONS] += reply->error == 0;
    chore_free(h, reply);
}

static void disarmed(struct host *h, const struct node_reply *reply)
{
    maintenance_reclaim_disarmed(&h->p->reclaim);
    h->sim->counts[COUNT_AUTO_DISARMS] += reply->error == 0;
    chore_free(h, reply);
}

static struct maintenance_facts observe(struct host *h, struct pb_alarm own)
{
    const struct node_space_facts space = host_space(h);
    const struct alarms *alarms = apply_alarms(node_apply_core(h->p->apply));
    const int64_t in_use = (int64_t)store_bytes(h);
    int64_t bytes = h->bloated ? APPLY_QUOTA_BYTES_DEFAULT : in_use;
    if (h->file_bytes > 0) bytes = h->file_bytes;
    return (struct maintenance_facts){
        .now_ns = host_now_ns(h),
        .revision = mvcc_revision(h->p->mvcc),
        .store = bytes,
        .store_in_use = in_use,
        .quota = APPLY_QUOTA_BYTES_DEFAULT,
        .threshold = h->p->history.policy.opts.threshold,
        .copy = in_use,
        .room = node_space_store_room(&space),
        .ample = node_space_ample(&space),
        .alarm = alarm_has(alarms, ALARM_NOSPACE),
        .own_alarm = alarm_find(alarms, own),
        .disk_relieved = node_disk_alarm_may_end(&h->p->status.health, node_space_room(&space)),
        .busy = h->p->defragmenting,
        .aside = health_condition(&h->p->status.health).reasons != 0};
}

void host_maintenance_tick(struct host *h)
{
    if (h->sim->plan.maintenance_us == 0 || !h->p->ready || h->p->leaving) return;
    const struct pb_alarm own = {.member_id = h->id, .type = ALARM_NOSPACE};
    const struct maintenance_facts f = observe(h, own);
    struct chore *c = NULL;
    check_compaction(h);
    check_quota(h);
    switch (maintenance_reclaim_step(&h->p->reclaim, &f)) {
    case MAINTENANCE_NOTHING:
    case MAINTENANCE_REPORT_SPACE: break;
    case MAINTENANCE_DEFRAGMENT:
        c = chore_new(h, defragmented);
        c->wait.waiter.gives_way = true;
        node_apply_defragment(h->p->apply, &c->wait.waiter);
        faults_aim(h, FAULT_DEFRAGMENT, 70);
        break;
    case MAINTENANCE_DISARM:
        c = chore_new(h, disarmed);
        c->request.data = node_disarm_entry(&h->region.alloc, own, c->wait.waiter.request_id);
        host_post(h, LANE_RAFT, step_propose)->u.object = c;
        break;
    }
}
