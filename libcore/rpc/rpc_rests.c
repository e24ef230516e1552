/* The unsent rests of decompressed parts; see rpc_rests.h. */
#include "rpc/rpc_rests.h"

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
    if (!list_empty(&t->rests.waiting)) return;
    loop_timer_close(t->rests.timer);
    t->rests.timer = NULL;
}

void rpc__rest_drop(struct rpc_place *p)
{
    struct rpc_thread *t = p->fetch.t;
    p->part.bytes = BYTES_EMPTY;
    stop_waiting(p);
    if (p->rest == NULL) return;
    list_remove(&p->link);
    t->rests.count--;
    t->rests.bytes -= p->rest_bytes;
    alloc_free(t->alloc, p->rest, p->rest_bytes);
    p->rest = NULL;
}

/* One copy may pass the limit alone. */
static bool fits(const struct rpc_thread *t, size_t kept_bytes, size_t bytes)
{
    return kept_bytes == 0 ||
           kept_bytes + bytes <= rpc_thread_budget(t->member, RPC_RESTS_BYTES_MAX);
}

static void take_away(struct rpc_place *p)
{
    const size_t bytes = p->part.bytes.len;
    rpc__rest_drop(p);
    if (p->rest_bytes >= LONG_BYTES_MIN) p->lost_bytes = bytes;
}

void rpc__rest_keep(struct rpc_place *p)
{
    struct rpc_thread *t = p->fetch.t;
    const struct bytes rest = p->part.bytes;
    ASSERT(!p->waits);
    if (p->rest != NULL) {
        list_remove(&p->link);
        list_push_back(&t->rests.places, &p->link);
        return;
    }
    while (t->rests.count == RPC_RESTS_MAX || !fits(t, t->rests.bytes, rest.len))
        take_away(first_of(&t->rests.places));
    p->part.bytes = BYTES_EMPTY;
    p->rest = alloc_new(t->alloc, rest.len);
    if (p->rest == NULL) return;
    p->rest_bytes = rest.len;
    p->part.bytes = bytes_of(memcpy(p->rest, rest.data, rest.len), rest.len);
    t->rests.count++;
    t->rests.bytes += rest.len;
    list_push_back(&t->rests.places, &p->link);
}

static void on_tick(void *arg)
{
    struct rpc_thread *t = arg;
    const bool overdue = ++t->rests.idle_ticks >= IDLE_TICKS_MAX;
    size_t bytes = t->rests.bytes;
    for (size_t count = t->rests.count; !list_empty(&t->rests.waiting); count++) {
        struct rpc_place *p = first_of(&t->rests.waiting);
        if (!overdue && (count >= RPC_RESTS_MAX || !fits(t, bytes, p->lost_bytes))) return;
        bytes += p->lost_bytes;
        t->rests.idle_ticks = 0;
        stop_waiting(p);
        p->fetch.wake(t, p->fetch.wake_arg);
    }
}

bool rpc__rest_waits(struct rpc_place *p)
{
    struct rpc_thread *t = p->fetch.t;
    ASSERT(p->rest == NULL);
    if (p->lost_bytes == 0 || p->waits) return p->waits;
    if (t->rests.timer == NULL) {
        if (loop_timer_open(t->loop, on_tick, t, &t->rests.timer) < 0) return false;
        loop_timer_start(t->rests.timer, TICK_MS, TICK_MS);
        list_init(&t->rests.waiting);
        t->rests.idle_ticks = 0;
    }
    p->waits = true;
    list_push_back(&t->rests.waiting, &p->link);
    return true;
}
