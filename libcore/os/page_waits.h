/* Notices that a thread has waited for a page from the disk, without a system call for each row.
 *
 * Thread: the one whose waits are counted. */
#ifndef OS_PAGE_WAITS_H
#define OS_PAGE_WAITS_H

#include <stdbool.h>
#include <stdint.h>

enum { PAGE_WAITS_COUNT_EVERY_NS = 100000 }; /* a wait takes about that long at least */

/* Returns whether `count`, such as thread_page_waits(), has grown beyond `*seen`. It is called only
 * if enough time has passed since `*counted_ns`, and both are then updated. */
static inline bool page_waits_grew(uint64_t (*count)(void), uint64_t *seen, uint64_t *counted_ns,
                                   uint64_t now_ns)
{
    const uint64_t before = *seen;
    if (now_ns < *counted_ns + PAGE_WAITS_COUNT_EVERY_NS) return false;
    *counted_ns = now_ns;
    *seen = count();
    return *seen != before;
}

#endif
