/* The KV service: the cache, who may be served from it, and ordering.
 *
 * The proxy cannot know a cluster's permissions, so it asks before it serves a stored response.
 * Callers without a token share their requests (proxy_anonymous.c), for responses that such a
 * caller has already been given.
 *
 * A client that reads in pages asks for the later pages at the revision of the first. So before a
 * cached response with `more` is served, a member checks that its revision is not compacted. If it
 * is, or if that member has not reached the revision, the read is forwarded. */
#include "etcdserverpb.pb-c.h"
#include "pb/shared_watch.h"
#include "proxy/endpoint.h"
#include "proxy/identity.h"

enum {
    /* Of an entry for the current revision. The proxy is not told of writes that go past it, of
     * expired leases, or of a write that takes effect after it was canceled. */
    ENTRY_LIFE_MS = 1000,
    /* So long before its end, one read replaces an entry, so that its readers do not all miss. */
    REFRESH_MS = 100
};

static bool is_anonymous(const struct call *c)
{
    return c->origin.token.len == 0;
}

static void note_read(const struct call *c, const struct outcome *o)
{
    if (is_anonymous(c) && o->code == GRPC_OK) proxy__note_anonymous_read(c->p);
}

static void note_revision(struct proxy *p, const struct outcome *o)
{
    int64_t revision = p->opts.ordering ? proxy__revision(o->response) : 0;
    if (revision > p->highest_revision) p->highest_revision = revision;
}

/* --- permissions ------------------------------------------------------------------------------ */

static void put_probe(struct pb_writer *w, uint32_t branch, struct key_range range,
                      bool linearizable, int64_t revision)
{
    size_t mark = pb_begin(w, branch);
    size_t op = pb_begin(w, OP_RANGE);
    proxy__put_range(w, range);
    if (revision != 0) {
        pb_add_number(w, RANGE_REVISION, revision);
        pb_add_number(w, RANGE_COUNT_ONLY, 1);
    }
    pb_add_number(w, RANGE_SERIALIZABLE, !linearizable);
    pb_end(w, op);
    pb_end(w, mark);
}

/* Takes `w`. */
static int send_probe(struct proxy *p, struct pb_writer *w, struct forward_opts *opts,
                      struct forward **slot)
{
    opts->path = PATH_TXN;
    opts->kind = GRPC_UNARY;
    opts->request = buf_bytes(&w->buf);
    opts->read = true;
    int rc = w->rc < 0 ? w->rc : proxy__forward(p, opts, slot);
    buf_deinit(&w->buf);
    return rc;
}

/* A server checks the permissions of both branches of a transaction. The range is in the branch
 * that is never taken, so the cost does not depend on the number of keys. */
int proxy__probe(struct proxy *p, struct key_range range, bool linearizable,
                 struct forward_opts *opts, struct forward **slot)
{
    struct pb_writer w = proxy__writer(p->alloc);
    put_probe(&w, TXN_FAILURE, range, linearizable, 0);
    return send_probe(p, &w, opts, slot);
}

int proxy__probe_watch(struct proxy *p, struct key_range range, bool linearizable,
                       struct forward_opts *opts, struct forward **slot)
{
    struct pb_writer w = proxy__writer(p->alloc);
    pb_add_number(&w, PB_TXN_FOR_WATCH, 1);
    put_probe(&w, TXN_FAILURE, range, linearizable, 0);
    return send_probe(p, &w, opts, slot);
}

int proxy__read_for_watch(struct proxy *p, const struct Etcdserverpb__RangeRequest *read,
                          struct forward_opts *opts, struct forward **slot)
{
    const struct key_range range = {.key = bytes_of(read->key.data, read->key.len)};
    struct pb_writer w = proxy__writer(p->alloc);
    pb_add_number(&w, PB_TXN_FOR_WATCH, 1);
    const size_t branch = pb_begin(&w, TXN_SUCCESS);
    const size_t op = pb_begin(&w, OP_RANGE);
    proxy__put_prefixed(&w, p->opts.key_prefix, range, KEY_FIELD, END_FIELD);
    pb_add_number(&w, RANGE_REVISION, read->revision);
    pb_add_number(&w, RANGE_SERIALIZABLE, 1);
    pb_add_number(&w, RANGE_COUNT_ONLY, read->count_only);
    pb_end(&w, op);
    pb_end(&w, branch);
    return send_probe(p, &w, opts, slot);
}

void proxy__probed(void *call, const struct outcome *o)
{
    struct call *c = call;
    note_read(c, o);
    if (o->code != GRPC_OK) { /* the read itself decides: a learner serves it, but no probe */
        proxy__range_forward(c);
        return;
    }
    c->permitted = true;
    c->permitted_revision = proxy__revision(o->response);
    c->method->handler->message(c, buf_bytes(&c->request));
}

