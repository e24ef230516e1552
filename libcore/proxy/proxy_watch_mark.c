/* The last event that a watcher was sent, which must still be in the history when it resumes
 * (follow/mark.h). The watchers of one event share its mark, and the reads that check it. */
#include "proxy/watch_int.h"

#include <string.h>

#include "base/assert.h"
#include "follow/mark.h"
#include "pb/unpack.h"

struct mark {
    struct proxy *p;
    size_t refs;
    size_t len;
    struct list waiting; /* watchers that resume after the check */
    struct forward *read;
    unsigned step;
    uint8_t packed[]; /* `len` bytes: a struct follow_mark, up to the end of its key */
};

static bool next_event(void *reader, struct pb_kv *out)
{
    struct bytes event;
    return proxy__next(reader, WATCHED_EVENTS, &event) &&
           pb_kv_decode(proxy__field(event, EVENT_KV), out) == 0;
}

struct mark *proxy__mark_new(const struct group *g, struct bytes earlier, struct bytes event)
{
    struct proxy *p = g->hub->p;
    struct pb_reader r = pb_reader_of(earlier);
    const bool deleted = proxy__number(event, EVENT_TYPE) == EVENT_TYPE_DELETE;
    struct follow_mark whole;
    struct pb_kv kv;
    whole.revision = 0;
    if (pb_kv_decode(proxy__field(event, EVENT_KV), &kv) == 0)
        follow_mark_last(&whole, &kv, deleted, next_event, &r);
    if (whole.revision <= 0) return NULL;
    whole.filtered = g->is_filtered;
    const size_t len = offsetof(struct follow_mark, key) + whole.key_len;
    struct mark *m = alloc_new(p->alloc, sizeof *m + len);
    if (m == NULL) return NULL;
    *m = (struct mark){.p = p, .refs = 1, .len = len};
    list_init(&m->waiting);
    memcpy(m->packed, &whole, len);
    return m;
}

size_t proxy__mark_bytes(const struct mark *m)
{
    return m != NULL ? sizeof *m + m->len : 0;
}

void proxy__mark_set(struct mark **slot, struct mark *m)
{
    struct mark *old = *slot;
    if (m != NULL) m->refs++;
    *slot = m;
    if (old == NULL || --old->refs > 0) return;
    ASSERT(list_empty(&old->waiting));
    proxy__forward_cancel(&old->read);
    alloc_free(old->p->alloc, old, proxy__mark_bytes(old));
}

/* --- the check -------------------------------------------------------------------------------- */

enum finding { MARK_NOT_REFUTED, MARK_GONE, MARK_UNANSWERED };

static void conclude(struct mark *m, enum finding finding, struct bytes response)
{
    struct mark *held = NULL;
    struct list *at = NULL;
    proxy__mark_set(&held, m);
    while ((at = list_pop_front(&held->waiting)) != NULL) {
        struct watcher *w = LIST_OBJECT(at, struct watcher, link);
        switch (finding) {
        case MARK_NOT_REFUTED: proxy__watcher_place(w); break;
        case MARK_GONE: proxy__watcher_abandoned(w, response); break;
        case MARK_UNANSWERED: proxy__watcher_break(w); break;
        }
    }
    proxy__mark_set(&held, NULL);
}

static bool agrees(const struct mark *m, struct bytes txn)
{
    const struct bytes result = proxy__field(proxy__field(txn, TXN_RESPONSES), OP_RANGE);
    const struct bytes pair = proxy__field(result, RANGE_KVS);
    Etcdserverpb__RangeResponse response = ETCDSERVERPB__RANGE_RESPONSE__INIT;
    Mvccpb__KeyValue kv = MVCCPB__KEY_VALUE__INIT;
    Mvccpb__KeyValue *kvs[] = {&kv};
    struct follow_mark whole;
    if (pb_unpack_flat(result, &response.base) < 0 || pb_unpack_flat(pair, &kv.base) < 0)
        return false;
    response.kvs = kvs;
    response.n_kvs = pair.len > 0;
    memcpy(&whole, m->packed, m->len);
    return follow_mark_agrees(&whole, m->step, &response);
}

static void read_step(struct mark *m, unsigned step);

/* A future revision comes from a member that lags, since the watcher's own check has shown that the
 * cluster has reached it. Other lasting errors, above all a compaction, tell nothing. */
static void on_read(void *arg, const struct outcome *o)
{
    struct mark *m = arg;
    if (o->code != GRPC_OK) {
        const bool passes = proxy__failed_with(o, E_FUTURE_REV) || proxy__may_resume(m->p, o);
        conclude(m, passes ? MARK_UNANSWERED : MARK_NOT_REFUTED, BYTES_EMPTY);
    } else if (agrees(m, o->response)) {
        read_step(m, m->step + 1);
    } else {
        conclude(m, MARK_GONE, o->response);
    }
}

/* The read has the token of any waiting watcher, since each has just been permitted. */
static void read_step(struct mark *m, unsigned step)
{
    static const struct forward_events EVENTS = {.end = on_read};
    Etcdserverpb__RangeRequest request;
    struct follow_mark whole;
    memcpy(&whole, m->packed, m->len);
    if (list_empty(&m->waiting) || !follow_mark_read(&whole, step, &request)) {
        conclude(m, MARK_NOT_REFUTED, BYTES_EMPTY);
        return;
    }
    const struct watcher *w = LIST_OBJECT(m->waiting.next, struct watcher, link);
    struct forward_opts opts = {
        .origin = &w->stream->call->origin, .impatient = true, .events = &EVENTS, .arg = m};
    m->step = step;
    if (proxy__read_for_watch(m->p, &request, &opts, &m->read) < 0)
        conclude(m, MARK_UNANSWERED, BYTES_EMPTY);
}

void proxy__watcher_check_mark(struct watcher *w)
{
    if (w->mark == NULL) {
        proxy__watcher_place(w);
        return;
    }
    ASSERT(list_empty(&w->link));
    list_push_back(&w->mark->waiting, &w->link);
    if (w->mark->read == NULL) read_step(w->mark, 0);
}
