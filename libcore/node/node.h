/* One member as a state machine: inputs in, ordered outputs out.
 *
 * It has two halves, which run as two actors and share nothing but what is said here. The raft half
 * (node/node_raft.h) turns requests into log entries and knows who leads. The apply half
 * (node/node_apply.h) turns committed entries into changes and answers. They exchange values, "notes", in
 * order. Neither touches disk, network, clock or thread: a driver does what the outputs say, in their order, and feeds
 * back what became of it. So equal inputs give equal outputs, in the server and in simulation.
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
#include "base/list.h"
#include "base/log.h"
#include "base/rcbuf.h"
#include "membership/membership.h"
#include "pb/kv.h"
#include "raft/raft.h"

/* --- request ids (disk-format.md 7) ---------------------------------------------------------------- */

struct node_ids {
    uint64_t high; /* low 16 bits of the member id, shifted up */
    uint64_t first_low;
    _Atomic uint64_t low;
};

/* `start_ms`: Unix time at process start. */
void node_ids_init(struct node_ids *ids, uint64_t member_id, uint64_t start_ms);
/* A new id; never 0. Any thread. */
uint64_t node_ids_next(struct node_ids *ids);
/* Returns whether node_ids_next() has given `id` since node_ids_init(). Any thread. */
bool node_ids_gave(const struct node_ids *ids, uint64_t id);
/* Turns a new ID into that of an entry which raises NOSPACE for this member's disk. An alarm has no
 * field for its cause, so each member knows it by the ID when it applies the entry. Any thread. */
uint64_t node_ids_for_disk(uint64_t id);
bool node_ids_is_for_disk(const struct node_ids *ids, uint64_t member_id, uint64_t id);

/* --- who waits -------------------------------------------------------------------------------------- */

/* Embedded in the caller's request. From node_raft_propose()/node_raft_read() returning 0 until it comes back in a
 * REPLY it belongs to node; it comes back exactly once. */
struct node_waiter {
    struct list link;          /* node's */
    uint64_t request_id;       /* set by the caller: node_ids_next() */
    int64_t start_ns;          /* node's: when it came in */
    bool gives_way;            /* set by the caller: an automatic defragmentation */
    bool audited;              /* set by the caller: it writes the audit line of its entry itself */
    bool moves;                /* set by the caller: an isolated member refuses it */
    bool punctual;             /* set by the caller: a read's timeout runs from `start_ns` */
    bool read;                 /* node's */
    raft_index read_index;     /* node's: what must be applied, or noted, before the answer */
    raft_term term;            /* node's: in which it was proposed */
    raft_id transferee;        /* node's: of a MoveLeader */
    struct apply_result *held; /* node's: an answer that something else must come before */
    struct rcbuf *entry;       /* node's: of a write that may be proposed again */
    /* Set by the caller; may be NULL. Any thread makes it true when the client has given up. */
    const atomic_bool *unwanted;
};

/* An answer. `error` 0: for a read, it may be served now from a view of this moment; for a proposal, `result` has
 * it (apply_result_free()). With an error there may be a result too: its error is then the same. */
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
    NODE_GO_ON,     /* there is no donor: apply to the damaged store */
    NODE_HALT,      /* there is one now */
    NODE_REGISTER,  /* who waits for a request; comes before its entry can */
    NODE_UNMARKED,  /* the repeat of request `id` has left without a mark */
    NODE_LEADER,    /* this member leads `term` */
    NODE_LOST,      /* and does no more */
    NODE_LEAD,      /* who leads, for errors: `lead` */
    NODE_READ_OK,   /* these may read once `index` is applied */
    NODE_CONF_DONE, /* raft has switched: `conf` */
    NODE_NOTED,     /* raft knows that `index` is applied */
    NODE_NO_SPACE,  /* raise NOSPACE for this member, unless it is active */
    NODE_STOPPING   /* answer everybody, commit, stop */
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
    NODE_CONF_CHANGE, /* apply stands at `index`: switch, answer CONF_DONE */
    NODE_PROPOSE,     /* a request of the member itself: `data` */
    NODE_REPEAT,      /* request `id` was lost with its leader: propose `data`, only in `term` */
    NODE_CONFIRM,     /* is this member still the leader? answer READ_OK with confirm */
    NODE_DAMAGED,     /* apply has halted, and needs a store at `index` or later */
    NODE_REPAIRED,    /* and has got one, or has compacted the damage away */
    NODE_COMPACT_LOG, /* members that need entries up to `index` may be sent a snapshot instead */
    NODE_BARRIER      /* and here they must be */
};

struct node_to_raft {
    enum node_to_raft_kind kind;
    raft_index index;
    bool ack;                     /* APPLIED: answer with NOTED */
    uint64_t id;                  /* REPEAT */
    struct rcbuf *data;           /* PROPOSE, REPEAT: given */
    bool abandoned;               /* DAMAGED: it has halted inside an entry */
    bool unusable;                /* DAMAGED: it cannot go on with this store */
    struct raft_conf_single conf; /* CONF_CHANGE: as raft must see it */
    raft_term
        term; /* PROPOSE: unless 0, it is dropped once this member no longer leads that term */
};

/* Gives back what a note holds. */
void node_to_apply_deinit(struct node_to_apply *n, const struct alloc *alloc);
void node_to_raft_deinit(struct node_to_raft *n);

