/* HTTP/2 requests that are not gRPC, on a connection that also carries gRPC.
 *
 * Such a request is a call of kind GRPC_BIDI without message framing or trailers, so flow control,
 * limits, grpc_call_hold(), grpc_call_writable() and grpc_call_reset() apply to it unchanged. */
#ifndef GRPC_GRPC_HTTP_H
#define GRPC_GRPC_HTTP_H

#include "grpc/grpc.h"

enum { GRPC_HTTP_FIELDS_MAX = 64 }; /* of a response */

/* A request's headers; borrowed for the call of on_request. */
struct grpc_http_head {
    struct bytes method;
    struct bytes path; /* with the query */
    struct bytes authority;
    struct bytes content_type;
    struct bytes user_agent;
    const struct grpc_field *fields; /* all others */
    size_t field_count;
    bool has_body;
};

struct grpc_http_handler {
    /* on_call is not used; on_message gets each piece of the body, and on_half_close its end. */
    struct grpc_handler events;
    /* A request has begun. The handler may refuse it with grpc_call_reset(). */
    void (*on_request)(void *arg, struct grpc_call *call, const struct grpc_http_head *head);
    bool all; /* gRPC requests are passed to it too */
};

/* Passes requests whose content type is not gRPC's to `handler` instead of refusing them with 415.
 * Borrows `handler` for the life of the connection. */
void grpc_conn_serve_http(struct grpc_conn *c, const struct grpc_http_handler *handler);

/* Sends the response's headers, once. Errors: E_NOMEM, E_TOOBIG too many fields. */
int grpc_http_respond(struct grpc_call *call, int status, const struct grpc_field *fields,
                      size_t count);

/* Queues a copy of a piece of the body, writable or not. Errors: E_NOMEM. */
int grpc_http_write(struct grpc_call *call, struct bytes piece);

/* Ends the response after what was written; the handler is done with the call. */
void grpc_http_end(struct grpc_call *call);

#endif
