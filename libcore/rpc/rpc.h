/* Requests to node inputs, replies to bytes: every gRPC method of the member, and the plain HTTP endpoints.
 *
 * One `struct rpc_thread` serves the connections of one io thread; nothing in it is shared. What it needs of the
 * member stands in `struct rpc_member`, a table of functions that the server fills in. A request that has to wait
 * (a proposal, a read-index round, a job of a worker) leaves a `struct rpc_wait` with the member and gets it back
 * exactly once, as a task of its own loop; when the client has gone meanwhile, the answer is dropped there. */
#ifndef RPC_RPC_H
#define RPC_RPC_H

#include <stdatomic.h>
#include <stdbool.h>
#include <stdint.h>

#include "apply/apply.h"
#include "apply/result.h"
#include "base/histogram.h"
#include "base/log.h"
#include "base/log_limit.h"
#include "base/upstream.h"
#include "env/backend.h"
#include "env/clock.h"
#include "grpc/grpc.h"
#include "grpc/grpc_failover.h"
#include "health/condition.h"
#include "health/isolation.h"
#include "http1/browser.h"
#include "http1/http1.h"
#include "mvcc/compact.h"
#include "node/node.h"
#include "node/node_lease.h"
#include "node/node_read.h"
#include "os/actor.h"
#include "os/loop.h"

/* The version of upstream that we speak as. */
#define RPC_SERVER_VERSION UPSTREAM_VERSION

/* An input of one of the member's actors: `kind` is the member's own numbering, but for waits. */
struct rpc_input {
    struct actor_input link; /* first */
    int kind;
};

/* What a wait asks for. */
enum rpc_ask {
    RPC_ASK_PROPOSE,        /* `entry` through raft */
    RPC_ASK_PROPOSE_REVOKE, /* likewise, with the greater backlog of lease revocations */
    RPC_ASK_CONF_CHANGE,    /* likewise; `entry` is a ConfChange */
    RPC_ASK_PROMOTE, /* likewise for learner `member`; no result if the leader had to be asked */
    RPC_ASK_MOVE_LEADER, /* leadership goes to `member` */
    RPC_ASK_READ,        /* a linearizable read may be served */
    RPC_ASK_COMMIT,      /* all that was applied before is durable in the store */
    RPC_ASK_LEASE,       /* `lease`, of the apply half; its arg is this wait */
    RPC_ASK_DEFRAGMENT   /* the store is copied into a new file */
};

/* A request that waits for the member. The member sets the answer, then posts `task` to `loop`. */
struct rpc_wait {
    struct task task; /* first */
    struct loop *loop;
    int rc;                      /* 0 or an E_... */
    struct apply_result *result; /* of a proposal that was applied; the requester's */

    enum rpc_ask ask;
    uint64_t member;                   /* whom a change of the cluster concerns */
    struct bytes token;                /* of a promotion, for the leader; borrowed */
    struct errmsg *why;                /* of a defragmentation: the member fills it on failure */
    struct node_lease_question *lease; /* the member's while it waits */
    struct rcbuf *entry; /* an InternalRaftRequest; its reference is the member's once submitted */
    struct node_waiter waiter; /* its request_id is that of the entry's header */
    struct rpc_input input;    /* the member's while it waits */
    struct rpc_wait *next;     /* of a chain that is submitted together */
};

struct rpc_auth;

/* What the member's disk says to a request that grows the store. */
enum rpc_space {
    RPC_SPACE_OK,
    RPC_SPACE_LOW,  /* it does not fit: raise NOSPACE */
    RPC_SPACE_ALARM /* NOSPACE is active, and the refusal must not cost space in the WAL */
};

struct rpc_status {
    uint64_t term;
    uint64_t leader; /* 0: none known */
    uint64_t committed;
    uint64_t applied;
    uint64_t db_bytes;
    uint64_t db_in_use_bytes;
    uint64_t db_plain_bytes; /* without compression */
    int64_t quota_bytes;     /* as configured, 0 resolved to its meaning */
    struct health_condition condition;
    bool is_learner;
    bool stopping;
    bool defragmenting; /* and the gate says that health has to tell of it */
    char storage_version[ETCD_VERSION_TEXT_BYTES]; /* "3.7.0"; empty while unknown */
};

/* A job for a worker thread: `work` is called there, then `wait.task` is posted. */
struct rpc_job {
    struct rpc_wait wait; /* first */
    void (*work)(struct rpc_job *job);
    atomic_bool unwanted; /* nobody waits for it any more: `work` may stop early */
    bool background;      /* it scans the store, and its reads yield to the WAL */
};

