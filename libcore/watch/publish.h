/* Passes the revisions that apply has published on to the shards that have watchers.
 *
 * The events are encoded once, as a batch that the shards share. Thread: the apply actor. */
#ifndef WATCH_PUBLISH_H
#define WATCH_PUBLISH_H

#include "watch/batch.h"

/* In the caller's storage. All is borrowed for life. */
struct watch_publisher {
    struct mvcc *mvcc;
    const struct alloc *alloc;
    size_t events_max; /* of a batch; shards read a larger publication from history */
    int64_t published; /* at first, the revision of `mvcc` */
    int64_t compacted; /* these two are as at the last call, and zero at first */
    const void *store;

    /* Returns the owner of the next shard that has watchers, or NULL. `*at` begins at 0. */
    void *(*next)(void *arg, size_t *at);
    void *arg;
    /* Has watch_shard_publish() called in the owner's thread. Takes `batch`, which may be NULL. */
    void (*feed)(void *owner, int64_t to, struct watch_batch *batch);
};

/* Passes on what was published since the last call. After a compaction or a replacement of the
 * store it also feeds each shard without a batch, so that a sleeping one moves its pin.
 *
 * The revision is published before `next` is asked. So if a shard counts as having watchers before
 * a new one reads the revision, that watcher is either fed here or starts after the publication. */
void watch_publish(struct watch_publisher *p);

#endif
