/* The relay's connections. A side is not read while the other side has bytes queued, so a link
 * holds at most one read per direction. The client is not read before an endpoint has accepted, so
 * trying another endpoint loses nothing. */
#include "relay/relay.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/list.h"

enum { DIAL_TIMEOUT_MS = 5000 };

struct link;

struct side {
    struct link *link;
    struct side *other;
    struct net_conn *conn; /* NULL: not dialled, or ended */
};

/* A client's connection and the one to its endpoint. */
struct link {
    struct list in_relay;
    struct relay *relay;
    struct side client;
    struct side member;
    size_t endpoint; /* the index of the one that is dialled */
    bool tried[RELAY_ENDPOINTS_MAX];
};

/* A connection that only tests whether an inactive endpoint is back. */
struct probe {
    struct relay *relay;
    struct relay_endpoint *endpoint;
    struct net_conn *conn;
};

struct relay {
    struct relay_opts opts;
    struct relay_picker picker;
    struct net *net;
    struct net_listener *listener;
    struct loop_timer *probe_timer;
    struct list links;
    size_t link_count;
    struct probe probes[RELAY_ENDPOINTS_MAX];
};

/* --- the state of endpoints ------------------------------------------------------------------- */

static void activate(const struct relay *r, struct relay_endpoint *e)
{
    if (e->inactive) LOG(r->opts.log, LOG_INFO, "activated", LOGF_STR("address", e->address.place));
    e->inactive = false;
}

static void log_inactive(const struct relay *r, const char *message, const struct relay_endpoint *e,
                         const char *why)
{
    LOG(r->opts.log, LOG_WARN, message, LOGF_STR("address", e->address.place),
        LOGF_DURATION("interval", (int64_t)r->opts.retry_delay_ms * 1000000),
        LOGF_STR("error", why));
}

static int dial(const struct relay *r, const struct relay_endpoint *e,
                const struct net_handler *handler, void *arg, struct net_conn **out)
{
    const struct net_dial_opts opts = {.address = &e->address, .timeout_ms = DIAL_TIMEOUT_MS};
    return net_dial(r->net, &opts, handler, arg, out);
}

static void probe_end(struct probe *p)
{
    net_close(p->conn);
    p->conn = NULL;
}

static void on_probe_opened(void *arg)
{
    struct probe *p = arg;
    activate(p->relay, p->endpoint);
    probe_end(p);
}

static void on_probe_closed(void *arg, int rc, const char *why)
{
    struct probe *p = arg;
    log_inactive(p->relay, "failed to activate endpoint (stay inactive for another interval)",
                 p->endpoint, why);
    probe_end(p);
}

static void ignore_input(void *arg, struct bytes data)
{
}

static void on_probe_time(void *arg)
{
    static const struct net_handler HANDLER = {
        .opened = on_probe_opened, .received = ignore_input, .closed = on_probe_closed};
    struct relay *r = arg;
    for (size_t i = 0; i < r->picker.count; i++) {
        struct probe *p = &r->probes[i];
        /* Without memory for the dial, the next interval tries again. */
        if (p->endpoint->inactive && p->conn == NULL)
            (void)dial(r, p->endpoint, &HANDLER, p, &p->conn);
    }
}

/* --- forwarding ------------------------------------------------------------------------------- */

static void link_free(struct link *l)
{
    struct relay *r = l->relay;
    net_close(l->client.conn);
    net_close(l->member.conn);
    list_remove(&l->in_relay);
    r->link_count--;
    alloc_free(r->opts.alloc, l, sizeof *l);
}

static void on_received(void *arg, struct bytes data)
{
    struct side *from = arg;
    (void)net_write(from->other->conn, data); /* a failure arrives as closed() */
    if (net_queued(from->other->conn) > 0) net_set_reading(from->conn, false);
}

static void on_drained(void *arg)
{
    struct side *to = arg;
    if (to->other->conn == NULL) {
        link_free(to->link);
    } else {
        net_set_reading(to->other->conn, true);
    }
}

static void on_closed(void *arg, int rc, const char *why)
{
    struct side *ended = arg;
    struct net_conn *other = ended->other->conn;
    if (other == NULL || net_queued(other) == 0) {
        link_free(ended->link);
        return;
    }
    net_close(ended->conn);
    ended->conn = NULL;
    net_set_reading(other, false); /* on_drained() ends the link */
}

static const struct net_handler FORWARD = {
    .received = on_received, .drained = on_drained, .closed = on_closed};

/* --- connecting ------------------------------------------------------------------------------- */

