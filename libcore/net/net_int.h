/* Inside net: the state of a loop and of a connection. */
#ifndef NET_NET_INT_H
#define NET_NET_INT_H

#include "base/buf.h"
#include "base/list.h"
#include "base/log_limit.h"
#include "net/net.h"
#include "os/thread.h"
#include "tls/session.h"

enum {
    NET_TLS_FIRST_BYTE = 22,                    /* the type of a handshake record */
    NET_TLS_OUTPUT_BYTES_MAX = 16 * 1024 * 1024 /* of one call: a handshake may list many CAs */
};

/* One call of tls_session_handshake(), with all that it reads and writes. */
struct net_step {
    struct tls_session *session;
    int fd;
    struct buf output;
    int io_error; /* of the socket or of `output` */
    int rc;
    struct errmsg em;
    uint64_t cpu_ns;
};

/* The thread that does one step at a time; it starts with the first. */
struct net_stepper {
    struct loop *loop;
    struct task done;      /* posted after each step */
    struct net_conn *conn; /* whose step it is; NULL once that has been taken */
    struct net_step step;
    struct latch ran;
    struct list link; /* in `queue` */
    struct thread_queue queue;
    struct thread thread;
    bool has_thread;
};

/* The TLS handshakes of one loop. */
struct net_handshakes {
    struct list all;   /* oldest first, which is the order of their deadlines */
    struct list ready; /* have input and wait for their step */
    size_t count, count_max;
    uint64_t timeout_ms;
    struct loop_timer *deadline;
    struct task turn;
    struct loop_timer *pause;
    struct net_stepper stepper;
    bool turn_pending;    /* `turn` is posted, or `pause` or a step runs */
    int64_t credit_ns;    /* time that steps may take now */
    uint64_t credited_ns; /* when the credit was last updated */
};

struct net_refusals {
    const struct log *log;
    const char *message;
    struct log_limit limit;
};

struct net {
    struct loop *loop;
    const struct alloc *alloc;
    struct list due; /* connections with work for the end of the round */
    struct task round_end;
    bool round_end_posted;
    size_t conn_count;
    const struct sock_addr *source; /* of dials; NULL: any */
    uint8_t *read_buffer;           /* NET_READ_BYTES */
    uint8_t *tls_scratch;           /* NET_READ_BYTES, from the first TLS connection on */
    struct buf tls_output;          /* records of the session being called; empty in between */
    struct net_handshakes handshakes;
    struct net_refusals refusals;
    struct log_limit proxy_reports;
};

/* Bytes that wait for the socket, as a list of copied or shared pieces. */
struct net_queue {
    struct list pieces;
    size_t bytes;
};

struct net_tls {
    struct tls_context *context;
    struct tls_session *session; /* from the first step of the handshake on */
    struct net_queue sealed;     /* records that the socket has not taken yet */
    struct bytes input;          /* records that are being decrypted */
    struct net_step *step;       /* while set, the session and the socket are the step's */
};

enum net_state {
    NET_DIALING, /* resolving or connecting */
    NET_HANDSHAKING,
    NET_STARTING, /* the socket is connected; opened() is still to come */
    NET_OPEN,
    NET_ENDED /* closed() was called, or net_close() */
};

/* How a dial has connected, if the environment names a proxy for its target. */
struct net_route {
    enum { NET_ROUTE_NO_CHOICE, NET_ROUTE_DIRECT, NET_ROUTE_TUNNEL } kind;
    uint32_t target; /* see net__target_of() */
    uint64_t opened_ns;
};

struct net_conn {
    struct list due_link; /* alone unless in the net's `due` list */
    struct net *net;
    const struct net_handler *handler;
    void *arg;
    enum net_state state;
    int fd;
    struct loop_watch *watch;
    struct net_dial *dial;           /* while NET_DIALING */
    struct net_handshake *handshake; /* until the TLS handshake has ended */
    struct net_tls *tls;             /* NULL: plain text */
    struct net_queue queue;
    struct net_route route;
    int error;          /* the first failure, which closed() reports */
    char *why;          /* its message, or NULL for the error's own text */
    uint32_t lookup_ms; /* of the dial, once that has ended */
    bool accepted;      /* not dialled */
    bool has_input;     /* something has been received */
    bool output_ended;
    bool reading;  /* the owner wants received() */
    bool eof;      /* the input has ended */
    bool blocked;  /* output waits for the socket to become writable */
    bool in_event; /* net_close() must leave the memory to serve() */
    bool released; /* net_close() was called during the event */
};

