/* Listeners, and the io threads that own the connections. */
#ifndef SERVER_LISTEN_H
#define SERVER_LISTEN_H

#include <stdatomic.h>

#include "os/thread.h"
#include "server/conn.h"
#include "server/tls.h"

struct server;

enum { IO_THREADS_MAX = 64, IO_THREADS_DEFAULT_MAX = 8, LISTENERS_MAX = 64 };

struct io_thread {
    struct server *s;
    struct thread thread;
    struct loop *loop;
    struct conn_set *conns;
    bool started;
    bool stalled; /* it waits for the store, and gets no new connection; control thread */
};

struct listener {
    struct server *s;
    struct net_listener *socket;
    const char *url;
    struct conn_face face;
    bool accepting, announced;
};

struct network {
    struct conn_limits limits;
    struct server_tls tls;
    /* The last may be the standby: it is started when all others wait for a store that hangs, and
     * takes the new connections whenever they do, so that probes are answered. */
    struct io_thread io[IO_THREADS_MAX + 1];
    atomic_uint io_count;
    unsigned io_regular;      /* all but the standby */
    struct list parked;       /* connections that no thread can take yet; control thread */
    unsigned io_next;         /* round robin of new connections */
    atomic_size_t handed_out; /* accepted, and not yet with their io thread */
    struct listener listeners[LISTENERS_MAX];
    unsigned listener_count;
    atomic_bool holds;               /* as in struct conn_limits */
    bool said_serving, said_healthy; /* in the log output; control thread */
};

int server__listen(struct server *s, struct errmsg *em);
/* Binds only --listen-peer-urls. */
int server__listen_peers(struct server *s, struct errmsg *em);
/* Likewise all the other URLs. */
int server__listen_clients(struct server *s, struct errmsg *em);
/* Lets connections in on listeners of this kind. */
int server__accept(struct server *s, bool clients, struct errmsg *em);
/* Opens the client ports only for /metrics, unless they are open already. Other clients wait until
 * server__accept(). Errors: as that function. */
int server__hold_clients(struct server *s, struct errmsg *em);
/* Logs that clients are served, once they are, and each change of gRPC health. At each tick. */
void server__log_service(struct server *s);
/* Starts the thread of `io`, whose loop exists. Errors: E_NOMEM, E_BUSY. */
int server__io_start(struct io_thread *io, struct errmsg *em);
/* Hands out the connections that have waited for a thread. At each tick. */
void server__unpark(struct server *s);
void server__unlisten(struct server *s);

#endif
