/* Which history a member belongs to, and whether its data equals the other members'
 * (doc/decisions/divergence.md).
 *
 * The raft half decides. It learns about the others from their reports (node/node_condition.h) and
 * from refused connections, and publishes the results in node_status. */
#ifndef NODE_NODE_HISTORY_H
#define NODE_NODE_HISTORY_H

#include "mvcc/digest.h"
#include "node/node.h"

struct node_raft;

/* A part that is 0 is not known, and is evidence of nothing. */
struct node_history {
    uint64_t origin; /* of the data with which the cluster was founded or restored */
    uint64_t branch; /* of the first request that it committed afterwards */
};

enum node_divergence {
    NODE_NOT_DIVERGED,
    NODE_DIVERGED_DATA,   /* for good: the member must be replaced */
    NODE_DIVERGED_HISTORY /* until a majority of the voters has the member's history */
};

/* --- any thread ------------------------------------------------------------------------------- */

/* Returns true if members with these histories must not exchange raft messages. */
bool node_histories_differ(struct node_history a, struct node_history b);

/* Returns the one number that stands for a history, or 0 unless both parts are known. */
uint64_t node_history_id(struct node_history h);

/* Return what was last published. */
struct node_history node_history(const struct node_status *status);
enum node_divergence node_divergence(const struct node_status *status);

/* Returns the origin of a store with these keys. `tables_crc` stands for its other content. */
uint64_t node_history_origin(const struct mvcc_digest *keys, uint32_t tables_crc);

/* --- what members tell each other, as a part of each report ----------------------------------- */

struct node_evidence {
    struct node_history history;
    uint64_t round;   /* of the sender's comparisons */
    raft_index asks;  /* for the receiver's digest at this index; 0: nothing */
    uint64_t answers; /* this round of the receiver; 0: none */
    struct mvcc_digest digest;
};

/* --- the raft actor --------------------------------------------------------------------------- */

/* What the member keeps on disk. */
struct node_marks {
    struct node_history history; /* both parts, or none */
    enum node_divergence divergence;
};

enum node_past {
    NODE_PAST_NONE,      /* it joins, and nothing is committed */
    NODE_PAST_BEGINNING, /* it founds a cluster or was restored; no leader has committed anything */
    NODE_PAST_RAN
};

/* Returns how far the member had come before this start. At most one of the two functions that
 * follow is then called, before any other input. */
enum node_past node_raft_past(const struct node_raft *n);
/* For NODE_PAST_BEGINNING. `origin` is from node_history_origin(). */
void node_raft_begin_history(struct node_raft *n, uint64_t origin);
/* For NODE_PAST_RAN: the marks that are on disk. */
void node_raft_resume_history(struct node_raft *n, struct node_marks marks);

/* Returns true and fills `out` if the marks on disk are to be replaced. To be called after the
 * outputs were taken. node_raft_marks_saved() must follow, with true once they are durable. */
bool node_raft_next_marks(struct node_raft *n, struct node_marks *out);
void node_raft_marks_saved(struct node_raft *n, bool ok);

/* A connection from or to member `id` was refused, because that member has this history. */
void node_raft_history_heard(struct node_raft *n, raft_id id, struct node_history history);

#endif
