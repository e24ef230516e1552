/* Read-ahead for a scan of a whole store; see extents.h. */
#include "backend/extents.h"

#include <string.h>
#include <sys/mman.h>

/* Linux silently cuts each call to a limit of the device, by default at least 128 kB. So an extent
 * is asked for in ever smaller calls, which skip the pages that are already being read. */
static const size_t CALL_BYTES[] = {EXTENT_BYTES, EXTENT_BYTES / 4, EXTENT_BYTES / 16,
                                    EXTENT_BYTES / 32};

/* This is far cheaper than asking for pages that are there. It fails outside the map. */
static bool is_cached(uintptr_t from)
{
    enum { PAGE_BYTES_MIN = 4096 };
    unsigned char pages[EXTENT_BYTES / PAGE_BYTES_MIN];
    memset(pages, 1, sizeof pages);
    return mincore((void *)from, EXTENT_BYTES, pages) == 0 &&
           memchr(pages, 0, sizeof pages) == NULL;
}

/* Without a disk, `from` is an address. The advice does no harm outside the map. */
static void ask(const struct disk *disk, struct disk_file *file, uint64_t from)
{
    if (disk == NULL && is_cached(from)) return;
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
        if ((*byte & bit) == 0) ask(disk, file, extent * EXTENT_BYTES);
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
