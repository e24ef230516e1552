/* Following keys, and finding the gaps in their history; see follower.h. */
#include "follow/follower.h"

#include <inttypes.h>

#include "backup/lineage.h"
#include "os/clock.h"
#include "os/heap.h"
#include "os/seed.h"
#include "os/thread.h"
#include "pb/pack.h"

/* Progress notices keep the position of quiet keys ahead of compactions. */
#define PROGRESS_INTERVAL_NS (5 * UINT64_C(1000000000))
#define QUERY_NS_MIN         (2 * UINT64_C(1000000000))
#define QUERY_NS_MAX         (120 * UINT64_C(1000000000))

enum { LINEAGE_PAUSE_MS = 100, LINEAGE_PAUSE_MS_MAX = 60 * 1000, RESPONSE_BYTES_MAX = 1024 * 1024 };
enum { VALUE_BYTES_MAX = INT32_MAX /* of a response with a value; the client limits messages */ };

static uint64_t now_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

void follow_init(struct follower *f, struct client *client, uint64_t timeout_ns)
{
    *f = (struct follower){.timeout_ns = timeout_ns > QUERY_NS_MIN ? timeout_ns : QUERY_NS_MIN};
    client_watch_init(&f->watch, client);
    f->watch.progress_interval_ns = PROGRESS_INTERVAL_NS;
    f->watch.tests_progress = true;
    backoff_init(&f->lineage_pause, LINEAGE_PAUSE_MS, LINEAGE_PAUSE_MS_MAX, os_seed());
}

void follow_deinit(struct follower *f)
{
    client_watch_deinit(&f->watch);
    f->watch.watcher = NULL;
    f->response = NULL;
}

void follow_range(struct follower *f, struct bytes key, struct bytes end, int64_t revision)
{
    f->known = revision;
    f->range = (struct client_watcher){.key = key, .end = end, .next = revision + (revision > 0)};
    client_watch_add(&f->watch, &f->range);
}

/* Returns whether a call may succeed later or at another member. */
static bool is_open(int rc, const struct client_status *st)
{
    return rc == E_DEADLINE_EXCEEDED || (rc < 0 && st->code == GRPC_UNAVAILABLE);
}

/* Returns the options of a query that a response waits for. */
static struct client_call_opts query(const struct follower *f)
{
    return (struct client_call_opts){.client = f->watch.client,
                                     .timeout_ns = f->query_ns > f->timeout_ns ? f->query_ns
                                                                               : f->timeout_ns};
}

/* Makes a linearizable read at `*revision`, and sets that to the present one. */
static int read_key(const struct follower *f, struct bytes key, int64_t *revision)
{
    struct arena arena;
    const struct client_call_opts call = {.client = f->watch.client,
                                          .arena = &arena,
                                          .timeout_ns = f->timeout_ns,
                                          .persists = !f->impatient};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct client_status ignored = {GRPC_OK, ""};
    ProtobufCMessage *message = NULL;
    request.key = pb_binary(key.len > 0 ? key : bytes_of("", 1));
    request.revision = *revision;
    request.count_only = true;
    arena_init(&arena, &os_heap, RESPONSE_BYTES_MAX);
    const int rc = client_call(&call, &request.base, &message, &ignored);
    const Etcdserverpb__RangeResponse *r = (const void *)message;
    if (rc == 0 && r->header != NULL) *revision = r->header->revision;
    arena_deinit(&arena);
    return rc;
}

/* A refusal, as a learner's, tells nothing, and must not end a watch that works. */
static int read_at(const struct follower *f, int64_t *revision)
{
    const int rc = read_key(f, f->watch.watcher->key, revision);
    return rc == E_FUTURE_REV || rc == E_INTR || rc == E_DEADLINE_EXCEEDED ? rc : 0;
}

bool follow_is_compacted(const struct follower *f, const struct client_watcher *w)
{
    int64_t revision = w->next;
    return read_key(f, w->key, &revision) == E_COMPACTED;
}

int follow_ask_lineage(struct client_call_opts call, uint64_t *lineage)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct client_status st = {GRPC_OK, ""};
    ProtobufCMessage *message = NULL;
    struct arena arena;
    call.arena = &arena;
    request.history = true;
    arena_init(&arena, &os_heap, RESPONSE_BYTES_MAX);
    const int rc = client_call(&call, &request.base, &message, &st);
    const Etcdserverpb__StatusResponse *r = (const void *)message;
    /* A member that has missed a restore reports its old lineage, and has no leader. */
    const bool is_unanswered = rc == 0 ? r->leader == 0 : is_open(rc, &st);
    *lineage = rc == 0 && !is_unanswered ? r->historyid : 0;
    arena_deinit(&arena);
    return is_unanswered ? E_AGAIN : rc;
}

