/* The end of a member, in order.
 *
 * A signal drains the clients (GOAWAY; running calls may finish, at most T; whoever has no call open is waited for a
 * second only), then raft is stopped, apply answers what waits and commits what is left, and the control loop ends. Then
 * the threads end one kind after the other: io threads first, so that nothing new is asked; workers; the WAL's; the
 * store's. The tasks and jobs that they left, and those that these cause, are run here by the one
 * thread that is left, until all is quiet. Only then is memory freed. Whatever does not get quiet
 * is left as it is: a process that ends needs no memory back, and the log holds every acknowledged
 * change. */
#include <signal.h>

#include "base/assert.h"
#include "base/err.h"
#include "health/lineage.h"
#include "node/node_removal.h"
#include "os/log.h"
#include "os/sdnotify.h"
#include "rpc/rpc_hub.h"
#include "server/role.h"
#include "server/server_int.h"
#include "v2/v2.h"

enum {
    POLL_MS = 20,
    IDLE_GRACE_MS = 1000,   /* for clients without a call to see the GOAWAY and leave */
    LEADERLESS_MS = 500,    /* until keepalive streams end and their clients go elsewhere */
    QUIET_ROUNDS_MAX = 1000 /* each lets every loop run what it has; a stop takes a handful */
};

struct io_call {
    struct task task; /* first */
    struct io_thread *io;
    void (*fn)(struct conn_set *s);
};

static void on_io_call(struct task *t)
{
    struct io_call *call = (struct io_call *)(void *)t;
    ASSERT(loop_is_current(call->io->loop));
    call->fn(call->io->conns);
    alloc_free(call->io->s->alloc, call, sizeof *call);
}

void server__call_io(struct server *s, void (*fn)(struct conn_set *set))
{
    for (unsigned i = 0; i < s->net.io_count; i++) {
        if (s->net.io[i].conns == NULL) continue;
        struct io_call *call = server__need(s, sizeof *call);
        *call = (struct io_call){.task = {.run = on_io_call}, .io = &s->net.io[i], .fn = fn};
        loop_post(s->net.io[i].loop, &call->task);
    }
}

/* --- by signal -------------------------------------------------------------------------------------------- */

static uint64_t stopping_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg) - s->control.stop_start_ns;
}

/* T: what upstream gives a request. A removed member gets no further entries, so its calls would
 * wait in vain, and it only lets finished responses leave. */
static uint64_t limit_ns(const struct server *s)
{
    if (atomic_load(&s->phase) == SERVER_DRAINING && atomic_load(&s->peers.removed))
        return NODE_REMOVAL_GRACE_NS;
    return server__timeout_ms(s) * 1000000ULL;
}

static bool io_idle(struct server *s)
{
    size_t open = 0;
    for (unsigned i = 0; i < s->net.io_count; i++)
        open += conn_set_open(s->net.io[i].conns);
    return open == 0;
}

/* A hand-over leaves the member without a leader for a moment. */
static bool can_renew(struct server *s)
{
    const uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    uint64_t *led_ns = &s->control.led_ns;
    if (atomic_load(&s->status.lead) != 0) *led_ns = now_ns;
    return *led_ns != 0 && now_ns - *led_ns < LEADERLESS_MS * 1000000ULL;
}

/* A client without another endpoint cannot renew again before the restart. So renewals go on for as
 * long as the stop waits for other calls, if they can. */
static void end_keepalives_last(struct server *s)
{
    bool has_work = false;
    for (unsigned i = 0; i < s->net.io_count; i++)
        has_work |= conn_set_has_work(s->net.io[i].conns);
    server__call_io(s, can_renew(s) && has_work ? conn_set_note_work : conn_set_end_keepalives);
}

static void begin_drain(struct server *s)
{
    if (!s->rejoin.again) (void)sdnotify("STOPPING=1", NULL);
    server__unlisten(s);
    atomic_store(&s->phase, SERVER_DRAINING);
    s->control.stop_start_ns = s->clock.mono_ns(s->clock.arg);
    server__lone_post(s, &s->raft.hand_over, true, RAFT_IN_HAND_OVER, true);
    server__call_io(s, conn_set_drain);
    end_keepalives_last(s);
    loop_timer_start(s->control.stop_timer, POLL_MS, POLL_MS);
}

static void stop_raft(struct server *s)
{
    atomic_store(&s->phase, SERVER_STOPPING);
    s->control.stop_start_ns = s->clock.mono_ns(s->clock.arg);
    server__call_io(s, conn_set_end_keepalives);
    server__lone_post(s, &s->raft.stop, true, RAFT_IN_STOP, true);
}

