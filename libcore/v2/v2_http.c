/* The HTTP handler: routes, and the life of an exchange. Events of connections without an exchange
 * go to the next handler. */
#include <sodium.h>

#include "base/assert.h"
#include "v2/v2_int.h"

#define KEYS_PATH "/v2/keys"

/* The time limit of a request is this plus two election timeouts, as in v3. */
#define TIMEOUT_BASE_NS (5 * V2_NS_PER_S)

/* --- exchanges -------------------------------------------------------------------------------- */

static struct v2_exchange *exchange_of(const struct v2 *v, const struct http1_conn *conn)
{
    return map_u64_get(&v->exchanges, (uintptr_t)conn);
}

static struct v2_exchange *exchange_new(struct v2 *v, struct http1_conn *conn)
{
    if (map_u64_reserve(&v->exchanges, 1) < 0) return NULL;
    struct v2_exchange *x = alloc_zero(v->pool, sizeof *x);
    if (x == NULL) return NULL;
    x->v = v;
    x->conn = conn;
    x->action = V2_NO_ACTION;
    x->arrived_ns = v2__wall_ns(v);
    x->deadline_ns = v2__mono_ns(v) + TIMEOUT_BASE_NS + 2 * v->opts.member->election_ns;
    arena_init(&x->arena, v->pool, V2_BUFFER_BYTES_MAX);
    v2__call_init(v, &x->call);
    (void)map_u64_put(&v->exchanges, (uintptr_t)conn, x);
    return x;
}

static void exchange_free(struct v2_exchange *x)
{
    (void)map_u64_remove(&x->v->exchanges, (uintptr_t)x->conn);
    v2__waiter_free(x->waiter);
    v2__listing_free(x);
    v2__call_close(&x->call);
    arena_deinit(&x->arena);
    alloc_free(x->v->pool, x, sizeof *x);
}

void v2__finish(struct v2_exchange *x)
{
    rpc_http_output(x->v->opts.rpc, x->conn);
    exchange_free(x);
}

/* --- routes ----------------------------------------------------------------------------------- */

bool v2__method_is(const struct v2_exchange *x, const char *method)
{
    return bytes_eq(x->req->method, bytes_str(method));
}

bool v2__allow(struct v2_exchange *x, const char *methods)
{
    for (const char *at = methods; *at != '\0'; at += *at == ',') {
        size_t len = strcspn(at, ",");
        if (bytes_eq(x->req->method, bytes_of(at, len))) return true;
        at += len;
    }
    rpc_http_add(&x->head, "Allow", bytes_str(methods));
    v2__reply_text(x, 405, "Method Not Allowed\n");
    return false;
}

static enum v2_method method_of(const struct v2_exchange *x)
{
    if (v2__method_is(x, "GET")) return V2_METHOD_GET;
    if (v2__method_is(x, "PUT")) return V2_METHOD_PUT;
    if (v2__method_is(x, "POST")) return V2_METHOD_POST;
    return v2__method_is(x, "HEAD") ? V2_METHOD_HEAD : V2_METHOD_DELETE;
}

static void begin_keys(struct v2_exchange *x)
{
    const struct http1_request *req = x->req;
    const size_t prefix = sizeof KEYS_PATH - 1;
    const struct v2_input in = {.method = method_of(x),
                                .path = bytes_of(req->path.data + prefix, req->path.len - prefix),
                                .query = req->query,
                                .content_type = http1_request_get(req, "Content-Type"),
                                .body = req->body};
    x->for_keys = true;
    struct v2_error error = v2_request_parse(&in, &x->arena, &x->q);
    if (error.code != V2_OK) {
        v2__reply_error(x, error, 0);
        return;
    }
    if (in.method != V2_METHOD_GET && in.method != V2_METHOD_HEAD) {
        x->serve = v2__serve_write;
    } else {
        /* As in upstream, a quorum read does not wait. */
        x->serve = x->q.wait && !x->q.quorum ? v2__serve_wait : v2__serve_get;
    }
    v2__authenticate(x);
}

static const struct route {
    const char *path;
    bool subtree; /* it also serves the paths below */
    const char *methods;
    v2_step serve; /* NULL: it depends on the parameters */
} ROUTES[] = {
    {KEYS_PATH, true, "HEAD,GET,PUT,POST,DELETE", NULL},
    {"/v2/members", true, "GET,POST,DELETE,PUT", v2__serve_members},
    {"/v2/machines", false, "GET,HEAD", v2__serve_machines},
    {"/v2/stats/self", false, "GET", v2__serve_self_stats},
    {"/v2/stats/leader", false, "GET", v2__serve_leader_stats},
    {"/v2/stats/store", false, "GET", v2__serve_store_stats},
};

static const struct route *find_route(struct bytes path)
{
    for (const struct route *r = ROUTES; r < ROUTES + sizeof ROUTES / sizeof *ROUTES; r++) {
        struct bytes own = bytes_str(r->path);
        if (bytes_eq(path, own) || (r->subtree && v2_path_below(path, own))) return r;
    }
    return NULL;
}

/* --- events of a connection ------------------------------------------------------------------- */

static void on_request(void *arg, struct http1_conn *conn, const struct http1_request *req)
{
    struct v2 *v = arg;
    const struct route *route = find_route(req->path);
    if (route == NULL) {
        v->opts.next->on_request(v->opts.next->arg, conn, req);
        return;
    }
    struct v2_exchange *x = exchange_new(v, conn);
    if (x == NULL) {
        http1_abort(conn);
        return;
    }
    x->req = req;
    x->serve = route->serve;
    if (!rpc_http_admit(v->opts.rpc, conn, req, &x->head)) {
        v2__finish(x);
    } else if (v2__allow(x, route->methods)) {
        if (route->subtree) v2__add_cluster_id(x);
        (route->serve == NULL ? begin_keys : v2__authenticate)(x);
    }
}

