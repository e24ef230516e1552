/* Which lineage a member belongs to, and whether its data equals the data of the other members
 * (doc/decisions/lineage.md).
 *
 * A restore or a second founding can reuse a cluster's IDs. Raft would then mix two unrelated logs,
 * so members of different lineages exchange no raft messages. A member learns the lineages of its
 * peers from their reports and from the headers of their requests.
 *
 * Thread: any, unless a comment says otherwise. */
#ifndef HEALTH_LINEAGE_H
#define HEALTH_LINEAGE_H

#include "base/errmsg.h"
#include "health/status.h"
#include "membership/membership.h"
#include "mvcc/digest.h"

/* A part that is 0 is unknown, and differs from nothing. */
struct health_lineage {
    uint64_t origin; /* a hash of the data with which the cluster was founded or restored */
    uint64_t branch; /* a hash of the first request that the cluster committed afterwards */
};

/* How much data a store holds. A revision of 0 means that this is unknown. */
struct health_holding {
    int64_t revision;
    uint64_t keys;
    bool written; /* a client has written a key or a user, or holds a lease */
};

/* Why a member neither votes nor serves, and for how long. */
enum health_divergence {
    HEALTH_NOT_DIVERGED,
    HEALTH_DIVERGED_DATA,      /* a majority has other data; the member must be replaced */
    HEALTH_DIVERGED_LINEAGE,   /* until a majority of the voters has the member's lineage */
    HEALTH_DIVERGED_REFOUNDED, /* it has founded a cluster that exists; until --force-new-cluster */
    HEALTH_DIVERGED_EMPTY,     /* while a peer of another lineage has data; not kept on disk */
    HEALTH_DIVERGED_EMPTIED    /* its ID has run with another directory; while it uses this one */
};

enum { HEALTH_URLS_BYTES = 96 };

/* What a peer has shown in a raft request, a refusal or a report. */
struct health_contact {
    raft_id id;
    struct health_lineage lineage;
    struct health_holding holding;
    bool removed; /* this member lists the peer as removed */
    bool claims;  /* the peer is not listed here, but has sent this member a leader's heartbeat */
    /* Not 0: the peer has this other cluster ID, and has sent a raft request to this member's
     * advertised URL. Only its `id` and `urls` are known then. */
    uint64_t other_cluster;
    char urls[HEALTH_URLS_BYTES]; /* as the peer names them, truncated; may be empty */
};

/* Returns true if members with these lineages must not exchange raft messages. */
bool health_lineages_differ(struct health_lineage a, struct health_lineage b);

/* Returns the one number that stands for a lineage, or 0 unless both parts are known. */
uint64_t health_lineage_id(struct health_lineage l);

/* Returns health_holding.written for a store. */
bool health_is_written(int64_t revision, bool has_leases, uint64_t auth_revision);

/* Returns the origin of a store with these keys. `tables_crc` covers its other tables. */
uint64_t health_lineage_origin(const struct mvcc_digest *keys, uint32_t tables_crc);

/* Returns a text such as "revision 7 and 3 keys". */
struct errmsg health_holding_text(struct health_holding holding);

/* --- the published state ---------------------------------------------------------------------- */

/* These three return the value that was last published. */
struct health_lineage health_lineage(const struct health_status *status);
enum health_divergence health_divergence(const struct health_status *status);
struct health_holding health_holding(const struct health_holding_status *status);

/* Returns true in the first hour after the cluster began on restored data whose revision was not
 * raised, so that clients may have seen higher revisions. `wall_ms` is the present time. */
bool health_revision_fell_lately(const struct health_status *status, int64_t wall_ms);

/* Publishes how much a store holds. One writer for each `status`. */
void health_holding_put(struct health_holding_status *status, struct health_holding holding);

/* Publishes the digest of the keys at the index that was just applied, so that the raft actor can
 * compare it with the digests of other members. Apply actor. */
void health_sample_put(struct health_status *status, raft_index index, struct mvcc_digest digest);

/* The member's place in raft, as last published. */
struct health_role {
    bool sole_voter;
    bool has_leader;
};

/* Returns true if the transport may serve the contact's request. */
bool health_admits(const struct health_status *status, struct health_role role,
                   const struct health_contact *contact);

/* Returns true if health_hear_contact() needs this contact although its request is admitted. */
bool health_heeds(const struct health_status *status, const struct health_contact *contact);

/* Returns false if the member must not give its list of members to a peer. */
bool health_lists_members(const struct health_status *status);

/* --- the start -------------------------------------------------------------------------------- */

/* What the member keeps on disk (snap/marks.h). */
struct health_marks {
    struct health_lineage lineage; /* after a restore, the origin alone at first */
    enum health_divergence divergence;
    int64_t founded_ms;  /* the wall time of an empty founding; 0 once the member has had a peer */
    int64_t restored_ms; /* when the cluster began on restored data that was not raised, or 0 */
};

/* How far a member had come before its start. */
enum health_past {
    HEALTH_PAST_NONE,      /* it joins a cluster, and has committed nothing */
    HEALTH_PAST_BEGINNING, /* it founds one or was restored; no leader has committed anything */
    HEALTH_PAST_RAN
};

struct health_lineage_start {
    struct health_marks marks; /* as read from disk; they have a lineage only for HEALTH_PAST_RAN */
    uint64_t origin;           /* from health_lineage_origin() for HEALTH_PAST_BEGINNING, else 0 */
    bool restored;             /* that origin is of a store that was written */
    bool raised;               /* that restore has raised the revision */
    bool had_others;           /* the store lists another member, even a removed one */
    bool forced;               /* --force-new-cluster */
    bool listens;              /* a sole founder first waits for a leader that may know it */
    bool awaits_founders;      /* a blank founder first waits for all other founders */
    int64_t wall_ms;
    const struct membership *stored; /* the store's members; only for `awaits_founders` */
    const struct membership *joined; /* the list with which this start joins a cluster, or NULL */
};

/* The first committed request of the log that a start has found. */
struct health_first_request {
    bool known;       /* the log reaches back to the cluster's beginning */
    raft_index index; /* 0: it has no request yet */
    uint32_t crc;
};

/* A peer's answer to the question whether this member's ID has run before. */
enum health_answer {
    HEALTH_NO_ANSWER,
    HEALTH_HAS_NOT_RUN,
    HEALTH_HAS_RUN,
    HEALTH_NONE_HAS_RUN /* neither this ID nor any other */
};

/* Returns the answer that a peer's borrowed list of members gives to member `id`. `has_log`: the
 * peer has also reported that it is not blank, which upstream's members cannot. */
enum health_answer health_answer_of(const struct member *listed, size_t count, bool has_log,
                                    uint64_t id);

#endif
