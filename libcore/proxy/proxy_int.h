/* Inside proxy: the state that its parts share.
 *
 * Everything runs on one loop. Work that could free what a caller is still using, and all writing
 * to sockets, is deferred as a job to the end of the loop's round. */
#ifndef PROXY_PROXY_INT_H
#define PROXY_PROXY_INT_H

#include "base/arena.h"
#include "base/backoff.h"
#include "client/channel.h"
#include "http1/http1.h"
#include "net/net.h"
#include "os/seed.h"
#include "proxy/cache.h"
#include "proxy/forward.h"
#include "proxy/keys.h"
#include "proxy/memory.h"
#include "proxy/proxy.h"

#define PROXY_MS_NS     UINT64_C(1000000)
#define PROXY_SECOND_NS UINT64_C(1000000000)

#define PATH_RANGE      "/etcdserverpb.KV/Range"
#define PATH_PUT        "/etcdserverpb.KV/Put"
#define PATH_TXN        "/etcdserverpb.KV/Txn"
#define PATH_WATCH      "/etcdserverpb.Watch/Watch"
#define PATH_KEEP_ALIVE "/etcdserverpb.Lease/LeaseKeepAlive"

enum {
    PROXY_CALL_QUEUE_BYTES = 256 * 1024, /* responses that wait for one client stream */
    PROXY_RETRY_MS = 100,                /* before a broken stream is opened again, at first */
    PROXY_RETRY_MS_MAX = 1000,           /* and when it keeps breaking; below the shortest TTL */
    PROXY_CODES = GRPC_UNAUTHENTICATED + 1,
    PROXY_METHODS_MAX = 64
};

struct job {
    struct list link; /* alone unless the job is due; list_remove() cancels it */
    void (*run)(struct job *job);
};

struct call;

/* What a method does with a client's call. Only `message` is required. */
struct handler {
    void (*message)(struct call *c, struct bytes msg);
    void (*half_close)(struct call *c);
    void (*writable)(struct call *c);
    void (*drop)(struct call *c); /* the call ends; frees `c->state` */
};

struct method {
    const char *service;
    const char *name;
    const char *path;
    enum grpc_kind kind;
    const struct handler *handler;
    enum shape request;
    enum shape response;
    bool read;
    bool contends; /* for a lock */
    uint64_t started;
    uint64_t received;
    uint64_t sent;
    uint64_t handled[PROXY_CODES];
};

/* A client's call. It is freed when it is finished or cancelled. */
struct call {
    struct proxy *p;
    struct method *method;
    struct grpc_call *grpc;
    struct origin origin;
    struct forward *forward; /* cancelled when the call ends */
    struct buf request;      /* of a call with keys, with the namespace added */
    struct list turn;        /* in its connection's list, while it waits to be admitted */
    bool admitted;
    struct pipe *pipe;
    void *state; /* the handler's */
    size_t bytes;
    uint64_t began_ns;
    bool permitted; /* the cluster has confirmed that the caller may read the requested keys */
    int64_t permitted_revision; /* of the member that has confirmed it */
    struct list check_link;     /* in a list of proxy_anonymous.c, while it waits for a check */
    bool checked;               /* that check has found authentication to be off */
};

struct listener {
    struct proxy *p;
    struct net_listener *net;
    struct tls_context *tls;
    bool grpc;
};

struct proxy {
    struct proxy_opts opts;
    struct loop *loop;
    struct net *net;
    struct grpc_pool *pool;
    const struct alloc *alloc; /* the pool's */
    struct arena texts;        /* for the life of the proxy */
    struct backoff first_read_pauses;
    uint64_t seed; /* of hash maps */
    struct memory memory;
    uint8_t *pull_buffer; /* lent to the connection that is being written */

    struct list jobs;
    struct task round_end;
    bool round_posted;
    struct loop_timer *timer; /* of the start, then of the stop */
    uint64_t opened_ns;
    bool ordered; /* with ordering: the first read is done */
    struct forward *first_read;
    unsigned revocation_count; /* of the proxy's own leases, in flight */
    uint64_t stop_ns;          /* not 0: stopping; clients' calls have until then */