static void on_abort(void *arg, struct http1_conn *conn)
{
    struct v2 *v = arg;
    struct v2_exchange *x = exchange_of(v, conn);
    if (x != NULL) {
        exchange_free(x);
    } else if (v->opts.next->on_abort != NULL) {
        v->opts.next->on_abort(v->opts.next->arg, conn);
    }
}

static void on_writable(void *arg, struct http1_conn *conn)
{
    struct v2 *v = arg;
    struct v2_exchange *x = exchange_of(v, conn);
    if (x != NULL) {
        if (x->listing != NULL) v2__listing_resume(x->listing);
        if (x->waiter != NULL) v2__wait_flush(x);
    } else if (v->opts.next->on_writable != NULL) {
        v->opts.next->on_writable(v->opts.next->arg, conn);
    }
}

/* A client that has closed its socket looks like one that has only ended its side. It still gets
 * the response to a read or a write, but a wait ends. */
static void on_eof(void *arg, struct http1_conn *conn)
{
    struct v2 *v = arg;
    struct v2_exchange *x = exchange_of(v, conn);
    if (x != NULL) {
        x->call.deserted = rpc_local_eof(x->call.local);
        if (x->serve == v2__serve_wait) v2__wait_end(x);
    } else if (v->opts.next->on_eof != NULL) {
        v->opts.next->on_eof(v->opts.next->arg, conn);
    }
}

static void on_head(void *arg, struct http1_conn *conn, const struct http1_request *req)
{
    const struct http1_handler *next = ((struct v2 *)arg)->opts.next;
    if (next->on_head != NULL) next->on_head(next->arg, conn, req);
}

/* Only the next handler asks for streamed bodies. */
static void on_body(void *arg, struct http1_conn *conn, struct bytes piece)
{
    const struct http1_handler *next = ((struct v2 *)arg)->opts.next;
    next->on_body(next->arg, conn, piece);
}

static void on_body_end(void *arg, struct http1_conn *conn)
{
    const struct http1_handler *next = ((struct v2 *)arg)->opts.next;
    next->on_body_end(next->arg, conn);
}

/* --- life ------------------------------------------------------------------------------------- */

static void find_methods(size_t methods[V2_RPCS])
{
    methods[V2_RPC_RANGE] = rpc_method_find("etcdserverpb.KV", "Range");
    methods[V2_RPC_TXN] = rpc_method_find("etcdserverpb.KV", "Txn");
    methods[V2_RPC_WATCH] = rpc_method_find("etcdserverpb.Watch", "Watch");
    methods[V2_RPC_AUTHENTICATE] = rpc_method_find("etcdserverpb.Auth", "Authenticate");
    methods[V2_RPC_MEMBER_ADD] = rpc_method_find("etcdserverpb.Cluster", "MemberAdd");
    methods[V2_RPC_MEMBER_REMOVE] = rpc_method_find("etcdserverpb.Cluster", "MemberRemove");
    methods[V2_RPC_MEMBER_UPDATE] = rpc_method_find("etcdserverpb.Cluster", "MemberUpdate");
}

int v2_new(const struct v2_opts *opts, struct v2 **out)
{
    const struct alloc *alloc = v2__shared_alloc(opts->shared);
    struct v2 *v = alloc_zero(alloc, sizeof *v);
    if (v == NULL) return E_NOMEM;
    v->opts = *opts;
    v->alloc = alloc;
    v->pool = grpc_pool_alloc(rpc_thread_pool(opts->rpc));
    v->handler = (struct http1_handler){.arg = v,
                                        .on_request = on_request,
                                        .on_abort = on_abort,
                                        .on_writable = on_writable,
                                        .on_head = on_head,
                                        .on_body = on_body,
                                        .on_body_end = on_body_end,
                                        .on_eof = on_eof};
    find_methods(v->methods);
    randombytes_buf(v->login_key, sizeof v->login_key);
    map_u64_init(&v->exchanges, alloc, 0);
    buf_init(&v->message, alloc, V2_BUFFER_BYTES_MAX);
    buf_init(&v->inner, alloc, V2_BUFFER_BYTES_MAX);
    buf_init(&v->json, alloc, V2_BUFFER_BYTES_MAX);
    arena_init(&v->decoded, alloc, SIZE_MAX / 2);
    int rc = v2__claim_sweeper(opts->shared) ? v2__sweeper_start(v) : 0;
    if (rc < 0) {
        v2_free(v);
        return rc;
    }
    *out = v;
    return 0;
}

const struct http1_handler *v2_http(struct v2 *v)
{
    return &v->handler;
}

void v2_drain(struct v2 *v)
{
    if (v == NULL) return;
    v->draining = true;
    v2__feed_stop(v);
    v2__sweeper_stop(v);
}

void v2_free(struct v2 *v)
{
    if (v == NULL) return;
    ASSERT(v->exchanges.count == 0);
    v2_drain(v);
    auth_unref(v->auth);
    map_u64_deinit(&v->exchanges);
    buf_deinit(&v->message);
    buf_deinit(&v->inner);
    buf_deinit(&v->json);
    arena_deinit(&v->decoded);
    alloc_free(v->alloc, v, sizeof *v);
}
