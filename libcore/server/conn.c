/* Sockets: what is read is fed to the protocol, what the protocol has made is written at the end of the round.
 *
 * Nothing waits on one connection: reads are a few per event, answers larger than a buffer go out in turns, and all times
 * (sniffing, keepalive, lingering) are in one heap with one timer. */
#include "server/conn.h"

#include "base/assert.h"
#include "base/err.h"
#include "base/map.h"
#include "gateway/gateway.h"
#include "grpc/grpc_away.h"
#include "grpc/grpc_pool.h"
#include "http1/cut_short.h"
#include "http1/sniff.h"
#include "net/half_close.h"
#include "node/node_admit.h"
#include "rpc/admit/away.h"
#include "server/bridge.h"
#include "v2/v2.h"

enum {
    WRITE_BYTES = 2 * GRPC_PULL_BYTES, /* seven frames, which nearly fill two offloaded segments */
    BACKLOG_BYTES = 4 * WRITE_BYTES,   /* about what watchers that catch up queue in a round */
    BULK_PER_ROUND = 2,                /* connections with more than a buffer to send */
    FEEDS_PER_SUBMIT =
        32,            /* at most; bounds how long a request waits for the others of its round */
    STALLED_MS = 2000, /* that an answer may lie unread while memory is at its limit */
    UNFINISHED_BYTES_MAX = 64 * 1024, /* of a request while memory is at its limit */
    HELD_BYTES = 16 * 1024,           /* beyond which a held connection is not read */
    SNIFF_TIMEOUT_MS = 10 * 1000,     /* for the bytes that tell the protocol */
    LINGER_MS = 10 * 1000 /* for a client to take the last bytes of a connection that is over */
};

struct conn {
    struct list link;       /* in the set */
    struct list dirty_link; /* in the set's dirty list, when `dirty` */
    struct list bulk_link;  /* in the set's bulk list, when `bulk` */
    struct heap_item timer; /* in the set's heap, by due_ns */
    struct conn_set *set;
    struct conn_face face;
    struct net_conn *net;
    struct grpc_conn *grpc;
    struct http1_conn *http;
    struct bridge *bridge; /* plain requests on `grpc`; only with TLS */
    uint64_t due_ns;
    uint64_t linger_ns; /* over, but not all is sent: closed then at the latest; GRPC_NEVER */
    bool dirty;
    bool bulk;
    bool in_event; /* it is written when the event was handled: no need to mark it */
    bool closing;  /* feed said that it is over: send what is left, then close */
    bool eof;      /* the client has ended its side */
    bool discards; /* all is sent; input is dropped until its end or linger_ns */
    uint8_t first[SNIFF_BYTES_MAX];
    size_t first_len;
    struct buf held; /* all input so far, while the connection waits for conn_set_release() */
    size_t unfinished_bytes; /* as node_admit_unfinished() has counted them */
    size_t http_queued;      /* of `http`, waiting in `net`; reported as sent once it has left */
    char remote[SOCK_TEXT_BYTES_MAX]; /* of the client; empty until a log line asks for it */
};

struct conn_set {
    struct loop *loop;
    struct net *net;
    const struct alloc *alloc;
    const struct clock *clock;
    struct conn_limits limits;
    const struct rpc_member *member;
    struct rpc_thread *rpc;
    struct gateway *gateway; /* NULL: turned off */
    struct v2 *v2;           /* NULL: turned off */
    struct list conns;
    struct list dirty;
    struct list
        bulk; /* have more than one buffer to send, and sockets that may take it: served in turn */
    struct task flush;
    bool flush_posted;
    unsigned feeds_held; /* since the last submit */
    bool draining;
    size_t count;
    atomic_size_t open;      /* the same as count, for other threads */
    atomic_bool only_renews; /* see conn_set_note_work() */
    struct heap timers;
    struct loop_timer *timer;
    struct map_u64 by_http; /* http1_conn pointer to its conn */
    uint8_t *pull_buffer;   /* lent to the connection being written */
};

static void conn_close(struct conn *c);
static void conn_write(struct conn *c);
static bool count_unfinished(struct conn *c);

