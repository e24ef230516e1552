/* The state of the raft half, and the functions that its files share. */
#ifndef NODE_RAFT_INT_H
#define NODE_RAFT_INT_H

#include "health/health.h"
#include "node/node_int.h"
#include "node/node_raft.h"
#include "node/node_transfer_int.h"
#include "raft/members.h"

/* How long a round of reads waits before it repeats its request (server-behaviour.md 12). */
#define NODE__READ_RESEND_NS INT64_C(500000000)
/* How long a commit index waits for the next entry before it is written alone. */
#define NODE__REST_NS INT64_C(150000000)
/* The same for a sole voter in a trickle of writes. Kubernetes' come every 2 s. */
#define NODE__TRICKLE_REST_NS INT64_C(3000000000)
/* A follower takes no entries while more committed bytes than this wait for apply, so that a slow
 * store cannot exhaust its memory. */
#define NODE__UNAPPLIED_BYTES_MAX ((size_t)2 * RUN_BYTES_MAX)
/* The bytes of entries that the apply half holds at most, in one span or in several. */
#define NODE__APPLYING_BYTES_MAX ((size_t)16 * 1024 * 1024)

/* The bytes of entries in one message, as upstream. */
#define NODE__MESSAGE_BYTES_MAX ((size_t)1024 * 1024)
/* The entries that are sent to one follower and not yet acknowledged. The limits must outlast a
 * slow sync of that follower, since its clients wait for the entries that it was not sent. */
#define NODE__INFLIGHT_BYTES_MAX ((size_t)32 * 1024 * 1024)
#define NODE__INFLIGHT_COUNT_MAX 4096
/* While more bytes of proposals than this wait, those of other members are dropped. */
#define NODE__WAITING_BYTES_MAX ((size_t)64 * 1024 * 1024)

/* A request that raft has not taken yet. */
struct node__waiting {
    enum raft_entry_type type;
    struct rcbuf *data;
    struct node_waiter *waiter; /* NULL: the member's own, or forwarded by another member */
    uint64_t repeat_id;         /* not 0: a repeat, whose waiter is in the apply half */
    /* Not 0: the request is dropped in any other term, and is forwarded only if it is a repeat. */
    raft_term term;
    int64_t start_ns;
    raft_index commit; /* of a change of members: the commit index when it arrived */
};

/* The members that take marked proposals. */
struct node__promises {
    raft_id ids[RAFT_FOLLOWERS_MAX];
    size_t count;
    raft_id lost_id;       /* a leader whose connection has closed; 0: none */
    int64_t lost_until_ns; /* until then, nothing is forwarded to `lost_id` */
};

/* What a leader knows of the entries in its log that can end a login. */
struct node__logins {
    raft_term term;   /* in which `index` was set */
    raft_index index; /* no such entry follows this one */
    bool admitted;    /* one is about to be appended */
};

/* The work that must not happen before the write `seq` is done. */
struct node__ticket {
    uint64_t seq;
    struct raft_message *acks;
    size_t ack_count;
    size_t entry_bytes;
    raft_index snapshot_index; /* not 0: the write has this received snapshot */
    raft_index conf_index;     /* not 0: the write precedes this configuration change */
    struct raft_conf_single conf;
    bool repairs; /* the write precedes the switch to a donor's store */
};

/* The last acknowledgement of entries, and this member's commit index at that time. */
struct node__acked {
    raft_term term;
    raft_index index;
    raft_index commit;
};

/* This member's last vote, for itself or for another. */
struct node__ballot {
    uint64_t seq; /* of the write that has the vote */
    raft_term term;
    uint64_t count;          /* of votes since there was a leader */
    uint64_t patience_ticks; /* left before the election timer runs */
};

/* The last report that the leader's process has ended. */
struct node__suspicion {
    raft_id id; /* 0: no report, or the report has proved false */
    raft_term term;
    uint32_t wait_ticks; /* of silence, left before the report is believed */
    uint64_t wary_ticks; /* left in which no report is believed at once */
};

/* Appends that arrived before the log had reached them. Each ends directly below the previous
 * one. */
struct node__early {
    struct raft_message *appends;
    struct node__window at;
    size_t bytes;
    int64_t kept_ns; /* when the last append was kept */
};