/* --- what other threads may look at ----------------------------------------------------------------- */

/* As struct node_holding. */
struct node_holding_status {
    _Atomic int64_t revision;
    _Atomic uint64_t keys;
    _Atomic bool written;
};

/* See node/node_history.h, which also has functions that read most of it. */
struct node_history_status {
    _Atomic uint64_t origin, branch;
    _Atomic int divergence, cause;
    struct node_holding_status holding, other_holding;
    _Atomic bool alone;             /* since it was founded empty */
    _Atomic uint64_t foreign_peers; /* that have another history */
    _Atomic uint64_t comparisons;   /* rounds in which another member has answered */
    _Atomic uint64_t agreed_index;  /* the last at which another member had the same data */
    _Atomic bool differs;           /* the data of some member is not the same */
};

/* The digest of the keys at an applied index. Only node reads it. */
struct node_sample {
    _Atomic uint64_t index;
    _Atomic int64_t revision, compacted;
    _Atomic uint64_t live, changes;
};

enum { NODE_SAMPLE_LEVELS = 22, NODE_SAMPLES_PER_LEVEL = 4 };

/* The reasons for which another member has stepped aside; see node_standing_of(). */
struct node_peer_status {
    _Atomic uint64_t id;
    _Atomic uint32_t reasons;
    _Atomic bool left_alarm; /* it can neither clear nor justify a NOSPACE for its disk */
};

struct node_status {
    _Atomic uint64_t term;
    _Atomic uint64_t lead; /* 0: unknown */
    _Atomic uint64_t commit;
    _Atomic uint64_t applied; /* sealed and published */
    _Atomic bool leader;
    _Atomic bool learner;
    /* Of raft, for people to look at. */
    _Atomic uint64_t vote, last;
    _Atomic int state; /* enum raft_state */
    /* A linearizable read needs no round; see node/node_read.h. */
    _Atomic bool reads_alone;
    _Atomic uint64_t needed_from; /* see node_wal_kept_from() */
    _Atomic uint64_t condition;   /* read it with node_condition() */
    _Atomic uint64_t stalled;     /* what node_condition_stall() adds to it */
    _Atomic bool lost_log;        /* its FATAL is for entries that it had acknowledged */
    _Atomic uint64_t repeats;     /* writes that were proposed again */
    _Atomic bool sole_voter;
    _Atomic uint32_t other_members;
    _Atomic bool quick_voters;        /* none is upstream's, or has reported a reason */
    _Atomic uint32_t isolation;       /* read it with node_isolation() */
    _Atomic int64_t others_compacted; /* see node_watcher_may_move() */
    /* Until the store is replaced: damage was found in it, and that has ended a compaction. */
    _Atomic bool damaged, compaction_stuck;
    _Atomic bool compaction_awaited; /* a request waits for a compaction to end */
    _Atomic bool stand_in;   /* see struct node_raft_opts; who may do what is unknown meanwhile */
    _Atomic bool disk_alarm; /* its NOSPACE alarm is active, and was raised only for its disk */
    _Atomic bool others_disk_alarms; /* likewise all of the other members, and there is one */
    struct node_peer_status peers[2 * RAFT_MEMBERS_MAX];
    _Atomic bool stopped;
    _Atomic bool handed_over; /* node_raft_hand_over() has ended, with or without success */
    struct node_history_status history;
    struct node_sample samples[NODE_SAMPLE_LEVELS * NODE_SAMPLES_PER_LEVEL];
};

/* Returns the index from which the WAL should keep its entries for members that are behind, or 0.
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

/* The configuration that a member table stands for. Errors: E_TOOBIG more than RAFT_MEMBERS_MAX. */
int node_conf_of_members(const struct membership *m, struct raft_conf_state *out);

/* What disk says at a restart. Borrowed. */
struct node_disk_state {
    struct raft_hard_state hard_state;
    raft_index snapshot_index; /* where the log begins */
    raft_term snapshot_term;
    const struct raft_entry *entries;
    size_t entry_count;
    raft_index consistent_index;        /* of the store */
    raft_term consistent_term;          /* of that entry; 0: the store does not say */
    const struct raft_conf_state *conf; /* of the store's members */
};

/* True if the first write to the WAL never completed. Entries found there may be only a part of the
 * first membership, so the member bootstraps again and overwrites them. */
bool node_never_started(const struct node_disk_state *disk);

/* What raft starts from: commit := max(commit, min(consistent index, last)), for commit is not synced.
 * Errors: E_CORRUPT the log ends before the store's consistent index, or has an entry of another
 * term there; `em` names both. */
int node_restore(const struct node_disk_state *disk, struct raft_restored *out, struct errmsg *em);

/* For --force-new-cluster (doc/spec/walkthroughs.md, section 10): commits the entries of
 * `restored`, which node_restore() has made of `disk`, and a RemoveNode for each member other than
 * `id`. Those from an uncommitted change of members on are dropped. Returns the number of removals;
 * the caller writes those last entries and the hard state to the WAL. Unless it is 0, `*out` is
 * given and holds all of the entries (raft_entries_free()).
 * Errors: E_NOMEM, E_CORRUPT; E_CONFIG `id` is not a voter. */
int node_force_new_cluster(const struct alloc *alloc, raft_id id,
                           const struct node_disk_state *disk, struct raft_restored *restored,
                           struct raft_entry **out, struct errmsg *em);

#endif
