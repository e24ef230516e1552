/* The member as requests see it (rpc/rpc.h): every function may be called from any io thread. */
#include "server/server_int.h"
#include "v2/v2.h"

#include "alarm/alarm.h"
#include "base/err.h"
#include "base/text.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/log.h"
#include "otlp/otlp.h"
#include "rpc/rpc_hub.h"
#include "server/cluster/changes.h"
#include "server/role.h"

#define WARN_UNARY_NS_DEFAULT (300 * INT64_C(1000000))

static uint64_t next_request_id(void *arg)
{
    struct server *s = arg;
    return node_ids_next(&s->ids);
}

/* Commits and questions about leases go to the apply actor, what is left of the chain to the raft actor; leases and the
 * rest each in one piece. */
static void submit(void *arg, struct rpc_wait *chain)
{
    struct server *s = arg;
    struct rpc_wait *raft = NULL;
    struct rpc_wait **end = &raft;
    struct rpc_wait *leases = NULL;
    struct rpc_wait **lease_end = &leases;
    while (chain != NULL) {
        struct rpc_wait *w = chain;
        chain = w->next;
        w->next = NULL;
        if (w->ask == RPC_ASK_COMMIT) {
            server__apply_post(s, &w->input, APPLY_IN_COMMIT, true);
        } else if (w->ask == RPC_ASK_DEFRAGMENT) {
            server__apply_post(s, &w->input, APPLY_IN_DEFRAGMENT, true);
        } else if (w->ask == RPC_ASK_LEASE) {
            *lease_end = w;
            lease_end = &w->next;
        } else {
            *end = w;
            end = &w->next;
        }
    }
    if (leases != NULL) server__apply_post(s, &leases->input, APPLY_IN_LEASES, true);
    if (raft != NULL) server__raft_post(s, &raft->input, RAFT_IN_CHAIN, true);
}

static void status(void *arg, struct rpc_status *out)
{
    struct server *s = arg;
    *out = (struct rpc_status){.term = atomic_load(&s->status.term),
                               .leader = atomic_load(&s->status.lead),
                               .committed = atomic_load(&s->status.commit),
                               .applied = atomic_load(&s->status.applied),
                               .db_bytes = atomic_load(&s->store.db_bytes),
                               .db_in_use_bytes = atomic_load(&s->store.db_in_use_bytes),
                               .db_plain_bytes = atomic_load(&s->store.plain_bytes),
                               .is_learner = atomic_load(&s->status.learner),
                               .stopping = atomic_load(&s->phase) >= SERVER_DRAINING,
                               .defragmenting = s->face.health_tells &&
                                                atomic_load(&s->face.defragmenting)};
    out->condition = health_condition(&s->status.health);
    out->quota_bytes = server__quota_bytes(s);
    etcd_version_text(atomic_load(&s->store.storage_version), out->storage_version);
}

static uint64_t term(void *arg)
{
    struct server *s = arg;
    return atomic_load_explicit(&s->status.term, memory_order_relaxed);
}

static struct membership *members(void *arg)
{
    struct server *s = arg;
    mutex_lock(&s->face.versions_mutex);
    struct membership *m = membership_ref(s->face.members);
    mutex_unlock(&s->face.versions_mutex);
    return m;
}

static struct alarms *alarms(void *arg)
{
    struct server *s = arg;
    mutex_lock(&s->face.versions_mutex);
    struct alarms *a = alarm_ref(s->face.alarms);
    mutex_unlock(&s->face.versions_mutex);
    return a;
}

void server__publish_members(struct server *s, struct membership *m)
{
    ASSERT(server__has_role(ROLE_APPLY));
    mutex_lock(&s->face.versions_mutex);
    struct membership *old = s->face.members;
    s->face.members = m;
    mutex_unlock(&s->face.versions_mutex);
    server__log_members(s->log, old, m);
    if (!s->control.version_posted && membership_version(m).len > 0) {
        s->control.version_posted = true;
        loop_post(s->control.loop, &s->control.version_task);
    }
    membership_unref(old);
}

void server__publish_alarms(struct server *s, struct alarms *a)
{
    ASSERT(server__has_role(ROLE_APPLY));
    server__space_alarms(s, a);
    mutex_lock(&s->face.versions_mutex);
    struct alarms *old = s->face.alarms;
    s->face.alarms = a;
    mutex_unlock(&s->face.versions_mutex);
    server__log_alarms(s->log, old, a);
    alarm_unref(old);
}

static void run_job(struct work *w)
{
    struct job_item *item =
        (struct job_item *)(void *)((char *)w - offsetof(struct job_item, work));
    struct rpc_job *job = item->job;
    struct server_job paced;
    const bool background = job->background;
    if (background) server__job_begin(item->s, &paced, NULL);
    alloc_free(item->s->alloc, item, sizeof *item);
    job->work(job);
    if (background) server__job_end(&paced);
    loop_post(job->wait.loop, &job->wait.task);
}

