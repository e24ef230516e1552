/* --auto-rejoin: a member that has lost its data is replaced by one with a new ID
 * (doc/decisions/lineage.md).
 *
 * The requester asks the other members, in rounds, what they know about the requester's ID.
 * health/lobby.h has its decisions. Each question lets the leader take one more step:
 *
 *      requester                            leader
 *      asks                            ->   checks everything, changes nothing: TICKET
 *      syncs the ticket, asks with it  ->   removes the old ID, then adds a learner: WORKING
 *      asks                            ->   JOIN
 *      sets its old data aside, joins       promotes the learner once it has caught up
 *
 * The new ID is the old one plus a constant for the role. So every step can be repeated, and any
 * leader can tell from the member table alone that a learner stands in for a voter.
 *
 * A newcomer, which is an empty pod that is not listed, needs no ticket and no removal. Its ID
 * follows from its peer URLs, so every leader knows to promote it too. */
#ifndef HEALTH_REJOIN_H
#define HEALTH_REJOIN_H

#include "base/arena.h"
#include "base/buf.h"
#include "membership/membership.h"
#include "raft/raft_types.h"

/* The constants that are added to the ID of a voter, and to the ID of a learner. All releases must
 * use the same, or a new leader would not recognize a replacement. */
#define HEALTH_REJOIN_VOTER_STEP   UINT64_C(0x9e3779b97f4a7c15)
#define HEALTH_REJOIN_LEARNER_STEP UINT64_C(0x6a09e667f3bcc909)

enum {
    /* In election timeouts. */
    HEALTH_REJOIN_SILENCE = 3,    /* of the old ID, before it is removed */
    HEALTH_REJOIN_PAUSE_MIN = 10, /* between two replacements of one member; it doubles each time */
    HEALTH_REJOIN_PAUSE_MAX = 1280, /* the limit of that pause */
    HEALTH_REJOIN_FORGIVEN = 3600   /* after this, an ID's earlier replacements no longer count */
};

/* Members exchange these as numbers, so new ones go at the end. */
enum health_rejoin_verdict {
    /* The requester derives these three from a missing or unusual response. */
    HEALTH_REJOIN_SILENT,
    HEALTH_REJOIN_PLAIN,       /* a running member without the flag or the feature */
    HEALTH_REJOIN_OTHER_FLAGS, /* a member that waits to found another cluster */
    /* From a member that waits in the lobby too. */
    HEALTH_REJOIN_EMPTY,
    HEALTH_REJOIN_LOST, /* that member has run, or knows that the cluster has */
    /* From a running member that does not lead. */
    HEALTH_REJOIN_FOLLOWS,
    /* From the leader. health_lobby_reason() describes each. */
    HEALTH_REJOIN_JOIN,
    HEALTH_REJOIN_TICKET,
    HEALTH_REJOIN_WORKING,
    HEALTH_REJOIN_ALIVE,
    HEALTH_REJOIN_UNHEALTHY,
    HEALTH_REJOIN_BUSY,
    HEALTH_REJOIN_LEARNERS,
    HEALTH_REJOIN_BACKS_OFF,
    HEALTH_REJOIN_UNLISTED,
    HEALTH_REJOIN_FOREIGN,
    HEALTH_REJOIN_ELSEWHERE,
    HEALTH_REJOIN_VERDICTS
};

/* A member that may be replaced. ID 0: none. */
struct health_ticket {
    uint64_t id;
    bool voter; /* the member is a voter, or a learner that stands in for one */
};

struct health_rejoin_question {
    struct member who;           /* name and peer URLs; borrowed */
    struct health_ticket ticket; /* the ticket that the requester has synced */
    uint64_t ran_id;             /* not 0: the requester knows that it has run under this ID */
    /* Of the requester's old data, or 0 if that is missing or unreadable. Restored data whose
     * lineage has no branch yet gives its origin as `lineage`. */
    uint64_t cluster_id, lineage;
    bool lost;      /* as HEALTH_REJOIN_LOST */
    bool newcomer;  /* it asks to be added if it is not listed */
    uint64_t nonce; /* random for each lobby, and never 0 */
    /* Not on the wire, and true after decoding. The receiver clears it once the process behind the
     * listed peer URLs has returned `nonce`. Until then, ELSEWHERE replaces every step. */
    bool unconfirmed;
};

struct health_rejoin_answer {
    enum health_rejoin_verdict verdict;
    struct health_ticket listed; /* the member with the requester's name and peer URL */
    bool named;                  /* that member is a founder, or has started */
    bool ran;                    /* that member is known to have run */
    bool cluster_ran;            /* there has been an election, or a restore */
    bool restored;               /* there has been a restore, and no election since */
    uint64_t other_voters;       /* that are listed beside that member; 0: not known */
    uint64_t cluster_id;
    raft_id lead;
    raft_term term;
    int64_t wait_ns; /* of BACKS_OFF */
};

/* The state that only the driver has. Borrowed for a call. */
struct health_rejoin_view {
    const struct membership *members; /* as applied */
    uint64_t cluster_id;
    uint64_t lineage; /* 0: none */
    size_t learners_max;
    uint64_t voter_step; /* HEALTH_REJOIN_VOTER_STEP; the simulator has small IDs */
    int64_t now_ns;
};

/* --- the member table: any thread ------------------------------------------------------------- */

/* Returns the ID that replaces `old`. */
uint64_t health_rejoin_successor(struct health_ticket old, uint64_t voter_step);

/* Returns the ticket whose successor is the ID for the newcomer `who`. It names no member. */
struct health_ticket health_rejoin_vacancy(const struct membership *members,
                                           const struct member *who, uint64_t voter_step);

/* Returns true if `id` is a learner that replaces a voter or is a newcomer, and so will be
 * promoted. */
bool health_rejoin_stands_in(const struct membership *members, uint64_t id, uint64_t voter_step);

/* Returns true if the two members have a peer URL in common. */
bool health_rejoin_share_a_url(const struct member *a, const struct member *b);

/* Returns true if `listed` has the name of `who`, or has not published a name. Before that, its
 * name is empty, or is the number that DNS discovery has given it. */
bool health_rejoin_name_fits(const struct member *listed, const struct member *who);

/* Returns the answer PLAIN, with the facts that a list of members shows about `who`. */
struct health_rejoin_answer health_rejoin_describe(const struct membership *members,
                                                   const struct member *who);

/* --- on the wire: protobuf, whose unknown fields are skipped. Any thread. --------------------- */

enum { HEALTH_REJOIN_ANSWER_BYTES_MAX = 160 };

/* Appends the question. Errors: as buf_reserve(). */
int health_rejoin_question_put(const struct health_rejoin_question *q, struct buf *out);
/* Reads and validates a question. Its name and URLs point into `wire` and `arena`. Errors: E_PROTO,
 * E_NOMEM. */
int health_rejoin_question_decode(struct bytes wire, struct arena *arena,
                                  struct health_rejoin_question *out);

/* Writes the answer into `out`, and returns the bytes that were written. */
struct bytes health_rejoin_answer_encode(const struct health_rejoin_answer *a,
                                         uint8_t out[HEALTH_REJOIN_ANSWER_BYTES_MAX]);
/* Reads an answer. A verdict of a later release becomes WORKING, so the requester waits. Errors:
 * E_PROTO. */
int health_rejoin_answer_decode(struct bytes wire, struct health_rejoin_answer *out);

#endif
