/* How full memory and the store are: when what is refused, and what is told.
 *
 * Memory is what the process has of its own (anonymous, resident): the index, the runs not yet written, connections, answers under
 * way. Pages of files do not count, for the system takes them back. With --memory-limit it is looked at every
 * PRESSURE_LOOK_MS. At 90 % of the limit what is large or lasts is refused (new streams, watchers, long ranges), at the
 * limit also what grows the store, and large answers that nobody reads are ended; each ends 5 % further down, so that nothing flutters. What frees memory or tells
 * an operator what to do always goes on: deletes, compaction, revokes, keepalives, status, alarms, reads of single keys. */
#ifndef SERVER_PRESSURE_H
#define SERVER_PRESSURE_H

#include "base/log_limit.h"
#include "node/node_admit.h"
#include "os/loop.h"
#include "rpc/rpc.h"
#include "server/worker.h"

enum { PRESSURE_LOOK_MS = 20 };

/* Bytes written or listed: all so far, and the most of one interval since a burst last ended. */
struct pressure_burst {
    uint64_t total_bytes, most_bytes;
};

struct pressure {
    struct node_admit admit;
    _Atomic int reserve;                 /* enum node_reserve_stage; the control loop sets it */
    struct log_limit reserve_lines;      /* control loop */
    int reserve_logged;                  /* control loop: the stage of that line */
    uint64_t refused_seen;               /* control loop: `refused` at the last measurement */
    _Atomic int quota_warning;           /* 0, 80, 90; the store thread sets it */
    _Atomic int shed;                    /* enum rpc_shed; the control loop sets it */
    _Atomic uint64_t refused;            /* for it */
    _Atomic uint64_t spooled_bytes;      /* rpc/rpc_spool.h */
    struct loop_timer *timer;            /* NULL: there is no limit */
    uint64_t trimmed_ns;                 /* control loop: when freed memory last went back */
    _Atomic uint64_t streamed;           /* bytes of RangeStream; the I/O threads add */
    struct pressure_burst writes, lists; /* control loop */
    uint64_t burst_ns;                   /* control loop: when their last interval began */
    bool burst_ended;                    /* control loop: at its last tick */
    struct work trim;                    /* a worker's while `trimming` */
    atomic_bool trimming;
};

struct server;

/* What is refused next, when `now` is refused and `used` of `limit` bytes (not 0) are used. Pure. */
enum rpc_shed pressure_shed(enum rpc_shed now, uint64_t used, uint64_t limit);

/* The warning that stands next (0, 80 or 90: per cent of the quota), when `now` stands: up at once, down 2 % below. Pure. */
unsigned pressure_warning(unsigned now, uint64_t used, uint64_t quota);

/* Ends an interval, after which there have been `total_bytes`. Returns true once when a burst is
 * over. Pure. */
bool pressure_burst_ends(struct pressure_burst *b, uint64_t total_bytes);

/* Sets `admit` up, once the node exists. Returns it, or NULL if it would never refuse a write. */
struct node_admit *server__admit_init(struct server *s);

/* Reports the stage of the quota's reserve, and returns freed memory to the system after a burst;
 * the heap would keep all that its runs or chunks have touched. Control loop. */
void server__pressure_tick(struct server *s);

/* Begins to look at memory, if there is a limit. Control loop. Errors: E_NOMEM. */
int server__pressure_start(struct server *s, struct errmsg *em);

/* The store has `bytes`, as the quota counts them: tells when that crosses 80 or 90 % of it. Store thread, or before it
 * runs. */
void server__note_quota(struct server *s, uint64_t bytes);

#endif