/* --- timers -------------------------------------------------------------------------------------- */

static struct conn *conn_of_timer(const struct heap_item *item)
{
    return (struct conn *)(uintptr_t)((const char *)item - offsetof(struct conn, timer));
}

static bool due_before(const struct heap_item *a, const struct heap_item *b)
{
    return conn_of_timer(a)->due_ns < conn_of_timer(b)->due_ns;
}

static void arm_timer(struct conn_set *s)
{
    const struct heap_item *first = heap_first(&s->timers);
    if (first == NULL || conn_of_timer(first)->due_ns == GRPC_NEVER) {
        loop_timer_stop(s->timer);
        return;
    }
    uint64_t now = s->clock->mono_ns(s->clock->arg);
    uint64_t due = conn_of_timer(first)->due_ns;
    loop_timer_start(s->timer, due > now ? (due - now) / 1000000 + 1 : 1, 0);
}

/* Notes when the connection's protocol next wants to be called. */
static void set_due(struct conn *c, uint64_t due_ns)
{
    if (c->linger_ns < due_ns) due_ns = c->linger_ns;
    if (due_ns == c->due_ns) return;
    const struct heap_item *before = heap_first(&c->set->timers);
    uint64_t earliest = conn_of_timer(before)->due_ns;
    c->due_ns = due_ns;
    heap_update(&c->set->timers, &c->timer);
    if (due_ns < earliest || before == &c->timer) arm_timer(c->set);
}

static void conn_tick(struct conn *c, uint64_t now)
{
    if (c->grpc != NULL) {
        set_due(c, grpc_conn_tick(c->grpc, now));
    } else if (c->http != NULL) {
        set_due(c, http1_conn_tick(c->http, now));
    }
}

static void on_timer(void *arg)
{
    struct conn_set *s = arg;
    uint64_t now = s->clock->mono_ns(s->clock->arg);
    for (;;) {
        struct heap_item *first = heap_first(&s->timers);
        if (first == NULL || conn_of_timer(first)->due_ns > now) break;
        struct conn *c = conn_of_timer(first);
        if ((c->grpc == NULL && c->http == NULL) || c->linger_ns <= now) {
            conn_close(c); /* it never said what it speaks, or does not take our last words */
            continue;
        }
        c->due_ns = GRPC_NEVER;
        heap_update(&s->timers, &c->timer);
        conn_tick(c, now);
        conn_write(c);
    }
    arm_timer(s);
    rpc_thread_submit(s->rpc);
}

/* --- life ------------------------------------------------------------------------------------------ */

static void conn_close(struct conn *c)
{
    struct conn_set *s = c->set;
    if (c->unfinished_bytes > 0)
        (void)node_admit_unfinished(s->member->admit, &c->unfinished_bytes, 0);
    grpc_conn_free(c->grpc);
    bridge_free(c->bridge);
    buf_deinit(&c->held);
    if (c->http != NULL) {
        (void)map_u64_remove(&s->by_http, (uint64_t)(uintptr_t)c->http);
        http1_conn_free(c->http);
    }
    net_close(c->net); /* last: the protocols borrow its CommonName */
    if (c->dirty) list_remove(&c->dirty_link);
    if (c->bulk) list_remove(&c->bulk_link);
    heap_remove(&s->timers, &c->timer);
    list_remove(&c->link);
    alloc_free(s->alloc, c, sizeof *c);
    s->count--;
    atomic_store(&s->open, s->count);
}

/* --- writing -------------------------------------------------------------------------------------- */

/* What became of what a connection had to send. */
enum written { WRITTEN_ALL, WRITTEN_FULL, WRITTEN_PART, WRITTEN_BROKEN };

/* A connection may send a backlog as fast as that grows, unless others wait to write. Otherwise
 * its streams would fill megabytes of new memory beside an idle socket. */
static size_t turn_bytes(const struct conn *c)
{
    const bool alone = list_empty(&c->set->bulk) && list_empty(&c->set->dirty);
    const bool behind = grpc_conn_queued_bytes(c->grpc) > BACKLOG_BYTES;
    return alone && behind ? BACKLOG_BYTES : WRITE_BYTES / 2;
}

