/* The permissions that requests need, checked in upstream's order because the first failure is the
 * response. Apply checks writes with these on every member; rpc checks reads.
 *
 * All return 0 while authentication is disabled. Errors: those of auth_check_range(). */
#ifndef APPLY_PERMIT_H
#define APPLY_PERMIT_H

#include "auth/auth.h"
#include "etcdserverpb.pb-c.h"
#include "lease/lease.h"

struct apply_permit {
    const struct auth *auth;
    const struct auth_caller *who;
    const struct lease_table *leases; /* the apply actor only; NULL: their keys are not checked */
};

/* Checks every compare and every op of both branches, at every level. Also E_NOMEM from `alloc`. */
int apply_permit_txn(const struct apply_permit *p, const Etcdserverpb__TxnRequest *txn,
                     const struct alloc *alloc);

/* Checks `right` on every key of a lease, in steps of one permission rather than one key. Root and
 * an unknown lease pass. */
int apply_permit_lease(const struct apply_permit *p, lease_id id, enum auth_right right);

#endif
