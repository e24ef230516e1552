/* DNS SRV records (RFC 2782), looked up with c-ares at the name servers of /etc/resolv.conf.
 * Any thread. */
#ifndef DISCOVERY_SRV_H
#define DISCOVERY_SRV_H

#include <stdint.h>

#include "base/arena.h"
#include "base/errmsg.h"

enum { DISCOVERY_RECORDS_MAX = 128 }; /* per name; far above the size of any cluster */

struct discovery_record {
    const char *host; /* without the final dot; only letters, digits and "-_." */
    uint16_t port;
    uint16_t priority; /* lower is preferred */
    uint16_t weight;
};

struct discovery_records {
    struct discovery_record *items; /* by priority, then by falling weight, host and port */
    size_t count;
};

enum { DISCOVERY_TLS, DISCOVERY_PLAIN, DISCOVERY_SCHEMES };

struct discovery_query {
    const char *service; /* "etcd-client" or "etcd-server" */
    const char *suffix;  /* --discovery-srv-name, or empty */
    const char *domain;  /* --discovery-srv */
};

/* Looks up _SERVICE-ssl[-SUFFIX]._tcp.DOMAIN and _SERVICE[-SUFFIX]._tcp.DOMAIN. Each may block for
 * about ten seconds per name server and search domain. Gives the records of both, at least one in
 * all, in `arena`.
 * Errors, if both lookups fail: E_NOTFOUND there is no such record; E_AGAIN no name server gave a
 * result; E_INVAL the name is not valid; and those of discovery_srv_parse(). */
int discovery_srv_lookup(const struct discovery_query *q, struct arena *arena,
                         struct discovery_records out[DISCOVERY_SCHEMES], struct errmsg *em);

/* Gives the records of a DNS response, in `arena`. Skips those whose target is "." or is not a
 * host name. Errors: E_NOTFOUND no record is left; E_PROTO; E_TOOBIG; E_NOMEM. */
int discovery_srv_parse(struct bytes response, struct arena *arena, struct discovery_records *out);

#endif
