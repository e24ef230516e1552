/* How the puts of a request compare with the keys that they would replace. */
#ifndef APPLY_FOOTPRINT_H
#define APPLY_FOOTPRINT_H

#include <stdbool.h>
#include <stdint.h>

#include "base/alloc.h"
#include "etcdserverpb.pb-c.h"

struct mvcc;

struct apply_footprint {
    bool creates;         /* a key does not exist, or cannot be read */
    int64_t growth_bytes; /* of the row that grows most; negative if all shrink */
    int64_t rewrites;     /* of the key that has been overwritten most often */
};

/* Examines the puts of both branches, at every level, in the key index. Rewrites count
 * from the revision `since`, or from the last compaction if that is later. Borrows all.
 * Thread: any. Errors: E_NOMEM. */
int apply_footprint(struct mvcc *m, const Etcdserverpb__TxnRequest *txn, int64_t since,
                    const struct alloc *alloc, struct apply_footprint *out);

/* As apply_cost_txn(), but a put with ignore_value also costs the value that it writes again. Only
 * such puts are looked up in the key index. Borrows all. Thread: any. Errors: E_NOMEM. */
int apply_cost_with_kept_values(struct mvcc *m, const Etcdserverpb__TxnRequest *txn,
                                const struct alloc *alloc, uint64_t *out);

#endif
