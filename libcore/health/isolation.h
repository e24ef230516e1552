/* An isolated member, and which of its clients it sends to the others (doc/decisions/health.md).
 *
 * A member is isolated while it cannot work with a leader. Its clients would wait for their
 * timeouts although other members could serve them. So the member fails the requests of clients
 * that move to another member with E_STEPPED_ASIDE. A proposal that raft already has is not failed,
 * since it may still commit.
 *
 * Thread: any, unless a comment says otherwise. */
#ifndef HEALTH_ISOLATION_H
#define HEALTH_ISOLATION_H

#include "health/status.h"

struct health_isolation {
    bool isolated;      /* the next three are false without it */
    bool others_led;    /* a peer has reported a working leader since the isolation began */
    bool starved;       /* no entries have come for long, so streams that require a leader end */
    bool slow;          /* the member hears a leader or leads, so a waiting call may yet succeed */
    bool led_elsewhere; /* other members, of any lineage, have a leader that works */
    bool follows;       /* the last leader is another member, and was heard within a timeout */
};

/* Returns the state that was last published. */
struct health_isolation health_isolation(const struct health_status *status);

/* Returns true if another member has a leader, and can resume a watch at `revision` because no
 * member is known to have compacted that revision. */
bool health_watcher_may_move(const struct health_status *status, int64_t revision);

/* --- clients that have no other member: one thread for each struct health_retries ------------- */

/* Returns for how long a refusal is delayed. Go's client gives up after 100 tries, so without the
 * delay it would fail long before its request timeout. */
static inline int64_t health_refusal_hold_ns(int64_t timeout_ns)
{
    return timeout_ns / 100;
}

enum { HEALTH_RETRIES_MAX = 4096 };

/* The calls that were refused lately. All zero at first. */
struct health_retries {
    struct health_retry {
        uint64_t call;
        int64_t first_ns, until_ns;          /* of the first try; when the slot becomes vacant */
        int64_t back_from_ns, back_until_ns; /* when a client with one endpoint would try again */
        uint8_t returns;                     /* the tries that came between those two times */
        uint8_t nudges;    /* refusals without a hold, which shift the client's round robin */
        bool hasty;        /* a try came sooner, so the client has several endpoints */
        bool inconclusive; /* a try may have returned for lack of any leader, or after a wait */
    } slots[HEALTH_RETRIES_MAX];
};

enum health_try {
    HEALTH_TRY_HELD,    /* refuse it after health_refusal_hold_ns(), or up to a quarter more */
    HEALTH_TRY_REFUSED, /* refuse it at once, to learn sooner whether the client has a choice */
    HEALTH_TRY_STAYS    /* let the call wait here, as at a member that is not isolated */
};

/* Notes a try of a call, and returns how to treat the try. `call` is a hash that all its tries
 * share, and `client` a hash that all calls of its client share, or 0.
 *
 * A call that keeps coming back stays, since its client may have no other member. A call that finds
 * no slot stays too, unless the others have a leader. If a call kept coming back although the
 * others had a leader, and never hastily, all calls of that client stay at once for a while. */
enum health_try health_retry(struct health_retries *r, struct health_isolation i, uint64_t call,
                             uint64_t client, int64_t now_ns, int64_t timeout_ns);

#endif
