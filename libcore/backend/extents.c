/* Read-ahead for a scan of a whole store; see extents.h. */
#include "backend/extents.h"

#include <string.h>
#include <sys/mman.h>

#include "base/assert.h"

/* Linux silently cuts each call to a limit of the device, by default at least 128 kB. So an extent
 * is asked for in ever smaller calls, which skip the pages that are already being read. */
static const size_t CALL_BYTES[] = {EXTENT_BYTES, EXTENT_BYTES / 4, EXTENT_BYTES / 16,
                                    EXTENT_BYTES / 32};

static bool uses_mincore; /* a filter of system calls holds for the whole process */

void extents_use_mincore(void)
{
    uses_mincore = true;
}

bool extents_are_cached(uintptr_t from, size_t bytes)
{
    enum { PAGE_BYTES_MIN = 4096 };
    unsigned char pages[EXTENT_BYTES / PAGE_BYTES_MIN];
    const size_t count = bytes / PAGE_BYTES_MIN;
    ASSERT(bytes <= EXTENT_BYTES);
    if (!uses_mincore) return false;
    memset(pages, 1, count);
    return mincore((void *)from, bytes, pages) == 0 && memchr(pages, 0, count) == NULL;
}

/* What lies outside the file is never in memory, and does not count. */
static bool lacks_pages(const struct extents *e, uintptr_t from)
{
    const uintptr_t start = from > e->start ? from : e->start;
    const uintptr_t end = from + EXTENT_BYTES < e->end ? from + EXTENT_BYTES : e->end;
    return start < end && !extents_are_cached(start, end - start);
}

/* Without a disk, `from` is an address. The advice does no harm outside the map. */
static void ask(const struct disk *disk, struct disk_file *file, uint64_t from)
{
    for (size_t i = 0; i < sizeof CALL_BYTES / sizeof *CALL_BYTES; i++) {
        for (uint64_t at = from; at < from + EXTENT_BYTES; at += CALL_BYTES[i]) {
            if (disk != NULL) {
                disk->prefetch(disk->arg, file, at, CALL_BYTES[i]);
            } else {
                (void)madvise((void *)(uintptr_t)at, CALL_BYTES[i], MADV_WILLNEED);
            }
        }
    }
}

/* Asks for the following extent too, which the device reads while the scan works. */
static void meet(struct extents *e, const struct disk *disk, struct disk_file *file, uint64_t at)
{
    for (uint64_t extent = at / EXTENT_BYTES; extent <= at / EXTENT_BYTES + 1; extent++) {
        uint8_t *byte = &e->asked[extent % EXTENTS_MAX / 8];
        const uint8_t bit = (uint8_t)(1U << extent % 8);
        const uint64_t from = extent * EXTENT_BYTES;
        if ((*byte & bit) == 0 && (disk != NULL || lacks_pages(e, from))) ask(disk, file, from);
        *byte |= bit;
    }
}

void extents_meet_file(struct extents *e, const struct disk *disk, struct disk_file *file,
                       uint64_t offset)
{
    if (disk->prefetch != NULL) meet(e, disk, file, offset);
}

void extents_meet_map(struct extents *e, const void *address)
{
    const uintptr_t extent = (uintptr_t)address / EXTENT_BYTES;
    if (extent != e->current) meet(e, NULL, NULL, (uintptr_t)address);
    e->current = extent;
}
