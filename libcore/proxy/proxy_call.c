/* A client's call: its method, its responses and its end. Also the handler that only relays. */
#include "proxy/proxy_int.h"

#include <stdio.h>

#include "base/assert.h"
#include "client/client.h"
#include "etcdserverpb.pb-c.h"
#include "pb/describe.h"
#include "v3electionpb.pb-c.h"
#include "v3lockpb.pb-c.h"

enum { LOGGED_BYTES_MAX = 1024 }; /* of a request */

static void on_relay_writable(struct call *c);

static const struct handler RELAY = {.message = proxy__relay, .writable = on_relay_writable};

/* The proxy serves what the server serves. */
static const struct served {
    const char *service;
    const char *name;
    const char *path;
    enum grpc_kind kind;
} SERVED[] = {
#define RPC(service, method, kind, ...) {service, method, "/" service "/" method, kind},
#include "rpc/rpc.def"
#undef RPC
};

/* Any other method is relayed, and is not repeated once a server may have begun it. */
static const struct special {
    const char *name;
    const struct handler *handler;
    enum shape request;
    enum shape response;
    bool read;
} SPECIAL[] = {
    {"Range", &proxy__range_handler, SHAPE_RANGE, SHAPE_RANGE_RESPONSE, true},
    {"RangeStream", &RELAY, SHAPE_RANGE, SHAPE_STREAM_RESPONSE, true},
    {"Put", &proxy__write_handler, SHAPE_PUT, SHAPE_PUT_RESPONSE, false},
    {"DeleteRange", &proxy__write_handler, SHAPE_DELETE, SHAPE_DELETE_RESPONSE, false},
    {"Txn", &proxy__write_handler, SHAPE_TXN, SHAPE_TXN_RESPONSE, false},
    {"Compact", &proxy__compact_handler, SHAPE_NONE, SHAPE_NONE, false},
    {"Watch", &proxy__watch_handler, SHAPE_NONE, SHAPE_NONE, false},
    {"LeaseKeepAlive", &proxy__keep_alive_handler, SHAPE_NONE, SHAPE_NONE, false},
    {"LeaseTimeToLive", &RELAY, SHAPE_NONE, SHAPE_TTL_RESPONSE, true},
    {"LeaseLeases", &RELAY, SHAPE_NONE, SHAPE_NONE, true},
    {"MemberList", &proxy__member_list_handler, SHAPE_NONE, SHAPE_NONE, true},
    {"Status", &RELAY, SHAPE_NONE, SHAPE_NONE, true},
    {"AuthEnable", &proxy__auth_handler, SHAPE_NONE, SHAPE_NONE, false},
    {"Lock", &RELAY, SHAPE_NAMED, SHAPE_LOCK_RESPONSE, false},
    {"Unlock", &RELAY, SHAPE_UNLOCK, SHAPE_NONE, false},
    {"Campaign", &RELAY, SHAPE_NAMED, SHAPE_CAMPAIGN_RESPONSE, false},
    {"Proclaim", &RELAY, SHAPE_OF_LEADER, SHAPE_NONE, false},
    {"Resign", &RELAY, SHAPE_OF_LEADER, SHAPE_NONE, false},
    {"Leader", &RELAY, SHAPE_NAMED, SHAPE_LEADER_RESPONSE, false},
    {"Observe", &RELAY, SHAPE_NAMED, SHAPE_LEADER_RESPONSE, false},
};

static void specialize(struct method *m)
{
    for (size_t i = 0; i < sizeof SPECIAL / sizeof *SPECIAL; i++) {
        const struct special *s = &SPECIAL[i];
        if (strcmp(s->name, m->name) != 0) continue;
        m->handler = s->handler;
        m->request = s->request;
        m->response = s->response;
        m->read = s->read;
    }
}

/* --- log output ------------------------------------------------------------------------------- */

static const ProtobufCMessageDescriptor *request_type(const struct method *m)
{
    static const ProtobufCServiceDescriptor *const SERVICES[] = {
        &etcdserverpb__kv__descriptor,          &etcdserverpb__watch__descriptor,
        &etcdserverpb__lease__descriptor,       &etcdserverpb__cluster__descriptor,
        &etcdserverpb__maintenance__descriptor, &etcdserverpb__auth__descriptor,
        &v3electionpb__election__descriptor,    &v3lockpb__lock__descriptor};
    for (size_t i = 0; i < sizeof SERVICES / sizeof SERVICES[0]; i++) {
        if (strcmp(SERVICES[i]->name, m->service) != 0) continue;
        const ProtobufCMethodDescriptor *found =
            protobuf_c_service_descriptor_get_method_by_name(SERVICES[i], m->name);
        return found != NULL ? found->input : NULL;
    }
    return NULL;
}

