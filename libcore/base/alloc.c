/* Helpers of the allocator contract; allocators themselves live in os and in the tests. */
#include "base/alloc.h"

#include <stdint.h>
#include <string.h>

enum { LINE_BYTES = 64 };

void *alloc_zero(const struct alloc *a, size_t bytes)
{
    void *block = alloc_new(a, bytes);
    if (block != NULL) memset(block, 0, bytes);
    return block;
}

/* The byte before the block tells how far it was moved. Rejected: memalign, whose leavings splinter glibc's heap. */
void *alloc_lined(const struct alloc *a, size_t bytes)
{
    uint8_t *block = bytes > SIZE_MAX - LINE_BYTES ? NULL : alloc_new(a, bytes + LINE_BYTES);
    if (block == NULL) return NULL;
    uint8_t moved = (uint8_t)(LINE_BYTES - (uintptr_t)block % LINE_BYTES);
    block[moved - 1] = moved;
    return block + moved;
}

void alloc_lined_free(const struct alloc *a, void *block, size_t bytes)
{
    uint8_t *at = block;
    if (at != NULL) alloc_free(a, at - at[-1], bytes + LINE_BYTES);
}
