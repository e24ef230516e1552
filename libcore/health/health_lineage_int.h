/* The state behind health/lineage.h and health/verdict.h. */
#ifndef HEALTH_LINEAGE_INT_H
#define HEALTH_LINEAGE_INT_H

#include "health/health.h"

struct health__reporter;

/* The origin of a cluster whose beginning no member has seen or kept a record of. */
enum { HEALTH__INHERITED_ORIGIN = 1 };
/* The origin of a member that had no lineage at --force-new-cluster. Such a member cannot recognize
 * its former peers by their lineage. */
enum { HEALTH__FORCED_ORIGIN = 2 };

/* Another member's lineage and data, and the digest that it has asked for. */
struct health__witness {
    struct health_lineage lineage;
    struct health_holding holding;
    int64_t heard_ns; /* when the two fields above were set; 0: not lately */
    bool lacks;       /* the member does not know reports */
    bool foreign;     /* the member has another lineage */
    bool differs;     /* its last answer differed from this member's digest */
    uint64_t answers; /* the number of its round that `digest` answers */
    struct mvcc_digest digest;
};

/* Used while the member has been alone since it was founded empty. The numbers count ticks. */
struct health__founder {
    uint64_t age;
    uint32_t listens; /* left until the member may campaign */
    bool has_own_url; /* its peer URL is not the default, which any cluster may list */
};

/* A blank member's question to one peer: has this member's ID run before? */
struct health__question {
    raft_id id;
    /* CLEARED: the peer has answered or cannot be reached, and its messages are taken. */
    enum { HEALTH__UNASKED, HEALTH__TO_ASK, HEALTH__ASKED, HEALTH__CLEARED } state;
    unsigned failures;
    unsigned campaigns; /* the peer's requests for a vote so far */
    bool has_led;       /* the peer has sent a leader's message */
};

/* Another founder, which a blank founder polls until it shows that the cluster has not run. */
struct health__awaited {
    raft_id id;
    bool due, polled; /* a poll is to be sent; one is in flight */
    bool empty;       /* it has shown that */
};

struct health__bootstrap {
    struct health__awaited founders[RAFT_MEMBERS_MAX];
    size_t count;   /* 0: the member waits for nobody */
    uint64_t ticks; /* since the start */
};

/* Used while the member's synced log has no entry of any leader, and all zero afterwards. */
struct health__blank {
    bool is;
    bool id_has_run, heard_of_data; /* as in struct health_facts */
    /* The member has started with a leader's term on disk. So an earlier process on this directory
     * followed that leader and may have published the member's URLs. Published URLs are then no
     * sign of a lost directory. */
    bool has_followed;
    struct health__question questions[RAFT_MEMBERS_MAX];
    size_t count;
    struct health__bootstrap bootstrap;
};

struct health__lineage {
    struct health_verdict verdict;
    struct health_lineage own;  /* as the peers are told; it is on disk if it has both parts */
    struct health_marks wanted; /* the marks that should be on disk */
    struct health_marks saved, saving;
    bool save_open;              /* `saving` is being written */
    int64_t save_ns;             /* after a failure, no write is tried before then */
    raft_index start_commit;     /* the commit index with which the member has started */
    size_t foreign_count;        /* of the peers with another lineage */
    struct health_contact other; /* the foreign peer with the most data; ID 0: none */
    int64_t remind_ns;           /* when the verdict is logged again */
    /* The last peer of another lineage that is not among the members. ID 0: none lately. */
    struct health_contact stranger;
    int64_t stranger_ns; /* when the stranger was heard */
    int64_t settled_ns;  /* before then, a report that a member has no lineage proves nothing */
    uint64_t tentative_ticks; /* for which the verdict has been tentative */
    bool resumes;             /* it awaits the first leader on restored data that was not raised */
    struct health__blank blank;
    struct health__founder founder;
};

/* An index at which this member has committed an entry of `term`, while the leader of `leader_term`
 * has an entry of `remote_term`. */
struct health__conflict {
    raft_term leader_term, term, remote_term;
    raft_index index;
};

/* The comparison of data with the other members, one round at a time. */
struct health__comparison {
    struct health__conflict conflict;
    uint64_t round;
    raft_index index;          /* that the last round compares */
    struct mvcc_digest digest; /* of this member at `index` */
    bool open;                 /* the round still waits for answers */
    raft_index applied;        /* when the round began */
    int64_t due_ns;            /* for the end of an open round, or else for the next round */
    uint32_t strikes;          /* rounds in a row in which a majority had other data */
    int64_t remind_ns;         /* when a difference is logged again */
};

/* In election timeouts: how often a lasting difference is logged. */
enum { HEALTH__REMIND_AFTER = 60 };

/* --- health_evidence.c ------------------------------------------------------------------------ */

