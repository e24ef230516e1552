/* Watchers that start at a future revision.
 *
 * Only the cluster can tell whether such a start belongs to an abandoned history (watch/ahead.h),
 * and a shared feed does not show it the start. So the proxy also sends the watcher's own request,
 * on a call that lasts until the cluster has canceled the watch or reached its start. The events
 * still come from the shared feed. */
#include "proxy/watch_int.h"

static void send_request(void *arg)
{
    struct watcher *w = arg;
    if (w->asked_start != 0) return;
    w->asked_start = w->next;
    struct pb_writer out = proxy__writer(w->stream->hub->p->alloc);
    const size_t mark = pb_begin(&out, WATCH_CREATE);
    pb_add_raw(&out, w->group->request);
    pb_add_number(&out, CREATE_START, w->asked_start);
    pb_add_number(&out, CREATE_PROGRESS, 1);
    pb_end(&out, mark);
    if (out.rc == 0) proxy__forward_send(w->ahead, buf_bytes(&out.buf));
    if (out.rc < 0) proxy__watcher_break(w);
    buf_deinit(&out.buf);
}

/* An ordinary compaction is above the start, and the feed deals with that. */
static void on_response(void *arg, struct bytes msg)
{
    struct watcher *w = arg;
    const int64_t compacted = proxy__number(msg, WATCHED_COMPACTED);
    if (compacted > 0 && compacted < w->asked_start) {
        proxy__watcher_compacted(w, compacted);
    } else if (proxy__number(msg, WATCHED_CREATED) == 0) {
        proxy__forward_cancel(&w->ahead);
    } else if (proxy__number(msg, WATCHED_CANCELED) != 0) {
        proxy__watcher_break(w);
    }
}

static void on_end(void *arg, const struct outcome *o)
{
    (void)o;
    proxy__watcher_break(arg);
}

int proxy__watcher_check_start(struct watcher *w)
{
    static const struct forward_events EVENTS = {
        .end = on_end, .message = on_response, .writable = send_request};
    if (w->ahead != NULL || w->next - 1 <= w->reached) return 0;
    const struct origin *client = &w->stream->call->origin;
    const struct origin origin = {.token = client->token, .api_version = client->api_version};
    const struct forward_opts opts = {
        .path = PATH_WATCH, .kind = GRPC_BIDI, .origin = &origin, .events = &EVENTS, .arg = w};
    w->asked_start = 0;
    return proxy__forward(w->stream->hub->p, &opts, &w->ahead);
}
