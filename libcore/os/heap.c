/* The one place where malloc is called. */
#include "os/heap.h"

#include <malloc.h>
#include <stdatomic.h>
#include <stdlib.h>
#include <sys/resource.h>

#include "base/assert.h"
#include "base/poison.h"

enum {
    /* Left alone, glibc raises these two up to 32 and 64 MiB. Each thread's arena then keeps that
     * much at its top, which malloc_trim() does not reach. With less than this, puts and events
     * of 100 kB to 1 MB fault the same pages in again and again. */
    MAPPED_BYTES_MIN = 4 * 1024 * 1024,
    TOP_BYTES_MAX = 2 * 1024 * 1024,
    /* Each thread's arena reserves 64 MiB of addresses. Under a limit they get a quarter of it. */
    ADDRESS_BYTES_PER_ARENA = 4 * 64 * 1024 * 1024,
    /* Left alone, glibc gives each thread an arena, and each keeps a top and holes of its own. */
    ARENAS_MAX = 4,
    COUNTERS = 32,
    CACHE_LINE_BYTES = 64
};

/* Threads count apart, so that they share no cache line. Only the sum has a meaning. */
static struct counter {
    _Alignas(CACHE_LINE_BYTES) _Atomic uint64_t bytes;
} counters[COUNTERS];

static void count(size_t old_bytes, size_t new_bytes)
{
    static atomic_uint threads;
    static _Thread_local struct counter *own;
    if (own == NULL) own = &counters[atomic_fetch_add(&threads, 1) % COUNTERS];
    atomic_fetch_add_explicit(&own->bytes, (uint64_t)new_bytes - old_bytes, memory_order_relaxed);
}

static void *heap_resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    (void)arg;
    /* A pool believes the size that a block comes back with. AddressSanitizer knows the true one. */
    if (POISON_ON && old != NULL) ASSERT(malloc_usable_size(old) == old_bytes);
    if (old == NULL) old_bytes = 0;
    if (new_bytes == 0) {
        count(old_bytes, 0);
        free(old);
        return NULL;
    }
    void *block = old == NULL ? malloc(new_bytes) : realloc(old, new_bytes);
    if (block != NULL) count(old_bytes, new_bytes);
    return block;
}

const struct alloc os_heap = {.resize = heap_resize, .arg = NULL};

static int arena_count(void)
{
    struct rlimit addresses;
    if (getrlimit(RLIMIT_AS, &addresses) != 0) return ARENAS_MAX;
    const rlim_t fitting = addresses.rlim_cur / ADDRESS_BYTES_PER_ARENA;
    if (fitting > ARENAS_MAX) return ARENAS_MAX;
    return fitting > 0 ? (int)fitting : 1;
}

void os_heap_keep_little(void)
{
    (void)mallopt(M_MMAP_THRESHOLD, MAPPED_BYTES_MIN);
    (void)mallopt(M_TRIM_THRESHOLD, TOP_BYTES_MAX);
    if (getenv("MALLOC_ARENA_MAX") == NULL) (void)mallopt(M_ARENA_MAX, arena_count());
}

uint64_t os_heap_used_bytes(void)
{
    uint64_t sum = 0;
    for (size_t i = 0; i < COUNTERS; i++)
        sum += atomic_load_explicit(&counters[i].bytes, memory_order_relaxed);
    return sum > INT64_MAX ? 0 : sum; /* a free was seen without its allocation */
}

void os_heap_trim(void)
{
    (void)malloc_trim(0);
}
