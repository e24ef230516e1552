/* See base/recent.h. */
#include "base/recent.h"

#include <stddef.h>

void recent_add(struct recent *r, uint64_t ns)
{
    atomic_store_explicit(&r->ns[counter_get(&r->added) % RECENT_COUNT], ns, memory_order_relaxed);
    counter_add_own(&r->added, 1);
}

uint64_t recent_p99_ns(const struct recent *r)
{
    uint64_t longest[RECENT_COUNT / 100 + 1] = {0}; /* in falling order */
    const uint64_t added = counter_get(&r->added);
    const size_t count = added < RECENT_COUNT ? (size_t)added : RECENT_COUNT;
    const size_t rank = count / 100;
    for (size_t i = 0; i < count; i++) {
        uint64_t ns = counter_get(&r->ns[i]);
        for (size_t at = 0; at <= rank; at++) {
            const uint64_t held = longest[at];
            if (ns <= held) continue;
            longest[at] = ns;
            ns = held;
        }
    }
    return longest[rank];
}
