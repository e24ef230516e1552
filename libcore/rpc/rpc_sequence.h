/* Inside rpc: a sequence is a sequence of in-process calls that a handler makes for its client.
 *
 * The calls carry the client's token and CommonName, so they have the client's permissions. An
 * sequence outlives a client that goes away, and its rights too, to delete a key that it created.
 * It runs one call at a time. A function that starts a step or ends the sequence may free it, so it
 * must be the last thing that a handler or a step does. */
#ifndef RPC_RPC_SEQUENCE_H
#define RPC_RPC_SEQUENCE_H

#include "base/errmsg.h"
#include "lock/lock.h"
#include "rpc/rpc_int.h"
#include "rpc/rpc_local.h"

struct rpc_sequence;

/* One kind of call. */
struct rpc_step {
    const char *service;
    const char *method;
    const ProtobufCMessageDescriptor *response;
    /* Gets each response, which is valid until the next one. It starts a step or ends the sequence;
     * for a stream it may also return to wait for more. */
    void (*on_response)(struct rpc_sequence *seq, const void *response);
    /* The call has failed (see `code` and `error`), or the client has gone. NULL ends the sequence
     * with that error. */
    void (*on_failure)(struct rpc_sequence *seq);
    bool completes;  /* it goes on when the client has gone */
    bool repeatable; /* it is tried again after a timeout, or an error with the code Unavailable */
};

struct rpc_sequence {
    struct rpc_thread *t;
    struct rpc_call *c; /* NULL once the client's call is freed */
    struct rpc_metadata metadata;
    struct bytes common_name;
    char address[RPC_REMOTE_BYTES_MAX]; /* of the client */
    struct arena arena;                 /* lives as long as the sequence */

    const struct rpc_step *step;
    struct rpc_local *call;
    unsigned tries;
    bool paused;         /* set by a step: it cannot handle the response yet */
    const void *current; /* the response that was read last */
    struct buf request;  /* the caller fills it before it starts a step */
    struct buf response;
    struct arena decoded;
    enum grpc_code code; /* of the first failure */
    struct errmsg error;
    bool passing; /* the latest failure was a timeout or Unavailable */
    bool denied;  /* it was about the caller's token or rights */

    /* The state of the Lock and Election services. */
    struct lock_claim claim;
    struct bytes name;
    struct bytes value;
    bool campaign;
    Etcdserverpb__ResponseHeader header; /* of the enqueue */
    int64_t checked_revision;            /* of the latest read of the queue */
    bool watches_own_key;
    unsigned withdrawals;    /* that have failed */
    struct buf leader_key;   /* of an observer; empty without a leader */
    int64_t leader_revision; /* the mod revision that was reported last */
    size_t event_at;         /* the next event of the current response */
};

/* Gives a sequence that belongs to `c`, with copies of `name` and `value` and a claim for `lease`.
 * Without memory it ends the call and returns NULL. The method's drop is rpc__sequence_drop(). */
struct rpc_sequence *rpc__sequence_new(struct rpc_call *c, ProtobufCBinaryData name, int64_t lease,
                                       ProtobufCBinaryData value);

/* Returns whether the client is still there. */
bool rpc__sequence_wanted(const struct rpc_sequence *seq);

/* Empties and returns the buffer for the next request. */
struct buf *rpc__sequence_request(struct rpc_sequence *seq);

/* Cancels the current call and sends the request in a call of `step`. `rc` is the result of
 * building the request: if it is an error, the step fails with it. */
void rpc__sequence_start(struct rpc_sequence *seq, const struct rpc_step *step, int rc);

/* Ends a pause: the step gets the same response again. */
void rpc__sequence_resume(struct rpc_sequence *seq);

/* Records a failure, unless there has been one. */
void rpc__sequence_set_error(struct rpc_sequence *seq, enum grpc_code code, struct bytes text);

/* Ends the client's call with the recorded failure; the sequence continues without a client. */
void rpc__sequence_report(struct rpc_sequence *seq);

/* End the sequence and the client's call: with a response, or with the recorded failure. */
void rpc__sequence_reply(struct rpc_sequence *seq, const ProtobufCMessage *response);
void rpc__sequence_fail(struct rpc_sequence *seq);

/* Waits until `seq->claim` owns the lock, and replies as Lock or as Campaign (rpc_lock.c). */
void rpc__contend(struct rpc_sequence *seq);

#define RPC_NO_BYTES ((ProtobufCBinaryData){0, NULL})

static inline ProtobufCBinaryData rpc__binary(struct bytes s)
{
    return (ProtobufCBinaryData){s.len, (uint8_t *)(uintptr_t)s.data};
}

#endif
