/* The endpoints of a client, with one connection to each: which are used, how they are dialled
 * again, and which gets the next call. client/client.h and the gRPC proxy are built on it.
 *
 * An endpoint gives up a connection that the server drains or refuses calls on, and dials the next.
 * The old connection stays until its calls have ended.
 *
 * Thread: a channel and all its parts belong to the thread of its loop. */
#ifndef CLIENT_CHANNEL_H
#define CLIENT_CHANNEL_H

#include "base/backoff.h"
#include "base/list.h"
#include "grpc/grpc_client.h"
#include "net/net.h"

/* One connection. It is valid while a call on it has not ended. The owner of the channel starts
 * calls on `grpc`, and leaves the other fields alone. */
struct client_link {
    struct grpc_client_conn *grpc;
    struct list link;
    struct client_channel *channel;
    struct client_endpoint *endpoint; /* NULL: it only completes the calls that it has */
    struct net_conn *net;
    struct loop_timer *timer;
    uint64_t armed_ns;
    bool ready;
    bool has_output;
};

/* The owner of the channel may read these fields, and write `mark`. */
struct client_endpoint {
    struct client_channel *channel;
    struct net_address address;
    struct client_link *link; /* NULL during a pause */
    unsigned failures;        /* in a row; the loss of a connection counts */
    struct errmsg failure;    /* of the last attempt to connect; empty after a success */
    uint32_t mark;
    bool dialled;        /* at least once */
    bool replacing;      /* a connection that worked was given up, and the next is being dialled */
    bool sent_away;      /* that was because the member has stepped aside */
    uint64_t silent_ns;  /* when a request timed out; 0 if anything has arrived since */
    uint64_t refused_ns; /* when it last failed a call that another member may serve; or 0 */
    struct loop_timer *pause;
    struct backoff pauses;
};

/* Why an endpoint has no connection any more. */
enum client_loss {
    CLIENT_UNREACHABLE, /* the attempt to connect has failed */
    CLIENT_MISMATCH,    /* TLS has failed, or the server does not speak gRPC */
    CLIENT_LOST,        /* the connection has broken, or the server is stopping */
    CLIENT_SPENT,       /* its stream IDs are used up */
    CLIENT_REFUSED      /* the server refuses calls on it */
};

/* Events must not use the channel, apart from reading it. Texts are borrowed for the event. */
struct client_channel_events {
    /* `e` takes calls now. Its `failures` are reset afterwards. */
    void (*up)(void *arg, struct client_endpoint *e);
    void (*down)(void *arg, struct client_endpoint *e, enum client_loss loss, const char *why);
    /* As in struct net_handler. */
    void (*proxy_failed)(void *arg, struct client_endpoint *e, const char *proxy, const char *why);
    /* Asks for client_channel_flush() in this round of the loop. NULL: output is written at
     * once. */
    void (*output)(void *arg);
};

/* All pointers are borrowed for the life of the channel. */
struct client_channel_opts {
    const struct alloc *alloc;
    struct loop *loop;
    struct net *net;
    uint8_t *pull_buffer;         /* GRPC_PULL_BYTES, used only while a connection is written */
    struct grpc_client_opts grpc; /* without the authority and the scheme */
    /* Whether a first endpoint without a scheme uses TLS. Later ones follow the first. */
    bool prefers_tls;
    struct tls_context *tls;  /* may be set as late as client_channel_connect() */
    bool reloads_tls;         /* its files are read again before an endpoint is dialled again */
    uint64_t dial_timeout_ms; /* as in struct net_dial_opts */
    const char *lost_text;    /* begins the error of the calls on a connection that breaks */
    const struct client_channel_events *events;
    void *arg;
};

/* The owner may read the fields up to `secure`. */
struct client_channel {
    struct client_channel_opts opts;
    struct client_endpoint **endpoints;
    size_t count;
    bool secure; /* one of the endpoints that the user gave has TLS */
    size_t capacity;
    size_t next; /* round robin */
    struct list links;
};

/* Prepares a channel of the endpoints that the user gave, and dials nothing yet. `ch` must not
 * move. Call client_channel_close() in any case. Errors: E_NOMEM; E_INVAL an endpoint is too
 * long. */
int client_channel_open(struct client_channel *ch, const struct client_channel_opts *opts,
                        const char *const *urls, size_t count, struct errmsg *em);
/* Ends the remaining calls. A zeroed channel is allowed. */
void client_channel_close(struct client_channel *ch);

/* Dials the endpoints that have never been dialled. From then on each keeps itself connected. */
void client_channel_connect(struct client_channel *ch);

/* Replaces the endpoints by URLs that the members advertise, and keeps the connections of those
 * that stay. A secure channel omits the URLs without TLS, and removes them from `urls`.
 * Errors, with the endpoints unchanged: as client_channel_open(); E_NOTFOUND no URL is left. */
int client_channel_follow(struct client_channel *ch, const char **urls, size_t *count,
                          struct errmsg *em);

/* Returns whether `e` takes calls. */
bool client_endpoint_is_up(const struct client_endpoint *e);

/* Returns the connection for the next call, or NULL if none is up. Endpoints take turns. If all are
 * silent or have just refused a call, it is the one whose trouble is the oldest. */
struct client_link *client_channel_pick(struct client_channel *ch);

/* Has what the calls on `l` have queued written. Without an `output` event that happens at once,
 * may end calls and free `l`, and is not allowed in the event of a call. NULL is allowed. */
void client_link_flush(struct client_link *l);
/* Writes the connections that have output. Not allowed in the event of a call. */
void client_channel_flush(struct client_channel *ch);

/* Draws the conclusions from the end of a call on `l`. Call it in on_end. Returns whether the call
 * has surely had no effect, and another connection may serve it, even one to the same endpoint. */
bool client_link_note_end(struct client_link *l, const struct grpc_status *status);
/* Has other endpoints preferred, because the member lags, or has not responded in time. */
void client_link_note_lag(struct client_link *l);
void client_link_note_silence(struct client_link *l);

#endif
