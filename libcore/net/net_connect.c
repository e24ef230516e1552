/* Resolves a name, and races its addresses (RFC 8305): the families alternate, an attempt starts
 * when the one before has failed or has been silent for a moment, and the first to connect wins. */
#include <stddef.h>
#include <stdio.h>

#include "base/err.h"
#include "net/route_int.h"
#include "os/clock.h"
#include "os/name_server.h"
#include "os/sock_lookup.h"

enum {
    STAGGER_MS = 300, /* as in Go */
    /* The resolver has timeouts of its own; this is for one that hangs. */
    LOOKUP_MS_MAX = 120 * 1000
};

/* How much a failed attempt says about the other side; the highest is reported. "Refused" must not
 * hide that another address of the name stayed silent. */
enum weight { WEIGHT_NONE, WEIGHT_LOCAL, WEIGHT_REFUSED, WEIGHT_SILENT };

static uint64_t now_ms(void)
{
    return os_clock.mono_ns(os_clock.arg) / 1000000;
}

/* --- attempts --------------------------------------------------------------------------------- */

/* Gives the socket of an attempt that is in flight. */
static int land(struct net_attempt *a)
{
    loop_watch_close(a->watch);
    a->watch = NULL;
    a->connector->flying--;
    return a->fd;
}

void net__connector_close(struct net_connector *k)
{
    for (size_t i = 0; i < k->next; i++) {
        if (k->attempts[i].watch != NULL) sock_close(land(&k->attempts[i]));
    }
    sock_lookup_close(k->lookup);
    loop_timer_close(k->deadline);
    loop_timer_close(k->stagger);
    k->lookup = NULL;
    k->deadline = k->stagger = NULL;
}

static void finish(struct net_connector *k, int result)
{
    net__connector_close(k);
    k->done(k->arg, result, k->found.em.text);
}

static void note_failure(struct net_connector *k, int rc, enum weight weight,
                         const struct errmsg *em)
{
    if (rc == E_NOENT) rc = E_CONNREFUSED; /* a unix socket's file goes with its server */
    if (rc == E_CONNREFUSED) weight = WEIGHT_REFUSED;
    if ((int)weight <= k->weight) return;
    k->weight = (int)weight;
    k->found.rc = rc;
    k->found.em = *em;
}

static void on_writable(void *arg, unsigned events);

static int start_attempt(struct net_connector *k, struct errmsg *em)
{
    struct net_attempt *a = &k->attempts[k->next];
    int rc = sock_connect_from(&k->found.addrs[k->next++], k->net->source, &a->fd, em);
    if (rc < 0 && rc != E_AGAIN) return rc;
    a->connector = k;
    rc = loop_watch_open(k->net->loop, a->fd, on_writable, a, &a->watch);
    if (rc < 0) {
        sock_close(a->fd);
        errmsg_set(em, "dial %s: %s", k->found.place, err_text(rc));
        return rc;
    }
    loop_watch_set(a->watch, LOOP_WRITABLE);
    k->flying++;
    return 0;
}

/* Starts the next attempt that can be started. Returns an error if none is in flight then. */
static int try_next(struct net_connector *k)
{
    struct errmsg em;
    int rc = E_AGAIN;
    while (rc < 0 && k->next < k->found.count) {
        rc = start_attempt(k, &em);
        if (rc < 0) note_failure(k, rc, WEIGHT_LOCAL, &em);
    }
    if (k->next < k->found.count) loop_timer_start(k->stagger, STAGGER_MS, 0);
    return k->flying > 0 ? 0 : k->found.rc;
}

static void proceed(void *arg)
{
    int rc = try_next(arg);
    if (rc < 0) finish(arg, rc);
}

static void on_writable(void *arg, unsigned events)
{
    struct net_attempt *a = arg;
    struct net_connector *k = a->connector;
    const struct sock_addr *addr = &k->found.addrs[a - k->attempts];
    struct errmsg em;
    int fd = land(a);
    int rc = sock_connect_finish(fd, addr, &em);
    if (rc < 0) {
        sock_close(fd);
        note_failure(k, rc, WEIGHT_SILENT, &em);
        proceed(k);
        return;
    }
    if (addr->storage.ss_family != AF_UNIX) sock_keepalive(fd, NET_KEEPALIVE_S, NET_KEEPALIVE_S);
    finish(k, fd);
}

