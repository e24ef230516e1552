/* The raft half: turns requests into log entries, confirms reads, and follows the leadership.
 *
 * A driver calls inputs, and then takes all outputs: `while (node_raft_take(n, &o) > 0) ...`. The
 * requests that arrive between two such loops are proposed together, so they share one sync.
 * node/node_health.h and node/node_transfer.h have further inputs.
 *
 * Memory: an input that returns E_NOMEM has changed nothing. Internal work that gets no memory is
 * tried again in the next loop.
 * Thread: one at a time (the raft actor). Other threads read only struct node_status. */
#ifndef NODE_NODE_RAFT_H
#define NODE_NODE_RAFT_H

#include "node/node.h"
#include "node/node_log_sizes.h"
#include "node/node_terms.h"
#include "node/node_transfer.h"

struct membership;
struct node_raft;

struct auth_live;

struct node_raft_opts {
    raft_id id;
    uint32_t election_ticks; /* the election timeout */
    int64_t tick_ns;         /* the heartbeat interval */
    int64_t timeout_ns;      /* of a request; 0: 5 s and two election timeouts */
    bool pre_vote;
    /* Entries before a COMPACT_LOG are still sent while they are smaller than a snapshot. */
    bool floor_by_size;
    uint32_t appends_max;               /* unacknowledged appends to a follower; 0: 4,096 */
    uint64_t memory_limit;              /* for node_buffer_bytes() */
    raft_index floor_wanted;            /* as if a COMPACT_LOG had named it */
    raft_index barrier_index;           /* entries up to this index are never sent */
    const struct node_log_sizes *sizes; /* of the WAL's entries; copied; may be NULL */
    const struct node_terms *terms;     /* likewise */
    uint64_t seed;
    struct node_ids *ids;       /* borrowed for life; shared */
    struct node_status *status; /* borrowed for life; both halves write it */
    struct auth_live *auth;     /* borrowed for life; apply publishes there; may be NULL */
    const struct alloc *alloc;  /* usable from any thread */
    const struct log *log;
    /* For --strict-reconfig-check: gives a reference of the members as they were last applied, no
     * later than the raft half learns of that. NULL: a leader appends any change of members. */
    struct membership *(*members)(void *arg);
    void *members_arg;
    bool stand_in; /* an empty store stands in for a damaged one, until the repair */
    const char *wal_path, *store_path; /* for log lines; borrowed for life; may be NULL */
};

/* Gives the raft half of a new member, with the `first` entries from node_first_entries(), or of a
 * member that restarts, with none. The arguments are borrowed for the call, except as struct
 * node_raft_opts says. Errors: E_NOMEM, E_CORRUPT. */
int node_raft_new(const struct node_raft_opts *opts, const struct raft_restored *restored,
                  const struct raft_entry *first, size_t first_count, struct node_raft **out,
                  struct errmsg *em);
/* Frees the half, which must hold no waiter: call node_raft_stop() and take all outputs first. */
void node_raft_free(struct node_raft *n);

/* --- inputs: after 0, a waiter gets exactly one REPLY ----------------------------------------- */

/* To be called every `tick_ns`; `now_ns` is monotonic. The driver must not make up for ticks that a
 * pause has cost, or the peers would seem to have been silent. */
int node_raft_tick(struct node_raft *n, int64_t now_ns);
/* Sets the time at which the next requests arrive. Otherwise their timeouts would begin at the last
 * tick, which may precede a pause of the process. */
void node_raft_set_time(struct node_raft *n, int64_t now_ns);

enum node_request_kind {
    NODE_REQUEST_NORMAL,
    NODE_REQUEST_LEASE_REVOKE,
    NODE_REQUEST_CONF_CHANGE,
    NODE_REQUEST_PROMOTE /* a conf change that only the leader takes, if `learner` has caught up */
};

struct node_request {
    enum node_request_kind kind;
    struct rcbuf *data; /* a marshalled InternalRaftRequest or ConfChange; a reference is taken */
    struct node_waiter *waiter; /* lent until its REPLY */
    raft_id learner;
};

/* Queues a proposal. After an error, the waiter is still the caller's. Errors: E_TOO_MANY_REQUESTS,
 * E_STOPPED, E_NOMEM; E_STEPPED_ASIDE or E_QUOTA by the member's condition (health/condition.h);
 * for a promotion also E_NOT_LEADER, E_MEMBER_NOT_FOUND, E_MEMBER_NOT_LEARNER,
 * E_LEARNER_NOT_READY. */
int node_raft_propose(struct node_raft *n, const struct node_request *req);

/* Queues a linearizable read. Errors: E_TOO_MANY_REQUESTS, E_STOPPED, E_STEPPED_ASIDE. */
int node_raft_read(struct node_raft *n, struct node_waiter *waiter);

/* For --initial-election-tick-advance: moves the next election `ticks` earlier, but does not begin
 * one. */
void node_raft_advance(struct node_raft *n, uint32_t ticks);

