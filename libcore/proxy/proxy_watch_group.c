/* Groups and their feeds: which feed serves a watcher, and the events that feeds keep. */
#include "proxy/watch_int.h"

#include "base/assert.h"
#include "pb/shared_watch.h"

enum { RESPONSE_BYTES = 64 * 1024 }; /* up to which batches are joined for a watcher that lags */
enum { PART_REVISIONS = 1000 };      /* in one response of upstream */

static struct watcher *watcher_at(struct list *link)
{
    return LIST_OBJECT(link, struct watcher, link);
}

static void defer_group(struct group *g)
{
    proxy__defer(g->hub->p, &g->job);
}

/* --- history ---------------------------------------------------------------------------------- */

static struct batch **batches_of(const struct feed *f, size_t *count)
{
    *count = f->batches.len / sizeof(struct batch *) - f->dropped;
    return *count == 0 ? NULL : (struct batch **)(void *)f->batches.data + f->dropped;
}

static size_t batch_bytes(const struct batch *b)
{
    return sizeof *b + sizeof *b->events + b->events->len + proxy__mark_bytes(b->mark);
}

static void drop_oldest(struct feed *f)
{
    struct watches *hub = f->group->hub;
    size_t count = 0;
    struct batch **all = batches_of(f, &count);
    ASSERT(count > 0);
    struct batch *b = all[0];
    f->floor = b->last + 1;
    f->bytes -= batch_bytes(b);
    hub->history_bytes -= batch_bytes(b);
    list_remove(&b->link);
    rcbuf_unref(b->events);
    proxy__mark_set(&b->mark, NULL);
    alloc_free(hub->p->alloc, b, sizeof *b);
    if (++f->dropped < count) return;
    buf_consume(&f->batches, f->dropped * sizeof(struct batch *));
    f->dropped = 0;
}

static void drop_history(struct feed *f)
{
    while (f->bytes > 0)
        drop_oldest(f);
}

/* Gives the events of a response, which must have some, or NULL without memory. */
static struct rcbuf *copy_events(const struct alloc *alloc, struct bytes response, struct batch *b,
                                 struct bytes *last)
{
    struct pb_reader r = pb_reader_of(response);
    struct bytes event;
    size_t bytes = 0;
    while (proxy__next(&r, WATCHED_EVENTS, &event)) {
        b->last = proxy__number(proxy__field(event, EVENT_KV), KV_MOD_REVISION);
        if (bytes == 0) b->first = b->last;
        *last = event;
        bytes += pb_len_size(WATCHED_EVENTS, event.len);
    }
    struct rcbuf *events = rcbuf_new(alloc, bytes);
    if (events == NULL) return NULL;
    r = pb_reader_of(response);
    for (uint8_t *at = events->data; proxy__next(&r, WATCHED_EVENTS, &event);)
        at = pb_write_bytes(at, WATCHED_EVENTS, event);
    return events;
}

static int add_batch(struct feed *f, struct bytes response)
{
    struct watches *hub = f->group->hub;
    struct batch made = {.feed = f, .header = proxy__header_parse(response)};
    struct bytes last = BYTES_EMPTY;
    made.events = copy_events(hub->p->opts.alloc, response, &made, &last);
    const bool valid = made.last >= f->next && made.last < INT64_MAX;
    struct batch *b = valid && made.events != NULL ? alloc_new(hub->p->alloc, sizeof *b) : NULL;
    if (b == NULL || buf_put(&f->batches, &b, sizeof(struct batch *)) < 0) {
        alloc_free(hub->p->alloc, b, sizeof *b);
        rcbuf_unref(made.events);
        return valid ? E_NOMEM : E_PROTO;
    }
    /* Upstream's members put their current revision on each part of a long backlog. A client that
     * resumed after it would miss the other parts. */
    if (made.header.revision > made.last && made.header.revision - PART_REVISIONS >= f->next)
        made.header.revision = made.last;
    const size_t earlier_bytes = made.events->len - pb_len_size(WATCHED_EVENTS, last.len);
    made.mark = proxy__mark_new(f->group, bytes_of(made.events->data, earlier_bytes), last);
    *b = made;
    list_push_back(&hub->batches, &b->link);
    f->next = b->last + 1;
    f->bytes += batch_bytes(b);
    hub->history_bytes += batch_bytes(b);
    while (hub->history_bytes > WATCH_HISTORY_BYTES_MAX && hub->batches.next != &b->link) {
        struct feed *oldest = LIST_OBJECT(hub->batches.next, struct batch, link)->feed;
        drop_oldest(oldest);
        if (oldest->start != 0) defer_group(oldest->group);
    }
    return 0;
}

