/* The control loop handles signals, accepts connections, sends ticks, and starts and stops the
 * member.
 *
 * Thread: the main thread, unless a comment says otherwise. */
#ifndef SERVER_CONTROL_H
#define SERVER_CONTROL_H

#include <stdatomic.h>

#include "os/loop.h"
#include "os/pulse.h"
#include "os/signal.h"
#include "server/conn.h"
#include "server/item.h"
#include "server/upkeep/upkeep.h"
#include "server/worker.h"

struct server;

enum server_phase {
    SERVER_STARTING,
    SERVER_SERVING,
    SERVER_DRAINING,
    SERVER_STOPPING,
    SERVER_STOPPED
};

struct control {
    struct loop *loop;
    struct loop_timer *tick_timer, *deadline_timer, *stop_timer;
    struct task arm_deadline; /* sets the timer for apply's deadline */
    atomic_bool arm_queued;
    _Atomic int64_t deadline_ns;
    struct loop_timer *pause_timer;      /* --compaction-sleep-interval */
    struct compact_item *compact_paused; /* waits for `pause_timer` */
    struct loop_timer *compact_timer;    /* NULL: history is compacted on request only */
    struct upkeep upkeep;
    struct pulse pulse; /* for an archiver; see upkeep/pulse.c */
    struct archiver archiver;
    struct rpc_wait pulse_read;
    int64_t pulse_read_ms; /* when `pulse_read` began; 0: no read is in flight */
    struct work purge;     /* removes old .snap files and WAL segments */
    atomic_bool purging;   /* a worker has `purge` queued or running */
    atomic_bool wal_kept;  /* segments beyond --max-wals were kept for a member */
    uint64_t purge_due_ns;
    _Atomic int64_t stalled_ns; /* health_stall.longest_ns at the last tick */
    struct signals *signals;
    struct task ready_task, stopped_task, fatal_task;
    /* The member has published its attributes through raft. Serving clients also waits for the
     * initial corruption check. */
    atomic_bool published;
    uint64_t published_ns;
    struct task version_task; /* posted once, when the cluster has a version */
    bool version_posted;      /* the apply actor's */
    bool said_ready;          /* the ready message has been logged */
    size_t said_missing;      /* the number of initial members in the last STATUS= */
    uint64_t removed_ns;      /* when the member learnt of its removal; 0: not removed */
    bool removal_logged;      /* the reason for running after removal has been logged */
    int stop_signal;
    bool debugging;         /* SIGUSR1 has switched the log to level debug */
    uint64_t stop_start_ns; /* when the phase DRAINING or STOPPING began */
    uint64_t led_ns;        /* when the drain last saw a leader; 0: never */
    /* The stop skips server__take_down(), for example because the store could not commit in
     * time. */
    bool abandoned;
};

/* Makes each I/O thread call `fn` with its set of connections. Does not wait. Any thread. */
void server__call_io(struct server *s, void (*fn)(struct conn_set *set));
/* Prepares the control loop's side of a stop. Errors: E_NOMEM. */
int server__stop_init(struct server *s);
/* Handles a signal; `arg` is the server. SIGHUP reloads the certificates, and SIGUSR1 toggles the
 * log level. Any other signal begins a stop, or skips the current phase of a stop. */
void server__on_signal(void *arg, int signum);
/* Stops a member that was removed from the cluster or must rejoin. Called at each tick. */
void server__removal_tick(struct server *s);
/* Joins all threads and frees everything that the start has created, also after a failed start.
 * Returns false if some task has not finished; the memory is then not freed, because the task may
 * still refer to it. */
bool server__take_down(struct server *s);

#endif
