/* The inside of `struct health`, and what the files of the module share. */
#ifndef HEALTH_INT_H
#define HEALTH_INT_H

#include "base/assert.h"
#include "base/err.h"
#include "health/health.h"
#include "health/health_condition_int.h"
#include "health/health_lineage_int.h"
#include "health/isolation.h"
#include "raft/members.h"

/* --- yielding (health_yield.c) ---------------------------------------------------------------- */

enum { HEALTH__LOG_ENDS = 32 };

/* The signs of slowness that a leader has seen since its term began. */
struct health__slowness {
    raft_term term;
    int64_t held_ns; /* for how long apply has lagged since the disk became slow */
    raft_index commit;
    int64_t moved_ns; /* when `commit` last changed, or no entry waited */
    /* A ring of earlier ends of the log that are not committed yet, oldest first. */
    struct health__log_end {
        raft_index index;
        int64_t at_ns;
    } ends[HEALTH__LOG_ENDS];
    size_t first, count;
    int64_t saturated_until_ns; /* until then, no other member's links count as faster */
    raft_id heir; /* the voter that is to campaign if the quorum check ends this term; 0: none */
};

struct health__yielding {
    struct health_yield last; /* of any member; its age is as of `known_ns` */
    int64_t known_ns;
    int64_t no_campaign_until_ns; /* set when this member has stepped down for its links */
    int64_t allowed_ns;           /* for the largest recent entry to reach the followers */
    int64_t allowed_until_ns;
    bool backlog; /* the writes that the last yield has delayed may fill the link to the leader */
    bool marked;  /* the last response to a heartbeat was marked */
    struct health__slowness slowness;
};

/* Notes the size of an appended entry, so that one large entry does not count as a slow link. */
void health__yield_allow(struct health *h, size_t bytes);
/* Returns the last yield that this member knows of. */
struct health_yield health__last_yield(const struct health *h);
/* Notes the last yield that another member has reported. */
void health__yield_hear(struct health *h, struct health_yield yield);

/* --- isolation (health_isolation.c) ----------------------------------------------------------- */

/* A request for a read index, made only to measure how long the entries up to it take to arrive. */
struct health__probe {
    uint64_t id;      /* 0: no probe is running */
    raft_index index; /* 0 until the leader has answered */
    uint64_t ticks;   /* since the probe began */
    bool stale;       /* it began before the end of a silence or a pause */
};

struct health__isolation {
    struct health_isolation now;
    struct health__probe probe;
    struct health__probe next; /* begun while `probe` is slow, to see a growing lag in time */
    raft_id lead;              /* as last read from raft */
    raft_term term;            /* of the last leader */
    raft_index commit;         /* as last read from raft */
    int64_t compacted;         /* the store's compacted revision */
    int64_t since_ns;          /* when the isolation last began or ended */
    uint64_t ticks;            /* since then */
    int64_t ticked_ns;         /* of the last tick, in real time */
    uint64_t still_ticks;      /* without a commit, or a part of a snapshot */
    uint64_t leaderless_ticks; /* since raft has forgotten its leader */
    uint64_t led_ticks;        /* for which a peer has reported a working leader */
    bool led_by_other;         /* the last leader was not this member */
    bool doubts;               /* the leader has not been seen to work since a silence or a pause */
    bool late;                 /* a probe took too long, and no probe has been quick since */
    bool yielded;              /* the member has stepped down for its links; no successor yet */
    bool in_use;               /* a client has made a request since the last probe began */
};

void health__isolation_publish(struct health_status *status, struct health_isolation i);
/* Returns what the member reports about its leader. */
enum health_led health__led(const struct health *h);

/* --- repair (health_repair.c) ----------------------------------------------------------------- */

/* Used while the member's store is damaged. */
struct health__repair {
    raft_index needed_index; /* a store below this index is of no use */
    int64_t since_ns;
    bool said_no_donor;       /* the lack of a donor was logged */
    bool unusable, abandoned; /* as in struct health_damage */
    bool forced;              /* the removals of --force-new-cluster are not applied yet */
    /* The last request for a store. */
    raft_id donor; /* 0: none */
    uint64_t serial;
    raft_term term;
    uint32_t turn;  /* the number of requests so far */
    int64_t ask_ns; /* when the next request is due */
    /* The store that health_repair_accepts() has accepted. */
    raft_index store_index; /* 0: none */
    struct raft_conf_state conf;
    bool syncing; /* health_repair_needs_sync() has returned true */
};

/* --- rejoining (health_rejoin_leader.c): all zero without --auto-rejoin ----------------------- */

/* The time that one ID has spent in the cluster. Every member keeps these, so that a change of
 * leader does not end a back-off. */
struct health__tenure {
    raft_id id;
    int64_t since_ns; /* when the ID was first seen in the member table */
    int64_t heard_ns; /* when its last message came; 0: none has */
    int64_t quiet_ns; /* the later of these two, in awake time */
    uint32_t strikes; /* replacements in quick succession that led to this ID */
};

struct health__rejoin {
    /* Of the present members, and of removed ones for as long as there is space. */
    struct health__tenure tenures[2 * RAFT_MEMBERS_MAX];
    size_t tenure_count;

    /* Only a leader uses the rest. */
    raft_term term;
    int64_t led_ns;         /* since when this member has led `term`, in awake time */
    raft_id removed_id;     /* the member whose removal was last proposed */
    struct rcbuf *addition; /* the entry that is to follow that removal; NULL: none */
    raft_index mark;        /* the commit index at `mark_ns` */
    int64_t mark_ns;
};

/* Notes that a message of member `from` has arrived. */
void health__rejoin_hear(struct health *h, raft_id from);
/* Returns true if member `to` needs this member's applied index to decide on its promotion. */
bool health__rejoin_wants_applied(const struct health *h, raft_id to);

/* --- the whole (health.c) --------------------------------------------------------------------- */

/* One input asks at most for a store for each other member, or for a handful of other actions. */
enum { HEALTH__ACTIONS_MAX = RAFT_FOLLOWERS_MAX };

struct health {
    struct health_opts opts;
    const struct raft *raft;
    struct health_observation seen;
    size_t pending_head, pending_end; /* in `pending`; both 0 between two inputs */

    struct health__condition condition;
    struct health__yielding yielding;
    struct health__isolation isolation;
    struct health__lineage lineage;
    struct health__comparison comparison;
    struct health__repair repair;
    struct health__rejoin rejoin;

    struct health__pending {
        struct health_action action;
        health__done_fn *done;
    } pending[HEALTH__ACTIONS_MAX];
};

static inline int64_t health__election_ns(const struct health *h)
{
    return (int64_t)h->opts.election_ticks * h->opts.tick_ns;
}

/* Queues an action, and takes its `entry`. `done` gets the outcome, and may be NULL. A change of
 * state that needs the action to succeed belongs in `done`, so that a failure is retried. */
void health__act(struct health *h, struct health_action action, health__done_fn *done);

#endif
