/* Dials each endpoint, and again after a pause that doubles. A connection that the server drains,
 * or refuses calls on, or whose endpoint was removed, stays until its calls have ended. */
#include "proxy/endpoint.h"

#include <stdio.h>

#include "client/endpoint.h"

enum { PAUSE_MS_MIN = 50, PAUSE_MS_MAX = 1600, DIAL_TIMEOUT_MS = 5000 };

struct endpoint {
    struct proxy *p;
    struct net_address address;
    struct link *link; /* NULL during the pause */
    struct loop_timer *pause;
    unsigned failures; /* in a row */
    bool replacing;    /* the proxy has given up a connection that worked, and dials the next */
    struct backoff pauses;
};

struct endpoints {
    struct endpoint *items[PROXY_ENDPOINTS_MAX];
    size_t count;
    size_t next; /* round robin */
    struct list links;
    uint64_t ping_interval_ns; /* doubles when a server complains */
};

static void pause_endpoint(struct endpoint *e)
{
    e->replacing = false;
    if (e->failures++ == 0) backoff_init(&e->pauses, PAUSE_MS_MIN, PAUSE_MS_MAX, os_seed());
    loop_timer_start(e->pause, backoff_next_ms(&e->pauses), 0);
}

static void replace(struct endpoint *e)
{
    e->replacing = true;
    loop_timer_start(e->pause, 0, 0);
}

/* Takes the connection from its endpoint, which dials again. */
static void retire(struct link *l, const char *why)
{
    struct endpoint *e = l->endpoint;
    if (e == NULL) return;
    l->endpoint = NULL;
    e->link = NULL;
    if (l->grpc != NULL && grpc_client_conn_spent(l->grpc)) {
        LOG(l->p->opts.log, LOG_INFO, "replacing a connection whose stream IDs are used up",
            LOGF_STR("endpoint", e->address.place));
        replace(e);
        return;
    }
    /* The loss and the first failure to dial are logged, but not each further attempt. */
    LOG(l->p->opts.log, e->failures < 2 ? LOG_WARN : LOG_DEBUG,
        l->ready ? "lost the connection to an endpoint" : "cannot connect to an endpoint",
        LOGF_STR("endpoint", e->address.place), LOGF_STR("error", why));
    pause_endpoint(e);
}

void proxy__link_refused(struct link *l)
{
    struct endpoint *e = l->endpoint;
    if (e == NULL || grpc_client_conn_draining(l->grpc) || grpc_client_conn_spent(l->grpc)) return;
    LOG(l->p->opts.log, LOG_INFO, "replacing a connection on which the member refuses calls",
        LOGF_STR("endpoint", e->address.place));
    l->endpoint = NULL;
    e->link = NULL;
    replace(e);
    proxy__defer(l->p, &l->flush);
}

static void link_close(struct link *l, const char *why)
{
    char reason[ERRMSG_BYTES_MAX];
    retire(l, why);
    if (l->grpc != NULL) {
        uint64_t *interval_ns = &l->p->endpoints->ping_interval_ns;
        if (grpc_client_conn_pinged_too_often(l->grpc) && *interval_ns < GRPC_NEVER / 2)
            *interval_ns *= 2;
        (void)snprintf(reason, sizeof reason, "grpc-proxy: lost the connection to etcd: %s", why);
        grpc_client_conn_lost(l->grpc, reason);
        grpc_client_conn_free(l->grpc);
    }
    net_close(l->net);
    if (l->timer != NULL) loop_timer_close(l->timer);
    list_remove(&l->flush.link);
    list_remove(&l->link);
    alloc_free(l->p->alloc, l, sizeof *l);
}

static void on_flush(struct job *job)
{
    struct link *l = LIST_OBJECT(job, struct link, flush);
    struct proxy *p = l->p;
    if (l->grpc == NULL) return;
    uint64_t now = proxy__now();
    uint64_t due_ns = grpc_client_conn_tick(l->grpc, now);
    while (net_queued(l->net) == 0) {
        size_t len = grpc_client_conn_pull(l->grpc, p->pull_buffer, GRPC_PULL_BYTES, now);
        if (len == 0 || net_write(l->net, bytes_of(p->pull_buffer, len)) < 0) break;
    }
    if (grpc_client_conn_spent(l->grpc)) retire(l, "");
    bool idle = grpc_client_conn_call_count(l->grpc) == 0;
    if (grpc_client_conn_done(l->grpc) || (l->endpoint == NULL && idle)) {
        link_close(l, "the server has closed it or does not respond");
    } else {
        proxy__arm(l->timer, &l->armed_ns, due_ns);
    }
}

static void on_drained(void *arg)
{
    struct link *l = arg;
    proxy__defer(l->p, &l->flush);
}

static void on_link_timer(void *arg)
{
    struct link *l = arg;
    l->armed_ns = GRPC_NEVER;
    proxy__defer(l->p, &l->flush);
}

