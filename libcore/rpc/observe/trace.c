/* Spans of calls. A sampled request is decoded once more here, so that the handlers need no code
 * for tracing. */
#include "rpc/observe/trace.h"

#include <stdio.h>

#include "apply/check.h"
#include "pb/unpack.h"
#include "rpc/rpc_int.h"
#include "trace/trace.h"

enum { NAME_BYTES_MAX = 128, DECODED_BYTES_MAX = 16 * 1024 * 1024 };

struct rpc_trace {
    struct trace_span call;
    struct trace_span request;
    bool has_request;
    bool proposing;
    char traceparent[TRACE_PARENT_BYTES];
};

/* --- attributes of requests ------------------------------------------------------------------- */

static void put_key(struct trace_span *s, const char *name, ProtobufCBinaryData key)
{
    trace_span_text(s, name, bytes_of(key.data, key.len));
}

static void describe_range_stream(struct trace_span *s, const void *request)
{
    const Etcdserverpb__RangeRequest *r = request;
    put_key(s, "range_begin", r->key);
    put_key(s, "range_end", r->range_end);
    trace_span_int(s, "rev", r->revision);
    trace_span_int(s, "limit", r->limit);
    trace_span_bool(s, "count_only", r->count_only);
}

static void describe_range(struct trace_span *s, const void *request)
{
    describe_range_stream(s, request);
    trace_span_bool(s, "keys_only", ((const Etcdserverpb__RangeRequest *)request)->keys_only);
}

static void describe_put(struct trace_span *s, const void *request)
{
    put_key(s, "key", ((const Etcdserverpb__PutRequest *)request)->key);
}

static void describe_delete(struct trace_span *s, const void *request)
{
    const Etcdserverpb__DeleteRangeRequest *r = request;
    put_key(s, "range_begin", r->key);
    put_key(s, "range_end", r->range_end);
}

struct operation {
    const char *type;
    ProtobufCBinaryData key;
    const Etcdserverpb__PutRequest *put;
};

static struct operation operation_of(const Etcdserverpb__RequestOp *op)
{
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_PUT)
        return (struct operation){"put", op->request_put->key, op->request_put};
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_RANGE)
        return (struct operation){.type = "range", .key = op->request_range->key};
    if (op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_DELETE_RANGE)
        return (struct operation){.type = "delete_range", .key = op->request_delete_range->key};
    bool is_txn = op->request_case == ETCDSERVERPB__REQUEST_OP__REQUEST_REQUEST_TXN;
    return (struct operation){.type = is_txn ? "txn" : ""};
}

static void describe_txn(struct trace_span *s, const void *request)
{
    const Etcdserverpb__TxnRequest *r = request;
    ProtobufCBinaryData compare_key = {0};
    struct operation first = {.type = ""}; /* each part from the first operation that has it */
    for (size_t i = 0; i < r->n_compare && compare_key.len == 0; i++)
        compare_key = r->compare[i]->key;
    for (size_t i = 0; i < r->n_success; i++) {
        struct operation op = operation_of(r->success[i]);
        if (first.type[0] == '\0') first.type = op.type;
        if (first.key.len == 0) first.key = op.key;
        if (first.put == NULL) first.put = op.put;
    }
    put_key(s, "compare_first_key", compare_key);
    put_key(s, "success_first_key", first.key);
    trace_span_text(s, "success_first_type", bytes_str(first.type));
    trace_span_int(s, "success_first_lease", first.put != NULL ? first.put->lease : -1);
    trace_span_int(s, "compare_len", (int64_t)r->n_compare);
    trace_span_int(s, "success_len", (int64_t)r->n_success);
    trace_span_int(s, "failure_len", (int64_t)r->n_failure);
    trace_span_bool(s, "read_only", apply_txn_is_readonly(r));
}

static void describe_compact(struct trace_span *s, const void *request)
{
    const Etcdserverpb__CompactionRequest *r = request;
    trace_span_bool(s, "is_physical", r->physical);
    trace_span_int(s, "rev", r->revision);
}

static void describe_grant(struct trace_span *s, const void *request)
{
    const Etcdserverpb__LeaseGrantRequest *r = request;
    trace_span_int(s, "id", r->id);
    trace_span_int(s, "ttl", r->ttl);
}

