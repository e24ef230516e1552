/* `wait`: the feed of one io thread, and its waiters.
 *
 * The feed is one v3 watch over all nodes. It starts with the thread's first wait, turns each
 * revision into an event, and keeps the newest events as the history. One watch per request was
 * rejected: a waiter also needs the deletions of its ancestors and V2_DELETED_KEY, in order.
 *
 * An event at or below the revision at which a waiter began is history for that waiter, even if the
 * feed gets it later. Upstream matches history and new events by slightly different rules. */
#include <inttypes.h>
#include <stdio.h>

#include "base/assert.h"
#include "v2/v2_int.h"

enum {
    HISTORY_EVENTS_MAX = 1000,
    HISTORY_BYTES_MAX = 32 * 1024 * 1024,
    BACKLOG_EVENTS_MAX = 100, /* that wait for a slow client */
    BACKLOG_BYTES_MAX = 32 * 1024 * 1024,
    ALL_BACKLOGS_BYTES_MAX = 64 * 1024 * 1024, /* of one feed */
    BUCKETS = 1024,
    CAUSE_BYTES_MAX = 96
};

struct event {
    struct list link;
    int64_t index;
    bool removes_dir;
    bool has_value; /* it shows a file */
    struct bytes path;
    struct bytes json; /* empty for a refresh, which no waiter gets */
    uint8_t data[];
};

struct v2_waiter {
    struct list link; /* in the feed's `recent` or `buckets`; alone after its last event */
    struct v2_exchange *x;
    uint64_t since;
    int64_t began;
    struct v2_feed *feed;
    bool done;          /* the response ends after the backlog */
    struct buf backlog; /* one event per line */
    size_t sent;        /* bytes at the start of the backlog that the connection has taken */
    size_t backlog_events;
    struct list lag_link; /* in the feed's `lagging` or `evicted`, or alone */
};

struct v2_feed {
    struct v2 *v;
    struct v2_call watch;
    struct list history; /* oldest first */
    size_t event_count;
    size_t event_bytes;
    int64_t oldest;               /* no event from this index on is missing from the history */
    struct list recent;           /* waiters that may still get history */
    struct list buckets[BUCKETS]; /* the other waiters, by path */
    struct list lagging;          /* waiters with a backlog */
    struct list evicted;          /* waiters that lost their backlog, until end_evicted() */
    size_t backlog_bytes;         /* of all waiters */
};

/* --- waiters ---------------------------------------------------------------------------------- */

static void clear_backlog(struct v2_waiter *w)
{
    ASSERT(w->feed->backlog_bytes >= w->backlog.len);
    w->feed->backlog_bytes -= w->backlog.len;
    v2__shrink(&w->backlog);
    w->sent = 0;
    w->backlog_events = 0;
    list_remove(&w->lag_link);
}

void v2__waiter_free(struct v2_waiter *w)
{
    if (w == NULL) return;
    struct v2 *v = w->x->v;
    v2__count_watchers(v->opts.shared, -1);
    list_remove(&w->link);
    clear_backlog(w);
    buf_deinit(&w->backlog);
    alloc_free(v->pool, w, sizeof *w);
}

void v2__wait_end(struct v2_exchange *x)
{
    if (x->waiter == NULL || http1_end(x->conn) < 0) http1_abort(x->conn);
    v2__finish(x);
}

/* Writes one event at a time, so that the rest of a backlog stays where the limits count it. */
static int send_event(struct v2_waiter *w)
{
    const uint8_t *start = w->backlog.data + w->sent;
    const uint8_t *end = memchr(start, '\n', w->backlog.len - w->sent);
    ASSERT(end != NULL);
    const size_t len = (size_t)(end - start) + 1;
    int rc = http1_write(w->x->conn, bytes_of(start, len));
    if (rc < 0) return rc;
    w->sent += len;
    w->backlog_events--;
    if (w->sent == w->backlog.len) {
        clear_backlog(w);
    } else if (w->sent > w->backlog.len / 2) {
        buf_consume(&w->backlog, w->sent);
        w->feed->backlog_bytes -= w->sent;
        w->sent = 0;
    }
    return 0;
}

void v2__wait_flush(struct v2_exchange *x)
{
    struct v2_waiter *w = x->waiter;
    int rc = 0;
    while (rc == 0 && w->backlog.len > 0)
        rc = send_event(w);
    if (rc != E_AGAIN && (rc < 0 || w->done)) {
        v2__wait_end(x);
    } else {
        rpc_http_output(x->v->opts.rpc, x->conn);
    }
}

/* Drops the largest backlogs until `bytes` more fit. Their waiters are ended later, because the
 * callers are iterating over waiters. */