/* A member that was away may have been restored from a backup. No response shows that reliably: the
 * cluster can keep its ID and our lease, and can have passed its old revision again. */
static void forget_cluster(struct proxy *p)
{
    proxy__cache_clear(&p->cache);
    proxy__leasing_reset(p);
}

static void on_received(void *arg, struct bytes data)
{
    struct link *l = arg;
    if (grpc_client_conn_feed(l->grpc, data.data, data.len, proxy__now()) < 0) {
        link_close(l, "it does not speak gRPC; check that this is a client URL, and its scheme");
        return;
    }
    proxy__defer(l->p, &l->flush);
    if (grpc_client_conn_draining(l->grpc)) retire(l, "the server is stopping");
    if (l->ready || l->endpoint == NULL || !grpc_client_conn_ready(l->grpc)) return;
    l->ready = true;
    if (l->endpoint->failures > 0) forget_cluster(l->p);
    l->endpoint->failures = 0;
    l->endpoint->replacing = false;
    /* The cluster may have been restored from a snapshot, but the member may also lag. */
    if (l->p->cache.written_revision > 0) l->p->doubt_ns = proxy__now();
    l->p->cache.written_revision = 0;
    LOG(l->p->opts.log, LOG_INFO, "connected to an endpoint",
        LOGF_STR("endpoint", l->endpoint->address.place));
    proxy__forwards_wake(l->p);
}

static void on_opened(void *arg)
{
    struct link *l = arg;
    const struct proxy_opts *po = &l->p->opts;
    const struct net_address *address = &l->endpoint->address;
    struct grpc_client_opts o = grpc_client_opts_default();
    o.pool = l->p->pool;
    o.authority = client_endpoint_authority(address);
    o.user_agent = "etcd-c-grpc-proxy";
    o.scheme = address->tls ? "https" : "http";
    o.recv_bytes_max = po->recv_bytes_max;
    o.send_bytes_max = UINT32_MAX; /* proxy__forward() checks it */
    o.outlives_ids = true;
    o.keepalive_without_calls = po->dial_ping_without_calls;
    if (po->dial_ping_interval_ns > 0) o.keepalive_time_ns = l->p->endpoints->ping_interval_ns;
    if (po->dial_ping_timeout_ns > 0) o.keepalive_timeout_ns = po->dial_ping_timeout_ns;
    l->grpc = grpc_client_conn_new(&o, proxy__now());
    if (l->grpc == NULL) {
        link_close(l, err_text(E_NOMEM));
    } else {
        proxy__defer(l->p, &l->flush);
    }
}

static void on_closed(void *arg, int rc, const char *why)
{
    link_close(arg, why);
}

static void on_proxy_failed(void *arg, const char *proxy, const char *why)
{
    net_log_proxy_failure(((const struct link *)arg)->p->opts.log, proxy, why);
}

static void dial(void *arg)
{
    static const struct net_handler HANDLER = {.opened = on_opened,
                                               .received = on_received,
                                               .drained = on_drained,
                                               .closed = on_closed,
                                               .proxy_failed = on_proxy_failed};
    struct endpoint *e = arg;
    struct proxy *p = e->p;
    struct link *l = alloc_new(p->alloc, sizeof *l);
    if (l == NULL) {
        pause_endpoint(e);
        return;
    }
    *l = (struct link){.p = p, .endpoint = e, .armed_ns = GRPC_NEVER};
    e->link = l;
    proxy__job_init(&l->flush, on_flush);
    list_push_back(&p->endpoints->links, &l->link);
    const struct net_dial_opts opts = {&e->address, p->dial_tls, DIAL_TIMEOUT_MS};
    int rc = loop_timer_open(p->loop, on_link_timer, l, &l->timer);
    if (rc == 0) rc = net_dial(p->net, &opts, &HANDLER, l, &l->net);
    if (rc < 0) link_close(l, err_text(rc));
}

/* --- the set ---------------------------------------------------------------------------------- */

static void endpoint_free(struct endpoint *e)
{
    struct link *l = e->link;
    if (l != NULL) {
        l->endpoint = NULL;
        if (l->grpc == NULL) {
            link_close(l, "");
        } else {
            proxy__defer(e->p, &l->flush);
        }
    }
    loop_timer_close(e->pause);
    alloc_free(e->p->alloc, e, sizeof *e);
}

static struct endpoint *endpoint_new(struct proxy *p, const struct net_address *address)
{
    struct endpoint *e = alloc_new(p->alloc, sizeof *e);
    if (e == NULL) return NULL;
    *e = (struct endpoint){.p = p, .address = *address};
    if (loop_timer_open(p->loop, dial, e, &e->pause) < 0) {
        alloc_free(p->alloc, e, sizeof *e);
        return NULL;
    }
    loop_timer_start(e->pause, 0, 0);
    return e;
}

