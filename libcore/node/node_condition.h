/* A member's condition: the reasons for which it steps aside (doc/decisions/condition.md).
 *
 * The raft half decides, from what the driver sees of the disks and from the reports of the other
 * members, and publishes the result in node_status. */
#ifndef NODE_NODE_CONDITION_H
#define NODE_NODE_CONDITION_H

#include "base/buf.h"
#include "node/node_history.h"

struct node_raft;

/* Members exchange these as bit numbers, so new ones go at the end. A member with any reason,
 * also with one that is unknown here, is not handed leadership. It gives it up at once, unless it
 * is only slow. */
enum node_reason {
    NODE_DISK_SLOW,
    NODE_WAL_HUNG,
    NODE_STORE_HUNG,
    NODE_DISK_FULL,
    NODE_STORE_DAMAGED,
    NODE_DIVERGED,
    NODE_FILES_GONE,
    NODE_REASONS
};

/* Status lists each reason among its errors, as this prefix and the reason's name. */
#define NODE_REASON_PREFIX "condition:"

struct node_reason_row {
    const char *name;   /* in Status and in the metric */
    const char *text;   /* for people */
    const char *advice; /* what the operator can do */
    /* The check of /readyz that fails. NULL: probes pass, and clients are always served. */
    const char *check;
    const char *alarm; /* a probe that excludes this alarm excludes the reason too; may be NULL */
};

/* Any thread. */
const struct node_reason_row *node_reason_row(enum node_reason reason);

struct node_condition {
    uint32_t reasons; /* a set of 1 << enum node_reason */
    bool refuses;     /* it does not keep up, so proposals, linearizable reads and watches fail */
    bool blocked;     /* every thread that serves clients waits for the store */
    bool consent;     /* with a low disk it steps aside, instead of raising NOSPACE */
    bool no_donor;    /* no member can replace its damaged store, so it serves the intact keys */
    bool goes_on;     /* and most voters are damaged, so it also applies and takes writes */
};

/* Returns the condition that was last published. Any thread. */
struct node_condition node_condition(const struct node_status *status);

static inline bool node_has_reason(struct node_condition c, enum node_reason reason)
{
    return (c.reasons >> reason & 1) != 0;
}

/* As node_has_reason(), but for damage with which the member goes on. Any thread. */
static inline bool node_is_impaired_by(struct node_condition c, enum node_reason reason)
{
    return node_has_reason(c, reason) && !(reason == NODE_STORE_DAMAGED && c.goes_on);
}

/* Returns true if the member's data cannot be trusted, so that it serves none of it. Any thread. */
static inline bool node_is_closed(struct node_condition c)
{
    return node_is_impaired_by(c, NODE_STORE_DAMAGED) || node_has_reason(c, NODE_DIVERGED);
}

/* Returns true unless one of the reasons fails a readiness probe. Any thread. */
bool node_is_ready(struct node_condition c);

/* Returns true if the member has raised NOSPACE only for its disk, and now has enough `room` not to
 * raise it again at once, or may step aside instead. Any thread. */
bool node_disk_alarm_may_end(const struct node_status *status, int64_t room);

/* What a member counts for. A slow one, or one that has not reported, counts fully. */
struct node_standing {
    bool votes; /* a quorum can rely on it */
    bool sound; /* its data may be copied and compared */
};

/* Returns the standing of a member with these reasons. Any thread. */
struct node_standing node_standing(uint32_t reasons);

/* Returns the standing of another member, as of the last tick. Any thread. */
struct node_standing node_standing_of(const struct node_status *status, raft_id id);

/* Sets or clears NODE_DIVERGED, and publishes it. A diverged member hands leadership over, and then
 * takes no part in raft: it only learns who leads. Raft actor, also before the first tick. */
void node_raft_diverged(struct node_raft *n, bool diverged);

/* Threads that have stopped where they cannot block but in a read of the mapped store. */
struct node_stall {
    int64_t longest_ns; /* of any thread; 0: none has stopped */
    int64_t all_ns;     /* for which every thread that serves clients has stopped */
};

/* Adds NODE_STORE_HUNG to the published condition while a stall calls for it. The raft half cannot,
 * since the thread that runs it may be one of those. Any one thread. */
void node_condition_stall(struct node_status *status, struct node_stall stall, int64_t timeout_ns);

/* --- the disks: raft actor -------------------------------------------------------------------- */

/* The calls that one thread makes to its disk. */
struct node_disk_calls {
    uint64_t count;     /* that have ended with a sync, since the start */
    int64_t total_ns;   /* of those */
    int64_t running_ns; /* of the call that has not returned; 0: there is none */
};

struct node_disks {
    struct node_disk_calls wal, store;
    int64_t room; /* node_space_room() */
    bool ample;   /* node_space_ample() */
    bool lent;    /* a defragmentation holds space that it will free */
    /* PERSISTs wait for space. The member then refuses proposals, takes no entries, and neither
     * votes nor campaigns. */
    bool wal_stalled;
    bool store_stalled; /* a COMMIT waits for space */
    bool files_gone;    /* the path of the store or the WAL names another file, or none */
};

/* Tells the state of the disks: before each tick, and at once when space has run out or returned.
 * Borrows `disks`. */
void node_raft_disks(struct node_raft *n, const struct node_disks *disks);

/* --- reports between members: raft actor ------------------------------------------------------ */

/* The last time that a leader gave up its leadership for a slow disk or slow links. */
struct node_yield {
    raft_term term; /* that it led; 0: none is known */
    uint32_t count; /* of those that followed each other closely, with this one */
    int64_t age_ns;
};

/* Whether a member has a working leader (node/node_isolation.h). */
enum node_led { NODE_LED_UNKNOWN, NODE_LED, NODE_ISOLATED };

struct node_report {
    raft_id from, to;
    uint32_t reasons;
    bool low, ample;          /* the sender's disk */
    bool disk_alarm;          /* as in its node_status */
    bool consent;             /* for the receiver; it counts if the sender leads */
    int64_t wal_ns, store_ns; /* how long the sender's recent disk calls took at most */
    raft_index commit;
    struct node_evidence evidence;
    raft_index applied; /* of a learner with --auto-rejoin, for its leader; else 0 */
    /* Not 0: the receiver is to send its store once, at `repair_index` or later. */
    uint64_t repair_serial;
    raft_index repair_index;
    raft_term term; /* the sender's; 0 from version 0.2.0 */
    struct node_yield yield;
    enum node_led led;
    int64_t compacted; /* the revision of the sender's store */
};

enum node_report_outcome {
    NODE_REPORT_DELIVERED,
    NODE_REPORT_LOST,
    NODE_REPORT_UNKNOWN /* the receiver lacks the feature */
};

/* Returns true and fills `out` if a report is to be sent. To be called after each tick, until it
 * returns false. node_raft_report_sent() must follow for each. */
bool node_raft_next_report(struct node_raft *n, struct node_report *out);
void node_raft_report_sent(struct node_raft *n, raft_id to, enum node_report_outcome outcome);

/* Takes note of a report, unless it is from a stranger or for another member. Borrows it. */
void node_raft_report(struct node_raft *n, const struct node_report *report);

/* --- a report on the wire: protobuf, with varints only. Any thread. --------------------------- */

enum { NODE_REPORT_BYTES_MAX = 448 };

/* Writes the report into `out`, and returns the part that it takes. */
struct bytes node_report_encode(const struct node_report *r, uint8_t out[NODE_REPORT_BYTES_MAX]);
/* Skips unknown fields. Errors: E_PROTO. */
int node_report_decode(struct bytes wire, struct node_report *out);

#endif
