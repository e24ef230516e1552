/* Puts the member's jobs under its budget for background I/O (base/pace.h), and reports the
 * progress of long writes, so that a disk that is merely slow does not count as hung. */
#ifndef SERVER_UPKEEP_PACE_H
#define SERVER_UPKEEP_PACE_H

#include "base/pace.h"
#include "server/count.h"

struct server;

/* A stretch of work on one thread. In the caller's storage, and not to be moved. */
struct server_job {
    uint64_t yielded_ns; /* in steps that were kept small for the WAL */
    bool bulk;           /* the caller sets it if the job commits only large values */
    /* Private. */
    struct pace_steps steps;
    struct server *s;
    struct disk_calls *calls;
    uint64_t step_ns; /* when the last step began */
    bool yields;
};

/* Until server__job_end(), the calling thread's file writes and read-ahead yield to the WAL. If
 * `calls` is not NULL, the job counts as a call of the disk that begins again after each step. A
 * job with the WAL's own calls never yields. Jobs do not nest. */
void server__job_begin(struct server *s, struct server_job *job, struct disk_calls *calls);
void server__job_end(struct server_job *job);

/* Returns true while no background work may be slowed down: the member stops, or lacks space. Any
 * thread. */
bool server__hurries(const struct server *s);

#endif
