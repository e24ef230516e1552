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

/* Makes that move, and starts the reads as extents_ask_map() does. */
void read_ahead_enter(struct read_ahead *a, uintptr_t block);

/* Starts the reads for one long record in the map, as format 1 has them. */
void read_ahead_whole(const void *record, size_t bytes);

/* To be called for each record, with an address in the map. */
static inline void read_ahead_note(struct read_ahead *a, const void *record)
{
    const uintptr_t block = (uintptr_t)record / READ_AHEAD_BLOCK_BYTES;
    if (block != a->block) read_ahead_enter(a, block);
}

#endif
