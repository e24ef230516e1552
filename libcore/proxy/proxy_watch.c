/* The clients' side of shared watches: requests, permission checks and progress. */
#include "proxy/watch_int.h"

#include <stdio.h>

#include "base/assert.h"
#include "client/client.h"
#include "pb/shared_watch.h"

enum { REASON_BYTES_MAX = 1024, REFRESH_MS = 5000 };

void proxy__watch_tick(struct watches *hub)
{
    proxy__arm(hub->tick, &hub->armed_ns, proxy__now() + PROXY_RETRY_MS * PROXY_MS_NS);
}

void proxy__stream_fail(struct stream *s, struct bytes text)
{
    if (s->failed) return;
    s->failed = true;
    (void)buf_put_bytes(&s->failure, text);
    proxy__defer(s->hub->p, &s->job);
}

bool proxy__stream_writable(struct stream *s)
{
    s->blocked = s->blocked || !grpc_call_writable(s->call->grpc);
    return !s->blocked;
}

/* --- watchers --------------------------------------------------------------------------------- */

static void watcher_free(struct watcher *w)
{
    proxy__forward_cancel(&w->probe);
    proxy__forward_cancel(&w->ahead);
    if (w->group != NULL) proxy__group_leave(w);
    proxy__mark_set(&w->mark, NULL);
    proxy__release(w->stream->hub->p, w, sizeof *w);
}

/* Frees the watcher, and sends its last response. */
static void watcher_end(struct watcher *w, struct notice n)
{
    struct stream *s = w->stream;
    n.header = s->header;
    n.canceled = true;
    n.created = w == s->creating;
    n.id = n.created ? WATCH_NO_ID : w->id;
    if (n.created) {
        s->creating = NULL;
    } else {
        (void)map_u64_remove(&s->watchers, (uint64_t)w->id);
    }
    proxy__stream_notify(s, &n);
    if (n.created &&
        grpc_awaits_creation(s->call->origin.library, w->from_now ? 0 : w->next, w->progress)) {
        n = (struct notice){.header = s->header, .id = WATCH_NO_ID, .created = true};
        n.header.revision = w->next - 1;
        proxy__stream_notify(s, &n);
    }
    watcher_free(w);
    proxy__defer(s->hub->p, &s->job);
}

void proxy__watcher_refuse(struct watcher *w, struct bytes reason)
{
    watcher_end(w, (struct notice){.reason = reason});
}

void proxy__watcher_compacted(struct watcher *w, int64_t revision)
{
    watcher_end(w, (struct notice){.compacted = revision});
}

/* A token may expire long after its watch began. A client gets a new one when it reconnects. */
void proxy__watcher_fail(struct watcher *w, const struct outcome *o)
{
    struct stream *s = w->stream;
    char reason[REASON_BYTES_MAX];
    proxy__watcher_detach(w);
    if (o->code == GRPC_UNAVAILABLE) {
        proxy__stream_fail(s, o->text);
    } else if (w != s->creating && proxy__needs_login(o, s->call->origin.token.len > 0)) {
        proxy__stream_fail(s, bytes_str("grpc-proxy: the token of this stream is no longer valid; "
                                        "authenticate and watch again"));
    } else if (w != s->creating && o->code == GRPC_PERMISSION_DENIED) {
        proxy__stream_fail(s, bytes_str("grpc-proxy: access has changed; authenticate and watch "
                                        "again"));
    } else {
        (void)snprintf(reason, sizeof reason, "rpc error: code = %s desc = %.*s",
                       client_code_name(o->code), (int)o->text.len,
                       o->text.len > 0 ? (const char *)o->text.data : "");
        proxy__watcher_refuse(w, bytes_str(reason));
    }
}

void proxy__watcher_break(struct watcher *w)
{
    struct watches *hub = w->stream->hub;
    uint64_t now = proxy__now();
    proxy__forward_cancel(&w->ahead);
    proxy__watcher_detach(w);
    if (list_empty(&hub->broken)) {
        if (now > hub->resume_ns + PROXY_RETRY_MS_MAX * PROXY_MS_NS) backoff_reset(&hub->pauses);
        hub->resume_ns = now + backoff_next_ms(&hub->pauses) * PROXY_MS_NS;
    }
    list_push_back(&hub->broken, &w->link);
    proxy__arm(hub->tick, &hub->armed_ns, hub->resume_ns);
}

void proxy__watcher_announce(struct watcher *w, int64_t live_next)
{
    struct stream *s = w->stream;
    if (w != s->creating) return;
    if (s->header.revision < live_next - 1) s->header.revision = live_next - 1;
    w->reached = s->header.revision;
    if (w->from_now) w->next = s->header.revision + 1;
    if (w->id == 0) {
        while (map_u64_get(&s->watchers, (uint64_t)s->next_id) != NULL)
            s->next_id++;
        w->id = s->next_id++;
    }
    (void)map_u64_put(&s->watchers, (uint64_t)w->id, w); /* create() has reserved the slot */
    s->creating = NULL;
    proxy__stream_notify(s, &(struct notice){.header = s->header, .id = w->id, .created = true});
    proxy__defer(s->hub->p, &s->job);
}

