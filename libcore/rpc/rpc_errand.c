/* Errands: the life of the in-process calls that a handler makes; see rpc_errand.h. */
#include "rpc/rpc_errand.h"

#include "pb/unpack.h"
#include "rpc/rpc_trace.h"

enum {
    /* A few copies of one request or response, whose size was limited when it arrived. */
    MEMORY_BYTES_MAX = INT32_MAX,
    /* Each try waits for a leader up to the request timeout, so three outlast an election. */
    TRIES_MAX = 3
};

static void errand_free(struct rpc_errand *e)
{
    rpc_local_close(e->call);
    buf_deinit(&e->request);
    buf_deinit(&e->response);
    buf_deinit(&e->leader_key);
    arena_deinit(&e->decoded);
    arena_deinit(&e->arena);
    alloc_free(e->t->alloc, e, sizeof *e);
}

/* Replaces `*s` by a copy, unless it is absent. Returns false without memory. */
static bool keep(struct rpc_errand *e, struct bytes *s)
{
    if (s->data == NULL) return true;
    *s = arena_copy(&e->arena, *s);
    return s->data != NULL;
}

struct rpc_errand *rpc__errand_new(struct rpc_call *c, ProtobufCBinaryData name, int64_t lease,
                                   ProtobufCBinaryData value)
{
    const struct alloc *alloc = c->t->alloc;
    struct rpc_errand *e = alloc_zero(alloc, sizeof *e);
    if (e == NULL) {
        rpc__fail(c, E_NOMEM);
        return NULL;
    }
    e->t = c->t;
    e->c = c;
    e->metadata = (struct rpc_metadata){
        .token = c->token, .traceparent = rpc__trace_parent(c), .wants_leader = c->wants_leader};
    e->metadata.failover = c->failover.client;
    e->common_name = rpc__common_name(c);
    rpc__address(c, e->address);
    e->name = bytes_of(name.data, name.len);
    e->value = bytes_of(value.data, value.len);
    arena_init(&e->arena, alloc, MEMORY_BYTES_MAX);
    arena_init(&e->decoded, alloc, MEMORY_BYTES_MAX);
    buf_init(&e->request, alloc, MEMORY_BYTES_MAX);
    buf_init(&e->response, alloc, MEMORY_BYTES_MAX);
    buf_init(&e->leader_key, alloc, MEMORY_BYTES_MAX);
    if (keep(e, &e->metadata.token) && keep(e, &e->metadata.traceparent) &&
        keep(e, &e->common_name) && keep(e, &e->name) && keep(e, &e->value) &&
        lock_claim_init(&e->claim, e->name, lease, &e->arena) == 0) {
        c->state = e;
        return e;
    }
    errand_free(e);
    rpc__fail(c, E_NOMEM);
    return NULL;
}

bool rpc__errand_wanted(const struct rpc_errand *e)
{
    return e->c != NULL && e->c->call != NULL;
}

void rpc__errand_drop(struct rpc_call *c)
{
    struct rpc_errand *e = c->state;
    if (e == NULL) return;
    e->c = NULL;
    rpc_local_wake(e->call);
}

/* --- ending ----------------------------------------------------------------------------------- */

void rpc__errand_set_error(struct rpc_errand *e, enum grpc_code code, struct bytes text)
{
    if (e->code != GRPC_OK) return;
    e->code = code;
    errmsg_set(&e->error, "%.*s", (int)text.len, text.len == 0 ? "" : (const char *)text.data);
}

/* Separates the errand from the client's call; returns that call if it still has to be ended. */
static struct rpc_call *detach(struct rpc_errand *e)
{
    struct rpc_call *c = rpc__errand_wanted(e) ? e->c : NULL;
    if (e->c != NULL) e->c->state = NULL;
    e->c = NULL;
    return c;
}

void rpc__errand_reply(struct rpc_errand *e, const ProtobufCMessage *response)
{
    struct rpc_call *c = detach(e);
    if (c != NULL) rpc__reply_pb(c, response);
    errand_free(e);
}

void rpc__errand_report(struct rpc_errand *e)
{
    struct rpc_call *c = detach(e);
    /* Upstream's unary methods report every inner error with the code Unknown. */
    if (c != NULL) {
        rpc__fail_text(c, c->method->kind == GRPC_UNARY ? GRPC_UNKNOWN : e->code, e->error.text);
    }
}

