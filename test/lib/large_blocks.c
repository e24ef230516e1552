/* See large_blocks.h. The block that was kept longest is reused, or freed, first. */
#include "large_blocks.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

#ifdef __SANITIZE_ADDRESS__
#include <sanitizer/asan_interface.h>

enum { LARGE_BYTES_MIN = 64 * 1024, LARGE_BYTES_MAX = 16 * 1024 * 1024, KEPT_MAX = 32 };

static pthread_mutex_t mutex = PTHREAD_MUTEX_INITIALIZER;
static struct {
    void *block;
    size_t bytes;
} kept[KEPT_MAX];
static size_t kept_count;

static void *take(size_t i)
{
    void *block = kept[i].block;
    ASAN_UNPOISON_MEMORY_REGION(block, kept[i].bytes);
    memmove(&kept[i], &kept[i + 1], (--kept_count - i) * sizeof *kept);
    return block;
}

void *large_blocks_get(size_t bytes)
{
    void *block = NULL;
    if (bytes < LARGE_BYTES_MIN) return malloc(bytes);
    pthread_mutex_lock(&mutex);
    for (size_t i = 0; i < kept_count && block == NULL; i++) {
        if (kept[i].bytes == bytes) block = take(i);
    }
    pthread_mutex_unlock(&mutex);
    /* As the sanitizer fills the start of a new block. */
    return block == NULL ? malloc(bytes) : memset(block, 0xbe, 4096);
}

void large_blocks_put(void *block, size_t bytes)
{
    if (bytes < LARGE_BYTES_MIN || bytes > LARGE_BYTES_MAX) {
        free(block);
        return;
    }
    ASAN_POISON_MEMORY_REGION(block, bytes);
    pthread_mutex_lock(&mutex);
    if (kept_count == KEPT_MAX) free(take(0));
    kept[kept_count].block = block;
    kept[kept_count++].bytes = bytes;
    pthread_mutex_unlock(&mutex);
}

#else

void *large_blocks_get(size_t bytes)
{
    return malloc(bytes);
}

void large_blocks_put(void *block, size_t bytes)
{
    free(block);
}

#endif
