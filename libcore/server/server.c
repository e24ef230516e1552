/* The control thread: it makes everything and keeps time; stop.c takes it all down again. */
#include "server/server.h"

#include <stdio.h>
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/limits.h"
#include "gateway/gateway.h"
#include "health/bootstrap.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/pool.h"
#include "os/proc.h"
#include "os/sdnotify.h"
#include "server/role.h"
#include "server/server_int.h"
#include "server/start_advice.h"
#include "snap/marker.h"

/* --- the end of everything ----------------------------------------------------------------------------- */

void server__fatal(struct server *s, const struct errmsg *em)
{
    mutex_lock(&s->face.versions_mutex);
    bool first = !atomic_load(&s->fatal_set);
    if (first) s->fatal = *em;
    atomic_store(&s->fatal_set, true);
    mutex_unlock(&s->face.versions_mutex);
    if (first) loop_post(s->control.loop, &s->control.fatal_task);
}

void server__advise(struct server *s, const char *code)
{
    atomic_store(&s->advice_code, code);
}

static bool take_fatal(struct server *s, struct errmsg *em)
{
    mutex_lock(&s->face.versions_mutex);
    bool set = atomic_load(&s->fatal_set);
    if (set) *em = s->fatal;
    mutex_unlock(&s->face.versions_mutex);
    return set;
}

void *server__need(struct server *s, size_t bytes)
{
    void *block = bytes == SIZE_MAX ? NULL : alloc_zero(s->alloc, bytes);
    if (block != NULL) return block;
    LOG(s->log, LOG_FATAL, "out of memory in an operation that cannot be rejected");
    assert_failed(__FILE__, __LINE__, "memory for an operation that cannot be rejected");
}

static void on_fatal(struct task *t)
{
    struct server *s =
        (struct server *)(void *)((char *)t - offsetof(struct server, control.fatal_task));
    atomic_store(&s->phase, SERVER_STOPPED);
    loop_stop(s->control.loop);
}

/* --- time and readiness ---------------------------------------------------------------------------------------------- */

static void say_ready(struct server *s)
{
    s->control.said_ready = true;
    LOG(s->log, LOG_INFO, "published local member to cluster through raft",
        LOGF_HEX("local-member-id", s->member_id), LOGF_HEX("cluster-id", s->cluster_id));
    LOG(s->log, LOG_INFO, "ready to serve client requests");
}

/* Clients such as Patroni read /version as soon as a new cluster serves, and fail on "not_decided".
 * The wait is bounded, since the leader first asks every member, and one may be silent. */
static bool awaits_version(struct server *s)
{
    struct membership *members = s->face.member.members(s);
    const bool decided = membership_version(members).len > 0;
    membership_unref(members);
    const uint64_t waited_ns = s->clock.mono_ns(s->clock.arg) - s->control.published_ns;
    return !decided && waited_ns < (uint64_t)s->face.member.election_ns;
}

/* An installer may start the missing initial members only once this one is ready, so that is
 * reported when upstream would report it. The metrics name those members for `etcd-ctl doctor`. */
static void report_wait(struct server *s)
{
    const struct health_wait wait = health_wait(&s->status.health);
    struct errmsg text = {"STATUS="};
    struct errmsg em = {""};
    if (wait.count == s->control.said_missing) return;
    s->control.said_missing = wait.count;
    if (wait.count > 0 && server__hold_clients(s, &em) < 0) server__fatal(s, &em);
    for (size_t i = 0; i < wait.count; i++)
        errmsg_set(&text, "%s%s%s", text.text, i == 0 ? "waits for the initial members " : ",",
                   wait.labels[i]);
    text.text[strcspn(text.text, "\n")] = '\0'; /* a name must not begin another assignment */
    (void)sdnotify(text.text, NULL);
    if (wait.has_majority) (void)sdnotify("READY=1", NULL);
}

/* A member that has stepped aside may never publish itself, but must answer probes and send clients
 * away. So every reason opens the port; what the member answers there is up to rpc/admit/admit.h.
 * Its start ends once it is ready, or refuses its clients. */
