/* Threads for what may take long. The member's own jobs, such as reading the WAL for a follower or
 * planning a compaction, and those of clients' requests have a pool each, so that no number of
 * hashes, backups or reads from the disk holds up the former. */
#ifndef SERVER_WORKER_H
#define SERVER_WORKER_H

#include "base/alloc.h"
#include "base/errmsg.h"
#include "base/list.h"

struct workers;

/* A job; the caller's, borrowed until `run` is called. `run` may free it. */
struct work {
    struct list link;
    void (*run)(struct work *w);
};

/* Starts pools that suit `cores` processors (0: unknown); workers_stop() ends them.
 * Errors: E_NOMEM, E_BUSY. */
int workers_start(const struct alloc *alloc, unsigned cores, struct workers **out,
                  struct errmsg *em);

/* Queue a job of the member, or of a request. The jobs of a pool start in order. Any thread. */
void workers_put(struct workers *w, struct work *job);
void workers_put_request(struct workers *w, struct work *job);

/* The functions below are for one thread, and allow NULL. */

/* Finishes the queued jobs, then ends the threads. Jobs may still be queued afterwards. */
void workers_stop(struct workers *w);

/* After the stop, when no other thread is left to queue a job: runs the late jobs on the caller's
 * thread, and tells whether there are none. */
void workers_run_late(struct workers *w);
bool workers_idle(const struct workers *w);

/* The workers must be stopped and idle. */
void workers_free(struct workers *w);

#endif
