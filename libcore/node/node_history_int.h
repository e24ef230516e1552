/* The state behind node/node_history.h. */
#ifndef NODE_HISTORY_INT_H
#define NODE_HISTORY_INT_H

#include "node/node_history.h"
#include "node/node_int.h"
#include "node/node_verdict.h"

struct node__reporter;
struct node_apply;

/* The origin of a cluster in which no member saw the beginning, or has kept the record of it. */
enum { NODE__INHERITED_ORIGIN = 1 };
/* The origin of a member that was forced without a history, and so cannot tell its former peers by
 * theirs. */
enum { NODE__FORCED_ORIGIN = 2 };

/* What is known about another member, and owed to it. */
struct node__witness {
    struct node_history history;
    struct node_holding holding;
    int64_t heard_ns; /* of those two; 0: it was not heard lately */
    bool lacks;       /* the feature */
    bool foreign;     /* it has another history */
    bool differs;     /* its last answer was not this member's digest */
    uint64_t answers; /* its round that `digest` is for */
    struct mvcc_digest digest;
};

/* Of a member that has been alone since it was founded empty. All count ticks. */
struct node__founder {
    uint64_t age;
    uint32_t listens; /* until it may campaign */
};

struct node__question {
    raft_id id;
    enum { NODE__UNASKED, NODE__TO_ASK, NODE__ASKED, NODE__VOUCHED } state;
    unsigned failures;
    unsigned campaigns; /* its requests for a vote so far */
    bool has_led;
};

/* Of a member whose synced log has no entry of any leader; all zero for any other. */
struct node__blank {
    bool is;
    bool id_has_run, heard_of_data; /* as in struct node_facts */
    /* It has started with a leader's term. That leader has vouched for it, or another program ran
     * it then and has published its URLs at once. So those are no sign of an earlier directory. */
    bool has_followed;
    struct node__question questions[RAFT_MEMBERS_MAX];
    size_t count;
};

struct node__history {
    struct node_verdict verdict;
    struct node_history own;  /* as the others are told; a whole one is on disk */
    struct node_marks wanted; /* on disk */
    struct node_marks saved, saving;
    bool save_open;
    int64_t save_ns;         /* no attempt before then */
    raft_index start_commit; /* the commit index with which the member has started */
    size_t foreign_count;
    struct node_contact other; /* the one of them with the most data; ID 0: none */
    int64_t remind_ns;         /* when the verdict is logged again */
    /* The last peer of another history that is not among the members. ID 0: none lately. */
    struct node_contact stranger;
    int64_t stranger_ns; /* when it was heard */
    int64_t settled_ns;  /* an earlier report that a member has no history proves nothing */
    uint64_t tentative_ticks;
    struct node__blank blank;
    struct node__founder founder;
};

/* A committed entry that the leader of `leader_term` has from another term. */
struct node__conflict {
    raft_term leader_term, term, remote_term;
    raft_index index;
};

/* One round of comparing at a time. */
struct node__comparison {
    struct node__conflict conflict;
    uint64_t round;
    raft_index index; /* of the last round */
    struct mvcc_digest digest;
    bool open;
    raft_index applied; /* when it began */
    int64_t due_ns;     /* for its end, or for the next one */
    uint32_t strikes;   /* rounds in a row in which a majority was against this member */
    int64_t remind_ns;
};

/* In election timeouts: how often a difference that lasts is logged. */
enum { NODE__REMIND_AFTER = 60 };

/* --- node_history.c --- */

enum { NODE__EVIDENCE_BYTES_MAX = 144 };

uint64_t node__history_mix(uint64_t a, uint64_t b);
/* Appends the fields to a report, and returns their end. */
uint8_t *node__evidence_write(uint8_t *at, const struct node_evidence *e);
/* Reads them from a report that is known to be well formed. */
struct node_evidence node__evidence_read(struct bytes wire);