struct node_raft {
    struct node_raft_opts opts;
    const struct alloc *alloc;
    struct raft *core;
    struct health *health; /* the self-management; see node/node_health.h */
    /* Awake time (doc/decisions/health.md) advances by `tick_ns` at each tick, so counts of
     * ticks are on that clock too. Real time is for deadlines and contacts, and is as of the last
     * tick or request. */
    int64_t now_ns;
    int64_t real_ns;
    int64_t timeout_ns;

    /* Queues. Each `_at` field is the window of the vector before it. */
    struct node_raft_output *out;
    struct node__window out_at;
    struct node__waiting *waiting;
    struct node__window waiting_at;
    size_t waiting_bytes;
    struct node__promises promises;
    struct node__logins logins;
    struct node__ticket *tickets;
    struct node__window ticket_at;
    uint64_t seq_next;
    uint64_t seq_done;                /* the last write that has completed */
    struct raft_hard_state unwritten; /* unless all zero, added to the next write */
    int64_t rest_since_ns;            /* the first tick that `unwritten` has waited, or 0 */
    struct node__acked acked;
    raft_index handed_index; /* the last entry that the apply half was given */
    raft_index synced_told;  /* the last entry that the apply half knows to be in the WAL */

    /* The log (node_raft_log.c). */
    raft_index kept_index; /* applied entries in memory up to here are counted in `kept_bytes` */
    size_t kept_bytes;
    raft_index old_index;    /* entries up to here were applied a while ago */
    raft_index ageing_index; /* becomes `old_index` at `ageing_until_ns` */
    int64_t ageing_until_ns;
    size_t backlog_bound; /* bytes waiting for apply when last summed, plus all received since */
    raft_index floor_wanted;
    raft_index barrier_index; /* as in the options */
    uint64_t store_bytes;
    struct node_log_sizes sizes;
    raft_index offered_index; /* of the snapshot that raft knows of */
    int64_t catch_up_until_ns;
    struct node__transfers transfers;
    struct node_terms terms; /* of the committed entries */
    bool terms_unwritten;    /* the WAL's writer lacks a change of them */
    struct node__early early;

    /* Leadership (node_raft_lead.c). */
    struct list moves; /* waiters of MoveLeader */
    size_t move_count;
    bool leaving;
    uint32_t handover_ticks; /* left for the handover */
    bool disk_full;          /* PERSISTs wait for space */

    /* Elections (node_raft_elect.c). */
    struct node__ballot ballot;
    struct node__suspicion suspicion;
    raft_id failed_lead; /* a leader that was given up early; 0 once there is a new one */
    raft_term failed_term;
    uint32_t failover_ticks; /* left for the early election */
    raft_id removed_id;      /* the last member that was removed */
    bool turn_due;           /* this member's pre-vote waits for the WAL */

    /* Linearizable reads: the waiters of the running round, and those of the next. */
    struct list round;
    struct list next_round;
    size_t read_count;
    uint64_t round_id; /* 0: no round runs */
    int64_t round_start_ns;
    int64_t round_sent_ns;
    bool round_confirm; /* the round also answers the apply half */
    bool confirm_wanted;
    bool round_resend;
    raft_index shared_index;   /* committed when a member was last removed */
    raft_index switched_index; /* of the last change of members that raft has put in force */

    bool campaign_wanted; /* a sole voter does not wait for its timeout */
    bool leading;         /* as told to the apply half */
    raft_term led_term;
    raft_id lead_told;
    bool had_leader;
    bool stopping;
    bool fatal_told;
    struct errmsg fatal; /* "": none */
};

static inline int64_t node__raft_election_ns(const struct node_raft *n)
{
    return (int64_t)n->opts.election_ticks * n->opts.tick_ns;
}

/* Reserves space for `more` outputs. Errors: E_NOMEM. */
int node__out_reserve(struct node_raft *n, size_t more);
/* These three queue one output each, which must be reserved. */
void node__out(struct node_raft *n, struct node_raft_output o);
void node__out_note(struct node_raft *n, struct node_to_apply note);
void node__out_error(struct node_raft *n, struct node_waiter *w, int error);

/* Proposals. */
void node__propose_waiting(struct node_raft *n);
void node__waiting_tick(struct node_raft *n, bool first);
int node__own_proposal(struct node_raft *n, struct node_to_raft *note);
int node__forwarded_proposal(struct node_raft *n, const struct raft_message *m);
/* Replies `error` to all waiting proposals. Their outputs must be reserved. */
void node__fail_waiting(struct node_raft *n, int error);

/* Returns whether raft may take `w` after the items that this has admitted so far, and may replace
 * its data. node__logins_proposed() must follow once those items were offered to raft. */
