/* Whether a member may found a cluster, campaign, vote and serve (doc/decisions/verdict.md).
 *
 * node_verdict.def has the rules. Callers gather facts, and act on the verdict alone.
 * Thread: any. Nothing here has state, and all texts are static. */
#ifndef NODE_NODE_VERDICT_H
#define NODE_NODE_VERDICT_H

#include "node/node_history.h"

/* Why a rule applies. Status has the number, so new ones go last. */
enum node_cause {
    NODE_NO_CAUSE,
    NODE_TWO_HISTORIES,
    NODE_OWN_IS_EMPTY,
    NODE_OTHER_IS_EMPTY,
    NODE_REFOUNDED,
    NODE_CLAIMED,
    NODE_CALLED,
    NODE_OTHER_DATA,
    NODE_UNRECORDED,
    NODE_EMPTIED,
    NODE_ADDED,
    NODE_LATE,
    NODE_CAUSES
};

/* A fact that the caller cannot know stays false. */
struct node_facts {
    enum node_divergence mark; /* on disk, or of the last verdict */

    /* The member's own data and log. */
    bool blank;       /* it began empty, and its log has no entry of any leader */
    bool unwritten;   /* the whole log is applied, and no client has written anything */
    bool stranded;    /* it has lost its leader, and has applied all that is committed */
    bool has_history; /* at least an origin */
    bool sole_voter;  /* and it has replayed its log, which may pass through older lists */
    bool alone;       /* it was founded empty as a cluster of one, and has never had a peer */
    bool young;       /* that was less than 60 election timeouts ago */
    bool listens;     /* that was less than two heartbeat intervals ago */

    /* What the peers have said. */
    bool id_has_run;     /* one lists this member's ID with client URLs */
    bool was_added;      /* one lists its peer URLs under an ID that has yet to start */
    bool heard_of_data;  /* one of no other history has reported a write to this blank one */
    bool added_has_data; /* an unlisted one has data, and no founder or leader was heard */
    bool called;         /* an unlisted one with this cluster ID has sent a request */
    bool claimed;        /* that was a leader's heartbeat for this member */
    bool claimed_by_own; /* and the leader has this member's history */
    bool in_majority;    /* a majority of the voters, as of the replayed log, has its history */
    bool outvoted;       /* a majority has another, or leaves it no quorum before it had a leader */
    bool beside_data;    /* no voter of its history has a client's write, but one of another has */
    enum node_cause sides; /* how the data of another history compares; none without such a peer */
};

/* Returns the fact `id_has_run` by a peer's borrowed list of members. */
bool node_id_has_run(const struct member *listed, size_t count, uint64_t id);

enum node_permission {
    NODE_MAY_FOUND = 1, /* begin on an empty directory, as a founder or by joining */
    NODE_MAY_CAMPAIGN = 2,
    NODE_MAY_VOTE = 4, /* and acknowledge entries */
    NODE_MAY_SERVE = 8
};

/* A zeroed one permits everything. */
struct node_verdict {
    const char *name;          /* of the rule */
    unsigned denied;           /* a set of enum node_permission */
    enum node_divergence mark; /* for the next facts */
    enum node_cause cause;
    bool tentative; /* a correct start can pass through it */
};

/* Returns the verdict of the first rule that applies to the borrowed facts. */
struct node_verdict node_judge(const struct node_facts *f);
/* As node_judge(), but skips the rule with that name, unless it is NULL. The last rule always
 * applies, and must not be skipped. */
struct node_verdict node_judge_without(const struct node_facts *f, const char *rule);

static inline bool node_permits(struct node_verdict v, enum node_permission permission)
{
    return (v.denied & permission) == 0;
}

struct node_cause_text {
    const char *message; /* of the log line */
    const char *cause, *advice;
    const char *code; /* the advice for programs (doc/troubleshooting.md) */
};

/* Describes a cause, for the log and for `etcd-ctl doctor`. One that is unknown here, and
 * NODE_NO_CAUSE, are described as NODE_TWO_HISTORIES. */
const struct node_cause_text *node_cause_text(uint32_t cause);

#endif