static void serve_if_ready(struct server *s)
{
    struct errmsg em = {""};
    int starting = SERVER_STARTING;
    if (atomic_load(&s->corrupt.initial_pending) || atomic_load(&s->phase) > SERVER_SERVING) return;
    report_wait(s);
    const struct health_condition condition = health_condition(&s->status.health);
    if (!s->control.said_ready && atomic_load(&s->control.published) && !condition.refuses &&
        !server__awaits_promotion(s) && !awaits_version(s))
        say_ready(s);
    const bool started = s->control.said_ready || condition.refuses;
    if (!started && condition.reasons == 0) return;
    if (server__accept(s, true, &em) < 0) server__fatal(s, &em);
    if (started && atomic_compare_exchange_strong(&s->phase, &starting, SERVER_SERVING))
        (void)sdnotify("READY=1", NULL);
}

static void on_tick(void *arg)
{
    struct server *s = arg;
    server__stall_tick(s);
    server__removal_tick(s);
    server__foreign_tick(s);
    /* Without ticks a member whose store is still in doubt cannot become the leader. */
    if (atomic_load(&s->corrupt.initial_pending)) return;
    serve_if_ready(s);
    server__log_service(s);
    server__corrupt_tick(s);
    server__store_format_tick(s);
    server__maintenance_tick(s);
    server__purge_tick(s);
    server__pulse_tick(s);
    server__auth_tick(s);
    server__pressure_tick(s);
    server__lone_post(s, &s->raft.tick, true, RAFT_IN_TICK, true);
    server__lone_post(s, &s->apply.tick, false, APPLY_IN_TICK, true);
}

static void on_deadline(void *arg)
{
    struct server *s = arg;
    atomic_store(&s->control.deadline_ns, INT64_MAX);
    server__lone_post(s, &s->apply.tick, false, APPLY_IN_TICK, true);
}

static void on_arm(struct task *t)
{
    struct server *s =
        (struct server *)(void *)((char *)t - offsetof(struct server, control.arm_deadline));
    atomic_store(&s->control.arm_queued, false);
    int64_t deadline = atomic_load(&s->control.deadline_ns);
    if (deadline == INT64_MAX) return;
    int64_t now = (int64_t)s->clock.mono_ns(s->clock.arg);
    loop_timer_start(s->control.deadline_timer,
                     deadline > now ? (uint64_t)(deadline - now) / 1000000 + 1 : 0, 0);
}

static void on_ready(struct task *t)
{
    struct server *s = LIST_OBJECT(t, struct server, control.ready_task);
    s->control.published_ns = s->clock.mono_ns(s->clock.arg);
    atomic_store(&s->control.published, true);
    if (atomic_load(&s->phase) <= SERVER_SERVING) server__call_io(s, conn_set_health_changed);
    serve_if_ready(s);
    server__log_service(s);
}

static void on_version(struct task *t)
{
    serve_if_ready(LIST_OBJECT(t, struct server, control.version_task));
}

/* --- threads ------------------------------------------------------------------------------------------- */

static int make_loops(struct server *s, struct errmsg *em)
{
    unsigned cores = proc_cpu_count();
    if (cores > IO_THREADS_DEFAULT_MAX) cores = IO_THREADS_DEFAULT_MAX;
    unsigned wanted = s->config->io_threads > 0 ? (unsigned)s->config->io_threads
                      : cores > 0               ? cores
                                                : 1;
    if (wanted > IO_THREADS_MAX) wanted = IO_THREADS_MAX;
    while (s->net.io_count < wanted) {
        struct io_thread *io = &s->net.io[s->net.io_count];
        io->s = s;
        int rc = loop_new(s->alloc, &io->loop, em);
        if (rc < 0) return rc;
        s->net.io_regular = ++s->net.io_count;
    }
    return 0;
}

static int start_io(struct server *s, struct errmsg *em)
{
    int rc = 0;
    for (unsigned i = 0; i < s->net.io_count && rc == 0; i++)
        rc = server__io_start(&s->net.io[i], em);
    return rc;
}

