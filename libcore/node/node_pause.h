/* The pauses of the apply half: where its jobs can stand between two runs. Tests use them to show
 * that they reach every one. See doc/dev/design.md.
 *
 * Thread: the apply actor. */
#ifndef NODE_NODE_PAUSE_H
#define NODE_NODE_PAUSE_H

#include <stdint.h>

#include "apply/pause.h"

struct node_apply;

/* A pause is an enum apply_pause other than APPLY_PAUSE_NONE, or one of these. */
enum {
    NODE_PAUSE_FIRST = APPLY_PAUSE_NONE + 1,
    NODE_PAUSE_PROMOTION = APPLY_PAUSE_COUNT, /* a new leader takes the leases up */
    NODE_PAUSE_PRUNE,                         /* a compaction prunes the index */
    NODE_PAUSE_LEASE_KEYS,                    /* the keys of a lease are listed */
    NODE_PAUSE_LEASE_LIST,                    /* all leases are listed */
    NODE_PAUSE_END
};

/* Returns the pauses in which node_apply_run() has left its jobs, each as 1 << pause. */
uint32_t node_apply_pauses(const struct node_apply *n);

/* Returns a name such as "range-sort", in static storage. */
const char *node_pause_name(unsigned pause);

#endif
