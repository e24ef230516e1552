/* Dialling. Where the environment names a proxy, the tunnel has a head start; the direct route
 * begins when the tunnel has failed or is slow, and the first route to connect wins.
 * After a tunnel that led nowhere, the direct route has the head start. */
#include <string.h>

#include "base/err.h"
#include "net/route_int.h"
#include "net/source.h"

static const uint64_t PROXY_REPORT_NS = 60ULL * 1000 * 1000 * 1000; /* between two reports */

enum route_state { ROUTE_UNUSED, ROUTE_RUNNING, ROUTE_FAILED };

struct net_dial {
    struct net_conn *conn;
    struct net_address address;
    struct net_connector direct;
    enum route_state direct_state, tunnel_state;
    int direct_rc;
    const char *proxy;         /* its URL, in the environment; NULL for none */
    struct net_tunnel *tunnel; /* NULL without a proxy */
    struct errmsg tunnel_failure;
    struct loop_timer *head_start;
};

uint64_t net_lookup_ms(const struct net_conn *c)
{
    const struct net_dial *d = c->dial;
    if (d == NULL) return c->lookup_ms;
    uint64_t direct_ms = net__connector_lookup_ms(&d->direct);
    uint64_t proxy_ms = d->tunnel != NULL ? net__connector_lookup_ms(&d->tunnel->connector) : 0;
    return direct_ms > proxy_ms ? direct_ms : proxy_ms;
}

bool net_is_resolving(const struct net_conn *c)
{
    const struct net_dial *d = c->dial;
    if (d == NULL) return false;
    return d->direct.lookup != NULL || (d->tunnel != NULL && d->tunnel->connector.lookup != NULL);
}

void net__dial_free(struct net_conn *c)
{
    struct net_dial *d = c->dial;
    if (d == NULL) return;
    c->lookup_ms = (uint32_t)net_lookup_ms(c);
    net__connector_close(&d->direct);
    if (d->tunnel != NULL) net__tunnel_close(d->tunnel);
    loop_timer_close(d->head_start);
    alloc_free(c->net->alloc, d->tunnel, sizeof *d->tunnel);
    alloc_free(c->net->alloc, d, sizeof *d);
    c->dial = NULL;
}

static void succeed(struct net_dial *d, int fd, bool direct)
{
    struct net_conn *c = d->conn;
    if (d->proxy != NULL) {
        c->route.kind = direct ? NET_ROUTE_DIRECT : NET_ROUTE_TUNNEL;
        c->route.opened_ns = loop_now_ns(c->net->loop);
    }
    net__dial_free(c);
    int rc = net__attach(c, fd);
    if (rc < 0) (void)net__fail(c, rc, NULL);
}

static void give_up(struct net_dial *d)
{
    struct errmsg em = d->direct.found.em;
    if (d->tunnel != NULL)
        errmsg_set(&em, "%s (proxy: %s)", d->direct.found.em.text, d->tunnel_failure.text);
    (void)net__fail(d->conn, d->direct_rc, em.text);
    net__dial_free(d->conn);
}

/* --- the two routes --------------------------------------------------------------------------- */

void net_log_proxy_failure(const struct log *log, const char *proxy, const char *why)
{
    LOG(log, LOG_WARN, "the proxy has failed; connected directly", LOGF_STR("proxy", proxy),
        LOGF_STR("error", why),
        LOGF_STR("advice", "list the host in NO_PROXY, or correct HTTPS_PROXY or HTTP_PROXY"));
}

static void report_proxy(const struct net_dial *d)
{
    const struct net_conn *c = d->conn;
    uint64_t now_ns = loop_now_ns(c->net->loop);
    if (c->handler->proxy_failed == NULL) return;
    if (!log_limit_admit(&c->net->proxy_reports, now_ns, PROXY_REPORT_NS, 1)) return;
    const char *why = d->tunnel_failure.text;
    if (d->tunnel_state == ROUTE_RUNNING) why = "no response in time";
    if (d->tunnel_state == ROUTE_UNUSED) {
        why = "the target did not accept a connection through its tunnel";
        (void)net__proxy_parse(d->proxy, d->address.proxy, &d->tunnel->proxy, NULL);
    }
    c->handler->proxy_failed(c->arg, d->tunnel->proxy.address.place, why);
}

static void start_direct(struct net_dial *d)
{
    d->direct_rc = net__connector_start(&d->direct, &d->address);
    d->direct_state = d->direct_rc == 0 ? ROUTE_RUNNING : ROUTE_FAILED;
    if (d->direct_rc < 0) net__connector_close(&d->direct);
}

