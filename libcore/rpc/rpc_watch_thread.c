/* A thread's part of the Watch service: news in, the shard's steps, timers. */
#include "base/assert.h"
#include "os/meter.h"
#include "os/page_waits.h"
#include "rpc/rpc_watch_int.h"

enum {
    /* Then the loop's other work has its turn. A step takes from 1 to 100 us, and each revision two of them: a few steps
     * to a round would not keep up with the writers where other work makes the rounds long. */
    TASK_NS = 400 * 1000,
    STEPS_PER_TASK = 256,
    RETRY_MS = 10,
    POLL_MS = 1, /* for what another thread encodes */
    DELETION_BYTES_MAX = 1024 * 1024,
    ADMIT_MS = 100, /* upstream lets every watcher from the past wait as long */
    /* Of news that concerns no watcher, before the thread is woken to drop it. */
    QUIET_EVENTS_MAX = 32,
    QUIET_BYTES_MAX = 256 * 1024
};

static struct watch_call *call_of_timer(const struct heap_item *item)
{
    return LIST_OBJECT(item, struct watch_call, timer);
}

static bool due_before(const struct heap_item *a, const struct heap_item *b)
{
    return call_of_timer(a)->due_ns < call_of_timer(b)->due_ns;
}

static uint64_t now_ns(const struct rpc_watch *rw)
{
    const struct clock *clock = rw->t->member->clock;
    return clock->mono_ns(clock->arg);
}

/* --- steps --------------------------------------------------------------------------------------- */

void rpc__watch_kick(struct rpc_watch *rw)
{
    if (rw->step_posted) return;
    rw->step_posted = true;
    loop_post(rw->t->loop, &rw->step);
}

void rpc__watch_await(struct rpc_watch *rw, int64_t rev)
{
    if (rev > atomic_load(&rw->awaited)) atomic_store(&rw->awaited, rev);
}

static void take_news(struct rpc_watch *rw, bool drop);

/* Ends the streams that have lost access or could not read the store, outside of the shard. */
static void end_failing(struct rpc_watch *rw)
{
    struct list *at = NULL;
    while ((at = list_pop_front(&rw->failing)) != NULL) {
        struct watch_call *s = LIST_OBJECT(at, struct watch_call, failing);
        if (s->c->call == NULL) continue;
        if (s->access.lost) {
            rpc__watch_end_access(s);
        } else {
            rpc__fail(s->c, s->fail_rc);
        }
    }
}

static void run_steps(struct rpc_watch *rw)
{
    int rc = 1;
    take_news(rw, false);
    rpc__watch_check_access(rw);
    rw->header = rpc__header(rw->t, 0);
    uint64_t end_ns = now_ns(rw) + TASK_NS;
    for (int i = 0; i < STEPS_PER_TASK && rc > 0; i++) {
        const struct watch_reads reads = watch_shard_reads(rw->shard);
        watch_shard_hold(rw->shard, reads.from > 0 && rpc__fetch_history_waits(&rw->fetch, reads));
        for (enum watch_reader r = 0; r < watch_shard_readers(rw->shard); r++) {
            if (watch_shard_wants_prev(rw->shard, r))
                rpc__fetch_prev(&rw->fetch_prev[r], rw->shard, r);
        }
        const struct meter outer = meter_enter(METER_WATCH); /* the clock is read after each */
        rc = watch_shard_step(rw->shard);
        meter_leave(outer);
        if (rc > 0 && now_ns(rw) >= end_ns) break;
    }
    end_failing(rw);
    rpc__watch_count(rw);
    if (rc > 0) rpc__watch_kick(rw);
    if (rc < 0) loop_timer_start(rw->retry, rc == E_AGAIN ? POLL_MS : RETRY_MS, 0);
    if (rw->admit_armed || !watch_shard_gathering(rw->shard)) return;
    rw->admit_armed = true;
    loop_timer_start(rw->admit, ADMIT_MS, 0);
}

