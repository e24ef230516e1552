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

void read_ahead_ask(const struct read_ahead *a, unsigned count, uintptr_t end)
{
    const uintptr_t from = (a->until - count) * READ_AHEAD_BLOCK_BYTES;
    const uintptr_t until = a->until * READ_AHEAD_BLOCK_BYTES;
    if (end > until) end = until;
    if (from < end && !extents_are_cached(from, end - from)) extents_ask_map(from, end - from);
}

void read_ahead_whole(const void *record, size_t bytes)
{
    ASSERT(bytes > 0);
    const uintptr_t first = (uintptr_t)record / READ_AHEAD_BLOCK_BYTES;
    const uintptr_t last = ((uintptr_t)record + bytes - 1) / READ_AHEAD_BLOCK_BYTES;
    extents_ask_map(first * READ_AHEAD_BLOCK_BYTES, (last - first + 1) * READ_AHEAD_BLOCK_BYTES);
}
