/* A client of an etcd cluster: endpoints, connections, balancing, retries, tokens.
 *
 * One thread, one loop. Calls are asynchronous below and waited for here: client_unary() and client_stream_next() run
 * the loop until their answer is there, so a program reads top to bottom. Connections are made when first needed, to all
 * endpoints at once; calls go round robin over those that are up, and wait (within their deadline) while none is.
 *
 * One function, client_retry(), tries again and logs in again. client/watch.h and client/lease.h
 * build on it. The gRPC proxy cannot wait, but shares the decisions: client/channel.h chooses the
 * endpoint, client/login.h says when to log in, and client_may_repeat() what is repeated. */
#ifndef CLIENT_CLIENT_H
#define CLIENT_CLIENT_H

#include <stdbool.h>
#include <stdint.h>

#include <protobuf-c/protobuf-c.h>

#include "base/alloc.h"
#include "base/arena.h"
#include "base/backoff.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/errmsg.h"
#include "base/upstream.h"

struct client;
struct grpc_status;
struct log;
struct net_dial_opts;
struct tls_certificate;
struct tls_opts;

enum { CLIENT_METADATA_MAX = 32 };

struct client_field {
    struct bytes name, value;
};

struct client_opts {
    const char *const
        *endpoints; /* host:port, http(s)://host:port, unix(s):path; borrowed for life */
    size_t endpoint_count;
    const char *user_agent;
    const struct client_field *metadata; /* added to every call; borrowed for life */
    size_t metadata_count;               /* at most CLIENT_METADATA_MAX */
    const char *token;                   /* sent as it is; NULL: none */
    const char *user; /* NULL: none; then with a password: client_login() gets a token */
    const char *password;
    const char *password_file; /* has that password, and is read again at each login; may be NULL */
    uint64_t keepalive_time_ns;
    uint64_t keepalive_timeout_ns;
    uint64_t dial_timeout_ns;  /* of the login; 0: none */
    uint64_t lookup_wait_ns;   /* for the endpoints' names, before that timeout starts */
    uint32_t send_bytes_max;   /* 0: 2 MiB */
    uint32_t recv_bytes_max;   /* 0: 2147483647 */
    const struct alloc *alloc; /* outlives the client */
    /* Files and rules for TLS; copied, but their texts are borrowed for life. An endpoint without a
     * scheme follows the first endpoint's, and otherwise uses TLS if this is not NULL. */
    const struct tls_opts *tls;
    /* A client with the same `tls`, which outlives this one and may be of another thread. If it has
     * a TLS context, that is used, and the files are not read again. Optional. */
    const struct client *shares_tls;
    /* Reports why an endpoint cannot be reached, once per reason: at once for TLS, otherwise when a
     * call has waited in vain for any endpoint. Optional. */
    void (*on_failure)(const char *endpoint, const char *why);
    /* Gets the end of each attempt of a call, with its trailers. Optional. */
    void (*on_status)(void *arg, const struct grpc_status *status);
    void *status_arg;
    const struct log *log; /* for the failure of a proxy, which on_failure gets too; may be NULL */
};

/* How a call ended. */
struct client_status {
    enum grpc_code code;
    char text[1024]; /* the server's words, or the client's own */
};

/* Returns the row of base/err.def with this code and text, and otherwise E_DEADLINE_EXCEEDED for a
 * timeout, E_CLOSED for Unavailable, and E_PROTO for the rest. Returns 0 for OK. The code Unknown
 * matches every row whose text begins with "etcdserver: ". */
int client_error(enum grpc_code code, struct bytes text);
int client_status_error(const struct client_status *st);
/* Sets `*st` to the code and text of `rc`, and returns `rc`. */
int client_status_set(struct client_status *st, int rc);

/* Gives a client, to be freed with client_free(); connects to nothing yet.
 * Errors: E_NOMEM; E_INVAL an endpoint that is too long; E_CONFIG a TLS file cannot be used. */
int client_new(const struct client_opts *opts, struct client **out, struct errmsg *em);
void client_free(struct client *c);

/* Fills in how the first endpoint is dialled, for other protocols on the same port. The result
 * lives as long as the client. */
void client_first_endpoint(const struct client *c, struct net_dial_opts *out);

/* Returns why the last attempt to connect to the first endpoint failed, or "". The text is valid
 * until the client is used again. */
const char *client_connect_failure(const struct client *c);

/* Describes the certificate of the first endpoint that expires first. Returns false if that
 * endpoint is not connected, or does not use TLS. */
bool client_server_certificate(const struct client *c, struct tls_certificate *out);

/* Waits until an endpoint is up. Errors, with `*st`: E_DEADLINE_EXCEEDED, E_INTR. */
int client_connect(struct client *c, uint64_t timeout_ns, struct client_status *st);

/* Reads what has arrived while the program did something else: answers pings, and notices closed
 * connections. Calls do this themselves after a pause. */
void client_poll(struct client *c);

/* Gets a token for user and password. Without both, or when the server has no authentication, nothing is done and 0
 * returned. Errors: as client_unary(). */
int client_login(struct client *c, struct client_status *st);

/* Returns how many tokens the client has received. */
uint64_t client_login_count(const struct client *c);

/* After which failures a request is repeated. Each includes the ones before it. The first two are
 * those of upstream's client (test/spec/cli-etcdctl.md 4.5), and end after 100 tries. */
enum client_repeat {
    CLIENT_REPEAT_REFUSED, /* the server has surely not begun it */
    CLIENT_REPEAT_READ,    /* the member or the connection is unavailable */
    CLIENT_REPEAT_STREAM,  /* the stream was reset or canceled, or has ended */
    CLIENT_REPEAT_ALWAYS   /* it has timed out, or failed without a reason */
};

