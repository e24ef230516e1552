/* Leasing: taking keys, serving them, and giving them up when another proxy asks.
 *
 * A value is stored only by a read during which no write to its key was in flight, and every write
 * forgets the values that it may change before it is sent. */
#include "proxy/leasing_int.h"

#include "base/assert.h"
#include "os/seed.h"
#include "proxy/identity.h"

enum {
    SESSION_TTL_S = 60, /* as upstream */
    QUIET_MS = 2000,    /* a key that was given up or not obtained is left alone for so long */
    TICK_MS = 500,
    TICK_MS_MAX = 2000,
    TIMEOUT_S = 5,
    KEYS_MAX = 65536, /* beyond these limits, reads are forwarded */
    BYTES_MAX = 64 * 1024 * 1024
};

struct leased {
    struct leasing *leasing;
    struct bytes key;
    struct buf value;    /* a RangeResponse; empty: it has to be read */
    int64_t revision;    /* at which the leasing key was created; 0: the key is not ours */
    struct call *reader; /* in flight; its `state` points here */
    bool spoiled;        /* the reader's value must not be stored */
    bool anonymous;      /* the value was read without a token */
    bool unwanted;       /* the leasing key has to be deleted */
    struct forward *deletion;
    uint64_t quiet_until_ns;
};

static bool has_prefix(struct bytes text, struct bytes prefix)
{
    return text.len >= prefix.len && bytes_eq(bytes_of(text.data, prefix.len), prefix);
}

static struct bytes without(struct bytes text, struct bytes prefix)
{
    if (prefix.len == 0) return text;
    if (!has_prefix(text, prefix)) return BYTES_EMPTY;
    return bytes_of(text.data + prefix.len, text.len - prefix.len);
}

struct key_range proxy__leasing_range(const struct proxy *p, struct key_range range)
{
    struct bytes prefix = p->opts.key_prefix;
    struct key_range own = {without(range.key, prefix), without(range.end, prefix)};
    if (range.end.len > 0 && own.end.len == 0) own.end = bytes_of("", 1);
    return own;
}

static void put_operand(struct pb_writer *w, enum compare_target target, enum compare_result result,
                        int64_t value)
{
    enum { RESULT = 1, TARGET = 2, FIRST_OPERAND = 4 };
    pb_add_number(w, RESULT, result);
    pb_add_number(w, TARGET, target);
    pb_add_number(w, FIRST_OPERAND + (uint32_t)target, value);
}

void proxy__leasing_compare(struct pb_writer *w, const struct leasing *l, struct key_range range,
                            enum compare_target target, enum compare_result result, int64_t value)
{
    size_t mark = pb_begin(w, TXN_COMPARE);
    put_operand(w, target, result, value);
    proxy__put_prefixed(w, l->prefix, range, COMPARE_KEY, COMPARE_END);
    pb_end(w, mark);
}

void proxy__leasing_put_read(struct pb_writer *w, const struct leasing *l, struct key_range range)
{
    size_t branch = pb_begin(w, TXN_FAILURE);
    size_t op = pb_begin(w, OP_RANGE);
    proxy__put_prefixed(w, l->prefix, range, KEY_FIELD, END_FIELD);
    pb_end(w, op);
    pb_end(w, branch);
}

/* --- keys ------------------------------------------------------------------------------------- */

static struct leased *leased_new(struct leasing *l, struct bytes key)
{
    struct proxy *p = l->session.p;
    size_t bytes = sizeof(struct leased) + key.len;
    struct leased *k = map_bytes_reserve(&l->keys, 1) == 0 ? alloc_new(p->alloc, bytes) : NULL;
    if (k == NULL) return NULL;
    uint8_t *space = (uint8_t *)(k + 1);
    *k = (struct leased){.leasing = l, .key = proxy__store(key, &space)};
    buf_init(&k->value, p->alloc, BYTES_MAX);
    (void)map_bytes_put(&l->keys, k->key, k);
    l->bytes += bytes;
    return k;
}