/* With a `revision`, the check also fails if that is compacted. */
static void ask(struct call *c, struct key_range range, int64_t revision)
{
    static const struct forward_events EVENTS = {.end = proxy__probed};
    struct forward_opts opts = proxy__forward_opts(c, BYTES_EMPTY, &EVENTS);
    struct pb_writer w = proxy__writer(c->p->alloc);
    if (revision != 0)
        put_probe(&w, TXN_SUCCESS, (struct key_range){.key = range.key}, false, revision);
    put_probe(&w, TXN_FAILURE, range, false, 0);
    int rc = send_probe(c->p, &w, &opts, &c->forward);
    if (rc < 0) proxy__fail(c, rc);
}

void proxy__ask_permission(struct call *c, struct key_range range)
{
    ask(c, range, 0);
}

/* The client may ask for the next page at the revision of a `first_page`. That needs a check of its
 * own, which follows the shared one: only the shared check gives up on a member that hangs. */
static bool may_serve(struct call *c, struct key_range range, struct bytes response, bool anonymous,
                      bool first_page)
{
    if (c->permitted) {
        if (proxy__revision(response) <= c->permitted_revision) return true;
        proxy__range_forward(c); /* that member lags, and may have missed a change of permissions */
        return false;
    }
    enum verdict v = anonymous && is_anonymous(c) ? proxy__judge_anonymous(c) : VERDICT_UNKNOWN;
    if (first_page && c->checked) v = VERDICT_UNKNOWN;
    if (v == VERDICT_UNKNOWN) ask(c, range, first_page ? proxy__revision(response) : 0);
    return v == VERDICT_SERVE;
}

bool proxy__may_serve(struct call *c, struct key_range range, struct bytes response, bool anonymous)
{
    return may_serve(c, range, response, anonymous, false);
}

/* --- reads ------------------------------------------------------------------------------------ */

static void store(const struct call *c, struct bytes request, struct bytes response)
{
    struct range_request q;
    if (!proxy__range_parse(request, &q)) return;
    struct cache_entry *e = proxy__cache_put(&c->p->cache, &q, response);
    if (e == NULL) return;
    e->anonymous = is_anonymous(c);
    if ((int64_t)q.numbers[RANGE_REVISION] <= 0)
        e->expires_ns = c->began_ns + ENTRY_LIFE_MS * PROXY_MS_NS;
}

void proxy__range_done(void *call, const struct outcome *o)
{
    struct call *c = call;
    note_read(c, o);
    note_revision(c->p, o);
    if (o->code == GRPC_OK) store(c, buf_bytes(&c->request), o->response);
    proxy__complete(c, o);
}

void proxy__range_forward(struct call *c)
{
    static const struct forward_events WHOLE = {.end = proxy__range_done};
    static const struct forward_events PIPED = {.end = proxy__range_done,
                                                .piece = proxy__pipe_piece};
    bool decodes = c->p->opts.key_prefix.len > 0 || c->p->opts.ordering;
    struct forward_opts opts =
        proxy__forward_opts(c, buf_bytes(&c->request), decodes ? &WHOLE : &PIPED);
    opts.revision_min = c->p->highest_revision;
    proxy__forward_call(c, &opts);
}

/* Returns whether the entry has expired, or this read is to replace it before it does. */
static bool is_due(const struct cache_entry *e)
{
    const uint64_t early_ns = e->refreshing ? 0 : REFRESH_MS * PROXY_MS_NS;
    return e->expires_ns != 0 && e->expires_ns <= proxy__now() + early_ns;
}

/* An old response is better than none while the cluster is away. Only callers without a token can
 * be served then, and their shared check shows whether it is away. */
static enum verdict judge_due(struct call *c, const struct cache_entry *e)
{
    if (!e->anonymous || !is_anonymous(c)) return VERDICT_UNKNOWN;
    const enum verdict v = proxy__judge_anonymous(c);
    return c->checked && v == VERDICT_SERVE ? VERDICT_UNKNOWN : v;
}

static bool read_cache(struct call *c, const struct range_request *q)
{
    struct proxy *p = c->p;
    struct cache_entry *e = proxy__cache_get(&p->cache, q);
    if (e != NULL && p->opts.ordering && proxy__revision(e->response) < p->highest_revision)
        e = NULL;
    const enum verdict v = e == NULL   ? VERDICT_UNKNOWN
                           : is_due(e) ? judge_due(c, e)
                                       : VERDICT_SERVE;
    if (v == VERDICT_WAITS) return true;
    if (v == VERDICT_UNKNOWN) {
        if (e != NULL) e->refreshing = true;
        p->cache_misses++;
        return false;
    }
    const bool first_page = (int64_t)q->numbers[RANGE_REVISION] <= 0 &&
                            q->numbers[RANGE_LIMIT] != 0 &&
                            proxy__number(e->response, RANGE_MORE) != 0;
    if (!may_serve(c, q->range, e->response, e->anonymous, first_page)) return true;
    p->cache_hits++;
    e->anonymous = e->anonymous || is_anonymous(c);
    proxy__complete(c, &(struct outcome){.response = e->response});
    return true;
}

