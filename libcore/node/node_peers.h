/* Which members the transport talks to, and which it refuses as removed.
 *
 * Thread: the apply actor, or the one that starts the member. */
#ifndef NODE_NODE_PEERS_H
#define NODE_NODE_PEERS_H

#include "apply/apply.h"
#include "membership/membership.h"

/* A transport, as far as the membership concerns it. */
struct node_peers {
    /* Adds a borrowed member, or changes its URLs. It may be this member, or a removed one. */
    void (*set)(void *arg, const struct member *m);
    /* From now on nothing is sent to the member, and its messages are refused. */
    void (*remove)(void *arg, uint64_t id);
    void *arg;
    const struct membership *joined; /* the members as the cluster listed them at a join, or NULL */
};

/* Gives the transport its first peers; `stored` are the members in the store. */
void node_peers_start(const struct node_peers *p, const struct membership *stored);

/* Carries out a NODE_APPLY_PEER; `members` are the present ones. */
void node_peers_change(const struct node_peers *p, const struct membership *members,
                       enum apply_peer_action action, uint64_t id);

/* Updates the transport after node_apply_installed() has replaced all members. */
void node_peers_reload(const struct node_peers *p, const struct membership *members);

#endif
