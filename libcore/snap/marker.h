/* Markers: the small files that we add to DATADIR/member (doc/formats/snap.md). The table in
 * snap_marker.c has their names, their durability and what removes them. Their contents are their
 * users' business.
 *
 * `member_dir` is that directory. The functions borrow their arguments, and block. Any thread, but
 * one at a time for each marker. Errors: those of the disk, with the path in `em`. */
#ifndef SNAP_MARKER_H
#define SNAP_MARKER_H

#include "base/errmsg.h"
#include "env/disk.h"

enum snap_marker {
    SNAP_MARKER_FOUNDED,            /* snap/marks.h */
    SNAP_MARKER_DIVERGED,           /* snap/marks.h */
    SNAP_MARKER_EMPTIED,            /* storage/marks.h */
    SNAP_MARKER_LINEAGE,            /* snap/marks.h */
    SNAP_MARKER_LOG_FLOOR,          /* storage/sendable.h */
    SNAP_MARKER_REBUILDING,         /* storage/start.h */
    SNAP_MARKER_REJOIN,             /* storage/rejoin.h */
    SNAP_MARKER_DISK_ALARM,         /* server/space.h */
    SNAP_MARKER_OTHERS_DISK_ALARMS, /* server/space.h */
    SNAP_MARKER_SCRUB,              /* scrub/scrub.h */
    SNAP_MARKERS
};

/* Events that make several markers false at once. */
enum snap_marker_event {
    SNAP_AT_CONVERSION = 1, /* the store comes from upstream or goes to it, which ignores markers */
    SNAP_AT_NEW_WAL = 2     /* a member starts whose WAL has never had a leader */
};

/* Returns the file's name, in static storage. */
const char *snap_marker_name(enum snap_marker m);

/* Returns false also if that cannot be told. */
bool snap_marker_exists(const struct disk *d, const char *member_dir, enum snap_marker m);

/* Reads up to `cap` bytes, and returns how many. Errors: also E_NOENT, without a message. */
int snap_marker_read(const struct disk *d, const char *member_dir, enum snap_marker m, void *out,
                     size_t cap, struct errmsg *em);

/* Creates or replaces the marker atomically, with the owner of its directory. After an error it is
 * the old one or the new one. A marker that is not durable may be torn by a power loss, and is
 * overwritten in place on a full disk. */
int snap_marker_write(const struct disk *d, const char *member_dir, enum snap_marker m,
                      struct bytes content, struct errmsg *em);

/* Removes the marker, if it exists. That is durable for every marker. */
int snap_marker_remove(const struct disk *d, const char *member_dir, enum snap_marker m,
                       struct errmsg *em);

/* Likewise for all markers that `event` ends. */
int snap_markers_end(const struct disk *d, const char *member_dir, enum snap_marker_event event,
                     struct errmsg *em);

#endif