/* pb_describe() leaves out values and passwords. */
static void log_request(const struct call *c, struct bytes msg)
{
    const ProtobufCMessageDescriptor *type = request_type(c->method);
    char remote[SOCK_TEXT_BYTES_MAX];
    struct pb_writer w = proxy__writer(c->p->alloc);
    proxy__remote_text(c->grpc, remote);
    if (type != NULL) w.rc = pb_describe(type, msg, LOGGED_BYTES_MAX, &w.buf);
    pb_add_raw(&w, bytes_of("", 1));
    LOG(c->p->opts.log, LOG_INFO, "received request", LOGF_STR("method", c->method->path),
        LOGF_STR("remote", remote), LOGF_UINT("size", msg.len),
        LOGF_STR("request", w.rc == 0 ? (const char *)w.buf.data : ""));
    buf_deinit(&w.buf);
}

/* --- responses -------------------------------------------------------------------------------- */

int proxy__send(struct call *c, const struct grpc_part *parts, size_t count)
{
    grpc_call_set_queue(c->grpc, SIZE_MAX);
    int rc = grpc_call_send_parts(c->grpc, parts, count);
    grpc_call_set_queue(c->grpc, PROXY_CALL_QUEUE_BYTES);
    proxy__flush_call(c->grpc);
    c->method->sent += rc == 0;
    if (c->p->opts.log_calls) {
        size_t bytes = 0;
        for (size_t i = 0; i < count; i++)
            bytes += parts[i].bytes.len;
        LOG(c->p->opts.log, LOG_INFO, "sent response", LOGF_STR("method", c->method->path),
            LOGF_UINT("size", bytes));
    }
    return rc;
}

static int send_stripped(struct call *c, struct bytes msg)
{
    struct bytes prefix = c->p->opts.key_prefix;
    if (prefix.len == 0 || c->method->response == SHAPE_NONE)
        return proxy__send(c, &(struct grpc_part){.bytes = msg}, 1);
    struct pb_writer w = proxy__writer(c->p->alloc);
    proxy__rewrite(&w, c->method->response, msg, prefix);
    int rc = w.rc < 0 ? w.rc : proxy__send(c, &(struct grpc_part){.bytes = buf_bytes(&w.buf)}, 1);
    buf_deinit(&w.buf);
    return rc;
}

static void call_free(struct call *c, enum grpc_code code)
{
    c->method->handled[code]++;
    if (c->p->opts.log_calls) {
        LOG(c->p->opts.log, LOG_INFO, "finished call", LOGF_STR("method", c->method->path),
            LOGF_STR("code", client_code_name(code)),
            LOGF_DURATION("duration", (int64_t)(proxy__now() - c->began_ns)));
    }
    if (c->method->handler->drop != NULL) c->method->handler->drop(c);
    proxy__forward_cancel(&c->forward);
    proxy__pipe_detach(c);
    proxy__dismiss(c);
    buf_deinit(&c->request);
    list_remove(&c->check_link);
    proxy__release(c->p, c, c->bytes);
}

void proxy__finish(struct call *c, enum grpc_code code, struct bytes text)
{
    proxy__flush_call(c->grpc);
    grpc_call_finish(c->grpc, code, text);
    call_free(c, code);
}

static struct outcome outcome_of(int rc)
{
    struct outcome o = {.code = err_grpc_code(rc), .text = bytes_str(err_text(rc))};
    if (rc == E_BUSY) {
        o.code = GRPC_RESOURCE_EXHAUSTED;
        o.text = bytes_str("grpc-proxy: too many requests are in flight; try again later");
    } else if (rc == E_NOMEM) {
        o.code = GRPC_RESOURCE_EXHAUSTED;
        o.text = bytes_str(PROXY_SHORT_OF_MEMORY);
    } else if (rc == E_PROTO) {
        o.code = GRPC_INTERNAL;
        o.text = bytes_str("grpc-proxy: the message is not valid protobuf");
    } else if (rc == E_TOOBIG) {
        o.code = GRPC_INVALID_ARGUMENT;
        o.text = bytes_str("grpc-proxy: transactions are nested too deeply; flatten them");
    }
    return o;
}

