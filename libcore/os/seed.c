/* Seeds from getrandom(2). */
#include "os/seed.h"

#include <sys/random.h>
#include <time.h>

uint64_t os_seed(void)
{
    uint64_t seed = 0;
    struct timespec now = {0};
    if (getrandom(&seed, sizeof seed, GRND_NONBLOCK) == sizeof seed) return seed;
    (void)clock_gettime(CLOCK_MONOTONIC, &now); /* early in a boot, the pool is not ready */
    return (uint64_t)now.tv_nsec;
}
