/* Large blocks that were freed a moment ago, kept for the next request of their size.
 *
 * glibc returns such blocks to the kernel, and faulting a page in again costs ten times as much as
 * filling it. Streams, sweeps and large puts free and allocate them all the time.
 * Rejected: raising glibc's thresholds, with which every arena would keep that much for good.
 *
 * Thread: any, except for init and deinit. */
#ifndef OS_BLOCK_CACHE_H
#define OS_BLOCK_CACHE_H

#include "base/alloc.h"
#include "os/thread.h"

enum {
    CACHED_BLOCK_BYTES_MIN = 128 * 1024,
    BLOCK_CACHE_BYTES_MAX = 8 * 1024 * 1024,
    BLOCK_CACHE_TICKS_MAX = 3 /* then an unused block goes to the heap */
};

struct block_cache {
    const struct alloc *heap;
    struct mutex mutex;
    struct cached_block {
        void *block;
        size_t bytes;
        unsigned ticks;
    } of[BLOCK_CACHE_BYTES_MAX / CACHED_BLOCK_BYTES_MIN]; /* oldest first */
    size_t count, bytes, bytes_max;
};

/* Borrows `heap` until deinit. Nothing is kept before the first tick. */
void block_cache_init(struct block_cache *s, const struct alloc *heap);
void block_cache_deinit(struct block_cache *s);

/* As the heap's resize(). A block of CACHED_BLOCK_BYTES_MIN or more must come back through here. */
void *block_cache_resize(struct block_cache *s, void *old, size_t old_bytes, size_t new_bytes);

/* Frees the old blocks. Until the next tick, keeps at most `bytes_max` and BLOCK_CACHE_BYTES_MAX
 * bytes. */
void block_cache_tick(struct block_cache *s, size_t bytes_max);

#endif
