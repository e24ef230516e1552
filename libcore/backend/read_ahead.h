/* Read-ahead for a cursor of the store.
 *
 * The map is marked for random access. Otherwise the kernel reads the surroundings of each missing
 * page, often 512 kB, and a store that exceeds the page cache keeps the disk busy with pages that
 * nobody needs. A cursor that advances through the file therefore asks for the next pages itself.
 *
 * Thread: one at a time. */
#ifndef BACKEND_READ_AHEAD_H
#define BACKEND_READ_AHEAD_H

#include <stddef.h>
#include <stdint.h>

enum {
    READ_AHEAD_BLOCK_BYTES = 64 * 1024, /* a multiple of every page size */
    READ_AHEAD_BLOCKS_MAX = 32
};

/* All zeros is the beginning. Blocks are numbered by their addresses. */
struct read_ahead {
    uintptr_t block; /* that the cursor has reached */
    uintptr_t until; /* the first block that has not been asked for */
    unsigned run;    /* grows with each step to the next block, and halves with any other move */
};

/* Notes a move to another block. Returns the number of blocks before `a->until` to ask for. */
unsigned read_ahead_move(struct read_ahead *a, uintptr_t block);

/* Starts the reads of those blocks as extents_ask_map() does, but not beyond the address `end` of
 * the used pages. A hole follows them, which would fill the page cache with zeros. */
void read_ahead_ask(const struct read_ahead *a, unsigned count, uintptr_t end);

/* Starts the reads for one long record in the map, as format 1 has them. */
void read_ahead_whole(const void *record, size_t bytes);

/* To be called for each record, with an address in the map. Returns as read_ahead_move(). */
static inline unsigned read_ahead_note(struct read_ahead *a, const void *record)
{
    const uintptr_t block = (uintptr_t)record / READ_AHEAD_BLOCK_BYTES;
    return block != a->block ? read_ahead_move(a, block) : 0;
}

#endif
