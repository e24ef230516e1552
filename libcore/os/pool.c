/* Magazines and a depot (Bonwick and Adams, "Magazines and Vmem", USENIX 2001).
 *
 * For each size a thread has two chains of idle blocks, one in use and a full one in reserve. Only whole chains go to the depot or
 * come from it, so its lock is taken once for CHAIN_BLOCKS blocks. Sizes are those that glibc gives anyway, 8 short of a multiple
 * of 16: a million keys take no more for having come through here.
 * Rejected: glibc's own cache, which keeps seven blocks of a size, and is set by the environment alone. */
#include "os/pool.h"

#include <stdatomic.h>
#include <string.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/poison.h"
#include "os/thread.h"

enum {
    BLOCK_BYTES_MIN = 24,
    STEP_BYTES = 16,
    SIZES = (POOL_BLOCK_BYTES_MAX - BLOCK_BYTES_MIN) / STEP_BYTES + 1,
    CHAIN_BLOCKS = 16,
    LARGE_SIZES_PER_DOUBLING = 8
};

struct block {
    struct block *next;
    struct block *next_chain; /* of a chain's first, in the depot */
    size_t depot_bytes;       /* likewise: of this chain and those behind it */
};
_Static_assert(sizeof(struct block) <= BLOCK_BYTES_MIN, "an idle block holds its links");

struct magazine {
    struct block *chain, *reserve;
    unsigned count; /* of `chain` */
};

/* Of one thread. */
struct cache {
    struct pool *pool;
    unsigned trims; /* the pool's, when the cache was last emptied */
    struct magazine of[SIZES];
};

struct pool {
    struct alloc face;
    const struct alloc *heap;
    pthread_key_t cache_key;
    atomic_uint trims;
    struct mutex mutex; /* of the two below; whether there is a chain may be seen without it */
    struct block *_Atomic depot[SIZES];
    size_t depot_bytes;
    struct mutex large_mutex; /* of the rest */
    struct large_block {
        void *block;
        size_t bytes;
        unsigned ticks;
    } large[POOL_LARGE_BYTES_MAX / POOL_LARGE_BYTES_MIN]; /* oldest first */
    size_t large_count, large_bytes, large_bytes_max;
};

static size_t size_of(size_t bytes)
{
    return bytes <= BLOCK_BYTES_MIN ? 0 : (bytes - BLOCK_BYTES_MIN + STEP_BYTES - 1) / STEP_BYTES;
}

static size_t block_bytes(size_t size)
{
    return BLOCK_BYTES_MIN + size * STEP_BYTES;
}

static bool is_large(size_t bytes)
{
    return bytes >= POOL_LARGE_BYTES_MIN && bytes <= POOL_LARGE_BYTES_MAX;
}

/* What the heap is asked for in place of `bytes`. */
static size_t rounded(size_t bytes)
{
    if (bytes > 0 && bytes <= POOL_BLOCK_BYTES_MAX) return block_bytes(size_of(bytes));
    if (!is_large(bytes)) return bytes;
    const size_t step = ((size_t)1 << (63 - __builtin_clzll(bytes))) / LARGE_SIZES_PER_DOUBLING;
    return (bytes + step - 1) & ~(step - 1);
}

static void chain_free(const struct pool *p, size_t size, struct block *chain)
{
    while (chain != NULL) {
        struct block *next = chain->next;
        alloc_free(p->heap, chain, block_bytes(size));
        chain = next;
    }
}

/* --- large blocks ----------------------------------------------------------------------------- */

static struct large_block large_remove(struct pool *p, size_t i)
{
    ASSERT(i < p->large_count);
    const struct large_block cached = p->large[i];
    memmove(&p->large[i], &p->large[i + 1], (--p->large_count - i) * sizeof cached);
    p->large_bytes -= cached.bytes;
    return cached;
}

