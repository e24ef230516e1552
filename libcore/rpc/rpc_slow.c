/* Lines about slow requests, in upstream's words, so that what reads upstream's log can read ours:
 *
 *   "apply request took too long"   a read above --warning-apply-duration (writes: see the server's apply actor)
 *   "request stats"                 any unary call above --warning-unary-request-duration; each one at level debug
 *   "trace"                         what took above 100 ms, step by step
 *
 * In an overload every request is slow, and a line costs about as much as a write. So each kind has
 * a limit, except at level debug. The apply actor has none: it takes one write at a time, so it
 * makes at most one line per --warning-apply-duration.
 *
 * The request is told as text, without values; it comes from wherever the call still has it. */
#include <stdio.h>

#include "base/err.h"
#include "base/text.h"
#include "os/rfc3339.h"
#include "pb/describe.h"
#include "pb/pack.h"
#include "rpc/rpc_range_int.h"

enum {
    TEXT_BYTES_MAX = 4 * 1024, /* of a request */
    BUFFER_BYTES_MAX = 64 * 1024,
    TRACE_NS = 100 * 1000 * 1000,
    LINES_PER_SECOND = 100,
    STEPS_MAX = 2,
    RAFT_HEADER = 100, /* fields of InternalRaftRequest */
    TXN_SUCCESS = 2,   /* fields of TxnRequest */
    TXN_FAILURE = 3
};

/* What a line needs to know of the request. */
struct about {
    const char *operation; /* of the trace; NULL: none is made */
    struct buf text;       /* zero-terminated once it is whole */
    int64_t count;         /* -1: this kind is not counted */
    int64_t bytes;
    int64_t answer_count;
    int64_t answer_bytes;
    struct rpc_caller_text caller;
};

struct form {
    const ProtobufCMessageDescriptor *type;
    const char *operation;
    bool counted; /* upstream tells numbers of it */
};

static struct form form_of(enum rpc_request r)
{
    switch (r) {
    case RPC_REQUEST_RANGE:
        return (struct form){&etcdserverpb__range_request__descriptor, "range", true};
    case RPC_REQUEST_READONLY_TXN:
    case RPC_REQUEST_TXN:
        return (struct form){&etcdserverpb__txn_request__descriptor, "transaction", true};
    case RPC_REQUEST_PUT: return (struct form){&etcdserverpb__put_request__descriptor, "put", true};
    case RPC_REQUEST_DELETE_RANGE:
        return (struct form){&etcdserverpb__delete_range_request__descriptor, "delete_range", true};
    case RPC_REQUEST_COMPACTION:
        return (struct form){&etcdserverpb__compaction_request__descriptor, "compact", false};
    case RPC_REQUEST_NONE:
    case RPC_REQUEST_LEASE_GRANT:
    case RPC_REQUEST_LEASE_REVOKE:
    case RPC_REQUEST_ALARM:
    case RPC_REQUESTS: break;
    }
    return (struct form){NULL, NULL, false};
}

/* --- the request, from where it still is ------------------------------------------------------------ */

/* The request inside an entry: its one field beside the header. */
static struct bytes request_in(struct bytes entry)
{
    struct pb_reader r = pb_reader_of(entry);
    struct pb_field f;
    while (pb_next(&r, &f) == 1) {
        if (f.wire == PB_WIRE_LEN && f.number != RAFT_HEADER) return f.data;
    }
    return BYTES_EMPTY;
}

static int pack_range(const struct rpc_range *r, struct buf *out)
{
    Etcdserverpb__RangeRequest q;
    etcdserverpb__range_request__init(&q);
    q.key = pb_binary(r->opts.key);
    q.range_end = pb_binary(r->opts.end);
    q.limit = r->opts.limit;
    q.revision = r->revision;
    q.sort_order = (Etcdserverpb__RangeRequest__SortOrder)r->opts.order;
    q.sort_target = (Etcdserverpb__RangeRequest__SortTarget)r->opts.target;
    q.serializable = r->serializable;
    q.keys_only = r->keys_only;
    q.count_only = r->opts.count_only;
    q.min_mod_revision = r->opts.mod_min;
    q.max_mod_revision = r->opts.mod_max;
    q.min_create_revision = r->opts.create_min;
    q.max_create_revision = r->opts.create_max;
    return pb_pack(&q.base, out);
}

/* The request's bytes; `room` holds them where they had to be made. */
static struct bytes request_bytes(struct rpc_call *c, struct buf *room)
{
    if (c->t->handling == c) return c->t->message;
    if (c->timed.entry != NULL) return request_in(rcbuf_bytes(c->timed.entry));
    int rc = -1;
    if (c->timed.range != NULL) rc = pack_range(c->timed.range, room);
    if (c->timed.request == RPC_REQUEST_READONLY_TXN) {
        const ProtobufCMessage *q = rpc__txn_request(c);
        if (q != NULL) rc = pb_pack(q, room);
    }
    return rc == 0 ? buf_bytes(room) : BYTES_EMPTY;
}

