/* The revisions that a restore and a forced start choose; doc/decisions/restore.md has the reasons.
 * Any thread. */
#ifndef BACKUP_REVISION_H
#define BACKUP_REVISION_H

#include <stdint.h>

/* For the writes after the last known revision, if the clock does not bound them. */
#define BACKUP_REVISION_MARGIN INT64_C(1000000000)

/* A restore takes this many revisions for each millisecond since 1970. */
enum { BACKUP_REVISIONS_PER_MS = 30 };

struct backup_revision {
    int64_t revision;
    enum {
        BACKUP_REVISION_BY_CLOCK,
        BACKUP_REVISION_CLOCK_BEHIND, /* it is the margin above the highest one instead */
        /* Likewise, since the clock or the highest one is near 10^14, or else near 2^53. */
        BACKUP_REVISION_BEYOND_LIMIT,
        BACKUP_REVISION_NONE_LEFT /* `revision` is 0 */
    } way;
};

/* Returns a revision above all that a cluster can have reached by `now_ms` since 1970, if the
 * highest one that is known of it is `highest`, which is not negative. */
struct backup_revision backup_revision_after(int64_t highest, int64_t now_ms);

#endif