/* Releases the mutex while the heap works. */
static void large_free_oldest(struct pool *p)
{
    const struct large_block cached = large_remove(p, 0);
    mutex_unlock(&p->large_mutex);
    alloc_free(p->heap, cached.block, cached.bytes);
    mutex_lock(&p->large_mutex);
}

static void *large_take(struct pool *p, size_t bytes)
{
    void *block = NULL;
    mutex_lock(&p->large_mutex);
    for (size_t i = p->large_count; block == NULL && i-- > 0;) {
        if (p->large[i].bytes == bytes) block = large_remove(p, i).block;
    }
    mutex_unlock(&p->large_mutex);
    return block;
}

static bool large_keep(struct pool *p, void *block, size_t bytes)
{
    mutex_lock(&p->large_mutex);
    while (bytes <= p->large_bytes_max && p->large_bytes + bytes > p->large_bytes_max)
        large_free_oldest(p);
    const bool fits = bytes <= p->large_bytes_max;
    if (fits) {
        p->large[p->large_count++] = (struct large_block){.block = block, .bytes = bytes};
        p->large_bytes += bytes;
    }
    mutex_unlock(&p->large_mutex);
    return fits;
}

static void *large_resize(struct pool *p, void *old, size_t old_bytes, size_t new_bytes)
{
    const size_t had = old == NULL ? 0 : rounded(old_bytes);
    const size_t wanted = rounded(new_bytes);
    void *block = wanted > had && is_large(wanted) ? large_take(p, wanted) : NULL;
    if (block == NULL && wanted > 0) return p->heap->resize(p->heap->arg, old, had, wanted);
    if (old == NULL) return block;
    if (block != NULL) memcpy(block, old, old_bytes);
    if (!is_large(had) || !large_keep(p, old, had)) alloc_free(p->heap, old, had);
    return block;
}

void pool_tick(struct pool *p, size_t large_bytes_max)
{
    mutex_lock(&p->large_mutex);
    p->large_bytes_max = large_bytes_max < POOL_LARGE_BYTES_MAX ? large_bytes_max
                                                                : POOL_LARGE_BYTES_MAX;
    for (size_t i = 0; i < p->large_count; i++)
        p->large[i].ticks++;
    while (p->large_count > 0 &&
           (p->large_bytes > p->large_bytes_max || p->large[0].ticks >= POOL_LARGE_TICKS_MAX))
        large_free_oldest(p);
    mutex_unlock(&p->large_mutex);
}

/* --- the depot -------------------------------------------------------------------------------- */

static struct block *depot_take(struct pool *p, size_t size)
{
    if (p->depot[size] == NULL) return NULL;
    mutex_lock(&p->mutex);
    struct block *chain = p->depot[size];
    if (chain != NULL) {
        p->depot[size] = chain->next_chain;
        p->depot_bytes -= CHAIN_BLOCKS * block_bytes(size);
    }
    mutex_unlock(&p->mutex);
    return chain;
}

/* One size gets a quarter of the room at most: the keys that a compaction lets go must not take it all. */
static void depot_put(struct pool *p, size_t size, struct block *chain)
{
    size_t bytes = CHAIN_BLOCKS * block_bytes(size);
    mutex_lock(&p->mutex);
    chain->next_chain = p->depot[size];
    chain->depot_bytes = bytes + (chain->next_chain == NULL ? 0 : chain->next_chain->depot_bytes);
    bool fits = chain->depot_bytes <= POOL_SHARED_BYTES_MAX / 4 &&
                p->depot_bytes + bytes <= POOL_SHARED_BYTES_MAX;
    if (fits) {
        p->depot[size] = chain;
        p->depot_bytes += bytes;
    }
    mutex_unlock(&p->mutex);
    if (!fits) chain_free(p, size, chain);
}

void pool_trim(struct pool *p)
{
    atomic_fetch_add_explicit(&p->trims, 1, memory_order_relaxed);
    pool_tick(p, 0);
    for (size_t size = 0; size < SIZES; size++) {
        for (struct block *chain; (chain = depot_take(p, size)) != NULL;)
            chain_free(p, size, chain);
    }
}

