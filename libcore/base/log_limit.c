/* A token bucket that is kept as one time (base/log_limit.h). */
#include "base/log_limit.h"

#include "base/assert.h"

bool log_limit_admit(struct log_limit *l, uint64_t now_ns, uint64_t interval_ns, unsigned burst)
{
    ASSERT(burst > 0);
    uint64_t paid_ns = atomic_load(&l->paid_until_ns);
    while (paid_ns <= now_ns + (burst - 1) * interval_ns) {
        const uint64_t next_ns = (paid_ns > now_ns ? paid_ns : now_ns) + interval_ns;
        if (atomic_compare_exchange_weak(&l->paid_until_ns, &paid_ns, next_ns)) return true;
    }
    atomic_fetch_add(&l->suppressed, 1);
    return false;
}

uint64_t log_limit_take_suppressed(struct log_limit *l)
{
    return atomic_exchange(&l->suppressed, 0);
}