static void work(void *arg, struct rpc_job *job)
{
    struct server *s = arg;
    struct job_item *item = server__need(s, sizeof *item);
    *item = (struct job_item){.work = {.run = run_job}, .job = job, .s = s};
    workers_put_request(s->workers, &item->work);
}

int server__audit_open(struct server *s, struct errmsg *em)
{
    const struct config *c = s->config;
    struct log_rotation rotation;
    const struct audit_opts opts = {.path = c->audit_log,
                                    .rotation = c->enable_log_rotation ? &rotation : NULL,
                                    .clock = &os_clock,
                                    .writes = c->audit_writes};
    if (c->audit_log[0] == '\0') return 0;
    int rc = c->enable_log_rotation ? config_log_rotation(c, &rotation, em) : 0;
    if (rc < 0) return rc;
    if (s->checking) return audit_check(&opts, c->data_dir, em);
    return audit_open(&opts, &s->face.audit, em);
}

/* The transport exists before a leader is known. */
static bool wall_ns_of_peer(void *arg, raft_id id, int64_t *out)
{
    const struct server *s = arg;
    return peer_wall_ns(s->peers.transport, id, out);
}

static struct http1_names names_of(struct config_list list)
{
    return (struct http1_names){list.items, list.count};
}

static struct http1_pages pages_of(const struct config *c)
{
    return (struct http1_pages){
        .origins = names_of(c->cors),
        .hosts = names_of(c->host_whitelist),
        .urls = {names_of(c->advertise_client_urls), names_of(c->initial_advertise_peer_urls)}};
}

void server__face_init(struct server *s)
{
    const struct config *c = s->config;
    bool serves_pprof = c->enable_pprof || strcmp(c->log_level, "debug") == 0; /* as upstream */
    const uint64_t memory_bytes = c->memory_limit > 0 ? c->memory_limit : c->auto_memory_limit;
    s->face.health_tells = config_gate(c, "StopGRPCServiceOnDefrag");
    s->face.member = (struct rpc_member){.arg = s,
                                         .cluster_id = s->cluster_id,
                                         .member_id = s->member_id,
                                         .mvcc = s->mvcc,
                                         .apply = node_apply_core(s->apply.node),
                                         .clock = &s->clock,
                                         .log = s->log,
                                         .slow_lines = &s->face.slow_lines,
                                         .warn_read_ns = c->warning_apply_duration,
                                         .warn_unary_ns = c->warning_unary_request_duration != 0
                                                              ? c->warning_unary_request_duration
                                                              : WARN_UNARY_NS_DEFAULT,
                                         .times_methods = strcmp(c->metrics, "extensive") == 0,
                                         .times = &s->face.job_times,
                                         .tracer = otlp_tracer(s->face.exporter),
                                         .audit = s->face.audit,
                                         .clients = &s->face.clients,
                                         .tries = &s->face.tries,
                                         .auth = &s->auth.shared,
                                         .timeout_ms = server__timeout_ms(s),
                                         .health = &s->face.health,
                                         .admit = server__admit_init(s),
                                         .shed = &s->pressure.shed,
                                         .sheds = &s->pressure.refused,
                                         .readers = server__space_readers(s, memory_bytes),
                                         .thread_memory_bytes = c->memory_limit / s->net.io_regular,
                                         .request_bytes_max = (uint32_t)c->max_request_bytes,
                                         .txn_ops_max = (uint32_t)c->max_txn_ops,
                                         .pprof = serves_pprof,
                                         .pages = pages_of(c),
                                         .learner = &s->status.learner,
                                         .published = &s->control.published,
                                         .strict_reconfig = c->strict_reconfig_check,
                                         .learners_max = (uint64_t)c->max_learners,
                                         .connected_ns = server__connected_ns,
                                         .next_request_id = next_request_id,
                                         .submit = submit,
                                         .space = server__space_admit,
                                         .node = &s->status,
                                         .status = status,
                                         .term = term,
                                         .members = members,
                                         .alarms = alarms,
                                         .work = work,
                                         .page_waits = thread_page_waits,
                                         .metrics = server__metrics,
                                         .vars = server__vars,
                                         .watch_progress_ns = c->watch_progress_notify_interval,
                                         .election_ns = (int64_t)c->election_timeout * 1000000};
    s->face.member.wal_waits = &s->wal.lacks_space;
    s->face.member.removed = &s->peers.removed;
    if (rpc_hub_new(s->mvcc, s->alloc, &s->face.member.hub) < 0) (void)server__need(s, SIZE_MAX);
    if (!c->enable_v2) return;
    if (v2_shared_new(s->alloc, &s->clock, c->name, &s->net.limits.v2) < 0)
        (void)server__need(s, SIZE_MAX);
    v2_shared_set_clocks(s->net.limits.v2, (struct v2_peer_clocks){wall_ns_of_peer, s});
}
