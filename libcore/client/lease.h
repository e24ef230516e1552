/* Keeps a lease alive, at any endpoint and with a new token if need be.
 *
 * When a renewal is late, another is sent to the next endpoint while the first is still awaited. A
 * frozen member thus costs a small part of the TTL, and a slow one may take all of it. A keeper
 * belongs to its client's thread. */
#ifndef CLIENT_LEASE_H
#define CLIENT_LEASE_H

#include "client/client.h"
#include "etcdserverpb.pb-c.h"

/* The caller sets the fields up to `once`, and zeroes the rest. */
struct client_keeper {
    struct client *client; /* borrowed until client_keeper_deinit() */
    int64_t id;
    /* Until this time of the monotonic clock, the lease is alive unless it is revoked. A renewal
     * counts from its request, so this is never later than the server's. */
    uint64_t expiry_ns;
    bool once; /* a renewal is tried only as a read is, and also at a member without a leader */
    const Etcdserverpb__LeaseKeepAliveResponse *response; /* valid until the next call */
    /* private */
    uint64_t due_ns;
    struct client_renewal {
        struct client_stream *stream;
        uint64_t sent_ns; /* 0: no response is awaited */
    } first, second;
};

/* Waits until a third of the TTL has passed since the last renewal, if any, and renews the lease.
 * Errors, with `*st` unless they are local: E_LEASE_NOT_FOUND; E_DEADLINE_EXCEEDED `expiry_ns` has
 * come; E_INTR; a refusal. After an error, the next call does not wait. */
int client_keeper_renew(struct client_keeper *k, struct client_status *st);
void client_keeper_deinit(struct client_keeper *k);

#endif
