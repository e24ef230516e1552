/* Inside client: the client's state, and one call in flight. */
#ifndef CLIENT_CLIENT_INT_H
#define CLIENT_CLIENT_INT_H

#include <stdatomic.h>

#include "base/list.h"
#include "client/channel.h"
#include "client/client.h"
#include "client/login.h"

struct client {
    struct client_opts opts;
    struct loop *loop;
    struct grpc_pool *pool;
    struct client_channel channel;
    struct client_user user;
    struct net *net;
    struct tls_context *tls; /* NULL without TLS, or if the channel has that of `shares_tls` */
    uint8_t *pull_buffer;    /* GRPC_PULL_BYTES, lent to the connection being written */
    struct loop_timer *wait_timer;
    struct list pending; /* of struct pending: started, not ended */
    struct list ended;   /* of struct pending: to be told */
    uint64_t ran_ns;     /* when the loop last ran */
    bool logging_in;     /* the old token is not sent */
    bool timed_out;
    bool was_connected;
    atomic_bool interrupted;
};

struct client_stream {
    struct client *c;
    struct grpc_client_call *call; /* NULL: ended */
    struct client_link *link;      /* likewise */
    bool notes_silence;            /* its member is avoided if its deadline passes */
    struct buf *answer;            /* of a unary call: where its message goes */
    struct list messages; /* of struct message, of a stream: whole, and not asked for yet */
    size_t queued_bytes;
    size_t message_bytes_max; /* the bound of the buffer that the reader gave last */
    struct message *filling;  /* the next one, of which more is to come */
    struct list spares;       /* of struct message: to be used again */
    unsigned spare_count;
    struct buf received; /* of client_stream_receive(), and decoded into `arena` */
    struct arena arena;
    bool held; /* the server waits, since too much is queued here */
    bool ended;
    bool unprocessed; /* the server has surely not begun it */
    struct client_status status;
};

/* A call of client_start(). */
struct pending {
    struct list link; /* first */
    struct client_stream s;
    struct buf answer;
    client_done_fn done;
    void *arg;
};

/* What unary calls and those of client_start() share (client.c). */
void client__stream_init(struct client_stream *s, struct client *c);
void client__stream_deinit(struct client_stream *s);
int client__find_endpoint(struct client *c, uint64_t deadline_ns, struct client_link **out,
                          struct client_status *st);
/* Starts the call and sends its one message. `async`: its end is told by client__on_async_end(). */
int client__start_unary(struct client_stream *s, const struct client_request *req, bool async,
                        uint64_t deadline_ns, struct client_status *st);
/* Encodes and queues a message of a stream; the end of the stream is left for the reader to
 * find. */
int client__stream_send(struct client_stream *s, const ProtobufCMessage *msg);
/* Consumes an interrupt. Returns E_INTR with `*st` if there was one, and otherwise 0. */
int client__interrupted(struct client *c, struct client_status *st);
/* Runs the loop until `until_ns`. Returns as client__interrupted(). */
int client__pause(struct client *c, uint64_t until_ns, struct client_status *st);
/* Makes one try of a unary call. */
int client__unary_once(struct client *c, const struct client_request *req, uint64_t deadline_ns,
                       struct buf *answer, struct client_status *st, bool *unprocessed);
/* Returns the time at which a timeout ends; GRPC_NEVER for 0. */
uint64_t client__deadline(const struct client *c, uint64_t timeout_ns);
void client__on_async_end(struct client_stream *s);
void client__drop_pending(struct client *c);

/* Opens the channel and makes its TLS context. Errors: as client_new(). */
int client__open_channel(struct client *c, struct errmsg *em);
/* Waits as client__wait() for a change of the endpoints, and reports why they are down when the
 * deadline passes or, without one, when the first connection takes long. */
bool client__wait_for_endpoint(struct client *c, uint64_t deadline_ns);
/* Waits up to `lookup_wait_ns` while no endpoint is up and the name of one is being looked up. */
void client__await_lookups(struct client *c);
/* Something changed that a waiting call may want to see. */
void client__wake(struct client *c);
uint64_t client__now(const struct client *c);

/* Runs the loop until something happened or `deadline_ns` is reached: false then. */
bool client__wait(struct client *c, uint64_t deadline_ns);

#endif
