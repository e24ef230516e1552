/* How full memory and the store are: when what is refused, and what is told.
 *
 * Memory is what the process has of its own (anonymous, resident): the index, the runs not yet written, connections, answers under
 * way. Pages of files do not count, for the system takes them back. With --memory-limit it is looked at every
 * PRESSURE_LOOK_MS. At 90 % of the limit what is large or lasts is refused (new streams, watchers, long ranges), at the
 * limit also what grows the store, and large answers that nobody reads are ended; each ends 5 % further down, so that nothing flutters. What frees memory or tells
 * an operator what to do always goes on: deletes, compaction, revokes, keepalives, status, alarms,
 * reads of single keys.
 *
 * Apart from that limit, a deletion must fit into the cgroup (rpc/admit/deletion.c). */
#ifndef SERVER_PRESSURE_H
#define SERVER_PRESSURE_H

#include "base/log_limit.h"
#include "node/node_admit.h"
#include "os/loop.h"
#include "rpc/rpc.h"
#include "server/worker.h"

enum { PRESSURE_LOOK_MS = 20 };

struct pressure {
    struct node_admit admit;
    _Atomic int reserve;            /* enum node_reserve_stage; the control loop sets it */
    struct log_limit reserve_lines; /* control loop */
    int reserve_logged;             /* control loop: the stage of that line */
    _Atomic uint64_t limit;         /* 0: none; the control loop sets it */
    _Atomic uint64_t cgroup_limit;  /* what "auto" meant when a worker last checked */
    uint64_t refused_seen;          /* control loop: `refused` at the last measurement */
    _Atomic int quota_warning;      /* 0, 80, 90; the store thread sets it */
    _Atomic int shed;               /* enum rpc_shed; the control loop sets it */
    _Atomic uint64_t refused;       /* for it */
    struct loop_timer *timer;       /* NULL: there can be no limit */
    uint64_t trimmed_ns;            /* control loop: when freed memory last went back */
    uint64_t tidied_ns;             /* control loop: when the I/O threads last freed blocks */
    bool tidying;                   /* control loop: that was at its last tick */
    bool files_in_memory;           /* the store or the WAL is on tmpfs; set at the start */
    struct work trim;               /* a worker's while `trimming` */
    bool urgent;                    /* likewise: memory is short, so any gain counts */
    int64_t least_slack;            /* likewise; see pressure_wants_trim() */
    atomic_bool trimming;
    /* Any thread sets it. LMDB's pages count as slack whether it holds them or has freed them, so
     * pressure_wants_trim() does not notice when a replaced store is closed. */
    atomic_bool store_closed;
    /* The size of the present store's largest commit. LMDB keeps that much memory until the store
     * is replaced. The store thread sets it. */
    _Atomic uint64_t lmdb_bytes;
};

struct server;

/* What is refused next, when `now` is refused and `used` of `limit` bytes (not 0) are used. Pure. */
enum rpc_shed pressure_shed(enum rpc_shed now, uint64_t used, uint64_t limit);

/* The warning that stands next (0, 80 or 90: per cent of the quota), when `now` stands: up at once, down 2 % below. Pure. */
unsigned pressure_warning(unsigned now, uint64_t used, uint64_t quota);

/* Returns true if the heap should be trimmed. Slack is what is resident but not in use, and a trim
 * can gain only what it has grown by. `*least_slack` is the least since the last trim. Pure. */
bool pressure_wants_trim(int64_t *least_slack, uint64_t resident, uint64_t used);

/* Sets `admit` up, once the node exists. Returns it. */
struct node_admit *server__admit_init(struct server *s);

/* Reports the stage of the quota's reserve. Every few seconds it empties the pools, and returns
 * freed memory to the system if there is enough of it, and lets --memory-limit=auto follow the
 * cgroup. The buffers keep the sizes that they got at the start. Control loop. */
void server__pressure_tick(struct server *s);

/* Measures the memory that the limit counts. Where the system does not report anonymous memory,
 * that is what the member and LMDB have allocated. Any thread. Errors: E_IO without /proc. */
int server__memory_used(const struct server *s, uint64_t *out);

/* Begins to look at memory, if there is a limit. Control loop. Errors: E_NOMEM. */
int server__pressure_start(struct server *s, struct errmsg *em);

/* Returns the quota in force; a negative number if there is none. Any thread. */
int64_t server__quota_bytes(const struct server *s);
/* The store has `bytes`, as the quota counts them: tells when that crosses 80 or 90 % of it. Store thread, or before it
 * runs. */
void server__note_quota(struct server *s, uint64_t bytes);

#endif
