/* The digest (mvcc/digest.h): sums, so that a row is taken out as cheaply as it is put in.
 *
 * An item keeps the CRC of its newest row, which a change subtracts. Changes are summed by blocks
 * of revisions, and a compaction's mark subtracts every block that it touches. Rejected: following
 * the rows that a compaction deletes, because members do that at different times. */
#include "mvcc/digest.h"

#include "mvcc/mvcc_int.h"

enum { BLOCK_REVISIONS = 64, BLOCKS_MIN = 16 };

/* Spreads a CRC over the word, so that errors in two rows do not cancel. 0 stays 0. */
static uint64_t spread(uint64_t x)
{
    x *= UINT64_C(0x9e3779b97f4a7c15);
    x ^= x >> 32;
    return x * UINT64_C(0xd6e8feb86659fd93);
}

static int64_t block_of(int64_t main)
{
    ASSERT(main > 0);
    return main - main % BLOCK_REVISIONS;
}

int mvcc__sums_reserve(struct mvcc *m)
{
    struct mvcc_sums *s = &m->sums;
    ASSERT(s->count <= s->cap);
    if (s->count < s->cap) return 0;
    size_t cap = s->cap == 0 ? BLOCKS_MIN : 2 * s->cap;
    struct mvcc_block *grown =
        m->alloc->resize(m->alloc->arg, s->blocks, s->cap * sizeof *grown, cap * sizeof *grown);
    if (grown == NULL) return E_NOMEM;
    s->blocks = grown;
    s->cap = cap;
    return 0;
}

void mvcc__sums_add(struct mvcc *m, struct mvcc_item *it, int64_t main, uint32_t crc, bool tomb)
{
    struct mvcc_sums *s = &m->sums;
    ASSERT(s->count < s->cap);
    s->live -= spread(it->crc);
    it->crc = tomb ? 0 : crc;
    s->live += spread(it->crc);

    const int64_t first = block_of(main);
    if (first <= atomic_load_explicit(&m->compacted, memory_order_relaxed)) return;
    if (s->count == 0 || s->blocks[s->count - 1].first != first)
        s->blocks[s->count++] = (struct mvcc_block){.first = first};
    /* The row of a deletion does not hold its revision. */
    const uint64_t term = spread((uint64_t)main << 32 | crc);
    s->blocks[s->count - 1].sum += term;
    s->changes += term;
}

void mvcc__sums_compact(struct mvcc *m)
{
    struct mvcc_sums *s = &m->sums;
    const int64_t compacted = mvcc_compacted(m);
    size_t gone = 0;
    for (; gone < s->count && s->blocks[gone].first <= compacted; gone++)
        s->changes -= s->blocks[gone].sum;
    s->count -= gone;
    ASSERT(s->count > 0 || s->changes == 0);
    if (gone > 0) memmove(s->blocks, s->blocks + gone, s->count * sizeof *s->blocks);
}

void mvcc__sums_free(struct mvcc *m)
{
    alloc_free(m->alloc, m->sums.blocks, m->sums.cap * sizeof *m->sums.blocks);
    m->sums = (struct mvcc_sums){.blocks = NULL};
}

struct mvcc_digest mvcc_digest(const struct mvcc *m)
{
    ASSERT(!m->in_entry);
    return (struct mvcc_digest){.revision = mvcc_revision(m),
                                .compacted = mvcc_compacted(m),
                                .live = m->sums.live,
                                .changes = m->sums.changes};
}
