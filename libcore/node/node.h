/* One member as a state machine: inputs in, ordered outputs out.
 *
 * The member has two halves, which run as two actors and share only what this header declares. The
 * raft half (node/node_raft.h) turns requests into log entries, and knows the leader. The apply
 * half (node/node_apply.h) turns committed entries into changes and replies. The halves exchange
 * values, called notes, in order. Neither half uses a disk, network, clock or thread: a driver
 * performs the outputs in their order, and reports each outcome. So equal inputs give equal
 * outputs, in the server and in the simulators.
 *
 * The decisions that upstream leaves to an operator, such as stepping aside with a hung disk, are
 * in the module `health`. node/node_health.h connects it to the raft half.
 *
 *      io threads -> raft half:   propose, read, message, tick
 *      raft half  -> WAL thread:  PERSIST;   back: node_raft_persisted(seq), in order
 *      raft half  -> peers:       SEND, SEND_SNAPSHOT;   back: node_raft_snapshot_sent()
 *      raft half  -> peers:       TRANSFER;  see node/node_transfer.h
 *      raft half  -> worker:      LOAD;      back: node_raft_loaded()
 *      raft half  -> apply half:  NOTE;      back: NOTE
 *      apply half -> backend:     COMMIT;    back: node_apply_committed()
 *      apply half -> backend:     INSTALL;   back: node_apply_installed()
 *      apply half -> backend:     DEFRAGMENT;   back: node_apply_defragmented()
 *      apply half -> peers:       ASK_VERSIONS;   back: node_apply_versions()
 *      apply half -> peers:       ASK_LEARNER;    back: node_apply_learner()
 *      apply half -> worker:      COMPACT, SNAPSHOT;   back: ..._portion(), ..._snapshot_done()
 *      either     -> io threads:  REPLY
 */
#ifndef NODE_NODE_H
#define NODE_NODE_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/errmsg.h"
#include "base/ids.h"
#include "base/list.h"
#include "base/log.h"
#include "base/rcbuf.h"
#include "health/status.h"
#include "membership/membership.h"
#include "pb/kv.h"
#include "raft/raft.h"

/* --- request ids (disk-format.md 7) ---------------------------------------------------------------- */

struct node_ids {
    struct ids counter;
    uint64_t first_low; /* the counter's value at the start */
};

/* `start_ms`: Unix time at process start. */
void node_ids_init(struct node_ids *ids, uint64_t member_id, uint64_t start_ms);
/* Gives the IDs of `self` a prefix that none of the other `members` uses. It is the low 16 bits of
 * `self`, as upstream's, unless another member's ID has the same low 15 bits: a lease ID has only
 * those. Call it whenever the members change. Thread: the apply actor. */
void node_ids_avoid(struct node_ids *ids, uint64_t self, const struct membership *members);
/* Returns a new ID, which is never 0. Any thread. */
uint64_t node_ids_next(struct node_ids *ids);
/* Returns whether node_ids_next() has given `id` since node_ids_init(). Any thread. */
bool node_ids_gave(const struct node_ids *ids, uint64_t id);
/* Turns a new ID into the ID of an entry that raises NOSPACE for this member's disk. An alarm has
 * no field for its cause, so each member reads the cause from the ID when it applies the entry. Any
 * thread. */
uint64_t node_ids_for_disk(uint64_t id);
bool node_ids_is_for_disk(const struct node_ids *ids, uint64_t id);

/* --- waiters ---------------------------------------------------------------------------------- */

/* A request that waits for its reply, embedded in the caller's own object. Once node_raft_propose()
 * or node_raft_read() has returned 0, the waiter belongs to `node`, which returns it in exactly one
 * REPLY. */
struct node_waiter {
    struct list link;          /* node's */
    uint64_t request_id;       /* set by the caller: node_ids_next() */
    int64_t start_ns;          /* node's: when the request arrived */
    bool gives_way;            /* set by the caller: an automatic defragmentation */
    bool audited;              /* set by the caller, which writes the audit line itself */
    bool moves;                /* set by the caller: the client can try another member */
    bool punctual;             /* set by the caller: a read's timeout runs from `start_ns` */
    bool read;                 /* node's */
    raft_index read_index;     /* node's: the reply waits until this is applied, or noted */
    raft_term term;            /* node's: the term of the proposal */
    raft_id transferee;        /* node's: of a MoveLeader */
    struct apply_result *held; /* node's: a result whose reply has to wait */
    struct rcbuf *entry;       /* node's: of a write that may be proposed again */
    /* Set by the caller; may be NULL. Any thread sets the flag when the client has given up. */
    const atomic_bool *unwanted;
};

