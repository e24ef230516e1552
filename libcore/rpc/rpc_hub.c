/* One batch for all threads that have watchers. */
#include "rpc/rpc_hub.h"

#include "base/assert.h"
#include "os/rwlock.h"
#include "rpc/rpc_watch_int.h"
#include "watch/publish.h"

enum {
    HUB_THREADS_MAX = 65, /* as many as there may be io threads */
    /* Events that the apply actor encodes at once; a larger publication is read from history by those who need it. */
    HUB_EVENTS_MAX = 4096,
    HUB_HELD_REVISIONS_MAX = 8 /* responses do not wait while more are encoded */
};

struct rpc_hub {
    struct watch_publisher publisher;
    struct watch_large_set large;
    struct os_rwlock large_lock;
    atomic_size_t count;
    _Atomic(struct rpc_watch *) threads[HUB_THREADS_MAX];
};

/* A new watcher sets `active` before it reads the revision, as watch_publish() requires. */
static void *next_active(void *arg, size_t *at)
{
    struct rpc_hub *h = arg;
    while (*at < atomic_load(&h->count)) {
        struct rpc_watch *rw = atomic_load(&h->threads[(*at)++]);
        if (rw != NULL && atomic_load(&rw->active)) return rw;
    }
    return NULL;
}

static void feed(void *owner, int64_t to, struct watch_batch *batch)
{
    rpc__watch_feed(owner, to, batch);
}

int rpc_hub_new(struct mvcc *mvcc, const struct alloc *alloc, struct rpc_hub **out)
{
    struct rpc_hub *h = alloc_zero(alloc, sizeof *h);
    if (h == NULL) return E_NOMEM;
    h->publisher = (struct watch_publisher){.mvcc = mvcc,
                                            .alloc = alloc,
                                            .events_max = HUB_EVENTS_MAX,
                                            .published = mvcc_revision(mvcc),
                                            .next = next_active,
                                            .arg = h,
                                            .feed = feed};
    watch_publish(&h->publisher); /* notes the store's state, while there is no thread to wake */
    os_rwlock_init(&h->large_lock);
    h->large.lock = &h->large_lock.face;
    *out = h;
    return 0;
}

void rpc_hub_free(struct rpc_hub *h)
{
    if (h == NULL) return;
    for (size_t i = 0; i < atomic_load(&h->count); i++)
        ASSERT(atomic_load(&h->threads[i]) == NULL);
    watch_large_set_deinit(&h->large);
    os_rwlock_deinit(&h->large_lock);
    alloc_free(h->publisher.alloc, h, sizeof *h);
}

int rpc__hub_join(struct rpc_hub *h, struct rpc_watch *rw)
{
    size_t at = atomic_load(&h->count);
    if (at == HUB_THREADS_MAX) return E_TOOBIG;
    atomic_store(&h->threads[at], rw);
    atomic_store(&h->count, at + 1);
    return 0;
}

struct watch_large_set *rpc__hub_large(struct rpc_hub *h)
{
    return h == NULL ? NULL : &h->large;
}

void rpc__hub_leave(struct rpc_hub *h, struct rpc_watch *rw)
{
    for (size_t i = 0; i < atomic_load(&h->count); i++) {
        if (atomic_load(&h->threads[i]) == rw) atomic_store(&h->threads[i], NULL);
    }
}

void rpc_hub_publish(struct rpc_hub *h, struct loop_batch *replies)
{
    struct watch_publisher *p = &h->publisher;
    if (mvcc_revision(p->mvcc) - p->published > HUB_HELD_REVISIONS_MAX) loop_batch_post(replies);
    watch_publish(p);
    const size_t count = atomic_load(&h->count);
    for (size_t i = 0; i < count; i++) {
        struct rpc_watch *rw = atomic_load(&h->threads[i]);
        if (rw != NULL && rw->wake_due && rw->t->loop == replies->loop)
            rpc__watch_wake(rw, replies);
    }
    loop_batch_post(replies);
    for (size_t i = 0; i < count; i++) {
        struct rpc_watch *rw = atomic_load(&h->threads[i]);
        if (rw != NULL) rpc__watch_wake(rw, replies);
    }
    loop_batch_post(replies);
}
