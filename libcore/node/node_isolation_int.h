/* The raft half's state for node/node_isolation.h. */
#ifndef NODE_ISOLATION_INT_H
#define NODE_ISOLATION_INT_H

#include "node/node_condition.h"
#include "node/node_isolation.h"

/* A read index that the member asks for only to see how long it takes to get those entries. */
struct node__probe {
    uint64_t id;      /* 0: none is running */
    raft_index index; /* 0 until the leader has answered */
    uint64_t ticks;   /* since it began */
};

struct node__isolation {
    struct node_isolation now;
    struct node__probe probe;
    struct node__probe next; /* begun while that one is slow, to see a growing lag in time */
    raft_id lead;            /* as last seen */
    raft_term term;          /* of the last leader */
    raft_index commit;       /* as last seen */
    int64_t compacted;
    int64_t since_ns;
    uint64_t ticks;            /* of this isolation */
    uint64_t still_ticks;      /* without a commit, or a part of a snapshot */
    uint64_t leaderless_ticks; /* since raft has forgotten its leader */
    uint64_t led_ticks;        /* for which a peer has reported a working leader */
    bool late;                 /* a probe took too long, and none has been quick since */
    bool yielded;              /* it has stepped down for its links, and knows no successor yet */
    bool in_use;               /* a client has made a request since the last probe began */
};

void node__isolation_publish(struct node_status *status, struct node_isolation i);
/* Takes the waiters that move out of `from`, and appends them to `to`. */
void node__take_moving(struct list *from, struct list *to);

void node__isolation_tick(struct node_raft *n);
/* Ends the isolation as soon as its cause is gone. */
void node__isolation_pump(struct node_raft *n);
/* Sees every read index that raft has confirmed. */
void node__isolation_answered(struct node_raft *n, const struct raft_read *read);
/* Notes a client's request, and returns true if it must be refused. */
bool node__isolation_refuses(struct node_raft *n, const struct node_waiter *w);
/* Returns what the member reports about its leader. */
enum node_led node__led(const struct node_raft *n);

/* Refuses the reads that move (node_raft_read.c). */
void node__reads_send_away(struct node_raft *n);

#endif