/* Writes what grpc makes, for one turn. A client that reads as fast as we write would otherwise
 * hold up the loop's other work for the whole of its response. */
static enum written write_grpc(struct conn *c)
{
    struct conn_set *s = c->set;
    size_t pulled = 0;
    while (net_queued(c->net) == 0) {
        if (pulled > turn_bytes(c)) return WRITTEN_PART;
        size_t len =
            grpc_conn_pull(c->grpc, s->pull_buffer, WRITE_BYTES, s->clock->mono_ns(s->clock->arg));
        if (len == 0) return grpc_conn_busy(c->grpc) ? WRITTEN_PART : WRITTEN_ALL;
        if (net_write(c->net, bytes_of(s->pull_buffer, len)) < 0) return WRITTEN_BROKEN;
        pulled += len;
    }
    return WRITTEN_FULL;
}

/* Writes in slices, so that a large response is not copied whole when the socket is full. */
static enum written write_http(struct conn *c)
{
    while (net_queued(c->net) == 0) {
        if (c->http_queued > 0) http1_conn_sent(c->http, c->http_queued);
        struct bytes out = http1_conn_out(c->http);
        c->http_queued = out.len < GRPC_PULL_BYTES ? out.len : GRPC_PULL_BYTES;
        if (out.len == 0) return WRITTEN_ALL;
        if (net_write(c->net, bytes_of(out.data, c->http_queued)) < 0) return WRITTEN_BROKEN;
    }
    return WRITTEN_FULL;
}

static void post_flush(struct conn_set *s)
{
    if (s->flush_posted) return;
    s->flush_posted = true;
    loop_post_end(s->loop, &s->flush);
}

/* Lets the connection write when its turn comes. */
static void mark_bulk(struct conn *c)
{
    struct conn_set *s = c->set;
    if (c->bulk) return;
    c->bulk = true;
    list_push_back(&s->bulk, &c->bulk_link);
    post_flush(s);
}

static bool is_done(const struct conn *c)
{
    if (c->closing) return true;
    if (c->grpc != NULL) return grpc_conn_done(c->grpc);
    return c->http != NULL && http1_conn_done(c->http);
}

/* An HTTP connection that closes after its response waits for a slow reader as any other does. */
static bool lingers(const struct conn *c)
{
    if (!is_done(c)) return false;
    return c->http == NULL || c->closing || c->set->draining || http1_conn_cut_short(c->http);
}

static bool may_read(const struct conn *c)
{
    if (c->eof || c->closing || c->held.len > HELD_BYTES) return false;
    if (c->grpc != NULL) return grpc_conn_want_read(c->grpc);
    return c->http == NULL || http1_conn_want_read(c->http);
}

/* Closes a connection that has sent all. Closing with input on its way would reset it, and a client
 * that reads only after it has sent its whole body would never see why that was refused. One
 * whose next call crosses the GOAWAY would not learn that its calls may be repeated. */
static void conn_finish(struct conn *c)
{
    const bool more_may_come = c->http != NULL ? http1_conn_cut_short(c->http)
                                               : c->grpc != NULL && grpc_conn_is_draining(c->grpc);
    if (!more_may_come || c->eof || c->set->draining) {
        conn_close(c);
        return;
    }
    if (c->linger_ns == GRPC_NEVER)
        c->linger_ns = c->set->clock->mono_ns(c->set->clock->arg) + LINGER_MS * 1000000ULL;
    c->discards = true;
    net_half_close(c->net);
    net_set_reading(c->net, true);
    set_due(c, c->linger_ns);
}