static void forget_value(struct leased *k)
{
    k->leasing->bytes -= k->value.len;
    buf_deinit(&k->value);
    buf_init(&k->value, k->leasing->session.p->alloc, BYTES_MAX);
    k->spoiled = true;
}

/* Leaves the entry in the map. */
static void leased_free(struct leased *k)
{
    struct leasing *l = k->leasing;
    forget_value(k);
    proxy__forward_cancel(&k->deletion);
    if (k->reader != NULL) k->reader->state = NULL;
    l->bytes -= sizeof *k + k->key.len;
    alloc_free(l->session.p->alloc, k, sizeof *k + k->key.len);
}

static void leave_alone(struct leased *k)
{
    forget_value(k);
    k->revision = 0;
    k->quiet_until_ns = proxy__now() + QUIET_MS * PROXY_MS_NS;
}

static void on_deleted(void *arg, const struct outcome *o)
{
    struct leased *k = arg;
    if (o->code != GRPC_OK) { /* the tick tries again */
        k->leasing->failed = true;
        return;
    }
    k->unwanted = false;
    leave_alone(k);
}

/* The revision keeps a deletion that is delayed from taking a later ownership away. */
static void delete_if_unwanted(struct leased *k)
{
    static const struct forward_events EVENTS = {.end = on_deleted};
    struct leasing *l = k->leasing;
    if (!k->unwanted || k->reader != NULL || k->deletion != NULL) return;
    const struct key_range range = {.key = k->key};
    struct pb_writer w = proxy__writer(l->session.p->alloc);
    proxy__leasing_compare(&w, l, range, TARGET_LEASE, RESULT_EQUAL, l->session.lease);
    if (k->revision > 0)
        proxy__leasing_compare(&w, l, range, TARGET_CREATE, RESULT_EQUAL, k->revision);
    size_t branch = pb_begin(&w, TXN_SUCCESS);
    size_t op = pb_begin(&w, OP_DELETE);
    proxy__put_prefixed(&w, l->prefix, range, KEY_FIELD, END_FIELD);
    pb_end(&w, op);
    pb_end(&w, branch);
    const struct forward_opts opts = {.path = PATH_TXN,
                                      .request = buf_bytes(&w.buf),
                                      .deadline_ns = proxy__now() + TIMEOUT_S * PROXY_SECOND_NS,
                                      .own = true,
                                      .events = &EVENTS,
                                      .arg = k};
    if (w.rc == 0) (void)proxy__forward(l->session.p, &opts, &k->deletion);
    buf_deinit(&w.buf);
}

static void forget(struct leased *k, bool release)
{
    forget_value(k);
    k->unwanted = k->unwanted || release;
    delete_if_unwanted(k);
}

void proxy__leasing_forget(struct leasing *l, struct key_range range, bool release)
{
    size_t at = 0;
    struct bytes key;
    void *k = NULL;
    if (range.end.len == 0) {
        k = map_bytes_get(&l->keys, range.key);
        if (k != NULL) forget(k, release);
        return;
    }
    while (map_bytes_next(&l->keys, &at, &key, &k)) {
        if (proxy__overlap(range, (struct key_range){.key = key})) forget(k, release);
    }
}

int64_t proxy__leasing_owned(const struct leasing *l, struct bytes key)
{
    const struct leased *k = map_bytes_get(&l->keys, key);
    return k != NULL ? k->revision : 0;
}

/* --- reads ------------------------------------------------------------------------------------ */

/* Returns whether the key has the form NAME/LEASE, which a member's Lock or Campaign may create. */
static bool may_contend(struct bytes key)
{
    static const char LEASE_TEXT[] = "-0123456789abcdef";
    size_t at = key.len;
    while (at > 0 && memchr(LEASE_TEXT, key.data[at - 1], sizeof LEASE_TEXT - 1) != NULL)
        at--;
    return at > 0 && at < key.len && key.data[at - 1] == '/';
}

