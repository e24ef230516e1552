/* The JSON gateway: the v3 API as JSON over HTTP and WebSocket, under /v3/ and /v3beta/.
 *
 * Each request becomes an in-process call (rpc/rpc_local.h), so it passes the same checks and
 * counts in the same metrics as one over gRPC. The routes come from the rows of rpc/rpc.def and the
 * JSON mapping from the protobuf descriptors; nothing here knows a particular method. The behaviour
 * is specified in doc/spec/http.md 4.
 *
 * A gateway belongs to one io thread, and all functions but gateway_body_bytes_max() to that. */
#ifndef GATEWAY_GATEWAY_H
#define GATEWAY_GATEWAY_H

#include "http1/http1.h"
#include "rpc/rpc.h"

struct gateway;

struct gateway_opts {
    struct rpc_thread *rpc;
    struct loop *loop; /* that of `rpc` */
    const struct alloc *alloc;
    const struct log *log;      /* NULL: nothing is logged */
    uint32_t message_bytes_max; /* of an encoded request; gRPC's receive limit */
};

/* Gives a gateway; gateway_free() frees it. Borrows what `opts` points to. Errors: E_NOMEM. */
int gateway_new(const struct gateway_opts *opts, struct gateway **out);

/* Frees a gateway whose connections are all freed, before its `rpc`. A NULL `g` is allowed. */
void gateway_free(struct gateway *g);

/* Returns the handler for the HTTP connections of a client listener. It serves the gateway's paths
 * and passes all others to rpc_thread_http(). It uses the connection's data pointer. */
const struct http1_handler *gateway_http(struct gateway *g);

/* Returns the size limit of one JSON request, which connections must allow for a body. */
size_t gateway_body_bytes_max(uint32_t message_bytes_max);

#endif
