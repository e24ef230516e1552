/* Inside preflight: one round of requests to the other members. */
#ifndef PREFLIGHT_PREFLIGHT_INT_H
#define PREFLIGHT_PREFLIGHT_INT_H

#include "net/net.h"
#include "preflight/preflight.h"

/* In the order of how much they prove. */
enum preflight_outcome {
    PREFLIGHT_UNREACHABLE,
    PREFLIGHT_DROPPED, /* closed after the handshake, as upstream does for a wrong address or CRL */
    PREFLIGHT_REFUSED, /* the handshake failed, on either side */
    PREFLIGHT_ACCEPTED
};

enum { PREFLIGHT_URLS_MAX = 64 }; /* further ones are not tried */

struct preflight_peers {
    struct net_address addresses[PREFLIGHT_URLS_MAX];
    size_t count;
    unsigned patience_s; /* of one round */
    bool any_tls;        /* among those */
    bool own_tls;        /* all of the member's own peer URLs have TLS */
};

/* Dials all addresses at once. Returns the highest outcome, with its peer and reason in `why`.
 * Errors: E_NOMEM, E_FILES. */
int preflight__probe(const struct preflight_opts *o, const struct preflight_peers *peers,
                     struct errmsg *why);

#endif
