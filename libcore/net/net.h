/* Stream connections on an event loop: one type for the server, the client and peers.
 *
 * A protocol plugs in through a `struct net_handler` and exchanges plain bytes; the socket, TLS and
 * name resolution stay inside. Handlers are called only from the loop, never from inside a net_*()
 * call, and may call any function here, net_close() included.
 *
 * Thread: a `struct net`, its connections and a started listener belong to their loop's thread. */
#ifndef NET_NET_H
#define NET_NET_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "base/log.h"
#include "base/rcbuf.h"
#include "os/loop.h"
#include "os/sock.h"

enum {
    NET_NAME_SERVER_BYTES_MAX = 264, /* a host name and a port */
    NET_PLACE_BYTES_MAX = 1024,      /* "host:port" or a path */
    NET_READ_BYTES = 256 * 1024,     /* read at once, so that large messages arrive in few calls */
    NET_QUEUE_BYTES_MAX = 1 << 30,   /* per connection; protocols stop far below this */
    NET_KEEPALIVE_S = 30, /* idle time before a TCP keepalive probe, and between probes */
    NET_DIAL_TIMEOUT_MS = 20 * 1000,
    NET_HANDSHAKE_TIMEOUT_MS = 10 * 1000,
    NET_HANDSHAKES_MAX = 1024 /* in progress per loop; then the oldest is dropped */
};

struct net;         /* the state that the connections of one loop share */
struct net_conn;    /* one connection */
struct tls_context; /* certificates and rules: tls/tls.h; may be shared between threads */

/* Gives the state for connections on `loop`; borrows both arguments for its life.
 * Errors: E_NOMEM. */
int net_new(struct loop *loop, const struct alloc *alloc, struct net **out);

/* Frees `n` after all its connections were closed, and before its loop, which must not run again.
 * NULL is allowed. */
void net_free(struct net *n);

/* Enables rate-limited logging of accepted connections that are refused over TLS, as `message` with
 * the reason. Borrows `log` and `message` for the life of `n`. */
void net_log_refusals(struct net *n, const struct log *log, const char *message);

/* --- addresses -------------------------------------------------------------------------------- */

/* Which environment variable names the proxy for an address. Loopback addresses and those that
 * NO_PROXY covers are always dialled directly. */
enum net_proxy_rule {
    NET_PROXY_NONE,
    NET_PROXY_GRPC, /* HTTPS_PROXY, with or without TLS */
    NET_PROXY_HTTP  /* HTTPS_PROXY with TLS, else HTTP_PROXY */
};

struct net_address {
    char place[NET_PLACE_BYTES_MAX];             /* "host:port", or the path of a unix socket */
    char name_server[NET_NAME_SERVER_BYTES_MAX]; /* "host:port" to resolve `place` at, or "" */
    bool unix_socket;
    bool tls; /* the scheme is https or unixs */
    enum net_proxy_rule proxy;
};

/* Parses a URL with the scheme http, https, unix or unixs, as url_parse() does. Any thread.
 * Errors: E_INVAL. */
int net_address_parse(struct net_address *out, const char *url, struct errmsg *em);

/* --- connections ------------------------------------------------------------------------------ */

struct net_handler {
    /* The connection is established and the TLS handshake, if any, has succeeded. Called once,
     * before any received(). Optional. */
    void (*opened)(void *arg);
    /* Bytes have arrived. Borrows `data` for the call; the handler must consume or copy all. */
    void (*received)(void *arg, struct bytes data);
    /* Everything that was queued has been handed to the kernel. Optional. */
    void (*drained)(void *arg);
    /* The other side has finished sending; writing is still possible. Optional: without it the
     * end of input is reported as closed(E_EOF). */
    void (*eof)(void *arg);
    /* The connection has failed or ended. This is the last call; the owner must still call
     * net_close(). `why` is an error message, borrowed for the call. `rc` is
     *   E_CONNREFUSED        every address of the name refused, or the unix socket does not exist
     *   E_CLOSED             reset by the other side
     *   E_EOF                closed in order by the other side
     *   E_DEADLINE_EXCEEDED  the dial, the TLS handshake or TCP keepalive timed out
     *   E_NOTFOUND           the name does not resolve now
     *   E_PROTO              TLS failed, or a certificate was refused by either side
     * or another error of the system (E_IO for an unreachable host, E_FILES, E_NOMEM). */
    void (*closed)(void *arg, int rc, const char *why);
    /* The dial has connected directly, because the proxy at "host:port" has failed. The callback is
     * only for reporting, and must not close the connection. Called at most once a minute per
     * `struct net`. Optional. */
    void (*proxy_failed)(void *arg, const char *proxy, const char *why);
};

/* Logs the arguments of a proxy_failed() callback. Any thread. */
void net_log_proxy_failure(const struct log *log, const char *proxy, const char *why);

struct net_dial_opts {
    const struct net_address *address; /* copied */
    struct tls_context *tls;           /* used only if address->tls; must outlive the connection */
    uint64_t timeout_ms;               /* from the end of the lookup; 0: NET_DIAL_TIMEOUT_MS */
};

/* Starts to connect. A name is resolved again for each dial, outside the loop, and its addresses
 * are tried 300 ms apart. The outcome is opened() or closed(). Gives `*out`, which net_close()
 * ends; borrows `handler` until then. Bytes may be queued at once.
 * Errors: E_NOMEM; then no handler is called. */
int net_dial(struct net *n, const struct net_dial_opts *opts, const struct net_handler *handler,
             void *arg, struct net_conn **out);