static void on_step(struct task *task)
{
    struct rpc_watch *rw = LIST_OBJECT(task, struct rpc_watch, step);
    rw->t->now_ns = 0;
    rw->step_posted = false;
    run_steps(rw);
}

static void on_fetched(struct rpc_thread *t, void *arg)
{
    struct rpc_watch *rw = arg;
    t->now_ns = 0;
    if (!rw->step_posted) run_steps(rw);
}

static void on_prev_fetched(struct rpc_thread *t, void *arg)
{
    struct rpc_watch *rw = t->watch;
    const struct rpc_fetch *f = arg;
    const enum watch_reader reader = (enum watch_reader)(f - rw->fetch_prev);
    watch_shard_allow_prev(rw->shard, reader, f->until > 0 ? f->until : 1);
    on_fetched(t, rw);
}

static bool has_waited(void *arg)
{
    struct rpc_watch *rw = arg;
    const bool waited =
        page_waits_grew(rw->t->member->page_waits, &rw->page_waits, &rw->page_waits_ns, now_ns(rw));
    if (waited) rpc__fetch_note_prev_wait(rw->t);
    return waited;
}

static bool is_cold(void *arg)
{
    const struct rpc_watch *rw = arg;
    return rpc__fetch_tests_prev(rw->t);
}

static void on_admit(void *arg)
{
    struct rpc_watch *rw = arg;
    rw->admit_armed = false;
    watch_shard_admit(rw->shard);
    rpc__watch_kick(rw);
}

static void on_retry(void *arg)
{
    rpc__watch_kick(arg);
}

/* --- numbers ------------------------------------------------------------------------------------- */

static void set_count(_Atomic uint64_t *to, uint64_t v)
{
    atomic_store_explicit(to, v, memory_order_relaxed);
}

void rpc__watch_count(struct rpc_watch *rw)
{
    set_count(&rw->counts.watchers, watch_shard_watchers(rw->shard));
    set_count(&rw->counts.behind, watch_shard_behind(rw->shard));
}

void rpc_thread_watches(const struct rpc_thread *t, struct rpc_watch_counts *sum)
{
    const struct rpc_watch *rw = t->watch;
    sum->streams += atomic_load_explicit(&rw->counts.streams, memory_order_relaxed);
    sum->watchers += atomic_load_explicit(&rw->counts.watchers, memory_order_relaxed);
    sum->behind += atomic_load_explicit(&rw->counts.behind, memory_order_relaxed);
    sum->events += atomic_load_explicit(&rw->counts.events, memory_order_relaxed);
}

void rpc_thread_trim(struct rpc_thread *t)
{
    watch_shard_trim(t->watch->shard);
    grpc_pool_trim(t->pool);
    const size_t bytes_max = t->out.bytes_max;
    buf_deinit(&t->out);
    buf_init(&t->out, t->alloc, bytes_max);
}

/* --- news ---------------------------------------------------------------------------------------- */

/* Returns true if the thread need not hear of `b` yet. */
static bool can_wait(struct rpc_watch *rw, const struct watch_batch *b)
{
    rw->quiet_events += b->count > 0 ? b->count : 1;
    rw->quiet_bytes += watch_batch_bytes(b);
    if (rw->quiet_events > QUIET_EVENTS_MAX || rw->quiet_bytes > QUIET_BYTES_MAX) return false;
    for (size_t i = 0; i < b->count; i++) {
        if (watch_interest_has(&rw->interest, watch_event_key(b, &b->events[i]))) return false;
    }
    return b->from > atomic_load(&rw->awaited);
}

void rpc__watch_feed(struct rpc_watch *rw, int64_t to, struct watch_batch *batch)
{
    /* Without the batch, history has the same. */
    struct watch_news *n = batch == NULL ? NULL : alloc_new(rw->t->alloc, sizeof *n);
    if (n != NULL) {
        n->to = to;
        n->batch = watch_batch_ref(batch);
        (void)mpsc_push(&rw->news, &n->link);
    }
    atomic_store(&rw->published, to);
    rw->wake_due = n == NULL || batch->to != to || !can_wait(rw, batch);
    watch_batch_unref(batch);
}

