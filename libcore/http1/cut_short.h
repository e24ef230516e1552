/* For the owner of a socket, who decides when and how to close it. */
#ifndef HTTP1_CUT_SHORT_H
#define HTTP1_CUT_SHORT_H

#include "http1/http1.h"

/* Returns whether the connection ended with a complete response before the end of the request's
 * body, so that the client may still be sending. On the connection's thread. */
bool http1_conn_cut_short(const struct http1_conn *c);

/* Returns whether the connection has more to send than a stream may queue, a stream that waits, or
 * the rest of its last response, and has sent nothing since a call of this function at least
 * `patience_ns` ago. */
bool http1_conn_stalled(struct http1_conn *c, uint64_t now_ns, uint64_t patience_ns);

/* Returns how much of the body of an unfinished request is in memory. */
size_t http1_conn_unfinished_bytes(const struct http1_conn *c);

/* Frees that body, which must not be empty, and ends the connection. Unless a response has begun,
 * the client gets the gateway's response for E_MEMORY_LIMIT. Not from a handler. */
void http1_conn_refuse_unfinished(struct http1_conn *c);

/* For the handler of a streamed body: says how much of it the handler is keeping. */
void http1_keep_unfinished(struct http1_conn *c, size_t bytes);

#endif
