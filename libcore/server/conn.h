/* A client's or peer's socket: bytes between the kernel and the protocol that its first bytes chose.
 *
 * One io thread owns a connection from accept to close. Output is gathered: whoever makes bytes marks the connection, and
 * at the end of the round each marked one is written once. */
#ifndef SERVER_CONN_H
#define SERVER_CONN_H

#include <stdatomic.h>

#include "base/heap.h"
#include "base/list.h"
#include "net/net.h"
#include "rpc/rpc.h"

/* What a listener lets in. */
struct conn_face {
    bool grpc;
    bool http;
    enum rpc_http_kind http_kind;
    struct net_accept_opts accept;
};

static inline bool conn_serves_clients(struct conn_face face)
{
    return face.grpc || (face.http && face.http_kind == RPC_HTTP_CLIENT);
}

/* Limits of connections, from the configuration. */
struct conn_limits {
    struct grpc_conn_opts grpc;
    struct http1_opts http;
    bool client_cert_auth; /* a client certificate's CommonName identifies a user */
    bool gateway;          /* client listeners serve the JSON gateway */
    /* While this is set, clients get only /metrics. The others wait, as in the listen queue. */
    const atomic_bool *holds; /* may be NULL */
    struct v2_shared *v2;     /* not NULL: they serve the v2 API */
};

struct conn_set; /* the connections of one io thread */

/* Gives the connections' owner; `rpc` is made inside, for `member`. Borrows all for its life. Errors: E_NOMEM. */
int conn_set_new(struct loop *loop, const struct alloc *alloc, const struct clock *clock,
                 const struct rpc_member *member, const struct conn_limits *limits,
                 struct conn_set **out);

/* Takes the socket `fd`; on error it is closed. Loop's thread. */
void conn_set_add(struct conn_set *s, int fd, struct conn_face face);

/* Serves the connections that have waited, after `holds` has been cleared. */
void conn_set_release(struct conn_set *s);

/* Begins a graceful stop of all connections; new ones are closed at once. */
void conn_set_drain(struct conn_set *s);

/* Memory is at its limit; called again and again while that lasts. Resets calls, and closes HTTP/1
 * connections, whose large responses nobody reads. */
void conn_set_shed_stalled(struct conn_set *s);

/* Frees the blocks that the thread keeps for further requests, and old watch events. */
void conn_set_trim(struct conn_set *s);

/* What health tells has changed. */
void conn_set_health_changed(struct conn_set *s);

/* Closes connections on which nothing is asked or answered; while draining. */
void conn_set_close_idle(struct conn_set *s);

/* While draining: notes whether any call is open besides keepalive streams. Until it has found
 * none, conn_set_has_work() is true; any thread may ask that. */
void conn_set_note_work(struct conn_set *s);
bool conn_set_has_work(const struct conn_set *s);

/* Ends the keepalive streams, which conn_set_drain() leaves open. */
void conn_set_end_keepalives(struct conn_set *s);

/* Closes all connections now. */
void conn_set_close(struct conn_set *s);

/* Connections open, and requests that still wait for the member. Any thread. */
size_t conn_set_open(const struct conn_set *s);
size_t conn_set_pending(const struct conn_set *s);

/* The set's requests, for what they have counted. */
struct rpc_thread *conn_set_rpc(const struct conn_set *s);

/* With no connection and no request left. NULL is allowed. */
void conn_set_free(struct conn_set *s);

#endif
