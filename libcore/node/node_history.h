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

/* How much a store holds. A revision of 0 is not known. */
struct node_holding {
    int64_t revision;
    uint64_t keys;
    bool written; /* a client has written a key or a user, or holds a lease */
};

enum node_divergence {
    NODE_NOT_DIVERGED,
    NODE_DIVERGED_DATA,      /* for good: the member must be replaced */
    NODE_DIVERGED_HISTORY,   /* until a majority of the voters has the member's history */
    NODE_DIVERGED_REFOUNDED, /* it has founded a cluster that exists; until it is forced */
    NODE_DIVERGED_EMPTY,     /* while a peer of another history has data; not kept on disk */
    NODE_DIVERGED_EMPTIED    /* its ID has run with another directory; while it has this one */
};

/* What a peer with this member's cluster ID has shown in a raft request, a refusal or a report. */
struct node_contact {
    raft_id id;
    struct node_history history;
    struct node_holding holding;
    bool removed; /* according to this member */
    bool claims;  /* it is not listed here, but has sent this member a leader's heartbeat */
};

/* --- any thread ------------------------------------------------------------------------------- */

/* Returns true if members with these histories must not exchange raft messages. */
bool node_histories_differ(struct node_history a, struct node_history b);

/* Returns the one number that stands for a history, or 0 unless both parts are known. */
uint64_t node_history_id(struct node_history h);

/* Return what was last published. */
struct node_history node_history(const struct node_status *status);
enum node_divergence node_divergence(const struct node_status *status);
struct node_holding node_holding(const struct node_holding_status *status);

/* Returns true if the transport may go on with the contact's request. */
bool node_admits(const struct node_status *status, const struct node_contact *contact);

/* Returns false if the member must not give its list of members to a peer. */
bool node_lists_members(const struct node_status *status);

/* Returns true if node_raft_contact() needs a contact although it is admitted. */
bool node_heeds(const struct node_status *status, const struct node_contact *contact);

/* Returns "revision 7 and 3 keys". */
struct errmsg node_holding_text(struct node_holding holding);

/* Returns the origin of a store with these keys. `tables_crc` stands for its other content. */
uint64_t node_history_origin(const struct mvcc_digest *keys, uint32_t tables_crc);

/* --- what members tell each other, as a part of each report ----------------------------------- */

struct node_evidence {
    struct node_history history;
    struct node_holding holding;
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
    int64_t founded_ms; /* the wall time at which it was founded empty, while it stays alone */
};

enum node_past {
    NODE_PAST_NONE,      /* it joins, and nothing is committed */
    NODE_PAST_BEGINNING, /* it founds a cluster or was restored; no leader has committed anything */
    NODE_PAST_RAN
};

/* Returns how far the member had come before this start. */
enum node_past node_raft_past(const struct node_raft *n);
/* Returns true for the beginning of an empty cluster of one. */
bool node_raft_founds_alone(const struct node_raft *n);

struct node_history_start {
    struct node_marks marks; /* on disk; they have a history only for NODE_PAST_RAN */
    uint64_t origin;         /* from node_history_origin() for NODE_PAST_BEGINNING, else 0 */
    bool had_others;         /* the store lists another member, be it a removed one */
    bool forced;             /* --force-new-cluster */
    bool listens;            /* a sole founder first waits for a leader that may know it */
    int64_t wall_ms;
    const struct membership *joined; /* the list with which this start joins a cluster, or NULL */
};

/* To be called once, before any other input. Borrows `start`. */
void node_raft_start_history(struct node_raft *n, const struct node_history_start *start);

/* Returns true and fills `out` if the marks on disk are to be replaced. To be called after the
 * outputs were taken. node_raft_marks_saved() must follow, with true once they are durable. */
bool node_raft_next_marks(struct node_raft *n, struct node_marks *out);
void node_raft_marks_saved(struct node_raft *n, bool ok);

/* To be called for a contact that node_admits() has refused, or that node_heeds(). Borrows it. */
void node_raft_contact(struct node_raft *n, const struct node_contact *contact);

enum node_answer { NODE_NO_ANSWER, NODE_HAS_NOT_RUN, NODE_HAS_RUN };

/* Returns a peer to ask whether this member's ID has run (node_id_has_run()), or 0. The peer may be
 * unlisted. To be called after the outputs were taken, until it returns 0. node_raft_answer() must
 * follow for each. */
raft_id node_raft_next_question(struct node_raft *n);
void node_raft_answer(struct node_raft *n, raft_id from, enum node_answer answer);

#endif