static void set_limits(struct server *s)
{
    const struct config *c = s->config;
    s->net.limits.grpc = grpc_conn_opts_default();
    s->net.limits.grpc.resets_slowed = &s->counts.resets_slowed;
    s->net.limits.http = http1_opts_default();
    s->net.limits.grpc.recv_bytes_max = (uint32_t)c->max_request_bytes + GRPC_OVERHEAD_BYTES;
    s->net.limits.http.body_bytes_max = gateway_body_bytes_max(s->net.limits.grpc.recv_bytes_max);
    s->net.limits.grpc.assembly_bytes_max =
        node_buffer_bytes(c->memory_limit / 2, s->net.limits.grpc.assembly_bytes_max);
    s->net.limits.grpc.gzip_bytes_max =
        rpc_thread_budget(&s->face.member, s->net.limits.grpc.gzip_bytes_max);
    s->net.limits.gateway = c->enable_grpc_gateway;
    if (c->max_concurrent_streams > 0)
        s->net.limits.grpc.streams_max = (uint32_t)c->max_concurrent_streams;
    s->net.limits.grpc.keepalive_min_time_ns = (uint64_t)c->grpc_keepalive_min_time;
    s->net.limits.grpc.keepalive_time_ns = c->grpc_keepalive_interval > 0 &&
                                                   c->grpc_keepalive_timeout > 0
                                               ? (uint64_t)c->grpc_keepalive_interval
                                               : GRPC_NEVER;
    s->net.limits.grpc.keepalive_timeout_ns = (uint64_t)c->grpc_keepalive_timeout;
}

static int start_control(struct server *s, struct errmsg *em)
{
    s->control.ready_task.run = on_ready;
    s->control.version_task.run = on_version;
    s->control.fatal_task.run = on_fatal;
    s->control.arm_deadline.run = on_arm;
    atomic_store(&s->control.deadline_ns, INT64_MAX);
    int rc = loop_timer_open(s->control.loop, on_tick, s, &s->control.tick_timer);
    if (rc == 0)
        rc = loop_timer_open(s->control.loop, server__compact_unpause, s, &s->control.pause_timer);
    if (rc == 0) rc = loop_timer_open(s->control.loop, on_deadline, s, &s->control.deadline_timer);
    if (rc == 0) rc = server__stop_init(s);
    if (rc == 0) rc = signals_open(s->control.loop, server__on_signal, s, &s->control.signals, em);
    return rc;
}

static int start_threads(struct server *s, struct errmsg *em)
{
    pulse_offer(&s->control.pulse, s->dir.wal, (uint32_t)s->config->heartbeat_interval);
    int rc = server__peers_init(s, em);
    if (rc == 0) rc = start_control(s, em);
    if (rc == 0) rc = server__maintenance_start(s, em);
    if (rc == 0) rc = workers_start(s->alloc, proc_cpu_count(), &s->workers, em);
    if (rc == 0) rc = server__pressure_start(s, em);
    if (rc == 0) rc = server__wal_start(s, em);
    if (rc == 0) rc = server__store_start(s, em);
    if (rc == 0) rc = start_io(s, em);
    return rc;
}

/* Reloading begins at once, since the boot may wait for peers that refuse the present files. */
static int load_credentials(struct server *s, struct errmsg *em)
{
    int rc = server__tls_start(s, em);
    if (rc == 0) rc = server__auth_start(s, em);
    return rc < 0 ? rc : server__tls_watch(s, em);
}

/* The steps that server_check() takes too. */
static int prepare(struct server *s, struct errmsg *em)
{
    int rc = server__start_advice(START_DATA, datadir_check_restored(&s->dir, s->disk, em), em);
    if (rc == 0) rc = snap_markers_check(s->disk, s->dir.member, em);
    if (rc == 0) rc = server__tracing_start(s, em);
    (void)proc_raise_fd_limit();
    if (rc == 0) rc = server__start_advice(START_FILE, load_credentials(s, em), em);
    return rc < 0 ? rc : server__listen(s, em);
}

