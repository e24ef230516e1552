/* In-process calls: a client of the RPC handlers that needs no connection.
 *
 * The JSON gateway and the Lock and Election services use them. Such a call passes the same checks
 * as one over gRPC. The client sends encoded request messages and pulls the responses at its own
 * pace, so a slow client holds back the handler as a slow connection does.
 *
 * All functions belong to the thread of the call's `struct rpc_thread`. The only callback,
 * `on_ready`, runs from a task of that thread's loop, never inside one of these functions. */
#ifndef RPC_TRANSPORT_LOCAL_H
#define RPC_TRANSPORT_LOCAL_H

#include "base/buf.h"
#include "rpc/rpc.h"

struct rpc_local;

/* The request of another API that a call serves. Log and audit lines show it instead. */
struct rpc_origin {
    const char *method; /* static; NULL: there is none */
    struct bytes user;
    struct bytes key;
    bool reads, deletes; /* neither: it puts */
    bool recursive;
};

/* Lets a client's later calls outlast its token, as a watch does. A call notes here for whom its
 * token was valid. Once the owner has set `admitted`, calls count as that user's, with the rights
 * of the moment, until the user is deleted or gets another password. */
struct rpc_login {
    struct buf user;
    uint64_t revision; /* of the auth state, at which the token was valid */
    bool admitted;
};

struct rpc_local_opts {
    size_t method; /* an index below rpc_method_count(); see rpc_method_find() */
    struct rpc_metadata metadata;
    struct bytes common_name; /* of the client, as net_common_name() returns it */
    /* Not 0: the caller has checked credentials or rights at this auth revision, and an access to
     * keys fails with E_AUTH_OLD_REVISION at a later one. */
    uint64_t auth_revision;
    struct rpc_login *login;  /* borrowed until the close; may be NULL */
    struct bytes address;     /* of that client, for log lines; may be empty */
    struct rpc_origin origin; /* borrows `user` until the close, `key` until the request */
    /* An E_... with which the first message fails at once. A caller that checks rights itself has
     * its denial logged and counted like any other in this way. */
    int refusal;
    /* This call is a bounded step of a deletion, a renewal, a read of one key or a wait that has
     * begun. The memory limit refuses it only if it is a large write. */
    bool unshed;
    /* There may be a response or the status to read, or the call accepts requests again. It may
     * use and close any call. */
    void (*on_ready)(void *arg);
    void *arg;
};

/* A response message or, when the handler produces it gradually, a part of one. */
struct rpc_piece {
    struct bytes bytes;
    bool first;
    bool last;
};

struct rpc_local_status {
    enum grpc_code code;
    struct bytes text; /* valid until rpc_local_close() */
    bool refused; /* by `metadata.failover`: it has had no effect, and belongs at another member */
    bool sent_away; /* by rpc_sends_away(): likewise, and an HTTP connection is closed instead */
};

/* Returns the index of a method ("etcdserverpb.KV", "Range"), which must have a row in rpc.def. */
size_t rpc_method_find(const char *service, const char *name);

/* Starts a call and gives it; rpc_local_close() frees it. Copies what `opts` points to.
 * Errors: E_NOMEM, or the E_... that refuses the call (E_NO_LEADER, E_MEMORY_LIMIT, ...). */
int rpc_local_open(struct rpc_thread *t, const struct rpc_local_opts *opts, struct rpc_local **out);

/* Logs and counts a call that fails with `opts->refusal`. Borrows `opts`. */
void rpc_local_refuse(struct rpc_thread *t, const struct rpc_local_opts *opts);

/* Frees the call, and cancels it if it has not ended. A NULL `l` is allowed. */
void rpc_local_close(struct rpc_local *l);

/* The client may have left. The call is still answered, but its write neither waits for an election
 * nor is repeated after one. A NULL `l` is allowed. */
void rpc_local_desert(struct rpc_local *l);

/* An HTTP client has ended its side of the connection. Scripts do that right after their request,
 * and go on waiting. One that has first waited for a tenth of an election timeout has given up:
 * then this deserts the call, and returns true. A NULL `l` is allowed. */
bool rpc_local_eof(struct rpc_local *l);

/* Lets `on_ready` run at the end of this round of the loop, whether or not there is news. */
void rpc_local_wake(struct rpc_local *l);

/* Returns false while the handler of a bidirectional stream wants no further request. */
bool rpc_local_sendable(const struct rpc_local *l);

/* Runs the handler on a request message (borrowed); the response may be readable on return. The
 * call must be sendable, and gets exactly one message unless it is bidirectional. A message for a
 * call that has ended is dropped. This resets the thread's scratch arena, so a handler that makes
 * an in-process call copies what it needs of its own request first. */
void rpc_local_send(struct rpc_local *l, struct bytes msg);

/* Ends the requests of a bidirectional stream. The call must be sendable. */
void rpc_local_close_send(struct rpc_local *l);

/* Reads the next piece, which is valid until the next read or the close. Returns 1 with a piece, 0
 * when the call has ended (see rpc_local_status(); after an error the last message may be
 * incomplete), or E_AGAIN when `on_ready` will report more. */
int rpc_local_read(struct rpc_local *l, struct rpc_piece *out);

/* Accounts for `bytes` more that the client holds of a response, in the member's budget for copies
 * (rpc/send/reader.h). Returns false if that much is not available. The release, or the close,
 * returns all that the client has held. */
bool rpc_local_hold_copy(struct rpc_local *l, size_t bytes);
void rpc_local_release_copy(struct rpc_local *l);

/* Reads as rpc_local_read(), but joins the pieces: returns 1 when `msg` holds a whole message. Pass
 * the same buffer again after E_AGAIN. Also fails as buf_put(). */
int rpc_local_read_message(struct rpc_local *l, struct buf *msg);

/* Returns the status of a call for which a read has returned 0. */
struct rpc_local_status rpc_local_status(const struct rpc_local *l);

#endif
