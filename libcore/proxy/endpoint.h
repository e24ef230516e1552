/* The proxy's connections to the cluster: one to each endpoint, kept up all the time. */
#ifndef PROXY_ENDPOINT_H
#define PROXY_ENDPOINT_H

#include "proxy/proxy_int.h"

/* One connection. It is valid while a call on it has not ended. */
struct link {
    struct list link;
    struct proxy *p;
    struct endpoint *endpoint; /* NULL: it only completes the calls that it has */
    struct net_conn *net;
    struct grpc_client_conn *grpc;
    struct job flush;
    struct loop_timer *timer;
    uint64_t armed_ns;
    uint64_t avoid_until_ns; /* other connections are preferred until then */
    bool ready;
};

/* Errors: E_NOMEM; E_INVAL an endpoint is too long, or there are none or too many; E_CONFIG an
 * endpoint is the listen address. */
int proxy__endpoints_open(struct proxy *p, struct errmsg *em);
void proxy__endpoints_close(struct proxy *p);

/* Replaces the endpoints, and keeps the connections of those that stay. Errors: as above. */
int proxy__endpoints_set(struct proxy *p, const char *const *urls, size_t count, struct errmsg *em);
size_t proxy__endpoint_count(const struct proxy *p);

/* Returns the next connection that is up, in turn, or NULL. */
struct link *proxy__pick(struct proxy *p);
/* Notes that the member has refused a call, as ours do while a connection has too many unsent
 * responses. Those of a few clients must not keep all others out, so new calls get a new
 * connection. The old one stays only while it has calls, which the memory limit bounds. */
void proxy__link_refused(struct link *l);
/* Returns whether an endpoint is up, or the proxy is merely replacing its connection. Calls wait
 * for the new one, so that is no outage. */
bool proxy__connected(const struct proxy *p);
/* Returns the first endpoint that is up, or else the first. Valid until the loop continues. */
const struct net_address *proxy__first_address(const struct proxy *p);

/* proxy_forward.c */

int proxy__forwards_open(struct proxy *p);
void proxy__forwards_close(struct proxy *p);
/* Starts the calls that wait for a connection. */
void proxy__forwards_wake(struct proxy *p);
/* Returns the number of unary calls in flight. */
size_t proxy__forwards_unary(const struct proxy *p);

#endif
