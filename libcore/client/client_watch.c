/* One stream for all watchers, which is opened again from where each of them stands. */
#include <stdio.h>

#include "client/client_int.h"
#include "client/watch.h"
#include "pb/pack.h"

enum {
    ALL_WATCHERS = -1, /* the ID in the response to a progress request */
    DOUBLINGS_MAX = 7  /* of the interval between progress requests that are ignored */
};

void client_watch_init(struct client_watch *w, struct client *client)
{
    *w = (struct client_watch){.client = client, .retry.repeat = CLIENT_REPEAT_STREAM};
    list_init(&w->watchers);
}

void client_watch_deinit(struct client_watch *w)
{
    client_stream_close(w->stream);
    w->stream = NULL;
}

void client_watch_add(struct client_watch *w, struct client_watcher *watcher)
{
    watcher->sent = watcher->created = false;
    list_push_back(&w->watchers, &watcher->link);
}

/* Returns the watcher after `t`, or with NULL the first one; NULL at the end. */
static struct client_watcher *after(struct client_watch *w, struct client_watcher *t)
{
    struct list *link = t == NULL ? w->watchers.next : t->link.next;
    return link == &w->watchers ? NULL : LIST_OBJECT(link, struct client_watcher, link);
}

static int send_create(struct client_watch *w, struct client_watcher *t)
{
    Etcdserverpb__WatchCreateRequest__FilterType no_put =
        ETCDSERVERPB__WATCH_CREATE_REQUEST__FILTER_TYPE__NOPUT;
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = pb_binary(t->key);
    create.range_end = pb_binary(t->end);
    create.start_revision = t->next;
    create.prev_kv = t->prev_kv;
    create.filters = &no_put;
    create.n_filters = t->deletions_only;
    create.progress_notify = true; /* keeps `next` of a quiet key ahead of compactions */
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    t->sent = true;
    return client__stream_send(w->stream, &request.base);
}

static int send_progress(struct client_watch *w)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    request.progress_request = &progress;
    return client__stream_send(w->stream, &request.base);
}

/* Older releases of upstream 3.4 and 3.5 respond to a progress request at once, even before events
 * that are still to come. Only they respond while the stream has no watcher. */
static int test_progress(struct client_watch *w)
{
    w->has_watcher = false;
    w->notices_count = w->tests_progress;
    return w->tests_progress ? send_progress(w) : 0;
}

/* Upstream ignores a request while a watcher catches up, and its proxy logs each as an error. */
static void schedule_progress(struct client_watch *w)
{
    uint64_t interval_ns = w->progress_interval_ns << w->ignored_requests;
    w->progress_due_ns = client__deadline(w->client, interval_ns);
}

/* Returns how long to wait for a response: `timeout_ns`, or until the next progress request. */
static uint64_t patience_ns(const struct client_watch *w, uint64_t timeout_ns)
{
    if (timeout_ns != 0 || w->progress_interval_ns == 0) return timeout_ns;
    uint64_t now_ns = client__now(w->client);
    return w->progress_due_ns > now_ns ? w->progress_due_ns - now_ns : 1;
}

static int request_progress(struct client_watch *w, bool fresh)
{
    bool due = !fresh && client__now(w->client) >= w->progress_due_ns;
    if (due && w->ignored_requests < DOUBLINGS_MAX) w->ignored_requests++;
    if (due || fresh) schedule_progress(w);
    if (!due && !w->wants_progress) return 0;
    w->wants_progress = false;
    return send_progress(w);
}

/* Opens a stream if there is none, and sends the watchers that it lacks. */
static int subscribe(struct client_watch *w, struct client_status *st)
{
    const struct client_request request = {.path = "/etcdserverpb.Watch/Watch",
                                           .timeout_ns = w->connect_timeout_ns,
                                           .require_leader = true,
                                           .wait_only = true};
    bool fresh = w->stream == NULL;
    int rc = fresh ? client_stream_open(w->client, &request, false, &w->stream, st) : 0;
    if (fresh) w->opened_ns = client__now(w->client);
    w->stream_count += fresh;
    if (fresh && rc == 0) rc = test_progress(w);
    for (struct client_watcher *t = after(w, NULL); t != NULL && rc == 0; t = after(w, t)) {
        if (fresh) t->sent = t->created = false;
        if (!t->sent) rc = send_create(w, t);
    }
    return rc < 0 ? rc : request_progress(w, fresh);
}

/* Decodes why a watcher was canceled. The wire has only a text, which may spell out a status. */
static int cancel_status(const Etcdserverpb__WatchResponse *r, struct client_status *st)
{
    if (r->compact_revision != 0) return client_status_set(st, E_COMPACTED);
    for (int rc = -1; rc > -ERR_ORDINAL_END; rc--) {
        if (strcmp(r->cancel_reason, err_text(rc)) == 0) return client_status_set(st, rc);
    }
    size_t skip = 0;
    st->code = GRPC_FAILED_PRECONDITION;
    for (enum grpc_code code = GRPC_CANCELED; code <= GRPC_UNAUTHENTICATED; code++) {
        int len = snprintf(st->text, sizeof st->text,
                           "rpc error: code = %s desc = ", client_code_name(code));
        if (strncmp(r->cancel_reason, st->text, (size_t)len) != 0) continue;
        st->code = code;
        skip = (size_t)len;
    }
    (void)snprintf(st->text, sizeof st->text, "%s", r->cancel_reason + skip);
    return client_status_error(st);
}

