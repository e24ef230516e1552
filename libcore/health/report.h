/* The report that each member sends to each other one, outside raft (doc/decisions/health.md).
 * Upstream's members send none, and refuse ours. Thread: any. */
#ifndef HEALTH_REPORT_H
#define HEALTH_REPORT_H

#include "base/buf.h"
#include "health/condition.h"
#include "health/lineage.h"

/* The sender's lineage, and its part in the comparisons of data. */
struct health_evidence {
    struct health_lineage lineage;
    struct health_holding holding;
    uint64_t round;   /* the number of the sender's present comparison */
    raft_index asks;  /* the sender wants the receiver's digest at this index; 0: it wants none */
    uint64_t answers; /* `digest` answers the receiver's round with this number; 0: none */
    struct mvcc_digest digest;
};

/* The last time that a leader gave up its leadership because of a slow disk or slow links. */
struct health_yield {
    raft_term term; /* which that leader led; 0: no yield is known */
    uint32_t count; /* of the yields that followed each other closely, this one included */
    int64_t age_ns;
};

/* Whether a member has a working leader (health/isolation.h). */
enum health_led { HEALTH_LED_UNKNOWN, HEALTH_LED, HEALTH_ISOLATED };

/* The fields describe the sender, unless a comment says otherwise. */
struct health_report {
    raft_id from, to;
    uint32_t reasons;
    bool low, ample;          /* the free space on its disk */
    bool disk_alarm;          /* as in struct health_status */
    bool consent;             /* the receiver may step aside; this counts if the sender leads */
    int64_t wal_ns, store_ns; /* how long its recent disk calls took at most */
    raft_index commit;
    struct health_evidence evidence;
    raft_index applied; /* from a learner with --auto-rejoin to its leader; else 0 */
    /* Not 0: the receiver is asked to send its store once, at `repair_index` or later. */
    uint64_t repair_serial;
    raft_index repair_index;
    raft_term term;
    struct health_yield yield;
    enum health_led led;
    int64_t compacted;   /* the compacted revision of its store */
    int64_t restored_ms; /* as in struct health_marks */
};

enum health_report_outcome {
    HEALTH_REPORT_DELIVERED,
    HEALTH_REPORT_LOST,
    HEALTH_REPORT_UNKNOWN /* the receiver does not know reports */
};

/* --- on the wire: protobuf, with varints only ------------------------------------------------- */

enum { HEALTH_REPORT_BYTES_MAX = 448 };

/* Writes the report into `out`, and returns the bytes that were written. */
struct bytes health_report_encode(const struct health_report *r,
                                  uint8_t out[HEALTH_REPORT_BYTES_MAX]);
/* Reads a report, and skips unknown fields. Errors: E_PROTO. */
int health_report_decode(struct bytes wire, struct health_report *out);

#endif