static int start(struct server *s, struct errmsg *em)
{
    int rc = prepare(s, em);
    if (rc == 0) rc = make_loops(s, em);
    if (rc == 0) rc = server__start_advice(START_DATA, server__boot(s, em), em);
    if (rc < 0) return rc;
    server__raft_init(s);
    server__apply_init(s);
    s->actors_ready = true;
    server__face_init(s);
    set_limits(s);
    rc = start_threads(s, em);
    /* An orderly stop runs the actors, which need all of those threads. */
    if (rc < 0) s->control.abandoned = true;
    if (rc < 0) server__unlisten(s);
    if (rc == 0) rc = server__corrupt_start(s);
    if (rc == 0) rc = server__peers_start(s, em);
    if (rc == 0) rc = server__descriptors_start(s, em);
    if (rc == 0) rc = server__accept(s, false, em);
    if (rc < 0) return rc;
    LOG(s->log, LOG_INFO, "now serving peer/client/metrics",
        LOGF_HEX("local-member-id", s->member_id));
    loop_timer_start(s->control.tick_timer, 0, s->config->heartbeat_interval);
    return 0;
}

static int init(struct server *s, const struct config *config, const struct log *log,
                struct errmsg *em)
{
    s->config = config;
    s->alloc = pool_alloc(s->pool);
    s->log = log;
    s->clock = os_clock;
    disk_guard_init(&s->guard);
    s->guard.snap_dir = s->dir.snap;
    s->guard.wal_dir = s->dir.wal;
    s->disk = &s->guard.disk;
    s->start_ns = s->clock.mono_ns(s->clock.arg);
    s->wal.opts = (struct wal_opts){.disk = s->disk,
                                    .alloc = s->alloc,
                                    .log = log,
                                    .clock = &s->clock,
                                    .unsafe_no_sync = config->unsafe_no_fsync};
    server__space_init(s);
    os_rwlock_init(&s->index_lock);
    mutex_init(&s->face.versions_mutex);
    rpc_clients_init(&s->face.clients);
    thread_queue_init(&s->wal.queue);
    mutex_init(&s->wal.snap_mutex);
    job_threads_init(&s->job_threads);
    list_init(&s->net.parked);
    thread_queue_init(&s->store.queue);
    signals_ignore_pipe();
    s->store.locks_memory = config->memory_mlock && !proc_may_lock_all();
    if (config->memory_mlock && !s->store.locks_memory) {
        int locked = proc_lock_memory(em);
        if (locked < 0) return locked;
    }
    int rc = backend_check_library(em);
    if (rc == 0) rc = os_rand_init();
    if (rc == 0) rc = server__start_advice(START_FILE, server__audit_open(s, em), em);
    if (rc == 0) rc = datadir_init(&s->dir, config->data_dir, config->wal_dir);
    return rc < 0 ? rc : loop_new(s->alloc, &s->control.loop, em);
}

static void deinit(struct server *s)
{
    server__tracing_stop(s);
    server__tls_stop(s);
    server__auth_stop(s);
    if (s->control.loop != NULL) loop_free(s->control.loop);
    thread_queue_deinit(&s->wal.queue);
    mutex_deinit(&s->wal.snap_mutex);
    job_threads_deinit(&s->job_threads);
    thread_queue_deinit(&s->store.queue);
    mutex_deinit(&s->face.versions_mutex);
    rpc_clients_deinit(&s->face.clients);
    audit_close(s->face.audit);
    server__space_deinit(s);
    disk_guard_deinit(&s->guard);
    os_rwlock_deinit(&s->index_lock);
    pool_free(s->pool);
}

enum { URLS_TEXT_BYTES = 1024 };

/* Writes the URLs with commas between them, as far as they fit. */
static void join_urls(const struct config_list *urls, char out[URLS_TEXT_BYTES])
{
    out[0] = '\0';
    for (size_t i = 0, len = 0; i < urls->count && len < URLS_TEXT_BYTES; i++) {
        len += (size_t)snprintf(out + len, URLS_TEXT_BYTES - len, "%s%s", i > 0 ? "," : "",
                                urls->items[i]);
    }
}

