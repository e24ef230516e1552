/* Keeps a member that cannot be repaired from proposing a write that would meet a damaged row.
 *
 * Thread: the call's I/O thread. */
#ifndef RPC_ADMIT_WRITE_PROBE_H
#define RPC_ADMIT_WRITE_PROBE_H

#include <protobuf-c/protobuf-c.h>

#include "base/bytes.h"

struct rpc_call;

enum { RPC_WRITE_PROBE_LEFT = 1 };

/* Probes `request`, which is `msg` decoded, if this member has to. Returns 0 if it may be proposed,
 * or RPC_WRITE_PROBE_LEFT if the call has ended or its handler will run again and then get 0.
 * Errors, with which the caller fails the call: E_CORRUPT, E_NOMEM. */
int rpc__write_probe(struct rpc_call *c, const ProtobufCMessage *request, struct bytes msg);

/* Frees what the call has kept for that. */
void rpc__write_probe_free(struct rpc_call *c);

#endif
