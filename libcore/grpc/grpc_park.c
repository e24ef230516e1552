/* Calls that arrive while their connection has too much to send.
 *
 * Their handlers get no message until the queue has drained, so they cannot add to it. A client
 * that keeps reading thus sees only a delay. One that has stopped reading has its calls refused.
 *
 * Streams can refill the queue as fast as it drains. So one call also goes on for each
 * PROGRESS_BYTES that are sent, which is more than a response is copied into the queue. */
#include "grpc/grpc_conn_int.h"

#include "base/assert.h"

enum {
    /* Less is no sign of reading: a stream of renewals may move beside a watch that is stuck. */
    PROGRESS_BYTES = 64 * 1024
};

/* Behind large socket buffers, a slow client seems idle for several seconds. */
#define PATIENCE_NS (10 * UINT64_C(1000000000))

static bool is_crowded(const struct grpc_conn *c)
{
    return c->crowd_bytes > c->opts.conn_queue_bytes_max;
}

static struct grpc_call *first_parked(const struct grpc_conn *c)
{
    return list_empty(&c->parked.calls)
               ? NULL
               : LIST_OBJECT(c->parked.calls.next, struct grpc_call, wait_link);
}

bool grpc__park_is_due(const struct grpc_conn *c)
{
    return is_crowded(c) || first_parked(c) != NULL;
}

bool grpc__park_is_hopeless(const struct grpc_conn *c)
{
    return is_crowded(c) && c->parked.patient_until_ns != 0 &&
           c->now_ns >= c->parked.patient_until_ns;
}

void grpc__park(struct grpc_call *call)
{
    struct grpc_conn *c = call->conn;
    ASSERT(!call->parked && !call->waiting && call->backlog.len == 0);
    call->parked = true;
    list_push_back(&c->parked.calls, &call->wait_link);
    if (c->parked.patient_until_ns == 0) c->parked.patient_until_ns = c->now_ns + PATIENCE_NS;
}

/* The handler has seen no message, so the client may repeat the call. */
static void refuse(struct grpc_call *call)
{
    const struct grpc_handler *h = grpc__handler_of(call);
    ASSERT(call->parked);
    grpc_call_reset(call, NGHTTP2_REFUSED_STREAM);
    h->on_cancel(h->arg, call, call->data, GRPC_CANCEL_ERROR);
}

void grpc__park_data(struct grpc_call *call, struct bytes chunk)
{
    struct grpc_conn *c = call->conn;
    const size_t held = c->parked.bytes + c->waiting_count * GRPC_STREAM_WINDOW;
    if (held + chunk.len > (size_t)GRPC_WAITING_CALLS_MAX * GRPC_STREAM_WINDOW ||
        buf_put_bytes(&call->backlog, chunk) < 0) {
        refuse(call);
        return;
    }
    c->parked.bytes += chunk.len;
}

void grpc__park_leave(struct grpc_call *call)
{
    if (!call->parked) return;
    ASSERT(call->conn->parked.bytes >= call->backlog.len);
    call->conn->parked.bytes -= call->backlog.len;
    call->parked = false;
    list_remove(&call->wait_link);
}

void grpc__park_note_sent(struct grpc_conn *c, size_t bytes)
{
    if (c->parked.patient_until_ns == 0) return;
    c->parked.sent_bytes += bytes;
    if (c->parked.sent_bytes < PROGRESS_BYTES) return;
    c->parked.sent_bytes = 0;
    c->parked.has_pass = true;
    c->parked.patient_until_ns = c->now_ns + PATIENCE_NS;
}

void grpc__park_run(struct grpc_conn *c)
{
    if (c->parked.patient_until_ns == 0) return;
    struct grpc_call *call = NULL;
    while ((call = first_parked(c)) != NULL) {
        const bool goes_on = !is_crowded(c) || c->parked.has_pass;
        if (!goes_on && !grpc__park_is_hopeless(c)) break;
        if (!goes_on && call->stage == CALL_OPEN) {
            refuse(call);
            continue;
        }
        c->parked.has_pass = false;
        grpc__park_leave(call);
        if (call->stage == CALL_OPEN && !call->held) grpc__call_go_on(call);
    }
    c->parked.has_pass = false;
    if (!grpc__park_is_due(c)) c->parked.patient_until_ns = 0;
}

uint64_t grpc__park_next_ns(const struct grpc_conn *c)
{
    return first_parked(c) != NULL ? c->parked.patient_until_ns : GRPC_NEVER;
}
