/* The rule for a larger copy; see backend/quota.h. */
#include "backend/quota.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/err.h"

enum { STEPS = 16 };

/* Returns 0 while all writes are accepted. Each sixteenth of the reserve may refuse further kinds
 * (node/node_admit.c). The steps go on beyond the quota, so that a full store may grow by a few
 * pages, but not by so much that deleting keys no longer helps. */
static uint64_t stage(const struct backend_quota *q, uint64_t bytes)
{
    ASSERT(q->reserve_bytes <= q->bytes);
    const uint64_t first = q->bytes - q->reserve_bytes / STEPS * STEPS;
    const uint64_t step = (q->reserve_bytes >= STEPS ? q->reserve_bytes : q->bytes) / STEPS;
    return bytes < first ? 0 : 1 + (bytes - first) / (step > 0 ? step : 1);
}

int backend_quota_check(const struct backend_quota *q, uint64_t bytes, uint64_t copy_bytes,
                        struct errmsg *em)
{
    if (q->bytes == 0 || stage(q, copy_bytes) <= stage(q, bytes)) return 0;
    errmsg_set(em,
               "the store would grow from %" PRIu64 " to %" PRIu64 " bytes, more than its quota%s "
               "allows, and is left as it is; raise --quota-backend-bytes",
               bytes, copy_bytes, copy_bytes < q->bytes ? "'s reserve" : "");
    return E_TOOBIG;
}
