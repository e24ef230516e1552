/* The state of the apply half, and the functions that its files share. */
#ifndef NODE_APPLY_INT_H
#define NODE_APPLY_INT_H

#include "base/map.h"
#include "etcdserverpb.pb-c.h"
#include "lease/lease.h"
#include "node/node_apply.h"
#include "node/node_apply_state_int.h"
#include "node/node_int.h"
#include "node/node_lease.h"

/* How often the leader scans for expired leases, as upstream. */
#define NODE__LEASE_SCAN_NS INT64_C(500000000)
/* The revocations that may be in flight at once, as upstream. */
#define NODE__REVOKES_MAX 16
/* Further revocations that may be in flight while the cluster keeps up with them. */
#define NODE__REVOKES_EXTRA_MAX 240
/* How often the leader checks the cluster's version, as upstream. */
#define NODE__VERSION_CHECK_NS INT64_C(4000000000)
/* A snapshot is taken after this many bytes of entries too, so that the WAL stays bounded. */
#define NODE__SNAPSHOT_BYTES (UINT64_C(64) << 20)
/* Entries that change nothing are committed after this many bytes, to free their reserved space. */
#define NODE__TRIVIAL_BYTES (UINT64_C(4) << 20)
/* The bytes of entries that may be applied before the local WAL has synced them. */
#define NODE__UNSYNCED_BYTES_MAX (UINT64_C(16) << 20)
/* The keys or leases that one slice handles, unless the run's budget is smaller. */
#define NODE__SLICE_STEPS 256
/* The most outputs that one entry, or one small step, makes. */
#define NODE__OUTPUTS_PER_STEP 8

struct node__span {
    struct raft_entry *entries;
    size_t count;
    size_t at;                 /* the next entry to be applied */
    raft_index snapshot_index; /* not 0: no entries, but the snapshot to be installed */
};

/* The bytes that are applied but not synced. A sync that passes `mark` frees the older part. */
struct node__unsynced {
    raft_index mark;
    uint64_t older_bytes, newer_bytes;
};

/* The question whether the peers have accepted the learner that the next entry adds. */
struct node__learner {
    enum { NODE__LEARNER_UNASKED, NODE__LEARNER_ASKED, NODE__LEARNER_ANSWERED } state;
    enum node_learner verdict;
    int64_t again_ns; /* the question is not repeated before then */
};

/* A revocation that was proposed. */
struct node__revoke {
    uint64_t request_id;
    int64_t due_ns; /* its proposal counts as lost from then */
};

/* The expired leases that the last scan has found, and their revocations in flight. */
struct node__revokes {
    lease_id ids[LEASE_EXPIRED_PER_SCAN_MAX];
    size_t at, count;
    struct node__revoke flight[NODE__REVOKES_MAX + NODE__REVOKES_EXTRA_MAX];
    size_t flying;
    size_t extra; /* further revocations allowed; 0: the pace is upstream's */
    uint64_t done_total;
};

/* The state that waiting requests about leases depend on. A change has them checked again. */
struct node__lease_sight {
    raft_index applied;
    int64_t tick_ns, confirmed_ns;
    raft_id lead;
    bool primary, unconfirmed, stopping;
};

/* Requests that list leases, or the keys of one lease. A listing must see one state of the table,
 * so no entry begins until the listing is done. Listings and entries take turns. */
struct node__listings {
    struct list queue;
    bool open;   /* the first listing of the queue has begun */
    size_t debt; /* steps that the listings have had, and the entries have not had since */
};

struct node_apply {
    struct node_apply_opts opts;
    const struct alloc *alloc;
    struct apply *core;
    struct mvcc *mvcc;
    struct lease_table *leases;
    int64_t now_ns;
    int64_t tick_last_ns;
    int64_t timeout_ns;
    uint32_t slice_steps; /* of the jobs beside the entries, in one run */

    /* Queues. Each `_at` field is the window of the vector before it. */
    struct node_apply_output *out;
    struct node__window out_at;
    struct node__span *spans;
    struct node__window span_at;

    /* The entry in progress. */
    enum node__entry_state entry;
    int64_t entry_begun_ns; /* by the observer's clock */
    int64_t clock_ns;       /* read in this run; 0: not yet */
    raft_index applied;
    raft_index applied_told;
    bool applied_ack;       /* the next APPLIED asks to be noted */
    raft_index wal_durable; /* the WAL has the entries up to here, with their terms */
    struct node__unsynced unsynced;
    struct node__learner learner;

