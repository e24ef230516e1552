/* Jobs under the budget for background I/O (server/upkeep/pace.h). */
#include "server/upkeep/pace.h"

#include "backend/extents.h"
#include "base/limits.h"
#include "os/steps.h"
#include "server/server_int.h"

static uint64_t now_ns(const struct server *s)
{
    return s->clock.mono_ns(s->clock.arg);
}

bool server__hurries(const struct server *s)
{
    return atomic_load(&s->phase) != SERVER_SERVING || atomic_load(&s->space.alarm) ||
           atomic_load(&s->space.wal_stalled) || atomic_load(&s->space.store_stalled);
}

/* Once the write buffers fill up, clients wait for the store rather than for the WAL. */
static bool may_yield(const struct server *s, bool bulk)
{
    const struct pace_work work = {.same_disk = s->space.same_disk, .bulk = bulk};
    if (!pace_yields(&s->pace, now_ns(s), work) || server__hurries(s)) return false;
    return mvcc_run_bytes(s->mvcc) < node_buffer_bytes(s->config->memory_limit, RUN_BYTES_MAX) / 2;
}

static unsigned step_units(void *arg, enum pace_io io)
{
    struct server_job *job = arg;
    struct server *s = job->s;
    job->yields = job->calls != &s->wal.calls && may_yield(s, job->bulk);
    if (job->yields) return pace_units(&s->pace, io);
    return job->calls != NULL && io == PACE_WRITES ? PACE_UNITS_MAX : 0;
}

static void step_begin(void *arg)
{
    struct server_job *job = arg;
    job->step_ns = now_ns(job->s);
}

static void step_end(void *arg, enum pace_io io)
{
    struct server_job *job = arg;
    struct server *s = job->s;
    if (job->calls != NULL) server__disk_enter(s, job->calls);
    if (!job->yields) return;
    pace_stepped(&s->pace, io, now_ns(s) - job->step_ns);
    pace_let_finish(&s->pace, &s->wal.calls.began_ns, thread_pause);
    const uint64_t yielded_ns = now_ns(s) - job->step_ns;
    job->yielded_ns += yielded_ns;
    counter_add(&s->counts.yielded_ns, yielded_ns);
}

void server__job_begin(struct server *s, struct server_job *job, struct disk_calls *calls)
{
    *job = (struct server_job){
        .steps = {step_units, step_begin, step_end, job}, .s = s, .calls = calls};
    steps_follow(&job->steps);
    extents_follow(&job->steps);
    if (calls != NULL) server__disk_enter(s, calls);
}

void server__job_end(struct server_job *job)
{
    if (job->calls != NULL) server__disk_leave(job->calls);
    extents_follow(NULL);
    steps_follow(NULL);
}
