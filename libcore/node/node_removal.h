/* When a member that was removed from the cluster stops.
 *
 * A removal takes effect on each member when that member applies it. Until then the others may need
 * the removed one for a quorum, and it may be the only one that knows of the commit. So it keeps
 * running until a peer refuses it, which shows that this peer has applied the removal. With
 * four or more voters, of which another one is down, a peer that has not applied it may still need
 * the removed member after that.
 *
 * Thread: any. */
#ifndef NODE_NODE_REMOVAL_H
#define NODE_NODE_REMOVAL_H

#include <stdbool.h>
#include <stdint.h>

/* It always runs for this long, so that its last responses can leave. */
#define NODE_REMOVAL_GRACE_NS INT64_C(1000000000)
/* After this many election timeouts it stops although no peer has refused it. */
enum { NODE_REMOVAL_ELECTIONS_MAX = 30 };

/* Returns true if a member that learned of its removal `since_ns` ago stops now. */
bool node_removal_ends(int64_t since_ns, bool refused, int64_t election_timeout_ns);

#endif
