/* Large blocks that were freed a moment ago; see block_cache.h. */
#include "os/block_cache.h"

#include <stdbool.h>
#include <string.h>

#include "base/assert.h"

enum { SIZES_PER_DOUBLING = 8 };

static bool is_large(size_t bytes)
{
    return bytes >= CACHED_BLOCK_BYTES_MIN && bytes <= BLOCK_CACHE_BYTES_MAX;
}

/* Returns what the heap is asked for in place of `bytes`. */
static size_t rounded(size_t bytes)
{
    if (!is_large(bytes)) return bytes;
    const size_t step = ((size_t)1 << (63 - __builtin_clzll(bytes))) / SIZES_PER_DOUBLING;
    return (bytes + step - 1) & ~(step - 1);
}

static struct cached_block remove_at(struct block_cache *s, size_t i)
{
    ASSERT(i < s->count);
    const struct cached_block cached = s->of[i];
    memmove(&s->of[i], &s->of[i + 1], (--s->count - i) * sizeof cached);
    s->bytes -= cached.bytes;
    return cached;
}

/* Releases the mutex while the heap works. */
static void free_oldest(struct block_cache *s)
{
    const struct cached_block cached = remove_at(s, 0);
    mutex_unlock(&s->mutex);
    alloc_free(s->heap, cached.block, cached.bytes);
    mutex_lock(&s->mutex);
}

static void *take(struct block_cache *s, size_t bytes)
{
    void *block = NULL;
    mutex_lock(&s->mutex);
    for (size_t i = s->count; block == NULL && i-- > 0;) {
        if (s->of[i].bytes == bytes) block = remove_at(s, i).block;
    }
    mutex_unlock(&s->mutex);
    return block;
}

static bool keep(struct block_cache *s, void *block, size_t bytes)
{
    mutex_lock(&s->mutex);
    while (bytes <= s->bytes_max && s->bytes + bytes > s->bytes_max)
        free_oldest(s);
    const bool fits = bytes <= s->bytes_max;
    if (fits) {
        s->of[s->count++] = (struct cached_block){.block = block, .bytes = bytes};
        s->bytes += bytes;
    }
    mutex_unlock(&s->mutex);
    return fits;
}

void *block_cache_resize(struct block_cache *s, void *old, size_t old_bytes, size_t new_bytes)
{
    const size_t had = old == NULL ? 0 : rounded(old_bytes);
    const size_t wanted = rounded(new_bytes);
    void *block = wanted > had && is_large(wanted) ? take(s, wanted) : NULL;
    if (block == NULL && wanted > 0) return s->heap->resize(s->heap->arg, old, had, wanted);
    if (old == NULL) return block;
    if (block != NULL) memcpy(block, old, old_bytes);
    if (!is_large(had) || !keep(s, old, had)) alloc_free(s->heap, old, had);
    return block;
}

void block_cache_tick(struct block_cache *s, size_t bytes_max)
{
    mutex_lock(&s->mutex);
    s->bytes_max = bytes_max < BLOCK_CACHE_BYTES_MAX ? bytes_max : BLOCK_CACHE_BYTES_MAX;
    for (size_t i = 0; i < s->count; i++)
        s->of[i].ticks++;
    while (s->count > 0 && (s->bytes > s->bytes_max || s->of[0].ticks >= BLOCK_CACHE_TICKS_MAX))
        free_oldest(s);
    mutex_unlock(&s->mutex);
}

void block_cache_init(struct block_cache *s, const struct alloc *heap)
{
    *s = (struct block_cache){.heap = heap};
    mutex_init(&s->mutex);
}

void block_cache_deinit(struct block_cache *s)
{
    block_cache_tick(s, 0);
    mutex_deinit(&s->mutex);
}
