/* The raft half's state for --auto-rejoin. It stays zeroed in a member without the flag. */
#ifndef NODE_REJOIN_INT_H
#define NODE_REJOIN_INT_H

#include "node/node_rejoin.h"

/* Every member keeps these, so that a change of leader does not end a back-off. */
struct node__tenure {
    raft_id id;
    int64_t since_ns; /* when the ID was first seen in the member table */
    int64_t heard_ns; /* its last message; 0: there was none */
    int64_t quiet_ns; /* the later of these two, in awake time */
    uint32_t strikes; /* replacements in quick succession that led to this ID */
};

struct node__rejoin {
    /* Of the present members, and of removed ones for as long as there is space. */
    struct node__tenure tenures[2 * RAFT_MEMBERS_MAX];
    size_t tenure_count;

    /* Of the leader. */
    raft_term term;
    int64_t led_ns;         /* since when it has led `term`, in awake time */
    raft_id removed_id;     /* whose removal it has proposed, */
    struct rcbuf *addition; /* and the entry that is to follow; NULL: none */
    raft_index mark;        /* the commit index at `mark_ns` */
    int64_t mark_ns;
};

/* Takes note of a message of another member. */
void node__rejoin_hear(struct node_raft *n, raft_id from);
/* Returns what a report to `to` says about the applied index. */
raft_index node__rejoin_applied(const struct node_raft *n, raft_id to);

#endif
