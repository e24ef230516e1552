/* Sequences: the life of the in-process calls that a handler makes; see sequence.h. */
#include "rpc/lock/sequence.h"

#include "base/assert.h"
#include "pb/pack.h"
#include "pb/unpack.h"
#include "rpc/lock/renewal.h"
#include "rpc/observe/trace.h"

enum {
    /* A few copies of one request or response, whose size was limited when it arrived. */
    MEMORY_BYTES_MAX = INT32_MAX,
    /* Each try waits for a leader up to the request timeout, so three outlast an election. */
    TRIES_MAX = 3,
    /* A try loses only to a change of users that is committed while the try is on its way. */
    OUTDATED_TRIES_MAX = 100
};

static void sequence_free(struct rpc_sequence *seq)
{
    rpc_local_close(seq->call);
    rpc__renewal_free(seq->renewal);
    lock_search_deinit(&seq->search);
    buf_deinit(&seq->request);
    buf_deinit(&seq->response);
    buf_deinit(&seq->leader_key);
    buf_deinit(&seq->login.user);
    arena_deinit(&seq->decoded);
    arena_deinit(&seq->arena);
    alloc_free(seq->t->alloc, seq, sizeof *seq);
}

/* Replaces `*s` by a copy, unless it is absent. Returns false without memory. */
static bool keep(struct rpc_sequence *seq, struct bytes *s)
{
    if (s->data == NULL) return true;
    *s = arena_copy(&seq->arena, *s);
    return s->data != NULL;
}

struct rpc_sequence *rpc__sequence_new(struct rpc_call *c, ProtobufCBinaryData name, int64_t lease,
                                       ProtobufCBinaryData value)
{
    const struct alloc *alloc = c->t->alloc;
    struct rpc_sequence *seq = alloc_zero(alloc, sizeof *seq);
    if (seq == NULL) {
        rpc__fail(c, E_NOMEM);
        return NULL;
    }
    seq->t = c->t;
    seq->c = c;
    seq->metadata = (struct rpc_metadata){
        .token = c->token, .traceparent = rpc__trace_parent(c), .failover = c->failover.client};
    seq->common_name = rpc__common_name(c);
    rpc__address(c, seq->address);
    seq->name = bytes_of(name.data, name.len);
    seq->value = bytes_of(value.data, value.len);
    arena_init(&seq->arena, alloc, MEMORY_BYTES_MAX);
    arena_init(&seq->decoded, alloc, MEMORY_BYTES_MAX);
    buf_init(&seq->request, alloc, MEMORY_BYTES_MAX);
    buf_init(&seq->response, alloc, MEMORY_BYTES_MAX);
    buf_init(&seq->leader_key, alloc, MEMORY_BYTES_MAX);
    buf_init(&seq->login.user, alloc, MEMORY_BYTES_MAX);
    lock_search_init(&seq->search, alloc);
    if (keep(seq, &seq->metadata.token) && keep(seq, &seq->metadata.traceparent) &&
        keep(seq, &seq->common_name) && keep(seq, &seq->name) && keep(seq, &seq->value) &&
        lock_claim_init(&seq->claim, seq->name, lease, &seq->arena) == 0) {
        c->state = seq;
        return seq;
    }
    sequence_free(seq);
    rpc__fail(c, E_NOMEM);
    return NULL;
}

bool rpc__sequence_wanted(const struct rpc_sequence *seq)
{
    return seq->c != NULL && seq->c->call != NULL;
}

void rpc__sequence_drop(struct rpc_call *c)
{
    struct rpc_sequence *seq = c->state;
    if (seq == NULL) return;
    seq->c = NULL;
    if (seq->call != NULL) rpc_local_wake(seq->call);
}

/* --- ending ----------------------------------------------------------------------------------- */

void rpc__sequence_set_error(struct rpc_sequence *seq, enum grpc_code code, struct bytes text)
{
    if (seq->code != GRPC_OK) return;
    seq->code = code;
    errmsg_set(&seq->error, "%.*s", (int)text.len, text.len == 0 ? "" : (const char *)text.data);
}