/* --- a thread's own --------------------------------------------------------------------------- */

static void cache_empty(struct cache *c)
{
    for (size_t size = 0; size < SIZES; size++) {
        chain_free(c->pool, size, c->of[size].chain);
        chain_free(c->pool, size, c->of[size].reserve);
        c->of[size] = (struct magazine){0};
    }
}

static void cache_free(void *arg)
{
    struct cache *c = arg;
    if (c == NULL) return;
    cache_empty(c);
    alloc_free(c->pool->heap, c, sizeof *c);
}

/* NULL without memory. */
static struct cache *cache_of(struct pool *p)
{
    struct cache *c = pthread_getspecific(p->cache_key);
    if (c != NULL) return c;
    c = alloc_zero(p->heap, sizeof *c);
    if (c == NULL) return NULL;
    c->pool = p;
    if (pthread_setspecific(p->cache_key, c) == 0) return c;
    cache_free(c);
    return NULL;
}

static void *cache_take(struct cache *c, size_t size)
{
    struct magazine *m = &c->of[size];
    if (m->count == 0) {
        struct block *chain = m->reserve != NULL ? m->reserve : depot_take(c->pool, size);
        if (chain == NULL) return alloc_new(c->pool->heap, block_bytes(size));
        *m = (struct magazine){.chain = chain, .count = CHAIN_BLOCKS};
    }
    struct block *b = m->chain;
    m->chain = b->next;
    __builtin_prefetch(m->chain, 1); /* often freed by another thread, and in its cache */
    m->count--;
    return b;
}

static void cache_put(struct cache *c, size_t size, struct block *b)
{
    const unsigned trims = atomic_load_explicit(&c->pool->trims, memory_order_relaxed);
    if (c->trims != trims) cache_empty(c);
    c->trims = trims;
    struct magazine *m = &c->of[size];
    if (m->count == CHAIN_BLOCKS) {
        if (m->reserve != NULL) depot_put(c->pool, size, m->reserve);
        *m = (struct magazine){.reserve = m->chain};
    }
    b->next = m->chain;
    m->chain = b;
    m->count++;
}

/* --- the face --------------------------------------------------------------------------------- */

/* Every block is the heap's, so the heap can make any of them grow. */
static void *resize(void *arg, void *old, size_t old_bytes, size_t new_bytes)
{
    struct pool *p = arg;
    bool takes = old == NULL && new_bytes > 0 && new_bytes <= POOL_BLOCK_BYTES_MAX;
    bool gives = old != NULL && new_bytes == 0 && old_bytes <= POOL_BLOCK_BYTES_MAX;
    struct cache *c = takes || gives ? cache_of(p) : NULL;
    if (c == NULL) return large_resize(p, old, old_bytes, new_bytes);
    if (takes) return cache_take(c, size_of(new_bytes));
    cache_put(c, size_of(old_bytes), old);
    return NULL;
}

int pool_new(const struct alloc *heap, struct pool **out)
{
    struct pool *p = alloc_zero(heap, sizeof *p);
    if (p == NULL) return E_NOMEM;
    if (pthread_key_create(&p->cache_key, cache_free) != 0) {
        alloc_free(heap, p, sizeof *p);
        return E_NOMEM;
    }
    p->face = (struct alloc){.resize = resize, .arg = p};
    p->heap = heap;
    mutex_init(&p->large_mutex);
    mutex_init(&p->mutex);
    *out = p;
    return 0;
}

void pool_free(struct pool *p)
{
    if (p == NULL) return;
    cache_free(pthread_getspecific(p->cache_key));
    (void)pthread_key_delete(p->cache_key);
    pool_trim(p);
    ASSERT(p->depot_bytes == 0);
    mutex_deinit(&p->large_mutex);
    mutex_deinit(&p->mutex);
    alloc_free(p->heap, p, sizeof *p);
}

const struct alloc *pool_alloc(const struct pool *p)
{
    return POISON_ON ? p->heap : &p->face;
}