static void try_next(struct link *l);

static void on_dialled(void *arg)
{
    struct link *l = arg;
    activate(l->relay, &l->relay->picker.endpoints[l->endpoint]);
    net_set_handler(l->member.conn, &FORWARD, &l->member);
    net_set_reading(l->client.conn, true);
}

static void on_dial_failed(void *arg, int rc, const char *why)
{
    struct link *l = arg;
    struct relay_endpoint *e = &l->relay->picker.endpoints[l->endpoint];
    bool own_fault = rc == E_FILES || rc == E_NOMEM || rc == E_BUSY;
    if (!e->inactive && !own_fault) {
        e->inactive = true;
        log_inactive(l->relay, "deactivated endpoint", e, why);
    }
    net_close(l->member.conn);
    l->member.conn = NULL;
    try_next(l);
}

static void try_next(struct link *l)
{
    static const struct net_handler HANDLER = {
        .opened = on_dialled, .received = ignore_input, .closed = on_dial_failed};
    struct relay *r = l->relay;
    l->endpoint = relay_pick(&r->picker, l->tried);
    if (l->endpoint < r->picker.count) {
        l->tried[l->endpoint] = true;
        if (dial(r, &r->picker.endpoints[l->endpoint], &HANDLER, l, &l->member.conn) == 0) return;
    }
    link_free(l);
}

static void on_accepted(void *arg, int fd)
{
    struct relay *r = arg;
    struct link *l = alloc_zero(r->opts.alloc, sizeof *l);
    if (l == NULL) {
        sock_close(fd);
        return;
    }
    l->relay = r;
    l->client = (struct side){.link = l, .other = &l->member};
    l->member = (struct side){.link = l, .other = &l->client};
    list_push_back(&r->links, &l->in_relay);
    r->link_count++;
    const struct net_accept_opts opts = {.opaque = true};
    if (net_accept(r->net, fd, &opts, &FORWARD, &l->client, &l->client.conn) < 0) {
        link_free(l);
        return;
    }
    net_set_reading(l->client.conn, false);
    try_next(l);
}

static bool is_full(void *arg)
{
    const struct relay *r = arg;
    return r->link_count >= r->opts.connections_max;
}

/* --- life ------------------------------------------------------------------------------------- */

static int start(struct relay *r, struct loop *loop, struct errmsg *em)
{
    static const struct net_listener_handler HANDLER = {on_accepted, is_full};
    struct net_address address = {.unix_socket = false};
    (void)snprintf(address.place, sizeof address.place, "%s", r->opts.listen);
    int rc = net_listen(r->opts.alloc, &address, NULL, &r->listener, em);
    if (rc == 0) rc = net_new(loop, r->opts.alloc, &r->net);
    if (rc == 0) rc = loop_timer_open(loop, on_probe_time, r, &r->probe_timer);
    if (rc == 0) rc = net_listener_start(r->listener, loop, &HANDLER, r);
    if (rc == 0) loop_timer_start(r->probe_timer, r->opts.retry_delay_ms, r->opts.retry_delay_ms);
    return rc;
}

int relay_open(const struct relay_opts *opts, struct loop *loop, struct relay **out,
               struct errmsg *em)
{
    ASSERT(opts->endpoint_count > 0);
    ASSERT(opts->endpoint_count <= RELAY_ENDPOINTS_MAX);
    ASSERT(opts->retry_delay_ms > 0);
    struct relay *r = alloc_zero(opts->alloc, sizeof *r);
    if (r == NULL) return E_NOMEM;
    r->opts = *opts;
    r->picker = (struct relay_picker){.endpoints = opts->endpoints, .count = opts->endpoint_count};
    prng_init(&r->picker.prng, opts->seed);
    list_init(&r->links);
    for (size_t i = 0; i < opts->endpoint_count; i++)
        r->probes[i] = (struct probe){.relay = r, .endpoint = &opts->endpoints[i]};
    int rc = start(r, loop, em);
    if (rc < 0) {
        relay_close(r);
        return rc;
    }
    *out = r;
    return 0;
}

void relay_close(struct relay *r)
{
    if (r == NULL) return;
    net_listener_close(r->listener);
    loop_timer_close(r->probe_timer);
    while (!list_empty(&r->links))
        link_free(LIST_OBJECT(list_pop_front(&r->links), struct link, in_relay));
    for (size_t i = 0; i < r->picker.count; i++)
        probe_end(&r->probes[i]);
    net_free(r->net);
    alloc_free(r->opts.alloc, r, sizeof *r);
}
