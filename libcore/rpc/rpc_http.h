/* What all HTTP responses of a client listener share: the host check, CORS and the Date header.
 *
 * The plain endpoints and the JSON gateway both use it. Everything belongs to the io thread of the
 * connection. */
#ifndef RPC_RPC_HTTP_H
#define RPC_RPC_HTTP_H

#include "rpc/rpc.h"

enum {
    RPC_HTTP_FIELDS_MAX = 8,
    RPC_HTTP_ORIGIN_BYTES_MAX = 512,
    RPC_HTTP_DATE_BYTES_MAX = 32 /* "Mon, 02 Jan 2006 15:04:05 GMT" */
};

/* The headers of one response. Starts zeroed, and must not move once it has fields. */
struct rpc_http_head {
    struct http1_field fields[RPC_HTTP_FIELDS_MAX];
    size_t field_count;
    char origin[RPC_HTTP_ORIGIN_BYTES_MAX]; /* the allowed origin; empty: no CORS headers */
    char date[RPC_HTTP_DATE_BYTES_MAX];
};

/* Checks a request's Host and Origin, and adds its CORS headers to `head`. Returns false if it has
 * answered the request itself: with a refusal, or because the method is OPTIONS. */
bool rpc_http_admit(struct rpc_thread *t, struct http1_conn *conn, const struct http1_request *req,
                    struct rpc_http_head *head);

/* Returns whether authentication is enabled, as far as this member has applied it. */
bool rpc_http_auth_enabled(struct rpc_thread *t);

/* Adds a header; borrows `name` and `value` until the response has been written. */
void rpc_http_add(struct rpc_http_head *head, const char *name, struct bytes value);

/* Returns a response without a body that borrows the headers of `head`, with the current date. */
struct http1_response rpc_http_response(const struct rpc_thread *t, struct rpc_http_head *head,
                                        int status);

/* Makes the connection's owner send what was written and resume input that was held. */
void rpc_http_output(struct rpc_thread *t, struct http1_conn *conn);

#endif
