/* The accepting side of the transport: connections, routes, and what waits for the owner. */
#ifndef PEER_SERVER_INT_H
#define PEER_SERVER_INT_H

#include "peer/peer_int.h"

/* Of all unfinished requests together: twice the largest entry. */
enum { PEER_BODIES_BYTES_MAX = 128 * 1024 * 1024 };

struct peer_route;

struct peer_conn {
    struct list link;
    struct peer_transport *t;
    struct net_conn *net;
    struct http1_conn *http;
    struct loop_timer *timer;
    bool eof;
    bool paused;  /* the owner is behind with a snapshot */
    bool closing; /* HTTP is over; the socket is closed when its output has left */

    /* The current request. */
    const struct http1_request *req;
    const struct peer_route *route;
    struct buf body;
    bool in_body;
    uint64_t read_ns; /* when input last arrived, or reading resumed */
    /* At most one of these is set. */
    struct peer_writer *writer;
    struct peer_exchange *exchange;
    struct peer_snapshot_in *snapshot;
};

/* --- peer_server.c ---------------------------------------------------------------------------- */

int peer__server_start(struct peer_transport *t);
/* Returns how many connections this member accepts. */
size_t peer__server_conns_max(const struct peer_transport *t);
bool peer__server_flushed(struct peer_transport *t);
void peer__server_close(struct peer_transport *t);

/* Sends the output of HTTP and updates reading and the timer. Not for use inside a callback of
 * http1, after which it runs anyway. */
void peer__conn_pump(struct peer_conn *c);
/* Closes a connection once its queued output has left; never frees it during the call. */
void peer__conn_retire(struct peer_conn *c);

/* --- peer_routes.c ---------------------------------------------------------------------------- */

void peer__route_head(struct peer_conn *c);
void peer__route_body(struct peer_conn *c, struct bytes piece);
void peer__route_end(struct peer_conn *c);

/* Responds on a /raft route: 204 without a text, 403 as JSON, else as Go's http.Error. */
void peer__respond(struct peer_conn *c, int status, const char *text);

/* --- peer_exchange.c -------------------------------------------------------------------------- */

enum { PEER_ERROR_FIELDS = 2, PEER_ERROR_BYTES_MAX = ERRMSG_BYTES_MAX };

/* Returns an error response in Go's form, whose first PEER_ERROR_FIELDS headers are in `fields`
 * and whose body is in `body`. */
struct http1_response peer__error_response(int status, const char *text, struct http1_field *fields,
                                           char body[PEER_ERROR_BYTES_MAX]);
/* Hands the complete request to the owner. Errors: E_NOMEM. */
int peer__exchange_begin(struct peer_conn *c);
void peer__exchange_abort(struct peer_conn *c);

/* --- peer_snapshot_in.c ----------------------------------------------------------------------- */

void peer__snapshot_body(struct peer_conn *c, struct bytes piece);
void peer__snapshot_end(struct peer_conn *c);
/* Ends the connection's transfer, if it has one, without a response. */
void peer__snapshot_abort(struct peer_conn *c, const char *why);

#endif
