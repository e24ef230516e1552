/* A GOAWAY in place of a response; see grpc_away.h and RFC 9113, section 6.8. */
#include "grpc/grpc_away.h"

#include "base/assert.h"
#include "grpc/grpc_conn_int.h"

/* Returns the last stream that may have had an effect, or else the one before the call's. No later
 * GOAWAY may name a higher one. */
static int32_t last_to_keep(const struct grpc_call *call)
{
    int32_t *given = call->conn->given_ids;
    const int32_t id = call->stream_id;
    if (given[0] > id) return given[0];
    const int32_t last = id > 2 ? id - 2 : 0;
    const int32_t other = given[0] == id ? given[1] : given[0];
    given[0] = given[1] = other < last ? other : last;
    return last;
}

/* nghttp2 closes the streams above the last one when the GOAWAY leaves. Their messages may arrive
 * before that, and must not reach the handler. */
void grpc_call_turn_away(struct grpc_call *call, struct bytes reason)
{
    struct grpc_conn *c = call->conn;
    const int32_t last = last_to_keep(call);
    ASSERT(call->stage == CALL_OPEN);
    c->draining = c->drained = true;
    c->drain_ns = GRPC_NEVER;
    if (nghttp2_submit_goaway(c->session, NGHTTP2_FLAG_NONE, last, NGHTTP2_NO_ERROR, reason.data,
                              reason.len) != 0)
        c->dead = true;
    for (struct list *at = c->calls.next; at != &c->calls; at = at->next) {
        struct grpc_call *other = LIST_OBJECT(at, struct grpc_call, link);
        other->held |= other->stream_id > last;
    }
    if (call->stream_id < last) {
        grpc_call_reset(call, NGHTTP2_REFUSED_STREAM);
    } else {
        grpc__call_abandon(call);
    }
}

void grpc_conn_see_off(struct grpc_conn *c)
{
    grpc_conn_drain(c, c->now_ns);
}

bool grpc_conn_is_draining(const struct grpc_conn *c)
{
    return c->draining;
}

void grpc_conn_delay_settings(struct grpc_conn *c, uint64_t delay_ns)
{
    ASSERT(c->first_out);
    c->settings_ns = c->now_ns + delay_ns;
}
