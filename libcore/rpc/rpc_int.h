/* Inside rpc: one call, one method, and what handlers share. */
#ifndef RPC_RPC_INT_H
#define RPC_RPC_INT_H

#include <protobuf-c/protobuf-c.h>

#include "base/arena.h"
#include "base/buf.h"
#include "base/err.h"
#include "base/list.h"
#include "etcdserverpb.pb-c.h"
#include "pb/wire.h"
#include "rpc/admit/failover_int.h"
#include "rpc/auth/auth_int.h"
#include "rpc/observe/clients.h"
#include "rpc/observe/observe_int.h"
#include "rpc/rpc.h"
#include "rpc/rpc_count_int.h"
#include "rpc/send/spool.h"
#include "rpc/transport/transport.h"

struct rpc_method {
    const char *service;
    const char *name;
    enum grpc_kind kind;
    /* Handles the request message (borrowed for the call); ends the call or leaves it waiting. */
    void (*handle)(struct rpc_call *c, struct bytes msg);
    /* Ends what a waiting call still holds when its client has gone. May be NULL. */
    void (*drop)(struct rpc_call *c);
    const char *routes; /* as in struct rpc_method_name */
    enum rpc_rule rule;
};

/* One call. It lives until it was answered or cancelled, and no wait of it is out. */
struct rpc_call {
    struct rpc_job job; /* first; job.wait serves every kind of wait, one at a time */
    struct rpc_thread *t;
    const struct rpc_transport *transport;
    void *call;         /* the transport's; NULL: the client has gone, or was answered */
    struct bytes token; /* as in struct rpc_metadata; the copy follows this struct */
    const struct rpc_method *method;
    void (*resume)(struct rpc_call *c);      /* non-NULL while a wait is out */
    void (*on_writable)(struct rpc_call *c); /* wanted by a stream that waits for room */
    void *state;                             /* of the method */
    struct rpc_answer *answer;               /* to what was applied, while it is measured */
    struct {
        enum rpc_request request;
        bool looked;                   /* the store was read: it counts as a range */
        int64_t start_ns;              /* of the call */
        int64_t agreed_ns;             /* when the store could be read */
        uint64_t bytes;                /* of the answer */
        int64_t count;                 /* keys it tells of */
        uint64_t rows;                 /* keys it shows */
        bool succeeded;                /* of a txn */
        struct rcbuf *entry;           /* what was proposed */
        const struct rpc_range *range; /* what is read; of the method's state */
    } timed;
    struct rpc_trace *trace; /* observe/trace.c; NULL unless the call is sampled */
    struct rpc_identity id;
    struct rpc_account account;
    struct rpc_failover failover;
    struct rcbuf *parked;                    /* a request message that is handled later */
    struct node_lease_question *kept_leases; /* admit/kept_lease.c */
    struct rpc_write_probe *probe;           /* admit/write_probe.c */
    struct rpc_deletion *deletion;           /* admit/deletion.c */
    atomic_bool deserted;                    /* its client has left, or may have */
    bool unparking;    /* keeps the struct alive while the parked message is handled */
    uint64_t admitted; /* the cost that node_admit_write() has counted */
    bool applied;      /* its entry has taken effect, so no error may say that nothing has */
    bool unshed;       /* as in struct rpc_local_opts */
    bool heard_out;    /* a stream of many messages has had its last */
    bool wants_leader; /* metadata hasleader: a stream ends when there is none */
    struct {
        struct rpc_range *range;
        void (*go)(struct rpc_call *c);
    } read; /* while rpc__open_view() waits for its round */
};

