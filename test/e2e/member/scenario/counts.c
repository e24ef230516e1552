/* LD_PRELOAD shim: counts a server's allocations and copies into the file that COUNTS names, as
 * three 64-bit numbers in the order of `enum count`. */
#include <dlfcn.h>
#include <fcntl.h>
#include <pthread.h>
#include <stdint.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>
#include <unistd.h>

enum count { HEAP_BLOCKS, POOL_CALLS, COPIED_BYTES, COUNTS };

static _Atomic uint64_t *counts;

__attribute__((constructor)) static void map_counts(void)
{
    const char *path = getenv("COUNTS");
    const int fd = path == NULL ? -1 : open(path, O_RDWR | O_CLOEXEC);
    void *map = mmap(NULL, COUNTS * sizeof *counts, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (map == MAP_FAILED) abort();
    (void)close(fd);
    counts = map;
}

/* NOLINTBEGIN: the names and the parameters are the C library's */
#define COUNTED(name, parameters, arguments, which, amount)                                        \
    void *name parameters;                                                                         \
    void *name parameters                                                                          \
    {                                                                                              \
        static union {                                                                             \
            void *found;                                                                           \
            void *(*call)parameters;                                                               \
        } real;                                                                                    \
        if (real.found == NULL) real.found = dlsym(RTLD_NEXT, #name);                              \
        if (counts != NULL) counts[which] += amount;                                               \
        return real.call arguments;                                                                \
    }

COUNTED(malloc, (size_t n), (n), HEAP_BLOCKS, 1)
COUNTED(calloc, (size_t count, size_t n), (count, n), HEAP_BLOCKS, 1)
COUNTED(realloc, (void *old, size_t n), (old, n), HEAP_BLOCKS, 1)
/* libcore/os/pool.c finds the thread's cache once to allocate a block, and once to free it. */
COUNTED(pthread_getspecific, (pthread_key_t key), (key), POOL_CALLS, 1)
COUNTED(memcpy, (void *to, const void *from, size_t n), (to, from, n), COPIED_BYTES, n)
COUNTED(memmove, (void *to, const void *from, size_t n), (to, from, n), COPIED_BYTES, n)
COUNTED(__memcpy_chk, (void *to, const void *from, size_t n, size_t most), (to, from, n, most),
        COPIED_BYTES, n)
/* NOLINTEND */