/* A cluster gets the inherited lineage when it comes back from upstream without its own. */
bool follow_lineage_changed(uint64_t before, uint64_t now)
{
    return before != 0 && now != 0 && now != before && now != BACKUP_LINEAGE_INHERITED;
}

/* Asks the member of a new stream for the lineage. While there is none, it asks again at later
 * responses, ever more rarely. Leaves `*lineage` alone if no query is due.
 * Errors: E_INTR; E_AGAIN the follower has a lineage, and cannot compare it yet. */
static int read_lineage(struct follower *f, uint64_t *lineage)
{
    if (f->lineage_stream != f->watch.stream_count) {
        f->lineage_stream = f->watch.stream_count;
        f->lineage_due_ns = 0;
        backoff_reset(&f->lineage_pause);
    }
    if (f->wary || now_ns() < f->lineage_due_ns) return 0;
    client_watch_prefer_endpoint(&f->watch);
    const int rc = follow_ask_lineage(query(f), lineage);
    f->lineage_due_ns = *lineage != 0 || rc == E_PERMISSION_DENIED
                            ? FOLLOW_NEVER
                            : now_ns() + backoff_next_ms(&f->lineage_pause) * 1000000;
    const bool waits = rc == E_AGAIN && f->lineage != 0 && f->gap == FOLLOW_NO_GAP;
    return rc == E_INTR || waits ? rc : 0;
}

/* Makes one read of the mark. Returns 1 if the history lacks its event, or 0 if it has the event or
 * does not tell, as after a compaction. Errors: E_INTR; E_AGAIN there was no response. */
static int read_mark(const struct follower *f, unsigned step)
{
    Etcdserverpb__RangeRequest request;
    struct client_call_opts call = query(f);
    struct client_status st = {GRPC_OK, ""};
    ProtobufCMessage *message = NULL;
    struct arena arena;
    if (!follow_mark_read(&f->mark, step, &request)) return 0;
    call.arena = &arena;
    arena_init(&arena, &os_heap, VALUE_BYTES_MAX);
    const int rc = client_call(&call, &request.base, &message, &st);
    const bool differs = rc == 0 && !follow_mark_agrees(&f->mark, step, (const void *)message);
    arena_deinit(&arena);
    if (rc == E_INTR) return rc;
    return is_open(rc, &st) ? E_AGAIN : differs || rc == E_FUTURE_REV;
}

/* Sets `gap` if a new stream's history lacks the last event. Errors: as read_mark(). */
static int check_mark(struct follower *f, struct errmsg *em)
{
    int rc = 0;
    if (f->mark_stream == f->watch.stream_count) return 0;
    for (unsigned step = 0; step < FOLLOW_MARK_READS_MAX && rc == 0; step++)
        rc = read_mark(f, step);
    if (rc < 0) return rc;
    f->mark_stream = f->watch.stream_count;
    if (rc == 0) return 0;
    f->gap = FOLLOW_REWRITTEN;
    errmsg_set(em, "the event of revision %" PRId64 " has left the history, as after a restore",
               f->mark.revision);
    return 0;
}

/* Sets `gap` if the header of the response does not continue the history up to `position`. */
static int check_header(struct follower *f, int64_t position, struct errmsg *em)
{
    const Etcdserverpb__ResponseHeader *h = f->response->header;
    int64_t reached = position < f->known ? position : f->known;
    if (f->wary && f->has_started && (f->response->created || h->revision < f->known)) {
        f->gap = FOLLOW_UNSURE;
        errmsg_set(em, "the cluster may have been restored");
    } else if (f->cluster_id != 0 && h->cluster_id != 0 && h->cluster_id != f->cluster_id) {
        f->gap = FOLLOW_OTHER_CLUSTER;
        errmsg_set(em,
                   "revision %" PRId64 " is of cluster %" PRIx64 ", but this is cluster %" PRIx64,
                   position, f->cluster_id, h->cluster_id);
    } else if (h->revision < reached) {
        /* A member that only lags catches up for this read. */
        const int rc = read_at(f, &reached);
        if (rc != E_FUTURE_REV) return rc;
        f->gap = FOLLOW_RESTORED;
        errmsg_set(em, "the cluster has not reached revision %" PRId64 ", as after a restore",
                   reached);
    }
    return 0;
}