void node__holding_put(struct node_holding_status *status, struct node_holding holding);
/* Publishes what the store holds now. Apply actor. */
void node__holding_publish(const struct node_apply *n);

/* Publishes the digest at the index that was just applied. Apply actor. */
void node__sample_put(struct node_status *status, raft_index index, struct mvcc_digest digest);
/* Returns false unless the digest at `index` is kept. */
bool node__sample_get(const struct node_status *status, raft_index index, struct mvcc_digest *out);
/* Returns the kept index above `after` that stays kept longest, or else the newest, or 0. */
raft_index node__sample_pick(const struct node_status *status, raft_index after);

/* --- node_raft_history.c --- */

void node__history_tick(struct node_raft *n);

/* Fills in the facts about the histories and the data. `f->mark` is set. */
void node__history_facts(const struct node_raft *n, struct node_facts *f);
/* Returns how long NODE_DIVERGED_EMPTY lasts if no peer calls again, or 0 if the member would then
 * still not campaign. */
int64_t node__stop_left_ns(const struct node_raft *n);
void node__history_member_left(struct node_raft *n);
/* Sees the entries that are handed to the apply half, and each snapshot that replaces some. */
void node__history_committed(struct node_raft *n, const struct raft_entry *entries, size_t count);
void node__history_skipped(struct node_raft *n);
/* Returns true if member `id` is known to have another history. */
bool node__is_foreign(const struct node_raft *n, raft_id id);
/* Returns true if the member has applied about what its leader has committed. */
bool node__is_current(const struct node_raft *n);

/* Returns true if the whole log is applied, and no client has written anything. */
bool node__is_unwritten(const struct node_raft *n);

/* --- node_raft_founder.c --- */

void node__founder_start(struct node_raft *n, const struct node_history_start *start);
void node__founder_tick(struct node_raft *n);
void node__founder_committed(struct node_raft *n, const struct raft_entry *entries, size_t count);
/* Returns true if the member has been alone since it was founded empty. */
bool node__is_alone(const struct node_raft *n);
/* Returns true if it is alone, and the mere call of a peer would stop it. */
bool node__founder_heeds_calls(const struct node_raft *n);
/* Returns true if an unlisted peer leads a cluster that claims this member. */
bool node__founder_is_claimed(const struct node_raft *n, const struct node_contact *contact);
/* Fills in the facts about a sole founder. */
void node__founder_facts(const struct node_raft *n, struct node_facts *f);

/* --- node_raft_blank.c --- */

void node__blank_start(struct node_raft *n, const struct node_history_start *start);
/* Ends the blank state once an entry of a leader is synced. */
void node__blank_pump(struct node_raft *n);
bool node__is_blank(const struct node_raft *n);
void node__blank_contact(struct node_raft *n, const struct node_contact *contact);
/* Returns false if the message must be dropped. Also for a member that abstains. */
bool node__blank_admits(struct node_raft *n, const struct raft_message *m);
/* Returns true if member `id` has had a leader, and does not know this blank one to have run. */
bool node__has_vouched(const struct node_raft *n, raft_id id);
void node__blank_facts(const struct node_raft *n, struct node_facts *f);

/* --- node_raft_verdict.c --- */

/* Gathers the facts for a member with `mark`, and carries out and logs their verdict. */
void node__judge(struct node_raft *n, enum node_divergence mark);
/* Returns true while the verdict is one that a correct start can pass through, and so no error. */
bool node__verdict_is_tentative(const struct node_raft *n);
bool node__may(const struct node_raft *n, enum node_permission permission);

/* --- node_raft_compare.c --- */

void node__compare_tick(struct node_raft *n);
/* Steps aside if the leader's appends and heartbeats show two different committed entries. */
void node__compare_logs(struct node_raft *n, const struct raft_message *m);
/* Returns what the next report to `r` says. */
struct node_evidence node__evidence_for(const struct node_raft *n, const struct node__reporter *r);
bool node__evidence_is_news(const struct node_evidence *now, const struct node_evidence *told);

#endif
