/* An allocator for many small blocks that live long, and that their owner can move.
 *
 * In the heap, one surviving block keeps a whole page resident, and nothing tells which blocks to
 * move or where a copy will land. Here blocks of one size share a slab. To shrink, the owner picks
 * slabs to be emptied, and replaces each block in them by a copy. The copies fill the holes of the
 * other slabs, so this needs no additional memory. An empty slab goes back to the heap.
 *
 * Thread: one at a time, also for `alloc`. */
#ifndef BASE_SLABS_H
#define BASE_SLABS_H

#include <stdatomic.h>
#include <stdbool.h>

#include "base/alloc.h"
#include "base/list.h"

enum {
    SLAB_BYTES = 32 * 1024,
    SLAB_STEP_BYTES = 8, /* between two sizes; also the alignment of a block */
    SLAB_SIZES = 128     /* larger blocks come from the heap */
};

struct slabs {
    struct alloc alloc;
    const struct alloc *heap;
    _Atomic size_t bytes;         /* that it has from the heap; any thread may read it */
    size_t used_bytes;            /* of the blocks */
    struct list open[SLAB_SIZES]; /* slabs with a free slot */
    struct list leaving;          /* slabs that are to be emptied */
};

/* Borrows `heap`. `s` must not be moved. Once its blocks are freed, it holds nothing. */
void slabs_init(struct slabs *s, const struct alloc *heap);

/* Picks as many slabs as the holes of the others can take in. No new block comes from them. */
void slabs_shrink_begin(struct slabs *s);

/* Returns true if a block of `s->alloc`, which has `bytes`, is in such a slab. */
bool slabs_is_leaving(const void *block, size_t bytes);

/* Puts the slabs that were not emptied back into use. */
void slabs_shrink_end(struct slabs *s);

#endif