static void make_room(struct v2_feed *f, size_t bytes)
{
    while (f->backlog_bytes > 0 && f->backlog_bytes + bytes > ALL_BACKLOGS_BYTES_MAX) {
        struct v2_waiter *largest = LIST_OBJECT(f->lagging.next, struct v2_waiter, lag_link);
        for (struct list *at = f->lagging.next; at != &f->lagging; at = at->next) {
            struct v2_waiter *w = LIST_OBJECT(at, struct v2_waiter, lag_link);
            if (w->backlog.len > largest->backlog.len) largest = w;
        }
        clear_backlog(largest);
        largest->done = true;
        list_push_back(&f->evicted, &largest->lag_link);
    }
}

static void end_evicted(struct v2_feed *f)
{
    struct list *at = NULL;
    while ((at = list_pop_front(&f->evicted)) != NULL)
        v2__wait_end(LIST_OBJECT(at, struct v2_waiter, lag_link)->x);
}

static bool may_wait(struct v2_exchange *x)
{
    return (x->q.recursive ? v2__may_below : v2__may)(x, AUTH_READ, x->q.path);
}

/* The right to read a subtree does not cover a file at the path itself. */
static bool may_see(const struct v2_waiter *w, const struct event *e)
{
    const struct v2_request *q = &w->x->q;
    return !q->recursive || !e->has_value || !bytes_eq(e->path, q->path) ||
           v2__may(w->x, AUTH_READ, q->path);
}

/* May free the waiter, but no other; end_evicted() must follow. */
static void deliver(struct v2_waiter *w, const struct event *e)
{
    if (!may_wait(w->x)) {
        v2__wait_end(w->x);
        return;
    }
    if (w->done || !may_see(w, e)) return;
    make_room(w->feed, e->json.len);
    if (w->done) return; /* it had the largest backlog */
    w->done = !w->x->q.stream;
    if (w->done) list_remove(&w->link);
    bool full = ++w->backlog_events > BACKLOG_EVENTS_MAX ||
                w->backlog.len - w->sent > BACKLOG_BYTES_MAX;
    if (full || buf_put_bytes(&w->backlog, e->json) < 0) {
        v2__wait_end(w->x);
        return;
    }
    w->feed->backlog_bytes += e->json.len;
    if (w->backlog_events == 1) list_push_back(&w->feed->lagging, &w->lag_link);
    v2__wait_flush(w->x);
}

static struct list *bucket_of(struct v2_feed *f, struct bytes path)
{
    return &f->buckets[map_hash_bytes((uintptr_t)f, path) % BUCKETS];
}

static void await_new_events(struct v2_feed *f, struct v2_waiter *w)
{
    if (w->since <= (uint64_t)w->began) w->since = (uint64_t)w->began + 1;
    list_remove(&w->link);
    list_push_back(bucket_of(f, w->x->q.path), &w->link);
}

/* Returns whether the waiter took the event; it takes only one from the history. */
static bool offer_history(struct v2_feed *f, struct v2_waiter *w, const struct event *e)
{
    const struct v2_request *q = &w->x->q;
    if ((uint64_t)e->index < w->since || e->json.len == 0 || !may_see(w, e)) return false;
    if (!bytes_eq(e->path, q->path) && !(q->recursive && v2_path_below(e->path, q->path)) &&
        !(e->removes_dir && v2_path_below(q->path, e->path))) {
        return false;
    }
    await_new_events(f, w);
    deliver(w, e);
    return true;
}

/* Gives a new event to the waiters on `path`: to all, or only to the recursive ones. */
static void notify(struct v2_feed *f, const struct event *e, struct bytes path, bool all)
{
    struct list *at = NULL;
    struct list *next = NULL;
    struct list *bucket = bucket_of(f, path);
    LIST_EACH_SAFE(bucket, at, next)
    {
        struct v2_waiter *w = LIST_OBJECT(at, struct v2_waiter, link);
        const struct v2_request *q = &w->x->q;
        if ((all || q->recursive) && (uint64_t)e->index >= w->since && bytes_eq(q->path, path)) {
            deliver(w, e);
        }
    }
}

static void dispatch(struct v2_feed *f, const struct event *e)
{
    struct list *at = NULL;
    struct list *next = NULL;
    LIST_EACH_SAFE(&f->recent, at, next)
    {
        struct v2_waiter *w = LIST_OBJECT(at, struct v2_waiter, link);
        if (e->index > w->began) {
            await_new_events(f, w);
        } else {
            (void)offer_history(f, w, e);
        }
    }
    if (e->json.len == 0) return;
    notify(f, e, e->path, true);
    for (size_t len = e->path.len; len-- > 0;) {
        if (e->path.data[len] != '/') continue;
        if (e->path.data[len + 1] == '_') break; /* hidden from all waiters further up */
        notify(f, e, bytes_of(e->path.data, len), false);
    }
}

