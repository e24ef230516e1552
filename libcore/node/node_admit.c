/* The admission of writes; see node/node_admit.h.
 *
 * A put costs its key and its value, plus 256 bytes. With ignore_value, the stored value counts.
 * With ignore_lease, a value must lose 12 bytes to be sure to count as shrinking. A member cannot
 * see the writes in flight at its peers, so in a cluster of three it counts each of its own as nine
 * times its size. */
#include "node/node_admit.h"

#include "apply/apply.h"
#include "apply/footprint.h"
#include "base/assert.h"
#include "base/err.h"
#include "mvcc/mvcc.h"
#include "node/node.h"

/* --- the quota's reserve ---------------------------------------------------------------------- */

/* The kinds of writes, as the sixteenths of the reserve that each may fill. */
enum share {
    SHARE_LARGE = 0,
    SHARE_NEW_KEY = 8,
    SHARE_TOUCH = 12,  /* a large value keeps about its size, as when it is marked for deletion */
    SHARE_UPDATE = 14, /* it shrinks, as when a finalizer is removed; or a small value changes */
    SHARE_TINY_UPDATE = 15,
    SHARE_ALL = 16
};

enum {
    ROUNDS_BEHIND_MAX = 4, /* of this member's writes, while another's wait to be forwarded */
    TOUCH_BYTES_MAX = 1024,
    TOUCHES_MAX = 4 /* of one key; the deletion of a pod takes up to that many */
};

static uint64_t bound_bytes(const struct node_admit *a, enum share share)
{
    const struct node_admit_opts *o = &a->opts;
    ASSERT(o->reserve_bytes <= o->quota_bytes);
    return o->quota_bytes - o->reserve_bytes / SHARE_ALL * (SHARE_ALL - share);
}

bool node_announces_compaction(const Etcdserverpb__TxnRequest *txn, uint64_t cost)
{
    ASSERT(txn != NULL);
    if (cost > NODE_TINY_BYTES || txn->n_success != 1) return false;
    const Etcdserverpb__RequestOp *op = txn->success[0];
    if (op->request_case != ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT) return false;
    const ProtobufCBinaryData key = op->request_put->key;
    return bytes_eq(bytes_of(key.data, key.len), bytes_str("compact_rev_key"));
}

static enum share share_of(const Etcdserverpb__TxnRequest *txn, const struct apply_footprint *f,
                           uint64_t cost)
{
    ASSERT(cost > 0);
    if (node_announces_compaction(txn, cost)) return SHARE_ALL;
    if (f->creates) return cost <= NODE_SMALL_BYTES ? SHARE_NEW_KEY : SHARE_LARGE;
    if (cost <= NODE_TINY_BYTES) return SHARE_TINY_UPDATE;
    if (cost <= NODE_SMALL_BYTES || f->growth_bytes < 0) return SHARE_UPDATE;
    const bool touches = txn->n_compare > 0 && f->growth_bytes <= TOUCH_BYTES_MAX &&
                         f->rewrites < TOUCHES_MAX;
    return touches ? SHARE_TOUCH : SHARE_LARGE;
}

/* A write may cross the bound of its kind, so that the stage shows why the next one is refused. It
 * must leave the rest to the updates, beside what the other members may have in flight. */
static bool fits_reserve(const struct node_admit *a, enum share share, uint64_t cost)
{
    const uint64_t small = atomic_load(&a->small_bytes);
    const uint64_t large = atomic_load(&a->large_bytes);
    const uint64_t bytes = apply_store_bytes(a->opts.apply) + small + large;
    const uint64_t elsewhere = (cost > NODE_SMALL_BYTES ? large : small) * ROUNDS_BEHIND_MAX *
                               atomic_load(&a->opts.status->health.other_members);
    ASSERT(cost > 0);
    if (bytes >= bound_bytes(a, share)) return false;
    if (share > SHARE_NEW_KEY && cost <= NODE_SMALL_BYTES) return true;
    return bytes + elsewhere + cost < bound_bytes(a, share > SHARE_TOUCH ? share : SHARE_TOUCH);
}

