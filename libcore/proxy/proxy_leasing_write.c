/* Leasing: a write waits until no other proxy owns a key that it changes.
 *
 * The guard is in the write's own transaction, so it needs the caller's permission to read the
 * leasing keys. The proxy's token must not carry a caller's write. Without that permission, the
 * write is therefore sent as it is, and its response waits until the owners give the keys up. */
#include "proxy/leasing_int.h"

enum {
    RANGES_MAX = 8,       /* more are joined into one, to stay below a server's --max-txn-ops */
    REVOCATIONS_MAX = 64, /* in one transaction, for the same reason */
    PAUSE_MS_MIN = 2,
    PAUSE_MS_MAX = 250
};

struct write {
    struct list link;
    struct call *call;
    struct key_range ranges[RANGES_MAX]; /* point into the request, or into `end` */
    size_t range_count;                  /* while they are collected, it may exceed RANGES_MAX */
    struct key_range hull;               /* its end is inclusive */
    struct buf end;
    int64_t free_revision; /* at which no other proxy owned any of the keys */
    struct loop_timer *pause;
    struct backoff pauses;
    bool uncertain;      /* it has been sent, and may have been executed or may still be */
    struct buf response; /* not empty: it was executed without the guard */
};

static void attempt(void *arg);

bool proxy__leasing_is_written(const struct leasing *l, struct bytes key)
{
    for (const struct list *at = l->writes.next; at != &l->writes; at = at->next) {
        const struct write *w = LIST_OBJECT(at, struct write, link);
        for (size_t i = 0; i < w->range_count; i++) {
            if (proxy__overlap(w->ranges[i], (struct key_range){.key = key})) return true;
        }
    }
    return false;
}

static void collect_range(void *arg, enum shape shape, struct key_range range)
{
    struct write *w = arg;
    if (!proxy__writes(shape)) return;
    range = proxy__leasing_range(w->call->p, range);
    struct bytes last = range.end.len > 0 ? range.end : range.key;
    bool first = w->range_count == 0;
    if (first || bytes_cmp(range.key, w->hull.key) < 0) w->hull.key = range.key;
    if (first || proxy__is_open_end(last) ||
        (!proxy__is_open_end(w->hull.end) && bytes_cmp(last, w->hull.end) > 0))
        w->hull.end = last;
    if (w->range_count < RANGES_MAX) w->ranges[w->range_count] = range;
    w->range_count++;
}

static int collect_ranges(struct write *w)
{
    const struct call *c = w->call;
    int rc = proxy__each_range(c->method->request, buf_bytes(&c->request), collect_range, w);
    if (w->range_count <= RANGES_MAX) return rc;
    if (rc == 0 && !proxy__is_open_end(w->hull.end)) rc = buf_put_bytes(&w->end, w->hull.end);
    if (rc == 0) rc = buf_put_u8(&w->end, 0);
    w->ranges[0] = (struct key_range){w->hull.key, buf_bytes(&w->end)};
    w->range_count = 1;
    return rc;
}

static void forget_ranges(const struct write *w, bool release)
{
    for (size_t i = 0; i < w->range_count; i++)
        proxy__leasing_forget(w->call->p->leasing, w->ranges[i], release);
}

/* Takes `txn`. */
static void send_txn(struct write *w, struct pb_writer *txn, const struct forward_events *events,
                     bool own)
{
    struct forward_opts opts = proxy__forward_opts(w->call, buf_bytes(&txn->buf), events);
    opts.path = PATH_TXN;
    opts.own = own;
    if (txn->rc < 0) {
        proxy__fail(w->call, txn->rc);
    } else {
        proxy__forward_call(w->call, &opts);
    }
    buf_deinit(&txn->buf);
}

/* --- waiting for other proxies ---------------------------------------------------------------- */

static void pause_write(struct write *w)
{
    loop_timer_start(w->pause, backoff_next_ms(&w->pauses), 0);
}

static void respond_unguarded(const struct write *w)
{
    proxy__write_done(w->call, &(struct outcome){.response = buf_bytes(&w->response)});
}

static void on_revoked(void *arg, const struct outcome *o)
{
    struct call *c = arg;
    struct write *w = c->state;
    if (o->code != GRPC_OK && o->code != GRPC_UNAVAILABLE &&
        !proxy__failed_with(o, E_KEY_NOT_FOUND)) {
        if (w->response.len > 0) {
            respond_unguarded(w);
        } else {
            proxy__finish(c, o->code, o->text);
        }
        return;
    }
    if (o->code == GRPC_OK) backoff_reset(&w->pauses);
    pause_write(w);
}

/* Writes a put of "REVOKE" for each key of `found` that needs one. Returns whether another proxy
 * owns any of the keys. */
static bool put_revocations(struct pb_writer *txn, const struct leasing *l, struct bytes found)
{
    struct pb_reader r = pb_reader_of(found);
    struct bytes kv;
    bool foreign = false;
    for (size_t count = 0; count < REVOCATIONS_MAX && proxy__next(&r, RANGE_KVS, &kv);) {
        if (l->session.lease != 0 && proxy__number(kv, KV_LEASE) == l->session.lease) continue;
        foreign = true;
        if (bytes_eq(proxy__field(kv, KV_VALUE), bytes_str(LEASING_REVOKE))) continue;
        size_t branch = pb_begin(txn, TXN_SUCCESS);
        size_t op = pb_begin(txn, OP_PUT);
        pb_add_bytes(txn, KEY_FIELD, proxy__field(kv, KEY_FIELD));
        pb_add_bytes(txn, PUT_VALUE, bytes_str(LEASING_REVOKE));
        pb_add_number(txn, PUT_IGNORE_LEASE, 1);
        pb_end(txn, op);
        pb_end(txn, branch);
        count++;
    }
    return foreign;
}

