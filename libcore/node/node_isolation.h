/* An isolated member, and which of its clients it sends to the others (doc/decisions/isolation.md).
 *
 * The raft half decides whether the member is isolated. It then answers each waiter that `moves`
 * with E_STEPPED_ASIDE, unless that is a proposal which it has already passed to raft. */
#ifndef NODE_NODE_ISOLATION_H
#define NODE_NODE_ISOLATION_H

#include "node/node.h"

struct node_raft;

struct node_isolation {
    bool isolated;      /* the next three are false without it */
    bool others_led;    /* a peer has since reported a working leader */
    bool starved;       /* it has got no entries for long, so streams that require a leader end */
    bool slow;          /* it hears a leader or leads, so it may yet serve a call that stays */
    bool led_elsewhere; /* other members, of any history, have a leader that works */
};

/* Returns what was last published. Any thread. */
struct node_isolation node_isolation(const struct node_status *status);

/* Returns true if a watcher that would resume at `revision` is better off at another member. Any
 * thread. */
bool node_watcher_may_move(const struct node_status *status, int64_t revision);

/* Tells the store's compacted revision, before each tick. Raft actor. */
void node_raft_compacted(struct node_raft *n, int64_t revision);

/* --- clients that have no other member; any one thread ---------------------------------------- */

/* Returns for how long a refusal is held: Go's client gives up after 100 tries. */
static inline int64_t node_refusal_hold_ns(int64_t timeout_ns)
{
    return timeout_ns / 100;
}

enum { NODE_RETRIES_MAX = 4096 };

/* The calls that were refused lately. All zero at first. */
struct node_retries {
    struct node_retry {
        uint64_t call;
        int64_t first_ns, until_ns;
        int64_t back_from_ns, back_until_ns; /* when a client with one endpoint would return */
        uint8_t returns;                     /* within those times */
        uint8_t nudges;    /* refusals without a hold, to change its place in the round robin */
        bool hasty;        /* one try came sooner */
        bool inconclusive; /* it may have come back for want of a leader, or after a wait */
    } slots[NODE_RETRIES_MAX];
};

enum node_try {
    NODE_TRY_HELD,    /* a refusal is held for node_refusal_hold_ns(), or up to a quarter more */
    NODE_TRY_REFUSED, /* it is sent at once, to learn sooner whether the client has a choice */
    NODE_TRY_STAYS    /* the call waits here like any other client's */
};

/* Notes a try of `call`, a hash that all its tries share, and returns what becomes of it. A call
 * that keeps coming back stays. So does one that finds no slot, unless the others have a leader.
 * If it kept coming back although they had one, and never hastily, its client has no other member:
 * for a while, all calls with the same hash `client`, if not 0, then stay at once. */
enum node_try node_retry(struct node_retries *r, struct node_isolation i, uint64_t call,
                         uint64_t client, int64_t now_ns, int64_t timeout_ns);

#endif
