/* Choosing the first revision of a new history (backup/revision.h). */
#include "backup/revision.h"

#include "base/long_revision.h"

/* How revisions follow the clock. */
struct scale {
    int64_t per_ms, max;
};

static const struct scale SHORT = {BACKUP_REVISIONS_PER_MS, LONG_REVISION - BACKUP_REVISION_MARGIN};
/* Release 0.4.0 chose revisions by this scale, and they must not fall. Clients that read JSON
 * numbers as doubles are exact below 2^53. A year of writes must fit too. */
static const struct scale LONG = {1000, (INT64_C(1) << 53) - INT64_C(365) * 86400 * 1000000};

static struct backup_revision without_clock(int64_t highest)
{
    const int64_t half = (INT64_MAX - highest) / 2;
    if (half == 0) return (struct backup_revision){0, BACKUP_REVISION_NONE_LEFT};
    const int64_t step = half < BACKUP_REVISION_MARGIN ? half : BACKUP_REVISION_MARGIN;
    return (struct backup_revision){highest + step, BACKUP_REVISION_BEYOND_LIMIT};
}

struct backup_revision backup_revision_after(int64_t highest, int64_t now_ms)
{
    const struct scale *scale = highest < LONG_REVISION ? &SHORT : &LONG;
    if (now_ms > scale->max / scale->per_ms || highest > scale->max - BACKUP_REVISION_MARGIN)
        return without_clock(highest);
    if (now_ms * scale->per_ms > highest)
        return (struct backup_revision){now_ms * scale->per_ms, BACKUP_REVISION_BY_CLOCK};
    return (struct backup_revision){highest + BACKUP_REVISION_MARGIN, BACKUP_REVISION_CLOCK_BEHIND};
}
