/* The state that `struct health` publishes for other threads. The raft actor writes the fields,
 * unless a comment names another writer. Any thread may read them. All are zero at first. */
#ifndef HEALTH_STATUS_H
#define HEALTH_STATUS_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "raft/raft_types.h"

/* A struct health_holding; read it with health_holding(). */
struct health_holding_status {
    _Atomic int64_t revision;
    _Atomic uint64_t keys;
    _Atomic bool written;
};

/* health/lineage.h has the types and the functions that read these. */
struct health_lineage_status {
    _Atomic uint64_t origin, branch;
    _Atomic int divergence, cause;
    struct health_holding_status holding;       /* of this member; the apply actor writes it */
    struct health_holding_status other_holding; /* of the peer of another lineage with most data */
    _Atomic bool alone;             /* the member was founded empty, and has never had a peer */
    _Atomic size_t callers;         /* connections to its peer URLs; the peer thread writes it */
    _Atomic bool blank;             /* as health_is_blank() */
    _Atomic uint64_t foreign_peers; /* the number of peers that have another lineage */
    _Atomic uint64_t comparisons;   /* the number of rounds in which another member has answered */
    _Atomic uint64_t agreed_index;  /* the last index at which another member had the same data */
    _Atomic int64_t restored_ms;    /* see health_revision_fell_lately() */
    _Atomic bool differs;           /* this member's data is known to differ from another's */
};

/* The other initial members; read it with health_wait(). Only `missing` changes after the start. */
struct health_bootstrap_status {
    _Atomic uint64_t missing; /* a set of 1 << the index of a label */
    size_t count;
    char labels[RAFT_MEMBERS_MAX][160]; /* NAME=URL as far as it fits, or else the ID */
};

/* The digest of the keys at an applied index; see health_sample_put(). */
struct health_sample {
    _Atomic uint64_t index;
    _Atomic int64_t revision, compacted;
    _Atomic uint64_t live, changes;
};

enum { HEALTH_SAMPLE_LEVELS = 22, HEALTH_SAMPLES_PER_LEVEL = 4 };

/* Another member; see health_standing_of() and health_has_left_alarm(). */
struct health_peer_status {
    _Atomic uint64_t id;
    _Atomic uint32_t reasons;
    _Atomic bool left_alarm;
};

struct health_status {
    _Atomic uint64_t condition;       /* read it with health_condition() */
    _Atomic uint64_t stalled;         /* what health_condition_stall() adds to the condition */
    _Atomic uint32_t isolation;       /* read it with health_isolation() */
    _Atomic uint32_t other_members;   /* their number, learners included */
    _Atomic int64_t others_compacted; /* see health_watcher_may_move() */
    _Atomic bool quick_voters;        /* no other voter is upstream's, or has reported a reason */
    _Atomic uint64_t leader_commit;   /* the commit index that a leader has last reported */
    /* As in struct health_opts. The empty store has no users, so no permission can be checked. */
    _Atomic bool stand_in;
    /* This member's NOSPACE alarm is active, and was raised only because of its disk. The apply
     * actor writes this, and the reports carry it. */
    _Atomic bool disk_alarm;
    struct health_peer_status peers[2 * RAFT_MEMBERS_MAX];
    struct health_lineage_status lineage;
    struct health_bootstrap_status bootstrap;
    struct health_sample samples[HEALTH_SAMPLE_LEVELS * HEALTH_SAMPLES_PER_LEVEL];
};

#endif
