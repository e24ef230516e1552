/* The apply actor of a host. */
#include <inttypes.h>

#include "alarm/alarm.h"
#include "node/node_pause.h"
#include "sim.h"

static void step_note(struct host *h, struct job *job)
{
    (void)node_raft_note(h->p->raft, &job->u.to_raft);
}

/* A transfer holds a replaced leader's own proposal back until it knows its successor. */
static void give_note(struct host *h, const struct node_to_raft *note)
{
    struct sim *s = h->sim;
    bool held = note->kind == NODE_PROPOSE && note->term != 0 && sim_leader(s) != h;
    if (held && !s->healing && (s->plan.faults & 1U << FAULT_TRANSFER) != 0)
        call_move_leader(h, sim_any_host(s)->id);
    if (note->kind == NODE_REPEAT) call_repeated(h, note->id);
    host_post(h, LANE_RAFT, step_note)->u.to_raft = *note;
}

static void step_versions(struct host *h, struct job *job)
{
    struct membership *members = job->u.object;
    etcd_version versions[NET_HOSTS];
    for (size_t i = 0; i < membership_count(members); i++) {
        bool responds = sim_connected(h->sim, h->id, membership_at(members, i)->id);
        versions[i] = responds ? ETCD_VERSION(3, 7) : 0;
    }
    node_apply_versions(h->p->apply, members, versions);
    membership_unref(members);
}

/* The model stands for a member of upstream's, which never waits and always has the same flag. */
static void step_learner(struct host *h, struct job *job)
{
    const struct model_conf conf = h->sim->ref.now.conf;
    bool known = ((model_members(conf) | conf.removed) & model_bit(job->u.number)) != 0;
    h->sim->counts[COUNT_ASKED_LEARNERS]++;
    node_apply_learner(h->p->apply, known ? NODE_LEARNER_ACCEPTED : NODE_LEARNER_REFUSED);
}

static void close_files(struct host *h)
{
    struct errmsg em = {""};
    int rc = wal_close(h->p->writer.wal, &em);
    h->p->writer.wal = NULL;
    if (rc < 0) host_fail(h, "close the WAL", rc, &em);
    h->sim->counts[COUNT_CLEAN_STOPS]++;
    h->dying = true;
}

static void change_peer(struct host *h, const struct node_apply_output *o)
{
    const struct node_peers peers = host_peers(h);
    node_peers_change(&peers, apply_members(node_apply_core(h->p->apply)), o->u.peer.action,
                      o->u.peer.id);
}

static void cancel_defragment(struct host *h)
{
    if (!h->p->defragment_gives_way && h->p->received == NULL)
        world_fail(&h->sim->world, "defragmentation: a client's is canceled without an install");
    h->p->defragment_canceled = true;
}

/* Otherwise only the WAL would show that the member has had clients. */
static void become_ready(struct host *h)
{
    h->p->ready = true;
    if (node_apply_durable(h->p->apply) > 0) return;
    world_fail(&h->sim->world, "durability: member %" PRIu64 " serves before its first commit",
               h->id);
}

static void carry_out(struct host *h, struct node_apply_output *o)
{
    switch (o->kind) {
    case NODE_APPLY_REPLY: host_replied(h, &o->u.reply); break;
    case NODE_APPLY_NOTE: give_note(h, &o->u.note); break;
    case NODE_APPLY_STORAGE_VERSION:
    case NODE_APPLY_COMMIT: host_commit(h, o); break;
    case NODE_APPLY_COMPACT: host_compact(h, o->u.job); break;
    case NODE_APPLY_SNAPSHOT: host_save_snapshot(h, o); break;
    case NODE_APPLY_INSTALL: host_install(h); break;
    case NODE_APPLY_ASK_VERSIONS:
        host_post(h, LANE_APPLY, step_versions)->u.object = o->u.members;
        break;
    case NODE_APPLY_ASK_LEARNER:
        host_post(h, LANE_APPLY, step_learner)->u.number = o->u.peer.id;
        break;
    case NODE_APPLY_MEMBERS: membership_unref(o->u.members); break;
    case NODE_APPLY_ALARMS: alarm_unref(o->u.alarms); break;
    case NODE_APPLY_READY: become_ready(h); break;
    case NODE_APPLY_STOPPED: close_files(h); break;
    case NODE_APPLY_FATAL: host_fail(h, "apply", E_CORRUPT, o->u.fatal); break;
    case NODE_APPLY_DEFRAGMENT:
        h->p->defragment_gives_way = o->u.waiter->gives_way;
        host_defragment(h);
        break;
    case NODE_APPLY_CANCEL_DEFRAGMENT: cancel_defragment(h); break;
    case NODE_APPLY_PEER: change_peer(h, o); break;
    case NODE_APPLY_REMOVED: break; /* the operator switches a removed member off (sim.c) */
    }
}

static enum node_space disk_space(const struct host *h)
{
    if (h->wal_full || h->store_full) return NODE_SPACE_NONE;
    return h->over_quota ? NODE_SPACE_LOW : NODE_SPACE_OK;
}

void host_apply_flush(struct host *h)
{
    struct node_apply *apply = h->p->apply;
    struct node_apply_output o;
    struct node_lease_question *q;
    node_apply_space(apply, disk_space(h));
    if (node_apply_run(apply, host_now_ns(h), h->budget)) host_wake(h, LANE_APPLY);
    coverage_pauses(h->sim->counts, node_apply_pauses(apply));
    history_check_growth(h);
    while (!h->dying && node_apply_take(apply, &o) > 0)
        carry_out(h, &o);
    watch_publish(&h->p->publisher);
    while ((q = node_apply_answered(apply)) != NULL)
        call_answered(h, q);
    if (host_index(h) > h->applied) h->applied = host_index(h);
}