void proxy__fail(struct call *c, int rc)
{
    const struct outcome o = outcome_of(rc);
    proxy__finish(c, o.code, o.text);
}

void proxy__complete(struct call *c, const struct outcome *o)
{
    /* A response that went through a pipe has no bytes here; any other has at least a header. */
    int rc = o->response.data != NULL ? send_stripped(c, o->response) : 0;
    if (rc < 0) {
        proxy__fail(c, rc);
    } else if (c->origin.failover == GRPC_FAILOVER_GO && proxy__failed_with(o, E_STEPPED_ASIDE)) {
        proxy__finish(c, o->code, bytes_str(GRPC_FAILOVER_GO_TEXT));
    } else {
        proxy__finish(c, o->code, o->text);
    }
}

/* --- relaying --------------------------------------------------------------------------------- */

struct forward_opts proxy__forward_opts(struct call *c, struct bytes request,
                                        const struct forward_events *events)
{
    return (struct forward_opts){.path = c->method->path,
                                 .kind = c->method->kind,
                                 .origin = &c->origin,
                                 .request = request,
                                 .deadline_ns = grpc_call_deadline_ns(c->grpc),
                                 .read = c->method->read,
                                 .contends = c->method->contends,
                                 .impatient = c->origin.needs_leader,
                                 .events = events,
                                 .arg = c};
}

void proxy__forward_call(struct call *c, const struct forward_opts *opts)
{
    int rc = proxy__forward(c->p, opts, &c->forward);
    if (rc < 0) proxy__fail(c, rc);
}

static void on_relay_end(void *arg, const struct outcome *o)
{
    proxy__complete(arg, o);
}

static void on_relay_message(void *arg, struct bytes msg)
{
    struct call *c = arg;
    int rc = send_stripped(c, msg);
    if (rc < 0) {
        proxy__fail(c, rc);
    } else if (!grpc_call_writable(c->grpc)) {
        proxy__forward_hold(c->forward, true);
    }
}

static void on_relay_writable(struct call *c)
{
    if (c->pipe == NULL) proxy__forward_hold(c->forward, false);
}

void proxy__relay(struct call *c, struct bytes msg)
{
    static const struct forward_events WHOLE = {.end = on_relay_end, .message = on_relay_message};
    static const struct forward_events PIPED = {
        .end = on_relay_end, .message = on_relay_message, .piece = proxy__pipe_piece};
    bool decodes = c->p->opts.key_prefix.len > 0 && c->method->response != SHAPE_NONE;
    bool piped = c->method->kind == GRPC_SERVER_STREAM && !decodes;
    const struct forward_opts opts = proxy__forward_opts(c, msg, piped ? &PIPED : &WHOLE);
    proxy__forward_call(c, &opts);
}

/* --- events of the client's connection -------------------------------------------------------- */

static struct method *find_method(struct proxy *p, const struct grpc_head *head,
                                  bool *service_known)
{
    for (size_t i = 0; i < p->method_count; i++) {
        struct method *m = &p->methods[i];
        if (!bytes_eq(head->service, bytes_str(m->service))) continue;
        *service_known = true;
        if (bytes_eq(head->method, bytes_str(m->name))) return m;
    }
    return NULL;
}

static struct origin origin_of(const struct grpc_head *head)
{
    struct bytes token = grpc_head_get(head, "token");
    return (struct origin){
        .token = token.data != NULL ? token : grpc_head_get(head, "authorization"),
        .api_version = grpc_head_get(head, "client-api-version"),
        .trace_parent = grpc_head_get(head, "traceparent"),
        .needs_leader = bytes_eq(grpc_head_get(head, "hasleader"), bytes_str("true"))};
}

/* Returns whether a member's refusal shows that no part of the call has taken effect. With leasing
 * a call takes several requests, and a promotion may be refused after the leader has made it. */
static bool is_one_step(const struct proxy *p, const struct method *m)
{
    return m->kind == GRPC_UNARY && p->leasing == NULL &&
           strcmp(m->service, "etcdserverpb.Cluster") != 0;
}

