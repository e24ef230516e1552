/* Read-ahead for RangeStream: a worker reads a chunk's rows from the end, while the I/O thread
 * reads from the start.
 *
 * The worker's results are only a cache. The I/O thread never waits for the worker, and itself
 * reads every row that is not ready, so a busy, slow or failed worker cannot stall the response.
 *
 * Thread: the I/O thread. */
#ifndef RPC_SEND_AHEAD_H
#define RPC_SEND_AHEAD_H

#include "mvcc/view.h"
#include "rpc/rpc.h"

struct rpc_ahead;

/* Starts a worker on the ready rows of `range` from index `first` on; `row_bytes` is the estimated
 * size of a row. Gives a job, which rpc__ahead_end() takes. Returns NULL if the rows are too long,
 * or not worth a thread switch, if the I/O thread already has a job, or without memory. */
struct rpc_ahead *rpc__ahead_begin(struct rpc_thread *t, const struct mvcc_range *range,
                                   size_t first, uint64_t row_bytes);

/* Returns the verified KeyValue of row `i`, which stays valid until rpc__ahead_end(). Returns empty
 * bytes if the caller has to read the row, as always for a NULL `a`. `i` must not
 * decrease. */
struct bytes rpc__ahead_row(struct rpc_ahead *a, size_t i);

/* Takes `a`, even if the worker is still running. NULL is allowed. */
void rpc__ahead_end(struct rpc_ahead *a);

#endif