/* Sends what there is, then asks the loop for what is wanted next, or closes. `c` may be gone afterwards. */
static void conn_write(struct conn *c)
{
    if (c->unfinished_bytes > 0) (void)count_unfinished(c); /* a deadline may have ended some */
    enum written written = WRITTEN_ALL;
    if (c->dirty) list_remove(&c->dirty_link);
    if (c->bulk) list_remove(&c->bulk_link);
    c->dirty = c->bulk = false;
    uint64_t bridge_ns = GRPC_NEVER;
    if (c->bridge != NULL)
        bridge_ns = bridge_pump(c->bridge, c->set->clock->mono_ns(c->set->clock->arg));
    if (c->grpc != NULL) written = write_grpc(c);
    if (c->http != NULL) written = write_http(c);
    if (written == WRITTEN_BROKEN) {
        conn_close(c);
        return;
    }
    if (written == WRITTEN_ALL && is_done(c)) {
        conn_finish(c);
        return;
    }
    if (written == WRITTEN_PART) mark_bulk(c);
    uint64_t now = c->set->clock->mono_ns(c->set->clock->arg);
    if (lingers(c) && c->linger_ns == GRPC_NEVER) c->linger_ns = now + LINGER_MS * 1000000ULL;
    uint64_t due_ns = c->grpc != NULL ? grpc_conn_tick(c->grpc, now) : c->due_ns;
    net_set_reading(c->net, may_read(c));
    set_due(c, due_ns < bridge_ns ? due_ns : bridge_ns);
}

static void submit(struct conn_set *s)
{
    s->feeds_held = 0;
    rpc_thread_submit(s->rpc);
}

/* The requests of all connections that are ready go to raft together: each batch costs a message
 * to every follower and wakes two threads. */
static void submit_in_this_round(struct conn_set *s)
{
    if (!rpc_thread_fed(s->rpc)) return;
    if (++s->feeds_held < FEEDS_PER_SUBMIT) {
        post_flush(s);
    } else {
        submit(s);
    }
}

static void on_flush(struct task *task)
{
    struct conn_set *s =
        (struct conn_set *)(void *)((char *)task - offsetof(struct conn_set, flush));
    submit(s); /* first, so that the responses that it yields at once are written below */
    s->flush_posted = false;
    while (!list_empty(&s->dirty)) {
        struct list *at = list_pop_front(&s->dirty);
        struct conn *c = (struct conn *)(void *)((char *)at - offsetof(struct conn, dirty_link));
        if (c->http != NULL) conn_tick(c, s->clock->mono_ns(s->clock->arg)); /* held input */
        c->dirty = false;                                                    /* popped above */
        conn_write(c);
    }
    for (int i = 0; i < BULK_PER_ROUND && !list_empty(&s->bulk); i++) {
        struct list *at = list_pop_front(&s->bulk);
        struct conn *c = (struct conn *)(void *)((char *)at - offsetof(struct conn, bulk_link));
        c->bulk = false; /* popped above */
        conn_write(c);
    }
    if (!list_empty(&s->bulk)) post_flush(s);
    rpc_thread_submit(s->rpc); /* requests that were pipelined behind an answer */
}

static void mark_dirty(struct conn *c)
{
    struct conn_set *s = c->set;
    if (c->dirty || c->in_event) return;
    c->dirty = true;
    list_push_back(&s->dirty, &c->dirty_link);
    post_flush(s);
}

static void on_grpc_output(void *arg, struct grpc_conn *g)
{
    (void)arg;
    mark_dirty(grpc_conn_data(g));
}

static void on_remote(struct grpc_conn *g, char out[RPC_REMOTE_BYTES_MAX])
{
    struct conn *c = grpc_conn_data(g);
    _Static_assert((int)RPC_REMOTE_BYTES_MAX >= (int)SOCK_TEXT_BYTES_MAX, "an address fits");
    if (c->remote[0] == '\0') net_remote_text(c->net, c->remote);
    memcpy(out, c->remote, sizeof c->remote);
}

static struct bytes common_name(const struct conn *c)
{
    return c->set->limits.client_cert_auth ? net_common_name(c->net) : BYTES_EMPTY;
}

static struct bytes on_common_name(struct grpc_conn *g)
{
    return common_name(grpc_conn_data(g));
}

static void on_bridge_wake(void *owner)
{
    mark_dirty(owner);
}

static void on_http_output(void *arg, struct http1_conn *h)
{
    struct conn_set *s = arg;
    struct conn *c = map_u64_get(&s->by_http, (uint64_t)(uintptr_t)h);
    if (c != NULL) mark_dirty(c);
}

