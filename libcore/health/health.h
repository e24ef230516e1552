/* A member's self-management: the decisions that upstream leaves to an operator.
 *
 *      health/lineage.h     whether the member and its peers have the same origin and data
 *      health/verdict.h     whether the member may found a cluster, campaign, vote and serve
 *      health/condition.h   the reasons for which it steps aside, such as a hung or full disk
 *      health/isolation.h   whether it can work with a leader, and which clients it sends away
 *      health/repair.h      replacing a damaged store by the store of another member
 *      health/rejoin.h      --auto-rejoin: replacing a member that has lost its data
 *      health/report.h      what members tell each other about all of these
 *
 * A `struct health` decides, but performs nothing. It reads raft through a const pointer, and
 * learns all else from the inputs below. Its results take three forms: the answers to queries, the
 * state that it publishes for other threads (health/status.h), and actions. The caller is the raft
 * half of `node`, whose adapter is node/node_health.c.
 *
 * After an input that is marked "Acts", the caller performs the actions before any other input:
 *
 *      while ((a = health_next_action(h)) != NULL) health_action_done(h, perform(a));
 *
 * Thread: one at a time (the raft actor). Arguments are borrowed for the call. */
#ifndef HEALTH_HEALTH_H
#define HEALTH_HEALTH_H

#include "base/ids.h"
#include "health/rejoin.h"
#include "health/repair.h"
#include "health/report.h"
#include "health/verdict.h"
#include "raft/raft.h"

struct health;

/* All pointers are borrowed until health_free(). */
struct health_opts {
    raft_id id;
    uint32_t election_ticks;
    int64_t tick_ns;
    int64_t timeout_ns; /* of a request */
    bool pre_vote;
    bool stand_in; /* an empty store stands in for a damaged one, until the repair */
    uint64_t seed;
    struct ids *ids; /* for probes and for changes of members */
    struct health_status *status;
    const struct alloc *alloc;
    const struct log *log;
    const char *wal_path, *store_path; /* for log lines; may be NULL */
};

/* Gives the state of the member that runs `raft`, which is borrowed until health_free().
 * Errors: E_NOMEM. */
int health_new(const struct health_opts *opts, const struct raft *raft, struct health **out);
/* NULL is allowed. */
void health_free(struct health *h);

/* --- actions ---------------------------------------------------------------------------------- */

enum health_action_kind {
    HEALTH_DO_TRANSFER_LEADER,     /* raft_transfer_leader() to `member` */
    HEALTH_DO_STEP_DOWN,           /* raft_step_down() in favour of `member` */
    HEALTH_DO_FORGET_LEADER,       /* raft_forget_leader() */
    HEALTH_DO_SEND_TIMEOUT_NOW,    /* tell `member` to campaign, with the present term */
    HEALTH_DO_PROBE,               /* raft_read_index(), with `probe` as 8 big-endian bytes */
    HEALTH_DO_CHANGE_MEMBERS,      /* raft_propose() the conf change `entry` about `member` */
    HEALTH_DO_RAISE_NOSPACE,       /* for this member, unless that alarm is active */
    HEALTH_DO_REFUSE_READS,        /* fail all linearizable reads that wait for raft */
    HEALTH_DO_REFUSE_MOVING_READS, /* fail only those whose clients can move to another member */
    HEALTH_DO_RESUME_APPLY,        /* apply entries to the damaged store, since no donor exists */
    HEALTH_DO_HALT_APPLY,          /* stop that again; health_repair_begin() confirms the halt */
    HEALTH_DO_SEND_STORE           /* to `member`; E_AGAIN while a snapshot is in flight to it */
};

struct health_action {
    enum health_action_kind kind;
    raft_id member;
    uint64_t probe;
    struct rcbuf *entry;
};

/* Returns the oldest action that is not done, or NULL. It is lent until health_action_done(). */
const struct health_action *health_next_action(const struct health *h);
/* Reports the outcome of that action: 0, or an error. Further actions may follow from it. */
void health_action_done(struct health *h, int rc);

/* --- observations ----------------------------------------------------------------------------- */

