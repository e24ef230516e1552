/* The apply half's part of the repair of a damaged store. health/repair.h has all steps.
 *
 * Thread: the apply actor, unless a comment says otherwise. */
#ifndef NODE_NODE_REPAIR_H
#define NODE_NODE_REPAIR_H

#include "health/repair.h"
#include "node/node.h"

struct mvcc_run;
struct node_apply;

/* Reports that a read of the present store has met damage. */
void node_apply_damaged(struct node_apply *n);

/* Reports that the whole store has passed its checks since. Returns true if the member now counts
 * it as undamaged, and false if it has already given something up. */
bool node_apply_intact(struct node_apply *n);

/* Completes a COMMIT that has met damage, and so has changed nothing. `why` is borrowed. */
void node_apply_commit_failed(struct node_apply *n, struct mvcc_run *run, const char *why);

/* Completes a COMPACT that has met damage. */
void node_apply_compact_failed(struct node_apply *n);

/* Returns true if the member answers damage by a repair, and so sends a client that meets it to
 * another member. Any thread. */
static inline bool node_repairs(const struct node_status *status)
{
    return !atomic_load_explicit(&status->sole_voter, memory_order_relaxed);
}

/* Returns true if `id` is the only voter of `members`. Any thread. */
bool node_is_sole_voter(const struct membership *members, raft_id id);

#endif
