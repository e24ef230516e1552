/* --strict-reconfig-check: whether a change of members would endanger the quorum
 * (test/spec/server-behaviour.md, section 9). Pure; any thread. */
#ifndef NODE_NODE_RECONFIG_H
#define NODE_NODE_RECONFIG_H

#include "membership/membership.h"
#include "node/node.h"

/* How long a peer must have been connected to count as healthy, as upstream. */
#define NODE_HEALTHY_NS INT64_C(5000000000)

/* The cluster as one member sees it. */
struct node_reach {
    const struct membership *members;
    uint64_t own_id;
    /* Returns for how long the peer has been connected, or a negative number if it is not. */
    int64_t (*connected_ns)(void *arg, uint64_t id);
    void *arg;
    const struct node_status *status; /* NULL: a member that has stepped aside counts too */
};

/* Returns true if the voters that have been connected for `ns`, this member included, are a
 * majority of `voter_count`. */
bool node_reaches_quorum(const struct node_reach *r, int64_t ns, size_t voter_count);

/* Errors of both: E_MEMBER_NOT_ENOUGH_STARTED, E_UNHEALTHY. */
int node_may_add(const struct node_reach *r, bool learner);
int node_may_remove(const struct node_reach *r, uint64_t id);

/* For a learner that has started. Errors: E_MEMBER_NOT_ENOUGH_STARTED; E_LEARNER_NOT_READY if it
 * is not connected, and the new majority would need it. */
int node_may_promote(const struct node_reach *r, uint64_t id);

/* Repeats the count of started voters for a marshalled ConfChange, which its proposer may have
 * checked before another change took effect. Errors: E_MEMBER_NOT_ENOUGH_STARTED. */
int node_recount(const struct membership *members, struct bytes conf_change);

#endif
