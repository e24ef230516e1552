/* The memory that a member needs to apply the deletions of one request.
 *
 * They are one revision, so all their tombstones are in a run, in the index and in the pages of one
 * commit at the same time (doc/reference/resources.md).
 *
 * Thread: any, but one at a time for each struct. */
#ifndef APPLY_DELETION_H
#define APPLY_DELETION_H

#include <stdbool.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/buf.h"
#include "etcdserverpb.pb-c.h"

struct mvcc;

struct apply_deletion_cost {
    uint64_t keys, bytes;
};

/* Adds one key to a cost. With `prev_kv`, the response returns its value. */
void apply_deletion_add(struct apply_deletion_cost *cost, size_t key_bytes, bool prev_kv);

/* Returns a bound on the cost of any deletion in `m`, without reading a key. */
uint64_t apply_deletion_bytes_max(const struct mvcc *m);

/* The ranges of keys that a txn may delete. Both branches count, at every level. */
struct apply_deletion {
    struct arena keys;
    struct buf ranges; /* sorted, and without overlaps */
    bool prev_kv;
};

/* Copies the ranges of `txn`, and omits single keys, which the size of a request bounds. `d` needs
 * apply_deletion_deinit() in any case. Borrows `alloc` until then. Errors: E_NOMEM. */
int apply_deletion_init(struct apply_deletion *d, const Etcdserverpb__TxnRequest *txn,
                        const struct alloc *alloc);
void apply_deletion_deinit(struct apply_deletion *d);

/* Counts the keys that the ranges have now, in the key index. Errors: E_AGAIN that takes more than
 * `steps_max` holds of the index lock, of about 100 us each; those of mvcc_range_step(). */
int apply_deletion_measure(const struct apply_deletion *d, struct mvcc *m, size_t steps_max,
                           struct apply_deletion_cost *out);

#endif
