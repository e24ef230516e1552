/* A worker reads the last rows of a chunk while the I/O thread reads the first ones.
 *
 * It is only a cache. The I/O thread never waits for it, and reads every row itself that the worker
 * has not finished, whether that is busy, slow or has met an error. Thread: the I/O thread. */
#ifndef RPC_RPC_AHEAD_H
#define RPC_RPC_AHEAD_H

#include "mvcc/view.h"
#include "rpc/rpc.h"

struct rpc_ahead;

/* Starts a worker on the ready rows of `range` from `first` on, which have about `row_bytes` each.
 * Gives the job, for rpc__ahead_end(). Returns NULL if it would not pay, if the thread still has
 * another, or without memory. */
struct rpc_ahead *rpc__ahead_begin(struct rpc_thread *t, const struct mvcc_range *range,
                                   size_t first, uint64_t row_bytes);

/* Returns the verified KeyValue of row `i`, valid until the end, or nothing if the caller has to
 * read it. Rows are asked for in order. A NULL `a` has none. */
struct bytes rpc__ahead_row(struct rpc_ahead *a, size_t i);

/* Takes `a`, also while the worker has it. NULL is allowed. */
void rpc__ahead_end(struct rpc_ahead *a);

#endif
