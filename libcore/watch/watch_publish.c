/* One batch for all shards that have watchers (watch/publish.h). */
#include "watch/publish.h"

#include "mvcc/replace.h"

static void publish_events(struct watch_publisher *p)
{
    int64_t from = p->published + 1;
    int64_t to = mvcc_revision(p->mvcc);
    size_t at = 0;
    if (to < from) return;
    p->published = to;
    void *owner = p->next(p->arg, &at);
    if (owner == NULL) return;
    struct watch_batch *batch = watch_batch_read(p->mvcc, p->alloc, from, to, p->events_max);
    for (; owner != NULL; owner = p->next(p->arg, &at))
        p->feed(owner, to, watch_batch_ref(batch));
    watch_batch_unref(batch);
}

void watch_publish(struct watch_publisher *p)
{
    publish_events(p);
    if (p->compacted == mvcc_compacted(p->mvcc) && p->store == mvcc_identity(p->mvcc)) return;
    p->compacted = mvcc_compacted(p->mvcc);
    p->store = mvcc_identity(p->mvcc);
    size_t at = 0;
    for (void *owner = p->next(p->arg, &at); owner != NULL; owner = p->next(p->arg, &at))
        p->feed(owner, p->published, NULL);
}
