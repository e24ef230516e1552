/* The one place where malloc is called. */
#include "os/heap.h"

#include <malloc.h>
#include <stdlib.h>

#include "base/assert.h"

/* Large blocks are what files and sockets are read into. malloc puts them 16 bytes behind the start of a page, where the
 * kernel's copy out of another page takes five times as long on AMD's processors. */
enum { LARGE_BYTES = 64 * 1024, CACHE_LINE_BYTES = 64 };

static void *heap_resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    (void)arg;
    /* A pool believes the size that a block comes back with. AddressSanitizer knows the true one. */
    if (OS_HEAP_WATCHED && old != NULL) ASSERT(malloc_usable_size(old) == old_bytes);
    if (new_bytes == 0) {
        free(old);
        return NULL;
    }
    if (old != NULL || new_bytes < LARGE_BYTES) return realloc(old, new_bytes);
    void *block = NULL;
    return posix_memalign(&block, CACHE_LINE_BYTES, new_bytes) == 0 ? block : NULL;
}

const struct alloc os_heap = {.resize = heap_resize, .arg = NULL};

void os_heap_trim(void)
{
    (void)malloc_trim(0);
}