/* Returns why a server would refuse a new watcher that has the permission, or NULL. */
static const char *objection(const struct watcher *w)
{
    struct key_range r = w->group->range;
    if (r.end.len > 0 && !proxy__is_open_end(r.end) && bytes_cmp(r.key, r.end) >= 0)
        return "mvcc: watcher range is empty";
    if (w->id != 0 && map_u64_get(&w->stream->watchers, (uint64_t)w->id) != NULL)
        return "mvcc: duplicate watch ID provided on the WatchStream";
    return NULL;
}

/* Go's client would resume a stream that has only failed, and so miss the new history's events. */
void proxy__watcher_abandoned(struct watcher *w, struct bytes checked)
{
    const int64_t revision = proxy__revision(checked);
    proxy__watcher_announce(w, 0);
    proxy__watcher_compacted(w, revision > 0 ? revision : 1);
}

static void on_revision(void *arg, const struct outcome *o)
{
    struct watcher *w = arg;
    if (o->code != GRPC_OK) {
        proxy__watcher_break(w); /* a watch outlasts the loss of a quorum */
    } else if (proxy__revision(o->response) < w->reached) {
        proxy__watcher_abandoned(w, o->response);
    } else {
        proxy__watcher_check_mark(w);
    }
}

/* A member that is behind the watcher either lags or was restored. Only in the second case is a
 * linearizable read behind too. */
static void check_revision(struct watcher *w)
{
    static const struct forward_events EVENTS = {.end = on_revision};
    struct call *c = w->stream->call;
    struct forward_opts opts = {
        .origin = &c->origin, .impatient = true, .events = &EVENTS, .arg = w};
    if (proxy__probe_watch(c->p, w->group->range, true, &opts, &w->probe) < 0)
        proxy__watcher_break(w);
}

/* Notes the lineage in the response to a check. Returns whether the watcher has seen another. */
static bool changes_lineage(struct watcher *w, struct bytes checked)
{
    const int64_t before = w->lineage;
    const int64_t now = proxy__number(checked, PB_TXN_LINEAGE);
    if (now != 0) w->lineage = now;
    return before != 0 && before != w->lineage;
}

static void on_probed(void *arg, const struct outcome *o)
{
    struct watcher *w = arg;
    struct stream *s = w->stream;
    if (s->watchers.count > 0 && proxy__awaits_election(&w->election_ns, o)) {
        proxy__watcher_break(w);
        return;
    }
    if (o->code != GRPC_OK) {
        proxy__watcher_fail(w, o);
        return;
    }
    w->election_ns = 0;
    s->header = proxy__header_parse(o->response);
    const char *reason = w == s->creating ? objection(w) : NULL;
    if (reason != NULL) {
        proxy__watcher_refuse(w, bytes_str(reason));
    } else if (changes_lineage(w, o->response)) {
        proxy__watcher_abandoned(w, o->response);
    } else if (proxy__group_sort(w, o->response) < 0) {
        proxy__stream_fail(s, bytes_str(PROXY_SHORT_OF_MEMORY));
    } else if (s->header.revision < w->reached) {
        check_revision(w);
    } else {
        proxy__watcher_check_mark(w);
    }
}

static int probe(struct watcher *w)
{
    static const struct forward_events EVENTS = {.end = on_probed};
    struct call *c = w->stream->call;
    struct forward_opts opts = {
        .origin = &c->origin, .impatient = true, .events = &EVENTS, .arg = w};
    return proxy__probe_watch(c->p, w->group->range, false, &opts, &w->probe);
}

static int create(struct stream *s, const struct watch_request *q)
{
    struct watcher *w = proxy__hold(s->hub->p, sizeof *w, 0);
    if (w == NULL) return E_BUSY;
    *w = (struct watcher){.stream = s,
                          .id = q->id,
                          .next = q->start,
                          .from_now = q->start == 0,
                          .progress = q->progress,
                          .fragment = q->fragment};
    list_init(&w->link);
    list_init(&w->behind);
    s->creating = w;
    if (q->start < 0) {
        proxy__watcher_refuse(w, bytes_str(err_text(E_COMPACTED)));
        return 0;
    }
    int rc = map_u64_reserve(&s->watchers, 1);
    if (rc == 0) rc = proxy__group_join(w, q);
    if (rc < 0) return rc;
    proxy__watcher_take_position(w);
    return probe(w);
}

/* --- progress --------------------------------------------------------------------------------- */

