/* Fetching the pages of a response's rows on a worker; see fetch.h.
 *
 * The I/O thread still waits for the first missing page, and for the upper branch pages. If a
 * filter of system calls forbids mincore(), all values after a fault go to a worker.
 *
 * Rejected:
 * - Testing every value. That costs a cached store several system calls for each event.
 * - Sending every value through a worker after a fault. Cached values would then wait for a thread
 *   switch too. */
#include "rpc/send/fetch.h"

#include "base/assert.h"
#include "os/page_waits.h"
#include "rpc/rpc_int.h"
#include "rpc/send/rows.h"

enum {
    JOB_ROWS_MAX = 64,
    JOB_BYTES_MAX = 1024 * 1024,
    CACHED_JOBS = 4,         /* in a row end the fetching */
    CACHED_GETS = 32,        /* likewise */
    CACHED_PREVS = 256,      /* likewise; so many tests take about as long as one wait */
    HISTORY_ROW_BYTES = 512, /* are added for each row, which bounds their number */
    /* More reads at once would delay the WAL's writes. */
    PREV_ROWS_AHEAD = 8,
    ROWS_PER_CLOCK = 4 /* between two looks at the thread's waits */
};

struct rpc_fetch_job {
    struct rpc_job job; /* first */
    struct rpc_thread *t;
    struct rpc_fetch *owner; /* NULL: it has gone */
    size_t first, count;
    bool of_history;  /* those are revisions */
    size_t row_count; /* 0: a scan of the history */
    bool of_prevs;    /* as the owner's */
    bool waited;
    struct mvcc_row rows[JOB_ROWS_MAX];
};

/* Returns the number of revisions at which a sweep's step can begin, for it reads further than
 * those. Errors are left to the sweep. */
static size_t fetch_history(struct mvcc *m, int64_t from)
{
    struct mvcc_view view;
    struct mvcc_history history;
    struct mvcc_change c;
    int64_t last = from;
    if (mvcc_view_open_history(m, from, &view) < 0) return 1;
    mvcc_history_init(&history, &view, from, view.rev);
    history.mode = MVCC_HISTORY_VERIFIED;
    for (size_t bytes = 0;
         bytes < (size_t)2 * JOB_BYTES_MAX && mvcc_history_next(&history, &c, NULL) == 0;) {
        if (bytes < JOB_BYTES_MAX) last = c.main;
        bytes += c.brief.whole_bytes + HISTORY_ROW_BYTES;
    }
    mvcc_history_deinit(&history);
    mvcc_view_close(&view);
    return (size_t)(last - from) + 1;
}

static void work(struct rpc_job *job)
{
    struct rpc_fetch_job *j = (struct rpc_fetch_job *)(void *)job;
    const struct rpc_member *m = j->t->member;
    if (atomic_load(&job->unwanted)) return;
    const uint64_t before = m->page_waits();
    const size_t ahead = j->of_prevs ? PREV_ROWS_AHEAD : 0;
    j->count = j->row_count == 0
                   ? fetch_history(m->mvcc, (int64_t)j->first)
                   : mvcc_fetch_rows(m->mvcc, j->rows, j->row_count, JOB_BYTES_MAX, ahead);
    if (j->of_history && j->row_count > 0) j->count = 1; /* they were one step's */
    j->waited = m->page_waits() != before;
}

void rpc__fetch_note(struct rpc_thread *t, bool waited)
{
    unsigned *cold = &t->page_waits.cold_gets;
    *cold = waited ? CACHED_GETS : *cold - (*cold > 0);
}

