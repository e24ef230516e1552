/* Cancels the watchers that start too far ahead (watch/ahead.h).
 *
 * Such a watcher is created like any other, so that its stream never waits for a quorum. One
 * linearizable read at a time confirms the revision for all of a thread's suspects that were
 * created before it began. */
#include "base/assert.h"
#include "health/lineage.h"
#include "rpc/rpc_watch_int.h"
#include "watch/ahead.h"

enum { RETRY_MS = 100 };

static bool is_too_far_ahead(const struct rpc_member *m, const struct rpc_watcher *w)
{
    return watch_is_too_far_ahead(w->w.start, mvcc_revision(m->mvcc), w->after_fall);
}

static void begin_read(struct rpc_watch *rw)
{
    struct rpc_suspects *s = &rw->suspects;
    const struct rpc_member *m = rw->t->member;
    if (s->reading || list_empty(&s->next)) return;
    ASSERT(list_empty(&s->present));
    list_splice_back(&s->present, &s->next);
    s->reading = true;
    s->read = (struct rpc_wait){.task.run = s->read.task.run,
                                .loop = rw->t->loop,
                                .ask = RPC_ASK_READ,
                                .waiter.request_id = m->next_request_id(m->arg)};
    rpc__pending_add(rw->t, 1);
    rpc__chain(rw->t, &s->read);
}

static void on_retry(void *arg)
{
    struct rpc_watch *rw = arg;
    begin_read(rw);
    rpc_thread_submit(rw->t);
}

static void on_read(struct task *task)
{
    struct rpc_watch *rw = LIST_OBJECT(task, struct rpc_watch, suspects.read.task);
    struct rpc_suspects *s = &rw->suspects;
    struct list *at = NULL;
    rpc__pending_add(rw->t, -1);
    s->reading = false;
    if (s->read.rc < 0) {
        list_splice_back(&s->next, &s->present);
        loop_timer_start(s->retry, RETRY_MS, 0);
        return;
    }
    while ((at = list_pop_front(&s->present)) != NULL) {
        struct rpc_watcher *w = LIST_OBJECT(at, struct rpc_watcher, suspect);
        if (!is_too_far_ahead(rw->t->member, w)) continue;
        watch_cancel_as_compacted(&w->w);
        rpc__watch_kick(rw);
    }
    on_retry(rw);
}

void rpc__watch_check_start(struct rpc_watch *rw, struct rpc_watcher *w)
{
    const struct rpc_member *m = rw->t->member;
    if (w->w.start <= mvcc_revision(m->mvcc)) return;
    const int64_t wall_ms = m->clock->wall_ns(m->clock->arg) / 1000000;
    w->after_fall = m->node != NULL && health_revision_fell_lately(&m->node->health, wall_ms);
    if (!is_too_far_ahead(m, w)) return;
    list_push_back(&rw->suspects.next, &w->suspect);
    begin_read(rw);
}

int rpc__watch_suspects_open(struct rpc_watch *rw)
{
    struct rpc_suspects *s = &rw->suspects;
    list_init(&s->present);
    list_init(&s->next);
    s->read.task.run = on_read;
    return loop_timer_open(rw->t->loop, on_retry, rw, &s->retry);
}
