/* What the watchers of a failed stream had seen, kept with their client's connection.
 *
 * A restore outlasts a stream, and the client then asks for the same range at a bare revision. That
 * watcher takes the position over, and so is checked like one that was never away. A position only
 * cancels a watcher if history was rewritten, and no more watchers than have left it.
 *
 * A client need not return, so the oldest positions of all connections make room for new ones. */
#include "proxy/watch_int.h"

#include <string.h>

struct position {
    struct list link;      /* in the hub's list */
    struct map_bytes *all; /* of its connection */
    struct mark *mark;
    int64_t next;
    int64_t reached;
    int64_t lineage;
    size_t watcher_count;
    size_t request_len;
    uint8_t request[]; /* its name in the map */
};

static size_t position_bytes(const struct position *at)
{
    return sizeof *at + at->request_len + proxy__mark_bytes(at->mark);
}

static void position_free(struct proxy *p, struct position *at)
{
    p->watches->position_bytes -= position_bytes(at);
    list_remove(&at->link);
    proxy__mark_set(&at->mark, NULL);
    proxy__release(p, at, sizeof *at + at->request_len);
}

static void position_remove(struct proxy *p, struct position *at)
{
    (void)map_bytes_remove(at->all, bytes_of(at->request, at->request_len));
    position_free(p, at);
}

static struct position *position_new(struct proxy *p, struct map_bytes *all, struct bytes request)
{
    struct position *at = map_bytes_reserve(all, 1) == 0
                              ? proxy__hold(p, sizeof *at + request.len, sizeof *at)
                              : NULL;
    if (at == NULL) return NULL;
    at->all = all;
    at->request_len = request.len;
    memcpy(at->request, request.data, request.len);
    (void)map_bytes_put(all, bytes_of(at->request, request.len), at);
    list_init(&at->link);
    p->watches->position_bytes += position_bytes(at);
    return at;
}

static void position_set(struct watches *hub, struct position *at, const struct watcher *w)
{
    hub->position_bytes -= position_bytes(at);
    proxy__mark_set(&at->mark, w->mark);
    hub->position_bytes += position_bytes(at);
    at->next = w->next;
    at->reached = w->reached;
    at->lineage = w->lineage;
}

/* Watchers with equal requests share the position of the one that was furthest. */
void proxy__watcher_leave_position(const struct watcher *w)
{
    struct watches *hub = w->stream->hub;
    struct map_bytes *all = proxy__positions(w->stream->call->grpc);
    if (w->reached == 0) return;
    struct position *at = map_bytes_get(all, w->group->request);
    if (at == NULL) at = position_new(hub->p, all, w->group->request);
    if (at == NULL) return;
    at->watcher_count = at->lineage == w->lineage ? at->watcher_count + 1 : 1;
    if (at->watcher_count == 1 || at->next <= w->next) position_set(hub, at, w);
    list_remove(&at->link);
    list_push_back(&hub->positions, &at->link);
    while (hub->position_bytes > proxy__memory_share(hub->p, WATCH_POSITIONS_BYTES_MAX))
        position_remove(hub->p, LIST_OBJECT(hub->positions.next, struct position, link));
}

void proxy__watcher_take_position(struct watcher *w)
{
    struct map_bytes *all = proxy__positions(w->stream->call->grpc);
    struct position *at = map_bytes_get(all, w->group->request);
    if (at == NULL || w->from_now || w->next > at->next) return;
    proxy__mark_set(&w->mark, at->mark);
    w->reached = at->reached;
    w->lineage = at->lineage;
    if (--at->watcher_count == 0) position_remove(w->stream->hub->p, at);
}

void proxy__positions_free(struct proxy *p, struct map_bytes *all)
{
    size_t cursor = 0;
    struct bytes request;
    void *at = NULL;
    while (map_bytes_next(all, &cursor, &request, &at))
        position_free(p, at);
    map_bytes_deinit(all);
}
