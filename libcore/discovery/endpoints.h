/* The client endpoints of a cluster from its SRV records, for etcd-ctl, the gateway and the proxy.
 * Both functions block. Any thread. */
#ifndef DISCOVERY_ENDPOINTS_H
#define DISCOVERY_ENDPOINTS_H

#include <stdbool.h>
#include <stdint.h>

#include "base/arena.h"
#include "base/errmsg.h"
#include "base/log.h"

struct discovery_endpoint {
    const char *url; /* "https://m1.example.com.:2379", with the final dot, as upstream */
    bool tls;
    uint16_t priority;
    uint16_t weight;
};

struct discovery_endpoints {
    struct discovery_endpoint *items; /* https before http */
    size_t count;
};

/* Looks up _etcd-client-ssl[-SUFFIX]._tcp.DOMAIN and _etcd-client[-SUFFIX]._tcp.DOMAIN. `suffix`
 * may be empty. Gives at least one endpoint, in `arena`.
 * Errors: as discovery_srv_lookup(). */
int discovery_endpoints_lookup(const char *domain, const char *suffix, struct arena *arena,
                               struct discovery_endpoints *out, struct errmsg *em);

struct discovery_endpoints_opts {
    const char *domain;  /* --discovery-srv; empty: nothing is looked up */
    const char *suffix;  /* --discovery-srv-name, or empty */
    bool insecure;       /* --insecure-discovery: keep every endpoint, unchecked */
    const char *ca_file; /* or empty */
    const struct log *log;
};

/* Looks up the endpoints, and keeps those that use https and accept a connection. With `ca_file`
 * they must also present a certificate of that CA for the domain or for their own name. Logs each
 * endpoint that is dropped. The result may be empty; the caller then uses its --endpoints.
 * Errors: as discovery_endpoints_lookup(); those of tls_context_load(). */
int discovery_endpoints_find(const struct discovery_endpoints_opts *opts, struct arena *arena,
                             struct discovery_endpoints *out, struct errmsg *em);

#endif