/* --- the history ------------------------------------------------------------------------------ */

static size_t event_size(const struct event *e)
{
    return sizeof *e + e->path.len + e->json.len;
}

static void forget_oldest(struct v2_feed *f)
{
    struct event *e = LIST_OBJECT(list_pop_front(&f->history), struct event, link);
    f->oldest = e->index + 1;
    f->event_count--;
    f->event_bytes -= event_size(e);
    alloc_free(f->v->alloc, e, event_size(e));
}

/* Adds an event to the history and dispatches it. It stays valid until the next one is published.
 * Returns NULL without memory. */
static const struct event *publish(struct v2_feed *f, const struct v2_event *from)
{
    struct json_writer w = v2__json(f->v);
    if (!from->node.record.refresh) v2__put_event(&w, from, true);
    const struct bytes path = from->node.path;
    const struct bytes json = buf_bytes(w.out);
    struct event *e = w.rc < 0 ? NULL : alloc_new(f->v->alloc, sizeof *e + path.len + json.len);
    if (e == NULL) return NULL;
    *e = (struct event){.index = from->index,
                        .removes_dir = from->action >= V2_DELETE && from->previous.record.dir,
                        .path = bytes_of(e->data, path.len),
                        .json = bytes_of(e->data + path.len, json.len)};
    e->has_value = (from->action < V2_DELETE && !from->node.record.dir) ||
                   (from->previous.revision != 0 && !from->previous.record.dir);
    memcpy(e->data, path.data, path.len);
    if (json.len > 0) memcpy(e->data + path.len, json.data, json.len);
    while (f->event_count == HISTORY_EVENTS_MAX || f->event_bytes > HISTORY_BYTES_MAX)
        forget_oldest(f);
    list_push_back(&f->history, &e->link);
    f->event_count++;
    f->event_bytes += event_size(e);
    dispatch(f, e);
    return e;
}

/* --- the watch -------------------------------------------------------------------------------- */

/* Returns the record that describes the deletions among the rows of one revision. */
static struct v2_record deletion_of(const struct v2_feed *f, Mvccpb__Event *const *rows,
                                    size_t count)
{
    struct v2_record r;
    for (size_t i = 0; i < count; i++) {
        if (bytes_eq(v2__bytes(rows[i]->kv->key), bytes_str(V2_DELETED_KEY)) &&
            v2_record_read(v2__bytes(rows[i]->kv->value), &r) && r.action >= V2_DELETE) {
            return r;
        }
    }
    return (struct v2_record){.action = V2_DELETE, .written_ns = v2__wall_ns(f->v)};
}

/* A deleted directory comes before its descendants. Errors: E_NOMEM. */
static int take_revision(struct v2_feed *f, Mvccpb__Event *const *rows, size_t count)
{
    const struct v2_record deletion = deletion_of(f, rows, count);
    const struct event *last = NULL;
    struct v2_key text;
    for (size_t i = 0; i < count; i++) {
        const struct bytes path = v2_node_key_path(&text, v2__bytes(rows[i]->kv->key));
        const bool deleted = rows[i]->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
        if (deleted && last != NULL && last->removes_dir && v2_path_below(path, last->path)) {
            notify(f, last, path, true);
            continue;
        }
        struct v2_event e = {.index = rows[i]->kv->mod_revision,
                             .node = v2__node(path, rows[i]->kv),
                             .previous = v2__node(path, rows[i]->prev_kv)};
        const struct v2_record *cause = deleted ? &deletion : &e.node.record;
        e.action = cause->action;
        e.now_ns = cause->written_ns;
        if (path.len == 0 || e.action == V2_NO_ACTION) continue;
        last = publish(f, &e);
        if (last == NULL) return E_NOMEM;
    }
    return 0;
}

static int take_response(struct v2_feed *f, const Etcdserverpb__WatchResponse *r)
{
    int rc = r->canceled ? E_WATCH_CANCELED : 0;
    for (size_t first = 0, end = 0; rc == 0 && first < r->n_events; first = end) {
        int64_t revision = r->events[first]->kv->mod_revision;
        while (end < r->n_events && r->events[end]->kv->mod_revision == revision)
            end++;
        rc = take_revision(f, r->events + first, end - first);
    }
    return rc;
}

static void on_watch_ready(void *arg)
{
    struct v2_feed *f = arg;
    struct v2 *v = f->v;
    const void *response = NULL;
    int rc = v2__call_read(v, &f->watch, &response);
    if (rc == E_AGAIN) return;
    if (rc == 0) rc = take_response(f, response);
    end_evicted(f);
    arena_reset(&v->decoded);
    v2__shrink(&v->json);
    v2__shrink(&f->watch.response);
    if (rc < 0) {
        v2__feed_stop(v); /* the clients ask again, which starts a new feed */
    } else {
        rpc_local_wake(f->watch.local);
    }
}

