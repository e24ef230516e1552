/* Inside gateway: routes, and the exchange that carries one request and its responses. */
#ifndef GATEWAY_GATEWAY_INT_H
#define GATEWAY_GATEWAY_INT_H

#include "base/log_limit.h"
#include "gateway/gateway.h"
#include "gateway/transcode.h"
#include "gateway/websocket.h"
#include "rpc/rpc_http.h"
#include "rpc/transport/local.h"

struct gateway_route {
    struct bytes path; /* below /v3/ */
    size_t method;
    enum grpc_kind kind;
    bool endless; /* the call may last for as long as its client stays */
    const ProtobufCMessageDescriptor *request;
    const ProtobufCMessageDescriptor *response;
};

struct gateway {
    struct gateway_opts opts;
    const struct alloc *pool; /* for the small blocks of each exchange */
    struct http1_handler handler;
    const struct http1_handler *plain; /* serves all other paths */
    struct buf routes;                 /* of struct gateway_route */
    struct log_limit ignored;          /* of log lines about ignored input */
    struct log_limit cookies;          /* of log lines about tokens in cookies */
    /* Working memory of whichever exchange runs. */
    struct buf message;
    struct buf json;
    struct buf scratch;
};

/* One HTTP request or WebSocket connection, from its headers to the end of its response. */
struct gateway_exchange {
    struct gateway *g;
    struct http1_conn *conn;
    const struct gateway_route *route;  /* NULL if the request has none; it has then failed */
    struct rpc_local *call;             /* NULL once it has failed */
    struct loop_timer *deadline;        /* NULL without Grpc-Timeout */
    struct loop_timer *idle;            /* NULL until a stream has had a large value */
    struct websocket_reader *websocket; /* NULL over plain HTTP */
    uint16_t close_status;              /* for the WebSocket's close frame */

    struct buf input; /* JSON that was received; consumed up to input_at */
    size_t input_at;
    struct transcode_splitter splitter;
    bool input_ended;
    bool has_request;    /* the call has been given one */
    bool requests_ended; /* the call takes no more of them */

    struct rpc_piece rest;        /* of the piece that the call has lent last */
    struct buf chunk;             /* the JSON so far of what is to become one chunk or frame */
    struct loop_timer *next_step; /* NULL until there has been such a chunk */
    struct transcode_response response;
    struct json_writer writer;
    bool begun;      /* the status line has been written */
    bool in_message; /* part of a response has been written */
    bool over;       /* the response is complete or aborted: the exchange is to be freed */

    enum grpc_code error_code; /* not GRPC_OK: the exchange has failed and must report this */
    struct buf error_text;

    struct rpc_http_head head;
};

/* --- gateway_route.c -------------------------------------------------------------------------- */

/* Fills `g->routes` from the table of methods. Errors: E_NOMEM. */
int gateway__routes_build(struct gateway *g);

/* Returns whether a path is the gateway's, and then sets `*route`, to NULL for an unknown one. */
bool gateway__route(const struct gateway *g, struct bytes path, const struct gateway_route **route);

/* --- gateway_exchange.c ----------------------------------------------------------------------- */

/* Gives an exchange and attaches it to the connection; NULL without memory. */
struct gateway_exchange *gateway__exchange_new(struct gateway *g, struct http1_conn *conn);
void gateway__exchange_free(struct gateway_exchange *x);

/* Cancels the call; gateway__advance() reports the error. Only the first failure counts. */
void gateway__fail(struct gateway_exchange *x, enum grpc_code code, struct bytes text);
void gateway__fail_rc(struct gateway_exchange *x, int rc);
/* Fails with E_STEPPED_ASIDE, and closes the connection unless a response has begun. */
void gateway__send_away(struct gateway_exchange *x);
/* Fails with the error for a JSON request above gateway_body_bytes_max(). */
void gateway__fail_too_large(struct gateway_exchange *x);

/* Takes a whole request body, or the next piece of a streamed one or of a WebSocket. */
void gateway__take_body(struct gateway_exchange *x, struct bytes body);
void gateway__take_piece(struct gateway_exchange *x, struct bytes piece);

/* Moves requests and responses as far as both sides allow. `x` may be freed on return. The argument
 * is an exchange; the function is also the `on_ready` of its call. */
void gateway__advance(void *arg);

/* --- gateway_reply.c -------------------------------------------------------------------------- */

/* Write to a connection that is writable, or whose response has not begun. Each may set `over`. */
void gateway__reply_piece(struct gateway_exchange *x, const struct rpc_piece *piece);
void gateway__reply_error(struct gateway_exchange *x);
void gateway__reply_end(struct gateway_exchange *x);
void gateway__reply_pong(struct gateway_exchange *x);

#endif
