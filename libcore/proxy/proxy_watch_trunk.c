/* The proxy's Watch calls to the cluster. The proxy chooses the watch IDs. A refusal carries none,
 * but a server responds to create requests in order.
 *
 * Older releases of upstream 3.4 and 3.5 respond to a progress request at once, even before events
 * that are still to come. Only they respond while the call has no watcher, so each call begins with
 * such a request. If it gets a response, the feeds advance only by their own responses. */
#include "proxy/watch_int.h"

#include "base/assert.h"

struct trunk {
    struct watches *hub;
    struct forward *forward;
    struct bytes name; /* in the hub's map; empty for the trunk of a catch-up feed */
    struct bytes token;
    struct list outbox; /* feeds to create, or to cancel if they are abandoned */
    struct list sent;   /* feeds whose create request has no response yet */
    struct list created;
    struct map_u64 feeds; /* by ID; those that are not abandoned */
    struct job job;
    int64_t last_id;
    uint64_t asked_serial;
    uint64_t answered_serial;
    bool wants_progress;
    bool unanswered; /* a progress request */
    bool tested;     /* the first progress request is sent */
    bool hasty;      /* the server has responded to it */
    bool worked;     /* the cluster has created a feed on it */
    size_t bytes;
};

static struct feed *feed_at(struct list *link)
{
    return LIST_OBJECT(link, struct feed, in_trunk);
}

static void feed_free(struct feed *f)
{
    list_remove(&f->in_trunk);
    proxy__release(f->trunk->hub->p, f, sizeof *f);
}

static void move(struct feed *f, struct list *to)
{
    list_remove(&f->in_trunk);
    list_push_back(to, &f->in_trunk);
}

static void trunk_free(struct trunk *t)
{
    ASSERT(t->feeds.count == 0);
    proxy__forward_cancel(&t->forward);
    list_splice_back(&t->outbox, &t->sent);
    while (!list_empty(&t->outbox))
        feed_free(feed_at(t->outbox.next));
    if (t->name.len > 0) (void)map_bytes_remove(&t->hub->trunks, t->name);
    map_u64_deinit(&t->feeds);
    list_remove(&t->job.link);
    proxy__release(t->hub->p, t, t->bytes);
}

/* --- requests --------------------------------------------------------------------------------- */

static void put_create(struct pb_writer *w, const struct feed *f)
{
    size_t mark = pb_begin(w, WATCH_CREATE);
    pb_add_raw(w, f->group->request);
    pb_add_number(w, CREATE_START, f->start);
    pb_add_number(w, CREATE_PROGRESS, 1);
    pb_add_number(w, CREATE_ID, f->id);
    pb_end(w, mark);
}

static void put_next_request(struct trunk *t, struct pb_writer *w)
{
    struct feed *f = list_empty(&t->outbox) ? NULL : feed_at(t->outbox.next);
    if (!t->tested) {
        pb_add_bytes(w, WATCH_PROGRESS, BYTES_EMPTY);
        t->tested = true;
    } else if (f == NULL) {
        pb_add_bytes(w, WATCH_PROGRESS, BYTES_EMPTY);
        if (!t->unanswered) t->asked_serial = t->hub->progress_serial;
        t->unanswered = true;
        t->wants_progress = false;
    } else if (f->group != NULL) {
        put_create(w, f);
        f->state = FEED_SENT;
        move(f, &t->sent);
    } else {
        size_t mark = pb_begin(w, WATCH_CANCEL);
        pb_add_number(w, 1, f->id);
        pb_end(w, mark);
        feed_free(f);
    }
}

static void trunk_break(struct trunk *t, const struct outcome *o, bool resumes)
{
    struct list *const lists[] = {&t->outbox, &t->sent, &t->created};
    struct list all;
    list_init(&all);
    for (size_t i = 0; i < sizeof lists / sizeof lists[0]; i++)
        list_splice_back(&all, lists[i]);
    while (!list_empty(&all)) {
        struct feed *f = feed_at(all.next);
        move(f, &t->sent);
        if (f->group != NULL) proxy__feed_broken(f, o, resumes);
    }
    trunk_free(t);
}

static void on_job(struct job *job)
{
    struct trunk *t = LIST_OBJECT(job, struct trunk, job);
    if (t->feeds.count == 0) {
        trunk_free(t);
        return;
    }
    struct pb_writer w = proxy__writer(t->hub->p->alloc);
    while (w.rc == 0 && (!list_empty(&t->outbox) || t->wants_progress) &&
           proxy__forward_writable(t->forward)) {
        buf_reset(&w.buf);
        put_next_request(t, &w);
        if (w.rc == 0) proxy__forward_send(t->forward, buf_bytes(&w.buf));
    }
    buf_deinit(&w.buf);
    if (w.rc < 0) trunk_break(t, &(struct outcome){.code = GRPC_RESOURCE_EXHAUSTED}, true);
}

static void on_writable(void *arg)
{
    struct trunk *t = arg;
    proxy__defer(t->hub->p, &t->job);
}

/* --- responses -------------------------------------------------------------------------------- */

static void on_created(struct trunk *t, struct bytes msg)
{
    if (list_empty(&t->sent)) return;
    struct feed *f = feed_at(t->sent.next);
    if (proxy__number(msg, WATCHED_CANCELED) != 0) {
        f->state = FEED_UNSENT; /* there is nothing to cancel */
        if (f->group == NULL) {
            feed_free(f);
        } else {
            proxy__feed_refused(f, proxy__field(msg, WATCHED_REASON), t->token);
        }
        return;
    }
    t->worked = true;
    f->state = FEED_CREATED;
    move(f, f->group != NULL ? &t->created : &t->outbox);
    if (f->group != NULL) proxy__feed_created(f, proxy__revision(msg));
    if (f->group == NULL) on_writable(t);
    if (f->start != 0) proxy__trunk_ask(t, true);
}

