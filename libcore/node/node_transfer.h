/* Snapshot transfers: which one a member receives, and when either end gives one up.
 *
 * A member has one receive slot, since each snapshot needs the store's size or more on disk. A
 * snapshot holds it from its first byte until it is discarded or installed, but loses it when its
 * term has passed, or when its sender is silent for the request timeout. A leader sends one
 * snapshot at a time to a member, gives it up when that member is silent for as long, and backs off
 * after a failure. See doc/decisions/raft.md.
 *
 * Thread: the raft actor, unless a comment says otherwise. */
#ifndef NODE_NODE_TRANSFER_H
#define NODE_NODE_TRANSFER_H

#include "node/node.h"

struct node_raft;

enum node_arrival_state { NODE_ARRIVAL_WAITS, NODE_ARRIVAL_HOLDS, NODE_ARRIVAL_ABORTED };

/* A snapshot that is coming in. Embedded in the driver's own object, and zeroed before use. */
struct node_arrival {
    raft_term term; /* of its message; set by the driver */
    /* Set by the thread that reads the body. */
    _Atomic uint64_t received_bytes;
    atomic_bool whole; /* the sender has nothing more to send */
    /* Node's. */
    struct list link;
    enum node_arrival_state state;
    const char *why; /* not NULL: it must end, for this reason; static */
    uint64_t seen_bytes;
    uint32_t silent_ticks;
};

enum node_transfer_kind {
    NODE_TRANSFER_RECEIVE, /* `arrival` has the slot: save it, then node_raft_snapshot() */
    NODE_TRANSFER_REFUSE,  /* `arrival` never had the slot, and is the driver's again */
    NODE_TRANSFER_ABORT,   /* make the work on `arrival` fail soon */
    NODE_TRANSFER_CANCEL   /* make the SEND_SNAPSHOT to `to` fail; repeated until it has */
};

/* The output NODE_RAFT_TRANSFER. */
struct node_transfer {
    enum node_transfer_kind kind;
    struct node_arrival *arrival; /* NULL for CANCEL */
    raft_id to;
    const char *why; /* a static text for people; NULL for RECEIVE */
};

/* Asks for the receive slot. Borrows `a` until a REFUSE, or after a RECEIVE until
 * node_raft_arrival_end(). The driver bounds the number of arrivals. */
void node_raft_arrival(struct node_raft *n, struct node_arrival *a);

/* Required after each RECEIVE, once raft has accepted the snapshot or its files are deleted. */
void node_raft_arrival_end(struct node_raft *n, struct node_arrival *a);

/* --- pacing; any one thread ------------------------------------------------------------------- */

/* The syncs of the member's WAL since its start, and how far they have brought it. */
struct node_syncs {
    uint64_t count;
    uint64_t total_ns;
    raft_index commit;
};

/* Slows one end of a transfer down while the member's syncs are slower than they were before it,
 * but only while entries commit: otherwise the writes may be waiting for this very transfer. */
struct node_pace {
    uint64_t usual_ns; /* of a sync; 0: unknown */
    struct node_syncs seen;
    uint64_t resumed_ns;
    uint64_t serves_until_ns; /* 0 until the member has seen an entry commit */
};

/* Returns true if member `id` also leaves its device idle time while it writes a snapshot with this
 * configuration. A voter does not, since no write may commit until it has finished. */
bool node_pace_by_device(const struct raft_conf_state *conf, raft_id id);

void node_pace_init(struct node_pace *p, uint64_t now_ns, struct node_syncs syncs);

/* Returns true once an entry has committed during the transfer, so that there is work to favour. */
bool node_pace_yields(const struct node_pace *p);

/* To be called after each piece of work. Returns for how long to pause before the next. */
uint64_t node_pace_pause_ns(struct node_pace *p, uint64_t now_ns, struct node_syncs syncs);

#endif
