/* When a member defragments its store, and clears its own NOSPACE alarm, without an operator:
 * --auto-defrag and --auto-disarm (doc/decisions/store.md).
 *
 * A defragmentation is due when
 *   - half of the store, and at least 256 MiB, has been free for 15 minutes,
 *   - or for one minute in which the revision has not changed,
 *   - or, for one minute, the file has been near the quota and half of it free,
 *   - or, for 5 s, memory has been short while LMDB keeps 5 % of the limit, and at least 8 MiB,
 *   - or, for one minute, the file has had 95 % of the quota, and a copy would free a fifth of it,
 *   - or, for one minute, the file has been near the quota, and its data below the threshold,
 *   - or, for one minute, no history has been left, and a compaction has ended since the last copy.
 * That threshold is --quota-compaction's. With it, the first two need data below a third of it.
 * It begins after a random wait, once the disk has space for the copy. The alarm is cleared when,
 * for 15 s, the data has not been near the quota and the disk has had ample space. It is also
 * cleared if only a write can shrink the store further; see maintenance_needs_write().
 *
 * Those times are for a `delay_ns` of 15 minutes, and change in proportion to it.
 *
 * An alarm that the member has raised for its disk needs no flag, and is cleared one second after
 * its cause has ended.
 *
 * Thread: one at a time. The struct owns nothing. */
#ifndef MAINTENANCE_RECLAIM_H
#define MAINTENANCE_RECLAIM_H

#include <stdbool.h>
#include <stdint.h>

#include "base/backoff.h"

#define MAINTENANCE_FREE_BYTES_MIN (INT64_C(256) << 20)
#define MAINTENANCE_DELAY_NS_MIN   INT64_C(1000000000)
#define MAINTENANCE_DELAY_NS_MAX   (INT64_C(8760) * 3600 * 1000000000) /* a year */

enum { MAINTENANCE_NEAR_PERCENT = 80 }; /* of the quota */

struct maintenance_reclaim_opts {
    bool defragments, disarms;
    int64_t delay_ns; /* from MAINTENANCE_DELAY_NS_MIN to MAINTENANCE_DELAY_NS_MAX */
    uint64_t seed;
};

/* One observation of the member. Sizes are in bytes. */
struct maintenance_facts {
    int64_t now_ns; /* monotonic, and not negative */
    int64_t revision;
    int64_t store, store_in_use; /* the file, and its pages that are not free */
    int64_t quota;               /* negative: none */
    int64_t threshold;           /* of --quota-compaction; 0: none */
    int64_t copy;                /* what a defragmentation would write at most */
    int64_t finished;            /* the revision of the last compaction that is done */
    uint64_t keys, live_keys;    /* in the index; the first includes the deleted ones */
    unsigned copies;             /* defragmentations that have succeeded since the start */
    int64_t room;                /* node_space_store_room() */
    int64_t memory_limit;
    int64_t memory_kept;  /* by LMDB since its largest commit; replacing the store frees it */
    bool ample;           /* node_space_ample() */
    bool short_of_memory; /* --memory-limit rejects requests */
    bool alarm;           /* NOSPACE, of any member */
    bool own_alarm;       /* and of this one */
    bool disk_relieved;   /* it was raised for this member's disk, which no longer needs it */
    bool exhausted;       /* the store is above the threshold, with one minute of history */
    bool busy;            /* the store is being copied or replaced */
    bool aside;           /* the member's condition has a reason */
};

enum maintenance_action {
    MAINTENANCE_NOTHING,
    MAINTENANCE_DEFRAGMENT,   /* maintenance_reclaim_defragmented() must follow */
    MAINTENANCE_REPORT_SPACE, /* a defragmentation is due, but its copy does not fit; given once */
    MAINTENANCE_DISARM        /* maintenance_reclaim_disarmed() must follow */
};

struct maintenance_reclaim {
    struct maintenance_reclaim_opts opts;
    /* Since when each has held without a break; negative: it does not hold. */
    int64_t sparse_ns, pressed_ns, kept_ns, idle_ns, due_ns, relieved_ns, disk_relieved_ns;
    int64_t revision;
    unsigned copies;
    /* The store when no copy was last running, and when the last copy began. */
    struct maintenance_content {
        int64_t at_ns, finished;
        uint64_t keys;
    } uncopied, copied;
    bool copied_in_vain; /* the last copy has left the store above the threshold */
    struct prng prng;
    int64_t wait_ns;  /* the random wait after `due_ns` */
    int64_t retry_ns; /* no defragmentation begins before this time */
    struct backoff retries;
    bool defragmenting, disarming;
    bool lacks_space; /* and that has been reported */
};

void maintenance_reclaim_init(struct maintenance_reclaim *r,
                              const struct maintenance_reclaim_opts *opts);

/* Takes an observation, and returns what to do now. To be called at each tick. Borrows `f`. */
enum maintenance_action maintenance_reclaim_step(struct maintenance_reclaim *r,
                                                 const struct maintenance_facts *f);

/* Report the end of an action, whatever its outcome: the next observations show whether it has
 * helped. If not, it is repeated, a defragmentation with growing pauses. */
void maintenance_reclaim_defragmented(struct maintenance_reclaim *r, int64_t now_ns);
void maintenance_reclaim_disarmed(struct maintenance_reclaim *r);

/* Returns true if the history is exhausted, and tombstones of the last revision are left. Only
 * a compaction at a later revision frees them, so a write must be accepted, whatever the quota. */
bool maintenance_needs_write(const struct maintenance_facts *f);

/* These two bind every copy that no client has asked for, also a conversion. `copy` and `room` are
 * as in struct maintenance_facts. */

/* Returns the room that the copy needs before it begins: its size, and a margin for the writes. */
int64_t maintenance_reclaim_needed_bytes(int64_t copy);

/* Returns true if the running copy must be given up, since less than half of that margin is left.
 * The other half takes the writes until its file is gone. */
bool maintenance_reclaim_crowds_disk(int64_t copy, int64_t room);

#endif
