/* The first members of a cluster from SRV records (--discovery-srv). Blocks. Any thread. */
#ifndef DISCOVERY_PEERS_H
#define DISCOVERY_PEERS_H

#include "base/buf.h"
#include "base/errmsg.h"
#include "base/log.h"

struct discovery_peers_opts {
    const char *domain;
    const char *suffix;          /* --discovery-srv-name, or empty */
    const char *name;            /* of this member */
    const char *const *own_urls; /* --initial-advertise-peer-urls */
    size_t own_url_count;
    bool bootstraps; /* the member may begin a cluster, and not only join one */
    const struct log *log;
};

/* Looks up _etcd-server-ssl[-SUFFIX]._tcp.DOMAIN and _etcd-server[-SUFFIX]._tcp.DOMAIN, and appends
 * "NAME=URL,..." to the empty `cluster`. Records with the address of one of `own_urls` get this
 * member's name. The others get numbers, which their members replace when they start. A record
 * whose host does not exist is skipped, as in upstream.
 * Errors: E_CONFIG no record is this member's, or it bootstraps without a majority of the hosts;
 * those of discovery_srv_lookup(); E_AGAIN a host cannot be looked up now; E_NOMEM. */
int discovery_peers_find(const struct discovery_peers_opts *opts, struct buf *cluster,
                         struct errmsg *em);

#endif