void rpc__watch_wake(struct rpc_watch *rw, struct loop_batch *tasks)
{
    if (!rpc__watch_access_changed(rw) && !rw->wake_due) return;
    rw->wake_due = false;
    rw->quiet_events = rw->quiet_bytes = 0;
    if (!atomic_exchange(&rw->posted, true)) loop_batch_add(tasks, rw->t->loop, &rw->arrive);
}

/* The revision is read first: all the batches up to it are then in the queue. */
static void take_news(struct rpc_watch *rw, bool drop)
{
    int64_t published = atomic_load(&rw->published);
    struct mpsc_link *at = mpsc_take(&rw->news);
    while (at != NULL) {
        struct watch_news *n = (struct watch_news *)(void *)at;
        at = at->next;
        if (drop) {
            watch_batch_unref(n->batch);
        } else {
            watch_shard_publish(rw->shard, n->to, n->batch);
        }
        alloc_free(rw->t->alloc, n, sizeof *n);
    }
    if (!drop) watch_shard_publish(rw->shard, published, NULL);
}

static void on_arrive(struct task *task)
{
    struct rpc_watch *rw = LIST_OBJECT(task, struct rpc_watch, arrive);
    rw->t->now_ns = 0;
    atomic_store(&rw->posted, false);
    if (!rw->step_posted) run_steps(rw);
}

/* --- timers -------------------------------------------------------------------------------------- */

static void arm(struct rpc_watch *rw)
{
    const struct heap_item *first = heap_first(&rw->timers);
    if (first == NULL || call_of_timer(first)->due_ns == GRPC_NEVER) {
        loop_timer_stop(rw->timer);
        return;
    }
    uint64_t now = now_ns(rw);
    uint64_t due = call_of_timer(first)->due_ns;
    loop_timer_start(rw->timer, due > now ? (due - now) / 1000000 + 1 : 1, 0);
}

void rpc__watch_arm(struct watch_call *s)
{
    struct rpc_watch *rw = s->c->t->watch;
    uint64_t due = s->progress_count > 0 ? s->progress_due_ns : GRPC_NEVER;
    if (due == s->due_ns) return;
    s->due_ns = due;
    heap_update(&rw->timers, &s->timer);
    arm(rw);
}

/* A notice for each watcher that asked for them, got nothing since the last one, and has everything up to p. When the stream has no
 * room for all, the next round begins behind the last one that was served. */
static void tick_progress(struct watch_call *s)
{
    struct rpc_watch *rw = s->c->t->watch;
    size_t at = s->progress_at;
    uint64_t key = 0;
    void *value = NULL;
    rw->header = rpc__header(rw->t, 0);
    for (size_t left = s->ids.count; left > 0; left--) {
        while (!map_u64_next(&s->ids, &at, &key, &value))
            at = 0;
        struct rpc_watcher *w = value;
        if (!w->progress) continue;
        if (w->silent && watch_is_current(&w->w) && rpc__watch_room(s)) {
            const struct watch_head h = {.revision = watch_shard_position(rw->shard), .id = w->id};
            if (rpc__watch_say(s, &h) == 0) w->resume = h.revision + 1;
            s->progress_at = at;
        }
        w->silent = true;
    }
}

static void tick(struct watch_call *s, uint64_t now)
{
    if (s->c->call == NULL) { /* the client has gone; its wait is about to come home */
        s->progress_count = 0;
        rpc__watch_arm(s);
        return;
    }
    if (s->progress_count > 0 && s->progress_due_ns <= now) {
        tick_progress(s);
        s->progress_due_ns = now + s->progress_period_ns;
    }
    rpc__watch_arm(s);
}

static void on_timer(void *arg)
{
    struct rpc_watch *rw = arg;
    run_steps(rw); /* so that a progress notice has the news that did not wake the thread */
    uint64_t now = now_ns(rw);
    for (;;) {
        struct heap_item *first = heap_first(&rw->timers);
        if (first == NULL || call_of_timer(first)->due_ns > now) break;
        tick(call_of_timer(first), now);
    }
    arm(rw);
}

