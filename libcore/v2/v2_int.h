/* Inside v2. Unless noted, everything belongs to the io thread of its `struct v2`.
 *
 * A function that replies, or that starts a call, may free the exchange: it must be the last use of
 * the exchange in its caller. */
#ifndef V2_V2_INT_H
#define V2_V2_INT_H

#include "auth/auth.h"
#include "base/err.h"
#include "base/json_write.h"
#include "base/map.h"
#include "etcdserverpb.pb-c.h"
#include "rpc/rpc_http.h"
#include "rpc/transport/local.h"
#include "v2/request.h"
#include "v2/txn.h"
#include "v2/v2.h"

#define V2_NS_PER_S INT64_C(1000000000)

enum {
    V2_BUFFER_BYTES_MAX = INT32_MAX, /* upstream's limit for a v3 response */
    V2_LOGINS_MAX = 256,
    V2_DIGEST_BYTES = 32
};

enum v2_rpc {
    V2_RPC_RANGE,
    V2_RPC_TXN,
    V2_RPC_WATCH,
    V2_RPC_AUTHENTICATE,
    V2_RPC_MEMBER_ADD,
    V2_RPC_MEMBER_REMOVE,
    V2_RPC_MEMBER_UPDATE,
    V2_RPCS
};

struct v2 {
    struct v2_opts opts;
    const struct alloc *alloc;
    const struct alloc *pool; /* for the small blocks of each exchange */
    struct http1_handler handler;
    struct map_u64 exchanges; /* by the address of their connection */
    size_t methods[V2_RPCS];
    bool draining;
    struct v2_feed *feed;       /* NULL until the first wait */
    struct v2_sweeper *sweeper; /* NULL on all threads but one */

    struct auth *auth; /* the version that was used last */
    uint8_t login_key[V2_DIGEST_BYTES];
    uint8_t logins[V2_LOGINS_MAX][V2_DIGEST_BYTES]; /* digests of verified credentials */

    /* Working memory of whichever step runs. */
    struct buf message;
    struct buf inner; /* a txn inside `message` */
    struct buf json;
    struct arena decoded;
};

/* One in-process call. */
struct v2_call {
    struct rpc_local *local; /* NULL: none is open */
    enum v2_rpc rpc;
    bool deserted; /* rpc_local_desert() holds for each further call */
    struct buf response;
    struct bytes error; /* the text of the last failure; valid until the call is closed */
};

struct v2_exchange;
typedef void (*v2_step)(struct v2_exchange *x);

/* One HTTP request, from its arrival to the end of its response. */
struct v2_exchange {
    struct v2 *v;
    struct http1_conn *conn;
    const struct http1_request *req; /* valid until the response begins */
    struct arena arena;
    struct rpc_http_head head;
    bool for_keys;          /* errors have the form of /v2/keys */
    struct bytes user;      /* empty while authentication is disabled */
    uint64_t auth_revision; /* at which its password was right */
    uint8_t digest[V2_DIGEST_BYTES];
    v2_step serve; /* runs once the user is known */

    struct v2_call call;
    void (*on_response)(struct v2_exchange *x, const void *response);
    void (*on_failure)(struct v2_exchange *x, int rc); /* NULL: v2__reply_failure() */

    struct v2_request q;
    enum v2_action action;
    int64_t arrived_ns;  /* wall clock */
    int64_t deadline_ns; /* monotonic clock; no further attempt starts after it */
    unsigned conflicts;
    bool linearizable;
    bool unmarked;           /* the store is full: a deletion must not write V2_DELETED_KEY */
    bool renews;             /* it may only renew a TTL; known for sure once the node is read */
    struct bytes path;       /* that is written: that of the request, or the child of a POST */
    struct v2_record record; /* that is written */
    uint64_t member_id;
    struct v2_listing *listing;
    struct v2_waiter *waiter; /* not NULL: the response has begun, and waits for events */
};

/* A node as responses show it. */
struct v2_node {
    struct bytes path;
    struct v2_record record; /* `created` is resolved */
    int64_t modified;        /* of a directory, the same as `created` */
    int64_t revision;        /* of its row; 0: there is no such node */
    bool foreign;            /* the row is not a record */
};

