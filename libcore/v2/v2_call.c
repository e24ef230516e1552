/* In-process calls: starting one, and decoding its response or its failure. */
#include "pb/unpack.h"
#include "rpc/admit/admit.h"
#include "v2/v2_int.h"

enum { KEPT_BYTES_MAX = 256 * 1024 };

static const ProtobufCMessageDescriptor *const RESPONSES[V2_RPCS] = {
    [V2_RPC_RANGE] = &etcdserverpb__range_response__descriptor,
    [V2_RPC_TXN] = &etcdserverpb__txn_response__descriptor,
    [V2_RPC_WATCH] = &etcdserverpb__watch_response__descriptor,
    [V2_RPC_AUTHENTICATE] = &etcdserverpb__authenticate_response__descriptor,
    [V2_RPC_MEMBER_ADD] = &etcdserverpb__member_add_response__descriptor,
    [V2_RPC_MEMBER_REMOVE] = &etcdserverpb__member_remove_response__descriptor,
    [V2_RPC_MEMBER_UPDATE] = &etcdserverpb__member_update_response__descriptor};

int64_t v2__wall_ns(const struct v2 *v)
{
    int64_t now_ns = 0;
    (void)v2__leader_wall_ns(v, &now_ns); /* it gives its best guess in any case */
    return now_ns;
}

int64_t v2__mono_ns(const struct v2 *v)
{
    const struct clock *clock = v->opts.member->clock;
    return (int64_t)clock->mono_ns(clock->arg);
}

struct rpc_status v2__status(const struct v2 *v)
{
    struct rpc_status status;
    v->opts.member->status(v->opts.member->arg, &status);
    return status;
}

static void release(struct buf *b)
{
    const struct buf old = *b;
    buf_deinit(b);
    buf_init(b, old.alloc, old.bytes_max);
}

void v2__shrink(struct buf *b)
{
    if (b->cap > KEPT_BYTES_MAX) release(b);
    buf_reset(b);
}

void v2__call_init(struct v2 *v, struct v2_call *c)
{
    *c = (struct v2_call){.local = NULL};
    buf_init(&c->response, v->pool, V2_BUFFER_BYTES_MAX);
}

void v2__call_close(struct v2_call *c)
{
    rpc_local_close(c->local);
    c->local = NULL;
    c->error = BYTES_EMPTY;
    release(&c->response);
}

int v2__call_start(struct v2 *v, struct v2_call *c, enum v2_rpc rpc, struct rpc_local_opts *opts)
{
    v2__call_close(c);
    c->rpc = rpc;
    opts->method = v->methods[rpc];
    int rc = rpc_local_open(v->opts.rpc, opts, &c->local);
    if (rc == 0 && c->deserted) rpc_local_desert(c->local);
    if (rc == 0) rpc_local_send(c->local, buf_bytes(&v->message));
    v2__shrink(&v->message);
    return rc;
}

/* A call reports its error as a text, as it would to a remote client. */
int v2__call_failure(struct v2_call *c)
{
    static const int KNOWN[] = {
        E_AUTH_OLD_REVISION, E_AUTH_FAILED,    E_NO_PASSWORD_USER,  E_AUTH_NOT_ENABLED,
        E_USER_EMPTY,        E_USER_NOT_FOUND, E_PERMISSION_DENIED, E_QUOTA,
        E_REQUEST_TOO_LARGE, E_MEMBER_EXIST,   E_MEMBER_NOT_FOUND,  E_PEER_URL_EXIST,
        E_COMPACTED};
    c->error = rpc_local_status(c->local).text;
    if (rpc_local_status(c->local).sent_away) return E_STEPPED_ASIDE;
    for (size_t i = 0; i < sizeof KNOWN / sizeof *KNOWN; i++) {
        if (bytes_eq(c->error, bytes_str(err_text(KNOWN[i])))) return KNOWN[i];
    }
    return E_IO;
}

int v2__call_read(struct v2 *v, struct v2_call *c, const void **out)
{
    static const struct pb_unpack_opts UNPACK = {.bounds = &pb_bounds_own, .alias = true};
    int rc = rpc_local_read_message(c->local, &c->response);
    if (rc <= 0) return rc < 0 ? rc : v2__call_failure(c);
    ProtobufCMessage *response = NULL;
    arena_reset(&v->decoded);
    rc = pb_unpack_opts(RESPONSES[c->rpc], buf_bytes(&c->response), &UNPACK, &v->decoded, &response,
                        NULL);
    *out = response;
    return rc;
}

/* --- the calls of an exchange ----------------------------------------------------------------- */

static void fail(struct v2_exchange *x, int rc)
{
    if (rc == E_AUTH_OLD_REVISION) {
        v2__retry(x); /* users or roles changed after they were checked; nothing was written */
    } else {
        (x->on_failure != NULL ? x->on_failure : v2__reply_failure)(x, rc);
    }
}

