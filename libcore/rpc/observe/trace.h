/* The spans of calls. A sampled call has a server span that is named after its method. The requests
 * that upstream describes have a child span, with upstream's name and attributes.
 *
 * Only rpc__trace_begin() needs a tracer; the others need `c->trace`. The call's io thread. */
#ifndef RPC_OBSERVE_TRACE_H
#define RPC_OBSERVE_TRACE_H

#include "rpc/rpc.h"

struct rpc_call;

/* Decides whether the call is sampled, and if so sets `c->trace` and begins the call's span. */
void rpc__trace_begin(struct rpc_call *c, struct bytes traceparent);

/* Begins the span of a request message (borrowed). On a bidirectional stream, that span only marks
 * the message's arrival. */
void rpc__trace_message(struct rpc_call *c, struct bytes msg);

/* Add the events of a proposal, when a wait that is one goes out and when any wait comes back. */
void rpc__trace_ask(struct rpc_call *c, enum rpc_ask ask);
void rpc__trace_resume(struct rpc_call *c);

/* Ends the call's spans with its status, and frees `c->trace`. */
void rpc__trace_end(struct rpc_call *c, enum grpc_code code, const char *text);

/* Returns the traceparent for in-process calls on behalf of `c`, valid until `c` ends. It is empty
 * without a tracer. `c->trace` may be NULL. */
struct bytes rpc__trace_parent(const struct rpc_call *c);

#endif
