/* Inside net: the state of a loop and of a connection. */
#ifndef NET_NET_INT_H
#define NET_NET_INT_H

#include "base/list.h"
#include "net/net.h"

struct net {
    struct loop *loop;
    const struct alloc *alloc;
    struct list due; /* connections with work for the end of the round */
    struct task round_end;
    bool round_end_posted;
    size_t conn_count;
    uint8_t *read_buffer; /* NET_READ_BYTES */
};

/* Bytes that wait for the socket, as a list of copied or shared pieces. */
struct net_queue {
    struct list pieces;
    size_t bytes;
};

enum net_state {
    NET_DIALING,  /* resolving or connecting */
    NET_STARTING, /* the socket is connected; opened() is still to come */
    NET_OPEN,
    NET_ENDED /* closed() was called, or net_close() */
};

struct net_conn {
    struct list due_link; /* alone unless in the net's `due` list */
    struct net *net;
    const struct net_handler *handler;
    void *arg;
    enum net_state state;
    int fd;
    struct loop_watch *watch;
    struct net_dial *dial; /* while NET_DIALING */
    struct net_queue queue;
    int error;     /* the first failure, which closed() reports */
    char *why;     /* its message, or NULL for the error's own text */
    bool reading;  /* the owner wants received() */
    bool eof;      /* the input has ended */
    bool blocked;  /* output waits for the socket to become writable */
    bool in_event; /* net_close() must leave the memory to net__leave() */
    bool released; /* net_close() was called during the event */
};

/* net_conn.c */

/* Gives a connection without a socket, or NULL. */
struct net_conn *net__conn_new(struct net *n, const struct net_handler *handler, void *arg);
/* Takes the connected socket `fd`, also on error, and schedules opened(). */
int net__attach(struct net_conn *c, int fd);
/* Has the connection served at the end of the round. */
void net__schedule(struct net_conn *c);
/* Records the first failure and schedules closed(). `why` may be NULL. Returns `rc`. */
int net__fail(struct net_conn *c, int rc, const char *why);
/* Makes the watch ask for the events that the connection's state needs. */
void net__arm(struct net_conn *c);

/* net_send.c */

/* Writes queued bytes, a bounded amount, and sets `blocked` if some remain. */
void net__flush(struct net_conn *c);

/* net_dial.c */

/* Abandons the dial, if one is in progress. */
void net__dial_free(struct net_conn *c);

/* net_queue.c */

void net__queue_init(struct net_queue *q);
/* Appends `data`: by reference if `owner` is given and that pays, else as a copy.
 * Errors: E_NOMEM, E_TOOBIG. */
int net__queue_put(struct net_queue *q, const struct alloc *alloc, struct rcbuf *owner,
                   struct bytes data);
/* Fills `parts` with the first pieces and returns their number. */
size_t net__queue_peek(const struct net_queue *q, struct bytes parts[SOCK_PARTS_MAX]);
/* Removes the first `bytes` bytes. */
void net__queue_drop(struct net_queue *q, const struct alloc *alloc, size_t bytes);

#endif
