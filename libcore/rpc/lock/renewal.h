/* Renews the lease that a Lock or Campaign has granted for a client that named none.
 *
 * The client does not know that lease before the reply, so it cannot renew it. The renewals run
 * beside the sequence's steps. One that fails is only tried again at the next interval: if the
 * lease ends, the waiter learns that from the deletion of its key.
 *
 * Thread: that of the sequence. */
#ifndef RPC_LOCK_RENEWAL_H
#define RPC_LOCK_RENEWAL_H

#include "rpc/lock/sequence.h"

enum { RPC_LOCK_TTL_S = 60 }; /* of that lease, as upstream */

/* Gives a renewal of `seq->claim.lease`, which the caller is about to grant. It borrows `seq` until
 * rpc__renewal_free(), and is active for as long as the client waits. Errors: E_NOMEM. */
int rpc__renewal_new(struct rpc_sequence *seq, struct rpc_renewal **out);

/* NULL is allowed. */
void rpc__renewal_free(struct rpc_renewal *r);

/* Returns true if the grant began less than a second ago, so that a renewal would gain nothing. */
bool rpc__renewal_is_fresh(const struct rpc_renewal *r);

/* Appends a LeaseKeepAliveRequest for the lease. Errors: as buf_put(). */
int rpc__renewal_put(const struct rpc_renewal *r, struct buf *out);

#endif
