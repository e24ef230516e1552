/* A call from the proxy to the cluster.
 *
 * It waits for a connection, and is repeated on another endpoint when that is safe. Its owner keeps
 * it in a slot, which is cleared before the last event. Events come only from the loop, never from
 * inside a function of this header, and may call any of them. */
#ifndef PROXY_FORWARD_H
#define PROXY_FORWARD_H

#include "grpc/grpc_failover.h"

struct forward;
struct proxy;

/* The metadata of a client that is passed on. The proxy's own calls have none. */
struct origin {
    struct bytes token;
    struct bytes api_version;
    struct bytes trace_parent;
    bool needs_leader;
    enum grpc_failover failover; /* how the client can be sent to another proxy */
    enum grpc_library library;
};

/* Copies `text` to `*space`, which it advances, and returns the copy. */
struct bytes proxy__store(struct bytes text, uint8_t **space);
/* Returns the bytes that a copy of `o` needs. */
size_t proxy__origin_bytes(const struct origin *o);
/* Returns a copy of `o` whose texts are stored at `space`. */
struct origin proxy__origin_copy(const struct origin *o, uint8_t *space);

/* How a call ended; borrowed for the event. */
struct outcome {
    enum grpc_code code;
    struct bytes text;
    struct bytes response; /* of a unary call that succeeded, unless it came in pieces */
    bool uncertain;        /* it failed, but may have been executed or may still be */
    bool unreachable;      /* it was impatient, and found no connection */
    uint64_t tried_ns;     /* with E_NO_LEADER: when the first attempt that ended so began */
};

/* Returns whether the call failed with the status of the error `rc`. */
bool proxy__failed_with(const struct outcome *o, int rc);
/* These return what client_login_cures() and, for a stream, client_may_repeat() decide. */
bool proxy__needs_login(const struct outcome *o, bool had_token);
bool proxy__may_resume(const struct proxy *p, const struct outcome *o);
/* Returns whether a stream that has worked, and now lacks a leader, should be tried again. The
 * state `*until_ns` is that of client_awaits_election(). */
bool proxy__awaits_election(uint64_t *until_ns, const struct outcome *o);

struct forward_events {
    void (*end)(void *arg, const struct outcome *o);
    /* Streams: a response, borrowed for the event. */
    void (*message)(void *arg, struct bytes msg);
    /* Bidirectional streams: proxy__forward_writable() has become true, also the first time. */
    void (*writable)(void *arg);
    /* Optional: gets a response above FORWARD_WHOLE_BYTES_MAX, or in a stream a much smaller one,
     * as it arrives. `at` is the offset of `piece` in the `len` bytes of the response. */
    void (*piece)(void *arg, uint64_t len, uint64_t at, struct bytes piece);
};

enum { FORWARD_WHOLE_BYTES_MAX = 4 * 1024 * 1024 };

struct forward_opts {
    const char *path; /* borrowed for the life of the proxy */
    enum grpc_kind kind;
    const struct origin *origin; /* copied; NULL: no token or other metadata */
    struct bytes request;        /* copied; unused for GRPC_BIDI */
    uint64_t deadline_ns;        /* 0 or GRPC_NEVER: none */
    bool read;                   /* may be repeated even if it was executed */
    bool contends;               /* for a lock, so its cancellation must not be delayed */
    bool impatient;              /* fails after a few seconds without any connection */
    bool own; /* has the proxy's own token instead of `origin`; it must hold no client's request */
    bool needs_leader;    /* even if `origin` does not, or the call has none */
    bool avoids_silent;   /* if the deadline passes, other endpoints are preferred for a while */
    int64_t revision_min; /* unary: a response with a lower revision is not accepted */
    const struct forward_events *events;
    void *arg;
};

/* Starts a call and stores it in `*slot`, which must be NULL and must stay in place.
 * Errors, with nothing started: E_NOMEM; E_BUSY too many bytes are in flight. */
int proxy__forward(struct proxy *p, const struct forward_opts *opts, struct forward **slot);

/* Cancels the call in `*slot`, if there is one, and clears the slot. No event follows. */
void proxy__forward_cancel(struct forward **slot);

/* Bidirectional streams. A message must be sent only after the stream was found writable; a
 * failure to queue it ends the call. `f` may be NULL, which is never writable. */
bool proxy__forward_writable(struct forward *f);
void proxy__forward_send(struct forward *f, struct bytes msg);

/* Stops or resumes the responses, and with them the server. `f` may be NULL. */
void proxy__forward_hold(struct forward *f, bool held);

#endif