static void on_range(struct call *c, struct bytes msg)
{
    struct range_request q;
    bool known = proxy__range_parse(msg, &q);
    bool serializable = known && q.numbers[RANGE_SERIALIZABLE] != 0;
    if (serializable && read_cache(c, &q)) return;
    if (known && !serializable && c->p->leasing != NULL && proxy__leasing_read(c, &q)) return;
    proxy__range_forward(c);
}

const struct handler proxy__range_handler = {.message = on_range, .drop = proxy__leasing_read_drop};

/* --- writes ----------------------------------------------------------------------------------- */

struct invalidation {
    struct cache *cache;
    bool compares; /* a compare that is decided at the server may show that an entry is stale */
    bool writes;   /* result: the request has a put or a delete */
};

static void invalidate_range(void *arg, enum shape shape, struct key_range range)
{
    struct invalidation *v = arg;
    v->writes = v->writes || proxy__writes(shape);
    if (proxy__writes(shape) || (shape == SHAPE_COMPARE && v->compares))
        proxy__cache_invalidate(v->cache, range);
}

/* Removes from the cache what the request may change. Returns whether it may change anything. */
static bool invalidate(const struct call *c, bool compares)
{
    struct invalidation v = {.cache = &c->p->cache, .compares = compares};
    if (proxy__each_range(c->method->request, buf_bytes(&c->request), invalidate_range, &v) == 0)
        return v.writes;
    proxy__cache_clear(v.cache);
    return true;
}

/* Stores the ranges of the executed branch of a transaction, under the transaction's header. */
static void store_ranges(const struct call *c, struct bytes response)
{
    uint32_t branch = proxy__number(response, TXN_SUCCEEDED) != 0 ? TXN_SUCCESS : TXN_FAILURE;
    struct pb_reader ops = pb_reader_of(buf_bytes(&c->request));
    struct pb_reader results = pb_reader_of(response);
    struct bytes op;
    struct bytes result;
    while (proxy__next(&ops, branch, &op) && proxy__next(&results, TXN_RESPONSES, &result)) {
        struct bytes request = proxy__field(op, OP_RANGE);
        struct bytes found = proxy__field(result, OP_RANGE);
        /* The server would merge a second field of the operation into the first. */
        if (found.data == NULL || op.len != pb_len_size(OP_RANGE, request.len)) continue;
        struct pb_writer w = proxy__writer(c->p->alloc);
        proxy__put_unwrapped(&w, response, found);
        store(c, request, w.rc == 0 ? buf_bytes(&w.buf) : BYTES_EMPTY);
        buf_deinit(&w.buf);
    }
}

void proxy__write_done(void *call, const struct outcome *o)
{
    struct call *c = call;
    struct cache *cache = &c->p->cache;
    if (o->code == GRPC_OK && c->method->request == SHAPE_TXN) {
        note_read(c, o);
        note_revision(c->p, o);
        (void)invalidate(c, true);
        store_ranges(c, o->response);
    }
    int64_t revision = proxy__revision(o->response);
    if (revision > cache->written_revision) cache->written_revision = revision;
    proxy__complete(c, o);
}

static void on_write(struct call *c, struct bytes msg)
{
    static const struct forward_events EVENTS = {.end = proxy__write_done};
    bool writes = invalidate(c, false);
    if (writes && c->p->leasing != NULL) {
        proxy__leasing_write(c);
        return;
    }
    struct forward_opts opts = proxy__forward_opts(c, msg, &EVENTS);
    opts.read = !writes;
    opts.revision_min = writes ? 0 : c->p->highest_revision;
    proxy__forward_call(c, &opts);
}

/* Reads that ran beside the write may have stored the old value, however the write ended. */
static void on_write_drop(struct call *c)
{
    if (c->request.len > 0) (void)invalidate(c, false);
    proxy__leasing_write_drop(c);
}

const struct handler proxy__write_handler = {.message = on_write, .drop = on_write_drop};

/* --- other calls that affect the cache -------------------------------------------------------- */

static void on_compacted(void *arg, const struct outcome *o)
{
    struct call *c = arg;
    if (o->code == GRPC_OK)
        proxy__cache_compact(&c->p->cache, proxy__number(buf_bytes(&c->request), 1));
    proxy__complete(c, o);
}

static void on_compact(struct call *c, struct bytes msg)
{
    static const struct forward_events EVENTS = {.end = on_compacted};
    const struct forward_opts opts = proxy__forward_opts(c, msg, &EVENTS);
    if (buf_put_bytes(&c->request, msg) < 0) {
        proxy__fail(c, E_NOMEM);
    } else {
        proxy__forward_call(c, &opts);
    }
}

const struct handler proxy__compact_handler = {.message = on_compact};

static void on_auth_enabled(struct call *c)
{
    proxy__auth_is_on(c->p);
}

const struct handler proxy__auth_handler = {.message = proxy__relay, .drop = on_auth_enabled};
