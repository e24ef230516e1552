/* The raft half's state for a member's condition. */
#ifndef NODE_CONDITION_INT_H
#define NODE_CONDITION_INT_H

#include "node/node_condition.h"
#include "node/node_history_int.h"

/* A sync that is shorter than this is never slow. */
#define NODE__SLOW_NS_MIN INT64_C(100000000)
#define NODE__HUNG_NS_MIN INT64_C(2000000000)

/* How long the calls to one disk take. */
struct node__pace {
    struct node_disk_calls seen; /* at the last tick */
    int64_t spent_ns;            /* in the calls that have ended during that tick */
    int64_t last_ns;             /* their mean; 0: there was none */
    int64_t peak_ns;             /* the longest recent one; it fades with each later call */
    int64_t running_ns;
};

/* Another member. */
struct node__reporter {
    raft_id id;
    bool voter;
    struct node_report heard; /* `from` is 0 if there is none, or it is too old */
    int64_t heard_ns;
    int64_t led_ns; /* of its last report, of any history, if that had a working leader; else 0 */
    struct node_report told;
    int64_t tell_ns; /* when a report is due even without news */
    uint64_t served; /* its last request for a store that was met */
    bool telling;    /* one is in flight */
    bool deaf;       /* the last one did not arrive, so news wait until `tell_ns` too */
    struct node__witness witness;
};

struct node__condition {
    struct node_condition now;
    struct node_disks disks;
    struct node__reporter others[2 * RAFT_MEMBERS_MAX];
    size_t other_count;

    /* Slow and hung. */
    struct node__pace wal, store;
    int64_t slow_spent_ns; /* in slow syncs, since the last quick one */
    int64_t slow_seen_ns;  /* when there last was a slow one */
    size_t unsynced_bytes; /* of the entries that the WAL was given, and has not synced */
    size_t tick_bytes;     /* of those that were unsynced at any time since the last tick */

    /* Full. */
    bool low;
    bool needs_alarm;
    raft_index raised_index; /* the end of the log when NOSPACE was last asked for */
    int64_t raised_ns;

    /* Keeping up: `mark_index` was committed in the cluster at `mark_ns`. */
    raft_index leader_commit;
    raft_index mark_index;
    int64_t mark_ns;
    bool behind;

    /* Leadership. */
    uint32_t silent_ticks; /* since a leader was last heard */
    int64_t hand_over_ns;  /* no attempt before then */
    int64_t gone_ns;       /* since when its files are gone */
    size_t hung_bytes;     /* of the proposals that it has taken as a leader with a hung disk */
};

void node__condition_publish(struct node_status *status, struct node_condition c);
/* Returns `left_alarm` of another member. Any thread. */
bool node__has_left_alarm(const struct node_status *status, raft_id id);

/* --- node_raft_condition.c --- */

void node__condition_tick(struct node_raft *n);
/* Looks at a message of another member before it is stepped or dropped. */
void node__condition_hear(struct node_raft *n, const struct raft_message *m);
/* Returns true while the member leaves elections to the others. */
bool node__holds_back(const struct node_raft *n);
/* Begins a transfer of leadership to a voter without a reason. Returns false if it cannot now. */
bool node__step_aside(struct node_raft *n);
/* Sets or clears a reason that is not judged from the disks, and publishes the result. */
void node__condition_set(struct node_raft *n, enum node_reason reason, bool present);
bool node__is_diverged(const struct node_raft *n);
/* Returns true while the member takes no part in raft, and only learns who leads. */
bool node__abstains(const struct node_raft *n);
/* Returns the standing of any member, this one included. */
struct node_standing node__standing_of(const struct node_raft *n, raft_id id);
/* Counts a proposal of `bytes`. False if a hung disk would let proposals pile up in memory. */
bool node__condition_admits(struct node_raft *n, size_t bytes);

/* --- node_raft_report.c --- */

/* Follows the configuration, and forgets reports that are too old. */
void node__reports_tick(struct node_raft *n);
/* Returns the reasons that another member has reported. */
uint32_t node__reasons_of(const struct node_raft *n, raft_id id);
/* Returns the index that a learner has reported as applied to this member, its leader, or 0. */
raft_index node__applied_by(const struct node_raft *n, raft_id id);
/* Returns whether this member may step aside with a low disk. */
bool node__has_consent(const struct node_raft *n);
/* Returns the time within which enough of the other voters for a majority end their calls to the
 * WAL, or to the store; -1 if none of them reports. */
int64_t node__others_pace_ns(const struct node_raft *n, bool wal);

#endif