static int64_t count_ops(struct bytes txn, uint32_t field)
{
    struct pb_reader r = pb_reader_of(txn);
    struct pb_field f;
    int64_t n = 0;
    while (pb_next(&r, &f) == 1)
        n += f.number == field;
    return n;
}

static int64_t request_count(const struct rpc_call *c, struct bytes request)
{
    if (c->timed.request == RPC_REQUEST_PUT) return 1;
    if (c->timed.request == RPC_REQUEST_TXN || c->timed.request == RPC_REQUEST_READONLY_TXN)
        return count_ops(request, c->timed.succeeded ? TXN_SUCCESS : TXN_FAILURE);
    return 0;
}

static void look(struct rpc_call *c, struct about *a)
{
    struct form form = form_of(c->timed.request);
    struct buf room;
    *a = (struct about){.operation = form.operation,
                        .count = -1,
                        .bytes = -1,
                        .answer_count = -1,
                        .answer_bytes = -1};
    a->caller = rpc__caller_text(c);
    buf_init(&a->text, c->t->alloc, BUFFER_BYTES_MAX);
    buf_init(&room, c->t->alloc, INT32_MAX);
    if (form.type != NULL) {
        struct bytes request = request_bytes(c, &room);
        (void)pb_describe(form.type, request, TEXT_BYTES_MAX, &a->text);
        if (form.counted) {
            a->count = request_count(c, request);
            a->bytes = (int64_t)request.len;
            a->answer_count = c->timed.count;
            a->answer_bytes = (int64_t)c->timed.bytes;
        }
    }
    buf_deinit(&room);
    if (buf_put_u8(&a->text, 0) < 0) buf_reset(&a->text);
}

static const char *text_of(const struct about *a)
{
    return a->text.len > 0 ? (const char *)a->text.data : "";
}

/* --- the lines -------------------------------------------------------------------------------------- */

/* As the log shows its own times, in UTC. */
static struct rfc3339_text time_text(int64_t wall_ns)
{
    return rfc3339_text(wall_ns / 1000, RFC3339_US);
}

static int64_t wall_ns(const struct rpc_call *c)
{
    const struct clock *clock = c->t->member->clock;
    return clock->wall_ns(clock->arg);
}

static bool within_limit(struct rpc_call *c, struct log_limit *limit)
{
    return log_enabled(c->t->member->log, LOG_DEBUG) || rpc__may_log(c->t, limit, LINES_PER_SECOND);
}

static struct log_field suppressed(struct log_limit *limit)
{
    return LOGF_UINT("suppressed", log_limit_take_suppressed(limit));
}

static void say_stats(struct rpc_call *c, const struct about *a, int64_t took_ns)
{
    const struct rpc_member *m = c->t->member;
    const char *remote = a->caller.remote[0] != '\0' ? a->caller.remote : "No remote client info.";
    char method[128];
    const struct rfc3339_text start = time_text(wall_ns(c) - took_ns);
    snprintf(method, sizeof method, "/%s/%s", c->method->service, c->method->name);
    LOG(m->log, log_enabled(m->log, LOG_DEBUG) ? LOG_DEBUG : LOG_WARN, "request stats",
        LOGF_STR("start time", start.text), LOGF_DURATION("time spent", took_ns),
        LOGF_STR("remote", remote), LOGF_STR("response type", method),
        LOGF_INT("request count", a->count), LOGF_INT("request size", a->bytes),
        LOGF_INT("response count", a->answer_count), LOGF_INT("response size", a->answer_bytes),
        LOGF_STR("request content", a->count < 0 ? "" : text_of(a)),
        LOGF_STR("user-name", a->caller.user), suppressed(&m->slow_lines->stats));
}

static void say_too_long(struct rpc_call *c, const struct about *a, enum grpc_code code,
                         int64_t took_ns)
{
    const struct rpc_member *m = c->t->member;
    bool range = c->timed.request == RPC_REQUEST_RANGE;
    char answer[96] = "";
    if (code == GRPC_OK)
        snprintf(answer, sizeof answer,
                 range ? "range_response_count:%llu size:%llu"
                       : "responses:<range_response_count:%llu> size:%llu",
                 (unsigned long long)c->timed.rows, (unsigned long long)c->timed.bytes);
    LOG(m->log, LOG_WARN, "apply request took too long", LOGF_DURATION("took", took_ns),
        LOGF_DURATION("expected-duration", m->warn_read_ns),
        LOGF_STR("prefix", range ? "read-only range " : "read-only txn "),
        LOGF_STR("request", text_of(a)), LOGF_STR("response", answer),
        LOGF_STR("user-name", a->caller.user), LOGF_STR("remote", a->caller.remote),
        suppressed(&m->slow_lines->too_long));
}

