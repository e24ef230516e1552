/* Listeners: bound before anything on disk is touched, let in when the member can serve. */
#include "server/server_int.h"

#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "os/meter.h"
#include "os/writable.h"
#include "peer/peer.h"
#include "rpc/admit/admit.h"
#include "server/role.h"
#include "server/start_advice.h"

/* A socket on its way to its io thread. */
struct handover {
    struct task task; /* first */
    struct list link; /* in `parked` */
    struct io_thread *io;
    int fd;
    struct conn_face face;
};

/* Returns the listener of the same kind that is bound to `address` with the other scheme. */
static struct listener *find_twin(struct server *s, const struct net_address *address,
                                  struct conn_face face)
{
    for (unsigned i = 0; i < s->net.listener_count; i++) {
        struct listener *l = &s->net.listeners[i];
        struct net_address bound;
        if (!conn_serves_clients(l->face) || !conn_serves_clients(face)) continue;
        if (l->face.grpc != face.grpc || net_address_parse(&bound, l->url, NULL) < 0) continue;
        if (bound.tls != address->tls && strcmp(bound.place, address->place) == 0) return l;
    }
    return NULL;
}

/* Returns whether one of the member's earlier URLs has taken `address`. */
static bool is_taken(const struct server *s, const struct net_address *address)
{
    const char *port = strrchr(address->place, ':');
    if (!address->unix_socket && (s->config->socket_reuse_port || strcmp(port, ":0") == 0))
        return false;
    for (unsigned i = 0; i < s->net.listener_count; i++) {
        struct net_address other;
        if (net_address_parse(&other, s->net.listeners[i].url, NULL) == 0 &&
            strcmp(other.place, address->place) == 0)
            return true;
    }
    return false;
}

/* Finds what a bind would refuse whatever else runs on the machine. */
static int check_listener(const struct server *s, const struct net_address *a, struct errmsg *em)
{
    int rc = a->unix_socket ? sock_check_listen_unix(a->place, em)
                            : sock_check_host_port(a->place, em);
    if (rc == E_NOENT && writable_comes_with(a->place, s->config->data_dir)) rc = 0;
    if (rc < 0 || !is_taken(s, a)) return rc;
    errmsg_set(em, "two URLs listen on %s; give each an address of its own", a->place);
    return E_CONFIG;
}

/* `face` has the TLS context for URLs that ask for one. */
static int add_listener(struct server *s, const char *url, struct conn_face face, struct errmsg *em)
{
    const struct sock_listen_opts opts = {.reuse_port = s->config->socket_reuse_port};
    struct net_address address;
    int rc = net_address_parse(&address, url, em);
    if (rc < 0) return rc;
    ASSERT(!address.tls || face.accept.tls != NULL || s->checking);
    struct listener *l = find_twin(s, &address, face);
    if (l != NULL) { /* http and https share the address */
        l->face.accept = (struct net_accept_opts){.tls = face.accept.tls, .plain_too = true};
        return 0;
    }
    if (s->net.listener_count == LISTENERS_MAX) {
        errmsg_set(em, "more than %d URLs to listen on", (int)LISTENERS_MAX);
        return E_TOOBIG;
    }
    if (!address.tls) face.accept.tls = NULL;
    l = &s->net.listeners[s->net.listener_count];
    *l = (struct listener){.s = s, .url = url, .face = face};
    rc = s->checking ? check_listener(s, &address, em)
                     : net_listen(s->alloc, &address, &opts, &l->socket, em);
    if (rc == 0) s->net.listener_count++;
    return server__start_advice(address.unix_socket ? START_UNIX_SOCKET : START_TCP, rc, em);
}

static int add_listeners(struct server *s, const struct config_list *urls, struct conn_face face,
                         struct errmsg *em)
{
    int rc = 0;
    for (size_t i = 0; i < urls->count && rc == 0; i++)
        rc = add_listener(s, urls->items[i], face, em);
    return rc;
}

int server__listen_peers(struct server *s, struct errmsg *em)
{
    /* The peer transport takes these listeners. */
    const struct conn_face peer = {.accept.tls = s->net.tls.peer};
    return add_listeners(s, &s->config->listen_peer_urls, peer, em);
}