struct rpc_thread {
    const struct rpc_member *member;
    struct loop *loop;
    const struct alloc *alloc;
    struct grpc_pool *pool;
    struct grpc_handler grpc;
    struct rpc_http_face {
        struct http1_handler handler;
        struct rpc_thread *t;
        enum rpc_http_kind kind;
    } http[RPC_HTTP_KINDS];
    void (*on_output)(void *arg, struct grpc_conn *conn);
    void *output_arg;
    void (*on_http_output)(void *arg, struct http1_conn *conn);
    void *http_output_arg;
    struct arena scratch; /* of one message being handled; reset after each */
    bool reads_ahead;     /* it has a job of send/ahead.h */
    struct {
        struct list places; /* of send/rows.h; the first has not been pulled for longest */
        size_t count, bytes;
        struct loop_timer *timer; /* NULL: none waits, and the next two are void */
        struct list waiting;
        unsigned idle_ticks;
    } unsent; /* send/unsent.c */
    struct rpc_spools spools;
    struct {
        uint64_t count, counted_ns;
        unsigned cold_gets;  /* that have yet to find their rows cached */
        unsigned cold_prevs; /* likewise, previous values of watchers */
    } page_waits;            /* send/fetch.c */
    struct buf out;          /* of one answer being made */
    atomic_size_t pending;   /* waits that are out; counted by this thread only */
    struct rpc_wait *chain;  /* asked for, not yet submitted */
    struct rpc_wait **chain_end;
    struct rpc_wait *yielded; /* in turn, by `next`; yield_task is posted while there is one */
    struct rpc_wait **yielded_end;
    struct task yield_task;
    struct rpc__counter *counts; /* rpc_count.c */
    struct rpc_times *times;
    struct rpc_sampler sampler;
    int64_t now_ns; /* the clock as last looked at in this round; 0: not yet */
    void (*remote)(struct grpc_conn *conn, char out[RPC_REMOTE_BYTES_MAX]);
    struct bytes (*common_name)(struct grpc_conn *conn);
    const struct rpc_call *handling; /* whose message is being handled: `message` */
    struct bytes message;
    struct list health_watches;  /* of struct health_watch */
    struct list keepalives;      /* of struct keepalive: with something to ask for */
    struct list keepalives_idle; /* the others */
    struct list http_waits;      /* of struct http_wait: requests that wait for the member */
    struct rpc_auth_thread auth;
    struct rpc_failover_thread failover;
    struct rpc_watch *watch;  /* rpc_watch_int.h */
    struct list locals_ready; /* of struct rpc_local: their clients are to be notified */
    struct task locals_task;
    bool locals_posted;
};

static inline bool rpc__is_learner(const struct rpc_thread *t)
{
    return t->member->learner != NULL && atomic_load(t->member->learner);
}

/* The method behind a path, or NULL; `*service_known` tells whether its service has any. */
const struct rpc_method *rpc__find(struct bytes service, struct bytes name, bool *service_known);

/* --- ending a call ----------------------------------------------------------------------------- */

/* Sends `msg` and OK. */
void rpc__reply(struct rpc_call *c, struct bytes msg);
/* Sends a message from a source that pins `revision` (takes what it owns), and OK. */
void rpc__reply_source(struct rpc_call *c, const struct grpc_source *source, int64_t revision);
/* Sends a protobuf-c message and OK. */
void rpc__reply_pb(struct rpc_call *c, const ProtobufCMessage *msg);
/* Ends with an error of the table, or with OK for 0. A read whose pin was broken (E_INTR) is reset: it can be
 * answered neither whole nor with an error that a client would take for its own fault. */
void rpc__fail(struct rpc_call *c, int rc);
/* Ends with a code and a text of its own. */
void rpc__fail_text(struct rpc_call *c, enum grpc_code code, const char *text);
/* Finishes what was sent, with a status as rpc__fail(); `c` is gone afterwards. */
void rpc__finish(struct rpc_call *c, int rc);

/* The request of a read-only txn's call. */
const ProtobufCMessage *rpc__txn_request(const struct rpc_call *c);

/* One more or less wait that is out. */
void rpc__pending_add(struct rpc_thread *t, int by);
/* The table of methods. */
extern const struct rpc_method rpc__methods[];
extern const size_t rpc__method_count;

/* Sends what was applied (job.wait.result), or its error. A large answer takes the result along. */
void rpc__reply_result(struct rpc_call *c);
/* Drops a large answer that was not sent. A NULL `a` is allowed. */
void rpc__answer_free(struct rpc_answer *a);

/* --- waiting ------------------------------------------------------------------------------------ */

/* Prepares job.wait to come back to `resume`, which is called only while the client is still there; else the call is
 * dropped. The caller hands job.wait out right after. */
void rpc__wait(struct rpc_call *c, void (*resume)(struct rpc_call *c));
/* The same, and asks the member; `entry` (a reference is taken over) and `id` for proposals only. */
void rpc__ask(struct rpc_call *c, enum rpc_ask ask, struct rcbuf *entry, uint64_t id,
              void (*resume)(struct rpc_call *c));
/* The same, and has a worker call `work` with `c->job`. */
void rpc__work(struct rpc_call *c, void (*work)(struct rpc_job *job),
               void (*resume)(struct rpc_call *c));
/* Keeps a copy of the request message, and holds a stream's further ones. Errors: E_NOMEM. */
int rpc__call_park(struct rpc_call *c, struct bytes msg);
/* Fails the call with the error of its wait, or else runs the handler on the parked message. The
 * call may have ended on return. */
void rpc__call_unpark(struct rpc_call *c);
/* The result of a check that has begun a wait (admit/checks.h). */
enum { RPC_WAITS = 1 };
/* Encodes `request` as this field of an entry in the caller's name, into `c->timed.entry`.
 * Errors: those of rpc__identify(), E_PERMISSION_DENIED, E_REQUEST_TOO_LARGE, E_NOMEM. */
int rpc__make_entry(struct rpc_call *c, uint64_t id, uint32_t field,
                    const ProtobufCMessage *request);
