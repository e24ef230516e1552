/* Turns the events that match a watcher into responses. Internal to the module.
 *
 * The matches are a list of hits, each a span of consecutive events. watch_pieces.c assembles the
 * next response from them. For a watcher with prev_kv, watch_prev.c pairs each event with its
 * previous value from the store, which can take several steps. If those reads would delay other
 * watchers, watch_lane.c moves the watcher to a separate group, called a lane. */
#ifndef WATCH_RESPONSE_INT_H
#define WATCH_RESPONSE_INT_H

#include "watch/watch.h"

struct watch__hit {
    size_t first, last; /* events, inclusive */
    size_t next;        /* + 1; 0: none */
};

/* One of the events that a watcher has gathered. */
struct watch__spot {
    size_t hit; /* + 1 */
    size_t event;
};

/* A response in the making. A slice does not bound it: it may be a batch of the ring, or have been
 * read for a watcher with `fragment`. */
struct watch__weight {
    size_t event_bytes, prev_bytes;
    size_t deletion_bytes; /* in the last revision, with the previous values */
    int64_t last;          /* revision */
};

/* The unfinished encoding of a group's `with_prev`. */
struct watch__pairing {
    const struct watch_watcher *watcher; /* the first of the touched ones; NULL: none is open */
    struct watch__spot at;               /* the next event */
    size_t all_bytes;                    /* of the gathered events */
    struct watch__weight sum;
    bool large; /* it has been announced to the other shards */
};

struct watch__prev_view {
    struct mvcc_view view;
    int64_t rev; /* 0: closed */
};

/* --- watch_pieces.c --- */

/* Doubles an array with items of `size`. Errors: E_NOMEM. */
int watch__grow(const struct alloc *a, void **block, size_t *cap, size_t size);
/* Adds an event to a response; `piece_bytes` includes its previous value. */
void watch__weigh(struct watch__weight *sum, const struct watch_event *e, size_t piece_bytes);
bool watch__ends_before(const struct watch__weight *sum, const struct watch_event *e,
                        bool fragment);
/* Puts the next response of what the watcher has gathered into the shard's `pieces`.
 * Errors: as watch__prev_make(). */
int watch__pieces_make(struct watch_shard *s, const struct watch_watcher *w,
                       const struct watch_batch *b);
/* Ends a step: frees a large array. */
void watch__pieces_release(struct watch_shard *s);

/* --- watch_prev.c --- */

/* Makes the group's `with_prev` the watcher's next response. Errors: E_AGAIN if the group is now
 * `deferred`, its `pairing` is open, or the watcher has moved to a lane;
 * E_NOMEM, E_INTR, and those of the store. */
int watch__prev_make(struct watch_shard *s, const struct watch_watcher *w);
/* Marks those watchers of a shared sweep as heavy, and places them again, that need more previous
 * values for the portion just gathered than one step reads. */
void watch__shed_heavy(struct watch_shard *s, struct watch_group *g);
/* Ends a step: gives up the read transaction, and the pin unless a pairing is open. */
void watch__prev_rest(struct watch_group *g);
/* Forgets `with_prev`, finished or not. */
void watch__prev_abandon(struct watch_group *g);

/* --- watch_lane.c --- */

struct watch__lanes {
    struct watch_group *at[WATCH_LANES]; /* NULL: the slot is free */
    size_t count;
    size_t turn;       /* the slot that ran last */
    struct list queue; /* watchers that have left a sweep, and wait for a slot */
};

/* Returns the revision of the first event that the watcher has gathered. */
int64_t watch__first_unsent(const struct watch_group *g, const struct watch_watcher *w);
/* Moves the watcher of the group's pairing to a lane, which closes the pairing. Returns false, and
 * changes nothing, if that is not possible. */
bool watch__lane_take(struct watch_shard *s, struct watch_group *g);
/* The same, but if a sweep finds all lanes taken, its watchers that want previous values now move
 * to the queue. */
bool watch__lane_take_or_queue(struct watch_shard *s, struct watch_group *g);
/* Frees the slot of a lane that ends, or becomes a sweep. */
void watch__lane_vacate(struct watch_shard *s, struct watch_group *g);
/* Return the lane in `slot`, or the next one in turn, if it can make a step; else NULL. */
struct watch_group *watch__lane_ready(const struct watch_shard *s, size_t slot);
struct watch_group *watch__lane_next(struct watch_shard *s);

#endif