int server__listen_clients(struct server *s, struct errmsg *em)
{
    const struct config *c = s->config;
    bool http_apart = c->listen_client_http_urls.count > 0;
    struct conn_face client = {.grpc = true, .http = !http_apart, .http_kind = RPC_HTTP_CLIENT};
    struct conn_face http = {.http = true, .http_kind = RPC_HTTP_CLIENT};
    struct conn_face metrics = {.http = true, .http_kind = RPC_HTTP_METRICS};
    client.accept.tls = http.accept.tls = s->net.tls.client;
    metrics.accept.tls = s->net.tls.metrics;
    int rc = add_listeners(s, &c->listen_client_urls, client, em);
    if (rc == 0) rc = add_listeners(s, &c->listen_client_http_urls, http, em);
    return rc < 0 ? rc : add_listeners(s, &c->listen_metrics_urls, metrics, em);
}

int server__listen(struct server *s, struct errmsg *em)
{
    const struct config *c = s->config;
    if (c->listen_peer_urls.count > PEER_LISTENERS_MAX) {
        errmsg_set(em, "--listen-peer-urls has more than %d URLs", (int)PEER_LISTENERS_MAX);
        return E_CONFIG;
    }
    s->net.limits.holds = &s->net.holds;
    s->net.limits.client_cert_auth = c->client_cert_auth;
    server__choose_source(s);
    /* Before binding, or members that start together would wait for each other's response. */
    int rc = s->checking ? 0 : server__ask_cluster(s, em);
    if (rc == 0) rc = server__listen_peers(s, em);
    return rc < 0 ? rc : server__listen_clients(s, em);
}

/* --- accepting -------------------------------------------------------------------------------------- */

static bool is_full(void *arg)
{
    const struct listener *l = arg;
    const struct server *s = l->s;
    size_t count = atomic_load(&s->net.handed_out);
    for (unsigned i = 0; i < s->net.io_count; i++)
        count += conn_set_open(s->net.io[i].conns);
    return server__descriptors_spent(l->s, count, conn_serves_clients(l->face));
}

static void on_handover(struct task *task)
{
    struct handover *h = (struct handover *)(void *)task;
    ASSERT(loop_is_current(h->io->loop));
    conn_set_add(h->io->conns, h->fd, h->face);
    atomic_fetch_sub(&h->io->s->net.handed_out, 1);
    alloc_free(h->io->s->alloc, h, sizeof *h);
}

static void run_io(void *arg)
{
    struct io_thread *io = arg;
    (void)meter_enter(METER_IO);
    loop_run(io->loop);
}

int server__io_start(struct io_thread *io, struct errmsg *em)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    struct server *s = io->s;
    int rc = io->conns != NULL ? 0
                               : conn_set_new(io->loop, s->alloc, &s->clock, &s->face.member,
                                              &s->net.limits, &io->conns);
    if (rc == 0) rc = thread_start(&io->thread, "io", run_io, io, em);
    io->started = rc == 0;
    return rc;
}

/* Returns NULL if it cannot be started now; what it has got stays for the next attempt. */
static struct io_thread *standby(struct server *s)
{
    struct io_thread *io = &s->net.io[s->net.io_regular];
    if (io->started) return io;
    io->s = s;
    if (io->loop == NULL && loop_new(s->alloc, &io->loop, NULL) < 0) return NULL;
    int rc = server__io_start(io, NULL);
    if (io->conns != NULL) s->net.io_count = s->net.io_regular + 1;
    return rc < 0 ? NULL : io;
}

static struct io_thread *next_thread(struct server *s)
{
    for (unsigned tried = 0; tried < s->net.io_regular; tried++) {
        struct io_thread *io = &s->net.io[s->net.io_next++ % s->net.io_regular];
        if (!io->stalled) return io;
    }
    return health_condition(&s->status.health).blocked ? standby(s) : NULL;
}

void server__unpark(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    while (!list_empty(&s->net.parked)) {
        struct handover *h = LIST_OBJECT(s->net.parked.next, struct handover, link);
        h->io = next_thread(s);
        if (h->io == NULL) return;
        list_remove(&h->link);
        loop_post(h->io->loop, &h->task);
    }
}

