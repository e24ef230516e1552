/* The gRPC transport of the call interface: `c->call` is a struct grpc_call. */
#include "rpc/rpc_int.h"

#include "grpc/grpc_away.h"
#include "os/go_debug.h"
#include "rpc/admit/away.h"

enum { HTTP2_INTERNAL_ERROR = 2 /* RFC 9113, 7 */ };

/* --- from the handler to the connection ------------------------------------------------------- */

static int send_parts(struct rpc_call *c, const struct grpc_part *parts, size_t count)
{
    return grpc_call_send_parts(c->call, parts, count);
}

static int send_source(struct rpc_call *c, const struct grpc_source *source)
{
    if (rpc__source_may_repeat(c)) grpc_call_may_repeat(c->call);
    return grpc_call_send_source(c->call, source);
}

static void wake_source(struct rpc_thread *t, void *call)
{
    struct grpc_conn *conn = grpc_call_conn(call);
    grpc_call_resume(call);
    t->on_output(t->output_arg, conn);
}

static bool writable(struct rpc_call *c)
{
    return grpc_call_writable(c->call);
}

static void set_queue(struct rpc_call *c, size_t bytes)
{
    grpc_call_set_queue(c->call, bytes);
}

static void hold(struct rpc_call *c)
{
    grpc_call_hold(c->call);
}

static void release(struct rpc_call *c)
{
    grpc_call_release(c->call);
}

static void output(struct rpc_call *c)
{
    c->t->on_output(c->t->output_arg, grpc_call_conn(c->call));
}

static void finish(struct rpc_call *c, enum grpc_code code, struct bytes text)
{
    grpc_call_finish(c->call, code, text);
}

static void reset(struct rpc_call *c)
{
    grpc_call_reset(c->call, HTTP2_INTERNAL_ERROR);
}

static void send_away(struct rpc_call *c)
{
    if (c->failover.stays) {
        grpc_call_finish_err(c->call, E_STEPPED_ASIDE);
    } else if (c->failover.dismissed) {
        rpc__away_dismiss(c->call, c->failover.library);
    } else {
        rpc__away_refuse(c->t, c->call, c->method, c->failover.library);
    }
}

static void address(const struct rpc_call *c, char out[RPC_REMOTE_BYTES_MAX])
{
    if (c->t->remote != NULL) c->t->remote(grpc_call_conn(c->call), out);
}

static struct bytes common_name(const struct rpc_call *c)
{
    if (c->t->common_name == NULL) return BYTES_EMPTY;
    return c->t->common_name(grpc_call_conn(c->call));
}

static const struct rpc_transport TRANSPORT = {
    .send_parts = send_parts,
    .send_source = send_source,
    .wake_source = wake_source,
    .writable = writable,
    .set_queue = set_queue,
    .hold = hold,
    .release = release,
    .output = output,
    .finish = finish,
    .reset = reset,
    .send_away = send_away,
    .address = address,
    .common_name = common_name,
    .refuses_midway = true,
};

/* --- from the connection to the handler ------------------------------------------------------- */

static struct rpc_metadata read_metadata(const struct grpc_head *head)
{
    struct bytes token = grpc_head_get(head, "token");
    const enum grpc_failover failover = grpc_failover_of(head);
    return (struct rpc_metadata){
        .token = token.data != NULL ? token : grpc_head_get(head, "authorization"),
        .api_version = grpc_head_get(head, "client-api-version"),
        .wants_leader = bytes_eq(grpc_head_get(head, "hasleader"), bytes_str("true")),
        .failover = failover,
        .library = grpc_library_of(head, failover),
    };
}

static enum grpc_kind on_call(void *arg, struct grpc_call *call, const struct grpc_head *head)
{
    struct rpc_thread *t = arg;
#ifdef FAILPOINTS
    go_debug_authority(head->authority);
#endif
    bool service_known = false;
    const struct rpc_method *method = rpc__find(head->service, head->method, &service_known);
    if (method == NULL) {
        grpc_call_finish_unknown(call, head, service_known);
        return GRPC_UNARY;
    }
    struct rpc_metadata metadata = read_metadata(head);
    if (method->handle == rpc__auth_authenticate) grpc_conn_note_login(grpc_call_conn(call));
    metadata.logged_in = grpc_conn_has_logged_in(grpc_call_conn(call));
    if (t->member->tracer != NULL) metadata.traceparent = grpc_head_get(head, "traceparent");
    struct rpc_call *c = NULL;
    int rc = rpc__call_begin(t, method, &metadata, false, &c);
    if (rc == E_STEPPED_ASIDE && rpc_sends_away(t)) {
        rpc__away_refuse(t, call, method, metadata.library);
        return GRPC_UNARY;
    }
    /* Behind a balancer, only a new connection can take the renewals to a member with a leader. */
    if (rc == E_NO_LEADER && method->handle == rpc__lease_keep_alive && rpc__is_withdrawn(t))
        grpc_conn_see_off(grpc_call_conn(call));
    if (rc < 0) {
        const char *text = rpc__failover_text(method, rpc__failover_client(method, &metadata), rc);
        grpc_call_finish(call, err_grpc_code(rc), bytes_str(text));
        return GRPC_UNARY;
    }
    c->transport = &TRANSPORT;
    c->call = call;
    grpc_call_set_data(call, c);
    return method->kind;
}

static void on_message(void *arg, struct grpc_call *call, void *data, struct bytes msg)
{
    rpc__failover_request(data, msg);
    rpc__call_message(data, msg);
}

static void on_half_close(void *arg, struct grpc_call *call, void *data)
{
    rpc__call_half_close(data);
}

static void on_cancel(void *arg, struct grpc_call *call, void *data, enum grpc_cancel why)
{
    static const enum grpc_code CODES[] = {[GRPC_CANCEL_PEER] = GRPC_CANCELED,
                                           [GRPC_CANCEL_DEADLINE] = GRPC_DEADLINE_EXCEEDED,
                                           [GRPC_CANCEL_CONN] = GRPC_CANCELED,
                                           [GRPC_CANCEL_ERROR] = GRPC_INTERNAL};
    rpc__call_cancel(data, CODES[why]);
}

static void on_writable(void *arg, struct grpc_call *call, void *data)
{
    rpc__call_writable(data);
}

void rpc__grpc_init(struct rpc_thread *t)
{
    t->grpc = (struct grpc_handler){.arg = t,
                                    .on_call = on_call,
                                    .on_message = on_message,
                                    .on_half_close = on_half_close,
                                    .on_cancel = on_cancel,
                                    .on_writable = on_writable};
}

void rpc_thread_on_remote(struct rpc_thread *t,
                          void (*remote)(struct grpc_conn *conn, char out[RPC_REMOTE_BYTES_MAX]))
{
    t->remote = remote;
}

void rpc_thread_on_common_name(struct rpc_thread *t, struct bytes (*get)(struct grpc_conn *conn))
{
    t->common_name = get;
}

const struct grpc_handler *rpc_thread_grpc(struct rpc_thread *t)
{
    return &t->grpc;
}