void rpc__errand_fail(struct rpc_errand *e)
{
    rpc__errand_report(e);
    errand_free(e);
}

/* --- steps ------------------------------------------------------------------------------------ */

static bool is_passing(enum grpc_code code)
{
    return code == GRPC_UNAVAILABLE || code == GRPC_DEADLINE_EXCEEDED;
}

static bool is_denial(enum grpc_code code, struct bytes text)
{
    return code == GRPC_UNAUTHENTICATED || code == GRPC_PERMISSION_DENIED ||
           bytes_eq(text, bytes_str(err_text(E_USER_EMPTY))) ||
           bytes_eq(text, bytes_str(err_text(E_AUTH_OLD_REVISION)));
}

static void step_failed(struct rpc_errand *e, enum grpc_code code, struct bytes text)
{
    rpc__errand_set_error(e, code, text);
    e->passing = is_passing(code);
    e->denied = is_denial(code, text);
    (e->step->on_failure != NULL ? e->step->on_failure : rpc__errand_fail)(e);
}

static void step_failed_rc(struct rpc_errand *e, int rc)
{
    step_failed(e, err_grpc_code(rc), bytes_str(err_text(rc)));
}

static void on_ready(void *arg);

static void send_request(struct rpc_errand *e)
{
    const struct rpc_local_opts opts = {
        .method = rpc_method_find(e->step->service, e->step->method),
        .metadata = e->metadata,
        .common_name = e->common_name,
        .address = bytes_str(e->address),
        .on_ready = on_ready,
        .arg = e};
    rpc_local_close(e->call);
    e->call = NULL;
    e->tries++;
    e->metadata.failover = GRPC_FAILOVER_NONE; /* this call may take effect */
    int rc = rpc_local_open(e->t, &opts, &e->call);
    if (rc < 0) {
        step_failed_rc(e, rc);
    } else {
        rpc_local_send(e->call, buf_bytes(&e->request));
    }
}

/* The first call was refused, so the client may begin again at another member. */
static void send_away(struct rpc_errand *e)
{
    struct rpc_call *c = detach(e);
    if (c != NULL) rpc__fail(c, E_STEPPED_ASIDE);
    errand_free(e);
}

static void call_ended(struct rpc_errand *e)
{
    const struct rpc_local_status status = rpc_local_status(e->call);
    if (status.refused) {
        send_away(e);
    } else if (status.code == GRPC_OK) {
        step_failed_rc(e, E_WATCH_CANCELED); /* only a stream can end without a new step */
    } else if (is_passing(status.code) && e->step->repeatable && e->tries < TRIES_MAX) {
        send_request(e);
    } else {
        step_failed(e, status.code, status.text);
    }
}

/* Handles one response and asks to be called again: the step may free the errand. */
static void on_ready(void *arg)
{
    static const struct pb_unpack_opts UNPACK = {.bounds = &pb_bounds_own, .alias = true};
    struct rpc_errand *e = arg;
    if (!rpc__errand_wanted(e) && !e->step->completes) {
        step_failed_rc(e, E_CANCELED);
        return;
    }
    int rc = e->paused ? E_AGAIN : rpc_local_read_message(e->call, &e->response);
    if (rc == E_AGAIN) return;
    if (rc == 0) {
        call_ended(e);
        return;
    }
    ProtobufCMessage *response = NULL;
    arena_reset(&e->decoded);
    if (rc > 0) {
        rc = pb_unpack_opts(e->step->response, buf_bytes(&e->response), &UNPACK, &e->decoded,
                            &response, NULL);
    }
    if (rc < 0) {
        step_failed_rc(e, rc);
        return;
    }
    rpc_local_wake(e->call);
    e->current = response;
    e->step->on_response(e, response);
}

struct buf *rpc__errand_request(struct rpc_errand *e)
{
    buf_reset(&e->request);
    return &e->request;
}

void rpc__errand_start(struct rpc_errand *e, const struct rpc_step *step, int rc)
{
    e->step = step;
    e->tries = 0;
    e->paused = false;
    if (rc < 0) {
        step_failed_rc(e, rc);
    } else {
        send_request(e);
    }
}

void rpc__errand_resume(struct rpc_errand *e)
{
    e->paused = false;
    rpc_local_wake(e->call);
    e->step->on_response(e, e->current);
}
