/* The channel of a client that waits for its calls, and the reports of why it cannot connect. */
#include "client/client_int.h"

#include "base/assert.h"
#include "base/crc32c.h"
#include "os/clock.h"
#include "tls/tls.h"

enum { QUIET_FAILURES_MAX = 4 }; /* about 0.5 s of pauses */

uint64_t client__now(const struct client *c)
{
    (void)c;
    return os_clock.mono_ns(os_clock.arg);
}

void client__wake(struct client *c)
{
    loop_stop(c->loop);
}

/* --- events of the channel -------------------------------------------------------------------- */

/* The endpoint's mark is the checksum of the last failure that was reported. */
static void report_failure(const struct client *c, struct client_endpoint *e, const char *why)
{
    uint32_t sum = crc32c(bytes_str(why));
    if (sum == e->mark || c->opts.on_failure == NULL) return;
    e->mark = sum;
    c->opts.on_failure(e->address.place, why);
}

static void on_up(void *arg, struct client_endpoint *e)
{
    struct client *c = arg;
    c->was_connected = true;
    client__wake(c);
}

static void on_down(void *arg, struct client_endpoint *e, enum client_loss loss, const char *why)
{
    if (loss == CLIENT_MISMATCH) report_failure(arg, e, why);
    client__wake(arg);
}

static void on_proxy_failed(void *arg, struct client_endpoint *e, const char *proxy,
                            const char *why)
{
    const struct client *c = arg;
    struct errmsg em;
    errmsg_set(&em, "proxy: %s; connected to %s directly", why, e->address.place);
    if (c->opts.on_failure != NULL) c->opts.on_failure(proxy, em.text);
    net_log_proxy_failure(c->opts.log, proxy, why);
}

static int open_tls(struct client *c, struct errmsg *em)
{
    struct client_channel_opts *o = &c->channel.opts;
    struct tls_opts opts = c->opts.tls != NULL ? *c->opts.tls : (struct tls_opts){.verify = true};
    c->opts.tls = NULL; /* it was only lent */
    if (!o->prefers_tls && !c->channel.secure) return 0;
    opts.http2 = true;
    o->reloads_tls = opts.cert_file != NULL || opts.ca_file != NULL;
    o->tls = c->opts.shares_tls != NULL ? c->opts.shares_tls->channel.opts.tls : NULL;
    if (o->tls != NULL) return 0;
    int rc = tls_context_new(&opts, &c->tls, em);
    if (rc == 0 && o->reloads_tls) rc = tls_context_load(c->tls, em);
    o->tls = c->tls;
    return rc < 0 && rc != E_NOMEM ? E_CONFIG : rc;
}

int client__open_channel(struct client *c, struct errmsg *em)
{
    static const struct client_channel_events EVENTS = {
        .up = on_up, .down = on_down, .proxy_failed = on_proxy_failed};
    const struct client_opts *co = &c->opts;
    struct client_channel_opts o = {.alloc = co->alloc,
                                    .loop = c->loop,
                                    .net = c->net,
                                    .pull_buffer = c->pull_buffer,
                                    .grpc = grpc_client_opts_default(),
                                    .prefers_tls = co->tls != NULL,
                                    .lost_text = "error reading from server",
                                    .events = &EVENTS,
                                    .arg = c};
    o.grpc.pool = c->pool;
    o.grpc.user_agent = co->user_agent;
    o.grpc.recv_bytes_max = co->recv_bytes_max;
    o.grpc.send_bytes_max = co->send_bytes_max;
    if (co->keepalive_time_ns > 0) o.grpc.keepalive_time_ns = co->keepalive_time_ns;
    if (co->keepalive_timeout_ns > 0) o.grpc.keepalive_timeout_ns = co->keepalive_timeout_ns;
    int rc = client_channel_open(&c->channel, &o, co->endpoints, co->endpoint_count, em);
    return rc < 0 ? rc : open_tls(c, em);
}

/* --- waiting for an endpoint ------------------------------------------------------------------ */

static bool only_lookups_run(const struct client *c)
{
    bool resolving = false;
    for (size_t i = 0; i < c->channel.count; i++) {
        const struct client_link *l = c->channel.endpoints[i]->link;
        if (l != NULL && l->ready) return false;
        resolving = resolving || (l != NULL && net_is_resolving(l->net));
    }
    return resolving;
}

void client__await_lookups(struct client *c)
{
    const uint64_t poll_ns = 20 * UINT64_C(1000000); /* the end of a lookup is not an event */
    uint64_t began_ns = client__now(c);
    client_channel_connect(&c->channel);
    while (!c->interrupted && only_lookups_run(c) &&
           client__now(c) - began_ns < c->opts.lookup_wait_ns)
        (void)client__wait(c, client__now(c) + poll_ns);
}

bool client__wait_for_endpoint(struct client *c, uint64_t deadline_ns)
{
    bool in_time = client__wait(c, deadline_ns);
    bool endless = deadline_ns == GRPC_NEVER && !c->was_connected;
    if (in_time && !endless) return true;
    for (size_t i = 0; i < c->channel.count; i++) {
        if (in_time && c->channel.endpoints[i]->failures <= QUIET_FAILURES_MAX) return true;
    }
    for (size_t i = 0; i < c->channel.count; i++) {
        struct client_endpoint *e = c->channel.endpoints[i];
        if (e->failure.text[0] != '\0') {
            report_failure(c, e, e->failure.text);
        } else if (e->mark == 0) {
            report_failure(c, e, "no response to the attempt to connect");
        }
    }
    return in_time;
}

/* --- the first endpoint ----------------------------------------------------------------------- */

static const struct client_endpoint *first(const struct client *c)
{
    ASSERT(c->channel.count > 0);
    return c->channel.endpoints[0];
}

void client_first_endpoint(const struct client *c, struct net_dial_opts *out)
{
    *out = (struct net_dial_opts){.address = &first(c)->address, .tls = c->channel.opts.tls};
}

const char *client_connect_failure(const struct client *c)
{
    return first(c)->failure.text;
}

bool client_server_certificate(const struct client *c, struct tls_certificate *out)
{
    const struct client_link *l = first(c)->link;
    return l != NULL && l->ready && net_server_certificate(l->net, out);
}
