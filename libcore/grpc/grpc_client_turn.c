/* Lets the requests of a client's connection take turns, frame by frame.
 *
 * Since version 1.65, nghttp2 sends all that the oldest stream has before it asks the next one, and
 * only a server can change that. A renewal through the proxy would wait for all earlier puts.
 *
 * So a round begins when a call has sent a frame and has more to send. Each call then rests after
 * one frame, and new calls rest at once, so that they cannot prolong the round. It is over when no
 * call is left that can send. */
#include "grpc/grpc_client_int.h"

bool grpc__client_turn_take(struct grpc_client_call *call)
{
    struct grpc_client_conn *c = call->conn;
    if (!list_empty(&call->rest_link)) return false;
    if (list_empty(&c->round.resting) || (uint32_t)call->stream_id < c->round.new_id) return true;
    list_push_back(&c->round.resting, &call->rest_link);
    return false;
}

void grpc__client_turn_end(struct grpc_client_call *call)
{
    struct grpc_client_conn *c = call->conn;
    if (list_empty(&c->round.resting)) {
        if (call->out.bytes == 0) return;
        c->round.new_id = nghttp2_session_get_next_stream_id(c->session);
    }
    list_push_back(&c->round.resting, &call->rest_link);
}

bool grpc__client_round_is_over(const struct grpc_client_conn *c)
{
    return !list_empty(&c->round.resting) && nghttp2_session_want_write(c->session) == 0 &&
           nghttp2_session_get_remote_window_size(c->session) > 0;
}

void grpc__client_round_renew(struct grpc_client_conn *c)
{
    if (!grpc__client_round_is_over(c)) return;
    struct list *link = NULL;
    while ((link = list_pop_front(&c->round.resting)) != NULL)
        grpc__client_wake(LIST_OBJECT(link, struct grpc_client_call, rest_link));
}
