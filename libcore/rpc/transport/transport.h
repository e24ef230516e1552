/* The call interface: how a handler reaches its client, whichever way the call arrived.
 *
 * Each method has one handler, but two kinds of client. A gRPC client has an HTTP/2 stream
 * (grpc.c). The JSON gateway, the v2 API and the Lock and Election services call from within the
 * process (local.h). A transport hides that difference, so both kinds pass the same checks, get the
 * same errors and count in the same metrics.
 *
 * The interface has two directions. A transport reports what its client does through the
 * rpc__call_... functions: the call begins, a message arrives, there is room to send, or the client
 * has gone. A handler responds through the rpc__send... functions, which go to the transport's
 * table of functions.
 *
 * A client can leave while its call waits for the member. The call then lives on until the wait
 * comes back, but `c->call` is NULL, and the handler must not send.
 *
 * Thread: the call's I/O thread. */
#ifndef RPC_TRANSPORT_TRANSPORT_H
#define RPC_TRANSPORT_TRANSPORT_H

#include "rpc/rpc.h"

struct rpc_call;
struct rpc_method;

/* Each function has the contract of the grpc_call_... function of that name in grpc/grpc.h, or of
 * the rpc__... function below. */
struct rpc_transport {
    int (*send_parts)(struct rpc_call *c, const struct grpc_part *parts, size_t count);
    int (*send_source)(struct rpc_call *c, const struct grpc_source *source);
    /* Pulls a source again that has returned E_AGAIN. `call` is what `c->call` was; it stays valid
     * until the source is released. */
    void (*wake_source)(struct rpc_thread *t, void *call);
    bool (*writable)(struct rpc_call *c);
    void (*set_queue)(struct rpc_call *c, size_t bytes);
    void (*hold)(struct rpc_call *c);
    void (*release)(struct rpc_call *c);
    void (*output)(struct rpc_call *c);
    void (*finish)(struct rpc_call *c, enum grpc_code code, struct bytes text);
    void (*reset)(struct rpc_call *c);
    /* Refuses a call that has had no effect, so that its client goes to another member. */
    void (*send_away)(struct rpc_call *c);
    void (*address)(const struct rpc_call *c, char out[RPC_REMOTE_BYTES_MAX]);
    struct bytes (*common_name)(const struct rpc_call *c);
    bool refuses_midway; /* it can end a half-sent response so that the client repeats the call */
};

/* --- for handlers ----------------------------------------------------------------------------- */

/* Queue one response message. Errors, with nothing sent: E_AGAIN the call is not writable, E_NOMEM,
 * E_TOOBIG. rpc__send_source() takes the source only on success. */
int rpc__send(struct rpc_call *c, struct bytes msg);
int rpc__send_parts(struct rpc_call *c, const struct grpc_part *parts, size_t count);
int rpc__send_source(struct rpc_call *c, const struct grpc_source *source);

/* Returns true if a source that meets damage makes the client repeat the call. */
bool rpc__source_may_repeat(const struct rpc_call *c);

/* Returns false while the client has too much to read; `c->on_writable` runs when that is over. */
bool rpc__writable(struct rpc_call *c);

/* Sets how many bytes may be queued before the call stops being writable. */
void rpc__set_queue(struct rpc_call *c, size_t bytes);

/* Pause and resume the request messages of a bidirectional stream. rpc__release() may deliver
 * messages, and so end the call, before it returns. */
void rpc__hold(struct rpc_call *c);
void rpc__release(struct rpc_call *c);

/* Schedules the delivery of what is queued on the call in this round of the loop. */
void rpc__output(struct rpc_call *c);

/* Writes the client's address for log lines; leaves `out` unchanged when it is unknown. */
void rpc__address(const struct rpc_call *c, char out[RPC_REMOTE_BYTES_MAX]);

/* Returns the CommonName of the client's verified certificate, valid until the call ends. It is
 * empty without a certificate, and for every request of the JSON gateway. */
struct bytes rpc__common_name(const struct rpc_call *c);

/* --- for transports --------------------------------------------------------------------------- */

/* Admits a call and gives it, with `method`, the metadata and `t` set; the transport sets
 * `transport` and `call` next. Borrows `metadata`. `unshed` is as in struct rpc_local_opts.
 * Errors: the E_... to refuse the call with. */
int rpc__call_begin(struct rpc_thread *t, const struct rpc_method *method,
                    const struct rpc_metadata *metadata, bool unshed, struct rpc_call **out);

/* Runs the handler on a request message (borrowed). The call may have ended on return. */
void rpc__call_message(struct rpc_call *c, struct bytes msg);

/* Reports that the client of a stream will send no more. The call may have ended on return. */
void rpc__call_half_close(struct rpc_call *c);

/* Ends a call whose client has gone; `code` is for the metrics. The transport is not used again. */
void rpc__call_cancel(struct rpc_call *c, enum grpc_code code);

/* Reports that a call which was not writable is writable again. */
void rpc__call_writable(struct rpc_call *c);

/* Prepare the thread's part of each transport. */
void rpc__grpc_init(struct rpc_thread *t);
void rpc__local_init(struct rpc_thread *t);

#endif
