/* The unsent part of a response in a temporary file, for one that does not fit into memory
 * (spool.h). All of it is written first, and then read as the client makes room. Workers do the
 * file's system calls, one at a time, with one buffer.
 *
 * Thread: the response's I/O thread. */
#ifndef RPC_SEND_SPOOL_FILE_H
#define RPC_SEND_SPOOL_FILE_H

#include "rpc/rpc.h"

struct rpc_spool_file;

/* Gives a file, or NULL without memory. `wake` is called when a pull that has returned E_AGAIN can
 * be repeated. */
struct rpc_spool_file *
rpc__spool_file_new(struct rpc_thread *t, void (*wake)(struct rpc_thread *t, void *arg), void *arg);
/* NULL is allowed. */
void rpc__spool_file_free(struct rpc_spool_file *f);

/* Returns false if the file could not be created. It has taken nothing from the source then. */
bool rpc__spool_file_is_usable(const struct rpc_spool_file *f);

/* Returns true once it has taken bytes from the source, which must then be read through it. */
bool rpc__spool_file_has_begun(const struct rpc_spool_file *f);

/* Takes the next bytes from `source`, whose `len` is what it has left, unless a worker is busy with
 * the previous ones. Errors: those of the source but E_AGAIN, and those of the disk. */
int rpc__spool_file_fill(struct rpc_spool_file *f, const struct grpc_source *source);

/* As the `pull` of a source. Errors: E_AGAIN; those of the disk. */
int rpc__spool_file_pull(struct rpc_spool_file *f, uint8_t *out, size_t cap);

#endif
