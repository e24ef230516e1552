/* What one page of a list leaves for the next, so that the rest of the range is counted only once.
 *
 * Every page reports how many keys are left. At a past revision, counting them looks at each key
 * near one that has changed since, which makes a long list beside writes quadratic. But the count
 * of a published revision never changes. So a page notes it for the first key that it leaves out,
 * and a page that begins with that key takes it from there. A missing bookmark only costs time.
 *
 * Thread: any. */
#ifndef MVCC_MVCC_BOOKMARK_INT_H
#define MVCC_MVCC_BOOKMARK_INT_H

#include <stdatomic.h>

#include "mvcc/view.h"

enum {
    BOOKMARKS = 32,
    BOOKMARK_END_BYTES_MAX = 256,
    BOOKMARK_KEYS_MIN = 4096 /* fewer are counted quickly, and must not push out longer lists */
};

/* At `rev`, there are `count` keys from that of the row `mod`.`sub` up to `end`. */
struct mvcc_bookmark {
    int64_t rev, mod;
    uint64_t count;
    uint32_t sub, end_len;
    uint8_t end[BOOKMARK_END_BYTES_MAX];
};

/* All zero is empty. */
struct mvcc_bookmarks {
    atomic_bool busy; /* nobody waits for it */
    uint32_t oldest;
    struct mvcc_bookmark all[BOOKMARKS];
};

/* Notes that the range of `r` has `count` keys from `row` on. */
void mvcc__bookmark_put(const struct mvcc_range *r, const struct mvcc_row *row, uint64_t count);

/* Returns how many keys the range of `r` has from `row` on, or 0 if that is not known. */
uint64_t mvcc__bookmark_get(const struct mvcc_range *r, const struct mvcc_row *row);

#endif
