/* Requests memory before it is used, so that its cache misses overlap. Use it only after a
 * measurement. */
#ifndef BASE_PREFETCH_H
#define BASE_PREFETCH_H

#include <stddef.h>
#include <stdint.h>

enum { PREFETCH_LINE_BYTES = 64 };

/* The range need not be valid memory. Unless this is inlined at once, gcc drops the call as having
 * no effect. */
__attribute__((always_inline)) static inline void prefetch_range(const void *from, size_t bytes)
{
#pragma GCC unroll 16
    for (size_t at = 0; at < bytes; at += PREFETCH_LINE_BYTES)
        __builtin_prefetch((const void *)((uintptr_t)from + at));
}

#endif
