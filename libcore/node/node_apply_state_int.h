/* The apply half's work on the store. A named state changes only through its setter, which checks
 * the move against a table in node_apply_state.c. Thread: the apply actor. */
#ifndef NODE_APPLY_STATE_INT_H
#define NODE_APPLY_STATE_INT_H

#include "node/node_apply.h"

/* The store's phase decides who may use it. Commits, compactions, local snapshots and
 * defragmentations begin only in the first phase, and entries only in the first two. */
enum node__store_phase {
    NODE__STORE_IN_USE,
    NODE__STORE_UNWRITABLE, /* a commit has met damage, and its run stays frozen */
    NODE__STORE_DRAINING,   /* a received store is next, once the work on this one has ended */
    NODE__STORE_SWITCHING,  /* the driver has the INSTALL */
    /* In these three the store is given up as damaged, and requests are refused. */
    NODE__STORE_HALTED, /* no other store is ready yet */
    NODE__STORE_HALTED_DRAINING,
    NODE__STORE_HALTED_SWITCHING
};

/* A compaction goes from READY to COMMITTING once for each portion. */
enum node__compaction_state {
    NODE__COMPACTION_IDLE,
    NODE__COMPACTION_READY,      /* the next portion can be listed */
    NODE__COMPACTION_LISTING,    /* the job is lent to a worker */
    NODE__COMPACTION_LISTED,     /* the portion waits for a commit */
    NODE__COMPACTION_COMMITTING, /* the portion is in the open commit */
    NODE__COMPACTION_REMOVED,    /* the last portion is durable; the index is still being pruned */
    NODE__COMPACTION_STUCK       /* it has met damage; none begins until the store is replaced */
};

enum node__entry_state {
    NODE__ENTRY_NONE, /* between two entries */
    NODE__ENTRY_RUNNING,
    NODE__ENTRY_AWAITS_RAFT,  /* raft is asked to switch its configuration */
    NODE__ENTRY_AWAITS_COMMIT /* both runs are full */
};

struct node__compaction {
    enum node__compaction_state state;
    struct mvcc_compact *job;     /* NULL when IDLE or STUCK */
    struct mvcc_portion *portion; /* only when LISTED or COMMITTING */
    bool pruning; /* the index, from the listing of the last portion on, and beside its commit */
    int64_t prune_longest_ns;
};

/* Entries that were all committed before the first was applied (node_apply_quota.c). */
struct node__backlog {
    raft_index last_index;
    uint64_t bytes_max;       /* as the quota counts them; beyond it, entries wait */
    bool compacting;          /* a compaction was pending at the last entry */
    raft_index waiting_index; /* the last entry that had to wait for a compaction, or 0 */
};

struct node__commit {
    bool open;
    struct mvcc_run *held_run; /* of the open commit, until the WAL has its last entry */
    int64_t written_ns;        /* when the last revision was published; 0: none was */
    int64_t flow_since_ns;     /* when the last pause in the writes ended */
    uintptr_t auth;            /* the version after the last entry; only compared */
    /* The next one. */
    bool wanted;
    bool prompt;            /* it does not wait for the rare interval */
    int64_t dirty_since_ns; /* -1: nothing but index and term to commit */
    uint64_t entries, bytes;
};

/* A disk snapshot on its way. */
struct node__snapshot {
    raft_index index; /* 0: none */
    raft_term term;
    struct raft_conf_state *conf;
    struct membership *members;
    bool handed_out;
};

struct node__defrag {
    struct list waiting;         /* `read_index` was committed when each came */
    int64_t revision;            /* compacted once the first one's index was applied; 0: unknown */
    struct node_waiter *running; /* NULL: none */
    bool canceled;
    bool ended; /* with `error`; the reply is due */
    int error;
};

/* Damage to the present store (node/node_repair.h). */
struct node__damage {
    bool found;
    bool reported;          /* to the raft half */
    bool unusable;          /* an entry was abandoned, or a commit has failed */
    bool abandoned;         /* the former */
    bool tolerated;         /* only an entry or a commit that meets the damage halts the member */
    raft_index store_index; /* of the donor's store that is ready; 0: none */
};

/* Returns false while the committed entry `e` must wait for space in the store, lest the member
 * exceed a quota that the others have kept. */
bool node__admit_growth(struct node_apply *n, const struct raft_entry *e);
/* Returns true while the next entry waits for a compaction. */
bool node__awaits_compaction(const struct node_apply *n);
/* Returns true if a compaction is pending and entries may wait for it, and reports that to the
 * module `apply`. */
bool node__follow_compaction(struct node_apply *n);

void node__store_move(struct node_apply *n, enum node__store_phase to);
void node__compaction_move(struct node_apply *n, enum node__compaction_state to);
void node__entry_move(struct node_apply *n, enum node__entry_state to);

static inline bool node__is_halted(enum node__store_phase p)
{
    return p >= NODE__STORE_HALTED;
}

static inline bool node__is_draining(enum node__store_phase p)
{
    return p == NODE__STORE_DRAINING || p == NODE__STORE_HALTED_DRAINING;
}

static inline bool node__is_switching(enum node__store_phase p)
{
    return p == NODE__STORE_SWITCHING || p == NODE__STORE_HALTED_SWITCHING;
}

static inline bool node__is_installing(enum node__store_phase p)
{
    return node__is_draining(p) || node__is_switching(p);
}

#endif
