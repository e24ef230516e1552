/* The handlers' side of the call interface: each function forwards to the call's transport. */
#include "rpc/rpc_int.h"

#include "base/assert.h"

static const struct rpc_transport *transport_of(const struct rpc_call *c)
{
    ASSERT(c->call != NULL);
    return c->transport;
}

int rpc__send(struct rpc_call *c, struct bytes msg)
{
    const struct grpc_part part = {.bytes = msg};
    return rpc__send_parts(c, &part, 1);
}

int rpc__send_parts(struct rpc_call *c, const struct grpc_part *parts, size_t count)
{
    return transport_of(c)->send_parts(c, parts, count);
}

int rpc__send_source(struct rpc_call *c, const struct grpc_source *source)
{
    return transport_of(c)->send_source(c, source);
}

bool rpc__source_may_repeat(const struct rpc_call *c)
{
    const bool proposed = c->timed.entry != NULL;
    return c->transport->refuses_midway && !proposed;
}

bool rpc__writable(struct rpc_call *c)
{
    return transport_of(c)->writable(c);
}

void rpc__set_queue(struct rpc_call *c, size_t bytes)
{
    transport_of(c)->set_queue(c, bytes);
}

void rpc__hold(struct rpc_call *c)
{
    transport_of(c)->hold(c);
}

void rpc__release(struct rpc_call *c)
{
    transport_of(c)->release(c);
}

void rpc__output(struct rpc_call *c)
{
    transport_of(c)->output(c);
}

void rpc__address(const struct rpc_call *c, char out[RPC_REMOTE_BYTES_MAX])
{
    transport_of(c)->address(c, out);
}

struct bytes rpc__common_name(const struct rpc_call *c)
{
    return transport_of(c)->common_name(c);
}
