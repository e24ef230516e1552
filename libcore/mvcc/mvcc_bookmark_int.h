/* What a page of a list leaves for later ones, so that the rest of the range is counted only once.
 *
 * Every page reports how many keys are left. At a past revision, counting them reads each key near
 * one that has changed since, which makes a long list beside writes quadratic. But the count of a
 * past revision never changes. So a page notes its count, and a later page subtracts the keys
 * between their beginnings. That need not be the next page, since clients send their calls to the
 * members in turn. A missing bookmark only costs time.
 *
 * Thread: any. */
#ifndef MVCC_MVCC_BOOKMARK_INT_H
#define MVCC_MVCC_BOOKMARK_INT_H

#include <stdatomic.h>

#include "mvcc/view.h"

enum {
    BOOKMARKS = 32, /* one for each list; the least recently used is replaced */
    BOOKMARK_KEY_BYTES_MAX = 256,
    BOOKMARK_KEYS_MIN = 4096, /* fewer are counted quickly, and must not push out longer lists */
    BOOKMARK_GAP_KEYS_MAX = 64 * 1024 /* a bookmark further back may cost more than it saves */
};

/* At `rev`, there are `count` keys from `key` up to `end`. */
struct mvcc_bookmark {
    int64_t rev;
    uint64_t count, used_at;
    uint32_t key_len, end_len;
    uint8_t key[BOOKMARK_KEY_BYTES_MAX], end[BOOKMARK_KEY_BYTES_MAX];
};

/* All zero is empty. */
struct mvcc_bookmarks {
    atomic_bool busy; /* a thread that finds it set continues without bookmarks */
    uint64_t uses;
    struct mvcc_bookmark all[BOOKMARKS];
};

/* Notes the count of `r`, whose first walk has ended, if it is a page at a past revision. */
void mvcc__bookmark_put(const struct mvcc_range *r);

/* Copies the last bookmark of the same revision and end that is not after the start of `r`.
 * Returns false if there is none, or if `r` is not a page at a past revision. */
bool mvcc__bookmark_get(const struct mvcc_range *r, struct mvcc_bookmark *out);

#endif
