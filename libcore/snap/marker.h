/* Markers are the small files that this implementation adds to DATADIR/member
 * (doc/formats/snap.md). The table in snap_marker.c lists each marker's name, durability, and the
 * events that remove it. The header named beside each marker below defines the content,
 * and all follow base/small_file.h.
 *
 * `member_dir` is the path of DATADIR/member. The functions borrow their arguments, and block.
 *
 * Thread: any, but only one at a time for each marker.
 * Errors: those of the disk, with the path in `em`. */
#ifndef SNAP_MARKER_H
#define SNAP_MARKER_H

#include "base/errmsg.h"
#include "env/disk.h"

enum snap_marker {
    SNAP_MARKER_FOUNDED,            /* snap/marks.h */
    SNAP_MARKER_RESTORED,           /* snap/marks.h */
    SNAP_MARKER_DIVERGED,           /* snap/marks.h */
    SNAP_MARKER_EMPTIED,            /* storage/marks.h */
    SNAP_MARKER_LINEAGE,            /* snap/marks.h */
    SNAP_MARKER_LOG_FLOOR,          /* storage/sendable.h */
    SNAP_MARKER_REBUILDING,         /* storage/start.h */
    SNAP_MARKER_REJOIN,             /* storage/rejoin.h */
    SNAP_MARKER_DISK_ALARM,         /* server/upkeep/space.h */
    SNAP_MARKER_OTHERS_DISK_ALARMS, /* server/upkeep/space.h */
    SNAP_MARKER_COMPACTION,         /* maintenance/compaction.h */
    SNAP_MARKER_SCRUB,              /* scrub/scrub.h */
    SNAP_MARKER_LAST_START,         /* storage/force.h */
    SNAP_MARKER_RAISE,              /* storage/raise.h */
    SNAP_MARKERS
};

/* Events after which several markers are out of date. */
enum snap_marker_event {
    SNAP_AT_CONVERSION = 1, /* a conversion from or to upstream, which does not update markers */
    SNAP_AT_NEW_WAL = 2     /* a member starts whose WAL has never had a leader */
};

/* Returns the file's name, in static storage. */
const char *snap_marker_name(enum snap_marker m);

/* Returns true if the marker exists, and false if it is missing or the check fails. */
bool snap_marker_exists(const struct disk *d, const char *member_dir, enum snap_marker m);

/* Reads up to `cap` bytes, and returns the number read. Errors: also E_NOENT, without a message. */
int snap_marker_read(const struct disk *d, const char *member_dir, enum snap_marker m, void *out,
                     size_t cap, struct errmsg *em);

/* The same for a marker whose known content is one line. Later lines are not counted. */
int snap_marker_read_line(const struct disk *d, const char *member_dir, enum snap_marker m,
                          char *out, size_t cap, struct errmsg *em);

/* Checks that no durable marker has a higher format, before anything reads or removes one. Whether
 * a marker can be read is left to its reader. Errors: only E_UNSUPPORTED. */
int snap_markers_check(const struct disk *d, const char *member_dir, struct errmsg *em);

/* Creates or replaces the marker atomically, with the same owner as `member_dir`. After an error,
 * the file has either the old or the new content. A marker that is not durable is not synced, and
 * is overwritten in place on a full disk, so its reader must detect torn content. */
int snap_marker_write(const struct disk *d, const char *member_dir, enum snap_marker m,
                      struct bytes content, struct errmsg *em);

/* Removes the marker, if it exists. The removal is synced, even for a marker that is not
 * durable. */
int snap_marker_remove(const struct disk *d, const char *member_dir, enum snap_marker m,
                       struct errmsg *em);

/* Removes all markers that `event` makes out of date, and stops at the first error. */
int snap_markers_end(const struct disk *d, const char *member_dir, enum snap_marker_event event,
                     struct errmsg *em);

#endif
