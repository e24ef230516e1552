/* The order of large responses on one connection.
 *
 * nghttp2 sends a frame of each stream in turn, so that of many large responses all would end last,
 * and under a deadline none. Here responses of similar size share a lane, in which only the oldest
 * call that can send does so. The lanes, and all other responses, still alternate frame by frame:
 * a response never waits for a much larger one.
 *
 * Since version 1.65, nghttp2 has only the priorities of RFC 9218, by which streams take turns only
 * if they are marked as incremental. Earlier versions keep their default scheduler: some lack the
 * other, and that of 1.52 is not memory-safe. The loaded library decides, not its header. */
#include "grpc/grpc_conn_int.h"

enum { SMALL_BYTES_MAX = 64 * 1024, LANE_FACTOR = 8 };

enum { MARKS_VERSION = 0x014100, DEFAULT_URGENCY = 3 };

/* nghttp2_extpri and its setter, which older versions lack. */
struct priority {
    uint32_t urgency;
    int incremental;
};
extern int
grpc__set_priority(nghttp2_session *session, int32_t stream_id, const struct priority *p,
                   int ignore_client) __asm__("nghttp2_session_change_extpri_stream_priority")
    __attribute__((weak));

bool grpc__turn_needs_marks(void)
{
    return grpc__set_priority != NULL && nghttp2_version(MARKS_VERSION) != NULL;
}

void grpc__turn_mark(const struct grpc_call *call)
{
    static const struct priority IN_TURN = {.urgency = DEFAULT_URGENCY, .incremental = 1};
    /* It cannot fail for a stream that has nothing to send yet. */
    if (grpc__turn_needs_marks())
        (void)grpc__set_priority(call->conn->session, call->stream_id, &IN_TURN, 1);
}

static struct grpc_call *waiter_of(const struct list *link)
{
    return LIST_OBJECT(link, struct grpc_call, turn_link);
}

/* A stream of responses moves to the later lanes as it grows. Watches have no end to reach. */
static struct grpc__lane *lane_for(const struct grpc_call *call)
{
    if (call->source_bytes <= SMALL_BYTES_MAX || call->kind == GRPC_BIDI) return NULL;
    size_t i = 0;
    for (uint64_t n = call->source_bytes / LANE_FACTOR; n > SMALL_BYTES_MAX; n /= LANE_FACTOR)
        i++;
    return &call->conn->lanes[i < GRPC_LANES ? i : GRPC_LANES - 1];
}

static bool is_taken(const struct grpc__lane *lane)
{
    const struct grpc_call *call = lane->sender;
    if (call == NULL || grpc__queue_empty(&call->out)) return false;
    if (call->deferred) return !list_empty(&call->zip_link);
    return nghttp2_session_get_stream_remote_window_size(call->conn->session, call->stream_id) > 0;
}

/* A call is mostly the newest, or an old one that was blocked; so the search has two ends. */
static void enqueue(struct grpc__lane *lane, struct grpc_call *call)
{
    struct list *front = &lane->waiting;
    struct list *back = lane->waiting.prev;
    while (back != front && waiter_of(back)->stream_id > call->stream_id) {
        if (waiter_of(front->next)->stream_id > call->stream_id) {
            back = front;
        } else {
            front = front->next;
            back = back->prev;
        }
    }
    list_insert_after(back, &call->turn_link);
    call->conn->turn_count++;
}

void grpc__turn_leave(struct grpc_call *call)
{
    if (call->lane == NULL) return;
    if (call->lane->sender == call) call->lane->sender = NULL;
    if (!list_empty(&call->turn_link)) call->conn->turn_count--;
    list_remove(&call->turn_link);
    call->lane = NULL;
}

bool grpc__turn_take(struct grpc_call *call)
{
    grpc__turn_leave(call);
    struct grpc__lane *lane = lane_for(call);
    if (lane == NULL) return true;
    call->lane = lane;
    bool older_sends = is_taken(lane) && lane->sender->stream_id < call->stream_id;
    bool older_waits = !list_empty(&lane->waiting) &&
                       waiter_of(lane->waiting.next)->stream_id < call->stream_id;
    if (older_sends || older_waits) {
        enqueue(lane, call);
        return false;
    }
    lane->sender = call;
    return true;
}

static bool is_due(const struct grpc__lane *lane)
{
    return !list_empty(&lane->waiting) && !is_taken(lane);
}

bool grpc__turn_due(const struct grpc_conn *c)
{
    for (size_t i = 0; c->turn_count > 0 && i < GRPC_LANES; i++) {
        if (is_due(&c->lanes[i])) return true;
    }
    return false;
}

void grpc__turn_pass(struct grpc_conn *c)
{
    for (size_t i = 0; c->turn_count > 0 && i < GRPC_LANES; i++) {
        struct grpc__lane *lane = &c->lanes[i];
        while (is_due(lane)) {
            lane->sender = waiter_of(list_pop_front(&lane->waiting));
            c->turn_count--;
            lane->sender->deferred = true;
            grpc_call_resume(lane->sender);
        }
    }
}