static void on_call_ready(void *arg)
{
    struct v2_exchange *x = arg;
    struct v2 *v = x->v;
    const void *response = NULL;
    int rc = v2__call_read(v, &x->call, &response);
    if (rc == 0) {
        x->on_response(x, response);
        arena_reset(&v->decoded);
    } else if (rc != E_AGAIN) {
        fail(x, rc);
    }
}

/* Log and audit lines show the request, not the rows that it is stored in. */
static struct rpc_origin origin_of(const struct v2_exchange *x)
{
    static const char *const METHODS[] = {[V2_METHOD_GET] = "v2 GET",
                                          [V2_METHOD_HEAD] = "v2 HEAD",
                                          [V2_METHOD_PUT] = "v2 PUT",
                                          [V2_METHOD_POST] = "v2 POST",
                                          [V2_METHOD_DELETE] = "v2 DELETE"};
    const enum v2_method method = x->q.method;
    return (struct rpc_origin){.method = METHODS[method],
                               .user = x->user,
                               .key = x->q.path.len > 0 ? x->q.path : bytes_str("/"),
                               .reads = method == V2_METHOD_GET || method == V2_METHOD_HEAD,
                               .deletes = method == V2_METHOD_DELETE,
                               .recursive = x->q.recursive};
}

int v2__call_for(struct v2_exchange *x, struct v2_call *c, enum v2_rpc rpc,
                 void (*on_ready)(void *arg), void *arg)
{
    /* A write also touches ancestors and indexes, on which the user needs no right. So v2 checks
     * the rights on paths itself, and accesses the rows as root. */
    const struct http1_identity client = http1_conn_identity(x->conn);
    struct rpc_local_opts opts = {.common_name = x->for_keys && x->user.len > 0 ? AUTH_ROOT
                                                                                : x->user,
                                  .address = bytes_str(client.address),
                                  .on_ready = on_ready,
                                  .arg = arg};
    if (x->for_keys && rpc != V2_RPC_AUTHENTICATE) opts.origin = origin_of(x);
    /* A listing has calls of its own. It is checked once, before its response begins. */
    if (c == &x->call) {
        opts.auth_revision = x->auth_revision;
        opts.unshed = opts.origin.reads || opts.origin.deletes || x->renews;
    }
    return v2__call_start(x->v, c, rpc, &opts);
}

void v2__send(struct v2_exchange *x, enum v2_rpc rpc, int rc,
              void (*on_response)(struct v2_exchange *x, const void *response))
{
    x->on_response = on_response;
    if (rc == 0) rc = v2__call_for(x, &x->call, rpc, on_call_ready, x);
    if (rc < 0) v2__reply_failure(x, rc);
}

static size_t method_like(const struct v2_exchange *x)
{
    const bool deletes = v2__method_is(x, "DELETE");
    const bool reads = v2__method_is(x, "GET") || v2__method_is(x, "HEAD");
    if (x->serve == v2__serve_wait) return x->v->methods[V2_RPC_WATCH];
    if (x->for_keys && reads) return x->v->methods[V2_RPC_RANGE];
    if (x->for_keys) return rpc_method_find("etcdserverpb.KV", deletes ? "DeleteRange" : "Put");
    if (x->serve != v2__serve_members && x->serve != v2__serve_machines)
        return rpc_method_find("etcdserverpb.Maintenance", "Status");
    if (reads) return rpc_method_find("etcdserverpb.Cluster", "MemberList");
    if (deletes) return x->v->methods[V2_RPC_MEMBER_REMOVE];
    return x->v->methods[v2__method_is(x, "POST") ? V2_RPC_MEMBER_ADD : V2_RPC_MEMBER_UPDATE];
}

/* Unlike Status, the statistics have no form that anybody may see. */
int v2__admit(const struct v2_exchange *x)
{
    const enum rpc_state state = rpc_state(x->v->opts.rpc);
    if (state == RPC_SERVING) return 0;
    return rpc_knows_users(state) ? rpc_admit(state, method_like(x)) : E_STEPPED_ASIDE;
}

void v2__report_denial(struct v2_exchange *x, int rc)
{
    const struct http1_identity client = http1_conn_identity(x->conn);
    struct rpc_local_opts opts = {.method = method_like(x),
                                  .common_name = x->user,
                                  .address = bytes_str(client.address),
                                  .refusal = rc};
    if (x->for_keys) opts.origin = origin_of(x);
    rpc_local_refuse(x->v->opts.rpc, &opts);
}

void v2__retry(struct v2_exchange *x)
{
    v2__call_close(&x->call);
    if (v2__mono_ns(x->v) < x->deadline_ns) {
        v2__authenticate(x);
    } else {
        v2__reply_failure(x, E_TIMEOUT);
    }
}
