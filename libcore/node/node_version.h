/* Decisions about versions: of the cluster, of the store, and downgrades (doc/spec/walkthroughs.md,
 * section 9). The functions are pure; any thread may call them. */
#ifndef NODE_NODE_VERSION_H
#define NODE_NODE_VERSION_H

#include <stdint.h>

#include "base/bytes.h"
#include "membership/membership.h"

/* Major and minor version as one ordered number; 0 means unknown. */
typedef uint32_t node_version;
#define NODE_VERSION(major, minor) ((node_version)((major)*1000 + (minor)))
#define NODE_VERSION_MIN           NODE_VERSION(3, 0)
/* The first version whose store has a storage version. */
#define NODE_VERSION_STORED_MIN NODE_VERSION(3, 6)

enum { NODE_VERSION_TEXT_BYTES = 16 };

/* Parses "X.Y", or "X.Y.Z" with an optional suffix such as "-alpha.0". Returns 0 for other text. */
node_version node_version_parse(struct bytes text);

/* Writes "X.Y.0", or "" for 0. */
void node_version_text(node_version v, char out[NODE_VERSION_TEXT_BYTES]);

/* The server versions of all members, this one included. */
struct node_versions {
    node_version lowest, highest; /* of those that responded */
    bool complete;                /* every member responded */
};

/* Returns the cluster version that the leader should propose, or 0 if it stays. */
node_version node_version_next(const struct membership *m, const struct node_versions *servers);

/* Returns true if a downgrade is enabled and every member runs its target. */
bool node_downgrade_finished(const struct membership *m, const struct node_versions *servers);

/* Checks a Downgrade request that validates or enables `target`.
 * Errors: E_CLUSTER_VERSION_UNAVAILABLE, E_INVALID_DOWNGRADE_TARGET_VERSION,
 * E_DOWNGRADE_IN_PROCESS. */
int node_downgrade_check(const struct membership *m, node_version target);

/* Returns true if a server of version `own` may join a cluster of version `cluster`. */
bool node_version_may_join(node_version own, node_version cluster, bool downgrading);

#endif