/* The reply to a waiter. If `error` is 0, a read may be served from a view that is opened now, and
 * a proposal has its `result` (apply_result_free()). A reply with an error may have a result too,
 * which then holds the same error. */
struct node_reply {
    struct node_waiter *waiter;
    int error;
    struct apply_result *result; /* given; NULL for reads */
};

/* --- notes between the halves ---------------------------------------------------------------------- */

enum node_to_apply_kind {
    NODE_SPAN,      /* committed entries, to be applied in order */
    NODE_SYNCED,    /* the WAL has the committed entries up to `index`, by index and term */
    NODE_INSTALL,   /* the snapshot at `index` is in the WAL; later spans follow it */
    NODE_REPAIR,    /* a donor's store at `index` stands for the entries up to there */
    NODE_GO_ON,     /* no donor exists, so apply to the damaged store */
    NODE_HALT,      /* a donor exists now, so halt again */
    NODE_REGISTER,  /* the waiter of a request; precedes the request's entry */
    NODE_UNMARKED,  /* the repeat of request `id` has left without a mark */
    NODE_LEADER,    /* this member leads `term` */
    NODE_LOST,      /* this member no longer leads `term` */
    NODE_LEAD,      /* the leader is `id`; this decides which errors waiters get */
    NODE_READ_OK,   /* the waiters may read once `index` is applied */
    NODE_CONF_DONE, /* raft has switched to the configuration `conf` */
    NODE_NOTED,     /* raft knows that `index` is applied */
    NODE_NO_SPACE,  /* raise NOSPACE for this member, unless it is active */
    NODE_STOPPING   /* reply to all waiters, commit the store, and stop */
};

struct node_to_apply {
    enum node_to_apply_kind kind;
    raft_index index;           /* READ_OK, NOTED, SYNCED; SPAN: as SYNCED */
    raft_term term;             /* LEADER, LOST */
    uint64_t id;                /* UNMARKED: request id; LEAD: member */
    struct raft_entry *entries; /* SPAN: given */
    size_t entry_count;         /* SPAN */
    struct node_waiter
        *waiter;  /* REGISTER; READ_OK: the first of a chain by link.next, ended by NULL */
    bool confirm; /* READ_OK: answers NODE_CONFIRM */
    bool early;   /* LEAD: the last leader was given up before the election timeout */
    struct raft_conf_state *conf; /* CONF_DONE: given */
    struct rcbuf *data; /* REGISTER: given, if the request can commit only in the waiter's term */
};

enum node_to_raft_kind {
    NODE_APPLIED,     /* everything up to `index` is sealed */
    NODE_CONF_CHANGE, /* apply waits at `index` until raft has switched: CONF_DONE */
    NODE_PROPOSE,     /* a request of the member itself: `data` */
    NODE_REPEAT,      /* request `id` was lost with its leader: propose `data`, only in `term` */
    NODE_CONFIRM,     /* is this member still the leader? answer READ_OK with confirm */
    NODE_DAMAGED,     /* apply has halted, and needs a store at `index` or later */
    NODE_REPAIRED,    /* apply has a new store, or has compacted the damage away */
    NODE_COMPACT_LOG, /* members that need entries up to `index` may be sent a snapshot instead */
    NODE_BARRIER      /* members that need entries up to `index` must get a snapshot */
};

struct node_to_raft {
    enum node_to_raft_kind kind;
    raft_index index;
    bool ack;                     /* APPLIED: answer with NOTED */
    uint64_t id;                  /* REPEAT */
    struct rcbuf *data;           /* PROPOSE, REPEAT: given */
    bool abandoned;               /* DAMAGED: apply has halted inside an entry */
    bool unusable;                /* DAMAGED: apply cannot continue with this store */
    struct raft_conf_single conf; /* CONF_CHANGE: as raft must see it */
    raft_term term; /* PROPOSE: unless 0, the request is dropped when this leadership ends */
};

/* These two free what a note holds. */
void node_to_apply_deinit(struct node_to_apply *n, const struct alloc *alloc);
void node_to_raft_deinit(struct node_to_raft *n);

/* --- the status, which any thread may read ---------------------------------------------------- */

