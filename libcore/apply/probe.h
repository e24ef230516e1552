/* Reads the rows that a write will need, before it is proposed.
 *
 * A committed entry cannot be refused, so a member that meets a damaged row in applying it must be
 * repaired or end. A sole voter cannot be repaired, and so looks first. Both branches of a txn
 * count.
 *
 * Thread: any. */
#ifndef APPLY_PROBE_H
#define APPLY_PROBE_H

#include <stdbool.h>

#include "apply/txn.h"
#include "base/alloc.h"
#include "etcdserverpb.pb-c.h"

struct mvcc;

struct apply_probe {
    struct mvcc *mvcc;
    const struct alloc *alloc;
    bool responses; /* also the rows that only the response needs, which is far more common */
    struct apply_row_gate gate;
    int64_t rows_left, bytes_left; /* are counted down; a row may overdraw the bytes */
};

/* Probes a PutRequest, a DeleteRangeRequest or a TxnRequest. Errors: E_CORRUPT a row is damaged;
 * E_AGAIN the gate or a limit has ended the probe early. No other error is returned, since the
 * entry itself will meet it. */
int apply_probe(struct apply_probe *p, const ProtobufCMessage *request);

#endif