static void end_waiters(struct list *waiters)
{
    struct list *at = NULL;
    while ((at = list_pop_front(waiters)) != NULL)
        v2__wait_end(LIST_OBJECT(at, struct v2_waiter, link)->x);
}

void v2__feed_stop(struct v2 *v)
{
    struct v2_feed *f = v->feed;
    if (f == NULL) return;
    v->feed = NULL;
    end_waiters(&f->recent);
    for (size_t i = 0; i < BUCKETS; i++)
        end_waiters(&f->buckets[i]);
    while (f->backlog_bytes > 0) /* waiters that have not sent their last event yet */
        v2__wait_end(LIST_OBJECT(list_pop_front(&f->lagging), struct v2_waiter, lag_link)->x);
    while (f->event_count > 0)
        forget_oldest(f);
    v2__call_close(&f->watch);
    alloc_free(v->alloc, f, sizeof *f);
}

static int feed_start(struct v2 *v, int64_t revision)
{
    if (v->draining) return E_STOPPED;
    struct v2_feed *f = alloc_zero(v->alloc, sizeof *f);
    if (f == NULL) return E_NOMEM;
    v->feed = f;
    f->v = v;
    list_init(&f->history);
    list_init(&f->recent);
    list_init(&f->lagging);
    list_init(&f->evicted);
    for (size_t i = 0; i < BUCKETS; i++)
        list_init(&f->buckets[i]);
    v2__call_init(v, &f->watch);
    int64_t before = mvcc_compacted(v->opts.member->mvcc);
    if (before < revision - HISTORY_EVENTS_MAX) before = revision - HISTORY_EVENTS_MAX;
    f->oldest = before > 0 ? before + 1 : 1;
    struct rpc_local_opts opts = {.common_name = AUTH_ROOT, .on_ready = on_watch_ready, .arg = f};
    int rc = v2_watch_request(&v->message, f->oldest);
    if (rc == 0) rc = v2__call_start(v, &f->watch, V2_RPC_WATCH, &opts);
    if (rc < 0) v2__feed_stop(v);
    return rc;
}

/* --- requests --------------------------------------------------------------------------------- */

static void begin(struct v2_exchange *x, uint64_t since, int64_t revision)
{
    struct v2 *v = x->v;
    struct v2_feed *f = v->feed;
    struct v2_waiter *w = alloc_new(v->pool, sizeof *w);
    if (w == NULL) {
        v2__reply_failure(x, E_NOMEM);
        return;
    }
    *w = (struct v2_waiter){.x = x, .since = since, .began = revision, .feed = f};
    list_init(&w->lag_link);
    buf_init(&w->backlog, v->pool, V2_BUFFER_BYTES_MAX);
    list_push_back(&f->recent, &w->link);
    v2__count_watchers(v->opts.shared, 1);
    x->waiter = w;
    v2__add_key_headers(x, revision);
    const struct http1_response response = rpc_http_response(v->opts.rpc, &x->head, 200);
    if (http1_begin(x->conn, &response) < 0) {
        v2__finish(x);
        return;
    }
    rpc_http_output(v->opts.rpc, x->conn);
    if (since > (uint64_t)revision) {
        await_new_events(f, w);
        return;
    }
    for (struct list *at = f->history.next; at != &f->history; at = at->next) {
        if (offer_history(f, w, LIST_OBJECT(at, struct event, link))) break;
    }
    end_evicted(f);
}

void v2__serve_wait(struct v2_exchange *x)
{
    struct v2 *v = x->v;
    const struct v2_request *q = &x->q;
    const int64_t revision = mvcc_revision(v->opts.member->mvcc);
    const uint64_t since = q->wait_index != 0 ? q->wait_index : (uint64_t)revision + 1;
    int rc = may_wait(x) ? 0 : E_PERMISSION_DENIED;
    if (rc == 0 && v->feed == NULL) rc = feed_start(v, revision);
    if (rc < 0) {
        v2__reply_failure(x, rc);
    } else if (since < (uint64_t)v->feed->oldest) {
        char cause[CAUSE_BYTES_MAX];
        (void)snprintf(cause, sizeof cause,
                       "the requested history has been cleared [%" PRId64 "/%" PRIu64 "]",
                       v->feed->oldest, since);
        v2__reply_error(x, (struct v2_error){V2_INDEX_CLEARED, bytes_str(cause)}, revision);
    } else {
        begin(x, since, revision);
    }
}
