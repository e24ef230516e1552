/* See plain_heap.h. */
#include "plain_heap.h"

#include <stdlib.h>

static void *resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    if (new_bytes > 0) return realloc(old, new_bytes);
    free(old);
    return NULL;
}

const struct alloc plain_heap = {.resize = resize};
