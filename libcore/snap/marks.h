/* Small files in DATADIR/member: the member's lineage, that it has diverged, and when it was
 * founded alone or restored (doc/formats/snap.md). `member_dir` is that directory. Any thread; the
 * functions block. */
#ifndef SNAP_MARKS_H
#define SNAP_MARKS_H

#include "base/errmsg.h"
#include "env/disk.h"
#include "snap/marker.h"

/* As struct health_lineage. All zero: there is none. The branch alone may be 0. */
struct snap_lineage {
    uint64_t origin, branch;
};

enum snap_divergence {
    SNAP_NOT_DIVERGED,
    SNAP_DIVERGED_DATA,
    SNAP_DIVERGED_LINEAGE,
    SNAP_DIVERGED_REFOUNDED
};

/* Returns the lineage. A file that is missing or damaged holds none. */
struct snap_lineage snap_lineage_read(const struct disk *d, const char *member_dir);

/* Returns the mark. A file that is there but cannot be understood means SNAP_DIVERGED_DATA. */
enum snap_divergence snap_divergence_read(const struct disk *d, const char *member_dir);

/* Returns the wall time in milliseconds that SNAP_MARKER_FOUNDED or SNAP_MARKER_RESTORED holds, or
 * 0 if the file is missing or damaged. */
int64_t snap_time_read(const struct disk *d, const char *member_dir, enum snap_marker m);

/* Replace the file, or remove it, atomically and durably. Errors: those of the disk. */
int snap_lineage_write(const struct disk *d, const char *member_dir, struct snap_lineage lineage,
                       struct errmsg *em);
int snap_divergence_write(const struct disk *d, const char *member_dir,
                          enum snap_divergence divergence, struct errmsg *em);
int snap_time_write(const struct disk *d, const char *member_dir, enum snap_marker m,
                    int64_t wall_ms, struct errmsg *em);

#endif
