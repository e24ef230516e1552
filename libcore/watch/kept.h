/* The slices that sweeps have read last, kept for the sweeps of other streams.
 *
 * Streams that catch up on the same history fill up at different moments, so each soon has a sweep
 * of its own. They stay near each other, and only the first has to read and decompress a slice.
 * The slices share the budget of the sleeping sweeps, and give way to those.
 *
 * Thread: that of the shard. */
#ifndef WATCH_KEPT_H
#define WATCH_KEPT_H

#include "watch/watch.h"

/* Keeps the group's batch, which it has just read, if another stream is behind too. Without memory
 * it keeps nothing. */
void watch__kept_add(struct watch_shard *s, const struct watch_group *g);

/* Returns a batch that begins at or before the group's position, and has all that its watchers
 * need from there on, or NULL. It is borrowed until the next call of another function here. */
struct watch_batch *watch__kept_find(const struct watch_shard *s, const struct watch_group *g);

/* Frees the oldest slices, until the rest fit beside those of the sleeping sweeps. */
void watch__kept_fit(struct watch_shard *s);

void watch__kept_clear(struct watch_shard *s);

#endif
