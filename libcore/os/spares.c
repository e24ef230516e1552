/* Large blocks that were freed a moment ago; see spares.h. */
#include "os/spares.h"

#include <stdbool.h>
#include <string.h>

#include "base/assert.h"

enum { SIZES_PER_DOUBLING = 8 };

static bool is_large(size_t bytes)
{
    return bytes >= SPARE_BYTES_MIN && bytes <= SPARES_BYTES_MAX;
}

/* Returns what the heap is asked for in place of `bytes`. */
static size_t rounded(size_t bytes)
{
    if (!is_large(bytes)) return bytes;
    const size_t step = ((size_t)1 << (63 - __builtin_clzll(bytes))) / SIZES_PER_DOUBLING;
    return (bytes + step - 1) & ~(step - 1);
}

static struct spare remove_at(struct spares *s, size_t i)
{
    ASSERT(i < s->count);
    const struct spare spare = s->of[i];
    memmove(&s->of[i], &s->of[i + 1], (--s->count - i) * sizeof spare);
    s->bytes -= spare.bytes;
    return spare;
}

/* Releases the mutex while the heap works. */
static void free_oldest(struct spares *s)
{
    const struct spare spare = remove_at(s, 0);
    mutex_unlock(&s->mutex);
    alloc_free(s->heap, spare.block, spare.bytes);
    mutex_lock(&s->mutex);
}

static void *take(struct spares *s, size_t bytes)
{
    void *block = NULL;
    mutex_lock(&s->mutex);
    for (size_t i = s->count; block == NULL && i-- > 0;) {
        if (s->of[i].bytes == bytes) block = remove_at(s, i).block;
    }
    mutex_unlock(&s->mutex);
    return block;
}

static bool keep(struct spares *s, void *block, size_t bytes)
{
    mutex_lock(&s->mutex);
    while (bytes <= s->bytes_max && s->bytes + bytes > s->bytes_max)
        free_oldest(s);
    const bool fits = bytes <= s->bytes_max;
    if (fits) {
        s->of[s->count++] = (struct spare){.block = block, .bytes = bytes};
        s->bytes += bytes;
    }
    mutex_unlock(&s->mutex);
    return fits;
}

void *spares_resize(struct spares *s, void *old, size_t old_bytes, size_t new_bytes)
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

void spares_tick(struct spares *s, size_t bytes_max)
{
    mutex_lock(&s->mutex);
    s->bytes_max = bytes_max < SPARES_BYTES_MAX ? bytes_max : SPARES_BYTES_MAX;
    for (size_t i = 0; i < s->count; i++)
        s->of[i].ticks++;
    while (s->count > 0 && (s->bytes > s->bytes_max || s->of[0].ticks >= SPARE_TICKS_MAX))
        free_oldest(s);
    mutex_unlock(&s->mutex);
}

void spares_init(struct spares *s, const struct alloc *heap)
{
    *s = (struct spares){.heap = heap};
    mutex_init(&s->mutex);
}

void spares_deinit(struct spares *s)
{
    spares_tick(s, 0);
    mutex_deinit(&s->mutex);
}