/* --- reading -------------------------------------------------------------------------------------- */

static const struct http1_handler *v3_handler(const struct conn_set *s)
{
    return s->gateway != NULL ? gateway_http(s->gateway) : rpc_thread_http(s->rpc, RPC_HTTP_CLIENT);
}

static const struct http1_handler *http_handler(const struct conn *c)
{
    const struct conn_set *s = c->set;
    if (c->face.http_kind != RPC_HTTP_CLIENT) return rpc_thread_http(s->rpc, c->face.http_kind);
    return s->v2 != NULL ? v2_http(s->v2) : v3_handler(s);
}

static struct http1_opts http_opts(const struct conn *c)
{
    struct http1_opts opts = c->set->limits.http;
    opts.identity = (struct http1_identity){net_is_tls(c->net), common_name(c), ""};
    _Static_assert(sizeof opts.identity.address >= SOCK_TEXT_BYTES_MAX, "an address fits");
    net_remote_text(c->net, opts.identity.address);
    return opts;
}

/* As in upstream, HTTP/2 carries plain requests only with TLS, and such a connection has no limit
 * on how often the client pings. */
static int begin_grpc(struct conn *c, uint64_t now)
{
    struct conn_set *s = c->set;
    bool bridged = c->face.http && net_is_tls(c->net);
    if (!c->face.grpc && !bridged) return E_PROTO;
    struct grpc_conn_opts opts = s->limits.grpc;
    opts.pool = rpc_thread_pool(s->rpc);
    if (bridged) {
        opts.keepalive_min_time_ns = 0;
        opts.keepalive_without_calls = true;
    }
    c->grpc = grpc_conn_new(&opts, rpc_thread_grpc(s->rpc), now);
    if (c->grpc == NULL) return E_NOMEM;
    grpc_conn_set_data(c->grpc, c);
    if (s->draining) grpc_conn_drain(c->grpc, now);
    if (c->face.grpc && rpc_sends_away(s->rpc))
        grpc_conn_delay_settings(c->grpc, RPC_AWAY_DELAY_NS);
    if (!bridged) return 0;
    const struct bridge_opts bridge = {.alloc = s->alloc,
                                       .http = http_opts(c),
                                       .handler = http_handler(c),
                                       .all = !c->face.grpc,
                                       .owners = &s->by_http,
                                       .owner = c,
                                       .wake = on_bridge_wake};
    c->bridge = bridge_new(c->grpc, &bridge, now);
    return c->bridge == NULL ? E_NOMEM : 0;
}

static int begin_http(struct conn *c, uint64_t now)
{
    struct conn_set *s = c->set;
    if (!c->face.http) return E_PROTO;
    int rc = map_u64_reserve(&s->by_http, 1);
    if (rc < 0) return rc;
    const struct http1_opts opts = http_opts(c);
    c->http = http1_conn_new(s->alloc, &opts, http_handler(c), now);
    if (c->http == NULL) return E_NOMEM;
    if (s->draining) http1_conn_drain(c->http);
    return map_u64_put(&s->by_http, (uint64_t)(uintptr_t)c->http, c);
}

static void feed_protocol(struct conn *c, struct bytes data, uint64_t now)
{
    c->closing = (c->grpc != NULL ? grpc_conn_feed(c->grpc, data.data, data.len, now)
                                  : http1_conn_feed(c->http, data.data, data.len, now)) < 0;
}

/* Gathers the first bytes until they tell the protocol, then hands them on. */
static int sniff(struct conn *c, struct bytes data, uint64_t now)
{
    size_t room = sizeof c->first - c->first_len;
    size_t n = data.len < room ? data.len : room;
    memcpy(c->first + c->first_len, data.data, n);
    c->first_len += n;
    int rc = 0;
    switch (sniff_bytes(bytes_of(c->first, c->first_len))) {
    case SNIFF_MORE: return 0;
    case SNIFF_TLS: return E_PROTO;
    case SNIFF_HTTP2: rc = begin_grpc(c, now); break;
    case SNIFF_HTTP1: rc = begin_http(c, now); break;
    }
    if (rc < 0) return rc;
    feed_protocol(c, bytes_of(c->first, c->first_len), now);
    if (data.len > n && !c->closing) feed_protocol(c, bytes_of(data.data + n, data.len - n), now);
    return 0;
}

