/* The corruption checks: gathers hashes from the members and raises the alarms that
 * node/node_corrupt.h decides on. Checks run on a job thread, one at a time. */
#ifndef SERVER_HEALTH_CORRUPT_H
#define SERVER_HEALTH_CORRUPT_H

#include <stdatomic.h>

#include "mvcc/compact.h"
#include "node/node_corrupt.h"

struct server;

struct corrupt_checks {
    atomic_bool running;
    atomic_bool initial_pending; /* the member neither ticks nor serves clients meanwhile */
    uint64_t periodic_due_ns, compact_due_ns; /* control loop; 0: the check is off */
    int64_t checked_rev; /* job thread: the last compaction whose hash was equal on all members */
};

/* Schedules the checks, and starts the initial one if its gate is on and the store has peers.
 * Control thread. Errors: as job_threads_start(). */
int server__corrupt_start(struct server *s);

/* Starts a check that is due. Control loop, at each tick. */
void server__corrupt_tick(struct server *s);

/* Computes HashKV, blocking. Errors: E_STOPPED, and those of mvcc_hash_open() and _step(). */
int server__hash_kv(struct server *s, int64_t revision, struct mvcc_hash_answer *out);

/* Compares this member's hash with those of the others, blocking. Errors: as server__hash_kv(). */
int server__compare_hashes(struct server *s, enum node_agreement *out);

/* Returns true unless the member is damaged or diverged, so its hash would mislead. Any thread. */
bool server__is_sound(struct server *s);

#endif
