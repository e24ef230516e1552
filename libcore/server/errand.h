/* Errands: rare jobs that block for long, such as snapshot transfers. Each has a thread of its own,
 * so that it never holds up the workers. */
#ifndef SERVER_ERRAND_H
#define SERVER_ERRAND_H

#include "os/thread.h"
#include "rpc/rpc.h"

struct server;

enum { ERRANDS_MAX = 16 }; /* at once; upstream's limit for snapshots that wait to be sent */

struct errands {
    struct mutex mutex;
    struct errand {
        struct thread thread;
        void (*run)(void *arg); /* NULL: the slot is free */
        void *arg;
        atomic_bool finished;
    } slots[ERRANDS_MAX];
    bool closed;
};

void errands_init(struct errands *e);
void errands_deinit(struct errands *e);

/* Runs `run(arg)` on a new thread. Any thread.
 * Errors: E_BUSY ERRANDS_MAX are running; E_STOPPED; those of thread_start(). */
int errands_start(struct errands *e, const char *name, void (*run)(void *arg), void *arg);

/* Refuses new errands and waits for the running ones. Control thread. */
void errands_stop(struct errands *e);

/* Submits `ask` to the member and blocks until it is answered; returns the answer's error. Takes
 * `entry`, which with `request_id` is for proposals only. For errands. */
int server__await(struct server *s, enum rpc_ask ask, struct rcbuf *entry, uint64_t request_id);

#endif