/* How a call has failed. The code of a stream that has ended without an error is OK. */
struct client_failure {
    enum grpc_code code;
    struct bytes text;
    bool unprocessed; /* the server has surely not begun it */
    bool alone;       /* the client has no other endpoint */
};

/* Returns whether a call that is repeated as `repeat` says may be made again. Any thread. */
bool client_may_repeat(enum client_repeat repeat, const struct client_failure *f);

/* Decides about a stream that requires a leader, and has worked before, after a try that began at
 * `tried_ns` has ended with E_NO_LEADER. Members refuse new streams during an election, which their
 * open streams outlast, so this returns true, for another try, until an election has had its time.
 * `*until_ns` is the state; set it to 0 at first and after each success. Any thread. */
bool client_awaits_election(uint64_t *until_ns, uint64_t tried_ns, uint64_t now_ns);

/* A run of failures. The caller sets the first fields and zeroes the rest, again after each
 * success. */
struct client_retry {
    enum client_repeat repeat;
    uint64_t until_ns;    /* of the monotonic clock; 0: no limit */
    bool revision_exists; /* as in struct client_request */
    bool unprocessed;     /* of the last try: the server has surely not begun it */
    /* Set by client_retry(): */
    bool unsure; /* an earlier try may have been applied */
    unsigned tries, logins;
    struct backoff pause;
};

/* Judges the failure `rc` with the status `*st`. Returns 0 if the request should be made again,
 * after a new login or a pause; otherwise the error to report, with `*st`. That is
 * E_DEADLINE_EXCEEDED if `until_ns` has come, or E_INTR. */
int client_retry(struct client *c, struct client_retry *r, int rc, struct client_status *st);

/* Returns whether a member has refused a call, without acting on it, that another one may serve. */
bool client_try_elsewhere(enum grpc_code code, struct bytes text);

/* Returns whether a new login can cure `rc`: the client has a password, and
 * client_login_cures() says so. */
bool client_needs_login(const struct client *c, int rc);

struct client_request {
    const char *path; /* "/etcdserverpb.KV/Put" */
    struct bytes body;
    uint64_t timeout_ns; /* 0: none */
    bool read;           /* may be tried again */
    /* Of a unary call: replaces `read`, and makes the timeout that of each try. May be NULL. */
    struct client_retry *retry;
    bool require_leader;
    /* A member has reported the revision that this reads, so one that calls it a future revision
     * only lags, and the read is repeated. */
    bool revision_exists;
    bool
        wait_only; /* of a stream: the timeout is for finding a connection, not for the stream's life */
};

/* Does one unary call. Returns 0 with the message appended to `answer`, or an error with `*st`. */
int client_unary(struct client *c, const struct client_request *req, struct buf *answer,
                 struct client_status *st);

/* --- many calls at once -------------------------------------------------------------------------- */

/* How a call of client_start() ended; borrowed for the call of the function. */
struct client_result {
    int rc; /* as client_unary() returns it */
    struct client_status st;
    bool unprocessed; /* the server has surely not begun it: it may be started again */
    struct bytes answer;
};
typedef void (*client_done_fn)(void *arg, const struct client_result *r);

/* Starts a unary call; waits only while no connection is up. `done` is called once, by client_run(), unless the client is
 * freed before. The request's bytes are copied. Nothing is tried again.
 * Errors, with nothing started: as client_unary() with `*st`. */
int client_start(struct client *c, const struct client_request *req, client_done_fn done, void *arg,
                 struct client_status *st);

/* Waits until started calls have ended and calls their `done`, which may start others but not wait. Returns how many; E_AGAIN when
 * `timeout_ns` (0: none) went by; E_INTR. */
int client_run(struct client *c, uint64_t timeout_ns);

/* --- streams ------------------------------------------------------------------------------------- */

struct client_stream;

/* Opens a stream on one connection; waits until one is up. Gives `*out`, client_stream_close() ends it.
 * Errors: as client_unary(). */
int client_stream_open(struct client *c, const struct client_request *req, bool send_body,
                       struct client_stream **out, struct client_status *st);

/* Queues one message to send. Errors: E_NOMEM, E_TOOBIG, E_CLOSED. */
int client_stream_send(struct client_stream *s, struct bytes msg);

/* Waits for the next message: 1 and the message in `msg` (replaced); 0 when the stream has ended well; E_AGAIN when
 * `timeout_ns` (0: none) went by; E_TOOBIG beyond the bound of `msg`; or an error with `*st`. */
int client_stream_next(struct client_stream *s, uint64_t timeout_ns, struct buf *msg,
                       struct client_status *st);
/* As client_stream_next(), but decodes the message, which is valid until the stream is used again.
 * Returns 0 for a message, and E_EOF when the stream has ended well. */
int client_stream_receive(struct client_stream *s, const ProtobufCMessageDescriptor *type,
                          uint64_t timeout_ns, ProtobufCMessage **msg, struct client_status *st);
void client_stream_close(struct client_stream *s);

/* Ends the wait under way, or else the next one, with E_INTR and "context canceled". Any thread. */
void client_interrupt(struct client *c);
/* Forgets an interrupt that no wait has seen. */
void client_forget_interrupt(struct client *c);

/* The words that a user sees: etcd's own texts bare, others as `rpc error: code = C desc = TEXT`, the client's own
 * (deadline, cancel) bare. Writes into `out` of `cap` bytes. */
void client_status_text(const struct client_status *st, char *out, size_t cap);
/* "InvalidArgument", ...; static. */
const char *client_code_name(enum grpc_code code);

#endif