/* Separates the sequence from the client's call; returns that call if it still has to be ended. */
static struct rpc_call *detach(struct rpc_sequence *seq)
{
    struct rpc_call *c = rpc__sequence_wanted(seq) ? seq->c : NULL;
    if (seq->c != NULL) seq->c->state = NULL;
    seq->c = NULL;
    return c;
}

void rpc__sequence_reply(struct rpc_sequence *seq, const ProtobufCMessage *response)
{
    struct rpc_call *c = detach(seq);
    if (c != NULL) rpc__reply_pb(c, response);
    sequence_free(seq);
}

void rpc__sequence_report(struct rpc_sequence *seq)
{
    struct rpc_call *c = detach(seq);
    if (c == NULL) return;
    /* Upstream's unary methods report every inner error with the code Unknown. But where this
     * member no longer serves, upstream's has closed the connection, which is Unavailable. */
    const bool moves = seq->contends && seq->code == GRPC_UNAVAILABLE &&
                       rpc__outlook(seq->t) != RPC_OUTLOOK_SERVES;
    rpc__fail_text(c, c->method->kind == GRPC_UNARY && !moves ? GRPC_UNKNOWN : seq->code,
                   seq->error.text);
}

void rpc__sequence_fail(struct rpc_sequence *seq)
{
    rpc__sequence_report(seq);
    sequence_free(seq);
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

void rpc__sequence_park(struct rpc_sequence *seq, enum rpc_outlook outlook)
{
    rpc_local_close(seq->call);
    seq->call = NULL;
    rpc__failover_park(seq->t, &seq->parked, outlook);
}

/* Returns true if the failed step waits for the member, where each further try would be refused. */
static bool park(struct rpc_sequence *seq, enum grpc_code code)
{
    const enum rpc_outlook outlook = rpc__outlook(seq->t);
    const bool waits = outlook == RPC_OUTLOOK_STALLED ||
                       (outlook == RPC_OUTLOOK_ASIDE && seq->step->completes);
    /* Only sequences that began at a serving member are `unshed`, which bounds the parked ones. */
    if (!waits || !is_passing(code) || !seq->step->repeatable || !seq->unshed) return false;
    if (seq->code != GRPC_OK) rpc__sequence_report(seq);
    rpc__sequence_park(seq, outlook);
    return true;
}

static void step_failed(struct rpc_sequence *seq, enum grpc_code code, struct bytes text)
{
    if (park(seq, code)) return;
    rpc__sequence_set_error(seq, code, text);
    seq->passing = is_passing(code);
    seq->denied = is_denial(code, text);
    seq->compacted = bytes_eq(text, bytes_str(err_text(E_COMPACTED)));
    (seq->step->on_failure != NULL ? seq->step->on_failure : rpc__sequence_fail)(seq);
}

static void step_failed_rc(struct rpc_sequence *seq, int rc)
{
    step_failed(seq, err_grpc_code(rc), bytes_str(err_text(rc)));
}

int rpc__sequence_call(struct rpc_sequence *seq, size_t method, void (*on_ready)(void *arg),
                       void *arg, struct rpc_local **out)
{
    const struct rpc_local_opts opts = {.method = method,
                                        .metadata = seq->metadata,
                                        .common_name = seq->common_name,
                                        .login = &seq->login,
                                        .address = bytes_str(seq->address),
                                        .unshed = seq->unshed,
                                        .on_ready = on_ready,
                                        .arg = arg};
    return rpc_local_open(seq->t, &opts, out);
}

static void on_step_ready(void *arg);

static void send_request(struct rpc_sequence *seq)
{
    const size_t method = rpc_method_find(seq->step->service, seq->step->method);
    rpc_local_close(seq->call);
    seq->call = NULL;
    seq->tries++;
    int rc = rpc__sequence_call(seq, method, on_step_ready, seq, &seq->call);
    seq->metadata.failover = GRPC_FAILOVER_NONE; /* this call may take effect */
    if (rc < 0) {
        step_failed_rc(seq, rc);
    } else {
        rpc_local_send(seq->call, buf_bytes(&seq->request));
    }
}

/* The first call was refused, so the client may begin again at another member. */
static void send_away(struct rpc_sequence *seq)
{
    struct rpc_call *c = detach(seq);
    if (c != NULL) rpc__fail(c, E_STEPPED_ASIDE);
    sequence_free(seq);
}

/* A step that a change of users has overtaken has had no effect, and may still be permitted. */
static bool is_outdated(const struct rpc_sequence *seq, struct bytes text)
{
    if (!seq->login.admitted || !bytes_eq(text, bytes_str(err_text(E_AUTH_OLD_REVISION))))
        return false;
    return seq->metadata.token.data == NULL || rpc__login_holds(seq->t, &seq->login);
}

static unsigned tries_max(const struct rpc_sequence *seq, const struct rpc_local_status *status)
{
    if (is_outdated(seq, status->text)) return OUTDATED_TRIES_MAX;
    return is_passing(status->code) && seq->step->repeatable ? TRIES_MAX : 1;
}

/* The response of a unary call replaces that call, and a watch ends only with an error. */
static void call_ended(struct rpc_sequence *seq)
{
    const struct rpc_local_status status = rpc_local_status(seq->call);
    ASSERT(status.code != GRPC_OK);
    if (status.refused) {
        send_away(seq);
    } else if (seq->tries < tries_max(seq, &status)) {
        send_request(seq);
    } else {
        step_failed(seq, status.code, status.text);
    }
}

/* Handles one response and asks to be called again: the step may free the sequence. */
static void on_step_ready(void *arg)
{
    static const struct pb_unpack_opts UNPACK = {.bounds = &pb_bounds_own, .alias = true};
    struct rpc_sequence *seq = arg;
    if (!rpc__sequence_wanted(seq) && !seq->step->completes) {
        step_failed_rc(seq, E_CANCELED);
        return;
    }
    int rc = seq->paused ? E_AGAIN : rpc_local_read_message(seq->call, &seq->response);
    if (rc == E_AGAIN) return;
    if (rc == 0) {
        call_ended(seq);
        return;
    }
    ProtobufCMessage *response = NULL;
    arena_reset(&seq->decoded);
    if (rc > 0) {
        rc = pb_unpack_opts(seq->step->response, buf_bytes(&seq->response), &UNPACK, &seq->decoded,
                            &response, NULL);
    }
    if (rc < 0) {
        step_failed_rc(seq, rc);
        return;
    }
    rpc_local_wake(seq->call);
    seq->current = response;
    seq->login.admitted = true;
    seq->step->on_response(seq, response);
}

struct buf *rpc__sequence_request(struct rpc_sequence *seq)
{
    buf_reset(&seq->request);
    return &seq->request;
}

void rpc__sequence_start(struct rpc_sequence *seq, const struct rpc_step *step, int rc)
{
    seq->step = step;
    seq->tries = 0;
    seq->paused = false;
    if (rc < 0) {
        step_failed_rc(seq, rc);
    } else {
        send_request(seq);
    }
}

void rpc__sequence_search(struct rpc_sequence *seq, const struct rpc_step *step)
{
    const Etcdserverpb__RangeRequest request = lock_search_request(&seq->search);
    rpc__sequence_start(seq, step, pb_pack(&request.base, rpc__sequence_request(seq)));
}

bool rpc__sequence_found(struct rpc_sequence *seq, const Etcdserverpb__RangeResponse *response)
{
    const int rc = lock_search_read(&seq->search, response);
    if (rc < 0) step_failed_rc(seq, rc);
    if (rc > 0) rpc__sequence_search(seq, seq->step);
    return rc == 0;
}

void rpc__sequence_unpark(struct list *link)
{
    struct rpc_sequence *seq = LIST_OBJECT(link, struct rpc_sequence, parked);
    rpc__sequence_start(seq, seq->step, 0);
}

void rpc__sequence_resume(struct rpc_sequence *seq)
{
    seq->paused = false;
    rpc_local_wake(seq->call);
    seq->step->on_response(seq, seq->current);
}
