/* The I/O threads that serve a host's watches. */
#include "clients.h"
#include "sim.h"
#include "watch/watch_pause.h"

enum { BATCH_EVENTS_MAX = 16, WATCH_STEPS_MAX = 6 };

static void step_news(struct host *h, struct job *job)
{
    for (size_t i = 0; i < HOST_SHARDS; i++)
        watch_shard_publish(h->p->shards[i], job->u.news.revision,
                            watch_batch_ref(job->u.news.batch));
    watch_batch_unref(job->u.news.batch);
}

static void *next_owner(void *arg, size_t *at)
{
    struct host *h = arg;
    size_t watchers = 0;
    for (size_t i = 0; i < HOST_SHARDS; i++)
        watchers += watch_shard_watchers(h->p->shards[i]);
    return (*at)++ == 0 && watchers > 0 ? h : NULL;
}

static void feed_shards(void *owner, int64_t to, struct watch_batch *batch)
{
    struct job *job = host_post(owner, LANE_IO, step_news);
    job->u.news.revision = to;
    job->u.news.batch = batch;
}

static void count_pauses(uint64_t *counts, uint32_t pauses)
{
    static const size_t COUNTERS[] = {[WATCH_PAUSE_READ] = COUNT_WATCH_READS,
                                      [WATCH_PAUSE_GIVE] = COUNT_WATCH_GIVES,
                                      [WATCH_PAUSE_AWAIT_BATCH] = COUNT_AWAITED_BATCHES,
                                      [WATCH_PAUSE_AWAIT_PREV] = COUNT_AWAITED_PREVS,
                                      [WATCH_PAUSE_READ_PREV] = COUNT_PREV_READS};
    _Static_assert(sizeof COUNTERS / sizeof *COUNTERS == WATCH_PAUSE_COUNT, "one for each pause");
    for (; pauses != 0; pauses &= pauses - 1)
        counts[COUNTERS[__builtin_ctz(pauses)]]++;
}

static uint64_t draw_steps(struct host *h)
{
    return 1 + world_below(&h->sim->world, WATCH_STEPS_MAX);
}

static void run_shard(struct host *h, size_t i, uint64_t steps)
{
    struct process *p = h->p;
    int rc = 1;
    p->in_step[i] = true;
    for (uint64_t n = steps; n > 0 && rc > 0; n--)
        rc = watch_shard_step(p->shards[i]);
    p->in_step[i] = false;
    count_pauses(h->sim->counts, watch_shard_pauses(p->shards[i]));
    if (rc > 0 || rc == E_AGAIN) host_wake(h, LANE_IO);
}

/* Inside a step of one thread, the other may run whenever their common lock is free. */
static void on_large_unlock(void *arg)
{
    struct host *h = arg;
    const bool *in_step = h->p->in_step;
    if (in_step[0] != in_step[1]) run_shard(h, in_step[0], 2 * (draw_steps(h) - 1));
}

int host_start_watches(struct host *h)
{
    enum { FEW_EVENTS_BYTES = 1000 }; /* at the other members, every deletion counts as large */
    struct process *p = h->p;
    const struct watch_opts o = {.mvcc = p->mvcc,
                                 .alloc = &h->region.alloc,
                                 .sink = watcher_sink(h->sim),
                                 .ring_bytes_max = h->sim->plan.ring_bytes_max,
                                 .prev_rows_max = 1 + h->id % 4,
                                 .live_prev_rows_max = h->id % 3,
                                 .large = &p->large,
                                 .deletion_bytes_max = h->id % 3 == 0 ? FEW_EVENTS_BYTES : 1};
    p->large_lock =
        (struct rwlock){.write = host_lock.write, .write_done = on_large_unlock, .arg = h};
    p->large.lock = &p->large_lock;
    p->publisher = (struct watch_publisher){.mvcc = p->mvcc,
                                            .alloc = &h->region.alloc,
                                            .events_max = BATCH_EVENTS_MAX,
                                            .published = mvcc_revision(p->mvcc),
                                            .next = next_owner,
                                            .arg = h,
                                            .feed = feed_shards};
    int rc = 0;
    for (size_t i = 0; i < HOST_SHARDS && rc == 0; i++)
        rc = watch_shard_new(&o, &p->shards[i]);
    return rc;
}

void host_io_flush(struct host *h)
{
    const uint64_t steps = draw_steps(h);
    for (size_t i = 0; i < HOST_SHARDS; i++)
        run_shard(h, i, steps);
}
