/* The syntax of a client's endpoints, which is more lenient than that of URLs. Any thread. */
#ifndef CLIENT_ENDPOINT_H
#define CLIENT_ENDPOINT_H

#include "net/net.h"

/* Parses host:port, http(s)://host:port, unix(s):path, or gRPC's dns://[server]/host:port,
 * passthrough:///host:port and unix-abstract:name. `tls` applies unless the scheme is http, https
 * or unixs. Errors: E_INVAL the endpoint is too long. */
int client_endpoint_parse(struct net_address *out, const char *text, bool tls, struct errmsg *em);

/* Returns the HTTP/2 authority, as upstream's client does: host and port, or the last part of a
 * socket's path. The result points into `a`. */
const char *client_endpoint_authority(const struct net_address *a);

/* Returns whether a client that was given an endpoint with TLS would connect to `url` without. It
 * must not send credentials to such a URL that it has only learned from the cluster. */
bool client_endpoint_drops_tls(const char *url);

#endif
