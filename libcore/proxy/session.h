/* A lease of the proxy's own, which is renewed, and granted again after it was lost. */
#ifndef PROXY_SESSION_H
#define PROXY_SESSION_H

#include "proxy/proxy_int.h"

struct session {
    struct proxy *p;
    int64_t ttl_s;
    /* Called from the loop when `lease` has changed. */
    void (*changed)(struct session *s);
    int64_t lease; /* 0: there is none now */

    bool refused;        /* the last request for a lease has failed */
    uint64_t expires_ns; /* at the cluster, it does not expire before this time */
    uint64_t asked_ns;
    int64_t dropped; /* not 0: an earlier lease, whose revocation has had no result yet */
    struct forward *call;
    struct forward *revocation;
    struct loop_timer *timer;
    struct backoff pauses; /* after a failed request */
};

/* Starts to ask for a lease. The first three fields must be set, and the others zero.
 * Errors: E_NOMEM. */
int proxy__session_open(struct session *s);
/* Returns whether there is a lease that cannot have expired. */
bool proxy__session_valid(const struct session *s);
/* Revokes the lease, and asks for a new one after a pause unless the proxy is stopping. Calls
 * `changed` before it returns. */
void proxy__session_drop(struct session *s);
void proxy__session_close(struct session *s);

#endif