static void tell_owner(struct rpc_fetch *f, const struct rpc_fetch_job *j)
{
    ASSERT(f->job == j && f->jobs_left > 0);
    f->job = NULL;
    f->until = j->first + j->count;
    f->jobs_left = j->waited ? CACHED_JOBS : f->jobs_left - 1;
    if (j->of_prevs && j->waited) rpc__fetch_note_prev_wait(f->t);
    if (f->is_get) rpc__fetch_note(f->t, j->waited);
    f->is_get = false;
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

static bool thread_has_waited(struct rpc_thread *t, uint64_t now_ns)
{
    return page_waits_grew(t->member->page_waits, &t->page_waits.count, &t->page_waits.counted_ns,
                           now_ns);
}

bool rpc__fetch_is_due(struct rpc_fetch *f)
{
    if (f->t == NULL || f->t->member->page_waits == NULL) return false;
    const struct clock *clock = f->t->member->clock;
    if (f->asked++ % ROWS_PER_CLOCK == 0 && thread_has_waited(f->t, clock->mono_ns(clock->arg)))
        f->jobs_left = CACHED_JOBS;
    return f->jobs_left > 0;
}

bool rpc__fetch_is_cold(struct rpc_thread *t)
{
    if (t->member->page_waits != NULL && thread_has_waited(t, (uint64_t)rpc__now(t)))
        t->page_waits.cold_gets = CACHED_GETS;
    return t->page_waits.cold_gets > 0;
}

bool rpc__fetch_first(struct rpc_fetch *f)
{
    f->is_get = f->t != NULL && rpc__fetch_is_cold(f->t);
    if (f->is_get && f->jobs_left == 0) f->jobs_left = 1;
    return f->is_get;
}

bool rpc__fetch_moves(struct rpc_fetch *f)
{
    return (f->asked == 0 && rpc__fetch_first(f)) || rpc__fetch_is_due(f);
}

/* Gives a job without rows, or NULL. */
static struct rpc_fetch_job *job_new(struct rpc_fetch *f, size_t first)
{
    struct rpc_thread *t = f->t;
    struct rpc_fetch_job *j = alloc_new(t->alloc, sizeof *j);
    if (j == NULL) return NULL;
    *j =
        (struct rpc_fetch_job){.job = {.wait = {.task.run = worked, .loop = t->loop}, .work = work},
                               .t = t,
                               .owner = f,
                               .of_prevs = f->of_prevs,
                               .first = first};
    return j;
}

static void job_start(struct rpc_fetch *f, struct rpc_fetch_job *j)
{
    f->job = j;
    f->from = j->first;
    rpc__pending_add(f->t, 1);
    f->t->member->work(f->t->member->arg, &j->job);
}

bool rpc__fetch_waits(struct rpc_fetch *f, const struct rpc_rows *rows, size_t i)
{
    ASSERT(i < rows->end);
    if (f->job != NULL) return true;
    struct rpc_fetch_job *j = i >= f->until && rpc__fetch_is_due(f) ? job_new(f, i) : NULL;
    if (j == NULL) return false;
    for (; j->row_count < JOB_ROWS_MAX && i + j->row_count < rows->end; j->row_count++)
        j->rows[j->row_count] = *rpc__row_at(rows, i + j->row_count);
    job_start(f, j);
    return true;
}

bool rpc__fetch_history_waits(struct rpc_fetch *f, struct watch_reads reads)
{
    ASSERT(reads.from > 0 && reads.row_count <= JOB_ROWS_MAX);
    const size_t at = (size_t)reads.from;
    if (f->job != NULL) return true;
    f->asked = 0; /* a step has many rows */
    if (!rpc__fetch_is_due(f)) return false;
    struct rpc_fetch_job *j = at < f->from || at >= f->until ? job_new(f, at) : NULL;
    if (j == NULL) return false;
    j->of_history = true;
    for (; j->row_count < reads.row_count; j->row_count++)
        j->rows[j->row_count] = reads.rows[j->row_count];
    job_start(f, j);
    return true;
}

void rpc__fetch_note_prev_wait(struct rpc_thread *t)
{
    t->page_waits.cold_prevs = CACHED_PREVS;
}

bool rpc__fetch_tests_prev(struct rpc_thread *t)
{
    unsigned *cold = &t->page_waits.cold_prevs;
    *cold -= *cold > 0;
    return *cold > 0;
}

/* Fetched rows count as tested ones, until the job reports that it has waited. */
void rpc__fetch_prev(struct rpc_fetch *f, struct watch_shard *shard, enum watch_reader reader)
{
    ASSERT(f->job == NULL);
    unsigned *cold = &f->t->page_waits.cold_prevs;
    struct rpc_fetch_job *j = *cold > 0 ? job_new(f, 0) : NULL;
    if (j != NULL) j->row_count = watch_shard_prev_rows(shard, reader, j->rows, JOB_ROWS_MAX);
    if (j == NULL || j->row_count == 0) {
        watch_shard_allow_prev(shard, reader, *cold > 0 ? 1 : WATCH_PREV_ANY);
        alloc_free(f->t->alloc, j, sizeof *j);
        return;
    }
    *cold -= *cold < j->row_count ? *cold : (unsigned)j->row_count;
    watch_shard_allow_prev(shard, reader, 0);
    f->jobs_left = 1;
    job_start(f, j);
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
