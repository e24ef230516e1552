/* malloc() and free() for test_heap, which keep a few large blocks for reuse. AddressSanitizer maps
 * each large block afresh, and tests that open a file thousands of times would spend most of their
 * time in page faults. A kept block is poisoned, so a use of it is still reported. Any thread. */
#ifndef TEST_LARGE_BLOCKS_H
#define TEST_LARGE_BLOCKS_H

#include <stddef.h>

/* Gives a block of `bytes`, or NULL. */
void *large_blocks_get(size_t bytes);
/* Takes a block that large_blocks_get() gave for the same `bytes`. */
void large_blocks_put(void *block, size_t bytes);

#endif
