/* The gRPC proxy: serves etcd's gRPC API by forwarding it to a cluster (doc/reference/proxy.md).
 *
 * Messages are forwarded as bytes. They are decoded only as far as the cache, shared watches,
 * merged keep-alives, a namespace or leasing need it.
 *
 * Thread: all functions belong to the thread of the loop that proxy_open() is given. */
#ifndef PROXY_PROXY_H
#define PROXY_PROXY_H

#include <stdbool.h>
#include <stdint.h>

#include "base/alloc.h"
#include "base/bytes.h"
#include "base/errmsg.h"
#include "base/log.h"
#include "os/loop.h"
#include "tls/tls.h"

enum { PROXY_ENDPOINTS_MAX = 128 }; /* far above the size of any cluster */

enum { PROXY_MEMORY_BYTES_MIN = 64 * 1024 * 1024 }; /* for the cache, shared watches and calls */

struct proxy;

/* Strings must not be NULL, except inside the TLS options; "" means not set. A duration of 0 turns
 * the feature off. */
struct proxy_opts {
    const struct alloc *alloc;
    const struct log *log;
    size_t memory_limit; /* at least PROXY_MEMORY_BYTES_MIN; 0: the default */

    /* Towards clients. */
    const char *listen;      /* "host:port" */
    const char *metrics_url; /* a second listener, for HTTP only */
    struct tls_opts listen_tls;
    bool auto_tls; /* without a certificate: generate one below `data_dir` */
    const char *data_dir;
    uint64_t auto_tls_years;
    uint64_t ping_interval_ns;
    uint64_t ping_timeout_ns;
    uint64_t client_ping_min_ns;
    uint32_t streams_max;   /* per connection */
    size_t connections_max; /* further clients wait in the listener's backlog */

    /* Towards the cluster. */
    const char *const *endpoints;
    size_t endpoint_count;
    struct tls_opts dial_tls;
    uint64_t sync_interval_ns;
    uint64_t dial_ping_interval_ns;
    uint64_t dial_ping_timeout_ns;
    bool dial_ping_without_calls;
    uint32_t send_bytes_max;
    uint32_t recv_bytes_max;
    struct bytes user; /* for the proxy's own calls; empty: no login */
    struct bytes password;
    const char *password_file; /* instead of `password` */

    const char *advertise_url;
    const char *resolver_prefix;
    int64_t resolver_ttl_s;
    struct bytes key_prefix; /* the namespace */
    struct bytes leasing_prefix;
    bool ordering;
    bool log_calls;
    bool pprof; /* /debug/pprof/ responds with 501 instead of 404 */
};

/* Gives a listening proxy, which serves once `loop` runs; proxy_close() frees the proxy. Succeeds
 * even if no endpoint is reachable. Copies `opts`, and borrows the loop and everything that `opts`
 * points to until proxy_close().
 * Errors, named in `em`: E_CONFIG, E_INVAL, E_NOMEM, and those of net_listen(). */
int proxy_open(const struct proxy_opts *opts, struct loop *loop, struct proxy **out,
               struct errmsg *em);

/* Schedules a reload of the certificate files. */
void proxy_reload(struct proxy *p);

/* Stops listening and revokes the proxy's leases, which may take five seconds. Unary calls in
 * flight get up to a second to finish. The loop is stopped when both are done. */
void proxy_stop(struct proxy *p);

/* Closes all connections and frees `p`. The loop must not run again. NULL is allowed. */
void proxy_close(struct proxy *p);

#endif
