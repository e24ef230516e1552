/* Inside preflight: one round of requests to the other members. */
#ifndef PREFLIGHT_PREFLIGHT_INT_H
#define PREFLIGHT_PREFLIGHT_INT_H

#include "net/net.h"
#include "preflight/preflight.h"

/* In the order of how much they prove. */
enum preflight_outcome {
    PREFLIGHT_UNREACHABLE,
    PREFLIGHT_LISTENS, /* no handshake, as from a member that is making these checks too */
    PREFLIGHT_SILENT,  /* no response after the handshake */
    PREFLIGHT_DROPPED, /* closed after the handshake, as upstream does for a wrong address or CRL */
    PREFLIGHT_REFUSED, /* the handshake failed, on either side */
    PREFLIGHT_ACCEPTED
};

enum { PREFLIGHT_URLS_MAX = 64 }; /* further ones are not tried */

struct preflight_urls {
    struct net_address addresses[PREFLIGHT_URLS_MAX];
    size_t count;
    size_t tls_count;
};

/* Dials all addresses at once. Returns the highest outcome, with its peer and reason in `why`.
 * Errors: E_NOMEM, E_FILES. */
int preflight__probe(const struct preflight_opts *o, const struct preflight_urls *urls,
                     unsigned patience_s, struct errmsg *why);

#endif
