/* The latest durations of something, whose percentile follows a change that a histogram since the
 * start would hide.
 *
 * Thread: one adds, and any may read. A `struct recent` begins zeroed, and owns nothing. */
#ifndef BASE_RECENT_H
#define BASE_RECENT_H

#include "base/histogram.h"

enum { RECENT_COUNT = 1000 };

struct recent {
    counter added;
    counter ns[RECENT_COUNT];
};

/* Adds a duration, in place of the oldest one once there are RECENT_COUNT. */
void recent_add(struct recent *r, uint64_t ns);

/* Returns the 99th percentile, or 0 if there is no duration yet. */
uint64_t recent_p99_ns(const struct recent *r);

#endif