/* net_conn.c */

/* Gives a connection without a socket, or NULL. */
struct net_conn *net__conn_new(struct net *n, const struct net_handler *handler, void *arg);
/* Takes the connected socket `fd`, also on error, and starts the handshake or schedules
 * opened(). */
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

/* Hands parts to the socket as they are and returns how many bytes it took. */
size_t net__transmit(struct net_conn *c, const struct bytes *parts, size_t count);

/* net_tls.c */

/* Makes `c` a TLS connection. Errors: E_NOMEM. */
int net__tls_new(struct net_conn *c, struct tls_context *context);
/* Creates the session. Errors: those of tls_session_new(). */
int net__tls_start(struct net_conn *c, const char *host, struct errmsg *em);
/* Sends the closing notice if the connection is healthy and idle. */
void net__tls_shutdown(struct net_conn *c);
void net__tls_free(struct net_conn *c);
/* Sends or queues the records that the last call of the session has produced. */
void net__tls_transmit(struct net_conn *c);
/* The same before the connection ends: tries once, and records no failure, which would replace the
 * reason for the end. */
void net__tls_transmit_last(struct net_conn *c);
/* Reads once and decrypts into the net's read buffer. `*got` starts at 0 and may grow even if an
 * error is returned; `*more` tells that the socket may hold more. Errors: those of sock_read();
 * E_PROTO or E_CLOSED, with `em`. */
int net__tls_read(struct net_conn *c, size_t *got, bool *more, struct errmsg *em);
/* Encrypts and transmits the first bytes of the parts; returns how many. */
size_t net__tls_write(struct net_conn *c, const struct bytes *parts, size_t count);

/* net_handshake.c */

int net__handshakes_init(struct net *n);
void net__handshakes_deinit(struct net *n);
/* Prepares TLS for a connection without a socket; `host` is the server's, when dialling.
 * Errors: E_NOMEM. */
int net__handshake_new(struct net_conn *c, struct tls_context *context, struct bytes host,
                       bool plain_too);
/* Starts the handshake on the connected socket. */
void net__handshake_begin(struct net_conn *c);
bool net__handshake_wants_input(const struct net_conn *c);
/* The socket is readable. */
void net__handshake_input(struct net_conn *c);
void net__handshake_free(struct net_conn *c);

/* net_step.c */

/* Lends the session and the socket of `c` to `s`, until net__step_end(). */
void net__step_begin(struct net_step *s, struct net_conn *c);
void net__step_run(struct net_step *s); /* any thread */
void net__step_end(struct net_conn *c);
/* Begins a step and has it run; `done` of the one before must have been called. If no thread can be
 * started, it runs here. */
void net__stepper_start(struct net_stepper *w, struct net_conn *c);
/* Waits for the step and returns its connection, or NULL if that was taken before. */
struct net_conn *net__stepper_take(struct net_stepper *w);
void net__stepper_deinit(struct net_stepper *w);

/* net_refuse.c */

/* Logs why an accepted connection is refused. */
void net__refuse(struct net_conn *c, const char *remote, int rc, const char *why);
/* Writes an HTTP/1.0 error with `hint` to a client that is being refused: in plain text before a
 * TLS handshake, encrypted after one. */
void net__send_hint(struct net_conn *c, const char *hint);
/* Refuses a plain connection whose `first` bytes are TLS; returns whether it did. */
bool net__refuse_if_tls(struct net_conn *c, struct bytes first);

/* net_dial.c */

/* Abandons the dial, if one is in progress. */
void net__dial_free(struct net_conn *c);

/* net_dead_end.c */

/* For a connection that ends: blames its route if it has failed or waited without any input. */
void net__judge_route(struct net_conn *c);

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
