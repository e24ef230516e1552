/* Threads for rare jobs that block for long, such as snapshot transfers. Each job has a thread of
 * its own, so that the workers stay free. */
#ifndef SERVER_JOB_THREADS_H
#define SERVER_JOB_THREADS_H

#include "os/thread.h"
#include "rpc/rpc.h"

struct server;

enum { JOB_THREADS_MAX = 16 }; /* at once; upstream's limit for snapshots that wait to be sent */

struct job_threads {
    struct mutex mutex;
    struct job_thread {
        struct thread thread;
        void (*run)(void *arg); /* NULL: the slot is free */
        void *arg;
        atomic_bool finished;
    } slots[JOB_THREADS_MAX];
    bool closed;
};

void job_threads_init(struct job_threads *jobs);
void job_threads_deinit(struct job_threads *jobs);

/* Runs `run(arg)` on a new thread. Any thread.
 * Errors: E_BUSY JOB_THREADS_MAX are running; E_STOPPED; those of thread_start(). */
int job_threads_start(struct job_threads *jobs, const char *name, void (*run)(void *arg),
                      void *arg);

/* Refuses new jobs and waits for the running ones. Control thread. */
void job_threads_stop(struct job_threads *jobs);

/* Submits `ask` to the member and blocks until it is answered; returns the answer's error. Takes
 * `entry`, which with `request_id` is for proposals only. For job threads. */
int server__await(struct server *s, enum rpc_ask ask, struct rcbuf *entry, uint64_t request_id);

#endif
