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
};

struct listener {
    struct server *s;
    struct net_listener *socket;
    const char *url;
    struct conn_face face;
    bool accepting;
};

struct network {
    struct conn_limits limits;
    struct server_tls tls;
    struct io_thread io[IO_THREADS_MAX];
    unsigned io_count;
    unsigned io_next;         /* round robin of new connections */
    atomic_size_t handed_out; /* accepted, and not yet with their io thread */
    struct listener listeners[LISTENERS_MAX];
    unsigned listener_count;
};

int server__listen(struct server *s, struct errmsg *em);
/* Lets connections in on listeners of this kind. */
int server__accept(struct server *s, bool clients, struct errmsg *em);
void server__unlisten(struct server *s);

#endif