/* Results of the checks behind /livez and /readyz, and of /health; written by all io threads. */
enum { RPC_CHECKS = 4 };
enum rpc_probe { RPC_PROBE_LIVEZ, RPC_PROBE_READYZ, RPC_PROBES };
struct rpc_health_counts {
    _Atomic uint64_t good, bad; /* answers of /health */
    struct {
        _Atomic uint64_t ok, failed;
        atomic_bool last;
    } check[RPC_PROBES][RPC_CHECKS];
};
/* The check's name, and whether the probe runs it. */
const char *rpc_check_name(size_t check);
bool rpc_check_in(enum rpc_probe probe, size_t check);

/* What workers do; any thread adds. */
struct rpc_job_times {
    struct histogram hash, hash_rev; /* HISTOGRAM_10MS_15 */
    struct histogram snapshot;       /* HISTOGRAM_10MS_17 */
    atomic_uint hashes_open;
};

/* What a member that is short of memory refuses, with E_MEMORY_LIMIT; each the one before it, too. */
enum rpc_shed {
    RPC_SHED_NOTHING,
    RPC_SHED_LARGE, /* new streams and watchers, ranges and snapshots of any length */
    RPC_SHED_GROWTH /* what grows the store, and reads of more than one key */
};

/* The rates of the lines about slow requests, for all threads of a member. All zero at first.
 * A member that has a `log` needs them. */
struct rpc_slow_lines {
    struct log_limit too_long, trace, stats;
};

/* The member as requests see it. All functions may be called from any io thread and do not block. */
struct rpc_member {
    void *arg;
    uint64_t cluster_id;
    uint64_t member_id;
    struct mvcc *mvcc;
    struct apply *apply; /* quota questions only */
    const struct clock *clock;
    const struct log *log;       /* slow requests; NULL: nobody listens */
    int64_t warn_read_ns;        /* --warning-apply-duration: reads above it are told */
    int64_t warn_unary_ns;       /* --warning-unary-request-duration, resolved */
    bool times_methods;          /* --metrics=extensive */
    struct rpc_job_times *times; /* of work on workers; written by all of them */
    struct rpc_auth *auth;       /* rpc/auth/auth.h; NULL in tests that need no users */
    struct tracer *tracer;       /* trace/trace.h; NULL: tracing is off */
    struct audit *audit;         /* audit/audit.h; NULL: there is no audit log */
    struct rpc_clients *clients; /* rpc/observe/clients.h; NULL: they are never counted */
    struct rpc_tries *tries;     /* rpc/admit/away.h; NULL: they are never counted */
    struct rpc_hub *hub;         /* tells threads what is published (rpc/rpc_hub.h) */
    int64_t watch_progress_ns;   /* --watch-progress-notify-interval; 0: 10 minutes */
    int64_t election_ns;         /* E */
    uint64_t timeout_ms;         /* T: how long a probe waits for its read */
    struct rpc_slow_lines *slow_lines;
    struct rpc_health_counts *health;
    struct node_admit *admit;      /* node/node_admit.h; NULL: it would refuse nothing */
    const _Atomic int *shed;       /* enum rpc_shed; NULL: nothing, ever */
    _Atomic uint64_t *sheds;       /* counts what is refused; where `shed` is */
    struct rpc_readers *readers;   /* rpc/send/reader.h; NULL: no response is copied */
    uint64_t thread_memory_bytes;  /* --memory-limit divided by the I/O threads; 0: no limit */
    const _Atomic bool *learner;   /* NULL: never */
    const _Atomic bool *published; /* see rpc_is_catching_up(); NULL: always */
    const _Atomic bool *removed;   /* from the cluster; NULL: never */
    const _Atomic bool *wal_waits; /* for disk space; NULL: never */
    uint64_t learners_max;         /* --max-learners */
    bool strict_reconfig;          /* --strict-reconfig-check */
    uint32_t request_bytes_max;    /* --max-request-bytes */
    uint32_t txn_ops_max;          /* --max-txn-ops */
    struct http1_pages pages;      /* --cors and --host-whitelist, and our URLs */
    bool pprof;                    /* --enable-pprof */

    uint64_t (*next_request_id)(void *arg);
    /* Takes a chain of waits; each comes back on its own. What comes together is written together. */
    void (*submit)(void *arg, struct rpc_wait *chain);
    /* Asked for each request with a `cost` (apply/check.h). NULL: always RPC_SPACE_OK. */
    enum rpc_space (*space)(void *arg, uint64_t cost);
    const struct node_status *node; /* decides whether a read needs a round */
    void (*status)(void *arg, struct rpc_status *out);
    uint64_t (*term)(void *arg); /* of the status, for headers */
    /* One reference of the present versions. */
    struct membership *(*members)(void *arg);
    struct alarms *(*alarms)(void *arg);
    /* As in struct node_reach. */
    int64_t (*connected_ns)(void *arg, uint64_t id);
    void (*work)(void *arg, struct rpc_job *job);
    /* Returns how often the calling thread has waited for a page from the disk. May be NULL. */
    uint64_t (*page_waits)(void);
    /* Appends the JSON of /debug/vars. Errors: as buf_put(). */
    int (*vars)(void *arg, struct buf *out);
    /* Appends the text of /metrics. Errors: as buf_put(). */
    int (*metrics)(void *arg, struct buf *out);
};

