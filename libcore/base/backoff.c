/* Exponential back-off with jitter. */
#include "base/backoff.h"

#include "base/assert.h"

void backoff_init(struct backoff *b, uint64_t first_ms, uint64_t max_ms, uint64_t seed)
{
    ASSERT(first_ms > 0);
    ASSERT(first_ms <= max_ms);
    *b = (struct backoff){.first_ms = first_ms, .max_ms = max_ms, .bound_ms = first_ms};
    prng_init(&b->prng, seed);
}

uint64_t backoff_next_ms(struct backoff *b)
{
    uint64_t bound_ms = b->bound_ms;
    ASSERT(bound_ms > 0);
    b->bound_ms = bound_ms > b->max_ms / 2 ? b->max_ms : 2 * bound_ms;
    return bound_ms - prng_below(&b->prng, bound_ms / 2 + 1);
}

void backoff_reset(struct backoff *b)
{
    b->bound_ms = b->first_ms;
}
