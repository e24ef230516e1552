/* When a member that was removed from the cluster stops.
 *
 * A removal takes effect on each member when that member applies it. Until then the others may need
 * the removed one for a quorum, and it may be the only one that knows of the commit. So it keeps
 * running until a voter refuses it, which shows that this voter has applied the removal. The others
 * then learn of the commit from that voter, in the messages of an election.
 *
 * Thread: any. */
#ifndef NODE_NODE_REMOVAL_H
#define NODE_NODE_REMOVAL_H

#include "membership/membership.h"

/* It always runs for this long, so that its last responses can leave. */
#define NODE_REMOVAL_GRACE_NS INT64_C(500000000)
/* After this many election timeouts it stops although no voter has refused it. */
enum { NODE_REMOVAL_ELECTIONS_MAX = 30 };

/* Returns true if a refusal by peer `id` counts. A learner takes no part in elections, and so could
 * not pass the commit on. */
bool node_removal_is_safe_with(const struct membership *members, uint64_t id);

/* Returns true if a member that learned of its removal `since_ns` ago stops now. */
bool node_removal_ends(int64_t since_ns, bool refused, int64_t election_timeout_ns);

#endif