/* Reads a response. A stream keeps its first token, so the refusal of that fails the stream. */
static int receive(struct client_watch *w, uint64_t timeout_ns, struct client_status *st)
{
    static Etcdserverpb__ResponseHeader no_header = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    ProtobufCMessage *message = NULL;
    int rc = client_stream_receive(w->stream, &etcdserverpb__watch_response__descriptor, timeout_ns,
                                   &message, st);
    if (rc < 0) return rc;
    Etcdserverpb__WatchResponse *r = (void *)message;
    if (r->header == NULL) r->header = &no_header;
    for (size_t i = 0; i < r->n_events; i++) {
        if (r->events[i]->kv == NULL) return E_PROTO;
    }
    r->canceled = r->canceled || r->compact_revision != 0;
    rc = r->canceled ? cancel_status(r, st) : 0;
    if (client_needs_login(w->client, rc)) return rc;
    w->response = r;
    w->has_watcher |= r->created;
    w->notices_count &= w->has_watcher;
    if (!w->has_watcher) return 0;
    w->retry.logins = 0;
    /* A member that gets no entries still creates each watcher, and then ends the stream. */
    if (!r->created) w->election_ns = 0;
    w->has_worked = true;
    w->ignored_requests = 0;
    schedule_progress(w);
    /* A member that accepts watches and then fails them is not retried at full speed. */
    if (!r->created) w->retry.tries = 0;
    return 0;
}

static bool is_for(const Etcdserverpb__WatchResponse *r, const struct client_watcher *t)
{
    if (r->created) return t->sent && !t->created; /* these come in the order of the requests */
    return t->created && (t->id == r->watch_id || r->watch_id == ALL_WATCHERS);
}

/* Gives the response to the next watcher that it is for. Returns false if there is none. */
static bool deliver(struct client_watch *w)
{
    const Etcdserverpb__WatchResponse *r = w->response;
    struct client_watcher *t = after(w, w->watcher);
    while (t != NULL && !is_for(r, t))
        t = after(w, t);
    w->watcher = t;
    if (t == NULL) return false;
    int64_t revision = r->header->revision;
    if (r->created) t->id = r->watch_id;
    t->created = true;
    if (r->n_events > 0) revision = r->events[r->n_events - 1]->kv->mod_revision;
    /* Events count even behind `next`: upstream 3.4 lets a progress notice overtake them. */
    bool moves = r->created ? t->next == 0 : r->n_events > 0 || t->next <= revision;
    if (r->watch_id == ALL_WATCHERS && !w->notices_count) moves = false;
    if (moves && !r->canceled && revision > 0 && revision < INT64_MAX) t->next = revision + 1;
    if (r->canceled) list_remove(&t->link);
    return true;
}

/* Gives the last response to a further watcher. Returns false if there is none. */
static bool deliver_again(struct client_watch *w)
{
    if (w->watcher == NULL) return false;
    /* The time that the caller took for it is not silence: more events may be waiting, and upstream
     * 3.4 lets a progress notice overtake them. */
    schedule_progress(w);
    return !w->response->created && !w->response->canceled && deliver(w);
}

static bool gives_up_on_leader(struct client_watch *w)
{
    if (!w->ends_without_leader) return false;
    return !w->has_worked ||
           !client_awaits_election(&w->election_ns, w->opened_ns, client__now(w->client));
}

int client_watch_next(struct client_watch *w, uint64_t timeout_ns, struct client_status *st)
{
    if (deliver_again(w)) return 0;
    w->watcher = NULL;
    do {
        *st = (struct client_status){GRPC_OK, ""};
        int rc = subscribe(w, st);
        if (rc == 0) rc = receive(w, patience_ns(w, timeout_ns), st);
        if (rc == E_INTR) return rc;
        if (rc == 0 && deliver(w)) return 0;
        if (rc == 0 || rc == E_AGAIN) continue;
        client_watch_deinit(w);
        if (rc == E_NO_LEADER && gives_up_on_leader(w)) return rc;
        rc = client_retry(w->client, &w->retry, rc, st);
        if (rc < 0) return rc;
    } while (timeout_ns == 0);
    return E_AGAIN;
}

void client_watch_prefer_endpoint(struct client_watch *w)
{
    struct client_channel *ch = &w->client->channel;
    const struct client_link *link = w->stream != NULL ? w->stream->link : NULL;
    for (size_t i = 0; link != NULL && i < ch->count; i++) {
        if (ch->endpoints[i] == link->endpoint) ch->next = i;
    }
}
