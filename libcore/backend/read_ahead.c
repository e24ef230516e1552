/* Read-ahead for a cursor of the store; see read_ahead.h. */
#include "backend/read_ahead.h"

#include "backend/extents.h"
#include "base/assert.h"

enum {
    RUN_MIN = 2,      /* a single row can cross into the next block, so one step shows no scan */
    BEHIND_BLOCKS = 8 /* a scan returns to its leaf from the overflow pages that follow it */
};

unsigned read_ahead_move(struct read_ahead *a, uintptr_t block)
{
    ASSERT(block != a->block);
    const uintptr_t last = a->block;
    if (block < last && last - block <= BEHIND_BLOCKS) return 0;
    a->block = block;
    if (block != last + 1) {
        a->run /= 2;
        a->until = block;
        return 0;
    }
    if (a->run < READ_AHEAD_BLOCKS_MAX) a->run++;
    if (a->until < block) a->until = block;
    if (a->run < RUN_MIN || a->until > block + a->run / 2) return 0;
    const unsigned count = (unsigned)(block + a->run - a->until);
    a->until += count;
    return count;
}

static void ask(uintptr_t block, uintptr_t until)
{
    extents_ask_map(block * READ_AHEAD_BLOCK_BYTES, (until - block) * READ_AHEAD_BLOCK_BYTES);
}

void read_ahead_enter(struct read_ahead *a, uintptr_t block)
{
    const unsigned count = read_ahead_move(a, block);
    const uintptr_t first = a->until - count;
    const size_t bytes = (size_t)count * READ_AHEAD_BLOCK_BYTES;
    if (count > 0 && !extents_are_cached(first * READ_AHEAD_BLOCK_BYTES, bytes))
        ask(first, a->until);
}

void read_ahead_whole(const void *record, size_t bytes)
{
    ASSERT(bytes > 0);
    const uintptr_t at = (uintptr_t)record;
    ask(at / READ_AHEAD_BLOCK_BYTES, (at + bytes - 1) / READ_AHEAD_BLOCK_BYTES + 1);
}
