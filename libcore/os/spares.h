/* Large blocks that were freed a moment ago, kept for the next request of their size.
 *
 * glibc returns such blocks to the kernel, and faulting a page in again costs ten times as much as
 * filling it. Streams, sweeps and large puts free and allocate them all the time.
 * Rejected: raising glibc's thresholds, with which every arena would keep that much for good.
 *
 * Thread: any, except for init and deinit. */
#ifndef OS_SPARES_H
#define OS_SPARES_H

#include "base/alloc.h"
#include "os/thread.h"

enum {
    SPARE_BYTES_MIN = 128 * 1024,
    SPARES_BYTES_MAX = 8 * 1024 * 1024,
    SPARE_TICKS_MAX = 3 /* then an unused block goes to the heap */
};

struct spares {
    const struct alloc *heap;
    struct mutex mutex;
    struct spare {
        void *block;
        size_t bytes;
        unsigned ticks;
    } of[SPARES_BYTES_MAX / SPARE_BYTES_MIN]; /* oldest first */
    size_t count, bytes, bytes_max;
};

/* Borrows `heap` until deinit. Nothing is kept before the first tick. */
void spares_init(struct spares *s, const struct alloc *heap);
void spares_deinit(struct spares *s);

/* As the heap's resize(). A block of SPARE_BYTES_MIN or more must come back through here. */
void *spares_resize(struct spares *s, void *old, size_t old_bytes, size_t new_bytes);

/* Frees the old blocks, and keeps at most `bytes_max` and SPARES_BYTES_MAX until the next tick. */
void spares_tick(struct spares *s, size_t bytes_max);

#endif
