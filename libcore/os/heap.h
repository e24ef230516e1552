/* The process heap as an allocator: malloc, realloc and free behind `struct alloc`. */
#ifndef OS_HEAP_H
#define OS_HEAP_H

#include <stdint.h>

#include "base/alloc.h"

/* The allocator below all others.
 *
 * Thread: any.
 * Sizes:  only a build with AddressSanitizer checks the size that a block comes back with. The
 *         pools believe it, so it must be the size that was asked for.
 */
extern const struct alloc os_heap;

/* Bounds the freed memory that os_heap_trim() cannot give back, for a process that runs for long,
 * and the address space of the heap if that is limited. MALLOC_ARENA_MAX overrides the number of
 * arenas. To be called before any other thread. */
void os_heap_keep_little(void);

/* Returns the bytes of all blocks of `os_heap`. What libraries allocate themselves is not among
 * them. Any thread. */
uint64_t os_heap_used_bytes(void);

/* Gives memory that was freed back to the system, as far as whole pages of it lie together. Takes milliseconds; others that
 * allocate wait for parts of it. Any thread. */
void os_heap_trim(void);

#endif
