/* Large responses that hold a compaction back.
 *
 * A large response is made as its client reads, and pins its revision until then. Upstream has the
 * whole response in memory, so neither a compaction nor a defragmentation waits for a client. Here
 * the unsent part is copied into memory, which ends the pin, in two cases:
 *
 *   - a client waits for that compaction, or for a defragmentation;
 *   - the response is still being read, but will not end before the pin is broken.
 *
 * A response that has not been read since the compaction may fill only half of the limit, so that
 * stalled clients cannot crowd out slow ones. It is reset if it is not read for READ_PIN_MAX_MS.
 * A response that does not fit is copied to a file instead (rpc_spool_file.h).
 *
 * Thread: the response's I/O thread. */
#ifndef RPC_RPC_SPOOL_H
#define RPC_RPC_SPOOL_H

#include "base/list.h"
#include "rpc/rpc.h"

struct rpc_call;

enum { RPC_SPOOL_BYTES_MAX = 1 << 30 };

/* Returns the limit for all copies of a member that may use `memory_bytes` (0: no limit). */
static inline uint64_t rpc_spool_limit(uint64_t memory_bytes)
{
    const uint64_t share = memory_bytes / 4;
    return memory_bytes == 0 || share > RPC_SPOOL_BYTES_MAX ? RPC_SPOOL_BYTES_MAX : share;
}

/* A thread's part. */
struct rpc_spools {
    struct list all;
    struct loop_timer *timer;
    bool ticking;
};

/* Errors: E_NOMEM; rpc__spools_deinit() may follow. */
int rpc__spools_init(struct rpc_thread *t);
/* All sources must have been released. */
void rpc__spools_deinit(struct rpc_thread *t);

/* As rpc__send_source(), for a source that pins `revision` until its end. */
int rpc__send_pinned(struct rpc_call *c, const struct grpc_source *source, int64_t revision);

#endif
