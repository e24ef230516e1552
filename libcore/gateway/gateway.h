/* The JSON gateway: the v3 API as JSON over HTTP and WebSocket, under /v3/ and /v3beta/.
 *
 * Each request becomes an in-process call (rpc/transport/local.h), and so passes the same checks
 * and counts in the same metrics as a gRPC request. The routes come from the rows of rpc/rpc.def,
 * and the JSON mapping from the protobuf descriptors; the gateway has no code for a particular
 * method. test/spec/http.md, section 4, specifies the behaviour.
 *
 * Thread: a gateway belongs to one I/O thread. Any thread may call gateway_body_bytes_max(). */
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

/* Frees `g`. Free the connections first, and the `rpc` of the options afterwards. A NULL `g` is
 * allowed. */
void gateway_free(struct gateway *g);

/* Returns the handler for the HTTP connections of a client listener. The handler serves the
 * gateway's paths, passes other paths to rpc_thread_http(), and uses the connection's data
 * pointer. */
const struct http1_handler *gateway_http(struct gateway *g);

/* Returns the size limit of one JSON request. HTTP connections must accept a body of that size. */
size_t gateway_body_bytes_max(uint32_t message_bytes_max);

#endif
