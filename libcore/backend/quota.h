/* The one rule for a copy that is larger than the store which it would replace.
 *
 * It binds a defragmentation and a change of the format, after which the old store can go on
 * serving. A copy that has no such alternative, such as a restore, is not checked. Thread: any. */
#ifndef BACKEND_QUOTA_H
#define BACKEND_QUOTA_H

#include <stdint.h>

#include "base/errmsg.h"

/* All zeros is no quota. */
struct backend_quota {
    uint64_t bytes;
    uint64_t reserve_bytes; /* its last part, in which some writes are refused */
};

/* Checks that a member with a copy of `copy_bytes` accepts the writes that it accepts with a store
 * of `bytes`. Both are without free pages. `em` may be NULL. Errors: E_TOOBIG. */
int backend_quota_check(const struct backend_quota *q, uint64_t bytes, uint64_t copy_bytes,
                        struct errmsg *em);

#endif
