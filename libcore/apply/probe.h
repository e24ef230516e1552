/* Reads the rows that a write will need, before it is proposed.
 *
 * A committed entry cannot be refused, so a member that meets a damaged row in applying it must be
 * repaired or end. A sole voter cannot be repaired, and so looks first. Both branches of a txn
 * count.
 *
 * Thread: any. Errors of all: E_CORRUPT a row is damaged. No other error is returned, since the
 * entry itself will meet it. */
#ifndef APPLY_PROBE_H
#define APPLY_PROBE_H

#include <stdbool.h>

#include "base/alloc.h"
#include "etcdserverpb.pb-c.h"

struct mvcc;

struct apply_probe {
    struct mvcc *mvcc;
    const struct alloc *alloc;
    bool responses; /* also the rows that only the response needs, which is far more common */
};

int apply_probe_put(const struct apply_probe *p, const Etcdserverpb__PutRequest *q);
int apply_probe_delete(const struct apply_probe *p, const Etcdserverpb__DeleteRangeRequest *q);
int apply_probe_txn(const struct apply_probe *p, const Etcdserverpb__TxnRequest *q);

#endif