static void on_progress(struct trunk *t, int64_t revision)
{
    struct list *at = NULL;
    t->hasty = t->hasty || !t->worked;
    if (t->hasty) return;
    LIST_EACH(&t->created, at)
    {
        proxy__feed_advance(feed_at(at), revision);
    }
    t->answered_serial = t->asked_serial;
    t->unanswered = false;
    proxy__defer(t->hub->p, &t->hub->progress);
}

static void on_message(void *arg, struct bytes msg)
{
    struct trunk *t = arg;
    int64_t id = proxy__number(msg, WATCHED_ID);
    struct feed *f = map_u64_get(&t->feeds, (uint64_t)id);
    if (proxy__number(msg, WATCHED_CREATED) != 0) {
        on_created(t, msg);
    } else if (id == WATCH_NO_ID) {
        on_progress(t, proxy__revision(msg));
    } else if (f != NULL && f->state == FEED_CREATED) {
        proxy__feed_response(f, msg);
    }
}

/* An error such as a response above --max-recv-bytes may be due to one feed of a shared trunk. All
 * resume, and that feed meets the error again when it catches up, alone. */
static void on_end(void *arg, const struct outcome *o)
{
    struct trunk *t = arg;
    bool shared = t->name.len > 0 && t->worked;
    proxy__warn(t->hub->p, "a watch stream to the cluster has ended", o);
    trunk_break(t, o, shared || proxy__may_resume(t->hub->p, o));
}

/* --- the interface ---------------------------------------------------------------------------- */

static struct trunk *trunk_new(struct watches *hub, struct bytes name, const struct origin *origin)
{
    static const struct forward_events EVENTS = {
        .end = on_end, .message = on_message, .writable = on_writable};
    size_t bytes = sizeof(struct trunk) + name.len + origin->token.len;
    struct trunk *t =
        map_bytes_reserve(&hub->trunks, 1) == 0 ? proxy__hold(hub->p, bytes, sizeof *t) : NULL;
    if (t == NULL) return NULL;
    const struct origin shared = {origin->token, origin->api_version,
                                  .needs_leader = origin->needs_leader};
    const struct forward_opts opts = {.path = PATH_WATCH,
                                      .kind = GRPC_BIDI,
                                      .origin = &shared,
                                      .impatient = true,
                                      .events = &EVENTS,
                                      .arg = t};
    if (proxy__forward(hub->p, &opts, &t->forward) < 0) {
        proxy__release(hub->p, t, bytes);
        return NULL;
    }
    uint8_t *space = (uint8_t *)(t + 1);
    t->hub = hub;
    t->bytes = bytes;
    t->name = proxy__store(name, &space);
    t->token = proxy__store(origin->token, &space);
    list_init(&t->outbox);
    list_init(&t->sent);
    list_init(&t->created);
    map_u64_init(&t->feeds, hub->p->alloc, 0);
    proxy__job_init(&t->job, on_job);
    if (name.len > 0) (void)map_bytes_put(&hub->trunks, t->name, t);
    return t;
}

static struct trunk *shared_trunk(struct watches *hub, const struct origin *origin)
{
    struct pb_writer name = proxy__writer(hub->p->alloc);
    proxy__put_credentials(&name, origin);
    struct trunk *t = name.rc == 0 ? map_bytes_get(&hub->trunks, buf_bytes(&name.buf)) : NULL;
    if (t == NULL && name.rc == 0) t = trunk_new(hub, buf_bytes(&name.buf), origin);
    buf_deinit(&name.buf);
    return t;
}

int proxy__trunk_add(struct feed *f, const struct origin *origin)
{
    struct watches *hub = f->group->hub;
    struct trunk *t = f->start == 0 ? shared_trunk(hub, origin)
                                    : trunk_new(hub, BYTES_EMPTY, origin);
    if (t == NULL) return E_BUSY;
    proxy__defer(hub->p, &t->job);
    f->trunk = t;
    f->id = ++t->last_id;
    int rc = map_u64_put(&t->feeds, (uint64_t)f->id, f);
    if (rc == 0) list_push_back(&t->outbox, &f->in_trunk);
    return rc;
}

void proxy__trunk_abandon(struct feed *f)
{
    struct trunk *t = f->trunk;
    (void)map_u64_remove(&t->feeds, (uint64_t)f->id);
    f->group = NULL;
    proxy__defer(t->hub->p, &t->job);
    switch (f->state) {
    case FEED_UNSENT: feed_free(f); break;
    case FEED_SENT: break; /* it is cancelled when it has been created */
    case FEED_CREATED: move(f, &t->outbox); break;
    }
}

void proxy__trunk_ask(struct trunk *t, bool again)
{
    if (t->hasty || (t->unanswered && !again)) return;
    t->wants_progress = true;
    proxy__defer(t->hub->p, &t->job);
}

uint64_t proxy__trunk_answered(const struct trunk *t)
{
    return t->hasty ? UINT64_MAX : t->answered_serial;
}

void proxy__trunk_hold(struct trunk *t, bool held)
{
    ASSERT(t->name.len == 0);
    proxy__forward_hold(t->forward, held);
}
