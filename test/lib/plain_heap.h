/* A heap for tests that cannot use test_heap: it counts nothing, never fails on purpose, and may be
 * used by several threads. */
#ifndef TEST_LIB_PLAIN_HEAP_H
#define TEST_LIB_PLAIN_HEAP_H

#include "base/alloc.h"

extern const struct alloc plain_heap;

#endif