    struct reloader *reloader;
    struct tls_context *listen_tls; /* NULL: plain text */
    struct tls_context *dial_tls;
    struct tls_context *fetch_tls; /* the same, for HTTP/1 */

    struct listener listeners[2]; /* clients; metrics */
    struct list conns;
    size_t conn_count;
    struct grpc_handler grpc;
    struct method methods[PROXY_METHODS_MAX];
    size_t method_count;

    struct client_channel channel;
    struct job flush; /* of the channel */
    struct forwards *forwards;
    struct watches *watches;
    struct map_bytes keepers; /* of keep-alives, by credentials */
    struct members *members;
    struct anonymous *anonymous;
    struct login *login;     /* NULL: the proxy has no user */
    struct leasing *leasing; /* NULL: turned off */
    size_t fetch_count;      /* requests for /metrics in flight */

    struct cache cache;
    _Atomic uint64_t resets_slowed;
    uint64_t cache_hits;
    uint64_t cache_misses;
    int64_t highest_revision; /* with ordering: of any response to a read */
};

/* --- proxy.c ---------------------------------------------------------------------------------- */

uint64_t proxy__now(void);
void proxy__job_init(struct job *job, void (*run)(struct job *job));
void proxy__defer(struct proxy *p, struct job *job);
/* Starts `timer` for `due_ns`, unless `*armed_ns`, which it updates, is earlier. */
void proxy__arm(struct loop_timer *timer, uint64_t *armed_ns, uint64_t due_ns);

/* Logs a failed call of the proxy's own. */
void proxy__warn(const struct proxy *p, const char *message, const struct outcome *o);

/* Writes the name under which streams with these credentials are shared. */
void proxy__put_credentials(struct pb_writer *w, const struct origin *o);

/* --- proxy_tls.c, proxy_conn.c ---------------------------------------------------------------- */

int proxy__tls_open(struct proxy *p, struct errmsg *em);
void proxy__tls_close(struct proxy *p);

int proxy__listen(struct proxy *p, struct errmsg *em);
int proxy__accept(struct proxy *p);
/* Closes the listeners, and asks the clients to go elsewhere. */
void proxy__conns_drain(struct proxy *p);
void proxy__conns_close(struct proxy *p);
/* Cancels the large responses of which nothing has been read for `patience_ns`. */
void proxy__conns_shed(struct proxy *p, uint64_t patience_ns);
/* Has the connection of a call written at the end of the round. */
void proxy__flush_call(struct grpc_call *call);
/* Handles a call whose response may be large, now or when its connection has capacity. */
void proxy__admit(struct call *c);
/* The call ends. */
void proxy__dismiss(struct call *c);
/* Returns the map of proxy_watch_position.c for the connection of a call. */
struct map_bytes *proxy__positions(struct grpc_call *call);
void proxy__remote_text(struct grpc_call *call, char out[SOCK_TEXT_BYTES_MAX]);

/* --- proxy_call.c ----------------------------------------------------------------------------- */

void proxy__methods_init(struct proxy *p);

/* Queues a response, writable or not; the caller bounds what it sends. Errors: E_NOMEM. */
int proxy__send(struct call *c, const struct grpc_part *parts, size_t count);
/* These end and free the call. */
void proxy__finish(struct call *c, enum grpc_code code, struct bytes text);
void proxy__fail(struct call *c, int rc);
/* Sends the response, without the namespace, or the error. */
void proxy__complete(struct call *c, const struct outcome *o);

/* Returns the options that forward `request` as the client sent it. */
struct forward_opts proxy__forward_opts(struct call *c, struct bytes request,
                                        const struct forward_events *events);
/* Starts `c->forward`. On failure it ends the call. */
void proxy__forward_call(struct call *c, const struct forward_opts *opts);
/* Forwards a request, and relays its responses. */
void proxy__relay(struct call *c, struct bytes msg);

/* --- proxy_pipe.c ----------------------------------------------------------------------------- */

/* The `piece` event for a call's forward: passes a large response on at the client's pace. */
void proxy__pipe_piece(void *call, uint64_t len, uint64_t at, struct bytes piece);
void proxy__pipe_detach(struct call *c);

