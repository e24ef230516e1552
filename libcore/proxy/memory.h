/* The proxy's memory limit; proxy_memory.c says what happens near it. */
#ifndef PROXY_MEMORY_H
#define PROXY_MEMORY_H

#include <stdatomic.h>

#include "base/log_limit.h"
#include "proxy/proxy.h"

#define PROXY_SHORT_OF_MEMORY                                                                      \
    "grpc-proxy: the memory limit is reached; try again later, or raise --memory-limit"

/* The counts may be changed by any thread. */
struct memory {
    struct alloc counted; /* takes the place of the options' allocator */
    const struct alloc *system;
    atomic_size_t used;
    atomic_size_t limit;
    struct loop_timer *timer;
    uint64_t armed_ns;
    struct log_limit warnings;
};

/* Has all that comes from `p->opts.alloc` counted and limited, even on failure. Errors: E_NOMEM. */
int proxy__memory_open(struct proxy *p);
void proxy__memory_close(struct proxy *p);
size_t proxy__memory_used(const struct proxy *p);
size_t proxy__memory_limit(const struct proxy *p);
/* Returns the bytes that a store of responses may take, up to `most`. */
size_t proxy__memory_share(const struct proxy *p, size_t most);
/* Returns whether new work of clients is to be refused with E_BUSY. */
bool proxy__memory_busy(const struct proxy *p);
/* Starts to cancel stalled responses if memory is short. */
void proxy__memory_check(struct proxy *p);
/* Counts a client's connection in (1) or out (-1). */
void proxy__count_connection(struct proxy *p, bool tls, int by);

/* Gives a block for new work of a client, and zeroes its first `zero_bytes`. Returns NULL while
 * memory is short; report it as E_BUSY. */
void *proxy__hold(struct proxy *p, size_t bytes, size_t zero_bytes);
void proxy__release(struct proxy *p, void *block, size_t bytes);

#endif
