/* Disk space: the member accepts only what it can store, and keeps reserves for a full disk.
 *
 * Three steps stand between a filling disk and a failed write:
 *
 *   1. Admission. A request that grows the store is refused, and NOSPACE raised, unless the free
 *      space covers it and everything accepted before it, without touching the reserves.
 *   2. Reservation. Before the WAL thread writes an entry, its space in the WAL is allocated and
 *      the ballast file is large enough for all entries that the store has not committed. Another
 *      program that fills the disk can therefore not take what an acknowledged write needs.
 *   3. Stall. An entry that cannot be reserved waits, and the member neither acknowledges, votes
 *      nor campaigns until space returns.
 *
 * A member that has been low turns frugal: it uses small WAL segments, takes a snapshot after each
 * and deletes the older ones. That frees space for deletes, compaction and defragmentation.
 * node/node_space.h says what fits, and health/condition.h whether a low disk raises NOSPACE or
 * makes the member step aside. See doc/decisions/store.md. */
#ifndef SERVER_UPKEEP_SPACE_H
#define SERVER_UPKEEP_SPACE_H

#include <stdatomic.h>

#include "node/node_raft.h"
#include "node/node_space.h"
#include "os/thread.h"
#include "rpc/rpc.h"
#include "rpc/send/reader.h"
#include "server/count.h"
#include "snap/datadir.h"

struct server;

enum {
    SPACE_POLL_MS = 200,       /* between two measurements of an idle member */
    SPACE_POLL_RARE_MS = 1000, /* the same while there is plenty of room */
    SPACE_MARKS_MAX = 64       /* positions in the WAL that are remembered; later ones are merged */
};

/* Entries in the WAL that the store has not committed, by what they may take there. */
struct space_backlog {
    struct mutex mutex;
    struct space_mark {
        raft_index index;
        uint64_t bytes; /* of the entries after the previous mark, up to `index` */
    } marks[SPACE_MARKS_MAX];
    size_t count;
    _Atomic uint64_t bytes; /* of all marks */
};

struct space {
    /* Guards the ballast, the handle of the WAL, and the fields that are not atomic. */
    struct mutex mutex;
    char ballast_path[DATADIR_PATH_BYTES_MAX + sizeof "/ballast"];
    bool same_disk; /* of the WAL and the store */
    bool low;
    uint64_t written_bytes; /* since the last measurement */
    uint64_t measured_ns, ballast_needed_ns, snapshot_asked_ns;
    struct space_backlog backlog;
    bool alarm_recorded;       /* member/disk-alarm exists; the store thread's, without the mutex */
    bool others_recorded;      /* likewise member/disk-alarm-of-others */
    struct disk_calls resizes; /* of the ballast */

    _Atomic uint64_t ballast_bytes, wal_room;
    _Atomic int64_t room;       /* for growth, as last measured */
    _Atomic int64_t admitted;   /* and what has been admitted but is not in the WAL yet */
    _Atomic int64_t store_room; /* on the store's disk alone, as last measured */
    atomic_bool refused;        /* a request was, since the last measurement */
    atomic_bool frugal;
    atomic_bool ample;
    atomic_bool lent;          /* to a defragmentation: the reserves are not refilled */
    atomic_bool alarm;         /* NOSPACE is active, and CORRUPT is not */
    atomic_bool wal_stalled;   /* step 3 */
    atomic_bool store_short;   /* a commit has failed for lack of space and is being retried */
    atomic_bool store_stalled; /* and the reserves had nothing left for it */

    struct rpc_readers readers; /* what unread responses hold */
};

/* --- life: the control thread, while no other runs --- */

void server__space_init(struct server *s);
void server__space_deinit(struct server *s);
/* Before any file is opened: releases a little ballast if the disk is too full for a start. */
void server__space_before_boot(struct server *s);
/* With the WAL and the store open: measures, and creates the ballast if there is space. */
void server__space_start(struct server *s);
/* Prepares and returns `space.readers`, for a member that may use `memory_bytes` (0: no limit). */
struct rpc_readers *server__space_readers(struct server *s, uint64_t memory_bytes);

/* --- admission: any thread --- */

/* Decides about a request that grows the store by `cost` (apply/check.h). */
enum rpc_space server__space_admit(void *server, uint64_t cost);
/* Returns true if `bytes` more fit, beside the reserves, for a snapshot that is being received.
 * Otherwise the WAL frees what it can for the leader's next attempt. */
bool server__space_takes_snapshot(struct server *s, uint64_t bytes);
/* Notes a new version of the alarms. */
void server__space_alarms(struct server *s, const struct alarms *alarms);
/* Asks the file systems, and publishes `space.room` and `space.ample`. */
struct node_space_facts server__space_measure(struct server *s);

/* --- the WAL thread, which holds `space.mutex` whenever it uses the WAL --- */

/* Reserves for one write; `p` is NULL for a snapshot record. Returns 0, E_NOSPACE (try again
 * later), or another error of the disk. */
int server__space_reserve(struct server *s, const struct node_persist *p, struct errmsg *em);
/* Counts entries up to `index` that will take `bytes` in the store. */
void server__space_written(struct server *s, raft_index index, uint64_t bytes);
/* Measures if that is due, and maintains the reserves. `idle`: no write is waiting.
 * Errors: as wal_save(). */
int server__space_tend(struct server *s, bool idle, struct errmsg *em);
/* Returns how long an idle member may go without server__space_tend(). Any thread. */
uint64_t server__space_poll_ms(const struct server *s);
/* Reports the beginning or the end of step 3. Call it without the mutex. */
void server__space_stall(struct server *s, bool stalled);

/* --- the store thread --- */

/* Before a commit: keeps the files member/disk-alarm* while the alarms are for a disk. A
 * start needs them once the store has the alarm's entry. The next commit retries a failure. */
void server__space_record_alarm(struct server *s);
/* A commit has succeeded; the store holds the entries up to `index`, if that is not 0. */
void server__space_committed(struct server *s, raft_index index);
/* A commit has failed for lack of space. Returns false when the reserves have none to give. */
bool server__space_release(struct server *s);
/* Frees `bytes` for the copy of a defragmentation, until server__space_repay().
 * Errors: E_NOSPACE, `em` names the amounts. */
int server__space_lend(struct server *s, uint64_t bytes, struct errmsg *em);
void server__space_repay(struct server *s);

#endif
