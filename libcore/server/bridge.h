/* HTTP/2 requests for the HTTP/1 handlers: /health, /metrics and the JSON gateway on a TLS port.
 *
 * Each stream that is not gRPC gets a `struct http1_conn` of its own. The request is rewritten as
 * HTTP/1.1 and fed to it, and its response is parsed back into HTTP/2. That costs two copies, and
 * in return every handler, limit and timeout exists once. Thread: the connection's. */
#ifndef SERVER_BRIDGE_H
#define SERVER_BRIDGE_H

#include "base/map.h"
#include "grpc/grpc.h"
#include "http1/http1.h"

enum { BRIDGE_STREAMS_MAX = 1024 }; /* per connection; more are refused */

struct bridge;

/* Copied; what it points to is borrowed for the life of the bridge. */
struct bridge_opts {
    const struct alloc *alloc;
    struct http1_opts http;
    const struct http1_handler *handler;
    bool all; /* the listener serves no gRPC */
    /* While a stream lives, its http1_conn's address maps to `owner` here. */
    struct map_u64 *owners;
    void *owner;
    void (*wake)(void *owner); /* asks for bridge_pump() */
};

/* Gives a bridge that takes the plain requests of `grpc`, or NULL without memory. */
struct bridge *bridge_new(struct grpc_conn *grpc, const struct bridge_opts *opts, uint64_t now_ns);

/* Frees the bridge after its grpc_conn. NULL is allowed. */
void bridge_free(struct bridge *b);

/* Tells the time, before the grpc_conn is fed. */
void bridge_set_time(struct bridge *b, uint64_t now_ns);

/* Moves responses to their streams and does what is due; to be called before the grpc_conn is
 * pulled. Returns the time of the next call, or GRPC_NEVER. */
uint64_t bridge_pump(struct bridge *b, uint64_t now_ns);

/* Returns how much of the bodies of unfinished requests is in memory. */
size_t bridge_unfinished_bytes(const struct bridge *b);

/* Refuses unfinished requests, the large ones first, until the rest hold at most `bytes` together.
 * Returns how many; then there is something to pump. Not from a handler. */
size_t bridge_refuse_unfinished(struct bridge *b, size_t bytes);

#endif