static void on_deadline(void *arg)
{
    struct net_connector *k = arg;
    struct errmsg em;
    errmsg_set(&em, "dial tcp %s: %si/o timeout", k->found.place,
               k->lookup != NULL ? "name lookup: " : "");
    note_failure(k, E_DEADLINE_EXCEEDED, WEIGHT_SILENT, &em);
    finish(k, k->found.rc);
}

/* --- resolving -------------------------------------------------------------------------------- */

static void alternate_families(struct sock_addr *addrs, size_t count)
{
    for (size_t i = 1; i < count; i++) {
        size_t other = i;
        while (other < count && addrs[other].storage.ss_family == addrs[i - 1].storage.ss_family)
            other++;
        if (other == count) return;
        const struct sock_addr moved = addrs[other];
        memmove(&addrs[i + 1], &addrs[i], (other - i) * sizeof *addrs);
        addrs[i] = moved;
    }
}

static bool resolve(void *job)
{
    struct net_resolution *r = job;
    r->rc = r->name_server[0] != '\0' ? name_server_use(r->name_server, &r->em) : 0;
    if (r->rc == 0) r->rc = sock_resolve(r->place, r->addrs, &r->count, &r->em);
    if (r->rc == E_AGAIN) r->rc = E_NOTFOUND;
    if (r->rc < 0) errmsg_prefix(&r->em, "dial tcp");
    alternate_families(r->addrs, r->count);
    return r->rc == 0;
}

static void on_resolved(void *arg, const void *job)
{
    struct net_connector *k = arg;
    k->found = *(const struct net_resolution *)job;
    k->lookup_ms = net__connector_lookup_ms(k);
    sock_lookup_close(k->lookup);
    k->lookup = NULL;
    loop_timer_start_awake(k->deadline, k->timeout_ms);
    proceed(k);
}

static int start_lookup(struct net_connector *k)
{
    struct net_resolution *r = &k->found;
    const size_t query_bytes = sizeof r->place + sizeof r->name_server;
    const struct sock_lookup_opts opts = {r, sizeof *r, query_bytes, resolve, on_resolved, k};
    k->lookup_began_ms = now_ms();
    loop_timer_start(k->deadline, LOOKUP_MS_MAX, 0);
    int rc = sock_lookup_start(k->net->loop, &opts, &k->lookup);
    if (rc < 0)
        errmsg_set(&r->em, "dial tcp %s: cannot start a name lookup: %s", r->place, err_text(rc));
    return rc;
}

uint64_t net__connector_lookup_ms(const struct net_connector *k)
{
    return k->lookup != NULL ? now_ms() - k->lookup_began_ms : k->lookup_ms;
}

int net__connector_start(struct net_connector *k, const struct net_address *address)
{
    struct net_resolution *r = &k->found;
    (void)snprintf(r->place, sizeof r->place, "%s", address->place);
    (void)snprintf(r->name_server, sizeof r->name_server, "%s", address->name_server);
    int rc = loop_timer_open(k->net->loop, on_deadline, k, &k->deadline);
    if (rc == 0) rc = loop_timer_open(k->net->loop, proceed, k, &k->stagger);
    if (rc < 0) {
        errmsg_set(&r->em, "dial %s: %s", r->place, err_text(rc));
        return rc;
    }
    if (address->unix_socket) {
        r->rc = sock_unix_addr(r->place, &r->addrs[0]);
        r->count = r->rc == 0 ? 1 : 0;
        errmsg_set(&r->em, "dial unix %s: the path is empty or too long", r->place);
    } else if (sock_needs_lookup(r->place)) {
        return start_lookup(k);
    } else {
        (void)resolve(r);
    }
    loop_timer_start_awake(k->deadline, k->timeout_ms);
    return try_next(k);
}
