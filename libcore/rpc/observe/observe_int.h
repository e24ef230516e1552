/* Inside rpc: who made a call, for the audit log, slow requests and the busiest clients.
 *
 * A call's audit line is written when the call is freed. By then its client has been answered or
 * has gone, and its wait has come back, so a client cannot hide a write by hanging up. */
#ifndef RPC_OBSERVE_OBSERVE_INT_H
#define RPC_OBSERVE_OBSERVE_INT_H

#include "rpc/rpc.h"

struct rpc_call;

/* A call's part. */
struct rpc_account {
    struct rpc_audit *audit;         /* NULL without --audit-log */
    const struct rpc_origin *origin; /* or NULL; valid while the client is there */
    uint64_t received_bytes;         /* since the last response */
};

/* Returns the user in whose name a client that is still there calls; it may be empty. */
struct bytes rpc__user(const struct rpc_call *c);

/* Returns that user and the client's address for a log line; either may be empty. */
struct rpc_caller_text {
    char user[128];
    char remote[RPC_REMOTE_BYTES_MAX];
};
struct rpc_caller_text rpc__caller_text(const struct rpc_call *c);

/* For a member with an audit log: a message of a call has arrived, and a call is refused
 * for lack of a login or a right. */
void rpc__audit_begin(struct rpc_call *c, struct bytes msg);
void rpc__audit_denial(struct rpc_call *c, int rc);

/* For a call that has `audit`: it has asked the member, its wait has come back, it has ended with
 * `text` (empty if the client has gone), and it is being freed. */
void rpc__audit_ask(struct rpc_call *c);
void rpc__audit_resume(struct rpc_call *c);
void rpc__audit_end(struct rpc_call *c, enum grpc_code code, const char *text);
void rpc__audit_release(struct rpc_call *c);

#endif
