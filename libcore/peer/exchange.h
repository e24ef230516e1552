/* Requests of the peer port outside /raft, such as /members and /leases: serving and sending. */
#ifndef PEER_EXCHANGE_H
#define PEER_EXCHANGE_H

#include "http1/http1.h"
#include "peer/peer.h"

enum {
    PEER_REQUEST_BODY_BYTES_MAX = 64 * 1024,          /* served; above it 413, as upstream */
    PEER_RESPONSE_BODY_BYTES_MAX = 512 * 1024 * 1024, /* received: the keys of a lease */
    PEER_REQUESTS_MAX = 65536,                        /* sent or waiting for a connection */
    PEER_REQUEST_CONNS_MAX = 32                       /* per URL, until requests wait for long */
};

/* The header that names a request's addressee, and the response of any other member. */
#define PEER_TO_HEADER        "X-Raft-To"
#define PEER_MISDIRECTED_TEXT "to field mismatch"
enum { PEER_STATUS_MISDIRECTED = 421 };

/* --- serving ---------------------------------------------------------------------------------- */

/* Sends the response, which is copied, and releases `x`. Content-Type is one of resp->fields.
 * Allowed inside on_request, after the client has gone, and after a stop. Any thread. */
void peer_exchange_respond(struct peer_exchange *x, const struct http1_response *resp);

/* Likewise with an error in Go's form: `text` and a newline as text/plain, with nosniff. `extra`
 * is one more header, such as Allow or X-Etcd-Cluster-ID, or NULL. */
void peer_exchange_fail(struct peer_exchange *x, int status, const char *text,
                        const struct http1_field *extra);

/* --- sending ---------------------------------------------------------------------------------- */

struct peer_request {
    const char *url; /* a peer URL */
    const char *method;
    const char *path;
    const struct http1_field *fields; /* without Host and Content-Length */
    size_t field_count;
    struct bytes body;
    uint64_t timeout_ms;            /* for everything, from the call to the end of the response */
    const struct sock_addr *source; /* for peer_request_blocking(): as in struct peer_opts */
    bool for_client;                /* a client waits, so a pause of this process counts too */
    /* The member that `url` should lead to, or 0 for any. Another member of ours responds with 421,
     * and the connections to `url` are then dialled again. */
    raft_id to;
};

struct peer_response {
    /* 0 if a complete response arrived, whatever its status. Otherwise E_DEADLINE_EXCEEDED,
     * E_CONNREFUSED, E_CLOSED, E_PROTO, ..., and `error` has the message. */
    int rc;
    const char *error;
    int status;
    const struct http1_field *fields;
    size_t field_count;
    struct bytes body;
};

/* Returns the first value of a header, in any case; data is NULL if there is none. */
struct bytes peer_response_get(const struct peer_response *resp, const char *name);

/* Borrows `resp` for the call. */
typedef void (*peer_response_fn)(void *arg, const struct peer_response *resp);

/* Sends a request, which is copied, over a kept-alive connection. It is repeated if a reused
 * connection closes before any byte of the response. On success `done` is called exactly once, on
 * the peer thread; on an error never. Any thread.
 * Errors: E_NOMEM, E_CLOSED stopped, E_BUSY PEER_REQUESTS_MAX are in flight. */
int peer_request(struct peer_transport *t, const struct peer_request *req, peer_response_fn done,
                 void *arg);

/* Sends a request without a transport and blocks until it ends. Calls `done` exactly once, on the
 * calling thread, also for failures. Name lookups extend the timeout. `tls` may be NULL.
 * Returns the response's `rc`. */
int peer_request_blocking(const struct alloc *alloc, struct tls_context *tls,
                          const struct peer_request *req, peer_response_fn done, void *arg);

#endif
