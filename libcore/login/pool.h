/* Threads for password hashing, with a bounded queue that is fair between sources.
 *
 * Sources take turns, so a job waits for at most one job of every other source, however many those
 * have queued. When the queue is full, the source with the most jobs loses its newest.
 *
 * A source with more than LOGIN_BACKLOG_MAX jobs waiting floods, until it has none. Its jobs come
 * after all others and run at the lowest priority, so that they take no processor from requests. */
#ifndef LOGIN_POOL_H
#define LOGIN_POOL_H

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/list.h"

enum { LOGIN_THREADS_MAX = 4, LOGIN_BACKLOG_MAX = 32, LOGIN_QUEUE_MAX = 1024 };

struct login_job {
    struct list link; /* first; the pool's */
    /* Called exactly once: with 0 on a thread of the pool, to do the work; or with an error on the
     * thread of some login_pool_put(). Errors: E_TOO_MANY_REQUESTS, E_NOMEM, E_BUSY. */
    void (*run)(struct login_job *job, int rc);
};

struct login_pool;

/* Gives a pool that runs up to `thread_count` jobs at once, besides a flood's jobs that began
 * earlier. Threads start when they are needed. `alloc` must be usable from any thread.
 * Errors: E_NOMEM. */
int login_pool_new(const struct alloc *alloc, unsigned thread_count, struct login_pool **out);

/* Runs the jobs that are queued and ends the threads. NULL is allowed. */
void login_pool_free(struct login_pool *p);

/* Queues a job, which is borrowed until it runs. `address` is "HOST:PORT"; jobs of one host have
 * one source. Any thread. */
void login_pool_put(struct login_pool *p, struct bytes address, struct login_job *job);

#endif