/* A held connection is still read, so that it is closed when its client gives up. */
static bool must_wait(const struct conn *c, struct bytes data)
{
    const struct bytes asks = bytes_str("GET /metrics ");
    const atomic_bool *holds = c->set->limits.holds;
    if (c->held.len > 0) return true;
    if (holds == NULL || !atomic_load(holds) || !conn_serves_clients(c->face)) return false;
    return data.len < asks.len || memcmp(data.data, asks.data, asks.len) != 0;
}

static int feed(struct conn *c, struct bytes data)
{
    uint64_t now = c->set->clock->mono_ns(c->set->clock->arg);
    if (c->bridge != NULL) bridge_set_time(c->bridge, now);
    if (c->grpc != NULL || c->http != NULL) {
        feed_protocol(c, data, now);
        return 0;
    }
    if (!must_wait(c, data)) return sniff(c, data, now);
    set_due(c, GRPC_NEVER);
    return buf_put_bytes(&c->held, data);
}

/* Ends an input event: sends what is ready, and sees to it that the new requests are submitted. */
static void after_input(struct conn *c, bool broken)
{
    struct conn_set *s = c->set;
    if (broken) {
        conn_close(c);
    } else {
        if (c->http != NULL) conn_tick(c, s->clock->mono_ns(s->clock->arg));
        c->in_event = false; /* what comes up while writing needs another round */
        conn_write(c);
    }
    submit_in_this_round(s);
}

static size_t unfinished_http_bytes(const struct conn *c)
{
    if (c->bridge != NULL) return bridge_unfinished_bytes(c->bridge);
    return c->http != NULL ? http1_conn_unfinished_bytes(c->http) : 0;
}

/* Returns false if memory is too short for the connection's unfinished requests. */
static bool count_unfinished(struct conn *c)
{
    if (!node_admit_has_limits(c->set->member->admit)) return true;
    const size_t bytes = c->grpc != NULL ? grpc_conn_unfinished_bytes(c->grpc) : 0;
    return node_admit_unfinished(c->set->member->admit, &c->unfinished_bytes,
                                 bytes + unfinished_http_bytes(c));
}

/* Unfinished requests are limited per connection, so many connections could exhaust memory with
 * them. */
static void shed_unfinished(struct conn *c)
{
    const struct rpc_member *m = c->set->member;
    if (m->shed == NULL || (count_unfinished(c) && atomic_load(m->shed) != RPC_SHED_GROWTH)) return;
    const struct bytes why = bytes_str(err_text(E_MEMORY_LIMIT));
    size_t refused = 0;
    if (c->grpc != NULL) refused += grpc_conn_refuse_unfinished(c->grpc, UNFINISHED_BYTES_MAX, why);
    if (c->bridge != NULL) refused += bridge_refuse_unfinished(c->bridge, UNFINISHED_BYTES_MAX);
    if (c->http != NULL && http1_conn_unfinished_bytes(c->http) > UNFINISHED_BYTES_MAX) {
        http1_conn_refuse_unfinished(c->http);
        refused++;
    }
    if (refused > 0) mark_dirty(c);
    atomic_fetch_add(m->sheds, refused);
    (void)count_unfinished(c);
}

static void on_received(void *arg, struct bytes data)
{
    struct conn *c = arg;
    if (c->discards) return;
    c->in_event = true;
    const bool broken = feed(c, data) < 0;
    if (!broken) shed_unfinished(c);
    after_input(c, broken);
}

/* Only an HTTP/1 client may end its side and still wait for a response. */
static void on_eof(void *arg)
{
    struct conn *c = arg;
    c->in_event = true;
    c->eof = true;
    if (c->http != NULL) http1_conn_eof(c->http);
    after_input(c, c->http == NULL);
}

/* The socket was full: the connection continues in its turn. */
static void on_drained(void *arg)
{
    mark_bulk(arg);
}

