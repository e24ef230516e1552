/* From the membership to the transport's peers (node/node_peers.h). */
#include "node/node_peers.h"

#include "base/assert.h"

void node_peers_reload(const struct node_peers *p, const struct membership *members)
{
    ASSERT(members != NULL);
    for (size_t i = 0; i < membership_count(members); i++)
        p->set(p->arg, membership_at(members, i));
    for (size_t i = 0; i < membership_removed_count(members); i++)
        p->remove(p->arg, membership_removed_at(members, i));
}

void node_peers_start(const struct node_peers *p, const struct membership *stored)
{
    ASSERT(stored != NULL);
    if (p->joined != NULL) node_peers_reload(p, p->joined);
    node_peers_reload(p, stored);
}

void node_peers_change(const struct node_peers *p, const struct membership *members,
                       enum apply_peer_action action, uint64_t id)
{
    const struct member *m = membership_find(members, id);
    ASSERT(action != APPLY_PEER_NONE);
    if (action == APPLY_PEER_REMOVE) p->remove(p->arg, id);
    /* A member that joins replays old additions, whose URLs may be out of date. */
    bool known = action == APPLY_PEER_ADD && p->joined != NULL &&
                 membership_find(p->joined, id) != NULL;
    if (m != NULL && !known) p->set(p->arg, m);
}
