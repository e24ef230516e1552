/* Sorting a million keys while loading: multikey quicksort with cached chunks of the key.
 *
 * A chunk is seven bytes of the key at some depth and, below them, how many were there (8: the key goes on), so
 * that comparing two chunks as numbers orders them as their keys. Items are touched only to load the chunks of
 * the next depth, for those that were equal. Pivots come from a seeded generator, so no order of the
 * input is a bad one. Rejected: a merge sort that compares whole keys (two cache misses for each of twenty passes). */
#include "mvcc/mvcc_int.h"

enum { CHUNK_BYTES = 7, CHUNK_GOES_ON = 8, SMALL = 8, STACK_MAX = 160, AHEAD = 32 };

struct part {
    size_t lo, hi;
    size_t depth; /* of the chunks in place, in bytes */
};

static uint64_t chunk_of(const struct mvcc_item *it, size_t depth)
{
    size_t left = it->key_len - depth;
    if (left > CHUNK_BYTES)
        return (endian_load_be64(it->key + depth) & ~UINT64_C(0xff)) | CHUNK_GOES_ON;
    uint64_t chunk = left;
    for (size_t i = 0; i < left; i++)
        chunk |= (uint64_t)it->key[depth + i] << (56 - 8 * i);
    return chunk;
}

/* Items lie anywhere: the ones ahead are asked for early, or each would be waited for. */
static void chunks_load(struct mvcc_sort_ref *refs, size_t lo, size_t hi, size_t depth)
{
    for (size_t i = lo, ahead = lo; i < hi; i++) {
        for (; ahead < hi && ahead < i + AHEAD; ahead++) {
            __builtin_prefetch(&refs[ahead].item->version);
            __builtin_prefetch(refs[ahead].item->key + depth);
        }
        refs[i].chunk = chunk_of(refs[i].item, depth);
    }
}

static bool ref_less(const struct mvcc_sort_ref *a, const struct mvcc_sort_ref *b)
{
    if (a->chunk != b->chunk) return a->chunk < b->chunk;
    return bytes_cmp(mvcc__item_key(a->item), mvcc__item_key(b->item)) < 0;
}

static void sort_small(struct mvcc_sort_ref *refs, size_t lo, size_t hi)
{
    for (size_t i = lo + 1; i < hi; i++) {
        struct mvcc_sort_ref x = refs[i];
        size_t k = i;
        for (; k > lo && ref_less(&x, &refs[k - 1]); k--) {
            refs[k] = refs[k - 1];
        }
        refs[k] = x;
    }
}

static uint64_t rand_next(uint64_t *state)
{
    *state ^= *state << 13;
    *state ^= *state >> 7;
    *state ^= *state << 17;
    return *state;
}

/* Moves chunks below `limit` to the front, and returns where the others begin. Without a branch that depends on the data, for
 * on random keys every second one would be guessed wrong; and word by word, for a whole ref read back right after its
 * words were written has to wait until they are in the cache. */
static size_t split(struct mvcc_sort_ref *refs, size_t lo, size_t hi, uint64_t limit)
{
    size_t l = lo;
    for (size_t i = lo; i < hi; i++) {
        uint64_t chunk = refs[i].chunk;
        struct mvcc_item *item = refs[i].item;
        refs[i].chunk = refs[l].chunk;
        refs[i].item = refs[l].item;
        refs[l].chunk = chunk;
        refs[l].item = item;
        l += chunk < limit;
    }
    return l;
}

static void refs_swap(struct mvcc_sort_ref *a, struct mvcc_sort_ref *b)
{
    struct mvcc_sort_ref x = *a;
    *a = *b;
    *b = x;
}

/* Returns the median of three random refs, which saves a seventh of the passes. */
static struct mvcc_sort_ref *pick_pivot(struct mvcc_sort_ref *refs, size_t n, uint64_t *rand)
{
    struct mvcc_sort_ref *pick[3];
    ASSERT(n <= UINT32_MAX);
    for (size_t i = 0; i < 3; i++)
        pick[i] = &refs[(rand_next(rand) >> 32) * n >> 32];
    const bool ab = pick[0]->chunk < pick[1]->chunk;
    const bool ac = pick[0]->chunk < pick[2]->chunk;
    const bool bc = pick[1]->chunk < pick[2]->chunk;
    return pick[(size_t)(ab == ac) << (ab != bc)];
}

/* Three ways around a pivot: [lo, *lt) is below it, [*lt, *gt) equal, [*gt, hi) above. */
static void partition(struct mvcc_sort_ref *refs, const struct part *p, size_t *lt, size_t *gt,
                      uint64_t *rand)
{
    size_t last = p->hi - 1;
    refs_swap(pick_pivot(refs + p->lo, p->hi - p->lo, rand), &refs[last]);
    uint64_t pivot = refs[last].chunk;
    *lt = split(refs, p->lo, last, pivot);
    refs_swap(&refs[*lt], &refs[last]);
    *gt = *lt + 1;
    /* Only a chunk whose key goes on can have equals; and none is the greatest number. */
    if ((pivot & 0xff) == CHUNK_GOES_ON) *gt = split(refs, *gt, p->hi, pivot + 1);
}

static size_t part_len(const struct part *p)
{
    return p->hi - p->lo;
}

static void parts_order(struct part p[3])
{
    for (int i = 0; i < 2; i++) {
        for (int k = 0; k < 2 - i; k++) {
            if (part_len(&p[k]) >= part_len(&p[k + 1])) continue;
            struct part x = p[k];
            p[k] = p[k + 1];
            p[k + 1] = x;
        }
    }
}

/* How many bytes all keys begin with alike: chunks begin behind them. */
static size_t common_front(const struct mvcc_sort_ref *refs, size_t n)
{
    size_t common = n == 0 ? 0 : refs[0].item->key_len;
    for (size_t i = 1; i < n && common > 0; i++) {
        const struct mvcc_item *it = refs[i].item;
        size_t same = 0;
        while (same < common && same < it->key_len && it->key[same] == refs[0].item->key[same])
            same++;
        common = same;
    }
    return common;
}

/* Larger parts are pushed first, so the stack stays within twice the logarithm of n. */
void mvcc__sort(struct mvcc_sort_ref *refs, size_t n, uint64_t seed)
{
    struct part stack[STACK_MAX];
    size_t top = 0;
    uint64_t rand = seed | 1;
    size_t depth = common_front(refs, n);
    chunks_load(refs, 0, n, depth);
    if (n > 1) stack[top++] = (struct part){0, n, depth};
    while (top > 0) {
        struct part p = stack[--top];
        if (part_len(&p) <= SMALL) {
            sort_small(refs, p.lo, p.hi);
            continue;
        }
        size_t lt, gt;
        partition(refs, &p, &lt, &gt, &rand);
        struct part next[3] = {
            {p.lo, lt, p.depth}, {lt, gt, p.depth + CHUNK_BYTES}, {gt, p.hi, p.depth}};
        if (gt - lt > 1) chunks_load(refs, lt, gt, next[1].depth);
        parts_order(next);
        for (int i = 0; i < 3; i++) {
            if (part_len(&next[i]) > 1) stack[top++] = next[i];
            ASSERT(top < STACK_MAX);
        }
    }
}
