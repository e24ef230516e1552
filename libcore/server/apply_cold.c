/* The apply actor on a store that is not in the page cache; see apply_cold.h. */
#include "server/apply_cold.h"

#include "os/page_waits.h"
#include "os/thread.h"
#include "server/server_int.h"

enum { CACHED_RUNS = 32 }; /* in a row bring the actor back to the I/O threads */

/* A wait of the thread's earlier work counts too, since that has met the same store. */
static bool has_waited(struct server *s)
{
    static _Thread_local uint64_t waits;
    struct apply_cold *c = &s->apply.cold;
    const uint64_t now_ns = s->clock.mono_ns(s->clock.arg);
    const bool waited = page_waits_grew(thread_page_waits, &waits, &c->counted_ns, now_ns);
    if (waited) c->runs_left = CACHED_RUNS + 1;
    return waited;
}

bool server__cold_may_read(void *arg)
{
    struct server *s = arg;
    struct apply_cold *c = &s->apply.cold;
    if (c->has_read) return !has_waited(s);
    c->has_read = true;
    c->counted_ns = s->clock.mono_ns(s->clock.arg);
    return true;
}

void server__cold_end_run(struct server *s)
{
    struct apply_cold *c = &s->apply.cold;
    if (c->has_read) (void)has_waited(s);
    c->has_read = false;
    if (c->runs_left > 0) actor_keep_aside(&s->apply.actor, --c->runs_left > 0);
}

static void run_task(struct work *w)
{
    struct task *task = LIST_OBJECT(w, struct apply_cold, work)->task;
    task->run(task);
}

void server__cold_post(void *arg, struct task *task)
{
    struct server *s = arg;
    s->apply.cold.task = task;
    s->apply.cold.work.run = run_task;
    workers_put(s->workers, &s->apply.cold.work);
}