/* The store cannot take what is applied (a full disk, say); the log has it, and the next start applies it again. */
static void abandon(struct server *s)
{
    LOG(s->log, LOG_WARN, "stopping before the store has committed; the WAL contains every change");
    s->control.abandoned = true;
    atomic_store(&s->phase, SERVER_STOPPED);
    loop_stop(s->control.loop);
}

static void on_poll(void *arg)
{
    struct server *s = arg;
    bool late = stopping_ns(s) > limit_ns(s);
    switch ((enum server_phase)atomic_load(&s->phase)) {
    case SERVER_DRAINING:
        if (stopping_ns(s) > IDLE_GRACE_MS * 1000000ULL) server__call_io(s, conn_set_close_idle);
        end_keepalives_last(s);
        if (late || (io_idle(s) && atomic_load(&s->status.handed_over))) stop_raft(s);
        break;
    case SERVER_STOPPING:
        /* Apply needs the paused batch back, and starts no other; the next start continues. */
        server__compact_unpause(s);
        if (late) abandon(s);
        break;
    case SERVER_STARTING:
    case SERVER_SERVING:
    case SERVER_STOPPED: break;
    }
}

/* Level debug and back to --log-level, while it runs. */
static void toggle_level(struct server *s)
{
    enum log_level level = LOG_INFO;
    if (s->log == NULL || s->log->set_level == NULL) return;
    (void)os_log_level_parse(s->config->log_level, &level);
    s->control.debugging = !s->control.debugging;
    s->log->set_level(s->log->arg, s->control.debugging ? LOG_DEBUG : level);
    LOG(s->log, LOG_INFO, "changed the log level",
        LOGF_STR("level", s->control.debugging ? "debug" : s->config->log_level));
}

void server__on_signal(void *arg, int signum)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct server *s = arg;
    if (signum == SIGHUP) {
        reloader_force(s->net.tls.reloader);
        return;
    }
    if (signum == SIGUSR1) {
        toggle_level(s);
        return;
    }
    if (s->rejoin.again) s->control.stop_signal = signum;
    switch ((enum server_phase)atomic_load(&s->phase)) {
    case SERVER_STARTING:
    case SERVER_SERVING:
        s->control.stop_signal = signum;
        LOG(s->log, LOG_INFO, "received signal; shutting down", LOGF_INT("signal", signum));
        begin_drain(s);
        break;
    case SERVER_DRAINING: stop_raft(s); break;
    case SERVER_STOPPING: abandon(s); break;
    case SERVER_STOPPED: break;
    }
}

static const char *const removed = "the member has been permanently removed from the cluster";
static const char *const advice = "data-dir used by this member must be removed";
/* A member that --force-new-cluster has removed may have writes that the others lack. */
static const char *const keep = "move it away, and keep it";
static const char *const page =
    "see \"The member does not belong to the cluster\" in reference/messages.md";

int server__removed_error(struct server *s, struct errmsg *em)
{
    /* In the lobby no lineage is known, so there too the data may have just been restored. */
    const char *unless = health_lineage(&s->status.health).branch == 0
                             ? "; for a restored or new cluster, stop the members of the old one "
                               "instead"
                             : "";
    server__advise(s, "keep,replace");
    errmsg_set(em, "%s; the %s (%s): %s%s; %s", removed, advice, s->config->data_dir, keep, unless,
               page);
    return E_IO;
}

void server__removal_tick(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    const bool is_removed = atomic_load(&s->peers.removed);
    uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    if (server__rejoin_is_due(s)) begin_drain(s);
    int phase = atomic_load(&s->phase);
    if (!is_removed || phase > SERVER_SERVING) return;
    if (s->control.removed_ns == 0) {
        s->control.removed_ns = now_ns;
        server__call_io(s, conn_set_health_changed);
    }
    const int64_t since_ns = (int64_t)(now_ns - s->control.removed_ns);
    if (phase == SERVER_STARTING) {
        struct errmsg em = {""};
        (void)server__removed_error(s, &em);
        server__fatal(s, &em);
    } else if (node_removal_ends(since_ns, atomic_load(&s->peers.refused),
                                 (int64_t)s->config->election_timeout * 1000000)) {
        struct errmsg next;
        errmsg_set(&next, "%s; %s", keep, page);
        LOG(s->log, LOG_WARN, "server error", LOGF_STR("error", removed));
        LOG(s->log, LOG_WARN, advice, LOGF_STR("data-dir", s->config->data_dir),
            LOGF_STR("advice", next.text), LOGF_STR("advice-code", "keep,replace"));
        begin_drain(s);
    } else if (since_ns >= NODE_REMOVAL_GRACE_NS && !s->control.removal_logged) {
        s->control.removal_logged = true;
        LOG(s->log, LOG_WARN,
            "this member was removed; it runs until a voter reports the removal too, or until a "
            "timeout",
            LOGF_INT("max-election-timeouts", NODE_REMOVAL_ELECTIONS_MAX),
            LOGF_STR("advice-code", "wait"));
    }
}

