/* Dialling: resolve the name, then try its addresses in turn, each with a share of the time. */
#include <string.h>

#include "base/err.h"
#include "net/net_int.h"
#include "net/source.h"
#include "os/clock.h"
#include "os/sock_lookup.h"
#include "os/sock_source.h"

enum { ADDRESS_MS_MIN = 2000 }; /* an address gets this long if the timeout allows, as in Go */

/* A name and its addresses; self-contained, because another thread works on a copy. */
struct resolution {
    struct net_address address;
    struct sock_addr addrs[SOCK_ADDRS_MAX];
    size_t count;
    int rc;
    struct errmsg em;
};

/* How much a failed attempt says about the other side; the dial reports the highest. "Refused"
 * must not hide that another address of the name stayed silent. */
enum weight { WEIGHT_NONE, WEIGHT_LOCAL, WEIGHT_REFUSED, WEIGHT_SILENT };

struct net_dial {
    struct net_conn *conn;
    struct resolution found; /* its rc and em hold the failure to report */
    enum weight weight;
    size_t next; /* index of the next address to try */
    uint64_t deadline_ms;
    struct sock_lookup *lookup;
    struct loop_timer *timer;
    struct loop_watch *watch;
    int fd;
};

static uint64_t now_ms(void)
{
    return os_clock.mono_ns(os_clock.arg) / 1000000;
}

static void close_attempt(struct net_dial *d)
{
    loop_watch_close(d->watch);
    sock_close(d->fd);
    d->watch = NULL;
    d->fd = -1;
}

void net__dial_free(struct net_conn *c)
{
    struct net_dial *d = c->dial;
    if (d == NULL) return;
    close_attempt(d);
    sock_lookup_close(d->lookup);
    loop_timer_close(d->timer);
    alloc_free(c->net->alloc, d, sizeof *d);
    c->dial = NULL;
}

static void give_up(struct net_dial *d)
{
    (void)net__fail(d->conn, d->found.rc, d->found.em.text);
    net__dial_free(d->conn);
}

static void attempt_failed(struct net_dial *d, int rc, enum weight weight, const struct errmsg *em)
{
    close_attempt(d);
    if (rc == E_NOENT) rc = E_CONNREFUSED; /* a unix socket's file goes with its server */
    if (rc == E_CONNREFUSED) weight = WEIGHT_REFUSED;
    if (weight <= d->weight) return;
    d->weight = weight;
    d->found.rc = rc;
    d->found.em = *em;
}

static void on_writable(void *arg, unsigned events);

static int start_attempt(struct net_dial *d, struct errmsg *em)
{
    uint64_t now = now_ms();
    uint64_t left_ms = d->deadline_ms > now ? d->deadline_ms - now : 1;
    uint64_t share_ms = left_ms / (d->found.count - d->next);
    if (share_ms < ADDRESS_MS_MIN) share_ms = left_ms < ADDRESS_MS_MIN ? left_ms : ADDRESS_MS_MIN;
    int rc = sock_connect_from(&d->found.addrs[d->next++], d->conn->net->source, &d->fd, em);
    if (rc < 0 && rc != E_AGAIN) return rc;
    rc = loop_watch_open(d->conn->net->loop, d->fd, on_writable, d, &d->watch);
    if (rc < 0) {
        errmsg_set(em, "dial %s: %s", d->found.address.place, err_text(rc));
        return rc;
    }
    loop_watch_set(d->watch, LOOP_WRITABLE);
    loop_timer_start(d->timer, share_ms, 0);
    return 0;
}

static void try_next(struct net_dial *d)
{
    struct errmsg em;
    while (d->next < d->found.count) {
        int rc = start_attempt(d, &em);
        if (rc == 0) return;
        attempt_failed(d, rc, WEIGHT_LOCAL, &em);
    }
    give_up(d);
}

