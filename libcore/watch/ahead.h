/* Which watches from a future revision cannot be meant (doc/decisions/restore.md).
 *
 * A client that resumes a watch after a restore names a revision of the abandoned history. It would
 * silently miss all events until the store reaches that revision again. But the API allows watches
 * from the future, so only those are canceled that are evidently of another history.
 *
 * Pure; any thread. */
#ifndef WATCH_AHEAD_H
#define WATCH_AHEAD_H

#include <stdbool.h>
#include <stdint.h>

#define WATCH_AHEAD_REVISIONS INT64_C(100000000)
/* Upstream's proxy watches from near the largest revision, only to notice a lost leader. */
#define WATCH_NEVER_REVISION (INT64_C(1) << 62)

/* Returns true if a watch from `start` must be canceled when the cluster is at `revision`.
 * `fell_lately`: as health_revision_fell_lately(). A member that lags can return true for a good
 * watch, so the caller must confirm `revision` with a linearizable read. */
bool watch_is_too_far_ahead(int64_t start, int64_t revision, bool fell_lately);

#endif
