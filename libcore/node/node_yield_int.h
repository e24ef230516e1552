/* The raft half's state for giving up leadership because of slowness. */
#ifndef NODE_YIELD_INT_H
#define NODE_YIELD_INT_H

#include "node/node_condition.h"

enum { NODE__LOG_ENDS = 32 };

/* What a leader has seen since its term began. */
struct node__slowness {
    raft_term term;
    int64_t held_ns; /* for which apply has been behind, since its disk became slow */
    raft_index commit;
    int64_t moved_ns; /* when that last changed, or no entry waited */
    /* A ring of earlier ends of the log that are not committed yet, oldest first. */
    struct node__log_end {
        raft_index index;
        int64_t at_ns;
    } ends[NODE__LOG_ENDS];
    size_t first, count;
    int64_t saturated_until_ns; /* until then, no other member's links count as faster */
    raft_id heir; /* who is to campaign if the quorum check ends this term; 0: nobody */
};

struct node__yielding {
    struct node_yield last; /* in the cluster; its age is that at `known_ns` */
    int64_t known_ns;
    int64_t rests_until_ns; /* this member has stepped down, and does not campaign before then */
    int64_t allowed_ns;     /* for the largest recent entry to reach the followers */
    int64_t allowed_until_ns;
    bool backlog; /* the writes that the last yield has held up may fill the link to the leader */
    bool marked;  /* the last response to a heartbeat was */
    struct node__slowness seen;
};

/* Follows node__condition_tick(). */
void node__yield_tick(struct node_raft *n);
/* Takes note of the size of an entry that is appended to the log. */
void node__yield_allow(struct node_raft *n, size_t bytes);
/* Sees each message that is sent, and marks those that are to overtake the forwarded writes. */
void node__yield_mark_response(struct node_raft *n, struct raft_message *m);
/* Returns the last yield that this member knows of, and takes note of one in a report. */
struct node_yield node__last_yield(const struct node_raft *n);
void node__yield_hear(struct node_raft *n, struct node_yield yield);

#endif
