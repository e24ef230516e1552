/* Which writes a member refuses before it proposes them, so that an overload falls on the client
 * that causes it: --quota-reserve, --memory-limit, and the cgroup's limit for deletions
 * (doc/decisions/load.md).
 *
 * Thread: any. Two threads that ask at the same moment may both get the last of the room. */
#ifndef NODE_NODE_ADMIT_H
#define NODE_NODE_ADMIT_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "base/alloc.h"
#include "etcdserverpb.pb-c.h"

struct apply;
struct mvcc;
struct node_status;

/* Bounds of a write's cost (apply/check.h). */
enum {
    NODE_TINY_BYTES = 2 * 1024,  /* a lock, a heartbeat, a Lease object */
    NODE_SMALL_BYTES = 16 * 1024 /* a pod or a node */
};

enum { NODE_SMALL_DELETION_BYTES = 1024 * 1024 }; /* some thousand keys */

/* The pointers are borrowed for life. */
struct node_admit_opts {
    uint64_t quota_bytes;
    uint64_t reserve_bytes;        /* the last part of the quota; 0: none */
    _Atomic uint64_t memory_bytes; /* the limit; 0: none. It may change, but not from or to 0. */
    const struct apply *apply;
    struct mvcc *mvcc;
    const struct node_status *status;
    const struct alloc *alloc;
};

/* The driver sets `opts` and zeroes the rest. The struct owns nothing. */
struct node_admit {
    struct node_admit_opts opts;
    _Atomic uint64_t memory_used;              /* the driver's latest measurement */
    _Atomic uint64_t small_bytes, large_bytes; /* of the writes in flight */
    _Atomic uint64_t unfinished_bytes;         /* of requests that are being received */
    _Atomic int64_t clear_revision;            /* the last one seen outside the reserve */
    _Atomic uint64_t reserve_refusals;
    _Atomic int64_t stuck_revision; /* the driver's: only a later one lets the store shrink */
    /* The driver's: the cgroup's limit less its files on tmpfs (0: no limit), and what the process
     * has taken of that. */
    _Atomic uint64_t cgroup_bytes, cgroup_used;
    _Atomic uint64_t reusable_bytes; /* of that, what LMDB keeps for its next commit */
    _Atomic uint64_t deleting_bytes; /* of the large deletions in flight */
    bool store_in_memory; /* the driver's: on tmpfs, so a commit's pages count again in the file */
};

/* Returns true if node_admit_write() can refuse a write. */
static inline bool node_admit_has_limits(const struct node_admit *a)
{
    return a != NULL && (a->opts.reserve_bytes > 0 || a->opts.memory_bytes > 0);
}

/* Returns true for a write that must pass a full quota, since nothing else would free the
 * tombstones that fill it (maintenance/reclaim.h). `a` may be NULL. */
bool node_admit_unsticks(const struct node_admit *a, uint64_t cost);

/* Judges a write with a `cost` above 0, and counts it as in flight until node_admit_done(). A put
 * is given as a transaction of one operation, and its cost is apply_cost_with_kept_values().
 * Borrows `txn`. If it is NULL, no key is read, and the write gets no share of the reserve.
 * Errors: E_MEMORY_LIMIT; E_QUOTA, for which no alarm is to be raised; E_NOMEM. */
int node_admit_write(struct node_admit *a, const Etcdserverpb__TxnRequest *txn, uint64_t cost);
/* Reports that an admitted write has been applied or has failed. */
void node_admit_done(struct node_admit *a, uint64_t cost);

/* Returns true if a deletion that needs `bytes` (apply/deletion.h) can be proposed. A small one
 * always can, so that deleting in pieces works at any size. */
bool node_admit_deletion_fits(const struct node_admit *a, uint64_t bytes);
/* Likewise, and on true counts it as in flight until node_admit_deletion_done(). */
bool node_admit_deletion(struct node_admit *a, uint64_t bytes);
void node_admit_deletion_done(struct node_admit *a, uint64_t bytes);

/* Returns true for the write without which kube-apiserver does not compact. No limit that a
 * compaction would lift may refuse it. */
bool node_announces_compaction(const Etcdserverpb__TxnRequest *txn, uint64_t cost);

/* Records that one connection now needs `bytes` for unfinished requests; `*counted` is its previous
 * figure, and is updated. Returns false if they have grown beyond what the memory limit allows. */
bool node_admit_unfinished(struct node_admit *a, size_t *counted, size_t bytes);

/* Returns the size for one of the buffers that writes pass through: `usual_bytes`, or less under a
 * small memory limit. A follower cannot refuse entries, so only this bounds its memory. */
size_t node_buffer_bytes(uint64_t memory_limit, size_t usual_bytes);

/* What the reserve refuses; each stage includes the ones before it. The metric has these values. */
enum node_reserve_stage {
    NODE_RESERVE_UNUSED,
    NODE_RESERVE_NO_LARGE,
    NODE_RESERVE_NO_NEW_KEYS,
    NODE_RESERVE_NO_UPDATES
};

/* Returns the present stage. To be called at each tick, by one thread. */
enum node_reserve_stage node_admit_tick(struct node_admit *a);

#endif