bool node__logins_admit(struct node_raft *n, const struct raft_status *st, struct node__waiting *w);
void node__logins_proposed(struct node_raft *n);

/* The log. */
void node__log_init(struct node_raft *n, const struct raft_restored *restored);
/* Frees old entries from memory, after more were applied, or more applied ones were synced. */
void node__log_applied(struct node_raft *n);
/* Counts the entries of the append `m`. Returns false if apply lags so far that `m` must be
 * dropped. */
bool node__log_admits(struct node_raft *n, const struct raft_message *m);
void node__log_conf_change(struct node_raft *n, const struct node_to_raft *note);
/* Stops sending the entries up to `index`, as soon as that index is applied and synced. */
void node__log_barrier(struct node_raft *n, raft_index index);
void node__log_step(struct node_raft *n);

/* Early appends. Keeps a copy of the append `m` if the log ends before its first entry. */
void node__early_keep(struct node_raft *n, const struct raft_message *m);
/* Gives the next kept append that the log reaches now, or returns false. */
bool node__early_take(struct node_raft *n, struct raft_message *out);
void node__early_tick(struct node_raft *n);
void node__early_clear(struct node_raft *n);

/* Leadership. */
int node__may_promote(const struct node_raft *n, raft_id id);
void node__lead_tick(struct node_raft *n);
void node__lead_pump(struct node_raft *n);

/* Elections. The first two see every write and every message that arrives. */
void node__election_write(struct node_raft *n, const struct node_persist *write);
void node__election_hear(struct node_raft *n, const struct raft_message *m);
/* Once per tick: returns true if raft's election timer must skip it. */
bool node__election_waits(struct node_raft *n);
void node__election_tick(struct node_raft *n);
void node__election_pump(struct node_raft *n);
/* Returns true if `m` grants a pre-vote for a term in which this member has voted since. */
bool node__grant_is_stale(const struct node_raft *n, const struct raft_message *m);
/* Notes that member `id` was removed. If that member leads, an election begins early. */
void node__election_removed(struct node_raft *n, raft_id id);

/* Removal: the messages of an election carry the commit index, so that a voter learns of a
 * committed removal even without a leader. The first function writes the index, the second reads
 * it. */
void node__removal_tell(const struct node_raft *n, struct raft_message *m);
void node__removal_hear(struct node_raft *n, const struct raft_message *m);

/* The adapter to `health` (node_health.c). node__health_new() sets `health`. Errors: E_NOMEM. */
int node__health_new(struct node_raft *n);
/* Must follow every change of a field that struct health_observation has. */
void node__health_observe(struct node_raft *n);
/* Performs the actions that `health` has asked for. Must follow every input that acts. */
void node__health_act(struct node_raft *n);
/* The first precedes raft's tick. The other two follow the tick of the snapshot transfers. */
void node__health_tick(struct node_raft *n);
void node__health_tick_repair(struct node_raft *n);
void node__health_tick_isolation(struct node_raft *n);
/* These two handle the notes NODE_DAMAGED and NODE_REPAIRED. */
void node__repair_begin(struct node_raft *n, const struct node_to_raft *note);
void node__repair_end(struct node_raft *n);
/* Switches to the members of a donor's store, after the sync that health_repair_needs_sync() has
 * asked for. One output must be reserved. Errors: E_NOMEM, E_INVAL. */
int node__repair_synced(struct node_raft *n, struct errmsg *em);

/* Reads. */
void node__reads_tick(struct node_raft *n);
void node__reads_pump(struct node_raft *n);
void node__reads_leader_changed(struct node_raft *n);
void node__reads_answered(struct node_raft *n, const struct raft_read *read);
void node__reads_fail_list(struct node_raft *n, struct list *head, int error);

/* Terms. */
void node__terms_init(struct node_raft *n, const struct raft_restored *restored);
void node__terms_committed(struct node_raft *n, const struct raft_entry *entries, size_t count);
/* Gives the terms to a write that needs them, or to a snapshot's message. Errors: E_NOMEM. */
void node__terms_write(struct node_raft *n, struct node_persist *write);
int node__terms_attach(const struct node_raft *n, struct raft_message *m);
/* Returns true, and steps aside, if the snapshot's sender has committed other entries. */
bool node__terms_differ(struct node_raft *n, const struct raft_message *m);
/* Takes the terms of a snapshot that has replaced the log. */
void node__terms_adopt(struct node_raft *n, const struct raft_message *m);

#endif
