/* The Lock and Election services, as sequences of in-process calls.
 *
 * The store knows nothing of locks. A claim is a key below the lock's name, with the client's
 * lease, and the oldest such key owns the lock (lock/lock.h). So the handler of Lock or Campaign
 * acts as a client of its own member: it puts its key, watches until the older keys are gone, and
 * responds. lock.c has these steps. election.c adds the owner's value, and the calls that change
 * and observe it.
 *
 * A handler cannot block its I/O thread. A sequence therefore makes one call at a time, and names
 * the step that continues with the response. The calls carry the client's token and CommonName, and
 * so have the client's permissions. After the first response, the token need not stay valid
 * (struct rpc_login).
 *
 * If the client leaves or a step fails, its key would block all later claims. A sequence can
 * therefore outlive the client's connection and permissions, in order to delete a key that it
 * created.
 *
 * A wait lasts as long as on upstream. Its calls require no leader, even if the client's does.
 * A repeatable step that the member refuses is parked until the member serves again: always if the
 * step `completes`, and otherwise while the member only waits for its disk.
 *
 * A function that starts a step or ends the sequence may free the sequence, so such a call must be
 * the last action of a handler or a step.
 *
 * Thread: the I/O thread of the client's call. */
#ifndef RPC_LOCK_SEQUENCE_H
#define RPC_LOCK_SEQUENCE_H

#include "base/errmsg.h"
#include "lock/search.h"
#include "rpc/rpc_int.h"
#include "rpc/transport/local.h"

struct rpc_sequence;

/* One step of a sequence: the method to call, and the callbacks for the outcome. */
struct rpc_step {
    const char *service;
    const char *method;
    const ProtobufCMessageDescriptor *response;
    /* Receives each response, which stays valid until the next response. Must start a step or end
     * the sequence; for a stream, may also just return to wait for more. */
    void (*on_response)(struct rpc_sequence *seq, const void *response);
    /* Called if the call has failed (see `code` and `error`) or the client has gone. If NULL, the
     * sequence ends with that error. */
    void (*on_failure)(struct rpc_sequence *seq);
    bool completes;  /* the step continues after the client has gone */
    bool repeatable; /* the step is retried after a timeout or the code Unavailable */
};

struct rpc_sequence {
    struct rpc_thread *t;
    struct rpc_call *c; /* NULL once the client's call is freed */
    struct rpc_metadata metadata;
    struct bytes common_name;
    struct rpc_login login;
    char address[RPC_REMOTE_BYTES_MAX]; /* of the client */
    struct arena arena;                 /* lives as long as the sequence */

    const struct rpc_step *step;
    struct rpc_local *call; /* NULL while the step is parked */
    struct list parked;
    unsigned tries;
    bool paused;         /* set by a step that cannot handle the response yet */
    const void *current; /* the response that was read last */
    struct buf request;  /* filled by the caller before a step starts */
    struct buf response;
    struct arena decoded;
    enum grpc_code code; /* of the first failure */
    struct errmsg error;
    bool passing;   /* the latest failure was a timeout or Unavailable */
    bool denied;    /* the latest failure concerned the client's token or permissions */
    bool compacted; /* the latest failure was that of a read at a compacted revision */
    bool unshed; /* it has a place in a queue or a watcher, which the memory limit must not take */

    /* The state of the Lock and Election services. */
    struct lock_claim claim;
    struct bytes name;
    struct bytes value;
    bool contends; /* it is a Lock or Campaign, which a client may repeat */
    bool admitted; /* the member served when that call began */
    bool campaign;
    struct lock_search search;
    Etcdserverpb__ResponseHeader header; /* of the latest read of the queue */
    int64_t kept_revision;               /* the mod revision of a key that a withdrawal has kept */
    struct rpc_renewal *renewal;         /* NULL unless the sequence has granted the lease itself */
    bool watches_own_key;
    unsigned withdrawals;    /* the number of failed withdrawals */
    struct buf leader_key;   /* of an observer; empty without a leader */
    int64_t leader_revision; /* the mod revision that was reported last */
    size_t event_at;         /* the next event of the current response */
};

/* Gives a sequence that belongs to `c`, with copies of `name` and `value` and a claim for `lease`.
 * Without memory, fails `c` and returns NULL. The method's row in rpc.def must name
 * rpc__sequence_drop(). */
struct rpc_sequence *rpc__sequence_new(struct rpc_call *c, ProtobufCBinaryData name, int64_t lease,
                                       ProtobufCBinaryData value);

/* Returns whether the client is still there. */
bool rpc__sequence_wanted(const struct rpc_sequence *seq);

/* Empties and returns the buffer for the next request. */
struct buf *rpc__sequence_request(struct rpc_sequence *seq);

/* Cancels the current call, and sends the request in a new call for `step`. `rc` is the result of
 * building the request; if negative, the step fails with that error. */
void rpc__sequence_start(struct rpc_sequence *seq, const struct rpc_step *step, int rc);

/* Starts `step`, a Range, with the next request of `seq->search`. */
void rpc__sequence_search(struct rpc_sequence *seq, const struct rpc_step *step);

/* Passes the response of such a step to the search, and returns true if the search has ended.
 * Otherwise it has started the step again or failed it, which may have freed the sequence. */
bool rpc__sequence_found(struct rpc_sequence *seq, const Etcdserverpb__RangeResponse *response);

/* Gives a call of the sequence's client, beside its steps. Errors: as rpc_local_open(). */
int rpc__sequence_call(struct rpc_sequence *seq, size_t method, void (*on_ready)(void *arg),
                       void *arg, struct rpc_local **out);

/* Starts the failed step again once the member's outlook is no longer `outlook`. */
void rpc__sequence_park(struct rpc_sequence *seq, enum rpc_outlook outlook);

/* Ends a pause: the step gets the same response again. */
void rpc__sequence_resume(struct rpc_sequence *seq);

/* Records a failure. Only the first failure is kept. */
void rpc__sequence_set_error(struct rpc_sequence *seq, enum grpc_code code, struct bytes text);

/* Ends the client's call with the recorded failure; the sequence continues without a client. */
void rpc__sequence_report(struct rpc_sequence *seq);

/* End the sequence and the client's call: with a response, or with the recorded failure. */
void rpc__sequence_reply(struct rpc_sequence *seq, const ProtobufCMessage *response);
void rpc__sequence_fail(struct rpc_sequence *seq);

/* Waits until `seq->claim` owns the lock, and replies as Lock or as Campaign (lock.c). */
void rpc__contend(struct rpc_sequence *seq);

#define RPC_NO_BYTES ((ProtobufCBinaryData){0, NULL})

#endif