/* The state of the member around raft. */
struct health_observation {
    int64_t now_ns;  /* awake time (doc/decisions/health.md); 0 before the first tick */
    int64_t real_ns; /* monotonic time, which includes pauses of the process */
    /* Raft's state as the member has last published it. Raft itself may be some inputs ahead. */
    raft_term term;
    raft_index commit, last;
    raft_id lead; /* 0: unknown */
    bool leading, learner;
    bool had_leader; /* since the start */
    bool leaving;    /* the member hands its leadership over before a stop */
    bool stopping;
};

/* To be called before any other input, and whenever one of the fields has changed. */
void health_observe(struct health *h, const struct health_observation *seen);
/* Before each tick, and at once when disk space has run out or returned. Acts. */
void health_observe_disks(struct health *h, const struct health_disks *disks);
/* Reports the store's compacted revision, before each tick. */
void health_observe_compacted(struct health *h, int64_t revision);

/* --- ticks: all five in this order, once in each tick. Each acts. ----------------------------- */

/* These three precede raft's tick. They are separate, since each must see what the actions of the
 * one before have changed in raft. `applied` is the last index whose changes readers can see. */
void health_tick_condition(struct health *h);
void health_tick_yield(struct health *h);
void health_tick_lineage(struct health *h, raft_index applied);
/* `receives_snapshot`: a snapshot is arriving or being installed, so no store is asked for. */
void health_tick_repair(struct health *h, bool receives_snapshot);
/* `receives_snapshot`: a snapshot is making progress, which excuses a log that stands still. */
void health_tick_isolation(struct health *h, bool receives_snapshot);

/* These two follow each batch of inputs to raft, so that a blank or isolated member returns to
 * normal before the next tick. Each acts only if it returns true. */
bool health_poll_blank(struct health *h);
bool health_poll_isolation(struct health *h);

/* --- queries ---------------------------------------------------------------------------------- */

/* Returns true if the present verdict grants the permission. */
bool health_may(const struct health *h, enum health_permission permission);
/* Returns true while raft's election timer must stand still, so that another member is elected. */
bool health_holds_back(const struct health *h);
/* Returns true while the member takes no part in raft, and only learns who leads. */
bool health_abstains(const struct health *h);
/* Return true while the member is in that state; doc/dev/design.md defines the terms. */
bool health_is_diverged(const struct health *h);
bool health_is_blank(const struct health *h);
bool health_is_isolated(const struct health *h);
/* Returns the standing of any member, this one included. */
struct health_standing health_member_standing(const struct health *h, raft_id id);
/* Returns the set of reasons that another member has reported lately. */
uint32_t health_reported_reasons(const struct health *h, raft_id id);
/* Returns the voter with the longest log among those that replicate and have responded lately, or
 * 0. With `healthy`, the voter must have reported no reason. `*any`: some voter replicates. */
raft_id health_successor(const struct health *h, bool healthy, bool *any);

/* --- clients' requests ------------------------------------------------------------------------ */

/* Notes a proposal or a linearizable read, and returns true if it must fail with E_STEPPED_ASIDE.
 * `moves`: the client tries another member after that error. */
bool health_refuses(struct health *h, bool moves);
/* Counts a proposal of `bytes`. Returns false if a hung disk has let too many pile up in memory. */
bool health_admits_proposal(struct health *h, size_t bytes);

/* --- raft's messages and log ------------------------------------------------------------------ */

/* Notes a message of another member, and returns false if it must be dropped. */
bool health_admits_message(struct health *h, const struct raft_message *m);
/* The part of that check which also applies to a snapshot: a blank member takes no message from a
 * peer before it has asked that peer whether its own ID has run. */
bool health_admits_message_if_blank(struct health *h, const struct raft_message *m);
/* Notes an admitted message as a sign of a leader, before raft steps it or the caller drops it. */
void health_hear(struct health *h, const struct raft_message *m);
/* Follows raft's step of an append or a heartbeat. Returns true, and acts, if the leader has
 * committed another entry than this member at the same index. */
bool health_compare_logs(struct health *h, const struct raft_message *m);
/* Notes that a leader has committed other entries than this member from `index` on. Acts. */
void health_logs_differ(struct health *h, raft_id leader, raft_index index, raft_term term,
                        raft_term remote_term);