static int check_reserve(struct node_admit *a, const Etcdserverpb__TxnRequest *txn, uint64_t cost)
{
    const struct node_admit_opts *o = &a->opts;
    struct apply_footprint f;
    ASSERT(o->reserve_bytes > 0);
    if (fits_reserve(a, SHARE_LARGE, cost)) return 0;
    if (apply_store_bytes(o->apply) >= o->quota_bytes) return 0; /* NOSPACE is raised as usual */
    if (txn == NULL) return E_QUOTA;
    if (node_admit_unsticks(a, cost)) return 0;
    int rc = apply_footprint(o->mvcc, txn, atomic_load(&a->clear_revision), o->alloc, &f);
    if (rc < 0) return rc;
    if (fits_reserve(a, share_of(txn, &f, cost), cost)) return 0;
    atomic_fetch_add(&a->reserve_refusals, 1);
    return E_QUOTA;
}

enum node_reserve_stage node_admit_tick(struct node_admit *a)
{
    ASSERT(a->opts.apply != NULL);
    if (a->opts.reserve_bytes == 0) return NODE_RESERVE_UNUSED;
    const uint64_t bytes = apply_store_bytes(a->opts.apply);
    const bool clear = bytes < bound_bytes(a, SHARE_LARGE);
    if (clear || atomic_load(&a->clear_revision) == 0)
        atomic_store(&a->clear_revision, mvcc_revision(a->opts.mvcc));
    if (clear) return NODE_RESERVE_UNUSED;
    if (bytes < bound_bytes(a, SHARE_NEW_KEY)) return NODE_RESERVE_NO_LARGE;
    return bytes < bound_bytes(a, SHARE_UPDATE) ? NODE_RESERVE_NO_NEW_KEYS
                                                : NODE_RESERVE_NO_UPDATES;
}

/* --- memory ----------------------------------------------------------------------------------- */

enum {
    COPIES = 3,         /* of a write: its entry, its row in a run, and the store's dirty pages */
    LARGE_PERCENT = 90, /* of the limit; from there on, readers and watchers are refused too */
    BUFFERS_PER_LIMIT = 16
};

size_t node_buffer_bytes(uint64_t memory_limit, size_t usual_bytes)
{
    const uint64_t share = memory_limit / BUFFERS_PER_LIMIT;
    ASSERT(usual_bytes > 0);
    return share > 0 && share < usual_bytes ? (size_t)share : usual_bytes;
}

/* The measurement lags, so what the admitted writes have yet to take is added to it. They reach the
 * store a run at a time, so only a write that is larger than a run has all its copies at once. */
static bool has_memory_for(const struct node_admit *a, uint64_t bytes)
{
    const uint64_t large = atomic_load(&a->large_bytes);
    const uint64_t runs = mvcc_run_bytes(a->opts.mvcc);
    const bool huge = bytes / COPIES > a->opts.memory_bytes / BUFFERS_PER_LIMIT;
    const uint64_t promised = huge ? COPIES * large + runs : large + (large > runs ? large : runs);
    ASSERT(a->opts.memory_bytes > 0);
    return atomic_load(&a->memory_used) + promised + bytes <=
           a->opts.memory_bytes / 100 * LARGE_PERCENT;
}

/* Small writes have a bound of their own, so that large ones cannot crowd them out. Beyond it, only
 * their entries count. */
static bool fits_memory(const struct node_admit *a, uint64_t cost)
{
    ASSERT(cost > 0);
    if (a->opts.memory_bytes == 0 || cost <= NODE_TINY_BYTES) return true;
    if (cost > NODE_SMALL_BYTES) return has_memory_for(a, COPIES * cost);
    const uint64_t bytes = atomic_load(&a->small_bytes) + cost;
    return bytes <= a->opts.memory_bytes / BUFFERS_PER_LIMIT / COPIES || has_memory_for(a, bytes);
}

