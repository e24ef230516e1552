/* The unsent bytes of decompressed parts, which a thread keeps for its responses.
 *
 * Their number and size are bounded. Beyond that, the response that has not been pulled for longest
 * loses its copy, and decompresses that part again. A part can be a whole long value, and busy
 * responses would take those from each other at every turn. So one that has lost such a copy waits
 * for space, as long as the others make progress.
 *
 * Thread: the I/O thread. */
#ifndef RPC_RPC_UNSENT_H
#define RPC_RPC_UNSENT_H

#include "rpc/rpc_rows.h"

enum {
    RPC_UNSENT_COPIES_MAX = 256,            /* 16 MiB of ordinary parts */
    RPC_UNSENT_BYTES_MAX = 64 * 1024 * 1024 /* reached only by parts that are whole long values */
};

/* Makes `p->part.bytes` a copy that lasts until it is lost, or empty without memory. */
void rpc__unsent_keep(struct rpc_place *p);

/* Frees the copy or ends the wait, and makes `p->part.bytes` empty. */
void rpc__unsent_drop(struct rpc_place *p);

/* To be called before a source reads a part. Returns true if it has to wait until it is woken. */
bool rpc__unsent_waits(struct rpc_place *p);

#endif
