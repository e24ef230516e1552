/* Decisions about the versions of the cluster and store, and downgrades (test/spec/walkthroughs.md,
 * section 9). The functions are pure; any thread may call them. */
#ifndef NODE_NODE_VERSION_H
#define NODE_NODE_VERSION_H

#include <stdint.h>

#include "base/upstream.h"
#include "membership/membership.h"

/* The server versions of all members, this one included. */
struct node_versions {
    etcd_version lowest, highest; /* of those that responded */
    bool complete;                /* every member responded */
};

/* Returns the cluster version that the leader should propose, or 0 if it stays. */
etcd_version node_version_next(const struct membership *m, const struct node_versions *servers);

/* Returns true if a downgrade is enabled and every member runs its target. */
bool node_downgrade_finished(const struct membership *m, const struct node_versions *servers);

/* Checks a Downgrade request that validates or enables `target`.
 * Errors: E_CLUSTER_VERSION_UNAVAILABLE, E_INVALID_DOWNGRADE_TARGET_VERSION,
 * E_DOWNGRADE_IN_PROCESS. */
int node_downgrade_check(const struct membership *m, etcd_version target);

/* Returns true if a server of version `own` may join a cluster of version `cluster`. */
bool node_version_may_join(etcd_version own, etcd_version cluster, bool downgrading);

#endif
