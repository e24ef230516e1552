/* Checks that a member will be able to rejoin its cluster, before the store is converted from
 * upstream's format. If the check fails, the operator can still start upstream's program on the
 * unchanged directory. */
#ifndef PREFLIGHT_PREFLIGHT_H
#define PREFLIGHT_PREFLIGHT_H

#include "base/errmsg.h"
#include "base/log.h"
#include "membership/membership.h"
#include "os/sock.h"
#include "tls/tls.h"

struct preflight_opts {
    const struct alloc *alloc;
    const struct log *log;
    const struct membership *members;
    uint64_t own_id;
    struct tls_context *listening;  /* of the peer listeners; NULL if none has TLS */
    struct tls_context *dialing;    /* towards the peers */
    const struct sock_addr *source; /* the local address of dials, or NULL */
};

/* Sends a request to the other members, provided that at least one has a TLS peer URL and at least
 * one is a voter.
 *
 * The check passes if any peer responds, and fails if TLS fails with every reachable peer. If no
 * peer is reachable, the member validates its own certificates against its own CA and CRL files. If
 * those files do not know the certificates' CA, the check waits for a peer.
 *
 * Owner: borrows `o` for the call. Changes no file.
 * Thread: any. Blocks for about a minute at most, except while waiting for a peer.
 * Errors: E_CONFIG, with the reason and the next step in `em`; E_NOMEM, E_FILES. */
int preflight_check(const struct preflight_opts *o, struct errmsg *em);

#endif
