/* The watch of make-mirror: each revision of the source becomes one transaction.
 *
 * Progress requests move the revision on while the prefix is quiet, so that a checkpoint does not
 * fall behind the source's compaction, and --once learns when it has seen everything. */
#include <inttypes.h>
#include <time.h>

#include "key_pager.h"
#include "mirror.h"
#include "os/clock.h"
#include "os/heap.h"
#include "pb/pack.h"
#include "pb/unpack.h"

enum {
    POLL_NS = 100 * 1000 * 1000,  /* the longest wait for a response; also before reconnecting */
    TICK_NS = 1000 * 1000 * 1000, /* between checkpoints under load, and progress requests */
    RECONNECT = 1
};

struct following {
    struct mirror *m;
    int64_t until;
    struct bytes key, end;
    struct client_stream *stream;
    struct client_status st;
    bool created;
    int logins; /* since a watch was last created */
    uint64_t heard_ns, saved_ns, asked_ns;
    struct buf message;
    struct arena arena; /* of one response */
};

static uint64_t now_ns(void)
{
    return os_clock.mono_ns(os_clock.arg);
}

/* --- requests --------------------------------------------------------------------------------- */

static int send_watch(struct following *f, const Etcdserverpb__WatchRequest *request)
{
    buf_reset(&f->message);
    int rc = pb_pack(&request->base, &f->message);
    return rc < 0 ? rc : client_stream_send(f->stream, buf_bytes(&f->message));
}

static int open_watch(struct following *f)
{
    const struct client_request call = {.path = "/etcdserverpb.Watch/Watch",
                                        .timeout_ns = f->m->timeout_ns,
                                        .require_leader = true,
                                        .wait_only = true};
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchCreateRequest create = ETCDSERVERPB__WATCH_CREATE_REQUEST__INIT;
    create.key = (ProtobufCBinaryData){f->key.len, (uint8_t *)(uintptr_t)f->key.data};
    create.range_end = (ProtobufCBinaryData){f->end.len, (uint8_t *)(uintptr_t)f->end.data};
    create.start_revision = f->m->revision + 1;
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_CREATE_REQUEST;
    request.create_request = &create;
    f->created = false;
    f->st = (struct client_status){GRPC_OK, ""};
    int rc = client_stream_open(f->m->ctl->client, &call, false, &f->stream, &f->st);
    return rc < 0 ? rc : send_watch(f, &request);
}

/* A server ignores the request while the watch is catching up, so it is repeated. */
static int request_progress(struct following *f)
{
    Etcdserverpb__WatchRequest request = ETCDSERVERPB__WATCH_REQUEST__INIT;
    Etcdserverpb__WatchProgressRequest progress = ETCDSERVERPB__WATCH_PROGRESS_REQUEST__INIT;
    const struct mirror_values *v = f->m->v;
    bool wanted = v->once || v->checkpoint_file.len > 0;
    if (!wanted || !f->created || now_ns() - f->asked_ns < (v->once ? POLL_NS : TICK_NS)) return 0;
    f->asked_ns = now_ns();
    request.request_union_case = ETCDSERVERPB__WATCH_REQUEST__REQUEST_UNION_PROGRESS_REQUEST;
    request.progress_request = &progress;
    return send_watch(f, &request);
}

/* --- responses: each function returns 0, RECONNECT or an error -------------------------------- */

static int apply_event(struct mirror *m, const Mvccpb__Event *event)
{
    const Mvccpb__KeyValue *kv = event->kv;
    const struct bytes value = bytes_of(kv->value.data, kv->value.len);
    const size_t skip = m->v->prefix.len;
    if (kv->key.len < skip) return E_PROTO;
    return mirror_add(m, bytes_of(kv->key.data + skip, kv->key.len - skip),
                      event->type == MVCCPB__EVENT__EVENT_TYPE__PUT ? &value : NULL);
}

/* A response holds whole revisions. */
static int apply_events(struct following *f, const Etcdserverpb__WatchResponse *r)
{
    struct mirror *m = f->m;
    int64_t open = m->revision; /* the revision whose transaction is being filled */
    int rc = 0;
    for (size_t i = 0; i < r->n_events && rc == 0; i++) {
        if (r->events[i]->kv == NULL) return E_PROTO;
        const int64_t revision = r->events[i]->kv->mod_revision;
        if (revision != open) rc = mirror_flush(m);
        open = revision < f->until ? revision : f->until;
        if (revision > f->until) break;
        if (rc == 0) rc = apply_event(m, r->events[i]);
    }
    if (rc == 0) rc = mirror_flush(m);
    if (rc == 0) m->revision = open;
    return rc;
}

/* A stream keeps the token that it was opened with. */
static bool logged_in_again(struct following *f, const char *refusal)
{
    struct client *source = f->m->ctl->client;
    return client_needs_login(source, refusal) && f->logins++ < CLIENT_LOGINS_MAX &&
           client_login(source, &(struct client_status){GRPC_OK, ""}) == 0;
}

