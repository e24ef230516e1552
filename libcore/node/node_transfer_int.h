/* The raft half's state of snapshot transfers (node/node_transfer.h). */
#ifndef NODE_TRANSFER_INT_H
#define NODE_TRANSFER_INT_H

#include "base/backoff.h"
#include "node/node_raft.h"

/* A member that was sent a snapshot and has not caught up since. */
struct node__receiver {
    raft_id id;
    raft_term term;         /* in which the last one was sent */
    bool sending;           /* its outcome is not known yet */
    bool donates;           /* it was sent for a repair, and so not as the leader */
    bool pausing;           /* it has failed, and raft is told so when `pause_ticks` have passed */
    const char *cancel_why; /* not NULL: a CANCEL is due */
    uint32_t pause_ticks, paused_ticks;
    uint32_t silent_ticks;
    struct backoff backoff;
};

struct node__transfers {
    struct list arrivals;  /* oldest first; only the first can hold the slot */
    raft_index installing; /* not 0: the slot is taken until this index is applied */
    raft_index commit_at_tick;
    size_t receiver_count;
    /* Removed members keep their place until their transfer has failed. */
    struct node__receiver receivers[2 * RAFT_MEMBERS_MAX];
};

void node__transfers_tick(struct node_raft *n);

/* Gives the next NODE_RAFT_TRANSFER. These are derived from the state and never queued, so none
 * names an arrival that has ended. */
bool node__transfers_take(struct node_raft *n, struct node_transfer *out);

/* Returns true while a snapshot waits for the receive slot, is received, or is installed. */
bool node__transfer_arrives(const struct node_raft *n);

/* Likewise, but returns false if the snapshot's sender has been silent for an election timeout. */
bool node__transfer_progresses(const struct node_raft *n);

/* Raft wants to send a snapshot. Returns false if the message must be dropped. */
bool node__transfer_begins(struct node_raft *n, raft_id to);

/* Likewise for the store that a damaged member has asked for. */
bool node__donation_begins(struct node_raft *n, raft_id to);

/* Returns true while a snapshot is on its way to the member. */
bool node__transfer_runs(struct node_raft *n, raft_id to);

/* Passes the outcome of a SEND_SNAPSHOT on to raft; a failure only after a pause. */
void node__transfer_ended(struct node_raft *n, raft_id to, bool ok);

#endif
