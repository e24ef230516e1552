/* Runs with one fault that lasts, and the progress rule that holds meanwhile.
 *
 * The other runs check progress only after their faults have ended, so a cluster that waits for its
 * one bad member passes them. Here a calm cluster is struck once, at rest or at any step of a
 * snapshot transfer or of a membership change, and a probe then writes through each healthy voter.
 * While the healthy voters are a majority, each write must succeed within a bound, and a lease that
 * is not renewed must expire. */
#ifndef TEST_SIM_LASTING_H
#define TEST_SIM_LASTING_H

#include "host.h"

struct plan;
struct client;
struct world;

/* What the cluster is doing when the fault begins. */
enum lasting_occasion {
    LASTING_AT_REST,
    LASTING_IN_TRANSFER,
    LASTING_IN_CHANGE,
    LASTING_OCCASIONS
};

/* A kind of fault. Each has a row in lasting.def. */
struct lasting_kind {
    const char *name;
    /* Adjusts the plan, its `occasion` included. May be NULL. */
    void (*plan)(struct plan *p, struct world *w);
    /* Begins the fault, and returns the set of members that are no longer healthy. `victim` runs,
     * and is a suggestion. Healing ends the fault, by host_recover() and net_heal(); a fault that
     * repeats itself must stop when `sim.healing` is set. */
    uint32_t (*begin)(struct sim *s, struct host *victim);
    /* Once the fault has begun, sees each message that is sent. It may leave out the last entries
     * or lower the commit index, and returns false to drop it. May be NULL. */
    bool (*passes)(struct sim *s, struct raft_message *m);
    /* Checks rules of its own while the fault lasts. `settled`: the first bound has passed. May be
     * NULL. */
    void (*check)(struct sim *s, bool settled);
    /* The time in which a write must succeed, retries included. 0: LASTING_TIMEOUTS. */
    uint32_t bound_timeouts;
    /* Once the first bound has passed, no write may take longer than this. 0: no such rule. */
    int64_t write_us_max;
    /* Once the first bound has passed, no member may win an election. */
    bool keeps_leader;
    /* No leader may give up its leadership for slowness. */
    bool never_yields;
    /* The probe cancels no write, and none fails before the request timeout. */
    bool loses_no_write;
};

/* In election timeouts. An election takes one to two of them, and may have to be repeated after a
 * split vote; the new leader may then have to send a snapshot before it has a quorum. */
enum { LASTING_TIMEOUTS = 8 };

struct lasting {
    enum { LASTING_CALM, LASTING_PRELUDE, LASTING_ARMED, LASTING_STRUCK, LASTING_OVER } phase;
    int64_t phase_us;   /* when the phase began */
    int64_t steps_left; /* of the occasion, until the fault begins */
    raft_id subject;    /* that needs the snapshot, or is added or removed; 0: none */
    raft_id victim;
    raft_index due_index; /* committed half a bound after the fault began */
    uint32_t unhealthy;   /* a set of members */
    int64_t majority_us;  /* since when the healthy voters have been a majority */
    raft_term term;       /* of the leader, once the first bound has passed */
    raft_term yield_term; /* of the last leader that has yielded */
    raft_id yielder;      /* that leader */
    int64_t yield_us;
    uint32_t yields;

    /* Of a fault that is aimed at the commit of one entry. */
    raft_id aimed_at;
    raft_index aimed_index;

    /* Of a bad link from the leader, which is the `subject`. */
    raft_id bad_link_to;
    int64_t isolated_us; /* when that follower was first seen isolated */

    /* Of the probe. */
    raft_id through;  /* the voter that it writes through; 0: none */
    int64_t begun_us; /* its first attempt at this write */
    int64_t lease;    /* that it has asked for, and never renews; 0: none */
    int64_t granted_us;
};

/* Turns the plan into one with a lasting fault. Consecutive turns go through lasting.def. */
void lasting_plan(struct plan *p, struct world *w, uint64_t turn);
/* Advances the run and checks the rule; the probe calls it at each of its steps. */
void lasting_probe_step(struct client *c);
/* Returns true until the fault has lasted long enough; false in a run without one. */
bool lasting_is_running(const struct sim *s);
/* Counts a step of `occasion`. The fault may begin when the running job has returned. */
void lasting_step(struct sim *s, enum lasting_occasion occasion);
/* Changes the value of the first put among the entries, for the lasting fault of a wrong apply. */
void lasting_misapply(struct host *h, struct node_to_apply *span);
/* Checks the rule `yield`; `h` reports that the leader of `term` yielded. */
void lasting_saw_yield(const struct host *h, raft_term term);
/* Checks a request that has ended with E_STEPPED_ASIDE, in any run. */
void isolation_refused(struct host *h, const struct node_waiter *w);
/* Starts Go clients with one endpoint and with three at a member that is isolated. */
void isolation_begin_retries(struct host *h);
/* Returns the plan's election timeout. */
int64_t lasting_timeout_us(const struct sim *s);

#define LASTING(kind, weight) extern const struct lasting_kind lasting_##kind;
#include "lasting.def"
#undef LASTING

#endif