static void log_start(const struct server *s)
{
    const struct config *c = s->config;
    char peer_urls[URLS_TEXT_BYTES], client_urls[URLS_TEXT_BYTES];
    join_urls(&c->initial_advertise_peer_urls, peer_urls);
    join_urls(&c->advertise_client_urls, client_urls);
    LOG(s->log, LOG_INFO, "starting an etcd server", LOGF_STR("etcd-version", RPC_SERVER_VERSION),
        LOGF_STR("release", s->build.release), LOGF_STR("git-sha", s->build.commit),
        LOGF_STR("name", c->name), LOGF_STR("initial-advertise-peer-urls", peer_urls),
        LOGF_STR("advertise-client-urls", client_urls), LOGF_STR("data-dir", c->data_dir),
        LOGF_STR("wal-dir", c->wal_dir[0] != '\0' ? c->wal_dir : s->dir.wal),
        LOGF_DURATION("heartbeat-interval", (int64_t)c->heartbeat_interval * 1000000),
        LOGF_DURATION("election-timeout", (int64_t)c->election_timeout * 1000000),
        LOGF_UINT("snapshot-count", c->snapshot_count), LOGF_UINT("max-wals", c->max_wals),
        LOGF_UINT("max-snapshots", c->max_snapshots),
        LOGF_UINT("snapshot-catchup-entries", c->snapshot_catchup_entries),
        LOGF_INT("quota-backend-bytes", c->quota_backend_bytes),
        LOGF_UINT("max-request-bytes", c->max_request_bytes), LOGF_BOOL("pre-vote", c->pre_vote),
        LOGF_STR("initial-cluster", c->initial_cluster), LOGF_STR("v2-deprecation", "write-only"));
}

static struct server *server_new(void)
{
    struct server *s = alloc_zero(&os_heap, sizeof *s);
    if (s != NULL && pool_new(&os_heap, &s->pool) == 0) return s;
    alloc_free(&os_heap, s, sizeof *s);
    return NULL;
}

int server_check(const struct config *config, const struct log *log, struct errmsg *em)
{
    (void)server__set_role(ROLE_CONTROL);
    struct server *s = server_new();
    if (s == NULL) return E_NOMEM;
    s->checking = true;
    int rc = init(s, config, log, em);
    if (rc == 0) server__rejoin_init(s, &(struct server_end){.rejoins = false});
    if (rc == 0) rc = prepare(s, em);
    if (rc == 0) rc = server__start_advice(START_DATA, server__boot_check(s, em), em);
    deinit(s);
    alloc_free(&os_heap, s, sizeof *s);
    return server__start_advice(START_ANY, rc, em);
}

int server_run(const struct config *config, struct server_build build, const struct log *log,
               struct server_end *end, struct errmsg *em)
{
    (void)server__set_role(ROLE_CONTROL);
    const struct server_end last = *end;
    *end = (struct server_end){.rejoins = false};
    struct server *s = server_new();
    if (s == NULL) return E_NOMEM;
    int rc = init(s, config, log, em);
    s->build = build;
    if (rc == 0) log_start(s);
    if (rc == 0) server__rejoin_init(s, &last);
    if (rc == 0) rc = start(s, em);
    rc = server__start_advice(START_ANY, rc, em);
    if (rc == 0) loop_run(s->control.loop);
    end->stop_signal = s->control.stop_signal;
    /* After a fatal error nothing may be written any more: memory goes with the process. */
    bool whole = !take_fatal(s, em) && !s->control.abandoned && server__take_down(s);
    if (take_fatal(s, em)) rc = rc < 0 ? rc : E_IO;
    end->threads_left = !whole;
    audit_flush(s->face.audit);
    rc = server__rejoin_end(s, rc, end, em);
    end->advice_code = atomic_load(&s->advice_code);
    if (!whole) return rc;
    deinit(s);
    alloc_free(&os_heap, s, sizeof *s);
    return rc;
}
