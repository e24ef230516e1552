/* Checks discovered endpoints by connecting to them, one after the other. */
#include "base/err.h"
#include "discovery/endpoints.h"
#include "net/net.h"
#include "tls/tls.h"

enum { DIAL_TIMEOUT_MS = 5000 }; /* as upstream */

struct checker {
    struct loop *loop;
    struct net *net;
    struct tls_context *for_domain; /* both NULL without a CA file */
    struct tls_context *for_host;
    int rc; /* of the last connection */
    struct errmsg why;
};

static void on_opened(void *arg)
{
    struct checker *c = arg;
    c->rc = 0;
    loop_stop(c->loop);
}

static void on_received(void *arg, struct bytes data)
{
}

static void on_closed(void *arg, int rc, const char *why)
{
    struct checker *c = arg;
    if (c->rc != E_AGAIN) return;
    c->rc = rc;
    errmsg_set(&c->why, "%s", why);
    loop_stop(c->loop);
}

static int connect_once(struct checker *c, const char *url, struct tls_context *tls)
{
    static const struct net_handler HANDLER = {
        .opened = on_opened, .received = on_received, .closed = on_closed};
    struct net_address address;
    struct net_conn *conn = NULL;
    int rc = net_address_parse(&address, url, &c->why);
    if (rc < 0) return rc;
    address.tls = tls != NULL;
    const struct net_dial_opts opts = {&address, tls, DIAL_TIMEOUT_MS};
    c->rc = E_AGAIN;
    errmsg_set(&c->why, "%s", err_text(E_NOMEM));
    rc = net_dial(c->net, &opts, &HANDLER, c, &conn);
    if (rc < 0) return rc;
    loop_run(c->loop);
    net_close(conn);
    return c->rc;
}

static bool is_valid(struct checker *c, const struct discovery_endpoint *e)
{
    if (!e->tls) {
        errmsg_set(&c->why, "it does not use TLS; pass --insecure-discovery to accept it");
        return false;
    }
    int rc = connect_once(c, e->url, c->for_host);
    if (rc == E_PROTO) rc = connect_once(c, e->url, c->for_domain);
    return rc == 0;
}

static int load_ca(const char *ca_file, const char *server_name, struct tls_context **out,
                   struct errmsg *em)
{
    const struct tls_opts opts = {.ca_file = ca_file, .verify = true, .server_name = server_name};
    if (ca_file[0] == '\0') return 0;
    int rc = tls_context_new(&opts, out, em);
    return rc < 0 ? rc : tls_context_load(*out, em);
}

static int keep_valid(const struct discovery_endpoints_opts *opts, const struct alloc *alloc,
                      struct discovery_endpoints *list, struct errmsg *em)
{
    struct checker c = {0};
    size_t kept = 0;
    int rc = load_ca(opts->ca_file, opts->domain, &c.for_domain, em);
    if (rc == 0) rc = load_ca(opts->ca_file, NULL, &c.for_host, em);
    if (rc == 0) rc = loop_new(alloc, &c.loop, em);
    if (rc == 0) rc = net_new(c.loop, alloc, &c.net);
    for (size_t i = 0; rc == 0 && i < list->count; i++) {
        if (is_valid(&c, &list->items[i])) {
            list->items[kept++] = list->items[i];
            continue;
        }
        LOG(opts->log, LOG_WARN, "ignoring a discovered endpoint",
            LOGF_STR("endpoint", list->items[i].url), LOGF_STR("error", c.why.text));
    }
    list->count = kept;
    net_free(c.net);
    if (c.loop != NULL) loop_free(c.loop);
    tls_context_free(c.for_host);
    tls_context_free(c.for_domain);
    return rc;
}

int discovery_endpoints_find(const struct discovery_endpoints_opts *opts, struct arena *arena,
                             struct discovery_endpoints *out, struct errmsg *em)
{
    struct discovery_endpoints list = {NULL, 0};
    if (opts->domain[0] == '\0') {
        *out = list;
        return 0;
    }
    int rc = discovery_endpoints_lookup(opts->domain, opts->suffix, arena, &list, em);
    if (rc < 0) return rc;
    LOG(opts->log, LOG_INFO, "discovered cluster from SRV", LOGF_STR("srv-server", opts->domain),
        LOGF_UINT("endpoint-count", list.count));
    if (!opts->insecure) rc = keep_valid(opts, arena->alloc, &list, em);
    if (rc < 0) return rc;
    if (list.count == 0)
        LOG(opts->log, LOG_WARN, "no discovered endpoint is usable; using --endpoints instead");
    *out = list;
    return 0;
}