/* Returns how long the dial has waited for name lookups so far, for a caller whose own deadline
 * must not count them. */
uint64_t net_lookup_ms(const struct net_conn *c);
/* Returns whether the dial is waiting for a name lookup now. */
bool net_is_resolving(const struct net_conn *c);

/* Returns whether the socket is connected, even if the TLS handshake is still to come. */
bool net_is_connected(const struct net_conn *c);

/* Records that the target was not reached over `c`, or has refused `c`. If a proxy is configured
 * for the target, later dials prefer the other route, direct or proxied. Returns whether `c` used
 * the proxy. A connection that fails before any input is recorded without this call. */
bool net_blame_route(struct net_conn *c);

struct net_accept_opts {
    struct tls_context *tls; /* NULL: plain text; must outlive the connection */
    bool plain_too;          /* with `tls`: also accept a client that does not begin with TLS */
    bool opaque;             /* without `tls`: a client's TLS is passed on instead of refused */
};

/* Makes a connection of a socket that a listener has accepted, on any loop. Takes `fd`, also on
 * error. `opts` may be NULL. Otherwise as net_dial(). Errors: E_NOMEM, E_IO. */
int net_accept(struct net *n, int fd, const struct net_accept_opts *opts,
               const struct net_handler *handler, void *arg, struct net_conn **out);

/* Closes the socket and frees the connection; no handler is called afterwards. Queued bytes are
 * dropped, so wait for drained() first if they matter. NULL is allowed. */
void net_close(struct net_conn *c);

/* Sends all further events to another handler, for a connection that changes its protocol. */
void net_set_handler(struct net_conn *c, const struct net_handler *handler, void *arg);

/* Stops or resumes calls of received(); a new connection is reading. While reading is stopped, the
 * kernel's buffers fill and the sender waits, and a reset may go unnoticed until the next write. */
void net_set_reading(struct net_conn *c, bool reading);

/* --- sending ---------------------------------------------------------------------------------- */

/* Bytes leave in the order of the calls. Any error below fails the connection: later bytes are
 * dropped and closed() follows, so a caller may ignore the results.
 * Errors: E_NOMEM; E_TOOBIG over NET_QUEUE_BYTES_MAX; E_CLOSED the connection has failed. */

/* Queues a copy of `data`. The queue is written at the end of the loop's round, with one vectored
 * write for many pieces. */
int net_send(struct net_conn *c, struct bytes data);

/* Queues `data`, which lies inside `owner`, without copying it; holds a reference meanwhile. */
int net_send_shared(struct net_conn *c, struct rcbuf *owner, struct bytes data);

/* Writes `data` now and queues a copy of only the part that the kernel does not take. For callers
 * that batch their output themselves. drained() follows only if something was queued. */
int net_write(struct net_conn *c, struct bytes data);

/* Writes the queue now. Like net_send(), may be called by a thread that has borrowed the loop.
 * Returns true if the whole queue was written; no drained() follows then. Otherwise the remainder
 * is written from the end of the loop's round on. */
bool net_flush(struct net_conn *c);

/* Returns the number of bytes not yet handed to the kernel. For back-pressure: stop producing
 * above a limit of your own, and continue in drained(). */
size_t net_queued(const struct net_conn *c);

/* --- the other side --------------------------------------------------------------------------- */

/* Writes "ip:port" or a path; "" when it is unknown. */
void net_remote_text(const struct net_conn *c, char out[SOCK_TEXT_BYTES_MAX]);

/* Returns whether the connection uses TLS. Valid from opened() on. */
bool net_is_tls(const struct net_conn *c);

/* Returns the CommonName of the other side's verified certificate. The name may be empty; `data` is
 * NULL only if there is no verified certificate. Valid from opened() until net_close(). */
struct bytes net_common_name(const struct net_conn *c);

/* As tls_session_server_certificate(); false without TLS. Valid from opened() on. */
struct tls_certificate;
bool net_server_certificate(const struct net_conn *c, struct tls_certificate *out);

/* --- listening -------------------------------------------------------------------------------- */

struct net_listener;

struct net_listener_handler {
    /* Takes the accepted socket `fd`: pass it to net_accept() or sock_close(). Must not close the
     * listener. */
    void (*accepted)(void *arg, int fd);
    /* Returns whether new connections must wait in the backlog for now. Optional. */
    bool (*is_full)(void *arg);
};

/* Binds and listens; nothing is accepted before net_listener_start(). May block to resolve a name.
 * "0.0.0.0" accepts IPv6 too. `opts` may be NULL. Gives `*out`, which net_listener_close() ends.
 * Any thread. Errors: E_NOMEM, E_BUSY the address is in use, E_ACCES, E_NOTFOUND, ... */
int net_listen(const struct alloc *alloc, const struct net_address *address,
               const struct sock_listen_opts *opts, struct net_listener **out, struct errmsg *em);

/* Starts accepting on `loop`, once. When descriptors run out, connections wait in the backlog.
 * Borrows `handler` until the listener is closed. Errors: E_NOMEM, E_IO. */
int net_listener_start(struct net_listener *l, struct loop *loop,
                       const struct net_listener_handler *handler, void *arg);

/* Writes the address that the listener is bound to. */
void net_listener_text(const struct net_listener *l, char out[SOCK_TEXT_BYTES_MAX]);

/* Stops listening and removes the file of a unix socket. NULL is allowed. */
void net_listener_close(struct net_listener *l);

#endif