static void on_closed(void *arg, int rc, const char *why)
{
    after_input(arg, true);
}

static const struct net_handler handler = {
    .received = on_received, .drained = on_drained, .eof = on_eof, .closed = on_closed};

/* --- the set ---------------------------------------------------------------------------------------- */

void conn_set_add(struct conn_set *s, int fd, struct conn_face face)
{
    struct conn *c = s->draining ? NULL : alloc_zero(s->alloc, sizeof *c);
    if (c == NULL || heap_reserve(&s->timers, 1) < 0) {
        alloc_free(s->alloc, c, sizeof *c);
        sock_close(fd);
        return;
    }
    if (net_accept(s->net, fd, &face.accept, &handler, c, &c->net) < 0) {
        alloc_free(s->alloc, c, sizeof *c);
        return;
    }
    c->set = s;
    c->face = face;
    buf_init(&c->held, s->alloc, HELD_BYTES + NET_READ_BYTES);
    uint64_t wait_ms = SNIFF_TIMEOUT_MS + (face.accept.tls != NULL ? NET_HANDSHAKE_TIMEOUT_MS : 0);
    c->due_ns = s->clock->mono_ns(s->clock->arg) + wait_ms * 1000000ULL;
    c->linger_ns = GRPC_NEVER;
    list_push_back(&s->conns, &c->link);
    (void)heap_push(&s->timers, &c->timer);
    if (heap_first(&s->timers) == &c->timer) arm_timer(s);
    s->count++;
    atomic_store(&s->open, s->count);
}

static int set_init(struct conn_set *s, const struct rpc_member *member)
{
    int rc = rpc_thread_new(member, s->loop, s->alloc, on_grpc_output, s, &s->rpc);
    if (rc < 0) return rc;
    rpc_thread_on_http_output(s->rpc, on_http_output, s);
    rpc_thread_on_remote(s->rpc, on_remote);
    const struct gateway_opts gateway = {.rpc = s->rpc,
                                         .loop = s->loop,
                                         .alloc = s->alloc,
                                         .log = member->log,
                                         .message_bytes_max = s->limits.grpc.recv_bytes_max};
    if (s->limits.gateway && gateway_new(&gateway, &s->gateway) < 0) return E_NOMEM;
    const struct v2_opts v2 = {s->limits.v2, member, s->rpc, s->loop, v3_handler(s)};
    if (s->limits.v2 != NULL && v2_new(&v2, &s->v2) < 0) return E_NOMEM;
    s->pull_buffer = alloc_new(s->alloc, WRITE_BYTES);
    if (s->pull_buffer == NULL || net_new(s->loop, s->alloc, &s->net) < 0) return E_NOMEM;
    net_log_refusals(s->net, member->log, "rejected connection on client endpoint");
    rpc_thread_on_common_name(s->rpc, on_common_name);
    return loop_timer_open(s->loop, on_timer, s, &s->timer);
}