static void on_stopped(struct task *t)
{
    struct server *s =
        (struct server *)(void *)((char *)t - offsetof(struct server, control.stopped_task));
    atomic_store(&s->phase, SERVER_STOPPED);
    loop_stop(s->control.loop);
}

int server__stop_init(struct server *s)
{
    s->control.stopped_task.run = on_stopped;
    return loop_timer_open(s->control.loop, on_poll, s, &s->control.stop_timer);
}

/* --- taking down ------------------------------------------------------------------------------------------ */

static void close_timers(struct server *s)
{
    struct loop_timer *const timers[] = {s->control.tick_timer,  s->control.deadline_timer,
                                         s->control.stop_timer,  s->control.compact_timer,
                                         s->control.pause_timer, s->pressure.timer};
    for (size_t i = 0; i < sizeof timers / sizeof *timers; i++) {
        if (timers[i] != NULL) loop_timer_close(timers[i]);
    }
    if (s->control.signals != NULL) signals_close(s->control.signals);
}

/* No request is read after this; what they asked for comes home later. */
static void end_io(struct server *s)
{
    for (unsigned i = 0; i < s->net.io_count; i++) {
        struct io_thread *io = &s->net.io[i];
        if (!io->started) continue;
        loop_stop(io->loop);
        thread_join(&io->thread);
    }
    for (unsigned i = 0; i < s->net.io_count; i++) {
        if (s->net.io[i].conns == NULL) continue;
        loop_run_once(s->net.io[i].loop); /* sockets that were on their way */
        conn_set_close(s->net.io[i].conns);
    }
}

static bool is_quiet(struct server *s)
{
    for (unsigned i = 0; i < s->net.io_count; i++) {
        struct conn_set *set = s->net.io[i].conns;
        if (set != NULL && (conn_set_pending(set) > 0 || conn_set_open(set) > 0)) return false;
    }
    if (!workers_idle(s->workers)) return false;
    return !s->actors_ready || (actor_idle(&s->raft.actor) && actor_idle(&s->apply.actor));
}

/* Runs what the ended threads have left in the queues. */
static bool run_rest(struct server *s)
{
    int round = 0;
    do {
        workers_run_late(s->workers);
        for (unsigned i = 0; i < s->net.io_count; i++)
            loop_run_once(s->net.io[i].loop);
        if (s->control.loop != NULL) loop_run_once(s->control.loop);
    } while (!is_quiet(s) && ++round < QUIET_ROUNDS_MAX);
    for (unsigned i = 0; i < s->net.io_count; i++)
        loop_run_once(s->net.io[i].loop); /* answers to nobody: freed there */
    if (s->control.loop != NULL) loop_run_once(s->control.loop);
    return is_quiet(s);
}

bool server__take_down(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    server__unlisten(s);
    close_timers(s);
    if (s->actors_ready) server__lone_post(s, &s->raft.stop, true, RAFT_IN_STOP, true);
    if (s->peers.transport != NULL) peer_transport_stop(s->peers.transport);
    job_threads_stop(&s->job_threads);
    end_io(s);
    server__auth_join(s);
    workers_stop(s->workers);
    server__wal_stop(s);
    server__store_stop(s);
    if (!run_rest(s)) {
        LOG(s->log, LOG_WARN, "some tasks have not finished; exiting without freeing their memory");
        return false;
    }
    workers_free(s->workers);
    if (s->actors_ready) {
        actor_deinit(&s->raft.actor);
        actor_deinit(&s->apply.actor);
    }
    for (unsigned i = 0; i < s->net.io_count; i++)
        conn_set_free(s->net.io[i].conns);
    v2_shared_free(s->net.limits.v2);
    rpc_hub_free(s->face.member.hub);
    server__maintenance_stop(s);
    peer_transport_free(s->peers.transport);
    membership_unref(s->peers.joined);
    server__unboot(s);
    pulse_close(&s->control.pulse);
    for (unsigned i = 0; i < s->net.io_count; i++)
        loop_free(s->net.io[i].loop);
    return true;
}