/* A key with a lease may vanish without a write, so its value is not stored. Neither is the
 * absence of a contender's key, since the Lock and Election services know nothing of leasing. */
static void store_value(struct leased *k, struct bytes response)
{
    struct leasing *l = k->leasing;
    const struct bytes kv = proxy__field(response, RANGE_KVS);
    if (k->spoiled || k->revision == 0 || l->bytes + response.len > l->bytes_max ||
        proxy__number(kv, KV_LEASE) != 0 || (kv.data == NULL && may_contend(k->key)))
        return;
    ASSERT(k->value.len == 0);
    if (buf_put_bytes(&k->value, response) == 0) l->bytes += response.len;
}

/* `uncertain`: the leasing key may have been created without our knowledge. */
static void end_read(struct call *c, struct bytes response, bool uncertain)
{
    struct leased *k = c->state;
    if (k == NULL) return;
    c->state = NULL;
    k->reader = NULL;
    k->anonymous = c->origin.token.len == 0;
    if (response.len > 0) store_value(k, response);
    k->unwanted = k->unwanted || (uncertain && k->revision == 0);
    delete_if_unwanted(k);
}

static void on_refreshed(void *arg, const struct outcome *o)
{
    end_read(arg, o->response, o->uncertain);
    proxy__range_done(arg, o);
}

static void refresh(struct call *c)
{
    static const struct forward_events EVENTS = {.end = on_refreshed};
    const struct forward_opts opts = proxy__forward_opts(c, buf_bytes(&c->request), &EVENTS);
    proxy__forward_call(c, &opts);
}

static void on_acquired(void *arg, const struct outcome *o)
{
    struct call *c = arg;
    struct leased *k = c->state;
    if (o->code != GRPC_OK) { /* the plain read may succeed, for example when the quota is spent */
        if (k != NULL) leave_alone(k);
        end_read(c, BYTES_EMPTY, o->uncertain);
        proxy__range_forward(c);
        return;
    }
    if (k != NULL && proxy__number(o->response, TXN_SUCCEEDED) != 0) {
        k->revision = proxy__revision(o->response);
    } else if (k != NULL && !k->unwanted) {
        leave_alone(k);
    }
    if (c->origin.token.len > 0) {
        refresh(c);
        return;
    }
    struct pb_writer w = proxy__writer(c->p->alloc);
    proxy__put_unwrapped(&w, o->response,
                         proxy__field(proxy__field(o->response, TXN_RESPONSES), OP_RANGE));
    if (w.rc < 0) {
        proxy__fail(c, w.rc);
    } else {
        on_refreshed(c, &(struct outcome){.response = buf_bytes(&w.buf)});
    }
    buf_deinit(&w.buf);
}

/* Takes `txn`. */
static void send_txn(struct call *c, struct pb_writer *txn, struct forward_opts opts)
{
    opts.path = PATH_TXN;
    opts.request = buf_bytes(&txn->buf);
    if (txn->rc < 0) {
        proxy__fail(c, txn->rc);
    } else {
        proxy__forward_call(c, &opts);
    }
    buf_deinit(&txn->buf);
}

static void put_key_compare(struct pb_writer *w, struct bytes key, enum compare_target target,
                            int64_t value)
{
    size_t mark = pb_begin(w, TXN_COMPARE);
    put_operand(w, target, RESULT_EQUAL, value);
    pb_add_bytes(w, COMPARE_KEY, key);
    pb_end(w, mark);
}

/* A caller without a token takes the key and reads it in one transaction. For one with a token, the
 * proxy's user takes the key, and the caller's read follows. */