/* One step of a trace, as an item of a JSON list. */
static int put_step(struct buf *out, const char *what, int64_t took_ns, int *count)
{
    char duration[TEXT_DURATION_BYTES_MAX];
    if (took_ns <= TRACE_NS / (STEPS_MAX + 1)) return 0; /* upstream leaves short ones out, too */
    (void)text_duration(took_ns, duration);
    return buf_printf(out, "%s\"'%s'  (duration: %s)\"", (*count)++ > 0 ? "," : "", what, duration);
}

static bool is_read(const struct rpc_call *c)
{
    return c->timed.request == RPC_REQUEST_RANGE || c->timed.request == RPC_REQUEST_READONLY_TXN;
}

/* A read: waiting for the cluster's word, then the store; a write: raft and applying together. */
static int put_steps(const struct rpc_call *c, int64_t took_ns, struct buf *out, int *count)
{
    if (!is_read(c)) return put_step(out, "process raft request", took_ns, count);
    int64_t agreed_ns = c->timed.looked ? c->timed.agreed_ns - c->timed.start_ns : took_ns;
    int rc =
        put_step(out, "agreement among raft nodes before linearized reading", agreed_ns, count);
    return rc < 0
               ? rc
               : put_step(out, "range keys and assemble the response", took_ns - agreed_ns, count);
}

static void say_trace(struct rpc_call *c, const struct about *a, int64_t took_ns)
{
    const struct rpc_member *m = c->t->member;
    int count = 0;
    struct buf steps;
    buf_init(&steps, c->t->alloc, BUFFER_BYTES_MAX);
    int64_t end_ns = wall_ns(c);
    const struct rfc3339_text start = time_text(end_ns - took_ns), end = time_text(end_ns);
    int rc = buf_put_u8(&steps, '[');
    if (rc == 0) rc = put_steps(c, took_ns, &steps, &count);
    if (rc == 0) rc = buf_put(&steps, "]", 2);
    if (rc == 0) {
        uint64_t id = (uint64_t)c->timed.start_ns & INT32_MAX; /* only tells lines apart */
        LOG(m->log, LOG_INFO, "trace", LOGF_UINT("trace_id", id),
            LOGF_STR("operation", a->operation), LOGF_STR("detail", text_of(a)),
            LOGF_DURATION("duration", took_ns), LOGF_STR("start", start.text),
            LOGF_STR("end", end.text), LOGF_JSON("steps", (const char *)steps.data),
            LOGF_INT("step_count", count), LOGF_STR("user-name", a->caller.user),
            LOGF_STR("remote", a->caller.remote), suppressed(&m->slow_lines->trace));
    }
    buf_deinit(&steps);
}

bool rpc__slow_wanted(const struct rpc_call *c, int64_t took_ns)
{
    const struct rpc_member *m = c->t->member;
    return took_ns > m->warn_unary_ns || took_ns > m->warn_read_ns || took_ns > TRACE_NS ||
           log_enabled(m->log, LOG_DEBUG);
}

/* The apply actor's line about a slow write cannot name the address, so the trace does. */
static bool wants_trace(const struct rpc_call *c, int64_t took_ns)
{
    const bool slow_write = !is_read(c) && took_ns > c->t->member->warn_read_ns;
    return form_of(c->timed.request).operation != NULL && (took_ns > TRACE_NS || slow_write);
}

void rpc__slow(struct rpc_call *c, enum grpc_code code, int64_t took_ns)
{
    const struct rpc_member *m = c->t->member;
    struct about a;
    const bool slow_read = is_read(c) && took_ns > m->warn_read_ns;
    if (slow_read) counter_add_own(&c->t->times->slow, 1);
    if (!log_enabled(m->log, LOG_WARN)) return;
    const bool too_long = slow_read && within_limit(c, &m->slow_lines->too_long);
    const bool trace = wants_trace(c, took_ns) && within_limit(c, &m->slow_lines->trace);
    const bool stats = (took_ns > m->warn_unary_ns || log_enabled(m->log, LOG_DEBUG)) &&
                       within_limit(c, &m->slow_lines->stats);
    if (!too_long && !trace && !stats) return;
    look(c, &a);
    if (too_long) say_too_long(c, &a, code, took_ns);
    if (trace) say_trace(c, &a, took_ns);
    if (stats) say_stats(c, &a, took_ns);
    buf_deinit(&a.text);
}
