/* A member's condition: the reasons for which it steps aside (doc/decisions/health.md).
 *
 * `struct health` decides from the caller's measurements of the disks and from the reports of the
 * other members, and publishes the result. Thread: any, unless a comment says otherwise. */
#ifndef HEALTH_CONDITION_H
#define HEALTH_CONDITION_H

#include "health/status.h"

/* Members exchange these as bit numbers, so new ones go at the end. No member hands leadership to a
 * peer with any reason, even an unknown one. A leader with a reason gives its leadership up at
 * once, unless its disk is only slow. */
enum health_reason {
    HEALTH_DISK_SLOW,
    HEALTH_WAL_HUNG,
    HEALTH_STORE_HUNG,
    HEALTH_DISK_FULL,
    HEALTH_STORE_DAMAGED,
    HEALTH_DIVERGED,
    HEALTH_FILES_GONE,
    HEALTH_REASONS
};

/* The Status RPC lists each reason among its errors, as this prefix and the reason's name. */
#define HEALTH_REASON_PREFIX "condition:"

struct health_reason_row {
    const char *name;   /* in Status and in the metric */
    const char *text;   /* for people */
    const char *advice; /* what the operator can do */
    /* The check of /readyz that fails. NULL: probes pass, and clients are always served. */
    const char *check;
    const char *alarm; /* a probe that excludes this alarm excludes the reason too; may be NULL */
};

/* Returns the description of a reason, in static storage. */
const struct health_reason_row *health_reason_row(enum health_reason reason);

struct health_condition {
    uint32_t reasons; /* a set of 1 << enum health_reason */
    bool refuses;     /* proposals, linearizable reads and watches fail, so that clients move on */
    bool blocked;     /* every thread that serves clients waits for the store */
    bool consent;     /* if its disk is low, the member may step aside instead of raising NOSPACE */
    bool no_donor;    /* no peer can replace the damaged store, so the intact keys are served */
    bool goes_on;     /* most voters are damaged too, so the member also applies and takes writes */
};

/* Returns the condition that was last published. */
struct health_condition health_condition(const struct health_status *status);

static inline bool health_has_reason(struct health_condition c, enum health_reason reason)
{
    return (c.reasons >> reason & 1) != 0;
}

/* As health_has_reason(), but ignores damage while the member continues with its damaged store. */
static inline bool health_is_impaired_by(struct health_condition c, enum health_reason reason)
{
    return health_has_reason(c, reason) && !(reason == HEALTH_STORE_DAMAGED && c.goes_on);
}

/* Returns true if the member's data cannot be trusted, so that the member serves none of it. */
static inline bool health_is_closed(struct health_condition c)
{
    return health_is_impaired_by(c, HEALTH_STORE_DAMAGED) || health_has_reason(c, HEALTH_DIVERGED);
}

/* Returns true if the member has no reason but a slow or hung disk, which upstream sits out. */
static inline bool health_only_waits(struct health_condition c)
{
    const uint32_t waits = 1U << HEALTH_DISK_SLOW | 1U << HEALTH_WAL_HUNG | 1U << HEALTH_STORE_HUNG;
    return (c.reasons & ~waits) == 0;
}

/* Returns true unless one of the reasons fails a readiness probe. */
bool health_is_ready(struct health_condition c);

/* --- the other members ------------------------------------------------------------------------ */

/* How far a member can be relied on. A member that is slow, or has not reported, counts fully. */
struct health_standing {
    bool votes; /* the member counts towards a quorum */
    bool sound; /* its data may be copied and compared */
};

/* Returns the standing of a member with these reasons. */
struct health_standing health_standing(uint32_t reasons);

/* Returns the standing of another member, as of the last tick. */
struct health_standing health_standing_of(const struct health_status *status, raft_id id);

/* Returns true if another member will neither clear a NOSPACE alarm for its disk nor still needs
 * the alarm. The leader may then clear it, since it would block all writes for good. */
bool health_has_left_alarm(const struct health_status *status, raft_id id);

/* --- the disks -------------------------------------------------------------------------------- */

/* The calls that one thread makes to its disk. */
struct health_disk_calls {
    uint64_t count;     /* of the calls that have ended with a sync, since the start */
    int64_t total_ns;   /* that those calls took */
    int64_t running_ns; /* the age of the call that has not returned; 0: there is none */
};

struct health_disks {
    struct health_disk_calls wal, store;
    int64_t room; /* node_space_room() */
    bool ample;   /* node_space_ample() */
    bool lent;    /* a defragmentation holds space that it will free */
    /* Writes to the WAL wait for space. The member then refuses proposals, takes no entries, and
     * neither votes nor campaigns, since each of these needs a write. */
    bool wal_stalled;
    bool store_stalled; /* a commit of the store waits for space */
    bool files_gone;    /* the path of the store or the WAL names another file, or none */
};

/* Threads that have stopped in code whose only blocking step is a read of the mapped store. */
struct health_stall {
    int64_t longest_ns; /* for which any thread has stopped; 0: none has */
    int64_t all_ns;     /* for which all threads that serve clients have stopped */
};

/* Adds HEALTH_STORE_HUNG to the published condition while threads are stalled. The raft actor
 * cannot report that, since its own thread may be one of them. One caller at a time. */
void health_condition_stall(struct health_status *status, struct health_stall stall,
                            int64_t timeout_ns);

#endif