static void hand_over(void *arg, int fd)
{
    const struct listener *l = arg;
    struct server *s = l->s;
    struct handover *h = alloc_zero(s->alloc, sizeof *h);
    if (h == NULL) {
        sock_close(fd);
        return;
    }
    h->fd = fd;
    h->face = l->face;
    h->task.run = on_handover;
    atomic_fetch_add(&s->net.handed_out, 1);
    list_push_back(&s->net.parked, &h->link);
    server__unpark(s);
}

static int start_accepting(struct server *s, bool clients, bool announces, struct errmsg *em)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    static const struct net_listener_handler handler = {.accepted = hand_over, .is_full = is_full};
    for (unsigned i = 0; i < s->net.listener_count; i++) {
        struct listener *l = &s->net.listeners[i];
        if (conn_serves_clients(l->face) != clients || l->announced || l->socket == NULL) continue;
        int rc = l->accepting ? 0 : net_listener_start(l->socket, s->control.loop, &handler, l);
        if (rc < 0) {
            errmsg_set(em, "cannot watch %s", l->url);
            return rc;
        }
        l->accepting = true;
        l->announced = announces;
        if (!announces) continue;
        LOG(s->log, LOG_INFO, clients ? "serving client traffic" : "serving metrics",
            LOGF_STR("address", l->url));
    }
    return 0;
}

int server__accept(struct server *s, bool clients, struct errmsg *em)
{
    if (clients && atomic_exchange(&s->net.holds, false)) server__call_io(s, conn_set_release);
    return start_accepting(s, clients, true, em);
}

int server__hold_clients(struct server *s, struct errmsg *em)
{
    for (unsigned i = 0; i < s->net.listener_count; i++) {
        if (conn_serves_clients(s->net.listeners[i].face) && s->net.listeners[i].accepting)
            return 0;
    }
    atomic_store(&s->net.holds, true);
    return start_accepting(s, true, false, em);
}

static void log_listener(const struct server *s, const struct listener *l)
{
    struct net_address address;
    if (!conn_serves_clients(l->face) || net_address_parse(&address, l->url, NULL) < 0) return;
    const char *with_grpc = l->face.http ? "grpc+http" : "grpc";
    const struct log_field traffic = LOGF_STR("traffic", l->face.grpc ? with_grpc : "http");
    if (l->face.accept.tls == NULL || l->face.accept.plain_too) {
        LOG(s->log, LOG_INFO, "serving client traffic insecurely; this is strongly discouraged!",
            traffic, LOGF_STR("address", address.place));
    }
    if (l->face.accept.tls != NULL) {
        LOG(s->log, LOG_INFO, "serving client traffic securely", traffic,
            LOGF_STR("address", address.place));
    }
}

/* These are upstream's lines, for which test harnesses wait. So an open port is not enough. */
void server__log_service(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    if (!s->control.said_ready || atomic_load(&s->phase) != SERVER_SERVING) return;
    const bool healthy = rpc_is_healthy(&s->face.member);
    if (healthy != s->net.said_healthy) {
        LOG(s->log, LOG_INFO, "grpc service status changed", LOGF_STR("service", ""),
            LOGF_STR("status", healthy ? "SERVING" : "NOT_SERVING"));
    }
    s->net.said_healthy = healthy;
    for (unsigned i = 0; !s->net.said_serving && i < s->net.listener_count; i++)
        log_listener(s, &s->net.listeners[i]);
    s->net.said_serving = true;
}

void server__unlisten(struct server *s)
{
    ASSERT(server__has_role(ROLE_CONTROL));
    for (unsigned i = 0; i < s->net.listener_count; i++) {
        net_listener_close(s->net.listeners[i].socket);
    }
    s->net.listener_count = 0;
    while (!list_empty(&s->net.parked)) {
        struct handover *h = LIST_OBJECT(s->net.parked.next, struct handover, link);
        list_remove(&h->link);
        sock_close(h->fd);
        alloc_free(s->alloc, h, sizeof *h);
    }
}
