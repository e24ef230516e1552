/* A summary of the keys that a shard's watchers cover, which lets the publisher avoid waking a
 * shard for events that the shard does not need.
 *
 * Most revisions concern only one I/O thread, and waking a thread costs some tens of microseconds.
 * The summary counts watchers by a hash of the directory that contains the watcher's whole range,
 * such as "/registry/pods/". False positives are possible, and a range outside any such directory
 * matches all keys.
 *
 * Thread: only the shard's thread changes the summary; any thread may read. */
#ifndef WATCH_INTEREST_H
#define WATCH_INTEREST_H

#include <stdatomic.h>

#include "base/bytes.h"

enum { WATCH_INTEREST_SLOTS = 1024 };

/* A zeroed struct is an empty summary. */
struct watch_interest {
    _Atomic uint32_t counts[WATCH_INTEREST_SLOTS];
};

/* Add or remove a watcher's range, with `key` and `end` as in struct watch_watcher. */
void watch_interest_add(struct watch_interest *in, struct bytes key, struct bytes end);
void watch_interest_remove(struct watch_interest *in, struct bytes key, struct bytes end);

/* Returns false only if no counted range contains `key`. */
bool watch_interest_has(const struct watch_interest *in, struct bytes key);

#endif
