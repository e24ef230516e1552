/* Outgoing HTTP: one connection (a link), and a pool that runs requests over kept-alive links.
 *
 * Nothing here knows of raft or of a transport. Everything belongs to the thread of the loop. */
#ifndef PEER_CLIENT_INT_H
#define PEER_CLIENT_INT_H

#include "base/arena.h"
#include "http1/client.h"
#include "net/net.h"
#include "peer/exchange.h"

enum { PEER_URL_BYTES_MAX = NET_PLACE_BYTES_MAX + 16 };

/* What is needed to dial. */
struct peer_dialer {
    const struct alloc *alloc;
    struct loop *loop;
    struct net *net;
    struct tls_context *tls;
    uint64_t timeout_ms;
    const struct log *log; /* may be NULL */
};

/* --- peer_link.c ------------------------------------------------------------------------------ */

struct peer_link;

/* Any of these may close the link. Only `done` is required. */
struct peer_link_handler {
    /* The response is complete, or the link has failed (resp->rc) and must be closed. */
    void (*done)(void *arg, const struct peer_response *resp);
    /* A response with status 200 begins; its body goes to piece() and is not collected. */
    void (*streaming)(void *arg);
    void (*piece)(void *arg, struct bytes piece);
    /* All bytes of one read were handled. */
    void (*read_done)(void *arg);
    /* All queued output has left. */
    void (*drained)(void *arg);
    /* The dial and the TLS handshake have succeeded. */
    void (*opened)(void *arg);
};

/* Starts to connect, and gives a link. Errors: E_NOMEM, E_INVAL a bad URL. */
int peer__link_open(const struct peer_dialer *d, const char *url,
                    const struct peer_link_handler *handler, void *arg, struct peer_link **out,
                    struct errmsg *em);
/* No handler is called afterwards. NULL is allowed. */
void peer__link_close(struct peer_link *l);

/* Queues the head of a request and supplies its Host. Errors: as http1_put_request_head(). */
int peer__link_request(struct peer_link *l, struct http1_request_head head);
struct net_conn *peer__link_net(const struct peer_link *l);

/* Fails the link with E_DEADLINE_EXCEEDED after `ms` of awake time, unless this is called again;
 * 0: never. The time starts again when the link opens, and cannot end during a TLS handshake,
 * which has its own limit: on a starved machine, an abandoned handshake only adds load. */
void peer__link_deadline(struct peer_link *l, uint64_t ms);

/* Returns whether any byte has arrived since the last request. */
bool peer__link_responded(const struct peer_link *l);
/* Returns, inside done(), whether a proxy's tunnel has led nowhere. The next link avoids it. */
bool peer__link_misrouted(const struct peer_link *l);
/* Returns, inside done(), whether another request may follow. */
bool peer__link_reusable(const struct peer_link *l);

/* --- peer_pool.c ------------------------------------------------------------------------------ */

struct peer_pool {
    const struct peer_dialer *dialer;
    size_t conns_max;         /* per URL */
    size_t backlog_conns_max; /* in its place while calls wait for long; the owner may change it */
    /* Repeat a request whose reused connection closed without a response. Not for raft messages:
     * a proposal that was delivered twice would be applied twice. */
    bool repeats;
    bool patient; /* name lookups do not count against the timeout of a call */
    bool closed;
    size_t call_count;
    struct list hosts;
};

/* A copy of a request, with its completion. */
struct peer_call {
    struct task task; /* for posting the call to the loop */
    void *owner;      /* for the caller's use */
    struct list link;
    struct arena arena;
    struct peer_request request;
    peer_response_fn done;
    void *arg;
    struct peer_host *host;
    struct peer_slot *slot; /* NULL while it waits for a connection */
    struct loop_timer *timer;
    uint64_t started_ns;
    uint64_t waited_ms;   /* for its connection */
    uint64_t extended_ms; /* of its timeout, for name lookups */
    bool rerouted;        /* it was repeated because of the proxy */
};

/* Copy into an arena; a lack of memory sets `*failed`. Any thread. */
struct bytes peer__copy(struct arena *a, struct bytes s, bool *failed);
const struct http1_field *peer__copy_fields(struct arena *a, const struct http1_field *fields,
                                            size_t count, bool *failed);

/* Gives a call, or NULL without memory. Any thread. */
struct peer_call *peer__call_new(const struct alloc *alloc, const struct peer_request *req,
                                 peer_response_fn done, void *arg);
void peer__call_free(struct peer_call *c);

void peer__pool_init(struct peer_pool *p, const struct peer_dialer *d, size_t conns_max,
                     bool repeats);
/* Takes the call. Its completion follows exactly once; for an early failure, before this
 * returns. A completion must not start another call directly. */
void peer__pool_start(struct peer_pool *p, struct peer_call *c);
/* Fails all calls, now and later, with E_CLOSED, and closes the connections. */
void peer__pool_close(struct peer_pool *p);

#endif