static void acquire(struct call *c, const struct leased *k, struct bytes full_key)
{
    static const struct forward_events EVENTS = {.end = on_acquired};
    const struct leasing *l = k->leasing;
    const struct key_range range = {.key = k->key};
    struct forward_opts opts = proxy__forward_opts(c, BYTES_EMPTY, &EVENTS);
    struct pb_writer w = proxy__writer(c->p->alloc);
    opts.read = false;
    opts.own = c->origin.token.len > 0;
    proxy__leasing_compare(&w, l, range, TARGET_CREATE, RESULT_EQUAL, 0);
    if (!opts.own) {
        put_key_compare(&w, full_key, TARGET_LEASE, 0);
        proxy__put_op(&w, TXN_SUCCESS, OP_RANGE, buf_bytes(&c->request));
    }
    size_t branch = pb_begin(&w, TXN_SUCCESS);
    size_t op = pb_begin(&w, OP_PUT);
    proxy__put_prefixed(&w, l->prefix, range, KEY_FIELD, END_FIELD);
    pb_add_number(&w, PUT_LEASE, l->session.lease);
    pb_end(&w, op);
    pb_end(&w, branch);
    if (!opts.own) proxy__put_op(&w, TXN_FAILURE, OP_RANGE, buf_bytes(&c->request));
    send_txn(c, &w, opts);
}

static void on_confirmed(void *arg, const struct outcome *o)
{
    struct call *c = arg;
    const struct key_range range = {.key = proxy__field(buf_bytes(&c->request), KEY_FIELD)};
    if (o->code == GRPC_OK && proxy__number(o->response, TXN_SUCCEEDED) == 0)
        proxy__leasing_forget(c->p->leasing, proxy__leasing_range(c->p, range), false);
    proxy__probed(c, o);
}

/* A caller with a token needs a member's permission. Asking for it by a comparison also finds a
 * write that could not be guarded (proxy_leasing_write.c), at no further cost. */
static void serve(struct call *c, const struct leased *k, struct key_range range)
{
    static const struct forward_events EVENTS = {.end = on_confirmed};
    const struct bytes value = buf_bytes(&k->value);
    if (c->origin.token.len > 0 && !c->permitted) {
        struct pb_writer w = proxy__writer(c->p->alloc);
        put_key_compare(&w, range.key, TARGET_MOD,
                        proxy__number(proxy__field(value, RANGE_KVS), KV_MOD_REVISION));
        send_txn(c, &w, proxy__forward_opts(c, BYTES_EMPTY, &EVENTS));
    } else if (proxy__may_serve(c, range, value, k->anonymous)) {
        proxy__complete(c, &(struct outcome){.response = value});
    }
}

static bool is_plain(const struct range_request *q)
{
    for (size_t i = 0; i < RANGE_FIELDS; i++) {
        if (q->numbers[i] != 0) return false;
    }
    return q->range.key.len > 0 && q->range.end.len == 0;
}

/* Returns the key's entry if a read may store its value now. */
static struct leased *readable(struct leasing *l, struct leased *k, struct bytes key)
{
    if (l->watch_next == 0 || proxy__leasing_is_written(l, key)) return NULL;
    if (k == NULL)
        return l->keys.count < KEYS_MAX && l->bytes < l->bytes_max ? leased_new(l, key) : NULL;
    return k->reader == NULL && !k->unwanted && k->quiet_until_ns <= proxy__now() ? k : NULL;
}

bool proxy__leasing_read(struct call *c, const struct range_request *q)
{
    struct leasing *l = c->p->leasing;
    const bool has_token = c->origin.token.len > 0;
    if (!is_plain(q) || (has_token && c->p->login == NULL) || has_prefix(q->range.key, l->prefix) ||
        !proxy__session_valid(&l->session))
        return false;
    struct bytes key = proxy__leasing_range(c->p, q->range).key;
    struct leased *k = map_bytes_get(&l->keys, key);
    if (k != NULL && k->value.len > 0) {
        serve(c, k, q->range);
        return true;
    }
    if (has_token && !c->permitted && (k == NULL || k->revision == 0)) {
        proxy__ask_permission(c, q->range); /* a key is taken only for a caller who may read it */
        return true;
    }
    k = readable(l, k, key);
    if (k == NULL) return false;
    k->reader = c;
    k->spoiled = false;
    c->state = k;
    if (k->revision == 0) {
        acquire(c, k, q->range.key);
    } else {
        refresh(c);
    }
    return true;
}

