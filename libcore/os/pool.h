/* Blocks that are used again without the heap, whichever thread gives them back.
 *
 * What a request needs (its entry, the notes between the actors, its result) is made on one thread and let go on another, hundreds
 * at a time. A pool keeps such blocks, so that under a steady load the heap is asked only for what
 * stays.
 *
 * It also keeps large blocks for a moment. Streams, sweeps and large puts free and allocate them
 * all the time, glibc returns them to the kernel, and faulting a page in again costs ten times as
 * much as filling it. Rejected: raising glibc's thresholds, with which every arena would keep that
 * much for good. */
#ifndef OS_POOL_H
#define OS_POOL_H

#include "base/alloc.h"

enum {
    POOL_BLOCK_BYTES_MAX = 1016,            /* of a small block */
    POOL_LARGE_BYTES_MIN = 128 * 1024,      /* blocks between these two are not kept */
    POOL_LARGE_BYTES_MAX = 8 * 1024 * 1024, /* of one large block, and of all idle ones */
    POOL_LARGE_TICKS_MAX = 3,               /* then an idle large block goes to the heap */
    /* Idle blocks that all threads share: those of some thousand requests. What comes back beyond it goes to the heap. */
    POOL_SHARED_BYTES_MAX = 4 * 1024 * 1024
};

struct pool;

/* Gives a pool, freed with pool_free(). Borrows `heap`, which any thread may use, for life. Errors: E_NOMEM. */
int pool_new(const struct alloc *heap, struct pool **out);

/* Every other thread that used it must have ended. NULL is allowed. */
void pool_free(struct pool *p);

/* The pool as an allocator for any thread; valid as long as the pool. A block comes back to it,
 * with the size it was asked for. Under AddressSanitizer this is the heap itself. */
const struct alloc *pool_alloc(const struct pool *p);

/* Gives the shared idle blocks back to the heap. Each thread does the same with its own when it
 * next frees a small block, since each of them can keep a page resident. Any thread. */
void pool_trim(struct pool *p);

/* Frees the old large blocks. Until the next tick, keeps at most `large_bytes_max` of them; before
 * the first tick it keeps none. Any thread. */
void pool_tick(struct pool *p, size_t large_bytes_max);

#endif
