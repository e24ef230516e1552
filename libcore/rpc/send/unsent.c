/* The unsent bytes of decompressed parts; see unsent.h. */
#include "rpc/send/unsent.h"

#include "base/assert.h"
#include "rpc/rpc_int.h"

enum {
    LONG_BYTES_MIN = 2 * BACKEND_PART_BYTES,
    TICK_MS = 5,
    IDLE_TICKS_MAX = 40 /* then those that have the space are taken to be slow or stalled */
};

static struct rpc_place *first_of(const struct list *places)
{
    ASSERT(!list_empty(places));
    return LIST_OBJECT(places->next, struct rpc_place, link);
}

static void stop_waiting(struct rpc_place *p)
{
    struct rpc_thread *t = p->fetch.t;
    p->lost_bytes = 0;
    if (!p->waits) return;
    p->waits = false;
    list_remove(&p->link);
    if (!list_empty(&t->unsent.waiting)) return;
    loop_timer_close(t->unsent.timer);
    t->unsent.timer = NULL;
}

void rpc__unsent_drop(struct rpc_place *p)
{
    struct rpc_thread *t = p->fetch.t;
    p->part.bytes = BYTES_EMPTY;
    stop_waiting(p);
    if (p->unsent == NULL) return;
    list_remove(&p->link);
    t->unsent.count--;
    t->unsent.bytes -= p->unsent_bytes;
    alloc_free(t->alloc, p->unsent, p->unsent_bytes);
    p->unsent = NULL;
}

/* One copy may pass the limit alone. */
static bool fits(const struct rpc_thread *t, size_t kept_bytes, size_t bytes)
{
    return kept_bytes == 0 ||
           kept_bytes + bytes <= rpc_thread_budget(t->member, RPC_UNSENT_BYTES_MAX);
}

static void take_away(struct rpc_place *p)
{
    const size_t bytes = p->part.bytes.len;
    rpc__unsent_drop(p);
    if (p->unsent_bytes >= LONG_BYTES_MIN) p->lost_bytes = bytes;
}

void rpc__unsent_keep(struct rpc_place *p)
{
    struct rpc_thread *t = p->fetch.t;
    const struct bytes tail = p->part.bytes;
    ASSERT(!p->waits);
    if (p->unsent != NULL) {
        list_remove(&p->link);
        list_push_back(&t->unsent.places, &p->link);
        return;
    }
    while (t->unsent.count == RPC_UNSENT_COPIES_MAX || !fits(t, t->unsent.bytes, tail.len))
        take_away(first_of(&t->unsent.places));
    p->part.bytes = BYTES_EMPTY;
    p->unsent = alloc_new(t->alloc, tail.len);
    if (p->unsent == NULL) return;
    p->unsent_bytes = tail.len;
    p->part.bytes = bytes_of(memcpy(p->unsent, tail.data, tail.len), tail.len);
    t->unsent.count++;
    t->unsent.bytes += tail.len;
    list_push_back(&t->unsent.places, &p->link);
}

static void on_tick(void *arg)
{
    struct rpc_thread *t = arg;
    const bool overdue = ++t->unsent.idle_ticks >= IDLE_TICKS_MAX;
    size_t bytes = t->unsent.bytes;
    for (size_t count = t->unsent.count; !list_empty(&t->unsent.waiting); count++) {
        struct rpc_place *p = first_of(&t->unsent.waiting);
        if (!overdue && (count >= RPC_UNSENT_COPIES_MAX || !fits(t, bytes, p->lost_bytes))) return;
        bytes += p->lost_bytes;
        t->unsent.idle_ticks = 0;
        stop_waiting(p);
        p->fetch.wake(t, p->fetch.wake_arg);
    }
}

bool rpc__unsent_waits(struct rpc_place *p)
{
    struct rpc_thread *t = p->fetch.t;
    ASSERT(p->unsent == NULL);
    if (p->lost_bytes == 0 || p->waits) return p->waits;
    if (t->unsent.timer == NULL) {
        if (loop_timer_open(t->loop, on_tick, t, &t->unsent.timer) < 0) return false;
        loop_timer_start(t->unsent.timer, TICK_MS, TICK_MS);
        list_init(&t->unsent.waiting);
        t->unsent.idle_ticks = 0;
    }
    p->waits = true;
    list_push_back(&t->unsent.waiting, &p->link);
    return true;
}
