/* Following keys, and finding the gaps in their history; see follower.h. */
#include "follower.h"

#include <inttypes.h>

#include "../keys/call.h"
#include "backup/lineage.h"
#include "os/heap.h"
#include "os/seed.h"
#include "pb/pack.h"

/* Progress notices keep the position of quiet keys ahead of compactions. */
#define PROGRESS_INTERVAL_NS (5 * UINT64_C(1000000000))
/* A watch outlasts --command-timeout, however short that is, so its query needs time of its own. */
#define QUERY_NS_MIN (2 * INT64_C(1000000000))
#define QUERY_NS_MAX (120 * INT64_C(1000000000))

enum { LINEAGE_PAUSE_MS = 100, LINEAGE_PAUSE_MS_MAX = 60 * 1000, STATUS_BYTES_MAX = 1024 * 1024 };

void follow_init(struct follower *f, struct ctl *ctl)
{
    *f = (struct follower){.ctl = ctl};
    client_watch_init(&f->watch, ctl->client);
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

/* Makes a linearizable read at `*revision`, and sets that to the present one. A refusal, as a
 * learner's, tells nothing, and must not end a watch that works. */
static int read_at(struct follower *f, int64_t *revision)
{
    const struct bytes key = f->watch.watcher->key;
    struct arena arena; /* not the transient one, which may hold the watched key */
    struct ctl_rpc rpc = {.arena = &arena, .persists = !f->impatient};
    Etcdserverpb__RangeRequest request = ETCDSERVERPB__RANGE_REQUEST__INIT;
    struct errmsg ignored = {""};
    request.key = pb_binary(key.len > 0 ? key : bytes_of("", 1));
    request.revision = *revision;
    request.count_only = true;
    arena_init(&arena, f->ctl->arena.alloc, KEY_RESPONSE_BYTES_MAX);
    const Etcdserverpb__RangeResponse *r = ctl_call(f->ctl, &rpc, &request.base, &ignored);
    if (r != NULL && r->header != NULL) *revision = r->header->revision;
    arena_deinit(&arena);
    return rpc.rc == E_FUTURE_REV || rpc.rc == E_INTR || rpc.rc == E_DEADLINE_EXCEEDED ? rpc.rc : 0;
}

int follow_ask_lineage(struct ctl *ctl, struct ctl_rpc rpc, uint64_t *lineage)
{
    Etcdserverpb__StatusRequest request = ETCDSERVERPB__STATUS_REQUEST__INIT;
    struct errmsg ignored = {""};
    struct arena arena;
    rpc.arena = &arena;
    request.history = true;
    arena_init(&arena, &os_heap, STATUS_BYTES_MAX);
    const Etcdserverpb__StatusResponse *r = ctl_call(ctl, &rpc, &request.base, &ignored);
    /* A member that has missed a restore reports its old lineage, and has no leader. */
    const bool is_open = r != NULL ? r->leader == 0
                                   : rpc.rc == E_DEADLINE_EXCEEDED || rpc.code == GRPC_UNAVAILABLE;
    *lineage = r != NULL && !is_open ? r->historyid : 0;
    arena_deinit(&arena);
    return is_open ? E_AGAIN : rpc.rc;
}

/* A cluster gets the inherited lineage when it comes back from upstream without its own. */
bool follow_lineage_changed(uint64_t before, uint64_t now)
{
    return before != 0 && now != 0 && now != before && now != BACKUP_LINEAGE_INHERITED;
}

/* Returns E_AGAIN only if the follower must wait for the lineage. The next query then gets twice
 * the time that this one took, so that a slow link does not hold the events back for ever. */
static int query_lineage(struct follower *f, uint64_t *lineage)
{
    const int64_t least_ns = f->query_ns > QUERY_NS_MIN ? f->query_ns : QUERY_NS_MIN;
    const bool is_short = f->ctl->globals.command_timeout_ns < least_ns;
    const struct ctl_rpc rpc = {.timeout_ns = is_short ? least_ns : 0};
    const uint64_t began_ns = ctl_now_ns();
    const int rc = follow_ask_lineage(f->ctl, rpc, lineage);
    const int64_t took_ns = (int64_t)(ctl_now_ns() - began_ns);
    const bool waits = rc == E_AGAIN && f->lineage != 0 && f->gap == FOLLOW_NO_GAP;
    f->query_ns = 0;
    if (waits) f->query_ns = took_ns < QUERY_NS_MAX / 2 ? 2 * took_ns : QUERY_NS_MAX;
    return rc == E_AGAIN && !waits ? 0 : rc;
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
    if (f->wary || ctl_now_ns() < f->lineage_due_ns) return 0;
    client_watch_prefer_endpoint(&f->watch);
    const int rc = query_lineage(f, lineage);
    f->lineage_due_ns = *lineage != 0 || rc == E_PERMISSION_DENIED
                            ? SESSION_NEVER
                            : ctl_now_ns() + backoff_next_ms(&f->lineage_pause) * 1000000;
    return rc == E_INTR || rc == E_AGAIN ? rc : 0;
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

/* Sets `gap` if the response does not continue the history up to `position`, and sets `lineage`. */
static int find_gap(struct follower *f, int64_t position, struct errmsg *em)
{
    uint64_t lineage = 0;
    int rc = check_header(f, position, em);
    if (rc == 0) rc = read_lineage(f, &lineage);
    if (f->gap == FOLLOW_NO_GAP && follow_lineage_changed(f->lineage, lineage)) {
        f->gap = FOLLOW_OTHER_LINEAGE;
        errmsg_set(em, "the cluster has another lineage, as after a restore");
    }
    if (lineage != 0 || f->gap != FOLLOW_NO_GAP) f->lineage = lineage;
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
    if (rc == 0) return f->gap == FOLLOW_NO_GAP ? 0 : E_FUTURE_REV;
    f->gap = FOLLOW_NO_GAP;
    f->response = NULL;
    return client_status_set(&f->status, rc);
}

int follow_next(struct follower *f, uint64_t until_ns, struct errmsg *em)
{
    int rc = 0;
    do { /* at least once, so that a delay of this process does not pass for silence */
        const uint64_t now_ns = ctl_now_ns();
        uint64_t wait_ns = until_ns > now_ns ? until_ns - now_ns : 1;
        if (wait_ns > PROGRESS_INTERVAL_NS) wait_ns = PROGRESS_INTERVAL_NS;
        rc = client_watch_next(&f->watch, until_ns == SESSION_NEVER ? 0 : wait_ns, &f->status);
        f->gap = FOLLOW_NO_GAP;
        f->response = rc == 0 ? f->watch.response : NULL;
        if (rc == 0)
            rc = f->response->canceled ? client_status_error(&f->status) : take_response(f, em);
    } while (rc == E_AGAIN && ctl_now_ns() < until_ns);
    if (rc < 0 && rc != E_AGAIN && f->gap == FOLLOW_NO_GAP)
        (void)ctl_fail(f->ctl, rc, &f->status, em);
    if (rc == E_COMPACTED) f->gap = FOLLOW_COMPACTED;
    return rc;
}

/* --- listing and watching --------------------------------------------------------------------- */

static int list_keys(struct follower *f, const Etcdserverpb__RangeRequest *q, follow_fn take,
                     void *arg, struct errmsg *em)
{
    Etcdserverpb__ResponseHeader none = ETCDSERVERPB__RESPONSE_HEADER__INIT;
    const Etcdserverpb__RangeResponse *r = ctl_call(f->ctl, CTL_PERSISTENT, &q->base, em);
    if (r == NULL) return CLI_ERROR;
    Etcdserverpb__ResponseHeader *header = r->header != NULL ? r->header : &none;
    f->cluster_id = header->cluster_id;
    follow_range(f, bytes_of(q->key.data, q->key.len),
                 bytes_of(q->range_end.data, q->range_end.len), header->revision);
    return take(arg, FOLLOW_LISTED, header, r->n_kvs > 0 ? r->kvs[0] : NULL, em);
}

static int pass_changes(struct follower *f, follow_fn take, void *arg, struct errmsg *em)
{
    int status = follow_next(f, SESSION_NEVER, em) == 0 ? CLI_OK : CLI_ERROR;
    for (size_t i = 0; status == CLI_OK && i < f->response->n_events; i++) {
        const Mvccpb__Event *e = f->response->events[i];
        const bool deleted = e->type == MVCCPB__EVENT__EVENT_TYPE__DELETE;
        status = take(arg, deleted ? FOLLOW_DELETED : FOLLOW_PUT, f->response->header, e->kv, em);
    }
    return f->gap == FOLLOW_NO_GAP ? status : FOLLOW_LIST_AGAIN;
}

int follow_keys(struct ctl *ctl, const Etcdserverpb__RangeRequest *request,
                struct cli_out *warnings, follow_fn take, void *arg, struct errmsg *em)
{
    for (;;) {
        struct follower f;
        follow_init(&f, ctl);
        int status = list_keys(&f, request, take, arg, em);
        while (status == CLI_OK)
            status = pass_changes(&f, take, arg, em);
        follow_deinit(&f);
        if (status != FOLLOW_LIST_AGAIN) return status == FOLLOW_DONE ? CLI_OK : status;
        if (f.gap == FOLLOW_COMPACTED)
            errmsg_set(em, "revisions were compacted before they could be watched");
        if (f.gap != FOLLOW_NO_GAP && warnings != NULL)
            cli_warn(warnings, "%s; continuing with the present state", em->text);
        ctl_forget_error(ctl, em);
        if (f.gap != FOLLOW_NO_GAP) thread_pause(FOLLOW_PAUSE_NS);
    }
}