struct v2_event {
    enum v2_action action;
    int64_t index;
    int64_t now_ns;
    struct v2_node node; /* of a deletion, only the path is used */
    struct v2_node previous;
};

/* --- v2_call.c -------------------------------------------------------------------------------- */

int64_t v2__wall_ns(const struct v2 *v);
int64_t v2__mono_ns(const struct v2 *v);
struct rpc_status v2__status(const struct v2 *v);

/* Frees the memory of a buffer that has grown large; its content is lost either way. */
void v2__shrink(struct buf *b);

void v2__call_init(struct v2 *v, struct v2_call *c);
/* Cancels the call if it is open, and frees its memory. It may be started again. */
void v2__call_close(struct v2_call *c);

/* Closes the call and sends `v->message` in a new one; `opts` needs no method. Errors: as
 * rpc_local_open(). */
int v2__call_start(struct v2 *v, struct v2_call *c, enum v2_rpc rpc, struct rpc_local_opts *opts);

/* Does the same in the name of an exchange's client. */
int v2__call_for(struct v2_exchange *x, struct v2_call *c, enum v2_rpc rpc,
                 void (*on_ready)(void *arg), void *arg);

/* Returns the failure of a call that has ended, as v2__call_read() does. */
int v2__call_failure(struct v2_call *c);

/* Decodes the next response; `*out` is valid until the next read of any call of `v`. Returns 0,
 * E_AGAIN, or the failure: the E_... if v2 treats it specially, else E_IO. */
int v2__call_read(struct v2 *v, struct v2_call *c, const void **out);

/* Sends `v->message` for an exchange and continues with `on_response`. `rc` is the result of
 * building the message. */
void v2__send(struct v2_exchange *x, enum v2_rpc rpc, int rc,
              void (*on_response)(struct v2_exchange *x, const void *response));

/* Returns 0, or E_STEPPED_ASIDE if the member would refuse the most similar v3 request. */
int v2__admit(const struct v2_exchange *x);

/* Reports a denial that v2 has decided, as the v3 request that is most like the client's. */
void v2__report_denial(struct v2_exchange *x, int rc);

/* Starts the request again, with its authentication, unless its time is over. */
void v2__retry(struct v2_exchange *x);

/* --- v2_http.c -------------------------------------------------------------------------------- */

/* Frees an exchange whose response is complete or aborted. */
void v2__finish(struct v2_exchange *x);

bool v2__method_is(const struct v2_exchange *x, const char *method);

/* Returns true if the method is in the comma-separated list, and otherwise replies with 405. */
bool v2__allow(struct v2_exchange *x, const char *methods);

/* --- v2_reply.c ------------------------------------------------------------------------------- */

/* Empties `v->json` and returns a writer for it. */
struct json_writer v2__json(struct v2 *v);

void v2__add_cluster_id(struct v2_exchange *x);
/* Adds the headers of a successful response of /v2/keys. */
void v2__add_key_headers(struct v2_exchange *x, int64_t index);

void v2__reply(struct v2_exchange *x, int status, const char *type, struct bytes body);
void v2__reply_text(struct v2_exchange *x, int status, const char *line);
void v2__reply_json(struct v2_exchange *x, int status, const struct json_writer *w);
/* Replies to a request to /v2/keys: with a result, or with an error. */
void v2__reply_keys(struct v2_exchange *x, int status, int64_t index, const struct json_writer *w);
void v2__reply_error(struct v2_exchange *x, struct v2_error error, int64_t index);
/* Replies to another request with {"message":...}. */
void v2__reply_message(struct v2_exchange *x, int status, const char *message);
/* Replies to any request with an E_..., or with the failure of its call. */
void v2__reply_failure(struct v2_exchange *x, int rc);

/* --- v2_node.c: any thread -------------------------------------------------------------------- */

static inline struct bytes v2__bytes(ProtobufCBinaryData data)
{
    return bytes_of(data.data, data.len);
}

/* Returns the node in a row, which it borrows; `kv` may be NULL. */
struct v2_node v2__node(struct bytes path, const Mvccpb__KeyValue *kv);
struct v2_node v2__node_of(struct bytes path, struct bytes row, int64_t revision);

