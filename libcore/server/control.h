/* The control loop, on the main thread: signals, accept, ticks, start and stop. */
#ifndef SERVER_CONTROL_H
#define SERVER_CONTROL_H

#include <stdatomic.h>

#include "maintenance/compaction.h"
#include "maintenance/reclaim.h"
#include "os/loop.h"
#include "os/pulse.h"
#include "os/signal.h"
#include "server/conn.h"
#include "server/item.h"
#include "server/worker.h"

struct server;

enum server_phase {
    SERVER_STARTING,
    SERVER_SERVING,
    SERVER_DRAINING,
    SERVER_STOPPING,
    SERVER_STOPPED
};

/* Scheduled work; see maintenance.c. */
struct upkeep {
    struct maintenance_compaction compaction;
    int64_t compact_rev, compact_start_ns; /* of the compaction in flight; 0: there is none */
    struct maintenance_reclaim reclaim;
    struct rpc_wait compact, defragment, disarm;
};

/* The WAL segments that stay for an archiver (purge.c). Positions are a segment's number plus 1. */
struct archiver {
    bool follows;      /* at the last tick */
    uint64_t position; /* when it was last seen; 0: never */
    uint64_t seen_ns;
    uint64_t harmless_ns;      /* when there last was space, or no segment was kept */
    _Atomic uint64_t granted;  /* the position from which segments stay; 0: none do */
    _Atomic uint64_t kept_for; /* `granted` at the last purge, if that kept any; otherwise 0 */
};

struct control {
    struct loop *loop;
    struct loop_timer *tick_timer, *deadline_timer, *stop_timer;
    struct task arm_deadline; /* sets the timer for apply's deadline */
    atomic_bool arm_queued;
    _Atomic int64_t deadline_ns;
    struct loop_timer *pause_timer;      /* --compaction-sleep-interval */
    struct compact_item *compact_paused; /* waits for it */
    struct loop_timer *compact_timer;    /* NULL: history is compacted on request only */
    struct upkeep upkeep;
    struct pulse pulse; /* for an archiver; see pulse.c */
    struct archiver archiver;
    struct rpc_wait pulse_read;
    int64_t pulse_read_ms; /* when that began; 0: none is in flight */
    struct work purge;     /* of old .snap files */
    atomic_bool purging;   /* a worker has `purge` */
    atomic_bool wal_kept;  /* segments beyond --max-wals were kept for a member */
    uint64_t purge_due_ns;
    _Atomic int64_t stalled_ns; /* health_stall.longest_ns at the last tick */
    struct signals *signals;
    struct task ready_task, stopped_task, fatal_task;
    atomic_bool
        published;       /* clients are served once the initial corruption check has passed, too */
    bool said_ready;     /* in the log output */
    uint64_t removed_ns; /* when it learnt of its removal; 0: it has not */
    bool removal_logged; /* it has said why it still runs */
    int stop_signal;
    bool debugging;         /* SIGUSR1 has switched the log to level debug */
    uint64_t stop_start_ns; /* of the phase DRAINING or STOPPING */
    bool idle_closed;       /* draining: connections without a call were told to go */
    bool abandoned;         /* the store could not commit in time: everything is left as it is */
};

/* Lets each io thread call `fn` for its connections. Any thread. */
void server__call_io(struct server *s, void (*fn)(struct conn_set *set));
/* Prepares the control loop's side of a stop. Errors: E_NOMEM. */
int server__stop_init(struct server *s);
void server__on_signal(void *arg, int signum);
/* Stops a member that was removed from the cluster, or must rejoin it. At each tick. */
void server__removal_tick(struct server *s);
/* Shows an archiver that the member is current. At each tick. */
void server__pulse_tick(struct server *s);
/* Removes old files when that is due. At each tick. */
void server__purge_tick(struct server *s);
/* Removes the WAL segments that neither --max-wals nor a member that is away keeps. A worker. */
void server__purge_wal(struct server *s);
/* Ends all threads and frees everything that start() made, from whatever point it reached. False when something did not
 * come home: all threads have ended, and the memory is left as it is. */
bool server__take_down(struct server *s);

#endif
