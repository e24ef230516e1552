/* Seeds for jitter. Apart from os/rand.h, so that the tools need not link libsodium. */
#ifndef OS_SEED_H
#define OS_SEED_H

#include <stdint.h>

/* Returns a seed that differs between calls and processes; never for secrets. Any thread. */
uint64_t os_seed(void);

#endif
