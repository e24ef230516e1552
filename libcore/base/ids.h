/* A counter of request IDs, as upstream's idutil.Generator (test/spec/disk-format.md, section 7).
 * The high bits are a prefix that no other member has (node_ids_avoid()), so no two members draw
 * the same ID. */
#ifndef BASE_IDS_H
#define BASE_IDS_H

#include <stdatomic.h>
#include <stdint.h>

#include "base/assert.h"

enum { IDS_LOW_BITS = 48 };

struct ids {
    _Atomic uint64_t high; /* the member's prefix, shifted up by IDS_LOW_BITS */
    _Atomic uint64_t low;
};

/* Returns a new ID. Any thread. */
static inline uint64_t ids_next(struct ids *ids)
{
    const uint64_t mask = (UINT64_C(1) << IDS_LOW_BITS) - 1;
    const uint64_t low = (atomic_fetch_add_explicit(&ids->low, 1, memory_order_relaxed) + 1) & mask;
    const uint64_t high = atomic_load_explicit(&ids->high, memory_order_relaxed);
    ASSERT((high & mask) == 0);
    return high | low;
}

#endif
