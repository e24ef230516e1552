/* Checks discovered endpoints by connecting to them, one after the other. */
#include "base/err.h"
#include "discovery/endpoints.h"
#include "net/blocking.h"
#include "tls/tls.h"

enum { DIAL_TIMEOUT_MS = 5000 }; /* as upstream */

struct checker {
    const struct alloc *alloc;
    struct tls_context *for_domain; /* both NULL without a CA file */
    struct tls_context *for_host;
    struct errmsg why; /* of the last connection */
};

static int connect_once(struct checker *c, const char *url, struct tls_context *tls)
{
    struct net_address address;
    int rc = net_address_parse(&address, url, &c->why);
    if (rc < 0) return rc;
    address.tls = tls != NULL;
    struct net_visit v = {.dial = {&address, tls, DIAL_TIMEOUT_MS}};
    rc = net_visit(c->alloc, &v, NET_VISIT_NO_TIMEOUT);
    c->why = v.why;
    return rc;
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
    struct checker c = {.alloc = alloc};
    size_t kept = 0;
    int rc = load_ca(opts->ca_file, opts->domain, &c.for_domain, em);
    if (rc == 0) rc = load_ca(opts->ca_file, NULL, &c.for_host, em);
    for (size_t i = 0; rc == 0 && i < list->count; i++) {
        if (is_valid(&c, &list->items[i])) {
            list->items[kept++] = list->items[i];
            continue;
        }
        LOG(opts->log, LOG_WARN, "ignoring a discovered endpoint",
            LOGF_STR("endpoint", list->items[i].url), LOGF_STR("error", c.why.text));
    }
    list->count = kept;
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
