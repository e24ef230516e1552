/* The state behind health/condition.h and health/report.h. */
#ifndef HEALTH_CONDITION_INT_H
#define HEALTH_CONDITION_INT_H

#include "health/health.h"
#include "health/health_lineage_int.h"

/* Receives the outcome of an action; see health__act(). */
typedef void health__done_fn(struct health *h, const struct health_action *a, int rc);

/* A disk call that is shorter than these is never slow, or never hung. */
#define HEALTH__SLOW_NS_MIN INT64_C(100000000)
#define HEALTH__HUNG_NS_MIN INT64_C(2000000000)

/* How long the calls to one disk take. */
struct health__pace {
    struct health_disk_calls seen; /* at the last tick */
    int64_t spent_ns;              /* in the calls that have ended during that tick */
    int64_t last_ns;               /* the mean of those calls; 0: there was none */
    int64_t peak_ns;               /* the longest recent call; it fades with each later call */
    int64_t running_ns;            /* the age of the open call, in awake time */
};

/* Another member, and the exchange of reports with it. */
struct health__reporter {
    raft_id id;
    bool voter;
    struct health_report heard; /* its last report; `from` is 0 if there is no recent one */
    int64_t heard_ns;
    int64_t led_ns; /* of its last report, of any lineage, if that named a working leader; else 0 */
    struct health_report told; /* the last report that was sent to it */
    int64_t tell_ns;           /* when a report is due even without news */
    uint64_t served;           /* the serial of its last request for a store that was handled */
    bool telling;              /* a report to it is in flight */
    bool deaf;                 /* the last report did not arrive, so news wait for `tell_ns` too */
    struct health__witness witness;
};

struct health__condition {
    struct health_condition now;
    struct health_disks disks;
    struct health__reporter others[2 * RAFT_MEMBERS_MAX];
    size_t other_count;

    /* Slow and hung disks. */
    struct health__pace wal, store;
    int64_t slow_spent_ns; /* in slow syncs, since the last quick sync */
    int64_t slow_seen_ns;  /* when the last slow sync was seen */
    size_t unsynced_bytes; /* of the entries that the WAL was given, and has not synced */
    size_t tick_bytes;     /* of the entries that were unsynced at any time since the last tick */

    /* A full disk. */
    bool low;
    bool needs_alarm;        /* NOSPACE was asked for, and its cause lasts */
    raft_index raised_index; /* the end of the log when NOSPACE was last asked for */
    int64_t raised_ns;

    /* The lag of apply: `mark_index` was committed in the cluster at `mark_ns`. */
    raft_index mark_index;
    int64_t mark_ns;
    bool behind; /* apply has not reached `mark_index` within an election timeout */

    /* Leadership. */
    uint32_t silent_ticks; /* since a leader was last heard */
    int64_t hand_over_ns;  /* no transfer of leadership is tried before then */
    int64_t gone_ns;       /* since when the member's files are gone */
    size_t hung_bytes;     /* of the proposals that the member took as a leader with a hung disk */
};

void health__condition_publish(struct health_status *status, struct health_condition c);

/* --- health_condition.c ----------------------------------------------------------------------- */

/* Asks for a transfer of leadership to a voter without a reason, unless there is no such voter or
 * the last transfer was too recent. `done` is health__stepped_aside(), or calls it. */
void health__step_aside(struct health *h, health__done_fn *done);
void health__stepped_aside(struct health *h, const struct health_action *a, int rc);
/* Sets or clears a reason that does not follow from the disks' pace, and publishes the result. */
void health__condition_set(struct health *h, enum health_reason reason, bool present);

/* --- health_report.c -------------------------------------------------------------------------- */

/* Updates `others` from raft's configuration, and forgets the reports that are too old. */
void health__reports_tick(struct health *h);
/* Returns the other member with this ID, or NULL. */
struct health__reporter *health__reporter_of(struct health *h, raft_id id);
/* Returns the index that a learner has reported as applied to this member, its leader, or 0. */
raft_index health__applied_by(const struct health *h, raft_id id);
/* Returns true if this member may step aside when its disk is low. */
bool health__has_consent(const struct health *h);
/* Returns the time within which enough other voters for a majority complete their calls to the WAL,
 * or to the store. Returns -1 if no voter reports. */
int64_t health__others_pace_ns(const struct health *h, bool wal);

#endif
