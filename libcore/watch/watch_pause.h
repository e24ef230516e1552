/* Where the groups of a shard can stand between two steps. Tests use this to show that they reach
 * every pause. See doc/dev/design.md.
 *
 * Thread: the shard's. */
#ifndef WATCH_WATCH_PAUSE_H
#define WATCH_WATCH_PAUSE_H

#include <stdint.h>

struct watch_shard;

enum watch_pause {
    WATCH_PAUSE_READ,        /* a slice of history is being read */
    WATCH_PAUSE_GIVE,        /* a batch is being given */
    WATCH_PAUSE_AWAIT_BATCH, /* another group encodes a large deletion, or has just done so */
    WATCH_PAUSE_AWAIT_PREV,  /* the same, for its previous values */
    WATCH_PAUSE_READ_PREV,   /* the previous values of a response are being read */
    WATCH_PAUSE_COUNT
};

/* Returns the pauses of the groups that are awake, each as 1 << pause. */
uint32_t watch_shard_pauses(const struct watch_shard *s);

#endif