/* Returns the batches that have events from `revision` on. */
static struct batch **batches_from(const struct feed *f, int64_t revision, size_t *count)
{
    struct batch **all = batches_of(f, count);
    size_t low = 0;
    for (size_t high = *count; low < high;) {
        size_t middle = low + (high - low) / 2;
        if (all[middle]->last < revision) {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    *count -= low;
    return *count == 0 ? NULL : all + low;
}

/* --- serving watchers ------------------------------------------------------------------------- */

void proxy__watcher_detach(struct watcher *w)
{
    struct feed *f = w->feed;
    size_t unsent = 0;
    list_remove(&w->link);
    list_remove(&w->behind);
    if (f == NULL) return;
    (void)batches_from(f, w->next, &unsent);
    if (unsent == 0 && w->next >= f->floor && w->next < f->next) w->next = f->next;
    if (w->reached < f->next - 1) w->reached = f->next - 1;
    f->watcher_count--;
    w->feed = NULL;
    defer_group(w->group);
}

void proxy__watcher_place(struct watcher *w)
{
    proxy__watcher_detach(w);
    list_push_back(&w->group->waiting, &w->link);
    defer_group(w->group);
}

static size_t batches_for_response(struct batch *const *batches, size_t count)
{
    size_t n = 1;
    size_t bytes = batches[0]->events->len;
    while (n < count && n < WATCH_BATCHES_MAX && bytes + batches[n]->events->len <= RESPONSE_BYTES)
        bytes += batches[n++]->events->len;
    return n;
}

/* Of a watcher that was parked, and so was not checked when the feeds broke. */
static bool may_have_missed_restore(const struct watcher *w)
{
    return w->group->live == NULL || w->group->live_count != w->live_count;
}

void proxy__watcher_serve(struct watcher *w)
{
    struct feed *f = w->feed;
    struct stream *s = w->stream;
    if (f == NULL && may_have_missed_restore(w)) {
        proxy__watcher_break(w);
        return;
    }
    if (f == NULL || w->next < f->floor) {
        proxy__watcher_place(w);
        return;
    }
    size_t count = 0;
    struct batch **batches = batches_from(f, w->next, &count);
    if (count > 0 && proxy__stream_writable(s)) {
        size_t n = batches_for_response(batches, count);
        proxy__watcher_send(w, batches, n);
        batches += n;
        count -= n;
    }
    /* If the batch is dropped, the revisions before it are not needed, and may be compacted. */
    if (count > 0 && w->next < batches[0]->first) w->next = batches[0]->first;
    list_remove(&w->link);
    list_push_back(count > 0 ? &f->behind : &f->current, &w->link);
    if (count > 0) {
        list_push_back(&s->behind, &w->behind);
        if (!s->blocked) proxy__defer(s->hub->p, &s->job);
    } else if (list_empty(&f->behind) || f->start != 0) {
        defer_group(f->group);
    }
}

static void attach(struct watcher *w, struct feed *f)
{
    proxy__watcher_detach(w);
    w->feed = f;
    w->live_count = w->group->live_count;
    f->watcher_count++;
    proxy__watcher_serve(w);
}

/* --- feeds ------------------------------------------------------------------------------------ */

static struct feed *feed_new(struct group *g, int64_t start, const struct origin *origin)
{
    struct proxy *p = g->hub->p;
    struct feed *f = proxy__hold(p, sizeof *f, 0);
    if (f == NULL) return NULL;
    *f = (struct feed){.group = g, .start = start, .floor = start, .next = start};
    list_init(&f->in_group);
    list_init(&f->in_hub);
    list_init(&f->current);
    list_init(&f->behind);
    buf_init(&f->batches, p->alloc, WATCH_HISTORY_BYTES_MAX);
    if (proxy__trunk_add(f, origin) < 0) {
        proxy__release(p, f, sizeof *f);
        return NULL;
    }
    g->live_count += start == 0;
    if (start == 0) return f;
    list_push_back(&g->catch_ups, &f->in_group);
    list_push_back(&g->hub->catching_up, &f->in_hub);
    proxy__watch_tick(g->hub);
    return f;
}

static void feed_drop(struct feed *f)
{
    ASSERT(f->watcher_count == 0);
    drop_history(f);
    buf_deinit(&f->batches);
    list_remove(&f->in_group);
    list_remove(&f->in_hub);
    if (f->group->live == f) f->group->live = NULL;
    proxy__trunk_abandon(f);
}

static struct feed *first_catch_up(const struct group *g)
{
    return list_empty(&g->catch_ups) ? NULL : LIST_OBJECT(g->catch_ups.next, struct feed, in_group);
}

/* Detaches the watchers that depend on the feed, moves them to `out`, and drops the feed. */
static void feed_dissolve(struct feed *f, struct list *out)
{
    struct group *g = f->group;
    list_init(out);
    if (f == g->live) list_splice_back(out, &g->waiting);
    list_splice_back(&f->current, &f->behind);
    while (!list_empty(&f->current)) {
        struct watcher *w = watcher_at(f->current.next);
        proxy__watcher_detach(w);
        list_push_back(out, &w->link);
    }
    feed_drop(f);
    defer_group(g);
}

void proxy__feed_broken(struct feed *f, const struct outcome *o, bool resumes)
{
    struct list watchers;
    struct list *at = NULL;
    /* A watcher that is ahead of a catch-up feed may not need the response that has failed. */
    const int64_t failed = f->start != 0 ? f->next : INT64_MAX;
    feed_dissolve(f, &watchers);
    while ((at = list_pop_front(&watchers)) != NULL) {
        /* If the member has waited for a leader, the watcher's next check does not wait again. */
        (void)proxy__awaits_election(&watcher_at(at)->election_ns, o);
        if (!resumes && watcher_at(at)->next <= failed) {
            proxy__watcher_fail(watcher_at(at), o);
        } else {
            proxy__watcher_break(watcher_at(at));
        }
    }
}

/* The reason may be about the token, so it is given only to new watchers with the same one. The
 * others are checked again, each with its own. */
void proxy__feed_refused(struct feed *f, struct bytes reason, struct bytes token)
{
    struct list watchers;
    struct list *at = NULL;
    feed_dissolve(f, &watchers);
    while ((at = list_pop_front(&watchers)) != NULL) {
        struct watcher *w = watcher_at(at);
        if (w == w->stream->creating && bytes_eq(w->stream->call->origin.token, token)) {
            proxy__watcher_refuse(w, reason);
        } else {
            proxy__watcher_break(w);
        }
    }
}

static void feed_canceled(struct feed *f, int64_t compacted)
{
    struct list watchers;
    struct list *at = NULL;
    feed_dissolve(f, &watchers);
    while ((at = list_pop_front(&watchers)) != NULL) {
        struct watcher *w = watcher_at(at);
        if (w != w->stream->creating && w->next < compacted) {
            proxy__watcher_compacted(w, compacted);
        } else {
            proxy__watcher_break(w);
        }
    }
}

void proxy__feed_created(struct feed *f, int64_t revision)
{
    if (f->start == 0) f->floor = f->next = revision < INT64_MAX ? revision + 1 : revision;
    defer_group(f->group);
}

void proxy__feed_advance(struct feed *f, int64_t revision)
{
    if (revision >= f->next && revision < INT64_MAX) f->next = revision + 1;
    if (f->start != 0) defer_group(f->group);
}

static void pass_progress(struct feed *f, struct bytes response)
{
    struct notice n = {.header = proxy__header_parse(response)};
    struct list *at = NULL;
    proxy__feed_advance(f, n.header.revision);
    LIST_EACH(&f->current, at)
    {
        struct watcher *w = watcher_at(at);
        n.id = w->id;
        if (w->progress && w->next - 1 <= n.header.revision && proxy__stream_writable(w->stream))
            proxy__stream_notify(w->stream, &n);
    }
}

/* The watchers of a live feed get one more try. After a catch-up feed, which would only fetch the
 * same response again, they are canceled. */
static void lose_events(struct feed *f, int rc)
{
    const struct outcome o = {.code = GRPC_RESOURCE_EXHAUSTED,
                              .text = bytes_str(PROXY_SHORT_OF_MEMORY)};
    const bool too_large = rc != E_PROTO;
    if (too_large) proxy__warn(f->group->hub->p, "cannot keep the events of a watch", &o);
    proxy__feed_broken(f, &o, !too_large || f->start == 0);
}

static void pass_events(struct feed *f, struct bytes response)
{
    struct proxy *p = f->group->hub->p;
    struct pb_writer stripped = proxy__writer(p->alloc);
    if (p->opts.key_prefix.len > 0) {
        proxy__rewrite(&stripped, SHAPE_WATCH_RESPONSE, response, p->opts.key_prefix);
        response = buf_bytes(&stripped.buf);
    }
    int rc = stripped.rc < 0 ? stripped.rc : add_batch(f, response);
    buf_deinit(&stripped.buf);
    if (rc < 0) {
        lose_events(f, rc);
        return;
    }
    if (f->watcher_count > 1) f->group->hub->events_shared += f->watcher_count - 1;
    struct list due;
    list_init(&due);
    list_splice_back(&due, &f->current);
    while (!list_empty(&due))
        proxy__watcher_serve(watcher_at(due.next));
    defer_group(f->group);
}

void proxy__feed_response(struct feed *f, struct bytes response)
{
    if (proxy__number(response, WATCHED_CANCELED) != 0) {
        feed_canceled(f, proxy__number(response, WATCHED_COMPACTED));
    } else if (proxy__field(response, WATCHED_EVENTS).data == NULL) {
        pass_progress(f, response);
    } else {
        pass_events(f, response);
    }
}

/* --- groups ----------------------------------------------------------------------------------- */

/* A catch-up feed that is far behind the watcher would delay it, so it gets a new one then. */
static struct feed *feed_for(struct group *g, const struct watcher *w)
{
    enum { REVISIONS_BEHIND_MAX = 1000, FEEDS_TRIED_MAX = 8 };
    if (w->next >= g->live->floor) return g->live;
    struct list *at = g->catch_ups.prev;
    for (int i = 0; i < FEEDS_TRIED_MAX && at != &g->catch_ups; i++, at = at->prev) {
        struct feed *f = LIST_OBJECT(at, struct feed, in_group);
        if (w->next >= f->floor && w->next - f->next <= REVISIONS_BEHIND_MAX) return f;
    }
    return feed_new(g, w->next, &w->stream->call->origin);
}

static void place_waiting(struct group *g)
{
    while (!list_empty(&g->waiting)) {
        struct watcher *w = watcher_at(g->waiting.next);
        if (g->live == NULL) g->live = feed_new(g, 0, &w->stream->call->origin);
        if (g->live != NULL && g->live->state != FEED_CREATED) return;
        if (g->live != NULL) proxy__watcher_announce(w, g->live->next);
        struct feed *f = g->live != NULL ? feed_for(g, w) : NULL;
        if (f != NULL && proxy__watcher_check_start(w) == 0) {
            attach(w, f);
        } else {
            proxy__watcher_detach(w);
            proxy__stream_fail(w->stream, bytes_str(err_text(E_NOMEM)));
        }
    }
}

/* Takes watchers off the feed whose next events it has dropped, so that clients that do not read
 * keep no stream to the cluster. Each gets a feed again when its client has read. */
static void park_overtaken(struct feed *f)
{
    struct list *at = NULL;
    struct list *next = NULL;
    LIST_EACH_SAFE(&f->behind, at, next)
    {
        struct watcher *w = watcher_at(at);
        if (w->next >= f->floor) continue;
        proxy__watcher_detach(w);
        list_push_back(&w->stream->behind, &w->behind);
    }
}

/* Moves the watchers on that have reached the live feed, and pauses while none can take more. */
static void tend_catch_up(struct group *g, struct feed *f)
{
    bool reached = g->live == NULL || (g->live->state == FEED_CREATED && f->next >= g->live->floor);
    while (reached && !list_empty(&f->current))
        proxy__watcher_place(watcher_at(f->current.next));
    park_overtaken(f);
    if (f->watcher_count == 0) {
        feed_drop(f);
        return;
    }
    if (list_empty(&f->behind)) drop_history(f);
    proxy__trunk_hold(f->trunk, list_empty(&f->current) && f->bytes > WATCH_CATCH_UP_BYTES);
}

static void group_free(struct group *g)
{
    while (first_catch_up(g) != NULL)
        feed_drop(first_catch_up(g));
    if (g->live != NULL) feed_drop(g->live);
    (void)map_bytes_remove(&g->hub->groups, g->name);
    proxy__release(g->hub->p, g, g->bytes);
}

static void on_group_job(struct job *job)
{
    struct group *g = LIST_OBJECT(job, struct group, job);
    struct list *at = NULL;
    struct list *next = NULL;
    if (g->watcher_count == 0) {
        group_free(g);
        return;
    }
    place_waiting(g);
    LIST_EACH_SAFE(&g->catch_ups, at, next)
    {
        tend_catch_up(g, LIST_OBJECT(at, struct feed, in_group));
    }
    bool needed = !list_empty(&g->catch_ups) || !list_empty(&g->waiting);
    if (g->live != NULL && !needed && list_empty(&g->live->behind)) drop_history(g->live);
}

static bool has_filter(struct bytes request)
{
    struct pb_reader r = pb_reader_of(request);
    struct pb_field f;
    while (pb_next(&r, &f) > 0) {
        if (f.number == CREATE_FILTERS) return true;
    }
    return false;
}

static struct group *group_new(struct watches *hub, struct bytes name, size_t request_len)
{
    size_t bytes = sizeof(struct group) + name.len;
    struct group *g =
        map_bytes_reserve(&hub->groups, 1) == 0 ? proxy__hold(hub->p, bytes, sizeof *g) : NULL;
    if (g == NULL) return NULL;
    g->hub = hub;
    g->bytes = bytes;
    g->name = bytes_of(memcpy(g + 1, name.data, name.len), name.len);
    g->request = bytes_of(g->name.data, request_len);
    g->range.key = proxy__field(g->request, KEY_FIELD);
    g->range.end = proxy__field(g->request, END_FIELD);
    g->is_filtered = has_filter(g->request);
    list_init(&g->waiting);
    list_init(&g->catch_ups);
    proxy__job_init(&g->job, on_group_job);
    (void)map_bytes_put(&hub->groups, g->name, g);
    return g;
}

/* The cluster applies filters and adds previous values, so events need no decoding per watcher. */
static void put_request(struct pb_writer *name, const struct call *c, const struct watch_request *q)
{
    struct bytes prefix = c->p->opts.key_prefix;
    struct key_range range = q->range;
    if (range.key.len == 0 && prefix.len == 0) range.key = bytes_of("", 1); /* the least key */
    proxy__put_prefixed(name, prefix, range, KEY_FIELD, END_FIELD);
    for (int type = 0; type <= EVENT_TYPE_DELETE; type++) {
        if ((q->filters >> type & 1) != 0) pb_add_number(name, CREATE_FILTERS, type);
    }
    if (q->prev_kv) pb_add_number(name, CREATE_PREV_KV, 1);
}

/* Takes `name`, which is only a request so far, and moves the watcher to the group for it. */
static int enter(struct watcher *w, struct pb_writer *name, struct bytes checked)
{
    enum { NEEDS_LEADER = 1000, HAS_TOKEN, LOGIN, TOKEN }; /* not fields of a request */
    struct watches *hub = w->stream->hub;
    const struct origin *origin = &w->stream->call->origin;
    const struct bytes login = proxy__field(checked, PB_TXN_LOGIN);
    const size_t request_len = name->buf.len;
    pb_add_number(name, NEEDS_LEADER, origin->needs_leader);
    pb_add_number(name, HAS_TOKEN, origin->token.len > 0);
    /* Upstream's members name no login, and end no watch either. */
    if (login.data != NULL)
        pb_add_bytes(name, login.len > 0 ? LOGIN : TOKEN, login.len > 0 ? login : origin->token);
    struct group *g = name->rc == 0 ? map_bytes_get(&hub->groups, buf_bytes(&name->buf)) : NULL;
    if (g == NULL && name->rc == 0) g = group_new(hub, buf_bytes(&name->buf), request_len);
    buf_deinit(&name->buf);
    if (g == NULL) return E_BUSY;
    g->watcher_count++;
    if (w->group != NULL) proxy__group_leave(w);
    w->group = g;
    return 0;
}

int proxy__group_join(struct watcher *w, const struct watch_request *q)
{
    struct pb_writer name = proxy__writer(w->stream->hub->p->alloc);
    put_request(&name, w->stream->call, q);
    return enter(w, &name, BYTES_EMPTY);
}

int proxy__group_sort(struct watcher *w, struct bytes checked)
{
    struct pb_writer name = proxy__writer(w->stream->hub->p->alloc);
    pb_add_raw(&name, w->group->request);
    return enter(w, &name, checked);
}

void proxy__group_leave(struct watcher *w)
{
    proxy__watcher_detach(w);
    w->group->watcher_count--;
    defer_group(w->group);
    w->group = NULL;
}
