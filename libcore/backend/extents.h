/* Read-ahead for a scan of a whole store.
 *
 * Once pages have been reused, the order of keys is not that of the file, and a scan would make a
 * request to the device for nearly every page. So when it first meets an extent of the file, it
 * asks for all of it. No extent is asked for twice: a store that exceeds the page cache costs one
 * more sequential pass at most.
 *
 * Thread: one at a time. */
#ifndef BACKEND_EXTENTS_H
#define BACKEND_EXTENTS_H

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

#include "base/pace.h"
#include "env/disk.h"

enum {
    EXTENT_BYTES = 4 * 1024 * 1024,
    EXTENTS_MAX = 32 * 1024 /* beyond 128 GiB, some extents are not read ahead */
};

/* All zeros is the beginning of a scan. */
struct extents {
    uint8_t asked[EXTENTS_MAX / 8];
    uintptr_t current;    /* in a map */
    uintptr_t start, end; /* of the map's used pages; set before extents_meet_map() */
};

/* Note that the scan is at `offset` of a file, or at an address in a map of it. They wait only
 * in a thread that follows steps. */
void extents_meet_file(struct extents *e, const struct disk *disk, struct disk_file *file,
                       uint64_t offset);
void extents_meet_map(struct extents *e, const void *address);

/* The calling thread's read-ahead follows `steps` from now on, which is borrowed until a call with
 * NULL. */
void extents_follow(const struct pace_steps *steps);

/* Starts the reads for these whole pages of a map, which may exceed it. Waits as the two above. */
void extents_ask_map(uintptr_t from, size_t bytes);

/* Whole pages of a map. */
struct extents_span {
    uintptr_t from;
    size_t bytes;
};

/* The same for those of several short spans that are not cached. Spans that lie close together
 * become one request. It overwrites `spans`. */
void extents_ask_spans(struct extents_span *spans, size_t count);

/* Returns true if these whole pages of a map, at most EXTENT_BYTES, are all in memory. That is far
 * cheaper than asking for pages that are there. Returns false outside the map. */
bool extents_are_cached(uintptr_t from, size_t bytes);

/* Until this is called, no page counts as cached, because a service manager's filter may kill the
 * process for asking. Call it before the first thread starts. */
void extents_use_mincore(void);
bool extents_uses_mincore(void);

#endif
