/* Read-ahead for a scan of a whole store; see extents.h. */
#include "backend/extents.h"

#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "base/assert.h"

/* Linux silently cuts each call to a limit of the device, by default at least 128 kB. So an extent
 * is asked for in ever smaller calls, which skip the pages that are already being read. */
enum { CALL_BYTES_MIN = 128 * 1024 };
static const size_t CALL_BYTES[] = {EXTENT_BYTES, EXTENT_BYTES / 4, EXTENT_BYTES / 16,
                                    CALL_BYTES_MIN};

static bool uses_mincore; /* a filter of system calls holds for the whole process */

void extents_use_mincore(void)
{
    uses_mincore = true;
}

bool extents_uses_mincore(void)
{
    return uses_mincore;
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

/* --- asking; without a disk, `from` is an address --------------------------------------------- */

static _Thread_local const struct pace_steps *own_steps;

void extents_follow(const struct pace_steps *steps)
{
    own_steps = steps;
}

/* The advice does no harm outside the map. */
static void advise(const struct disk *disk, struct disk_file *file, uint64_t from, uint64_t until,
                   size_t call_bytes)
{
    for (uint64_t at = from; at < until; at += call_bytes) {
        const size_t bytes = until - at < call_bytes ? (size_t)(until - at) : call_bytes;
        if (disk != NULL) {
            disk->prefetch(disk->arg, file, at, bytes);
        } else {
            (void)madvise((void *)(uintptr_t)at, bytes, MADV_WILLNEED);
        }
    }
}

/* Errors are left to the reader that needs the page. Touching the map instead would raise SIGBUS
 * for an unreadable page that nobody needs. */
static void await(const struct disk *disk, struct disk_file *file, uint64_t from, uint64_t until)
{
    enum { POPULATE_READ = 22 }; /* since Linux 5.14; older headers lack its name */
    if (disk == NULL) {
        (void)madvise((void *)(uintptr_t)from, (size_t)(until - from), POPULATE_READ);
        return;
    }
    uint8_t byte = 0;
    size_t got = 1;
    for (uint64_t at = from; at < until && got == 1; at += DISK_PAGE_BYTES) {
        if (disk->read(disk->arg, file, at, &byte, 1, &got) < 0) return;
    }
}

/* Reads in steps while the thread has to make them. Returns where it has stopped. */
static uint64_t read_in_steps(const struct disk *disk, struct disk_file *file, uint64_t from,
                              uint64_t until)
{
    const struct pace_steps *steps = own_steps;
    while (steps != NULL && from < until) {
        const size_t bytes = (size_t)steps->units(steps->arg, PACE_READS) * PACE_UNIT_BYTES;
        if (bytes == 0) break;
        const uint64_t end = until - from < bytes ? until : from + bytes;
        steps->begin(steps->arg);
        advise(disk, file, from, end, bytes);
        advise(disk, file, from, end, CALL_BYTES_MIN);
        await(disk, file, from, end);
        steps->end(steps->arg, PACE_READS);
        from = end;
    }
    return from;
}

void extents_ask_map(uintptr_t from, size_t bytes)
{
    const uint64_t until = from + bytes;
    advise(NULL, NULL, read_in_steps(NULL, NULL, from, until), until, CALL_BYTES_MIN);
}

static int compare_spans(const void *a, const void *b)
{
    const struct extents_span *x = a;
    const struct extents_span *y = b;
    return (x->from > y->from) - (x->from < y->from);
}

/* Leaves only uncached spans, each of one unit at most. Returns their number. */
static size_t join_spans(struct extents_span *spans, size_t count)
{
    enum { GAP_BYTES_MAX = 16 * 1024 };
    size_t joined = 0;
    qsort(spans, count, sizeof *spans, compare_spans);
    for (size_t i = 0; i < count; i++) {
        if (extents_are_cached(spans[i].from, spans[i].bytes)) continue;
        struct extents_span *last = &spans[joined - (joined > 0)];
        const size_t both = spans[i].from + spans[i].bytes - last->from;
        if (joined > 0 && both <= PACE_UNIT_BYTES &&
            both <= last->bytes + GAP_BYTES_MAX + spans[i].bytes) {
            last->bytes = both;
        } else {
            spans[joined++] = spans[i];
        }
    }
    return joined;
}

void extents_ask_spans(struct extents_span *spans, size_t count)
{
    const struct pace_steps *steps = own_steps;
    const struct extents_span *end = spans + join_spans(spans, count);
    while (spans < end) {
        const size_t units = steps != NULL ? steps->units(steps->arg, PACE_READS) : 0;
        const size_t left = (size_t)(end - spans);
        const struct extents_span *stop = units == 0 || units > left ? end : spans + units;
        if (units > 0) steps->begin(steps->arg);
        for (const struct extents_span *s = spans; s < stop; s++)
            advise(NULL, NULL, s->from, s->from + s->bytes, CALL_BYTES_MIN);
        for (; spans < stop; spans++) {
            if (units > 0) await(NULL, NULL, spans->from, spans->from + spans->bytes);
        }
        if (units > 0) steps->end(steps->arg, PACE_READS);
    }
}

static void ask(const struct disk *disk, struct disk_file *file, uint64_t from)
{
    const uint64_t until = from + EXTENT_BYTES;
    from = read_in_steps(disk, file, from, until);
    for (size_t i = 0; i < sizeof CALL_BYTES / sizeof *CALL_BYTES; i++)
        advise(disk, file, from, until, CALL_BYTES[i]);
}

/* --- meeting ---------------------------------------------------------------------------------- */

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