/* Ranges may overlap, and a transaction must not put a key twice, so one range is handled. */
static void on_blocked(struct write *w, struct bytes response)
{
    static const struct forward_events EVENTS = {.end = on_revoked};
    struct proxy *p = w->call->p;
    struct pb_writer txn = proxy__writer(p->alloc);
    struct pb_reader r = pb_reader_of(response);
    struct bytes result;
    bool foreign = false;
    while (txn.buf.len == 0 && proxy__next(&r, TXN_RESPONSES, &result))
        foreign = put_revocations(&txn, p->leasing, proxy__field(result, OP_RANGE)) || foreign;
    if (txn.buf.len > 0) {
        send_txn(w, &txn, &EVENTS, p->login != NULL);
    } else if (foreign) {
        pause_write(w);
    } else {
        w->free_revision = proxy__revision(response);
        attempt(w);
    }
}

/* --- the write -------------------------------------------------------------------------------- */

static uint32_t op_of(const struct call *c)
{
    if (c->method->request == SHAPE_TXN) return OP_TXN;
    return c->method->request == SHAPE_PUT ? OP_PUT : OP_DELETE;
}

static void on_executed(struct call *c, struct bytes response)
{
    struct pb_writer own = proxy__writer(c->p->alloc);
    proxy__put_unwrapped(&own, response,
                         proxy__field(proxy__field(response, TXN_RESPONSES), op_of(c)));
    if (own.rc < 0) {
        proxy__fail(c, own.rc);
    } else {
        proxy__write_done(c, &(struct outcome){.response = buf_bytes(&own.buf)});
    }
    buf_deinit(&own.buf);
}

static void on_unguarded(void *arg, const struct outcome *o)
{
    struct call *c = arg;
    struct write *w = c->state;
    w->uncertain = o->uncertain;
    if (o->code != GRPC_OK || c->p->login == NULL || buf_put_bytes(&w->response, o->response) < 0) {
        proxy__write_done(c, o);
    } else {
        attempt(w);
    }
}

/* The write has succeeded, and is reported so even if the proxy's user is refused. */
static void on_owners_read(void *arg, const struct outcome *o)
{
    struct write *w = ((struct call *)arg)->state;
    if (o->code == GRPC_UNAVAILABLE) {
        pause_write(w);
    } else if (o->code == GRPC_OK && proxy__number(o->response, TXN_SUCCEEDED) == 0) {
        on_blocked(w, o->response);
    } else {
        respond_unguarded(w);
    }
}

static void on_attempted(void *arg, const struct outcome *o)
{
    static const struct forward_events UNGUARDED = {.end = on_unguarded};
    struct call *c = arg;
    struct write *w = c->state;
    w->uncertain = o->uncertain;
    if (o->code == GRPC_PERMISSION_DENIED) {
        w->uncertain = true; /* perhaps only the guard is denied */
        const struct forward_opts opts = proxy__forward_opts(c, buf_bytes(&c->request), &UNGUARDED);
        proxy__forward_call(c, &opts);
    } else if (o->code != GRPC_OK) {
        proxy__write_done(c, o);
    } else if (proxy__number(o->response, TXN_SUCCEEDED) != 0) {
        on_executed(c, o->response);
    } else {
        on_blocked(w, o->response);
    }
}

static void attempt(void *arg)
{
    static const struct forward_events EVENTS = {.end = on_attempted};
    static const struct forward_events AFTERWARDS = {.end = on_owners_read};
    struct write *w = arg;
    struct call *c = w->call;
    const struct leasing *l = c->p->leasing;
    struct pb_writer txn = proxy__writer(c->p->alloc);
    for (size_t i = 0; i < w->range_count; i++) {
        struct key_range range = w->ranges[i];
        int64_t known = range.end.len == 0 ? proxy__leasing_owned(l, range.key) : 0;
        if (known < w->free_revision) known = w->free_revision;
        proxy__leasing_compare(&txn, l, range, TARGET_CREATE, RESULT_LESS, known + 1);
        proxy__leasing_put_read(&txn, l, range);
    }
    if (w->response.len > 0) {
        send_txn(w, &txn, &AFTERWARDS, true);
        return;
    }
    proxy__put_op(&txn, TXN_SUCCESS, op_of(c), buf_bytes(&c->request));
    w->uncertain = true;
    send_txn(w, &txn, &EVENTS, false);
}

void proxy__leasing_write(struct call *c)
{
    struct write *w = c->state = proxy__hold(c->p, sizeof *w, sizeof *w);
    if (w == NULL) {
        proxy__fail(c, E_BUSY);
        return;
    }
    w->call = c;
    backoff_init(&w->pauses, PAUSE_MS_MIN, PAUSE_MS_MAX, proxy__now()); /* no system call */
    buf_init(&w->end, c->p->alloc, UINT32_MAX);
    buf_init(&w->response, c->p->alloc, UINT32_MAX);
    list_push_back(&c->p->leasing->writes, &w->link);
    int rc = collect_ranges(w);
    if (rc == 0) rc = loop_timer_open(c->p->loop, attempt, w, &w->pause);
    if (rc < 0) {
        proxy__fail(c, rc);
        return;
    }
    forget_ranges(w, false);
    attempt(w);
}

/* A write with an unknown result may be executed later. Giving up its keys makes it harmless: its
 * guard fails against any leasing key that is created afterwards. */
void proxy__leasing_write_drop(struct call *c)
{
    struct write *w = c->state;
    if (w == NULL) return;
    if (w->uncertain) forget_ranges(w, true);
    list_remove(&w->link);
    if (w->pause != NULL) loop_timer_close(w->pause);
    buf_deinit(&w->end);
    buf_deinit(&w->response);
    proxy__release(c->p, w, sizeof *w);
}