    /* The waiters. */
    struct map_u64 waiters; /* request id -> waiter */
    struct list limited;    /* the same waiters in order of arrival, for their timeouts */
    struct list reads;      /* ascending `read_index` */
    struct list noted;      /* conf changes, until raft has noted them */
    struct list compacting; /* physical compactions, until the revision in `read_index` is done */
    struct list committing; /* until `read_index` is durable */

    /* Leadership. */
    raft_term lead_term; /* 0: this member does not lead */
    bool primary;        /* leases are promoted or being promoted */
    bool promoting;
    bool unconfirmed;     /* the leadership may have ended during a pause */
    int64_t doubted_ns;   /* when that pause was noticed */
    bool confirming;      /* a NODE_CONFIRM is in flight */
    int64_t asked_ns;     /* when that note was sent */
    int64_t confirmed_ns; /* a quorum has followed this member at some time after this; 0: never */
    int64_t lead_elected_ns;
    raft_id lead;
    bool elected_early;    /* as node_to_apply.early, of the present leader */
    raft_term newest_term; /* of the applied entries */
    int64_t older_due_ns;  /* from then on, proposals of older terms count as lost */

    /* The store, and the work on it. */
    enum node__store_phase store;
    raft_index durable;
    struct node__damage damage;
    struct node__commit commit;
    struct node__compaction compaction;
    struct node__backlog backlog;
    struct node__defrag defrag;
    enum node_space space;

    /* Snapshots. */
    raft_index snapshot_last;
    raft_index snapshot_owed; /* one at this index or later is not on disk yet; 0: none */
    raft_index snapshot_wanted;
    uint64_t snapshot_bytes; /* of the entries applied since the last one */
    struct node__snapshot snapshot;
    bool floor_due;         /* raft has not been told of `snapshot_last` */
    bool start_dropped;     /* raft was told to send a snapshot to a member with an empty log */
    raft_index barrier_due; /* a barrier that raft has not been told of; 0: none */

    /* The member's own requests. */
    uint64_t publish_id;
    int64_t publish_due_ns;
    bool published, ready; /* its attributes are applied; READY was handed out */
    int64_t version_due_ns;
    bool versions_asked;
    etcd_version version_proposed; /* in this term; not again before `version_retry_ns` */
    int64_t version_retry_ns;
    etcd_version storage_version;
    bool storage_version_due;
    int64_t lease_due_ns;
    int64_t alarms_due_ns; /* by then the members have reported on the newest NOSPACE */
    bool nospace_wanted;

    /* Leases. */
    struct node__revokes revokes;
    uint64_t checkpoint_id;    /* of the last checkpoint, until it is applied */
    int64_t checkpoint_due_ns; /* its proposal counts as lost from then */
    struct list questions;     /* requests about leases that are to be checked */
    struct list waiting;       /* those that wait until `sight` changes */
    struct list answers;
    struct node__listings listings;
    struct node__lease_sight sight;

    bool stopping;
    bool stopped_told;
    bool fatal_told;
    struct errmsg fatal; /* "": none */
};

static inline int64_t node__election_ns(const struct node_apply *n)
{
    return (int64_t)n->opts.election_ticks * n->opts.tick_ns;
}

/* Returns true while no new work on the store may begin. */
static inline bool node__store_is_leaving(const struct node_apply *n)
{
    return n->store != NODE__STORE_IN_USE;
}

/* Returns true while the driver has a commit, a listing or a local snapshot to complete. */
static inline bool node__store_is_busy(const struct node_apply *n)
{
    return n->commit.open || n->compaction.state == NODE__COMPACTION_LISTING ||
           n->snapshot.handed_out;
}

static inline bool node__in_entry(const struct node_apply *n)
{
    return n->entry != NODE__ENTRY_NONE;
}

/* Asserts what the paused jobs may hold between two runs (doc/dev/design.md). */
void node__assert_rests(const struct node_apply *n);

/* Outputs. Each of the last three queues one output, which must be reserved. */
int node__apply_reserve(struct node_apply *n, size_t more);
void node__apply_out(struct node_apply *n, struct node_apply_output o);
void node__apply_note(struct node_apply *n, struct node_to_raft note);
void node__apply_reply(struct node_apply *n, struct node_waiter *w, int error,
                       struct apply_result *result);

