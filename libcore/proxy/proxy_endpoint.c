/* The proxy's channel to the cluster: its settings, and what its events mean for the cache. */
#include "proxy/endpoint.h"

#include "client/endpoint.h"

enum { DIAL_TIMEOUT_MS = 5000 };

/* A member that was away may have been restored from a backup. No response shows that reliably: the
 * cluster can keep its ID and our lease, and can have passed its old revision again. */
static void forget_cluster(struct proxy *p)
{
    proxy__cache_clear(&p->cache);
    proxy__leasing_reset(p);
}

static void on_up(void *arg, struct client_endpoint *e)
{
    struct proxy *p = arg;
    if (e->failures > 0) forget_cluster(p);
    p->cache.written_revision = 0; /* the cluster may have been restored from a snapshot */
    LOG(p->opts.log, LOG_INFO, "connected to an endpoint", LOGF_STR("endpoint", e->address.place));
    proxy__forwards_wake(p);
}

static void on_down(void *arg, struct client_endpoint *e, enum client_loss loss, const char *why)
{
    static const char *const MESSAGES[] = {
        [CLIENT_UNREACHABLE] = "cannot connect to an endpoint",
        [CLIENT_MISMATCH] = "cannot connect to an endpoint",
        [CLIENT_LOST] = "lost the connection to an endpoint",
        [CLIENT_SPENT] = "replacing a connection whose stream IDs are used up",
        [CLIENT_REFUSED] = "replacing a connection on which the member refuses calls"};
    const struct log *log = ((const struct proxy *)arg)->opts.log;
    if (e->replacing) {
        LOG(log, LOG_INFO, MESSAGES[loss], LOGF_STR("endpoint", e->address.place));
        return;
    }
    /* The loss and the first failure to dial are logged, but not each further attempt. */
    LOG(log, e->failures <= 2 ? LOG_WARN : LOG_DEBUG, MESSAGES[loss],
        LOGF_STR("endpoint", e->address.place), LOGF_STR("error", why));
}

static void on_proxy_failed(void *arg, struct client_endpoint *e, const char *proxy,
                            const char *why)
{
    net_log_proxy_failure(((const struct proxy *)arg)->opts.log, proxy, why);
}

static void on_output(void *arg)
{
    struct proxy *p = arg;
    proxy__defer(p, &p->flush);
}

static void on_flush(struct job *job)
{
    client_channel_flush(&LIST_OBJECT(job, struct proxy, flush)->channel);
}

static bool dials_with_tls(const struct tls_opts *o)
{
    return !o->verify || (o->ca_file != NULL && o->ca_file[0] != '\0') ||
           (o->cert_file != NULL && o->cert_file[0] != '\0');
}

static int refuse_own_address(const struct proxy *p, const char *const *urls, size_t count,
                              struct errmsg *em)
{
    struct net_address a;
    for (size_t i = 0; i < count; i++) {
        if (client_endpoint_parse(&a, urls[i], false, NULL) < 0 ||
            strcmp(a.place, p->opts.listen) != 0)
            continue;
        errmsg_set(em, "the endpoint %s is the proxy's own address; give a member's client URL",
                   urls[i]);
        return E_CONFIG;
    }
    return 0;
}

int proxy__endpoints_open(struct proxy *p, struct errmsg *em)
{
    static const struct client_channel_events EVENTS = {
        .up = on_up, .down = on_down, .proxy_failed = on_proxy_failed, .output = on_output};
    const struct proxy_opts *po = &p->opts;
    struct client_channel_opts o = {.alloc = p->alloc,
                                    .loop = p->loop,
                                    .net = p->net,
                                    .pull_buffer = p->pull_buffer,
                                    .grpc = grpc_client_opts_default(),
                                    .prefers_tls = dials_with_tls(&po->dial_tls),
                                    .tls = p->dial_tls,
                                    .dial_timeout_ms = DIAL_TIMEOUT_MS,
                                    .lost_text = "grpc-proxy: lost the connection to etcd",
                                    .events = &EVENTS,
                                    .arg = p};
    o.grpc.pool = p->pool;
    o.grpc.user_agent = "etcd-c-grpc-proxy";
    o.grpc.recv_bytes_max = po->recv_bytes_max;
    o.grpc.send_bytes_max = UINT32_MAX; /* proxy__forward() checks it */
    o.grpc.keepalive_without_calls = po->dial_ping_without_calls;
    if (po->dial_ping_interval_ns > 0) o.grpc.keepalive_time_ns = po->dial_ping_interval_ns;
    if (po->dial_ping_timeout_ns > 0) o.grpc.keepalive_timeout_ns = po->dial_ping_timeout_ns;
    proxy__job_init(&p->flush, on_flush);
    if (po->endpoint_count == 0 || po->endpoint_count > PROXY_ENDPOINTS_MAX) {
        errmsg_set(em, "got %zu endpoints; give 1 to %d", po->endpoint_count, PROXY_ENDPOINTS_MAX);
        return E_INVAL;
    }
    int rc = refuse_own_address(p, po->endpoints, po->endpoint_count, em);
    return rc < 0 ? rc
                  : client_channel_open(&p->channel, &o, po->endpoints, po->endpoint_count, em);
}

int proxy__endpoints_follow(struct proxy *p, const char **urls, size_t *count, struct errmsg *em)
{
    int rc = refuse_own_address(p, urls, *count, em);
    return rc < 0 ? rc : client_channel_follow(&p->channel, urls, count, em);
}

bool proxy__connected(const struct proxy *p)
{
    for (size_t i = 0; i < p->channel.count; i++) {
        const struct client_endpoint *e = p->channel.endpoints[i];
        if (client_endpoint_is_up(e) || e->replacing) return true;
    }
    return false;
}

const struct net_address *proxy__first_address(const struct proxy *p)
{
    for (size_t i = 0; i < p->channel.count; i++) {
        const struct client_endpoint *e = p->channel.endpoints[i];
        if (client_endpoint_is_up(e)) return &e->address;
    }
    return &p->channel.endpoints[0]->address;
}