struct node_status {
    _Atomic uint64_t term;
    _Atomic uint64_t lead; /* 0: unknown */
    _Atomic uint64_t commit;
    _Atomic uint64_t applied; /* sealed and published */
    _Atomic bool leader;
    _Atomic bool learner;
    /* Raft's state, for the Status RPC and the metrics. */
    _Atomic uint64_t vote, last;
    _Atomic int state; /* enum raft_state */
    /* A linearizable read needs no round; see node/node_read.h. */
    _Atomic bool reads_alone;
    _Atomic uint64_t needed_from; /* see node_wal_kept_from() */
    _Atomic bool lost_log;        /* the FATAL output is for lost, acknowledged entries */
    _Atomic uint64_t repeats;     /* writes that were proposed again */
    _Atomic bool sole_voter;
    /* Damage was found in the store; that damage has ended a compaction. Both stay set until the
     * store is replaced. */
    _Atomic bool damaged, compaction_stuck;
    _Atomic bool compaction_awaited; /* a request or an entry waits for a compaction to end */
    /* Another member has a NOSPACE alarm, and all such alarms were raised only for their disks. */
    _Atomic bool others_disk_alarms;
    _Atomic bool trickles; /* the store's next commit waits, since few writes arrive */
    _Atomic bool archived; /* an archiver follows the WAL */
    _Atomic bool stopped;
    _Atomic bool handed_over; /* node_raft_hand_over() has ended, with or without success */
    struct health_status health;
};

/* Returns the index from which the WAL should keep its entries for members that lag, or 0.
 * `room_bytes` is what the member may still write before its disk is low. Any thread. */
raft_index node_wal_kept_from(const struct node_status *status, int64_t room_bytes);

/* Gives the entry that raises `alarm`, with `request_id`; NULL without memory. Any thread. */
struct rcbuf *node_alarm_entry(const struct alloc *alloc, struct pb_alarm alarm,
                               uint64_t request_id);
/* Likewise the entry that clears `alarm`, and the one that compacts at `revision`. */
struct rcbuf *node_disarm_entry(const struct alloc *alloc, struct pb_alarm alarm,
                                uint64_t request_id);
struct rcbuf *node_compaction_entry(const struct alloc *alloc, int64_t revision,
                                    uint64_t request_id);

/* --- start ------------------------------------------------------------------------------------------ */

/* The first entries of a new cluster: one AddNode per member, ascending id, term 1, index 1..n
 * (walkthroughs.md 1). Gives an array (raft_entries_free()). Errors: E_NOMEM. */
int node_first_entries(const struct alloc *alloc, const struct member *members, size_t n,
                       struct raft_entry **out);

/* Converts a member table into raft's configuration. Errors: E_TOOBIG, the table has more than
 * RAFT_MEMBERS_MAX members. */
int node_conf_of_members(const struct membership *m, struct raft_conf_state *out);

/* The state that a restart has read from disk. Everything is borrowed. */
struct node_disk_state {
    struct raft_hard_state hard_state;
    raft_index snapshot_index; /* where the log begins */
    raft_term snapshot_term;
    const struct raft_entry *entries;
    size_t entry_count;
    raft_index consistent_index;        /* of the store */
    raft_term consistent_term;          /* of that entry; 0: the store has not recorded it */
    const struct raft_conf_state *conf; /* of the store's members */
};

/* Returns true if the first write to the WAL never completed. The entries in such a WAL may add
 * only some of the first members, so the member bootstraps again and overwrites them. */
bool node_never_started(const struct node_disk_state *disk);

/* Computes the state from which raft starts. The commit index is not synced, so it is raised to the
 * store's consistent index. Errors: E_CORRUPT, the log ends before that index, or has an entry of
 * another term there; `em` names both. */
int node_restore(const struct node_disk_state *disk, struct raft_restored *out, struct errmsg *em);

/* For --force-new-cluster (test/spec/walkthroughs.md, section 10): commits the entries of
 * `restored`, which node_restore() has made of `disk`, and a RemoveNode for each member other than
 * `id`. An uncommitted change of members is dropped with all later entries.
 *
 * Returns the number of removals; the caller writes those last entries and the hard state to the
 * WAL. Unless the number is 0, `*out` is given and holds all of the entries (raft_entries_free()).
 * Errors: E_NOMEM, E_CORRUPT; E_CONFIG, `id` is not a voter. */
int node_force_new_cluster(const struct alloc *alloc, raft_id id,
                           const struct node_disk_state *disk, struct raft_restored *restored,
                           struct raft_entry **out, struct errmsg *em);

#endif