/* Waiters. */
bool node__waits(void *arg, uint64_t request_id);
void node__register(struct node_apply *n, struct node_waiter *w);
struct node_waiter *node__unregister(struct node_apply *n, uint64_t request_id);
void node__reads_wait(struct node_apply *n, struct node_waiter *chain, raft_index index);
void node__reads_release(struct node_apply *n);
void node__expire(struct node_apply *n);
void node__answer_all(struct node_apply *n, int error);
/* Refuses the waiters that wait for a compaction or a defragmentation to begin or end. */
void node__refuse_store_waits(struct node_apply *n, int error);
/* Refuses all waiters, since a member that has halted would never reply. */
void node__refuse_all(struct node_apply *n);
/* Keeps the waiter and its result in `list`, until one of the next two functions replies. */
void node__hold(struct list *list, struct node_waiter *w, struct apply_result *result);
void node__answer_compacted(struct node_apply *n);
void node__answer_noted(struct node_apply *n, raft_index index);

/* Applying ahead of the WAL. */
void node__synced(struct node_apply *n, raft_index index);
/* Returns false if the committed entry `e` must wait for its sync, or else counts it as begun. */
bool node__admit_unsynced(struct node_apply *n, const struct raft_entry *e);

/* Returns false while the conf change `e` waits for the other members' verdict on its learner.
 * Otherwise sets the limit of learners for `e`. One output must be reserved. */
bool node__admit_conf_change(struct node_apply *n, const struct raft_entry *e);

/* Commits, compaction, snapshots. */
void node__sealed(struct node_apply *n, const struct apply_output *out, size_t entry_bytes);
void node__commit_step(struct node_apply *n);
/* Returns when the changes in the active write buffer are to be committed. There must be some. */
int64_t node__commit_deadline(const struct node_apply *n);
bool node__background_step(struct node_apply *n); /* true: more to do now */
/* Abandons the job and its portion, and moves to IDLE or STUCK. */
void node__drop_compaction(struct node_apply *n, enum node__compaction_state to);
void node__snapshot_step(struct node_apply *n);
/* Keeps the entries up to `applied` from upstream, which could not apply one of them. They are no
 * longer sent, and a snapshot follows, so that a start does not replay them either. */
void node__raise_barrier(struct node_apply *n);
void node__compact_log_step(struct node_apply *n);
void node__install_step(struct node_apply *n);
void node__store_waits_step(struct node_apply *n);
/* Cancels a running defragmentation for an install. Returns true once none runs. */
bool node__defragment_gives_way(struct node_apply *n);
/* Publishes how much the store holds, as an observation for `health` (node_health.c). */
void node__holding_publish(const struct node_apply *n);
/* Outputs the present version of every table; the outputs must be reserved. */
void node__tell_tables(struct node_apply *n);

/* Damage. Halts apply for a repair. Returns false for a sole voter, or if a halt must wait. */
bool node__halt(struct node_apply *n);
void node__damage_step(struct node_apply *n);
/* Ends the halt after the store was replaced. One output must be reserved. */
void node__repaired(struct node_apply *n);
/* Follows NODE_GO_ON: ends the halt, or reports again that the store is unusable. */
void node__go_on(struct node_apply *n);

/* The member's own requests. */
void node__own_start(struct node_apply *n);
void node__own_tick(struct node_apply *n);
void node__own_applied(struct node_apply *n, const struct apply_output *out);
/* Proposes a request that is only valid while this member leads its present term, with a header of
 * its own. Returns the request's ID, or 0 without memory. */
uint64_t node__propose_as_leader(struct node_apply *n, Etcdserverpb__InternalRaftRequest *req);
void node__upkeep_step(struct node_apply *n);
etcd_version node__cluster_version(const struct node_apply *n); /* 0: not decided */
void node__storage_version_step(struct node_apply *n);
/* Proposes {ACTIVATE, own id, NOSPACE}; returns its request id, 0 without memory. */
uint64_t node__raise_nospace(struct node_apply *n);
/* Keeps the alarms' causes in the status up to date, after an entry or a new store. */
void node__note_alarm(struct node_apply *n, const struct apply_output *out);

/* Leases. The first two run only on a leader. */
void node__lease_tick(struct node_apply *n, int64_t gap_ns);
void node__lease_applied(struct node_apply *n, uint64_t request_id);
void node__lease_confirmed(struct node_apply *n);
void node__lease_lost(struct node_apply *n);
bool node__lease_answer(struct node_apply *n); /* true: more to do now */
/* Returns true while entries must wait for a listing. */
bool node__listing_has_turn(const struct node_apply *n);
/* Restarts the listings, after the lease table that they were reading was replaced. */
void node__lease_restart(struct node_apply *n);

#endif