/* Responds to a progress request once every feed of the stream has reported its progress since,
 * and there is a revision up to which each watcher has everything and beyond which none has
 * anything. Clients resume from that revision, so a lower one would repeat events. */
static void check_progress(struct stream *s, bool ask_again)
{
    int64_t complete = INT64_MAX;
    int64_t sent = 0;
    bool ready = true;
    size_t at = 0;
    uint64_t id = 0;
    void *value = NULL;
    while (map_u64_next(&s->watchers, &at, &id, &value)) {
        const struct watcher *w = value;
        const struct feed *f = w->feed;
        if (f == NULL || f->state != FEED_CREATED || !list_empty(&w->behind)) {
            ready = false;
            continue;
        }
        bool answered = proxy__trunk_answered(f->trunk) >= s->progress_serial;
        if (!answered || ask_again) proxy__trunk_ask(f->trunk, ask_again);
        ready = ready && answered;
        if (f->next - 1 < complete) complete = f->next - 1;
        if (w->next - 1 > sent) sent = w->next - 1;
    }
    if (!ready || complete < sent || !proxy__stream_writable(s)) {
        proxy__watch_tick(s->hub);
        return;
    }
    if (s->asks_again) {
        s->progress_serial = ++s->hub->progress_serial;
        proxy__defer(s->hub->p, &s->hub->progress);
    } else {
        list_remove(&s->asking);
    }
    s->asks_again = false;
    if (s->watchers.count == 0) return; /* as a server, which has no watcher to report on */
    struct notice n = {.header = s->header, .id = WATCH_NO_ID};
    n.header.revision = complete;
    proxy__stream_notify(s, &n);
}

static void check_all_progress(struct watches *hub, bool ask_again)
{
    struct list *at = NULL;
    struct list *next = NULL;
    LIST_EACH_SAFE(&hub->asking, at, next)
    {
        check_progress(LIST_OBJECT(at, struct stream, asking), ask_again);
    }
}

static void on_progress_job(struct job *job)
{
    check_all_progress(LIST_OBJECT(job, struct watches, progress), false);
}

static void ask_progress(struct stream *s)
{
    struct watches *hub = s->hub;
    s->asks_again = !list_empty(&s->asking);
    if (!s->asks_again) {
        list_push_back(&hub->asking, &s->asking);
        s->progress_serial = ++hub->progress_serial;
    }
    proxy__defer(hub->p, &hub->progress);
}

/* A server drops a progress request while a watcher of the stream is not synchronized. */
static void on_tick(void *arg)
{
    struct watches *hub = arg;
    struct list *at = NULL;
    hub->armed_ns = GRPC_NEVER;
    while ((at = list_pop_front(&hub->broken)) != NULL) {
        struct watcher *w = LIST_OBJECT(at, struct watcher, link);
        if (probe(w) < 0) proxy__stream_fail(w->stream, bytes_str(err_text(E_NOMEM)));
    }
    LIST_EACH(&hub->catching_up, at)
    {
        const struct feed *f = LIST_OBJECT(at, struct feed, in_hub);
        if (!list_empty(&f->current)) proxy__trunk_ask(f->trunk, true);
    }
    if (!list_empty(&hub->catching_up)) proxy__watch_tick(hub);
    check_all_progress(hub, true);
}

/* Keeps the revisions of idle watchers recent, so that they can resume after a compaction. */
static void on_refresh(void *arg)
{
    const struct watches *hub = arg;
    size_t at = 0;
    struct bytes name;
    void *trunk = NULL;
    while (map_bytes_next(&hub->trunks, &at, &name, &trunk))
        proxy__trunk_ask(trunk, true);
}

/* --- streams ---------------------------------------------------------------------------------- */

static bool takes_requests(struct stream *s)
{
    return s->creating == NULL && !s->failed && proxy__stream_writable(s);
}

static void end_failed(struct stream *s)
{
    size_t at = 0;
    uint64_t id = 0;
    void *w = NULL;
    while (map_u64_next(&s->watchers, &at, &id, &w)) {
        proxy__watcher_detach(w); /* which brings `next` up to date */
        proxy__watcher_leave_position(w);
    }
    if (s->creating != NULL) proxy__watcher_leave_position(s->creating);
    proxy__finish(s->call, GRPC_UNAVAILABLE, buf_bytes(&s->failure));
}

static void on_stream_job(struct job *job)
{
    struct stream *s = LIST_OBJECT(job, struct stream, job);
    struct grpc_call *call = s->call->grpc;
    if (s->failed) {
        end_failed(s);
        return;
    }
    /* Decided first, so that a flood of events does not keep a cancel request waiting. */
    bool release = takes_requests(s);
    while (!list_empty(&s->behind) && !s->failed && proxy__stream_writable(s))
        proxy__watcher_serve(LIST_OBJECT(list_pop_front(&s->behind), struct watcher, behind));
    if (!release) return;
    proxy__flush_call(call);
    grpc_call_release(call); /* may end the call */
}