/* Returns a hash of two numbers that is never 0. */
uint64_t health__lineage_mix(uint64_t a, uint64_t b);
/* Reads the digest at `index`, or returns false if that digest is no longer kept. */
bool health__sample_get(const struct health_status *status, raft_index index,
                        struct mvcc_digest *out);
/* Returns the index above `after` whose digest is kept longest, or else the newest index, or 0. */
raft_index health__sample_pick(const struct health_status *status, raft_index after);

/* --- health_lineage.c ------------------------------------------------------------------------- */

void health__lineage_tick(struct health *h);
/* Fills in the facts about the lineages and the data. The caller has set `f->mark`. */
void health__lineage_facts(const struct health *h, struct health_facts *f);
/* Returns how long HEALTH_DIVERGED_EMPTY lasts if no peer calls again, or 0 if the member would
 * still not campaign then. */
int64_t health__stop_left_ns(const struct health *h);
/* Notes that a member has left the configuration. */
void health__lineage_member_left(struct health *h);
/* Returns true if member `id` is known to have another lineage. */
bool health__is_foreign(const struct health *h, raft_id id);
/* Returns true if the member has a leader, and has applied about what that leader has committed. */
bool health__is_current(const struct health *h);
/* Returns true if the whole log is applied, and no client has written anything. */
bool health__is_unwritten(const struct health *h);

/* --- health_founder.c ------------------------------------------------------------------------- */

void health__founder_start(struct health *h, const struct health_lineage_start *start);
void health__founder_tick(struct health *h);
/* Ends the state "alone" if one of the entries adds another member. */
void health__founder_committed(struct health *h, const struct raft_entry *entries, size_t count);
/* Returns true if the member has been alone since it was founded empty. */
bool health__is_alone(const struct health *h);
/* Returns true if the member is alone, and any request of a peer would make it stop serving. */
bool health__founder_heeds_calls(const struct health *h);
/* Returns true if a call from a cluster with another ID counts. */
bool health__founder_heeds_other_clusters(const struct health *h);
/* Returns true if the unlisted contact leads a cluster that lists this member. */
bool health__founder_is_claimed(const struct health *h, const struct health_contact *contact);
/* Fills in the facts about a sole founder. */
void health__founder_facts(const struct health *h, struct health_facts *f);

/* --- health_restore.c ------------------------------------------------------------------------- */

void health__restore_start(struct health *h, const struct health_lineage_start *start);
void health__restore_tick(struct health *h);
/* Notes the time that a peer of this lineage has reported. */
void health__restore_hear(struct health *h, int64_t restored_ms);

/* --- health_blank.c --------------------------------------------------------------------------- */

void health__blank_start(struct health *h, const struct health_lineage_start *start);
void health__blank_contact(struct health *h, const struct health_contact *contact);
/* Returns true if member `id` has had a leader, and no peer knows this blank member to have run. */
bool health__is_cleared_by(const struct health *h, raft_id id);
/* Returns true while a question to member `id` is in flight. */
bool health__is_asked(const struct health *h, raft_id id);
/* Fills in the facts about a blank member. */
void health__blank_facts(const struct health *h, struct health_facts *f);

/* --- health_bootstrap.c ----------------------------------------------------------------------- */

/* Begins a blank founder's wait for the other founders. Borrows the store's members. */
void health__bootstrap_start(struct health *h, const struct membership *stored);
void health__bootstrap_tick(struct health *h);
/* Returns a founder to poll, or 0. health__bootstrap_end_poll() must follow for each. */
raft_id health__bootstrap_next_poll(struct health *h);
/* Returns true while a poll of member `id` is in flight. */
bool health__bootstrap_polls(const struct health *h, raft_id id);
void health__bootstrap_end_poll(struct health *h, raft_id id);
/* Notes that member `id` knows of no run of the cluster. The next verdict takes that in. */
void health__bootstrap_is_empty(struct health *h, raft_id id);
void health__bootstrap_facts(const struct health *h, struct health_facts *f);
/* Publishes the founders for which the member waits, if the verdict names that wait. */
void health__bootstrap_publish(struct health *h);
/* Returns the founders for which the member waits, for the log. */
struct errmsg health__bootstrap_awaited(const struct health *h);

/* --- health_verdict.c ------------------------------------------------------------------------- */

/* Gathers the facts for a member with `mark`, and then logs their verdict and puts it in force. */
void health__judge(struct health *h, enum health_divergence mark);
/* Returns true while a correct start could explain the verdict, which is then not an error. */
bool health__verdict_is_tentative(const struct health *h);

/* --- health_compare.c ------------------------------------------------------------------------- */

void health__compare_tick(struct health *h, raft_index applied);
/* Returns the evidence for the next report to `r`. */
struct health_evidence health__evidence_for(const struct health *h,
                                            const struct health__reporter *r);
/* Returns true if the evidence has changed enough to be reported at once. */
bool health__evidence_is_news(const struct health_evidence *now,
                              const struct health_evidence *told);

#endif