bool node_admit_unfinished(struct node_admit *a, size_t *counted, size_t bytes)
{
    const uint64_t before = *counted;
    if (a->opts.memory_bytes == 0 || bytes == before) return true;
    const uint64_t total_before = atomic_fetch_add(&a->unfinished_bytes, bytes - before);
    ASSERT(total_before >= before);
    const uint64_t total = total_before - before + bytes;
    *counted = bytes;
    /* A request on its own is received whole, since it may turn out to delete. */
    return bytes < before || total <= a->opts.memory_bytes / BUFFERS_PER_LIMIT ||
           has_memory_for(a, 2 * total);
}

/* --- both ------------------------------------------------------------------------------------- */

static _Atomic uint64_t *flight_of(struct node_admit *a, uint64_t cost)
{
    ASSERT(cost > 0);
    return cost > NODE_SMALL_BYTES ? &a->large_bytes : &a->small_bytes;
}

int node_admit_write(struct node_admit *a, const Etcdserverpb__TxnRequest *txn, uint64_t cost)
{
    if (!fits_memory(a, cost)) return E_MEMORY_LIMIT;
    int rc = a->opts.reserve_bytes > 0 ? check_reserve(a, txn, cost) : 0;
    if (rc == 0) atomic_fetch_add(flight_of(a, cost), cost);
    return rc;
}

void node_admit_done(struct node_admit *a, uint64_t cost)
{
    const uint64_t before = atomic_fetch_sub(flight_of(a, cost), cost);
    ASSERT(before >= cost);
}

bool node_admit_unsticks(const struct node_admit *a, uint64_t cost)
{
    ASSERT(cost > 0);
    return a != NULL && cost <= NODE_SMALL_BYTES &&
           atomic_load(&a->stuck_revision) == mvcc_revision(a->opts.mvcc);
}

/* --- deletions -------------------------------------------------------------------------------- */

/* Measured deletions have taken up to this part more than the cost of their keys. */
enum { DELETION_MARGIN_SHARE = 6 };

/* The last measurement may have seen neither an uncommitted run nor its pages, which take up to
 * twice as much. Deletions that follow each other would otherwise each get the same memory. */
enum { RUN_COPIES = 3 };

/* About half of a deletion's memory is the pages of its commit, and up to two thirds with long
 * keys. Only the smaller share is sure to be reused, and only the larger bounds the file. */
bool node_admit_deletion_fits(const struct node_admit *a, uint64_t bytes)
{
    const uint64_t limit = atomic_load(&a->cgroup_bytes);
    if (limit == 0 || bytes <= NODE_SMALL_DELETION_BYTES) return true;
    const uint64_t reusable = atomic_load(&a->reusable_bytes);
    const uint64_t reused = reusable < bytes / 2 ? reusable : bytes / 2;
    const uint64_t more = bytes + bytes / DELETION_MARGIN_SHARE - reused;
    const uint64_t in_flight = atomic_load(&a->deleting_bytes);
    const uint64_t uncommitted = RUN_COPIES * (uint64_t)mvcc_run_bytes(a->opts.mvcc);
    const uint64_t in_file = a->store_in_memory ? (bytes + in_flight + uncommitted) / 3 * 2 : 0;
    return atomic_load(&a->cgroup_used) + in_flight + uncommitted + more + in_file <= limit;
}

bool node_admit_deletion(struct node_admit *a, uint64_t bytes)
{
    if (!node_admit_deletion_fits(a, bytes)) return false;
    atomic_fetch_add(&a->deleting_bytes, bytes);
    return true;
}

void node_admit_deletion_done(struct node_admit *a, uint64_t bytes)
{
    const uint64_t before = atomic_fetch_sub(&a->deleting_bytes, bytes);
    ASSERT(before >= bytes);
}