static void describe_revoke(struct trace_span *s, const void *request)
{
    trace_span_int(s, "id", ((const Etcdserverpb__LeaseRevokeRequest *)request)->id);
}

static void describe_renew(struct trace_span *s, const void *request)
{
    trace_span_int(s, "id", ((const Etcdserverpb__LeaseKeepAliveRequest *)request)->id);
}

static void describe_watch(struct trace_span *s, const void *request)
{
    const Etcdserverpb__WatchCreateRequest *r =
        ((const Etcdserverpb__WatchRequest *)request)->create_request;
    put_key(s, "key", r->key);
    put_key(s, "range_end", r->range_end);
    trace_span_int(s, "start_rev", r->start_revision);
    trace_span_bool(s, "progress_notify", r->progress_notify);
    trace_span_bool(s, "prev_kv", r->prev_kv);
    trace_span_bool(s, "fragment", r->fragment);
}

static const struct request_kind {
    void (*handle)(struct rpc_call *c, struct bytes msg);
    const char *name;
    const ProtobufCMessageDescriptor *type;
    void (*describe)(struct trace_span *s, const void *request);
} KINDS[] = {
    {rpc__kv_range, "range", &etcdserverpb__range_request__descriptor, describe_range},
    {rpc__kv_range_stream, "range_streaming", &etcdserverpb__range_request__descriptor,
     describe_range_stream},
    {rpc__kv_put, "put", &etcdserverpb__put_request__descriptor, describe_put},
    {rpc__kv_delete_range, "delete_range", &etcdserverpb__delete_range_request__descriptor,
     describe_delete},
    {rpc__kv_txn, "txn", &etcdserverpb__txn_request__descriptor, describe_txn},
    {rpc__kv_compact, "compact", &etcdserverpb__compaction_request__descriptor, describe_compact},
    {rpc__lease_grant, "lease_grant", &etcdserverpb__lease_grant_request__descriptor,
     describe_grant},
    {rpc__lease_revoke, "lease_revoke", &etcdserverpb__lease_revoke_request__descriptor,
     describe_revoke},
    {rpc__lease_keep_alive, "lease_renew", &etcdserverpb__lease_keep_alive_request__descriptor,
     describe_renew},
    {rpc__watch, "watch", &etcdserverpb__watch_request__descriptor, describe_watch}};

static const struct request_kind *kind_of(const struct rpc_method *method)
{
    for (size_t i = 0; i < sizeof KINDS / sizeof *KINDS; i++) {
        if (KINDS[i].handle == method->handle) return &KINDS[i];
    }
    return NULL;
}

/* Returns the request in `arena`, or NULL if it gets no span. */
static const void *decode(const struct request_kind *kind, struct bytes msg, struct arena *arena)
{
    const struct pb_unpack_opts opts = {
        .bounds = kind->handle == rpc__kv_txn ? &pb_bounds_txn : NULL, .alias = true};
    ProtobufCMessage *request = NULL;
    if (pb_unpack_opts(kind->type, msg, &opts, arena, &request, NULL) < 0) return NULL;
    if (kind->handle != rpc__watch) return request;
    const Etcdserverpb__WatchRequest *watch = (const void *)request;
    bool creates = watch->request_union_case ==
                   ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    return creates ? request : NULL;
}

/* --- spans ------------------------------------------------------------------------------------ */

void rpc__trace_begin(struct rpc_call *c, struct bytes traceparent)
{
    struct tracer *tracer = c->t->member->tracer;
    struct trace_context parent;
    char name[NAME_BYTES_MAX];
    struct trace_span_opts opts = {.name = name, .kind = TRACE_SERVER};
    if (trace_context_parse(traceparent, &parent)) opts.parent = &parent;
    opts.context = trace_context_new(tracer, opts.parent);
    if (!opts.context.sampled) return;
    c->trace = alloc_zero(c->t->alloc, sizeof *c->trace);
    if (c->trace == NULL) {
        tracer_count(tracer, (struct tracer_counts){.dropped = 1});
        return;
    }
    (void)snprintf(name, sizeof name, "%s/%s", c->method->service, c->method->name);
    (void)trace_context_format(&opts.context, c->trace->traceparent);
    trace_span_begin(&c->trace->call, tracer, &opts);
    trace_span_text(&c->trace->call, "rpc.method", bytes_str(name));
    trace_span_text(&c->trace->call, "rpc.system.name", bytes_str("grpc"));
}