/* --- life ---------------------------------------------------------------------------------------- */

static int open_all(struct rpc_watch *rw)
{
    struct rpc_thread *t = rw->t;
    struct watch_opts opts = {
        .mvcc = t->member->mvcc,
        .alloc = t->alloc,
        .ring_bytes_max = rpc_thread_budget(t->member, WATCH_RING_BYTES_MAX),
        .sleeping_bytes_max = rpc_thread_budget(t->member, WATCH_SLEEPING_BYTES_MAX),
        .gathers = true,
        .has_waited = t->member->page_waits != NULL ? has_waited : NULL,
        .is_cold = is_cold,
        .large = rpc__hub_large(t->member->hub),
        .deletion_bytes_max = rpc_thread_budget(t->member, DELETION_BYTES_MAX),
        .sink = rpc__watch_sink(rw),
        .seed = (uint64_t)(uintptr_t)rw ^ now_ns(rw)};
    int rc = watch_shard_new(&opts, &rw->shard);
    if (rc == 0) rc = loop_timer_open(t->loop, on_timer, rw, &rw->timer);
    if (rc == 0) rc = loop_timer_open(t->loop, on_retry, rw, &rw->retry);
    if (rc == 0) rc = loop_timer_open(t->loop, on_admit, rw, &rw->admit);
    if (rc == 0) rc = rpc__watch_suspects_open(rw);
    if (rc == 0 && t->member->hub != NULL) rc = rpc__hub_join(t->member->hub, rw);
    return rc;
}

int rpc__watch_init(struct rpc_thread *t)
{
    struct rpc_watch *rw = alloc_zero(t->alloc, sizeof *rw);
    if (rw == NULL) return E_NOMEM;
    rw->t = t;
    rw->arrive.run = on_arrive;
    rw->step.run = on_step;
    rw->fetch = (struct rpc_fetch){.t = t, .wake = on_fetched, .wake_arg = rw};
    for (struct rpc_fetch *f = rw->fetch_prev; f < rw->fetch_prev + WATCH_READERS; f++)
        *f = (struct rpc_fetch){.t = t, .of_prevs = true, .wake = on_prev_fetched, .wake_arg = f};
    mpsc_init(&rw->news);
    heap_init(&rw->timers, t->alloc, due_before);
    list_init(&rw->calls);
    list_init(&rw->failing);
    t->watch = rw;
    int rc = open_all(rw);
    if (rc < 0) rpc__watch_deinit(t);
    return rc;
}

void rpc__watch_deinit(struct rpc_thread *t)
{
    struct rpc_watch *rw = t->watch;
    if (rw == NULL) return;
    ASSERT(list_empty(&rw->calls));
    if (t->member->hub != NULL) rpc__hub_leave(t->member->hub, rw);
    take_news(rw, true);
    watch_shard_free(rw->shard);
    if (rw->timer != NULL) loop_timer_close(rw->timer);
    if (rw->retry != NULL) loop_timer_close(rw->retry);
    if (rw->admit != NULL) loop_timer_close(rw->admit);
    if (rw->suspects.retry != NULL) loop_timer_close(rw->suspects.retry);
    heap_deinit(&rw->timers);
    alloc_free(t->alloc, rw->parts, rw->part_cap * sizeof *rw->parts);
    alloc_free(t->alloc, rw, sizeof *rw);
    t->watch = NULL;
}

/* Clients are told to go on elsewhere, as they would be when the connection closes. */
void rpc__watch_drain(struct rpc_thread *t, int error, bool only_moving)
{
    struct list *at = NULL;
    struct list *spare = NULL;
    LIST_EACH_SAFE(&t->watch->calls, at, spare)
    {
        struct watch_call *s = LIST_OBJECT(at, struct watch_call, link);
        const bool stays = only_moving && s->c->failover.client == GRPC_FAILOVER_NONE;
        if (s->c->call != NULL && !stays) rpc__fail(s->c, error);
    }
}
