/* Shows AddressSanitizer the memory that an allocator of ours holds back.
 *
 * The sanitizer sees only the blocks of malloc(). So whatever keeps freed memory, or cuts one block
 * into many, either steps aside when POISON_ON is true or poisons what nobody may touch. In any
 * other build these functions do nothing. Thread: the one that owns the memory. */
#ifndef BASE_POISON_H
#define BASE_POISON_H

#include <stddef.h>

#if defined(__SANITIZE_ADDRESS__)
#define POISON_ON 1
#elif defined(__has_feature)
#if __has_feature(address_sanitizer)
#define POISON_ON 1
#endif
#endif

#ifdef POISON_ON
#include <sanitizer/asan_interface.h>
#else
#define POISON_ON 0
#endif

/* Makes every access to these bytes an error. Lift it before another allocator copies them. */
static inline void poison(const void *at, size_t bytes)
{
#if POISON_ON
    __asan_poison_memory_region(at, bytes);
#endif
}

static inline void poison_lift(const void *at, size_t bytes)
{
#if POISON_ON
    __asan_unpoison_memory_region(at, bytes);
#endif
}

#endif
