/* The apply actor of a host, and the I/O thread that serves its watches. */
#include "alarm/alarm.h"
#include "sim.h"

enum { BATCH_EVENTS_MAX = 16, WATCH_STEPS_MAX = 6 };

static void step_note(struct host *h, struct job *job)
{
    (void)node_raft_note(h->p->raft, &job->u.to_raft);
}

static void step_versions(struct host *h, struct job *job)
{
    struct membership *members = job->u.object;
    node_version versions[NET_HOSTS];
    for (size_t i = 0; i < membership_count(members); i++) {
        bool responds = sim_connected(h->sim, h->id, membership_at(members, i)->id);
        versions[i] = responds ? NODE_VERSION(3, 7) : 0;
    }
    node_apply_versions(h->p->apply, members, versions);
    membership_unref(members);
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

static void carry_out(struct host *h, struct node_apply_output *o)
{
    switch (o->kind) {
    case NODE_APPLY_REPLY: call_replied(h, &o->u.reply); break;
    case NODE_APPLY_NOTE: host_post(h, LANE_RAFT, step_note)->u.to_raft = o->u.note; break;
    case NODE_APPLY_STORAGE_VERSION:
    case NODE_APPLY_COMMIT: host_commit(h, o); break;
    case NODE_APPLY_COMPACT: host_compact(h, o->u.job); break;
    case NODE_APPLY_SNAPSHOT: host_save_snapshot(h, o); break;
    case NODE_APPLY_INSTALL: host_install(h); break;
    case NODE_APPLY_ASK_VERSIONS:
        host_post(h, LANE_APPLY, step_versions)->u.object = o->u.members;
        break;
    case NODE_APPLY_MEMBERS: membership_unref(o->u.members); break;
    case NODE_APPLY_ALARMS: alarm_unref(o->u.alarms); break;
    case NODE_APPLY_READY: h->p->ready = true; break;
    case NODE_APPLY_STOPPED: close_files(h); break;
    case NODE_APPLY_FATAL: host_fail(h, "apply", E_CORRUPT, o->u.fatal); break;
    case NODE_APPLY_PEER:
    case NODE_APPLY_REMOVED: break; /* the operator switches a removed member off (sim.c) */
    }
}

static void step_news(struct host *h, struct job *job)
{
    watch_shard_publish(h->p->shard, job->u.news.revision, job->u.news.batch);
}

static void publish(struct host *h)
{
    struct process *p = h->p;
    int64_t from = p->published + 1;
    p->published = mvcc_revision(p->mvcc);
    if (p->published < from || watch_shard_watchers(p->shard) == 0) return;
    struct job *job = host_post(h, LANE_IO, step_news);
    job->u.news.revision = p->published;
    job->u.news.batch =
        watch_batch_read(p->mvcc, &h->region.alloc, from, p->published, BATCH_EVENTS_MAX);
}

void host_apply_flush(struct host *h)
{
    struct node_apply *apply = h->p->apply;
    struct node_apply_output o;
    struct node_lease_question *q;
    if (node_apply_run(apply, host_now_ns(h), h->budget)) host_wake(h, LANE_APPLY);
    while (!h->dying && node_apply_take(apply, &o) > 0)
        carry_out(h, &o);
    publish(h);
    host_resume_senders(h);
    while ((q = node_apply_answered(apply)) != NULL)
        call_renewed(h, q);
    if (host_index(h) > h->applied) h->applied = host_index(h);
}

void host_io_flush(struct host *h)
{
    int rc = 1;
    for (uint64_t n = 1 + world_below(&h->sim->world, WATCH_STEPS_MAX); n > 0 && rc > 0; n--)
        rc = watch_shard_step(h->p->shard);
    if (rc > 0) host_wake(h, LANE_IO);
}
