/* The proxy's connections to the cluster: one to each endpoint, kept up all the time. */
#ifndef PROXY_ENDPOINT_H
#define PROXY_ENDPOINT_H

#include "proxy/proxy_int.h"

/* Errors: E_NOMEM; E_INVAL an endpoint is too long, or there are none or too many; E_CONFIG an
 * endpoint is the listen address. */
int proxy__endpoints_open(struct proxy *p, struct errmsg *em);

/* Replaces the endpoints, as client_channel_follow(). Errors: those, and E_CONFIG as above. */
int proxy__endpoints_follow(struct proxy *p, const char **urls, size_t *count, struct errmsg *em);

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
