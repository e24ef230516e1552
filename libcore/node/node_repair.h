/* A member whose store is damaged replaces it by that of a healthy member, the donor. It keeps its
 * ID and its WAL, and votes and acknowledges meanwhile. See doc/decisions/repair.md.
 *
 *   1. apply half  halts, and tells the raft half from which index on a store will do
 *   2. raft half   steps aside, and asks a donor in its report (node/node_condition.h)
 *   3. donor       sends its store as a SEND_SNAPSHOT, which is received like any other
 *   4. raft half   accepts it in node_raft_snapshot(). If the log has its index, the log stays, and
 *                  the store's members take effect once the WAL has synced that commit index.
 *                  Otherwise it is an ordinary snapshot, which only the leader can send.
 *   5. apply half  drops the entries that the store contains, and asks for an INSTALL
 *
 * A sole voter has no donor. It goes on, and compactions delete its superseded damaged rows.
 * So do the members of a cluster whose majority is damaged, from NODE_GO_ON until there is a donor
 * or an entry needs a damaged row.
 *
 * Thread: the apply actor, unless a comment says otherwise. */
#ifndef NODE_NODE_REPAIR_H
#define NODE_NODE_REPAIR_H

#include "node/node.h"

#define NODE_RESCUE_ADVICE                                                                         \
    "keep the data directory, and restore a backup, or what `etcd-utl snapshot save "              \
    "--skip-damaged` can rescue"
/* For a member that has given up an entry: a start reads everything again. */
#define NODE_RESTART_ADVICE                                                                        \
    "restart the member; if it stops at that entry again, run `etcd-utl check` on its data "       \
    "directory, and only if that finds damage, " NODE_RESCUE_ADVICE
#define NODE_SOLE_DAMAGE_ADVICE                                                                    \
    "put or delete that key if the row is its newest, then compact; if the damage "                \
    "remains, " NODE_RESCUE_ADVICE
#define NODE_SOLE_DAMAGE_CODE "keep,compact,rescue"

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