/* --- proxy_kv.c ------------------------------------------------------------------------------- */

extern const struct handler proxy__range_handler, proxy__write_handler, proxy__compact_handler,
    proxy__auth_handler;

/* Asks the cluster whether `opts->origin` may read `range`, without reading it. The response has
 * the member's revision. Fills in the rest of `opts`. Errors: as proxy__forward(). */
int proxy__probe(struct proxy *p, struct key_range range, bool linearizable,
                 struct forward_opts *opts, struct forward **slot);
/* The same for a watcher, whose JWT is outdated only by a change of its own password. */
int proxy__probe_watch(struct proxy *p, struct key_range range, bool linearizable,
                       struct forward_opts *opts, struct forward **slot);
/* Makes the serializable read of one key of the namespace at a revision, with the permission of a
 * watcher. The response is that of a transaction. Otherwise as proxy__probe(). */
struct Etcdserverpb__RangeRequest;
int proxy__read_for_watch(struct proxy *p, const struct Etcdserverpb__RangeRequest *read,
                          struct forward_opts *opts, struct forward **slot);
/* Probes for a Range call, and then forwards the call or handles it again from the start. */
void proxy__ask_permission(struct call *c, struct key_range range);
/* Continues so after such a request. */
void proxy__probed(void *call, const struct outcome *o);
/* Forwards a Range call as it is. */
void proxy__range_forward(struct call *c);
/* These end a Range call and a Put, DeleteRange or Txn call, and update the cache. */
void proxy__range_done(void *call, const struct outcome *o);
void proxy__write_done(void *call, const struct outcome *o);
/* Returns true if the caller may be given a response that the proxy has stored. Otherwise asks the
 * cluster, and then forwards the call or handles it again from the start. `anonymous`: the response
 * was read without a token. */
bool proxy__may_serve(struct call *c, struct key_range range, struct bytes response,
                      bool anonymous);

/* --- services --------------------------------------------------------------------------------- */

extern const struct handler proxy__watch_handler, proxy__keep_alive_handler,
    proxy__member_list_handler;

void proxy__positions_free(struct proxy *p, struct map_bytes *all);
int proxy__watches_open(struct proxy *p);
void proxy__watches_close(struct proxy *p);
/* Returns the watchers beyond the first of each shared watch, and the responses saved so far. */
void proxy__watches_count(const struct proxy *p, uint64_t *watchers, uint64_t *events);

/* Registration and the synchronization of endpoints. */
int proxy__members_open(struct proxy *p);
void proxy__members_stop(struct proxy *p);
void proxy__members_close(struct proxy *p);

int proxy__leasing_open(struct proxy *p);
/* Returns whether the first attempt to get a session and a watch is still in flight. */
bool proxy__leasing_starting(const struct proxy *p);
/* Gives up all keys, and continues with a new lease and a new watch. */
void proxy__leasing_reset(struct proxy *p);
void proxy__leasing_stop(struct proxy *p);
void proxy__leasing_close(struct proxy *p);
/* Handles a linearizable Range call. Returns false if it has to be forwarded as it is. */
bool proxy__leasing_read(struct call *c, const struct range_request *q);
/* Handles a Put, DeleteRange or Txn call that writes. */
void proxy__leasing_write(struct call *c);
/* Frees `c->state` of either. */
void proxy__leasing_read_drop(struct call *c);
void proxy__leasing_write_drop(struct call *c);

/* --- proxy_web.c, proxy_metrics.c ------------------------------------------------------------- */

struct exchange;
typedef void (*proxy_respond_fn)(void *arg, int status, const char *type, struct bytes body);

/* Handles an HTTP request. `respond` is called once, perhaps before this returns; until then the
 * request is in `*slot`. */
void proxy__web_request(struct proxy *p, const struct http1_request *request,
                        struct exchange **slot, proxy_respond_fn respond, void *arg);
/* Gives up the request in `*slot`, if there is one. */
void proxy__web_cancel(struct exchange **slot);
/* Appends /proxy/metrics. Errors: as buf_put(). */
int proxy__put_metrics(const struct proxy *p, struct buf *out);

#endif
