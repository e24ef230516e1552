/* --auto-rejoin: a member that has lost its data is replaced by one with a new ID
 * (doc/decisions/rejoin.md).
 *
 * The requester asks the other members, in rounds, what they know about it (node_lobby.h has its
 * decisions). Each question lets the leader take one more step:
 *
 *      requester                            leader
 *      asks                            ->   checks everything, changes nothing: TICKET
 *      syncs the ticket, asks with it  ->   removes the old ID, then adds a learner: WORKING
 *      asks                            ->   JOIN
 *      sets its old data aside, joins       promotes the learner once it has caught up
 *
 * The new ID is the old one plus a constant for the role. So every step can be repeated, and any
 * leader can tell from the member table alone that a learner stands in for a voter. */
#ifndef NODE_NODE_REJOIN_H
#define NODE_NODE_REJOIN_H

#include "base/arena.h"
#include "base/buf.h"
#include "node/node.h"

struct node_raft;

/* What is added to the ID of a voter, and to that of a learner. Members must agree on both. */
#define NODE_REJOIN_VOTER_STEP   UINT64_C(0x9e3779b97f4a7c15)
#define NODE_REJOIN_LEARNER_STEP UINT64_C(0x6a09e667f3bcc909)

enum {
    /* In election timeouts. */
    NODE_REJOIN_SILENCE = 3,      /* of the old ID, before it is removed */
    NODE_REJOIN_PAUSE_MIN = 10,   /* between two replacements of one member; it doubles each time */
    NODE_REJOIN_PAUSE_MAX = 1280, /* up to this */
    NODE_REJOIN_FORGIVEN = 3600   /* a member that has lasted so long starts afresh */
};

/* Members exchange these as numbers, so new ones go at the end. */
enum node_rejoin_verdict {
    /* What the requester makes of a response that is not an answer. */
    NODE_REJOIN_SILENT,
    NODE_REJOIN_PLAIN,       /* a running member without the flag or the feature */
    NODE_REJOIN_OTHER_FLAGS, /* it waits to found another cluster */
    /* Of a member that waits too. */
    NODE_REJOIN_EMPTY,
    NODE_REJOIN_LOST, /* it has run, or knows that the cluster has */
    /* Of a running member that does not lead. */
    NODE_REJOIN_FOLLOWS,
    /* Of the leader. */
    NODE_REJOIN_JOIN,
    NODE_REJOIN_TICKET,
    NODE_REJOIN_WORKING,
    NODE_REJOIN_ALIVE,
    NODE_REJOIN_UNHEALTHY,
    NODE_REJOIN_BUSY,
    NODE_REJOIN_LEARNERS,
    NODE_REJOIN_BACKS_OFF,
    NODE_REJOIN_UNLISTED,
    NODE_REJOIN_FOREIGN,
    NODE_REJOIN_VERDICTS
};

/* A member that may be replaced. ID 0: none. */
struct node_ticket {
    uint64_t id;
    bool voter; /* it is one, or is a learner that stands in for one */
};

struct node_rejoin_question {
    struct member who;         /* name and peer URLs; borrowed */
    struct node_ticket ticket; /* that the requester has synced */
    uint64_t ran_id;           /* not 0: it knows that it has run under this ID */
    /* Of its old data; 0: it has none, or they cannot be read. Restored data that has yet to begin
     * its history gives the origin in its place. */
    uint64_t cluster_id, history;
    bool lost; /* as NODE_REJOIN_LOST */
};

struct node_rejoin_answer {
    enum node_rejoin_verdict verdict;
    struct node_ticket listed; /* the member with the requester's name and peer URL */
    bool named;                /* that member is a founder, or has started */
    bool ran;                  /* it is known to have run */
    bool cluster_ran;          /* there has been an election, or a restore */
    bool restored;             /* there has been a restore, and no election since */
    uint64_t other_voters;     /* that are listed beside that member; 0: not known */
    uint64_t cluster_id;
    raft_id lead;
    raft_term term;
    int64_t wait_ns; /* of BACKS_OFF */
};

/* What the raft half does not know by itself. Borrowed for a call. */
struct node_rejoin_view {
    const struct membership *members; /* as applied */
    uint64_t cluster_id;
    uint64_t history; /* 0: none */
    size_t learners_max;
    uint64_t voter_step; /* NODE_REJOIN_VOTER_STEP; the simulator has small IDs */
    int64_t now_ns;
};

/* --- the member table: any thread ------------------------------------------------------------- */

/* Returns the ID that replaces `old`. */
uint64_t node_rejoin_successor(struct node_ticket old, uint64_t voter_step);

/* Returns true if `id` is a learner that replaces a voter, and so will be promoted. */
bool node_rejoin_stands_in(const struct membership *members, uint64_t id, uint64_t voter_step);

/* Returns true if the two have a peer URL in common. */
bool node_rejoin_share_a_url(const struct member *a, const struct member *b);

/* Returns true if `listed` has the name of `who`, or has not published one. Until then it has none,
 * or the number that DNS discovery has given it. */
bool node_rejoin_name_fits(const struct member *listed, const struct member *who);

/* Returns the answer PLAIN: what a list of members shows about `who`. */
struct node_rejoin_answer node_rejoin_describe(const struct membership *members,
                                               const struct member *who);

/* --- a running member with the flag: raft actor ----------------------------------------------- */

/* To be called after each node_raft_tick(). A leader may propose an addition or a promotion. */
void node_raft_rejoin_tick(struct node_raft *n, const struct node_rejoin_view *view);

/* Returns the answer to `q`. A leader may propose a removal or an addition; without memory it does
 * so at a later question. */
struct node_rejoin_answer node_raft_rejoin(struct node_raft *n, const struct node_rejoin_view *view,
                                           const struct node_rejoin_question *q);

/* --- on the wire: protobuf, whose unknown fields are skipped. Any thread. --------------------- */

enum { NODE_REJOIN_ANSWER_BYTES_MAX = 160 };

/* Appends the question. Errors: as buf_reserve(). */
int node_rejoin_question_put(const struct node_rejoin_question *q, struct buf *out);
/* The name and the URLs, which are validated, live in `wire` and `arena`.
 * Errors: E_PROTO, E_NOMEM. */
int node_rejoin_question_decode(struct bytes wire, struct arena *arena,
                                struct node_rejoin_question *out);

/* Writes the answer into `out`, and returns the part that it takes. */
struct bytes node_rejoin_answer_encode(const struct node_rejoin_answer *a,
                                       uint8_t out[NODE_REJOIN_ANSWER_BYTES_MAX]);
/* A verdict that is unknown here becomes WORKING. Errors: E_PROTO. */
int node_rejoin_answer_decode(struct bytes wire, struct node_rejoin_answer *out);

#endif
