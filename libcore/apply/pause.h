/* Where an entry can be paused, and what it may hold there. See doc/dev/design.md.
 *
 * Thread: the apply actor. */
#ifndef APPLY_PAUSE_H
#define APPLY_PAUSE_H

struct apply;

enum apply_pause {
    APPLY_PAUSE_NONE,         /* no entry is in progress */
    APPLY_PAUSE_PATH,         /* between two compares, or while the ops of a branch are listed */
    APPLY_PAUSE_COMPARE_KEYS, /* a compare over a range finds its keys */
    APPLY_PAUSE_COMPARE_ROWS, /* and then tests their rows */
    APPLY_PAUSE_CHECK,        /* between the checks of two ops */
    APPLY_PAUSE_OPS,          /* between two ops */
    APPLY_PAUSE_RANGE_KEYS,   /* a range finds its keys */
    APPLY_PAUSE_RANGE_VALUES, /* reads the values to sort by */
    APPLY_PAUSE_RANGE_SORT,
    APPLY_PAUSE_RANGE_ROWS, /* moves its rows into the result */
    APPLY_PAUSE_DELETE,
    APPLY_PAUSE_REVOKE,     /* between two keys of the lease */
    APPLY_PAUSE_CHECKPOINT, /* between two leases */
    APPLY_PAUSE_CONF,       /* raft switches its configuration */
    APPLY_PAUSE_COUNT
};

/* Returns where the entry in progress is paused, between two calls of apply_step(). */
enum apply_pause apply_pause(const struct apply *a);

#endif