static void start_tunnel(struct net_dial *d)
{
    int rc = net__tunnel_start(d->tunnel, d->proxy, &d->address, &d->tunnel_failure);
    d->tunnel_state = rc == 0 ? ROUTE_RUNNING : ROUTE_FAILED;
    if (rc < 0) net__tunnel_close(d->tunnel);
}

/* Starts each route that is still unused, and ends the dial if all have failed. */
static void start_others(void *arg)
{
    struct net_dial *d = arg;
    if (d->direct_state == ROUTE_UNUSED) start_direct(d);
    if (d->tunnel != NULL && d->tunnel_state == ROUTE_UNUSED) start_tunnel(d);
    if (d->direct_state == ROUTE_FAILED && d->tunnel_state != ROUTE_RUNNING) give_up(d);
}

static void on_direct(void *arg, int result, const char *why)
{
    struct net_dial *d = arg;
    if (result < 0) {
        d->direct_state = ROUTE_FAILED;
        d->direct_rc = result;
        start_others(d);
        return;
    }
    if (d->tunnel != NULL) report_proxy(d);
    succeed(d, result, true);
}

static void on_tunnel(void *arg, int result, const char *why)
{
    struct net_dial *d = arg;
    if (result >= 0) {
        succeed(d, result, false);
        return;
    }
    d->tunnel_state = ROUTE_FAILED;
    errmsg_set(&d->tunnel_failure, "%s", why);
    start_others(d);
}

static int make_tunnel(struct net_dial *d, const char *proxy)
{
    struct net *n = d->conn->net;
    d->proxy = proxy;
    d->conn->route.target = net__target_of(&d->address);
    d->tunnel = alloc_new(n->alloc, sizeof *d->tunnel);
    if (d->tunnel == NULL) return E_NOMEM;
    *d->tunnel = (struct net_tunnel){
        .net = n, .timeout_ms = NET_DIAL_TIMEOUT_MS, .done = on_tunnel, .arg = d};
    return loop_timer_open(n->loop, start_others, d, &d->head_start);
}

static void start_preferred(struct net_dial *d)
{
    loop_timer_start(d->head_start, NET_HEAD_START_MS, 0);
    if (net__is_dead_end(d->conn)) {
        start_direct(d);
    } else {
        start_tunnel(d);
    }
    if (d->direct_state == ROUTE_FAILED || d->tunnel_state == ROUTE_FAILED) start_others(d);
}

/* --- the dial --------------------------------------------------------------------------------- */

/* The name that the server's certificate must have. As in upstream, that of a unix socket is its
 * file's name without a port. */
static struct bytes host_of(const struct net_address *a)
{
    const char *slash = a->unix_socket ? strrchr(a->place, '/') : NULL;
    struct bytes host = bytes_str(slash != NULL ? slash + 1 : a->place);
    struct bytes port;
    (void)sock_split_host_port(host, &host, &port, NULL);
    return host;
}

void net_set_source(struct net *n, const struct sock_addr *source)
{
    n->source = source;
}

static int dial_new(struct net_conn *c, const struct net_dial_opts *opts)
{
    struct net_dial *d = alloc_zero(c->net->alloc, sizeof *d);
    if (d == NULL) return E_NOMEM;
    d->conn = c;
    d->address = *opts->address;
    d->direct.net = c->net;
    d->direct.timeout_ms = opts->timeout_ms != 0 ? opts->timeout_ms : NET_DIAL_TIMEOUT_MS;
    d->direct.done = on_direct;
    d->direct.arg = d;
    c->dial = d;
    return 0;
}

int net_dial(struct net *n, const struct net_dial_opts *opts, const struct net_handler *handler,
             void *arg, struct net_conn **out)
{
    const char *proxy = net__proxy_choose(net__proxy_variables(), opts->address);
    struct net_conn *c = net__conn_new(n, handler, arg);
    if (c == NULL) return E_NOMEM;
    int rc = dial_new(c, opts);
    if (rc == 0 && proxy != NULL) rc = make_tunnel(c->dial, proxy);
    if (rc == 0 && opts->address->tls && opts->tls != NULL)
        rc = net__handshake_new(c, opts->tls, host_of(opts->address), false);
    if (rc < 0) {
        net_close(c);
        return E_NOMEM;
    }
    *out = c;
    if (opts->address->tls && opts->tls == NULL) {
        (void)net__fail(c, E_PROTO, "the address needs TLS, which is not configured");
    } else if (proxy != NULL) {
        start_preferred(c->dial);
    } else {
        start_others(c->dial);
    }
    return 0;
}
