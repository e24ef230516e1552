/* Records who made a call and what became of it, without changing its response.
 *
 * Handlers have no code for this. The dispatcher in rpc_thread.c reports the moments in the life of
 * a call: a message arrives, the call asks the member, its wait comes back, and it ends. The
 * observers follow these moments. Each is off unless someone has asked for it, and then costs a
 * call little more than a test of a pointer.
 *
 * audit.c writes the audit log. It writes a call's line when the call is freed. By then its client
 * has been answered or has gone, and its wait has come back, so a client cannot hide a write by
 * hanging up. trace.h makes the spans of sampled calls. clients.h counts the busiest clients while
 * `etcd-ctl top` asks for them.
 *
 * This header has the hooks of the audit log, and the caller's name and address, which the log
 * lines of denials and slow requests show too.
 *
 * Thread: the call's I/O thread. */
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