/* Notes a read index that raft has confirmed, which may answer a probe. */
void health_read_answered(struct health *h, const struct raft_read *read);

/* Returns false if a message that raft wants to send must be dropped. */
bool health_may_send(const struct health *h, const struct raft_message *m);
/* Marks an outgoing response to a heartbeat if it must overtake the forwarded writes. */
void health_mark_response(struct health *h, struct raft_message *m);

/* An entry with `bytes` of data was given to the WAL; entries with `bytes` in all were synced. */
void health_entry_appended(struct health *h, size_t bytes);
void health_entries_synced(struct health *h, size_t bytes);
/* Committed entries were given to apply. */
void health_entries_committed(struct health *h, const struct raft_entry *entries, size_t count);
/* Raft has accepted a snapshot in place of its log. */
void health_log_replaced(struct health *h);
/* Such a snapshot is durable, so apply will never see the entries that it contains. */
void health_entries_skipped(struct health *h);

/* --- lineage (health/lineage.h) --------------------------------------------------------------- */

/* Returns how far the member had come before this start. */
enum health_past health_past(const struct health *h);
/* Returns true if the member is founding an empty cluster of one. */
bool health_founds_alone(const struct health *h);
/* To be called once, before the first tick or message. Acts. */
void health_start_lineage(struct health *h, const struct health_lineage_start *start,
                          struct health_first_request first);
/* Sets or clears the reason HEALTH_DIVERGED, as a verdict does. A diverged member hands its
 * leadership over, and then abstains. Acts. */
void health_set_diverged(struct health *h, bool diverged);

/* Returns true and fills `out` if the marks on disk must be replaced. health_marks_saved() must
 * follow, with `ok` once the marks are durable. */
bool health_next_marks(struct health *h, struct health_marks *out);
void health_marks_saved(struct health *h, bool ok);

/* Notes a contact that health_admits() has refused, or that health_heeds() asks for. Acts. */
void health_hear_contact(struct health *h, const struct health_contact *contact);

/* Returns a peer to ask whether this member's ID has run (health_answer_of()), or 0. The peer may
 * be missing from the list of members. health_hear_answer() must follow for each, and acts. */
raft_id health_next_question(struct health *h);
void health_hear_answer(struct health *h, raft_id from, enum health_answer answer);

/* --- reports (health/report.h) ---------------------------------------------------------------- */

/* Returns true and fills `out` if a report is due. health_report_sent() must follow for each.
 * `applied` is as for health_tick_lineage(). */
bool health_next_report(struct health *h, raft_index applied, struct health_report *out);
void health_report_sent(struct health *h, raft_id to, enum health_report_outcome outcome);
/* Notes a report, unless its sender is not a member or its receiver is another member. Acts. */
void health_hear_report(struct health *h, const struct health_report *report);

/* --- repair (health/repair.h) ----------------------------------------------------------------- */

/* Apply has halted at damage; later, apply has an intact store again. Both act. */
void health_repair_begin(struct health *h, struct health_damage damage);
void health_repair_end(struct health *h);
/* Returns true if a received snapshot, which raft has ignored, will replace the damaged store. */
bool health_repair_accepts(struct health *h, const struct raft_snapshot_meta *meta);
/* Returns the index of the accepted store until the repair ends, or 0. */
raft_index health_repair_index(const struct health *h);
/* Returns true, once, when raft has handed out the entries and the commit index of that store. The
 * caller syncs the WAL, and then switches to the members that health_repair_conf() lends. */
bool health_repair_needs_sync(struct health *h);
const struct raft_conf_state *health_repair_conf(const struct health *h);

/* --- rejoining (health/rejoin.h): only for a member with --auto-rejoin ------------------------ */

/* Follows each tick. A leader may propose an addition or a promotion. Acts. */
void health_tick_rejoin(struct health *h, const struct health_rejoin_view *view);
/* Returns the answer to a member in the lobby. A leader may propose a removal or an addition; if
 * that fails, the leader tries again at the next question. Acts. */
struct health_rejoin_answer health_answer_rejoin(struct health *h,
                                                 const struct health_rejoin_view *view,
                                                 const struct health_rejoin_question *q);

#endif