void proxy__leasing_read_drop(struct call *c)
{
    end_read(c, BYTES_EMPTY, true);
}

/* --- watching the leasing keys ---------------------------------------------------------------- */

static void on_event(struct leasing *l, struct bytes event)
{
    struct bytes kv = proxy__field(event, EVENT_KV);
    struct bytes key = without(proxy__field(kv, KEY_FIELD), l->prefix);
    struct leased *k = map_bytes_get(&l->keys, key);
    int64_t revision = proxy__number(kv, KV_MOD_REVISION);
    l->watch_next = revision + 1;
    if (k != NULL && revision < k->revision) return; /* of an earlier ownership */
    if (proxy__number(event, EVENT_TYPE) == EVENT_TYPE_DELETE) {
        if (k != NULL) leave_alone(k);
        return;
    }
    if (l->session.lease == 0 || proxy__number(kv, KV_LEASE) != l->session.lease ||
        !bytes_eq(proxy__field(kv, KV_VALUE), bytes_str(LEASING_REVOKE)))
        return;
    if (k == NULL) k = leased_new(l, key);
    if (k == NULL) {
        proxy__session_drop(&l->session);
        return;
    }
    k->revision = proxy__number(kv, KV_CREATE_REVISION);
    forget(k, true);
}

/* A watch reports an expired token in a response, so the call is not repeated by itself. */
static void note_refusal(struct leasing *l, struct bytes msg)
{
    struct proxy *p = l->session.p;
    uint64_t generation = 0;
    if (l->watch_refused) return;
    l->watch_refused = true;
    (void)proxy__own_token(p, &generation);
    proxy__token_refused(p, generation);
    proxy__warn(
        p, "the watch of the leasing keys was cancelled",
        &(struct outcome){.code = GRPC_CANCELED, .text = proxy__field(msg, WATCHED_REASON)});
}

static void on_watch_message(void *arg, struct bytes msg)
{
    struct leasing *l = arg;
    struct pb_reader r = pb_reader_of(msg);
    struct bytes event;
    if (proxy__number(msg, WATCHED_CANCELED) != 0) { /* requests to give up keys may be lost */
        note_refusal(l, msg);
        proxy__forward_cancel(&l->watch);
        l->failed = true;
        if (l->watch_next != 0) proxy__session_drop(&l->session);
        l->watch_next = 0;
        return;
    }
    l->watch_refused = false;
    if (l->watch_next == 0) l->watch_next = proxy__revision(msg) + 1;
    while (proxy__next(&r, WATCHED_EVENTS, &event))
        on_event(l, event);
}

static void on_watch_end(void *arg, const struct outcome *o)
{
    /* The tick resumes it. Meanwhile the keys stay ours, so writers wait and reads are correct. */
    ((struct leasing *)arg)->failed = true;
}

/* A watch continues after its client has ended its side. It must not stay at an isolated member:
 * the other members renew the lease, so writers would wait for as long as the partition lasts. */
static void start_watch(struct leasing *l)
{
    static const struct forward_events EVENTS = {.end = on_watch_end, .message = on_watch_message};
    struct pb_writer w = proxy__writer(l->session.p->alloc);
    size_t mark = pb_begin(&w, WATCH_CREATE);
    const struct key_range all = {.end = bytes_of("", 1)};
    proxy__put_prefixed(&w, l->prefix, all, KEY_FIELD, END_FIELD);
    pb_add_number(&w, CREATE_START, l->watch_next);
    pb_end(&w, mark);
    const struct forward_opts opts = {.path = PATH_WATCH,
                                      .kind = GRPC_SERVER_STREAM,
                                      .request = buf_bytes(&w.buf),
                                      .read = true,
                                      .own = true,
                                      .needs_leader = true,
                                      .events = &EVENTS,
                                      .arg = l};
    if (w.rc == 0) (void)proxy__forward(l->session.p, &opts, &l->watch);
    buf_deinit(&w.buf);
}