/* Write a node's object in two parts; the children of a directory go between them. */
void v2__node_begin(struct json_writer *w, const char *name, const struct v2_node *n,
                    int64_t now_ns);
void v2__node_end(struct json_writer *w, const struct v2_node *n);

/* Writes an event as one line; without `nodes`, only its action. */
void v2__put_event(struct json_writer *w, const struct v2_event *e, bool nodes);

/* Writes a time since the Unix epoch in the format of RFC 3339, in UTC. */
void v2__put_time(struct json_writer *w, const char *name, int64_t ns);

/* --- v2_read.c, v2_write.c, v2_members.c ------------------------------------------------------ */

/* What a read has found on the way to a path. */
struct v2_walk {
    struct v2_node last;     /* the deepest node that exists; the root is a directory */
    struct v2_error missing; /* why that is not the node of the path; V2_OK if it is */
};

/* Adds one range for each node on `path`, and evaluates the responses to those ranges, which must
 * be the first of the txn. */
void v2__read_path(struct v2_txn *t, struct bytes path, bool linearizable);
struct v2_walk v2__walk(struct bytes path, const Etcdserverpb__TxnResponse *r);

void v2__serve_get(struct v2_exchange *x);
void v2__serve_write(struct v2_exchange *x);
void v2__serve_members(struct v2_exchange *x);
void v2__serve_machines(struct v2_exchange *x);

/* --- v2_list.c -------------------------------------------------------------------------------- */

/* Replies with a directory and its children as they were at `revision`. */
void v2__list(struct v2_exchange *x, const struct v2_node *dir, int64_t revision);
/* Has the listing continued at the end of the loop's round. */
void v2__listing_resume(struct v2_listing *l);
/* Frees the exchange's listing, if it has one. */
void v2__listing_free(struct v2_exchange *x);

/* --- v2_auth.c -------------------------------------------------------------------------------- */

/* Verifies the request's credentials if authentication is enabled, and then runs `x->serve`. */
void v2__authenticate(struct v2_exchange *x);

/* Return whether the user has a right on a path, or on everything below it. */
bool v2__may(struct v2_exchange *x, enum auth_right right, struct bytes path);
bool v2__may_below(struct v2_exchange *x, enum auth_right right, struct bytes path);

/* --- v2_wait.c -------------------------------------------------------------------------------- */

void v2__serve_wait(struct v2_exchange *x);
/* Sends the events that a waiter could not take before; may finish the exchange. */
void v2__wait_flush(struct v2_exchange *x);
/* Ends the response of a waiter, and finishes the exchange. */
void v2__wait_end(struct v2_exchange *x);
/* A NULL `w` is allowed. */
void v2__waiter_free(struct v2_waiter *w);
/* Ends all waits and frees the feed, if there is one. */
void v2__feed_stop(struct v2 *v);

/* --- v2_expire.c ------------------------------------------------------------------------------ */

/* Errors: E_NOMEM. */
int v2__sweeper_start(struct v2 *v);
void v2__sweeper_stop(struct v2 *v);

/* --- v2_stats.c: any thread ------------------------------------------------------------------- */

const struct alloc *v2__shared_alloc(const struct v2_shared *s);
/* Returns true for its first caller only. */
bool v2__claim_sweeper(struct v2_shared *s);
/* Returns a number for a POST that is at least `least`, and above all that it returned before. */
uint64_t v2__next_sequence(struct v2_shared *s, uint64_t least);
void v2__count(struct v2_shared *s, enum v2_action action, bool success);
void v2__count_watchers(struct v2_shared *s, int by);
/* Notes the leader and updates the rates; to be called several times a second. */
void v2__stats_tick(struct v2_shared *s, uint64_t leader);
/* Estimates the leader's wall clock. If it cannot, as during an election, it returns false and
 * gives the last leader's, or else this member's. */
bool v2__leader_wall_ns(const struct v2 *v, int64_t *out);

void v2__serve_self_stats(struct v2_exchange *x);
void v2__serve_leader_stats(struct v2_exchange *x);
void v2__serve_store_stats(struct v2_exchange *x);

#endif
