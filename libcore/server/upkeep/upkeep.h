/* The work that keeps a member's files within their disk, without a client asking for it.
 *
 * The store and the WAL only grow unless something trims them. At each tick, the control loop
 * checks what is due. maintenance.c asks the policies of the module `maintenance`, and then
 * requests a compaction, a defragmentation or the end of an alarm, as a client would. purge.c has a
 * worker remove old WAL segments and .snap files. It keeps those that an absent member or an
 * archiver still needs, and pulse.c tells the archiver how far the cluster has come.
 *
 * If the disk fills all the same, space.h refuses writes early enough that the accepted ones can be
 * stored, and keeps reserves with which the member can still free space. store_format.h converts
 * a store that has an older format.
 *
 * Long jobs share the disk with the WAL, whose syncs every write waits for. pace.h puts them under
 * one budget for background I/O.
 *
 * Thread: the control thread, unless a comment says otherwise. */
#ifndef SERVER_UPKEEP_UPKEEP_H
#define SERVER_UPKEEP_UPKEEP_H

#include <stdatomic.h>

#include "maintenance/compaction.h"
#include "maintenance/quota.h"
#include "maintenance/reclaim.h"
#include "rpc/rpc.h"
#include "server/worker.h"

struct server;

/* Scheduled work; see maintenance.c. */
struct upkeep {
    struct maintenance_compaction compaction;
    /* The revision and start time of the compaction in flight; 0 without a compaction. */
    int64_t compact_rev, compact_start_ns;
    struct work save; /* writes `compaction.saved`; a worker's while `saving` */
    atomic_bool saving;
    struct maintenance_reclaim reclaim;
    struct maintenance_quota quota; /* zeroed without --quota-compaction */
    int64_t quota_rev;              /* of its last proposal */
    struct rpc_wait compact, quota_compact, defragment, disarm;
};

/* Tracks which WAL segments are kept because an archiver has not copied them yet (purge.c). A
 * position is a segment's number plus 1. */
struct archiver {
    bool follows;      /* an archiver was present at the last tick */
    uint64_t position; /* the archiver's last reported position; 0: none yet */
    uint64_t seen_ns;
    uint64_t harmless_ns;      /* when space last sufficed, or no segment was kept */
    _Atomic uint64_t granted;  /* segments are kept from this position on; 0: none are */
    _Atomic uint64_t kept_for; /* `granted` at the last purge; 0 if that kept no segment */
};

/* --- maintenance.c, server/defragment.c --- */

/* Begins the scheduled work that the flags ask for. Errors: E_CONFIG, E_NOMEM. */
int server__maintenance_start(struct server *s, struct errmsg *em);
/* Defragments or clears the member's alarm, if that is due. Control loop, at each tick. */
void server__maintenance_tick(struct server *s);
/* Saves the schedule of compactions, and frees it. When no other thread runs. */
void server__maintenance_stop(struct server *s);
/* Before anything runs. Errors: as backend_lmdb_compact(). */
int server__boot_defragment(struct server *s, struct errmsg *em);

/* --- pulse.c, purge.c --- */

/* Starts a linearizable read if an archiver is present, and then publishes the applied index to the
 * archiver (os/pulse.h). Called at each tick. */
void server__pulse_tick(struct server *s);
/* Starts a worker that removes old files, if a purge is due. Called at each tick. */
void server__purge_tick(struct server *s);
/* Removes the WAL segments that are not kept for --max-wals, an absent member or an archiver.
 * Blocks. A worker or the WAL thread. */
void server__purge_wal(struct server *s);

#endif
