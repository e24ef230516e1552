/* The checks that a call passes on its way to its handler, and a write on its way to raft.
 * checks.c lists them in their order, with the reason for each.
 *
 * Each check returns 0 if the request passes, a negative E_ code with which the caller fails the
 * call, or RPC_WAITS. No check ends a call itself.
 *
 * A check that waits parks the request, and the handler then runs again from its start. So every
 * check is made again after a wait, on the state of that moment, with five exceptions that the call
 * remembers: it is counted against the limits, its deletions are measured, its rows are probed, its
 * leases are inspected and the member catches up for it, each at most once. A write therefore waits
 * at most five times.
 *
 * Thread: the call's I/O thread. */
#ifndef RPC_ADMIT_CHECKS_H
#define RPC_ADMIT_CHECKS_H

#include "rpc/rpc_int.h"

/* Returns the error that refuses a call on its headers alone, or 0. `unshed` is as in struct
 * rpc_local_opts. Sets `*away` if the member is sending its clients away. */
int rpc__check_headers(struct rpc_thread *t, const struct rpc_method *method,
                       const struct rpc_metadata *metadata, bool unshed, bool *away);

/* Checks the member's state again when the first request of a call arrives, and leaves the error
 * for rpc__gate(). */
void rpc__check_state_again(struct rpc_call *c);

/* Fields of InternalRaftRequest. */
enum {
    RAFT_PUT = 4,
    RAFT_DELETE_RANGE = 5,
    RAFT_TXN = 6,
    RAFT_COMPACTION = 7,
    RAFT_LEASE_GRANT = 8,
    RAFT_LEASE_REVOKE = 9,
    RAFT_ALARM = 10,
    RAFT_HEADER = 100
};

/* A write during one run of its handler. It borrows all that it points to. */
struct rpc_write {
    struct rpc_call *c;
    struct bytes msg;
    const ProtobufCMessage *request;     /* `msg`, decoded */
    uint32_t field;                      /* RAFT_PUT, ... */
    const Etcdserverpb__TxnRequest *txn; /* `request`, or a txn with it as its only operation */
    int invalid;                         /* the error of apply/check.h, or 0 */
    uint64_t cost;                       /* as in apply/check.h */
    bool may_keep;                       /* false: no put has ignore_value or ignore_lease */

    /* The checks set these. */
    bool alarmed;      /* NOSPACE is active, as far as this member knows */
    bool keeps_leases; /* a put has ignore_lease */
    int denial;        /* as rpc__permit_write_txn() */
    uint64_t id;       /* of its entry */
};

/* Checks a put, a delete or a txn that writes. On 0, the entry is ready in `c->timed.entry`. */
int rpc__check_write(struct rpc_write *w);
/* Likewise for a lease grant, which has no `txn`. */
int rpc__check_grant(struct rpc_write *w);

/* Acts on `rc`, the result of either: proposes the entry, fails the call, or lets it wait. */
void rpc__propose_checked(const struct rpc_write *w, int rc, void (*resume)(struct rpc_call *c));
/* The usual `resume`: responds with the entry's result. */
void rpc__applied(struct rpc_call *c);

/* --- deletion.c, write_probe.c, kept_lease.c: checks that read the store --- */

/* Check that the member has the memory to delete the keys of a write, or of a lease. A refusal
 * comes after a wait, and has a text of its own. Errors: E_NOMEM, those of rpc__identify(). */
int rpc__check_deletion(const struct rpc_write *w);
int rpc__check_revoke(struct rpc_call *c, struct bytes msg, lease_id id);

/* Reads the rows that the write will need, if this member could not be repaired.
 * Errors: E_CORRUPT, E_NOMEM. */
int rpc__check_rows(const struct rpc_write *w);

/* Checks that the leases of `keys` (protobuf fields, borrowed) exist.
 * Errors: E_LEASE_NOT_FOUND, E_NOMEM, those of reading a row. */
int rpc__check_kept_leases(const struct rpc_write *w, struct bytes keys);

/* Free what the call has kept for these checks. */
void rpc__deletion_free(struct rpc_call *c);
void rpc__write_probe_free(struct rpc_call *c);
void rpc__kept_leases_free(struct rpc_call *c);

#endif