static struct endpoint *find(struct endpoint *const *items, size_t count,
                             const struct net_address *a)
{
    for (size_t i = 0; i < count; i++) {
        const struct net_address *b = &items[i]->address;
        if (a->tls == b->tls && a->unix_socket == b->unix_socket && strcmp(a->place, b->place) == 0)
            return items[i];
    }
    return NULL;
}

/* Frees the endpoints of `from` that are not in `keep`. */
static void free_others(const struct endpoints *from, const struct endpoints *keep)
{
    for (size_t i = 0; i < from->count; i++) {
        if (find(keep->items, keep->count, &from->items[i]->address) == NULL)
            endpoint_free(from->items[i]);
    }
}

static bool dials_with_tls(const struct tls_opts *o)
{
    return !o->verify || (o->ca_file != NULL && o->ca_file[0] != '\0') ||
           (o->cert_file != NULL && o->cert_file[0] != '\0');
}

static int add_endpoint(struct proxy *p, struct endpoints *to, const char *url, struct errmsg *em)
{
    bool tls = to->count > 0 ? to->items[0]->address.tls : dials_with_tls(&p->opts.dial_tls);
    struct net_address address;
    int rc = client_endpoint_parse(&address, url, tls, em);
    if (rc < 0 || find(to->items, to->count, &address) != NULL) return rc;
    if (strcmp(address.place, p->opts.listen) == 0) {
        errmsg_set(em, "the endpoint %s is the proxy's own address; give a member's client URL",
                   url);
        return E_CONFIG;
    }
    struct endpoint *e = find(p->endpoints->items, p->endpoints->count, &address);
    if (e == NULL) e = endpoint_new(p, &address);
    if (e == NULL) return E_NOMEM;
    to->items[to->count++] = e;
    return 0;
}

int proxy__endpoints_set(struct proxy *p, const char *const *urls, size_t count, struct errmsg *em)
{
    struct endpoints *s = p->endpoints;
    struct endpoints wanted = {0};
    if (count == 0 || count > PROXY_ENDPOINTS_MAX) {
        errmsg_set(em, "got %zu endpoints; give 1 to %d", count, PROXY_ENDPOINTS_MAX);
        return E_INVAL;
    }
    int rc = 0;
    for (size_t i = 0; i < count && rc == 0; i++)
        rc = add_endpoint(p, &wanted, urls[i], em);
    if (rc < 0) {
        free_others(&wanted, s);
        return rc;
    }
    free_others(s, &wanted);
    memcpy(s->items, wanted.items, sizeof s->items);
    s->count = wanted.count;
    return 0;
}

int proxy__endpoints_open(struct proxy *p, struct errmsg *em)
{
    p->endpoints = alloc_zero(p->alloc, sizeof *p->endpoints);
    if (p->endpoints == NULL) return E_NOMEM;
    list_init(&p->endpoints->links);
    p->endpoints->ping_interval_ns = p->opts.dial_ping_interval_ns;
    return proxy__endpoints_set(p, p->opts.endpoints, p->opts.endpoint_count, em);
}

void proxy__endpoints_close(struct proxy *p)
{
    struct endpoints *s = p->endpoints;
    if (s == NULL) return;
    while (s->count > 0)
        endpoint_free(s->items[--s->count]);
    while (!list_empty(&s->links))
        link_close(LIST_OBJECT(s->links.next, struct link, link), "the proxy is stopping");
    alloc_free(p->alloc, s, sizeof *s);
}

size_t proxy__endpoint_count(const struct proxy *p)
{
    return p->endpoints->count;
}

static bool is_up(const struct endpoint *e)
{
    return e->link != NULL && e->link->ready && !grpc_client_conn_draining(e->link->grpc);
}

struct link *proxy__pick(struct proxy *p)
{
    struct endpoints *s = p->endpoints;
    struct link *best = NULL;
    for (size_t i = 0; i < s->count; i++) {
        const struct endpoint *e = s->items[s->next++ % s->count];
        if (!is_up(e)) continue;
        if (e->link->avoid_until_ns <= loop_now_ns(p->loop)) return e->link;
        if (best == NULL || e->link->avoid_until_ns < best->avoid_until_ns) best = e->link;
    }
    return best;
}

static const struct endpoint *first_up(const struct endpoints *s)
{
    for (size_t i = 0; i < s->count; i++) {
        if (is_up(s->items[i])) return s->items[i];
    }
    return NULL;
}

bool proxy__connected(const struct proxy *p)
{
    const struct endpoints *s = p->endpoints;
    for (size_t i = 0; i < s->count; i++) {
        if (is_up(s->items[i]) || s->items[i]->replacing) return true;
    }
    return false;
}

const struct net_address *proxy__first_address(const struct proxy *p)
{
    const struct endpoint *e = first_up(p->endpoints);
    return &(e != NULL ? e : p->endpoints->items[0])->address;
}
