/* Large responses that hold a compaction back.
 *
 * A large response is made as its client reads, and pins its revision until then. Upstream has the
 * whole response in memory, so neither a compaction nor a defragmentation waits for a client. Here
 * the unsent part is copied, which ends the pin. That happens at once if a client waits for that
 * compaction or for a defragmentation, or if the store fills half of its quota, and otherwise in
 * time before the pin is broken. The copy goes into memory, or if it does not fit there, into a
 * file (spool_file.h).
 *
 * A response that has not been read since the compaction is copied after the others, and may fill
 * only half of the memory for copies, so that stalled clients cannot crowd out those that read.
 * A client that has read nothing for READ_PIN_MAX_MS is slow, and reader.h decides how long it
 * keeps its copy.
 *
 * Thread: the response's I/O thread. */
#ifndef RPC_SEND_SPOOL_H
#define RPC_SEND_SPOOL_H

#include "base/list.h"
#include "rpc/rpc.h"

struct rpc_call;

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