static void on_writable(void *arg, unsigned events)
{
    struct net_dial *d = arg;
    struct net_conn *c = d->conn;
    struct errmsg em;
    int rc = sock_connect_finish(d->fd, &d->found.addrs[d->next - 1], &em);
    if (rc < 0) {
        attempt_failed(d, rc, WEIGHT_SILENT, &em);
        try_next(d);
        return;
    }
    int fd = d->fd;
    d->fd = -1;
    if (!d->found.address.unix_socket) sock_keepalive(fd, NET_KEEPALIVE_S, NET_KEEPALIVE_S);
    net__dial_free(c);
    rc = net__attach(c, fd);
    if (rc < 0) (void)net__fail(c, rc, NULL);
}

static void on_timeout(void *arg)
{
    struct net_dial *d = arg;
    struct errmsg em;
    errmsg_set(&em, "dial tcp %s: %si/o timeout", d->found.address.place,
               d->lookup != NULL ? "name lookup: " : "");
    attempt_failed(d, E_DEADLINE_EXCEEDED, WEIGHT_SILENT, &em);
    try_next(d);
}

/* --- resolving -------------------------------------------------------------------------------- */

static void resolve(void *job)
{
    struct resolution *r = job;
    if (r->address.unix_socket) {
        r->rc = sock_unix_addr(r->address.place, &r->addrs[0]);
        r->count = r->rc == 0 ? 1 : 0;
        errmsg_set(&r->em, "dial unix %s: the path is empty or too long", r->address.place);
        return;
    }
    r->rc = sock_resolve(r->address.place, r->addrs, &r->count, &r->em);
    if (r->rc == E_AGAIN) r->rc = E_NOTFOUND;
    if (r->rc < 0) errmsg_prefix(&r->em, "dial tcp");
}

static void on_resolved(void *arg, const void *job)
{
    struct net_dial *d = arg;
    d->found = *(const struct resolution *)job;
    sock_lookup_close(d->lookup);
    d->lookup = NULL;
    try_next(d);
}

static void start(struct net_dial *d, uint64_t timeout_ms)
{
    struct resolution *r = &d->found;
    d->deadline_ms = now_ms() + timeout_ms;
    if (r->address.unix_socket || !sock_needs_lookup(r->address.place)) {
        resolve(r);
        try_next(d);
        return;
    }
    const struct sock_lookup_opts opts = {r, sizeof *r, resolve, on_resolved, d};
    loop_timer_start(d->timer, timeout_ms, 0);
    r->rc = sock_lookup_start(d->conn->net->loop, &opts, &d->lookup);
    if (r->rc == 0) return;
    errmsg_set(&r->em, "dial tcp %s: cannot start a name lookup: %s", r->address.place,
               err_text(r->rc));
    give_up(d);
}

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

int net_dial(struct net *n, const struct net_dial_opts *opts, const struct net_handler *handler,
             void *arg, struct net_conn **out)
{
    struct net_conn *c = net__conn_new(n, handler, arg);
    if (c == NULL) return E_NOMEM;
    struct net_dial *d = alloc_zero(n->alloc, sizeof *d);
    if (d != NULL) {
        d->conn = c;
        d->fd = -1;
        d->found.address = *opts->address;
        c->dial = d;
    }
    int rc = d == NULL ? E_NOMEM : loop_timer_open(n->loop, on_timeout, d, &d->timer);
    if (rc == 0 && opts->address->tls && opts->tls != NULL)
        rc = net__handshake_new(c, opts->tls, host_of(opts->address), false);
    if (rc < 0) {
        net_close(c);
        return E_NOMEM;
    }
    *out = c;
    if (opts->address->tls && opts->tls == NULL) {
        (void)net__fail(c, E_PROTO, "the address needs TLS, which is not configured");
        return 0;
    }
    start(d, opts->timeout_ms != 0 ? opts->timeout_ms : NET_DIAL_TIMEOUT_MS);
    return 0;
}
