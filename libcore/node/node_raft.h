/* The raft half: requests into log entries, rounds of reads, and who leads.
 *
 * A driver calls inputs, then takes all outputs: `while (node_raft_take(n, &o) > 0) ...`. Requests given between two such
 * loops are proposed together, as one write.
 *
 * Memory: an input that returns E_NOMEM did nothing; work inside that finds no memory stays where it is and is tried
 * again at the next loop. Thread: one at a time for everything here (the raft actor), but node_status. */
#ifndef NODE_NODE_RAFT_H
#define NODE_NODE_RAFT_H

#include "node/node.h"
#include "node/node_log_sizes.h"
#include "node/node_transfer.h"

struct node_raft;

struct node_raft_opts {
    raft_id id;
    uint32_t election_ticks; /* E / H */
    int64_t tick_ns;         /* H */
    int64_t timeout_ns;      /* T; 0: 5 s + 2 E */
    bool pre_vote;
    /* Entries before a COMPACT_LOG are still sent while they are fewer bytes than the store. */
    bool floor_by_size;
    uint32_t appends_max;               /* unacknowledged ones to a follower; 0: 4,096 */
    uint64_t memory_limit;              /* for node_buffer_bytes() */
    raft_index floor_wanted;            /* as if a COMPACT_LOG had named it */
    raft_index barrier_index;           /* entries up to it are never sent */
    const struct node_log_sizes *sizes; /* of the WAL's entries; copied; may be NULL */
    uint64_t seed;
    struct node_ids *ids; /* borrowed for life; shared */
    struct node_status
        *status; /* borrowed for life; written here, and `applied` by the apply half */
    const struct alloc *alloc; /* usable from any thread */
    const struct log *log;
    bool stand_in; /* an empty store stands in for a damaged one, until the repair */
    const char *wal_path, *store_path; /* for log lines; borrowed for life; may be NULL */
};

/* A new member (`first` entries, from node_first_entries()) or one that restarts (none). Borrows all but what `opts` says.
 * Errors: E_NOMEM, E_CORRUPT. */
int node_raft_new(const struct node_raft_opts *opts, const struct raft_restored *restored,
                  const struct raft_entry *first, size_t first_count, struct node_raft **out,
                  struct errmsg *em);
/* No waiter may be inside (node_raft_stop() and take all outputs). */
void node_raft_free(struct node_raft *n);

/* --- inputs: 0 means taken, an answer follows --------------------------------------------------------- */

/* To be called every `tick_ns`; `now_ns` is monotonic. Ticks that a pause has made impossible are
 * not made up for. */
int node_raft_tick(struct node_raft *n, int64_t now_ns);
/* Gives the time at which the next requests arrive. Without it, their timeouts begin at the last
 * tick, which may be from before a pause. */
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

/* Errors (the waiter is still the caller's): E_TOO_MANY_REQUESTS, E_STOPPED, E_NOMEM;
 * E_STEPPED_ASIDE or E_QUOTA by the member's condition (node/node_condition.h); of a promotion
 * also E_NOT_LEADER, E_MEMBER_NOT_FOUND, E_MEMBER_NOT_LEARNER, E_LEARNER_NOT_READY. */
int node_raft_propose(struct node_raft *n, const struct node_request *req);

/* A linearizable read. Errors: E_TOO_MANY_REQUESTS, E_STOPPED, E_STEPPED_ASIDE. */
int node_raft_read(struct node_raft *n, struct node_waiter *waiter);

/* --initial-election-tick-advance: the next election comes `ticks` sooner, but not now. */
void node_raft_advance(struct node_raft *n, uint32_t ticks);

/* A message of another member; borrowed. Errors as raft_step(). */
int node_raft_message(struct node_raft *n, const struct raft_message *m);
void node_raft_unreachable(struct node_raft *n, raft_id id);

/* A connection on which member `id` has made the promise of doc/decisions/repeated-proposals.md
 * has opened or closed. The driver must write a marked proposal only to such a connection, and
 * only once; without one it drops the message. */
void node_raft_promise(struct node_raft *n, raft_id id, bool open);

/* The process of member `id` has probably ended. If it was the leader, an election begins early:
 * at once, or after half an election timeout of silence if such a report has lately proved
 * false. */
void node_raft_peer_gone(struct node_raft *n, raft_id id);

/* Steps a borrowed MsgSnap whose database is on disk and has passed node_snapshot_check(). Returns
 * true if raft accepts it: a PERSIST with the snapshot follows, and later NODE_APPLY_INSTALL. The
 * snapshot must hold the receive slot (node/node_transfer.h). For a repair (node/node_repair.h) it
 * may be accepted without that PERSIST. A donor's message has `reject` set. */
bool node_raft_snapshot(struct node_raft *n, const struct raft_message *m);

/* Reports the outcome of a SEND_SNAPSHOT; required once for each. */
void node_raft_snapshot_sent(struct node_raft *n, raft_id id, bool ok);

/* Reports how many bytes a snapshot would be; until then, no size limits the entries that are
 * sent. */
void node_raft_store_bytes(struct node_raft *n, uint64_t bytes);

/* Completes a LOAD. Ownership and errors are those of raft_loaded(). */
int node_raft_loaded(struct node_raft *n, const struct raft_load *load, int rc,
                     struct raft_entry *entries, size_t count);

/* Transfers leadership. The REPLY comes when `to` leads, or with E_LEADER_TRANSFER_TIMEOUT.
 * Errors: E_NOT_LEADER, E_BAD_LEADER_TRANSFEREE, E_TOO_MANY_REQUESTS, E_STOPPED, E_NOMEM. */
int node_raft_move_leader(struct node_raft *n, raft_id to, struct node_waiter *waiter);

/* The member is about to stop: it no longer seeks leadership, and hands it over if it has it.
 * node_status.handed_over is set within an election timeout. */
void node_raft_hand_over(struct node_raft *n);

/* All PERSISTs up to `seq` are done: written, and synced where that was asked for. In order. Errors: E_NOMEM. */
int node_raft_persisted(struct node_raft *n, uint64_t seq);

/* From the apply half; takes what the note holds. Errors: E_NOMEM (nothing was taken). */
int node_raft_note(struct node_raft *n, struct node_to_raft *note);

/* Answers all that wait here with E_STOPPED, and tells the apply half. Errors: E_NOMEM. */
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

/* To be written as one group: the snapshot's .snap file and WAL record first, then the entries, then the hard state if it
 * is not all zero. Arrays and references are given. */
struct node_persist {
    uint64_t seq;
    struct raft_entry *entries;
    size_t entry_count;
    struct raft_hard_state hard_state;
    struct raft_snapshot *snapshot; /* NULL: none */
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
        struct errmsg
            *fatal; /* borrowed for the life of the half: end the process with this line */
    } u;
};

/* Gives the next output: 1, or 0 when there is nothing to do. */
int node_raft_take(struct node_raft *n, struct node_raft_output *out);

void node_persist_deinit(struct node_persist *p, const struct alloc *alloc);

/* For tests and the simulator. */
const struct raft *node_raft_core(const struct node_raft *n);

#endif