int conn_set_new(struct loop *loop, const struct alloc *alloc, const struct clock *clock,
                 const struct rpc_member *member, const struct conn_limits *limits,
                 struct conn_set **out)
{
    struct conn_set *s = alloc_zero(alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    s->loop = loop;
    s->alloc = alloc;
    s->clock = clock;
    s->limits = *limits;
    s->member = member;
    s->flush.run = on_flush;
    list_init(&s->conns);
    list_init(&s->dirty);
    list_init(&s->bulk);
    heap_init(&s->timers, alloc, due_before);
    map_u64_init(&s->by_http, alloc, 0);
    int rc = set_init(s, member);
    if (rc < 0) {
        conn_set_free(s);
        return rc;
    }
    *out = s;
    return 0;
}

void conn_set_release(struct conn_set *s)
{
    struct list *next = NULL;
    for (struct list *at = s->conns.next; at != &s->conns; at = next) {
        next = at->next;
        struct conn *c = LIST_OBJECT(at, struct conn, link);
        struct buf held = c->held;
        if (held.len == 0) continue;
        c->held = BUF_EMPTY;
        set_due(c, s->clock->mono_ns(s->clock->arg) + SNIFF_TIMEOUT_MS * 1000000ULL);
        on_received(c, buf_bytes(&held));
        buf_deinit(&held);
    }
}

void conn_set_drain(struct conn_set *s)
{
    uint64_t now = s->clock->mono_ns(s->clock->arg);
    s->draining = true;
    v2_drain(s->v2);
    rpc_thread_drain(s->rpc);
    struct list *next = NULL;
    for (struct list *at = s->conns.next; at != &s->conns; at = next) {
        next = at->next;
        struct conn *c = (struct conn *)(void *)at;
        if (c->grpc != NULL) grpc_conn_drain(c->grpc, now);
        if (c->http != NULL) http1_conn_drain(c->http);
        if (c->grpc == NULL && c->http == NULL) c->closing = true;
        mark_dirty(c);
    }
}

static bool is_idle(const struct conn *c)
{
    return c->grpc != NULL && grpc_conn_call_count(c->grpc) == 0 &&
           grpc_conn_queued_bytes(c->grpc) == 0 && net_queued(c->net) == 0;
}

void conn_set_health_changed(struct conn_set *s)
{
    rpc_thread_health_changed(s->rpc);
}

void conn_set_shed_stalled(struct conn_set *s)
{
    uint64_t now = s->clock->mono_ns(s->clock->arg);
    struct list *next = NULL;
    for (struct list *at = s->conns.next; at != &s->conns; at = next) {
        next = at->next;
        struct conn *c = (struct conn *)(void *)at;
        if (c->grpc != NULL && grpc_conn_reset_stalled(c->grpc, now, STALLED_MS * 1000000ULL) > 0)
            mark_dirty(c);
        bool stalled = c->http != NULL && http1_conn_stalled(c->http, now, STALLED_MS * 1000000ULL);
        shed_unfinished(c);
        if (stalled) conn_close(c);
    }
}

void conn_set_trim(struct conn_set *s)
{
    rpc_thread_trim(s->rpc);
}

void conn_set_close_idle(struct conn_set *s)
{
    struct list *next = NULL;
    for (struct list *at = s->conns.next; at != &s->conns; at = next) {
        next = at->next;
        struct conn *c = (struct conn *)(void *)at;
        if (is_idle(c)) conn_close(c);
    }
}

void conn_set_note_work(struct conn_set *s)
{
    size_t calls = 0;
    for (const struct list *at = s->conns.next; at != &s->conns; at = at->next) {
        const struct conn *c = LIST_OBJECT(at, const struct conn, link);
        const size_t open = c->grpc != NULL ? grpc_conn_call_count(c->grpc) : 0;
        calls += open > 0 ? open : !is_idle(c);
    }
    atomic_store(&s->only_renews, calls <= rpc_thread_keepalives(s->rpc));
}

bool conn_set_has_work(const struct conn_set *s)
{
    return !atomic_load(&s->only_renews);
}

void conn_set_end_keepalives(struct conn_set *s)
{
    rpc_thread_end_keepalives(s->rpc);
}

void conn_set_close(struct conn_set *s)
{
    s->draining = true;
    while (!list_empty(&s->conns))
        conn_close((struct conn *)(void *)s->conns.next);
    v2_drain(s->v2);
}

size_t conn_set_pending(const struct conn_set *s)
{
    return rpc_thread_pending(s->rpc);
}

size_t conn_set_open(const struct conn_set *s)
{
    return atomic_load(&s->open);
}

struct rpc_thread *conn_set_rpc(const struct conn_set *s)
{
    return s->rpc;
}

void conn_set_free(struct conn_set *s)
{
    if (s == NULL) return;
    ASSERT(s->count == 0);
    if (s->timer != NULL) loop_timer_close(s->timer);
    heap_deinit(&s->timers);
    map_u64_deinit(&s->by_http);
    net_free(s->net);
    alloc_free(s->alloc, s->pull_buffer, WRITE_BYTES);
    v2_free(s->v2);
    gateway_free(s->gateway);
    rpc_thread_free(s->rpc);
    alloc_free(s->alloc, s, sizeof *s);
}