/* Proposes `request` in the caller's name and continues with `resume` once it was applied. */
void rpc__propose(struct rpc_call *c, enum rpc_ask ask, uint32_t field,
                  const ProtobufCMessage *request, void (*resume)(struct rpc_call *c));
/* The same for a request that is encoded already, which it borrows. */
void rpc__propose_encoded(struct rpc_call *c, uint32_t field, struct bytes request,
                          void (*resume)(struct rpc_call *c));
/* Proposes `request` as this field of an InternalRaftRequest and answers with what was applied. */
void rpc__propose_pb(struct rpc_call *c, enum rpc_ask ask, uint32_t field,
                     const ProtobufCMessage *request);
/* Whether the member refuses what this is, for lack of memory; counts it then. The caller answers E_MEMORY_LIMIT. */
bool rpc__sheds(const struct rpc_thread *t, enum rpc_shed what);

/* The client of a keepalive stream will send no more. */
void rpc__keepalive_half_close(struct rpc_call *c);
/* Asks for what keepalive streams have collected. */
void rpc__keepalives_ask(struct rpc_thread *t);
/* Ends keepalive streams, for the member stops. */
void rpc__keepalives_drain(struct rpc_thread *t);
/* Puts a wait into the thread's chain. */
void rpc__chain(struct rpc_thread *t, struct rpc_wait *w);
/* Goes on with `resume` after the other work of this loop. */
void rpc__yield(struct rpc_call *c, void (*resume)(struct rpc_call *c));

/* --- decoding and encoding -------------------------------------------------------------------- */

/* Unpacks into the thread's scratch; on error the call is ended and NULL returned. */
void *rpc__unpack(struct rpc_call *c, const ProtobufCMessageDescriptor *d, struct bytes msg);
/* The same into `arena`, with copies of all bytes. */
void *rpc__unpack_in(struct rpc_call *c, const ProtobufCMessageDescriptor *d, struct bytes msg,
                     struct arena *arena);

/* A ResponseHeader with the present term; `revision` 0 leaves it out. */
struct rpc_header {
    uint64_t cluster_id;
    uint64_t member_id;
    int64_t revision;
    uint64_t term;
};
struct rpc_header rpc__header(const struct rpc_thread *t, int64_t revision);
/* Each field takes a tag of one byte and a varint. */
enum {
    RPC_HEADER_FIELDS = 4,
    RPC_HEADER_BYTES_MAX = RPC_HEADER_FIELDS * (1 + PB_VARINT_BYTES_MAX)
};
_Static_assert(sizeof(struct rpc_header) == RPC_HEADER_FIELDS * sizeof(uint64_t),
               "a new field must be counted, for RPC_HEADER_BYTES_MAX sizes buffers");
_Static_assert(sizeof(Etcdserverpb__ResponseHeader) ==
                   offsetof(Etcdserverpb__ResponseHeader, cluster_id) + sizeof(struct rpc_header),
               "struct rpc_header must have the fields of ResponseHeader");
size_t rpc__header_size(const struct rpc_header *h);
uint8_t *rpc__header_write(const struct rpc_header *h, uint8_t *at);
/* Appends the header as field 1 of an answer. */
int rpc__header_put(const struct rpc_header *h, struct buf *out);

/* Puts a protobuf-c header; `*h` is filled. */
void rpc__header_fill(const struct rpc_thread *t, int64_t revision,
                      Etcdserverpb__ResponseHeader *h);

/* "NOSPACE", ...; NULL for a type without a name. */
const char *rpc__alarm_name(int32_t type);

/* Fills the handlers of rpc_http.c. */
void rpc__http_init(struct rpc_thread *t);

/* The thread's part of the Watch service. Errors: E_NOMEM, E_TOOBIG. */
int rpc__watch_init(struct rpc_thread *t);
void rpc__watch_deinit(struct rpc_thread *t);
/* Ends all watch streams, or only those whose clients resume them at another member. */
void rpc__watch_drain(struct rpc_thread *t, int error, bool only_moving);

/* --- the handlers ------------------------------------------------------------------------------ */

#define RPC(service, name, kind, handler, drop, routes, rule)                                      \
    void handler(struct rpc_call *c, struct bytes msg);
#include "rpc/rpc.def"
#undef RPC
void rpc__range_drop(struct rpc_call *c);
void rpc__range_stream_drop(struct rpc_call *c);
void rpc__hash_drop(struct rpc_call *c);
void rpc__defragment_drop(struct rpc_call *c);
void rpc__downgrade_drop(struct rpc_call *c);
void rpc__snapshot_drop(struct rpc_call *c);
void rpc__txn_drop(struct rpc_call *c);
void rpc__keepalive_drop(struct rpc_call *c);
void rpc__lease_question_drop(struct rpc_call *c);
void rpc__health_drop(struct rpc_call *c);
void rpc__watch_drop(struct rpc_call *c);
void rpc__sequence_drop(struct rpc_call *c);

#endif
