/* A pool is one queue under one lock, and threads that take from its front. Jobs are long and few:
 * the lock is never hot. */
#include "server/worker.h"

#include "base/assert.h"
#include "base/err.h"
#include "os/thread.h"

enum { WORKERS_MIN = 2, WORKERS_MAX = 16 };

struct crew {
    struct mutex mutex;
    struct cond filled;
    struct list jobs;
    bool stopping;
    unsigned count;
    struct thread threads[WORKERS_MAX];
};

struct workers {
    const struct alloc *alloc;
    struct crew member, requests;
};

static struct work *next_job(struct crew *w)
{
    mutex_lock(&w->mutex);
    while (list_empty(&w->jobs) && !w->stopping)
        cond_wait(&w->filled, &w->mutex);
    struct list *at = list_empty(&w->jobs) ? NULL : list_pop_front(&w->jobs);
    mutex_unlock(&w->mutex);
    return at == NULL ? NULL : (struct work *)(void *)((char *)at - offsetof(struct work, link));
}

static void run_jobs(struct crew *w)
{
    for (struct work *job = next_job(w); job != NULL; job = next_job(w))
        job->run(job);
}

static void run(void *arg)
{
    thread_give_way();
    run_jobs(arg);
}

static void crew_init(struct crew *w)
{
    mutex_init(&w->mutex);
    cond_init(&w->filled);
    list_init(&w->jobs);
}

static int crew_start(struct crew *w, unsigned count, struct errmsg *em)
{
    while (w->count < WORKERS_MIN || (w->count < count && w->count < WORKERS_MAX)) {
        int rc = thread_start(&w->threads[w->count], "worker", run, w, em);
        if (rc < 0) return rc;
        w->count++;
    }
    return 0;
}

static void crew_put(struct crew *w, struct work *job)
{
    mutex_lock(&w->mutex);
    list_push_back(&w->jobs, &job->link);
    cond_signal(&w->filled);
    mutex_unlock(&w->mutex);
}

static void crew_stop(struct crew *w)
{
    mutex_lock(&w->mutex);
    w->stopping = true;
    cond_broadcast(&w->filled);
    mutex_unlock(&w->mutex);
    for (unsigned i = 0; i < w->count; i++)
        thread_join(&w->threads[i]);
    w->count = 0;
}

static void crew_deinit(struct crew *w)
{
    ASSERT(w->count == 0);
    ASSERT(list_empty(&w->jobs));
    cond_deinit(&w->filled);
    mutex_deinit(&w->mutex);
}

int workers_start(const struct alloc *alloc, unsigned cores, struct workers **out,
                  struct errmsg *em)
{
    struct workers *w = alloc_zero(alloc, sizeof *w);
    if (w == NULL) return E_NOMEM;
    w->alloc = alloc;
    crew_init(&w->member);
    crew_init(&w->requests);
    int rc = crew_start(&w->member, cores / 2, em);
    if (rc == 0) rc = crew_start(&w->requests, cores, em);
    if (rc < 0) {
        workers_stop(w);
        workers_free(w);
        return rc;
    }
    *out = w;
    return 0;
}

void workers_put(struct workers *w, struct work *job)
{
    crew_put(&w->member, job);
}

void workers_put_request(struct workers *w, struct work *job)
{
    crew_put(&w->requests, job);
}

void workers_stop(struct workers *w)
{
    if (w == NULL) return;
    crew_stop(&w->requests);
    crew_stop(&w->member);
}

void workers_run_late(struct workers *w)
{
    if (w == NULL) return;
    ASSERT(w->member.count + w->requests.count == 0);
    run_jobs(&w->requests);
    run_jobs(&w->member);
}

bool workers_idle(const struct workers *w)
{
    return w == NULL || (list_empty(&w->member.jobs) && list_empty(&w->requests.jobs));
}

void workers_free(struct workers *w)
{
    if (w == NULL) return;
    crew_deinit(&w->requests);
    crew_deinit(&w->member);
    alloc_free(w->alloc, w, sizeof *w);
}