/* --- life ------------------------------------------------------------------------------------- */

/* An entry that a removal hides from this walk is found by the next. */
static void on_tick(void *arg)
{
    struct leasing *l = arg;
    uint64_t now = proxy__now();
    size_t at = 0;
    struct bytes key;
    void *value = NULL;
    if (!l->failed) backoff_reset(&l->pauses);
    loop_timer_start(l->tick, l->failed ? backoff_next_ms(&l->pauses) : TICK_MS, 0);
    l->failed = false;
    if (l->watch == NULL) start_watch(l);
    while (map_bytes_next(&l->keys, &at, &key, &value)) {
        struct leased *k = value;
        delete_if_unwanted(k);
        if (k->revision != 0 || k->reader != NULL || k->unwanted || k->quiet_until_ns > now)
            continue;
        (void)map_bytes_remove(&l->keys, key);
        leased_free(k);
    }
}

static void on_session(struct session *s)
{
    struct leasing *l = LIST_OBJECT(s, struct leasing, session);
    size_t at = 0;
    struct bytes key;
    void *k = NULL;
    while (map_bytes_next(&l->keys, &at, &key, &k))
        leased_free(k);
    if (s->lease == 0) { /* the next session has no use for older events */
        proxy__forward_cancel(&l->watch);
        l->watch_next = 0;
    }
    map_bytes_deinit(&l->keys);
    map_bytes_init(&l->keys, s->p->alloc, s->p->seed);
}

bool proxy__leasing_starting(const struct proxy *p)
{
    const struct leasing *l = p->leasing;
    return l != NULL && !l->session.refused && (l->watch_next == 0 || l->session.lease == 0);
}

int proxy__leasing_open(struct proxy *p)
{
    struct bytes outer = p->opts.key_prefix;
    struct bytes inner = p->opts.leasing_prefix;
    if (inner.len == 0) return 0;
    uint8_t *space = arena_new(&p->texts, outer.len + inner.len);
    struct leasing *l = p->leasing = space != NULL ? alloc_zero(p->alloc, sizeof *l) : NULL;
    if (l == NULL) return E_NOMEM;
    l->prefix = bytes_of(space, outer.len + inner.len);
    (void)proxy__store(outer, &space);
    (void)proxy__store(inner, &space);
    l->session = (struct session){.p = p, .ttl_s = SESSION_TTL_S, .changed = on_session};
    map_bytes_init(&l->keys, p->alloc, p->seed);
    list_init(&l->writes);
    l->bytes_max = proxy__memory_share(p, BYTES_MAX);
    backoff_init(&l->pauses, UINT64_C(2) * TICK_MS, TICK_MS_MAX, os_seed());
    int rc = loop_timer_open(p->loop, on_tick, l, &l->tick);
    if (rc == 0) loop_timer_start(l->tick, 0, 0);
    return rc < 0 ? rc : proxy__session_open(&l->session);
}

void proxy__leasing_reset(struct proxy *p)
{
    struct leasing *l = p->leasing;
    if (l == NULL) return;
    if (l->session.lease != 0) {
        proxy__session_drop(&l->session);
    } else {
        on_session(&l->session); /* the request for a lease continues */
    }
}

void proxy__leasing_stop(struct proxy *p)
{
    if (p->leasing != NULL) proxy__session_drop(&p->leasing->session);
}

void proxy__leasing_close(struct proxy *p)
{
    struct leasing *l = p->leasing;
    if (l == NULL) return;
    ASSERT(list_empty(&l->writes));
    on_session(&l->session);
    proxy__session_close(&l->session);
    proxy__forward_cancel(&l->watch);
    if (l->tick != NULL) loop_timer_close(l->tick);
    alloc_free(p->alloc, l, sizeof *l);
}
