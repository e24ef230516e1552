/* The pauses of the apply half (node/node_pause.h). */
#include "node/node_pause.h"

#include "node/node_apply_int.h"

static const char *const NAMES[NODE_PAUSE_END] = {
    [APPLY_PAUSE_PATH] = "path",
    [APPLY_PAUSE_COMPARE_KEYS] = "compare-keys",
    [APPLY_PAUSE_COMPARE_ROWS] = "compare-rows",
    [APPLY_PAUSE_CHECK] = "check",
    [APPLY_PAUSE_OPS] = "ops",
    [APPLY_PAUSE_RANGE_KEYS] = "range-keys",
    [APPLY_PAUSE_RANGE_VALUES] = "range-values",
    [APPLY_PAUSE_RANGE_SORT] = "range-sort",
    [APPLY_PAUSE_RANGE_ROWS] = "range-rows",
    [APPLY_PAUSE_DELETE] = "delete",
    [APPLY_PAUSE_REVOKE] = "revoke",
    [APPLY_PAUSE_CHECKPOINT] = "checkpoint",
    [APPLY_PAUSE_CONF] = "conf-change",
    [NODE_PAUSE_PROMOTION] = "promotion",
    [NODE_PAUSE_PRUNE] = "prune",
    [NODE_PAUSE_LEASE_KEYS] = "lease-keys",
    [NODE_PAUSE_LEASE_LIST] = "lease-list",
};

const char *node_pause_name(unsigned pause)
{
    ASSERT(pause < NODE_PAUSE_END);
    ASSERT(NAMES[pause] != NULL);
    return NAMES[pause];
}

uint32_t node_apply_pauses(const struct node_apply *n)
{
    uint32_t pauses = 1U << apply_pause(n->core) & ~(1U << APPLY_PAUSE_NONE);
    if (n->promoting) pauses |= 1U << NODE_PAUSE_PROMOTION;
    if (n->compaction.pruning) pauses |= 1U << NODE_PAUSE_PRUNE;
    if (!n->listings.open) return pauses;
    const struct node_lease_question *q =
        LIST_OBJECT(n->listings.queue.next, struct node_lease_question, link);
    return pauses |
           1U << (q->ask == NODE_LEASE_LIST ? NODE_PAUSE_LEASE_LIST : NODE_PAUSE_LEASE_KEYS);
}

void node__assert_rests(const struct node_apply *n)
{
    ASSERT(mvcc_write_rests(n->mvcc));
    /* Both keep a place in the lease table, which no entry may change meanwhile. */
    const enum apply_pause entry = apply_pause(n->core);
    const bool changes_leases = entry != APPLY_PAUSE_NONE && entry != APPLY_PAUSE_CONF;
    ASSERT(!n->promoting || !changes_leases);
    ASSERT(!n->listings.open || !changes_leases);
}
