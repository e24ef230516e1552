/* Forwards newly published revisions from apply to the shards that have watchers. The events are
 * encoded once, into a batch that the shards share.
 *
 * Thread: the apply actor. */
#ifndef WATCH_PUBLISH_H
#define WATCH_PUBLISH_H

#include "watch/batch.h"

/* Lives in the caller's storage, and borrows all pointers for its lifetime. */
struct watch_publisher {
    struct mvcc *mvcc;
    const struct alloc *alloc;
    size_t events_max; /* per batch; with more events, the shards read the key history */
    int64_t published; /* the last forwarded revision; initially that of `mvcc` */
    int64_t compacted; /* `compacted` and `store` as of the last call; initially zero */
    const void *store;

    /* Returns the owner of the next shard that has watchers, or NULL. `*at` begins at 0. */
    void *(*next)(void *arg, size_t *at);
    void *arg;
    /* Arranges a call of watch_shard_publish() in the owner's thread. Takes `batch`, which may be
     * NULL. */
    void (*feed)(void *owner, int64_t to, struct watch_batch *batch);
};

/* Forwards the revisions that were published since the last call. After a compaction or a
 * replacement of the store, also feeds each shard without a batch, so that an idle shard moves its
 * pin.
 *
 * A revision is published before `next` is called. A shard must therefore count as having watchers
 * before a new watcher reads the current revision. That watcher is then either fed here or starts
 * after the publication, and cannot miss an event. */
void watch_publish(struct watch_publisher *p);

#endif
