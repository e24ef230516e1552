/* Checks that a member will rejoin its cluster, before its store is converted from upstream's
 * format. Until then the operator can simply start upstream's program again. */
#ifndef PREFLIGHT_PREFLIGHT_H
#define PREFLIGHT_PREFLIGHT_H

#include "base/errmsg.h"
#include "membership/membership.h"
#include "os/sock.h"
#include "pb/raftpb.h"
#include "tls/tls.h"
#include "wal/wal.h"

struct preflight_opts {
    const struct wal_opts *wal; /* its disk, allocator and log are used for everything */
    const char *wal_dir;
    const char *db;                 /* the bbolt file */
    struct tls_context *listening;  /* of the peer listeners; NULL if none has TLS */
    struct tls_context *dialing;    /* towards the peers */
    const struct sock_addr *source; /* the local address of dials, or NULL */
};

/* Sends a request to the other members, if any has a TLS peer URL and any votes. One response
 * suffices. Without one, a refused connection fails the check. If no member can be reached, the
 * member's own certificates decide, judged by its own CA and CRL files; if their CA is unknown, it
 * waits for a peer. Files that cannot be read pass; the conversion reports those.
 *
 * Owner:  borrows `o` for the call. Changes no file.
 * Thread: any. Blocks for about a minute at most, except while it waits for a peer.
 * Errors: E_CONFIG, with the reason and the next step in `em`; E_NOMEM, E_FILES. */
int preflight_check(const struct preflight_opts *o, struct errmsg *em);

/* Reads the IDs of this member and its cluster from the WAL, and gives the store's members, which
 * can be stale for etcd 3.5 and older. Any thread. Errors: those of the WAL and of bbolt_open(). */
int preflight_members(const struct preflight_opts *o, struct pb_metadata *own,
                      struct membership **out);

#endif