static void begin_request(struct rpc_call *c, const struct request_kind *kind, const void *request)
{
    struct rpc_trace *trace = c->trace;
    const struct trace_context *parent = &trace->call.context;
    const struct trace_span_opts opts = {kind->name, TRACE_INTERNAL,
                                         trace_context_new(trace->call.tracer, parent), parent};
    trace_span_begin(&trace->request, trace->call.tracer, &opts);
    kind->describe(&trace->request, request);
    trace->has_request = c->method->kind != GRPC_BIDI;
    if (!trace->has_request) trace_span_end(&trace->request);
}

void rpc__trace_message(struct rpc_call *c, struct bytes msg)
{
    const struct request_kind *kind = kind_of(c->method);
    struct arena arena; /* not the thread's scratch, whose capacity the handler may need */
    if (kind == NULL || c->trace->has_request) return;
    arena_init(&arena, c->t->alloc, DECODED_BYTES_MAX);
    const void *request = decode(kind, msg, &arena);
    if (request != NULL) begin_request(c, kind, request);
    arena_deinit(&arena);
}

static struct trace_span *innermost(struct rpc_trace *trace)
{
    return trace->has_request ? &trace->request : &trace->call;
}

void rpc__trace_ask(struct rpc_call *c, enum rpc_ask ask)
{
    c->trace->proposing = ask == RPC_ASK_PROPOSE || ask == RPC_ASK_PROPOSE_REVOKE;
    if (c->trace->proposing) trace_span_event(innermost(c->trace), "Send raft proposal");
}

void rpc__trace_resume(struct rpc_call *c)
{
    if (c->trace->proposing) trace_span_event(innermost(c->trace), "Receive raft result");
    c->trace->proposing = false;
}

/* The codes that OpenTelemetry's conventions for gRPC count as the server's fault. */
static bool is_server_error(enum grpc_code code)
{
    return code == GRPC_UNKNOWN || code == GRPC_DEADLINE_EXCEEDED || code == GRPC_UNIMPLEMENTED ||
           code == GRPC_INTERNAL || code == GRPC_UNAVAILABLE || code == GRPC_DATA_LOSS;
}

void rpc__trace_end(struct rpc_call *c, enum grpc_code code, const char *text)
{
    static const char *const NAMES[RPC_CODES] = {"OK",
                                                 "CANCELLED",
                                                 "UNKNOWN",
                                                 "INVALID_ARGUMENT",
                                                 "DEADLINE_EXCEEDED",
                                                 "NOT_FOUND",
                                                 "ALREADY_EXISTS",
                                                 "PERMISSION_DENIED",
                                                 "RESOURCE_EXHAUSTED",
                                                 "FAILED_PRECONDITION",
                                                 "ABORTED",
                                                 "OUT_OF_RANGE",
                                                 "UNIMPLEMENTED",
                                                 "INTERNAL",
                                                 "UNAVAILABLE",
                                                 "DATA_LOSS",
                                                 "UNAUTHENTICATED"};
    struct rpc_trace *trace = c->trace;
    if (trace->has_request) trace_span_end(&trace->request);
    trace_span_text(&trace->call, "rpc.response.status_code", bytes_str(NAMES[code]));
    if (is_server_error(code)) trace_span_fail(&trace->call, bytes_str(text));
    trace_span_end(&trace->call);
    alloc_free(c->t->alloc, trace, sizeof *trace);
    c->trace = NULL;
}

struct bytes rpc__trace_parent(const struct rpc_call *c)
{
    /* Nothing is recorded below an unsampled parent, so its IDs do not matter. */
    static const char UNSAMPLED[] = "00-00000000000000000000000000000001-0000000000000001-00";
    if (c->trace != NULL) return bytes_of(c->trace->traceparent, TRACE_PARENT_BYTES);
    return c->t->member->tracer != NULL ? bytes_str(UNSAMPLED) : BYTES_EMPTY;
}
