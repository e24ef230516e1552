/* Requests /version from the peers. A handshake alone proves too little: with TLS 1.3 the other
 * side verifies our certificate after it, and upstream checks our address and the CRL later. */
#include "base/err.h"
#include "net/source.h"
#include "preflight/preflight_int.h"

struct round {
    struct loop *loop;
    size_t pending;
    enum preflight_outcome outcome;
    struct errmsg *why;
    struct probe {
        struct round *round;
        const struct net_address *address;
        struct net_conn *conn;
        bool opened;
    } probes[PREFLIGHT_URLS_MAX];
};

static void finish(struct probe *p, enum preflight_outcome outcome, const char *reason)
{
    struct round *r = p->round;
    if (outcome >= r->outcome) {
        r->outcome = outcome;
        errmsg_set(r->why, "peer %s: %s", p->address->place, reason);
    }
    net_close(p->conn);
    p->conn = NULL;
    if (--r->pending == 0 || outcome == PREFLIGHT_ACCEPTED) loop_stop(r->loop);
}

static void on_opened(void *arg)
{
    struct probe *p = arg;
    char request[NET_PLACE_BYTES_MAX + 64];
    (void)snprintf(request, sizeof request,
                   "GET /version HTTP/1.1\r\nHost: %s\r\nConnection: close\r\n\r\n",
                   p->address->unix_socket ? "localhost" : p->address->place);
    p->opened = true;
    (void)net_send(p->conn, bytes_str(request)); /* on an error, closed() follows */
}

static void on_received(void *arg, struct bytes data)
{
    finish(arg, PREFLIGHT_ACCEPTED, "it responded");
}

/* A TCP proxy before a stopped member closes the connection without a handshake. */
static void on_closed(void *arg, int rc, const char *why)
{
    struct probe *p = arg;
    if (rc == E_PROTO) {
        finish(p, PREFLIGHT_REFUSED, why);
    } else if (p->opened && p->address->tls && (rc == E_EOF || rc == E_CLOSED)) {
        finish(p, PREFLIGHT_DROPPED,
               "it closed the connection after the TLS handshake; its log has the reason, such as "
               "a certificate that is revoked or does not name this member's address");
    } else {
        finish(p, PREFLIGHT_UNREACHABLE, why);
    }
}

static void on_timeout(void *arg)
{
    struct round *r = arg;
    for (const struct probe *p = r->probes; p < r->probes + PREFLIGHT_URLS_MAX; p++) {
        if (p->conn == NULL || !net_is_connected(p->conn)) continue;
        enum preflight_outcome outcome = p->opened && p->address->tls ? PREFLIGHT_SILENT
                                                                      : PREFLIGHT_LISTENS;
        if (outcome > r->outcome) r->outcome = outcome;
    }
    loop_stop(r->loop);
}

static int dial(struct round *r, struct net *net, const struct preflight_opts *o,
                const struct net_address *address)
{
    static const struct net_handler HANDLER = {
        .opened = on_opened, .received = on_received, .closed = on_closed};
    const struct net_dial_opts opts = {.address = address, .tls = o->dialing};
    struct probe *p = &r->probes[r->pending++];
    *p = (struct probe){.round = r, .address = address};
    return net_dial(net, &opts, &HANDLER, p, &p->conn);
}

int preflight__probe(const struct preflight_opts *o, const struct preflight_urls *urls,
                     unsigned patience_s, struct errmsg *why)
{
    struct round r = {.outcome = PREFLIGHT_UNREACHABLE, .why = why};
    struct net *net = NULL;
    struct loop_timer *timer = NULL;
    errmsg_set(why, "no response within %u s", patience_s);
    int rc = loop_new(o->wal->alloc, &r.loop, why);
    if (rc == 0) rc = net_new(r.loop, o->wal->alloc, &net);
    if (rc == 0) rc = loop_timer_open(r.loop, on_timeout, &r, &timer);
    if (rc == 0) net_set_source(net, o->source);
    for (size_t i = 0; rc == 0 && i < urls->count; i++)
        rc = dial(&r, net, o, &urls->addresses[i]);
    if (rc == 0) {
        loop_timer_start(timer, patience_s * UINT64_C(1000), 0);
        loop_run(r.loop);
    }
    for (size_t i = 0; i < urls->count; i++)
        net_close(r.probes[i].conn);
    if (timer != NULL) loop_timer_close(timer);
    net_free(net);
    if (r.loop != NULL) loop_free(r.loop);
    return rc < 0 ? rc : (int)r.outcome;
}
