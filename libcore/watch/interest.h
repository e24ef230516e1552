/* A summary of the keys that a shard's watchers cover, which the publisher may read.
 *
 * Most revisions concern only one of the I/O threads, and each thread that is woken costs some tens
 * of microseconds. The summary counts watchers by a hash of the directory that contains their whole
 * range, such as "/registry/pods/". It may claim a key that no watcher covers, and claims all keys
 * for a range without such a directory.
 *
 * Thread: the shard's thread changes it, and any thread may read it. */
#ifndef WATCH_INTEREST_H
#define WATCH_INTEREST_H

#include <stdatomic.h>

#include "base/bytes.h"

enum { WATCH_INTEREST_SLOTS = 1024 };

/* All zero is empty. */
struct watch_interest {
    _Atomic uint32_t counts[WATCH_INTEREST_SLOTS];
};

/* Counts a watcher's range, given as in struct watch_watcher, or stops counting it. */
void watch_interest_add(struct watch_interest *in, struct bytes key, struct bytes end);
void watch_interest_remove(struct watch_interest *in, struct bytes key, struct bytes end);

/* Returns false only if no counted range contains `key`. */
bool watch_interest_has(const struct watch_interest *in, struct bytes key);

#endif