static int on_canceled(struct following *f, const Etcdserverpb__WatchResponse *r)
{
    if (r->compact_revision != 0) return E_COMPACTED;
    if (logged_in_again(f, r->cancel_reason)) return RECONNECT;
    errmsg_set(f->m->em, "the source canceled the watch: %s", r->cancel_reason);
    return E_WATCH_CANCELED;
}

/* A member that is behind the mirror either lags or was restored; a linearizable read tells. */
static int check_source_revision(struct mirror *m, int64_t of_member)
{
    const bool awaits_rev = m->saved == 0 && m->revision < m->v->revision;
    if (of_member >= m->revision || awaits_rev) return 0;
    struct key_pager source = {.ctl = m->ctl, .client = m->ctl->client, .prefix = m->v->prefix};
    struct errmsg ignored = {0};
    int rc = key_pager_open(&source, &ignored);
    const int64_t current = source.revision;
    key_pager_close(&source);
    if (rc < 0) return rc == E_NOMEM ? rc : RECONNECT;
    if (current >= m->revision) return 0;
    errmsg_set(m->em,
               "the mirror is at revision %" PRId64 ", but the source went back to %" PRId64
               "; if it was restored, --delete-extra copies it again",
               m->revision, current);
    return E_FUTURE_REV;
}

static int on_response(struct following *f)
{
    const struct pb_unpack_opts opts = {.bounds = &pb_bounds_own, .alias = true};
    struct mirror *m = f->m;
    ProtobufCMessage *message = NULL;
    arena_reset(&f->arena);
    int rc = pb_unpack_opts(&etcdserverpb__watch_response__descriptor, buf_bytes(&f->message),
                            &opts, &f->arena, &message, m->em);
    if (rc < 0) return rc;
    const Etcdserverpb__WatchResponse *r = (const void *)message;
    if (r->canceled || r->compact_revision != 0) return on_canceled(f, r);
    if (r->created) {
        rc = r->header != NULL ? check_source_revision(m, r->header->revision) : 0;
        if (rc != 0) return rc;
        f->created = true;
        f->logins = 0;
    } else if (r->n_events > 0) {
        rc = apply_events(f, r);
    } else if (r->header != NULL && r->header->revision > m->revision) {
        m->revision = r->header->revision < f->until ? r->header->revision : f->until;
    }
    f->heard_ns = now_ns();
    return rc;
}

static int on_broken(struct following *f, int rc)
{
    const enum grpc_code code = f->st.code;
    if (rc == E_NOMEM) return rc;
    if (code == GRPC_OK || code == GRPC_UNAVAILABLE || code == GRPC_INTERNAL) return RECONNECT;
    if (logged_in_again(f, f->st.text)) return RECONNECT;
    client_status_text(&f->st, f->m->em->text, sizeof f->m->em->text);
    return rc < 0 ? rc : E_PROTO;
}

/* --- the loop --------------------------------------------------------------------------------- */

static int step(struct following *f, bool *idle)
{
    int rc = f->stream == NULL ? open_watch(f) : request_progress(f);
    if (rc == 0) rc = client_stream_next(f->stream, POLL_NS, &f->message, &f->st);
    *idle = rc == E_AGAIN;
    if (*idle) return 0;
    rc = rc > 0 ? on_response(f) : on_broken(f, rc);
    if (rc != RECONNECT) return rc;
    client_stream_close(f->stream);
    f->stream = NULL;
    (void)nanosleep(&(struct timespec){.tv_nsec = POLL_NS}, NULL);
    return 0;
}

static int keep_following(struct following *f)
{
    struct mirror *m = f->m;
    int rc = 0;
    while (rc == 0 && m->revision < f->until) {
        bool idle = false;
        rc = step(f, &idle);
        mirror_report(m);
        if (rc == 0 && m->v->once && now_ns() - f->heard_ns > m->timeout_ns)
            rc = E_DEADLINE_EXCEEDED;
        if (rc < 0 || m->revision == m->saved) continue;
        if (idle || m->revision == f->until || now_ns() - f->saved_ns > TICK_NS) {
            rc = mirror_save(m);
            f->saved_ns = now_ns();
        }
    }
    return rc;
}

int mirror_follow(struct mirror *m, int64_t until)
{
    struct following f = {.m = m, .until = until, .heard_ns = now_ns()};
    buf_init(&f.message, &os_heap, INT32_MAX);
    arena_init(&f.arena, &os_heap, SIZE_MAX / 2);
    int rc = key_range_of(m->v->prefix, &m->ctl->arena, &f.key, &f.end);
    if (rc == 0) rc = keep_following(&f);
    client_stream_close(f.stream);
    arena_deinit(&f.arena);
    buf_deinit(&f.message);
    return rc;
}
