/* The one place where malloc is called. */
#include "os/heap.h"

#include <malloc.h>
#include <stdlib.h>

#include "base/assert.h"

static void *heap_resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    (void)arg;
    /* A pool believes the size that a block comes back with. AddressSanitizer knows the true one. */
    if (OS_HEAP_WATCHED && old != NULL) ASSERT(malloc_usable_size(old) == old_bytes);
    if (new_bytes == 0) {
        free(old);
        return NULL;
    }
    return old == NULL ? malloc(new_bytes) : realloc(old, new_bytes);
}

const struct alloc os_heap = {.resize = heap_resize, .arg = NULL};

void os_heap_trim(void)
{
    (void)malloc_trim(0);
}