static struct stream *stream_new(struct call *c)
{
    struct stream *s = proxy__hold(c->p, sizeof *s, sizeof *s);
    if (s == NULL) return NULL;
    s->call = c;
    s->hub = c->p->watches;
    map_u64_init(&s->watchers, c->p->alloc, c->p->seed);
    buf_init(&s->failure, c->p->alloc, REASON_BYTES_MAX);
    list_init(&s->behind);
    list_init(&s->asking);
    proxy__job_init(&s->job, on_stream_job);
    c->state = s;
    return s;
}

static void on_drop(struct call *c)
{
    struct stream *s = c->state;
    size_t at = 0;
    uint64_t id = 0;
    void *w = NULL;
    if (s == NULL) return;
    while (map_u64_next(&s->watchers, &at, &id, &w))
        watcher_free(w);
    if (s->creating != NULL) watcher_free(s->creating);
    map_u64_deinit(&s->watchers);
    buf_deinit(&s->failure);
    list_remove(&s->asking);
    list_remove(&s->job.link);
    proxy__release(c->p, s, sizeof *s);
}

static int handle(struct stream *s, const struct watch_request *q)
{
    ASSERT(s->creating == NULL);
    if (q->kind == WATCH_CREATE) return create(s, q);
    if (q->kind == WATCH_PROGRESS) ask_progress(s);
    struct watcher *w = q->kind == WATCH_CANCEL ? map_u64_get(&s->watchers, (uint64_t)q->id) : NULL;
    if (w != NULL) watcher_end(w, (struct notice){0});
    return 0;
}

static void on_request(struct call *c, struct bytes msg)
{
    struct watch_request q;
    struct stream *s = c->state != NULL ? c->state : stream_new(c);
    int rc = s == NULL ? E_BUSY : proxy__watch_parse(msg, c->p->alloc, &q);
    if (rc == 0) rc = handle(s, &q);
    if (rc < 0) {
        proxy__fail(c, rc);
    } else if (!takes_requests(s)) {
        grpc_call_hold(c->grpc);
    }
}

static void on_writable(struct call *c)
{
    struct stream *s = c->state;
    if (s == NULL) return;
    s->blocked = false;
    proxy__defer(c->p, &s->job);
}

const struct handler proxy__watch_handler = {
    .message = on_request, .writable = on_writable, .drop = on_drop};

/* --- the hub ---------------------------------------------------------------------------------- */

int proxy__watches_open(struct proxy *p)
{
    struct watches *hub = p->watches = alloc_zero(p->alloc, sizeof *hub);
    if (hub == NULL) return E_NOMEM;
    hub->p = p;
    hub->armed_ns = GRPC_NEVER;
    map_bytes_init(&hub->groups, p->alloc, p->seed);
    map_bytes_init(&hub->trunks, p->alloc, p->seed);
    list_init(&hub->batches);
    list_init(&hub->positions);
    list_init(&hub->broken);
    list_init(&hub->catching_up);
    list_init(&hub->asking);
    proxy__job_init(&hub->progress, on_progress_job);
    int rc = loop_timer_open(p->loop, on_refresh, hub, &hub->refresh);
    if (rc == 0) loop_timer_start(hub->refresh, REFRESH_MS, REFRESH_MS);
    backoff_init(&hub->pauses, PROXY_RETRY_MS, PROXY_RETRY_MS_MAX, os_seed());
    return rc < 0 ? rc : loop_timer_open(p->loop, on_tick, hub, &hub->tick);
}

void proxy__watches_close(struct proxy *p)
{
    struct watches *hub = p->watches;
    if (hub == NULL) return;
    ASSERT(hub->groups.count == 0);
    ASSERT(hub->trunks.count == 0);
    ASSERT(hub->position_bytes == 0);
    list_remove(&hub->progress.link);
    if (hub->refresh != NULL) loop_timer_close(hub->refresh);
    if (hub->tick != NULL) loop_timer_close(hub->tick);
    map_bytes_deinit(&hub->groups);
    map_bytes_deinit(&hub->trunks);
    alloc_free(p->alloc, hub, sizeof *hub);
}

void proxy__watches_count(const struct proxy *p, uint64_t *watchers, uint64_t *events)
{
    size_t at = 0;
    struct bytes name;
    void *value = NULL;
    *watchers = 0;
    *events = p->watches->events_shared;
    while (map_bytes_next(&p->watches->groups, &at, &name, &value)) {
        const struct feed *live = ((const struct group *)value)->live;
        if (live != NULL && live->watcher_count > 1) *watchers += live->watcher_count - 1;
    }
}
