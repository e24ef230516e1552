/* The rule of watch/ahead.h. */
#include "watch/ahead.h"

#include "base/assert.h"

bool watch_is_too_far_ahead(int64_t start, int64_t revision, bool fell_lately)
{
    ASSERT(revision >= 0);
    if (start <= revision || start >= WATCH_NEVER_REVISION) return false;
    const int64_t ahead = start - revision;
    return fell_lately ? ahead > 1 : ahead >= WATCH_AHEAD_REVISIONS;
}
