/* Fetching the pages of a response's rows on a worker; see rpc_fetch.h. */
#include "rpc/rpc_fetch.h"

#include "base/assert.h"
#include "rpc/rpc_int.h"
#include "rpc/rpc_rows.h"

enum {
    JOB_ROWS_MAX = 64,
    JOB_BYTES_MAX = 1024 * 1024,
    CACHED_JOBS = 4, /* in a row end the fetching */
    /* Counting waits is a system call. It is made when the clock allows that there was one. */
    ROWS_PER_CLOCK = 4,
    COUNT_EVERY_NS = 100000
};

struct rpc_fetch_job {
    struct rpc_job job; /* first */
    struct rpc_thread *t;
    struct rpc_fetch *owner; /* NULL: it has gone */
    size_t first, count;
    bool waited;
    struct mvcc_row rows[JOB_ROWS_MAX];
};

static void work(struct rpc_job *job)
{
    struct rpc_fetch_job *j = (struct rpc_fetch_job *)(void *)job;
    const struct rpc_member *m = j->t->member;
    if (atomic_load(&job->unwanted)) return;
    const uint64_t before = m->page_waits();
    j->count = mvcc_fetch_rows(m->mvcc, j->rows, j->count, JOB_BYTES_MAX);
    j->waited = m->page_waits() != before;
}

static void tell_owner(struct rpc_fetch *f, const struct rpc_fetch_job *j)
{
    ASSERT(f->job == j && f->jobs_left > 0);
    f->job = NULL;
    f->until = j->first + j->count;
    f->jobs_left = j->waited ? CACHED_JOBS : f->jobs_left - 1;
    if (f->wake != NULL) {
        f->wake(f->t, f->wake_arg);
    } else {
        rpc__yield(f->call, f->resume);
    }
}

static void worked(struct task *task)
{
    struct rpc_fetch_job *j = (struct rpc_fetch_job *)(void *)task;
    if (j->owner != NULL) tell_owner(j->owner, j);
    rpc__pending_add(j->t, -1);
    alloc_free(j->t->alloc, j, sizeof *j);
}

static bool thread_has_waited(struct rpc_thread *t)
{
    const struct rpc_member *m = t->member;
    const uint64_t now_ns = m->clock->mono_ns(m->clock->arg);
    const uint64_t before = t->page_waits.count;
    if (now_ns - t->page_waits.counted_ns < COUNT_EVERY_NS) return false;
    t->page_waits.counted_ns = now_ns;
    t->page_waits.count = m->page_waits();
    return t->page_waits.count != before;
}

bool rpc__fetch_is_due(struct rpc_fetch *f)
{
    if (f->t == NULL || f->t->member->page_waits == NULL) return false;
    if (f->asked++ % ROWS_PER_CLOCK == 0 && thread_has_waited(f->t)) f->jobs_left = CACHED_JOBS;
    return f->jobs_left > 0;
}

bool rpc__fetch_waits(struct rpc_fetch *f, const struct rpc_rows *rows, size_t i)
{
    ASSERT(i < rows->end);
    struct rpc_thread *t = f->t;
    if (f->job != NULL) return true;
    if (i < f->until || !rpc__fetch_is_due(f)) return false;
    struct rpc_fetch_job *j = alloc_new(t->alloc, sizeof *j);
    if (j == NULL) return false;
    *j =
        (struct rpc_fetch_job){.job = {.wait = {.task.run = worked, .loop = t->loop}, .work = work},
                               .t = t,
                               .owner = f,
                               .first = i};
    for (; j->count < JOB_ROWS_MAX && i + j->count < rows->end; j->count++)
        j->rows[j->count] = *rpc__row_at(rows, i + j->count);
    f->job = j;
    rpc__pending_add(t, 1);
    t->member->work(t->member->arg, &j->job);
    return true;
}

void rpc__fetch_yield(struct rpc_fetch *f, struct rpc_call *c, void (*resume)(struct rpc_call *c))
{
    f->call = c;
    f->resume = resume;
    if (f->job == NULL) rpc__yield(c, resume);
}

void rpc__fetch_for_source(struct rpc_fetch *f, const struct rpc_call *c)
{
    ASSERT(f->job == NULL);
    f->wake = c->transport->wake_source;
    f->wake_arg = c->call;
}

void rpc__fetch_cancel(struct rpc_fetch *f)
{
    if (f->job == NULL) return;
    f->job->owner = NULL;
    atomic_store(&f->job->job.unwanted, true);
    f->job = NULL;
}
