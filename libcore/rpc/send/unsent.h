/* Keeps copies of the decompressed bytes that did not fit into a response's last frame, so that the
 * next frame need not decompress the same part again.
 *
 * The number and size of the copies are limited per thread. At the limit, the response that has not
 * been pulled for longest loses its copy, and must decompress the part again. A part can be a whole
 * long value, and busy responses would evict each other's long copies at every frame. A response
 * that has lost a long copy therefore waits for space, as long as the other responses make
 * progress.
 *
 * Thread: the I/O thread. */
#ifndef RPC_SEND_UNSENT_H
#define RPC_SEND_UNSENT_H

#include "rpc/send/rows.h"

enum {
    RPC_UNSENT_COPIES_MAX = 256,            /* 16 MiB of ordinary parts */
    RPC_UNSENT_BYTES_MAX = 64 * 1024 * 1024 /* reached only by parts that are whole long values */
};

/* Points `p->part.bytes` at a copy, which lasts until it is dropped or evicted. Without memory,
 * `p->part.bytes` becomes empty. */
void rpc__unsent_keep(struct rpc_place *p);

/* Frees the copy or ends the wait, and makes `p->part.bytes` empty. */
void rpc__unsent_drop(struct rpc_place *p);

/* Must be called before a source reads a part. Returns true if the source has to wait for a
 * wake-up. */
bool rpc__unsent_waits(struct rpc_place *p);

#endif