/* Steps a borrowed message of another member. Errors: as raft_step(). */
int node_raft_message(struct node_raft *n, const struct raft_message *m);
/* Reports that a message to member `id` was lost, so that raft stops streaming entries to it. */
void node_raft_unreachable(struct node_raft *n, raft_id id);

/* Reports that a connection has opened or closed on which member `id` has made the promise of
 * doc/decisions/raft.md. The driver writes a marked proposal only to such a
 * connection, and only once, or else drops the message. Otherwise a write could commit twice. */
void node_raft_promise(struct node_raft *n, raft_id id, bool open);

/* Reports that the process of member `id` has probably ended. If that member was the leader, an
 * election begins early: at once, or after half an election timeout of silence if such a report has
 * lately proved false. */
void node_raft_peer_gone(struct node_raft *n, raft_id id);

/* Steps a borrowed MsgSnap whose database is on disk and has passed node_snapshot_check(). Returns
 * true if the snapshot is accepted: a PERSIST with the snapshot follows, and later
 * NODE_APPLY_INSTALL. The snapshot must hold the receive slot (node/node_transfer.h). A donor's
 * store (health/repair.h), whose message has `reject` set, may be accepted without that PERSIST. */
bool node_raft_snapshot(struct node_raft *n, const struct raft_message *m);

/* Reports the outcome of a SEND_SNAPSHOT; required once for each. */
void node_raft_snapshot_sent(struct node_raft *n, raft_id id, bool ok);

/* Reports the size that a snapshot would have. Until the first call, no size limits the entries
 * that are sent in place of a snapshot. */
void node_raft_store_bytes(struct node_raft *n, uint64_t bytes);

/* Completes a LOAD. Ownership and errors are those of raft_loaded(). */
int node_raft_loaded(struct node_raft *n, const struct raft_load *load, int rc,
                     struct raft_entry *entries, size_t count);

/* Transfers leadership. The REPLY comes when `to` leads, or with E_LEADER_TRANSFER_TIMEOUT.
 * Errors: E_NOT_LEADER, E_BAD_LEADER_TRANSFEREE, E_TOO_MANY_REQUESTS, E_STOPPED, E_NOMEM. */
int node_raft_move_leader(struct node_raft *n, raft_id to, struct node_waiter *waiter);

/* Prepares a stop: the member no longer campaigns, and a leader hands its leadership over.
 * node_status.handed_over is set within an election timeout. */
void node_raft_hand_over(struct node_raft *n);

/* Reports that all PERSISTs up to `seq` are written, and synced if they have `must_sync`. The calls
 * must come in the order of `seq`. Errors: E_NOMEM. */
int node_raft_persisted(struct node_raft *n, uint64_t seq);

/* Handles a note of the apply half, and takes what the note holds. Errors: E_NOMEM, nothing was
 * taken. */
int node_raft_note(struct node_raft *n, struct node_to_raft *note);

/* Replies E_STOPPED to every waiter of this half, and sends NODE_STOPPING to the apply half.
 * Errors: E_NOMEM. */
int node_raft_stop(struct node_raft *n);

/* --- outputs ------------------------------------------------------------------------------------------ */

enum node_raft_output_kind {
    NODE_RAFT_PERSIST,
    NODE_RAFT_SEND,
    NODE_RAFT_SEND_SNAPSHOT, /* `message`, with the store at its snapshot index or later */
    NODE_RAFT_TRANSFER,      /* a snapshot transfer begins or is given up */
    NODE_RAFT_LOAD,          /* read entries back from the WAL */
    NODE_RAFT_NOTE,
    NODE_RAFT_REPLY,
    NODE_RAFT_FATAL
};

/* One write to the WAL, in this order: the snapshot's .snap file and WAL record, the entries, and
 * the hard state unless it is all zero. The arrays and references are given; free them with
 * node_persist_deinit(). */
struct node_persist {
    uint64_t seq;
    struct raft_entry *entries;
    size_t entry_count;
    struct raft_hard_state hard_state;
    struct raft_snapshot *snapshot; /* NULL: none */
    struct rcbuf *terms; /* for the records of snapshots (node_terms.h); NULL: as before */
    bool must_sync;
};

struct node_raft_output {
    enum node_raft_output_kind kind;
    union {
        struct node_persist persist;
        struct raft_message message; /* SEND, SEND_SNAPSHOT: given */
        struct node_transfer transfer;
        struct raft_load load;
        struct node_to_apply note; /* given */
        struct node_reply reply;
        struct errmsg *fatal; /* lent until node_raft_free(): exit with this message */
    } u;
};

/* Gives the next output and returns 1, or returns 0 if there is nothing to do. */
int node_raft_take(struct node_raft *n, struct node_raft_output *out);

void node_persist_deinit(struct node_persist *p, const struct alloc *alloc);

/* Lends raft's state, for tests and the simulators. */
const struct raft *node_raft_core(const struct node_raft *n);

#endif