/* Sets `gap` if the response does not continue the history up to `position`, and sets `lineage`.
 * After E_AGAIN, the next queries get twice the time that these took, so that a slow link does not
 * hold the events back for ever. */
static int find_gap(struct follower *f, int64_t position, struct errmsg *em)
{
    uint64_t lineage = 0;
    int rc = check_header(f, position, em);
    const uint64_t began_ns = now_ns();
    if (rc == 0) rc = read_lineage(f, &lineage);
    if (f->gap == FOLLOW_NO_GAP && follow_lineage_changed(f->lineage, lineage)) {
        f->gap = FOLLOW_OTHER_LINEAGE;
        errmsg_set(em, "the cluster has another lineage, as after a restore");
    }
    if (lineage != 0 || f->gap != FOLLOW_NO_GAP) f->lineage = lineage;
    if (rc == 0 && f->gap == FOLLOW_NO_GAP) rc = check_mark(f, em);
    const uint64_t took_ns = rc == E_AGAIN ? now_ns() - began_ns : 0;
    f->query_ns = took_ns < QUERY_NS_MAX / 2 ? 2 * took_ns : QUERY_NS_MAX;
    return rc;
}

/* Takes back the response. The next stream brings it again, and with it another query. */
static int try_again(struct follower *f, int64_t position)
{
    f->watch.watcher->next = position + 1;
    follow_deinit(f);
    thread_pause(FOLLOW_PAUSE_NS);
    return E_AGAIN;
}

/* Takes back the response, and moves the watchers that are beyond the cluster to its present. */
static int cross_gap(struct follower *f, int64_t position)
{
    int64_t present = 0;
    const int rc = f->wary ? 0 : read_at(f, &present);
    if (rc < 0) return rc;
    if (present == 0) present = f->response->header->revision;
    f->watch.watcher->next = position + 1;
    for (struct list *l = f->watch.watchers.next; l != &f->watch.watchers; l = l->next) {
        struct client_watcher *w = LIST_OBJECT(l, struct client_watcher, link);
        if (w->next > present && w->next - 1 <= f->known) w->next = present + 1;
    }
    f->known = present;
    f->mark.revision = 0;
    follow_deinit(f);
    return 0;
}

static int take_response(struct follower *f, struct errmsg *em)
{
    const Etcdserverpb__WatchResponse *r = f->response;
    const int64_t next = r->n_events > 0 ? r->events[0]->kv->mod_revision : f->watch.watcher->next;
    int rc = find_gap(f, next - 1, em);
    if (rc == E_AGAIN) return try_again(f, next - 1);
    f->has_started = true;
    if (r->header->cluster_id != 0) f->cluster_id = r->header->cluster_id;
    if (f->gap != FOLLOW_NO_GAP) {
        if (rc == 0) rc = cross_gap(f, next - 1);
    } else if (r->header->revision > f->known) {
        f->known = r->header->revision;
    }
    if (rc == 0 && f->gap == FOLLOW_NO_GAP) follow_mark_events(&f->mark, r->events, r->n_events);
    if (rc == 0) return f->gap == FOLLOW_NO_GAP ? 0 : E_FUTURE_REV;
    f->gap = FOLLOW_NO_GAP;
    f->response = NULL;
    return client_status_set(&f->status, rc);
}

int follow_next(struct follower *f, uint64_t until_ns, struct errmsg *em)
{
    int rc = 0;
    do { /* at least once, so that a delay of this process does not pass for silence */
        const uint64_t began_ns = now_ns();
        uint64_t wait_ns = until_ns > began_ns ? until_ns - began_ns : 1;
        if (wait_ns > PROGRESS_INTERVAL_NS) wait_ns = PROGRESS_INTERVAL_NS;
        rc = client_watch_next(&f->watch, until_ns == FOLLOW_NEVER ? 0 : wait_ns, &f->status);
        f->gap = FOLLOW_NO_GAP;
        f->response = rc == 0 ? f->watch.response : NULL;
        if (rc == 0)
            rc = f->response->canceled ? client_status_error(&f->status) : take_response(f, em);
    } while (rc == E_AGAIN && now_ns() < until_ns);
    if (rc == E_COMPACTED) f->gap = FOLLOW_COMPACTED;
    return rc;
}
