/* The pauses of a retry loop: exponential back-off with jitter.
 *
 * The bound of the pause starts at `first_ms` and doubles up to `max_ms`. Each pause is drawn from
 * the upper half of its bound, so that callers that failed together do not retry together.
 *
 * Thread: a `struct backoff` belongs to one thread at a time. It owns nothing. */
#ifndef BASE_BACKOFF_H
#define BASE_BACKOFF_H

#include <stdint.h>

#include "base/prng.h"

struct backoff {
    uint64_t first_ms, max_ms;
    uint64_t bound_ms; /* of the next pause */
    struct prng prng;
};

/* Requires 0 < first_ms <= max_ms. Equal seeds give equal pauses; outside the deterministic core,
 * take the seed from os_seed(). */
void backoff_init(struct backoff *b, uint64_t first_ms, uint64_t max_ms, uint64_t seed);

/* Returns the pause before the next attempt, which is at least 1 ms. */
uint64_t backoff_next_ms(struct backoff *b);

/* Starts again at `first_ms`. Call it after a success, not after a connection that merely opened:
 * a server that accepts and then fails would be retried at full speed. */
void backoff_reset(struct backoff *b);

#endif
