/* The process heap as an allocator: malloc, realloc and free behind `struct alloc`. */
#ifndef OS_HEAP_H
#define OS_HEAP_H

#include "base/alloc.h"

/* Whether AddressSanitizer watches the heap; a pool in front of it would hide from it what is used after it was freed. */
#ifndef OS_HEAP_WATCHED
#define OS_HEAP_WATCHED 0
#endif

/* Any thread. Sizes handed to frees are not checked. */
extern const struct alloc os_heap;

/* Gives memory that was freed back to the system, as far as whole pages of it lie together. Takes milliseconds; others that
 * allocate wait for parts of it. Any thread. */
void os_heap_trim(void);

#endif
