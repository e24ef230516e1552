/* Connections for a thread that has no event loop and may block. Any thread. */
#ifndef NET_BLOCKING_H
#define NET_BLOCKING_H

#include "base/buf.h"
#include "net/net.h"

#define NET_VISIT_NO_TIMEOUT UINT64_MAX

/* A loop of the caller's own, to be run with loop_run(). */
struct net_blocking {
    struct loop *loop;
    struct net *net;
};

/* Borrows `alloc` and `source` (net/source.h; may be NULL) until net_blocking_close(), which is
 * required after an error too. Errors: E_NOMEM, E_FILES, E_IO. */
int net_blocking_open(struct net_blocking *b, const struct alloc *alloc,
                      const struct sock_addr *source, struct errmsg *em);

/* All connections and timers must have been closed. */
void net_blocking_close(struct net_blocking *b);

/* One connection, with at most one request. The caller sets the first three fields. */
struct net_visit {
    struct net_dial_opts dial;
    const char *path;     /* to GET by HTTP/1.0; NULL: an open connection is a success */
    struct buf *response; /* gets the response with its head; NULL: its first byte is a success */

    int rc; /* 0; E_AGAIN it had not ended; those of net_handler.closed() and buf_put() */
    struct errmsg why;
    bool opened;    /* as net_handler.opened() */
    bool connected; /* with E_AGAIN: as net_is_connected() */

    struct net_conn *conn; /* these two are internal */
    struct net__round *round;
};

struct net_visit_opts {
    const struct alloc *alloc;
    const struct sock_addr *source; /* may be NULL */
    uint64_t timeout_ms;            /* for everything, name lookups included */
};

/* Makes `count` visits at once, until one has succeeded, all have failed, or the time is up.
 * Borrows all for the call. Errors, after which the visits have no outcome: E_NOMEM, E_FILES,
 * E_IO. */
int net_visit_all(const struct net_visit_opts *o, struct net_visit *visits, size_t count,
                  struct errmsg *em);

/* Makes one visit, and returns its outcome or one of those errors, with the message in `v->why`.
 * The end of the time is E_DEADLINE_EXCEEDED. */
int net_visit(const struct alloc *alloc, struct net_visit *v, uint64_t timeout_ms);

#endif
