/* Large deletions, encoded once for the shards of all threads.
 *
 * A revision is one response, so the memory for a deletion has no bound. It must at least not grow
 * with the threads. The first shard that needs a large one encodes it. The others wait about as
 * long as they would have worked, and send the same bytes.
 *
 * The first shard reads little more than its watchers need. Those that need something else read
 * their own parts. Once those together exceed the whole, one reads all for the rest.
 *
 * Thread: any, under `lock`. */
#ifndef WATCH_LARGE_H
#define WATCH_LARGE_H

#include "env/lock.h"
#include "watch/batch.h"
#include "watch/gaps.h"

enum { WATCH_LARGE_MAX = 32 }; /* while so many are being given, a shard encodes for itself */

enum watch_large_kind { WATCH_LARGE_PREV, WATCH_LARGE_BATCH, WATCH_LARGE_KINDS };

/* The events of one response, with their previous values. */
struct watch_paired {
    struct rcbuf *bytes;
    size_t used, count;
};

/* Selects from a run of events those of some types whose keys lie in a range. Zero selects all. */
struct watch_choice {
    size_t lowest, highest; /* the events with the range's ends, counted from the run's first */
    bool puts, deletions;
};

static inline bool watch_choice_eq(struct watch_choice a, struct watch_choice b)
{
    return a.lowest == b.lowest && a.highest == b.highest && a.puts == b.puts &&
           a.deletions == b.deletions;
}

/* What is encoded: a whole revision, or the previous values of a choice of `events`. */
struct watch_large_key {
    enum watch_large_kind kind;
    const void *store;
    int64_t rev;
    struct bytes events;
    struct watch_choice choice;
    struct rcbuf *source; /* holds `events` */
};

/* Free if its revision is 0. `paired` does not change once it is made. */
struct watch_large {
    struct watch_large_key key;
    size_t users;                /* groups */
    _Atomic(const void *) maker; /* the group that is encoding it, or NULL */
    struct watch_batch *batch;   /* a sifted one may be replaced by the whole */
    struct watch_gaps gaps;      /* of a sifted batch; its maker writes them without the lock */
    _Atomic int64_t parts_left;  /* bytes that groups may then read for themselves */
    struct watch_paired paired;
};

/* In the caller's storage. Set `lock`; the rest is zero at first, and belongs to the shards. */
struct watch_large_set {
    const struct rwlock *lock;
    atomic_size_t count;
    struct watch_large at[WATCH_LARGE_MAX];
};

/* To be called when the last shard has been freed. */
void watch_large_set_deinit(struct watch_large_set *set);

#endif