static enum grpc_kind on_call(void *arg, struct grpc_call *call, const struct grpc_head *head)
{
    struct proxy *p = arg;
    bool service_known = false;
    struct method *m = find_method(p, head, &service_known);
    if (m == NULL) {
        grpc_call_finish_unknown(call, head, service_known);
        return GRPC_UNARY;
    }
    const struct origin origin = origin_of(head);
    size_t bytes = sizeof(struct call) + proxy__origin_bytes(&origin);
    struct call *c = proxy__hold(p, bytes, 0);
    if (c == NULL) {
        const struct outcome o = outcome_of(E_BUSY);
        grpc_call_finish(call, o.code, o.text);
        return GRPC_UNARY;
    }
    *c = (struct call){.p = p, .method = m, .grpc = call, .bytes = bytes};
    c->origin = proxy__origin_copy(&origin, (uint8_t *)(c + 1));
    c->origin.library = grpc_library_of(head, grpc_failover_of(head));
    if (is_one_step(p, m)) c->origin.failover = grpc_failover_of(head);
    buf_init(&c->request, p->alloc, UINT32_MAX);
    list_init(&c->turn);
    list_init(&c->check_link);
    c->began_ns = proxy__now();
    m->started++;
    grpc_call_set_data(call, c);
    return m->kind;
}

/* Keeps a request that has keys in `c->request`, inside the namespace. */
static int keep_request(struct call *c, struct bytes msg)
{
    struct bytes prefix = c->p->opts.key_prefix;
    struct pb_writer w = proxy__writer(c->p->alloc);
    if (prefix.len == 0) {
        pb_add_raw(&w, msg);
    } else {
        proxy__rewrite(&w, c->method->request, msg, prefix);
    }
    c->request = w.buf;
    if (w.rc < 0) return w.rc;
    return proxy__memory_busy(c->p) ? E_BUSY : 0;
}

/* Returns whether the response to a request may be large. */
static bool returns_values(enum shape request, struct bytes msg)
{
    if (request == SHAPE_PUT) return proxy__number(msg, PUT_PREV_KV) != 0;
    if (request == SHAPE_DELETE) return proxy__number(msg, DELETE_PREV_KV) != 0;
    return request == SHAPE_RANGE || request == SHAPE_TXN;
}

static void on_message(void *arg, struct grpc_call *call, void *data, struct bytes msg)
{
    struct call *c = data;
    c->method->received++;
    if (c->p->opts.log_calls) log_request(c, msg);
    bool has_keys = c->method->request != SHAPE_NONE;
    int rc = has_keys ? keep_request(c, msg) : 0;
    if (rc < 0) {
        proxy__fail(c, rc);
    } else if (returns_values(c->method->request, msg)) {
        proxy__admit(c);
    } else {
        c->method->handler->message(c, has_keys ? buf_bytes(&c->request) : msg);
    }
}

static void on_half_close(void *arg, struct grpc_call *call, void *data)
{
    struct call *c = data;
    if (c->method->handler->half_close != NULL) c->method->handler->half_close(c);
}

static void on_writable(void *arg, struct grpc_call *call, void *data)
{
    struct call *c = data;
    if (c->method->handler->writable != NULL) c->method->handler->writable(c);
}

static void on_cancel(void *arg, struct grpc_call *call, void *data, enum grpc_cancel why)
{
    call_free(data, why == GRPC_CANCEL_DEADLINE ? GRPC_DEADLINE_EXCEEDED : GRPC_CANCELED);
}

void proxy__methods_init(struct proxy *p)
{
    _Static_assert(sizeof SERVED / sizeof *SERVED <= PROXY_METHODS_MAX, "all methods fit");
    for (size_t i = 0; i < sizeof SERVED / sizeof *SERVED; i++) {
        const struct served *s = &SERVED[i];
        struct method *m = &p->methods[p->method_count++];
        *m = (struct method){s->service, s->name, s->path, s->kind, .handler = &RELAY};
        if (strcmp(s->service, "grpc.health.v1.Health") != 0)
            specialize(m); /* it has a Watch too */
        m->contends = strcmp(s->name, "Lock") == 0 || strcmp(s->name, "Campaign") == 0;
        ASSERT(m->handler != &RELAY || m->kind == GRPC_UNARY || m->kind == GRPC_SERVER_STREAM);
    }
    p->grpc = (struct grpc_handler){p, on_call, on_message, on_half_close, on_cancel, on_writable};
}
