/* Whether a member may found a cluster, campaign, vote and serve (doc/decisions/lineage.md).
 *
 * health/verdict.def has the rules. Callers gather facts and act only on the verdict, so that a
 * start, the lobby and a running member cannot disagree.
 *
 * Thread: any. Nothing here has state, and all texts are static. */
#ifndef HEALTH_VERDICT_H
#define HEALTH_VERDICT_H

#include "health/lineage.h"

/* Why a rule applies. The Status RPC carries the number, so new causes go at the end. */
enum health_cause {
    HEALTH_NO_CAUSE,
    HEALTH_TWO_LINEAGES,
    HEALTH_OWN_IS_EMPTY,
    HEALTH_OTHER_IS_EMPTY,
    HEALTH_REFOUNDED,
    HEALTH_CLAIMED,
    HEALTH_CALLED,
    HEALTH_OTHER_DATA,
    HEALTH_UNRECORDED,
    HEALTH_EMPTIED,
    HEALTH_ADDED,
    HEALTH_LATE,
    HEALTH_INCOMPLETE,
    HEALTH_FORCED_BEFORE,
    HEALTH_CAUSES
};

/* A fact that the caller cannot know stays false. */
struct health_facts {
    enum health_divergence mark; /* on disk, or of the last verdict */

    /* The member's own data and log. */
    bool blank;       /* the member began empty, and has no entry of any leader */
    bool unwritten;   /* the whole log is applied, and no client has written anything */
    bool stranded;    /* the leader is lost, and all committed entries are applied */
    bool has_lineage; /* the member has at least an origin */
    bool sole_voter;  /* as of the replayed log, since a replay passes older lists */
    bool alone;       /* founded empty as a cluster of one, and has never had a peer */
    bool young;       /* that founding was less than 60 election timeouts ago */
    bool listens;     /* that founding was just now, and old peers may still call */
    bool overdue;     /* the member has awaited other founders for an election timeout */
    /* This start would remove members by force, and the last start may have had that flag too. */
    bool forced_before;

    /* What the peers have shown. */
    bool id_has_run;         /* a peer lists this member's ID with client URLs */
    bool was_added;          /* a peer lists this member's URLs under an unstarted ID */
    bool heard_of_data;      /* this member is blank, and a peer that is not foreign has data */
    bool awaits_founders;    /* it is blank, and a founder has yet to show that none has run */
    bool added_has_data;     /* an unlisted peer has data; no founder or leader was heard */
    bool called;             /* an unlisted peer has sent a raft request for this member */
    bool claimed;            /* that request was a leader's heartbeat for this member */
    bool claimed_by_own;     /* that leader has this member's lineage */
    bool in_majority;        /* most voters of the replayed log have this member's lineage */
    bool outvoted;           /* most have another, or so many that no first leader is possible */
    bool beside_data;        /* only voters of another lineage have a client's write */
    enum health_cause sides; /* how the data of a foreign peer compares; none without one */
};

/* Returns the fact `id_has_run`, from a peer's borrowed list of members. */
bool health_id_has_run(const struct member *listed, size_t count, uint64_t id);

enum health_permission {
    HEALTH_MAY_FOUND = 1, /* begin on an empty directory, as a founder or by joining */
    HEALTH_MAY_CAMPAIGN = 2,
    HEALTH_MAY_VOTE = 4, /* and acknowledge entries */
    HEALTH_MAY_SERVE = 8
};

/* A zeroed verdict permits everything. */
struct health_verdict {
    const char *name;            /* of the rule */
    unsigned denied;             /* a set of enum health_permission */
    enum health_divergence mark; /* for the next facts */
    enum health_cause cause;
    bool tentative; /* a correct start can have this verdict for a moment */
};

/* Returns the verdict of the first rule that applies to the borrowed facts. */
struct health_verdict health_judge(const struct health_facts *f);
/* As health_judge(), but skips the rule with that name, unless it is NULL. The last rule always
 * applies, and must not be skipped. */
struct health_verdict health_judge_without(const struct health_facts *f, const char *rule);

static inline bool health_permits(struct health_verdict v, enum health_permission permission)
{
    return (v.denied & permission) == 0;
}

struct health_cause_text {
    const char *message; /* of the log line */
    const char *cause, *advice;
    const char *code; /* the advice for programs (doc/troubleshooting.md) */
};

/* Describes a cause, for the log and for `etcd-ctl doctor`. A cause of a later release, and
 * HEALTH_NO_CAUSE, are described as HEALTH_TWO_LINEAGES. */
const struct health_cause_text *health_cause_text(uint32_t cause);

#endif