/* What a client says about its call, apart from the messages. Absent values have NULL data. */
struct rpc_metadata {
    struct bytes token; /* "token", or else "authorization"; as sent, any "Bearer " included */
    struct bytes api_version; /* "client-api-version" */
    struct bytes traceparent; /* W3C Trace Context */
    bool wants_leader;        /* "hasleader" is "true" */
    bool logged_in;           /* its connection has had an Authenticate, with any outcome */
    enum grpc_failover failover;
    enum grpc_library library;
};

struct rpc_thread;

/* Gives the request side of one io thread, to be freed with rpc_thread_free() when no request is left.
 * `on_output(arg, conn)` tells that a connection has got bytes to send outside its own feed or pull.
 * Borrows `member`, `loop` and `alloc` for its life. Errors: E_NOMEM. */
int rpc_thread_new(const struct rpc_member *member, struct loop *loop, const struct alloc *alloc,
                   void (*on_output)(void *arg, struct grpc_conn *conn), void *arg,
                   struct rpc_thread **out);

/* Returns what each I/O thread may spend on one kind of buffer: `usual_bytes`, or less, so that all
 * threads together keep to a share of the memory limit. Any thread. */
size_t rpc_thread_budget(const struct rpc_member *member, size_t usual_bytes);
void rpc_thread_free(struct rpc_thread *t);

/* Ends a feed of a connection. Returns whether requests wait for rpc_thread_submit(), which the
 * caller may put off for further feeds, but not beyond the loop's round. */
bool rpc_thread_fed(struct rpc_thread *t);

/* Submits what requests have asked for since, as one batch. */
void rpc_thread_submit(struct rpc_thread *t);

/* Requests that still wait for the member; 0 before the thread may be freed. Any thread. */
size_t rpc_thread_pending(const struct rpc_thread *t);

/* rpc_status.defragmenting, .condition or the isolation has changed: health watchers are told, and
 * streams that cannot be fed end. */
void rpc_thread_health_changed(struct rpc_thread *t);

/* The member begins to stop: health watchers are told. */
void rpc_thread_drain(struct rpc_thread *t);

enum { RPC_CODES = 17 };

struct rpc_method_name {
    const char *service;
    const char *name;
    enum grpc_kind kind;
    const char *routes; /* of the JSON gateway, below /v3/, separated by spaces; NULL: none */
};
size_t rpc_method_count(void);
struct rpc_method_name rpc_method_name(size_t method);

/* Who tells the address of a connection's other side, for log lines. */
enum { RPC_REMOTE_BYTES_MAX = 128 };
void rpc_thread_on_remote(struct rpc_thread *t,
                          void (*remote)(struct grpc_conn *conn, char out[RPC_REMOTE_BYTES_MAX]));

/* Sets the function that returns the CommonName of a connection's verified client certificate,
 * valid as long as the connection, or nothing. */
void rpc_thread_on_common_name(struct rpc_thread *t, struct bytes (*get)(struct grpc_conn *conn));

/* The handler for this thread's gRPC connections, and the pool they are to be made with. */
const struct grpc_handler *rpc_thread_grpc(struct rpc_thread *t);
struct grpc_pool *rpc_thread_pool(struct rpc_thread *t);
/* Frees idle blocks and buffers, and old watch events. Call it every few seconds, between calls. */
void rpc_thread_trim(struct rpc_thread *t);

/* Writes the body of /version into `out` and returns it. Any thread. */
enum { RPC_VERSION_JSON_BYTES = 256 };
struct bytes rpc_version_json(const struct rpc_member *m, char out[RPC_VERSION_JSON_BYTES]);

/* What a listener serves over HTTP. */
enum rpc_http_kind {
    RPC_HTTP_CLIENT,  /* everything plain, with CORS and the host check */
    RPC_HTTP_METRICS, /* metrics and health only */
    RPC_HTTP_KINDS
};

/* The handler for this thread's HTTP/1 connections of a kind of listener. `on_http_output(arg, conn)` (set once, for all
 * kinds) is as on_output. */
const struct http1_handler *rpc_thread_http(struct rpc_thread *t, enum rpc_http_kind kind);
void rpc_thread_on_http_output(struct rpc_thread *t,
                               void (*on_http_output)(void *arg, struct http1_conn *c), void *arg);

#endif
