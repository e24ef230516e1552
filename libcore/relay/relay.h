/* `etcd-server gateway`: forwards TCP connections to the members of a cluster.
 *
 * The relay never inspects a stream, so TLS passes through. relay_pick() chooses one endpoint for
 * each connection. After a failed dial, an endpoint is inactive until a dial succeeds. When either
 * side of a connection ends, the relay delivers the remaining bytes from that side, and closes both
 * sides.
 *
 * Thread: a relay belongs to its loop's thread. */
#ifndef RELAY_RELAY_H
#define RELAY_RELAY_H

#include "base/prng.h"
#include "net/net.h"

enum { RELAY_ENDPOINTS_MAX = 256 };

struct relay_endpoint {
    struct net_address address;
    uint16_t priority; /* as in an SRV record; both are 0 without one */
    uint16_t weight;
    bool inactive;
};

/* Sets the address from "host:port" or a URL, whose scheme and path are dropped. Any thread.
 * Errors: E_INVAL. */
int relay_address_parse(struct net_address *out, struct bytes text);

/* Checks that every endpoint resolves, and that none is the address `listen`, where the relay would
 * connect to itself. Blocks. Any thread. Errors: E_CONFIG, with upstream's messages. */
int relay_check_endpoints(const char *listen, const struct relay_endpoint *endpoints, size_t count,
                          struct errmsg *em);

struct relay_picker {
    struct relay_endpoint *endpoints;
    size_t count; /* 1 to RELAY_ENDPOINTS_MAX */
    struct prng prng;
    size_t next; /* where the round robin continues */
};

/* Returns the index of the endpoint to try next, or `p->count` if `tried` marks every endpoint.
 * Prefers active endpoints, and among equals the lowest `priority`. The remaining choice is random
 * by weight (RFC 2782), or round robin if no weight is set. */
size_t relay_pick(struct relay_picker *p, const bool *tried);

struct relay;

struct relay_opts {
    struct relay_endpoint *endpoints; /* borrowed and updated for the relay's life */
    size_t endpoint_count;            /* 1 to RELAY_ENDPOINTS_MAX */
    const char *listen;               /* "host:port" */
    uint64_t retry_delay_ms;          /* > 0: inactive endpoints are probed this often */
    size_t connections_max;           /* further clients wait in the listen backlog */
    uint64_t seed;
    const struct alloc *alloc; /* both outlive the relay */
    const struct log *log;
};

/* Listens, and forwards while `loop` runs. Gives `*out`, which relay_close() ends.
 * Errors: those of net_listen(); E_NOMEM. */
int relay_open(const struct relay_opts *opts, struct loop *loop, struct relay **out,
               struct errmsg *em);

/* Closes the listener and all connections. The loop must not run again. NULL is allowed. */
void relay_close(struct relay *r);

#endif
