/* Requests /version from the peers. A handshake alone proves too little: with TLS 1.3 the other
 * side verifies our certificate after it, and upstream checks our address and the CRL later. */
#include "base/err.h"
#include "net/blocking.h"
#include "preflight/preflight_int.h"

/* A TCP proxy before a stopped member closes the connection without a handshake. */
static enum preflight_outcome outcome_of(const struct net_visit *v)
{
    const bool shook_hands = v->opened && v->dial.address->tls;
    if (v->rc == 0) return PREFLIGHT_ACCEPTED;
    if (v->rc == E_PROTO) return PREFLIGHT_REFUSED;
    if (v->connected) return shook_hands ? PREFLIGHT_SILENT : PREFLIGHT_LISTENS;
    if (shook_hands && (v->rc == E_EOF || v->rc == E_CLOSED)) return PREFLIGHT_DROPPED;
    return PREFLIGHT_UNREACHABLE;
}

static const char *reason_of(const struct net_visit *v)
{
    if (v->rc == 0) return "it responded";
    if (outcome_of(v) != PREFLIGHT_DROPPED) return v->why.text;
    return "it closed the connection after the TLS handshake; its log has the reason, such as "
           "a certificate that is revoked or does not name this member's address";
}

int preflight__probe(const struct preflight_opts *o, const struct preflight_urls *urls,
                     unsigned patience_s, struct errmsg *why)
{
    const struct net_visit_opts opts = {o->alloc, o->source, patience_s * UINT64_C(1000)};
    struct net_visit visits[PREFLIGHT_URLS_MAX];
    enum preflight_outcome highest = PREFLIGHT_UNREACHABLE;
    enum preflight_outcome explained = PREFLIGHT_UNREACHABLE; /* of the visits that have ended */
    for (size_t i = 0; i < urls->count; i++)
        visits[i] = (struct net_visit){{&urls->addresses[i], o->dialing, 0}, .path = "/version"};
    errmsg_set(why, "no response within %u s", patience_s);
    int rc = net_visit_all(&opts, visits, urls->count, why);
    if (rc < 0) return rc;
    for (const struct net_visit *v = visits; v < visits + urls->count; v++) {
        const enum preflight_outcome outcome = outcome_of(v);
        if (outcome > highest) highest = outcome;
        if (v->rc == E_AGAIN || outcome < explained) continue;
        explained = outcome;
        errmsg_set(why, "peer %s: %s", v->dial.address->place, reason_of(v));
    }
    return (int)highest;
}
