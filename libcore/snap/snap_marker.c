/* The table of markers, and the one way in which they are written (snap/marker.h). */
#include <limits.h>
#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/small_file.h"
#include "snap/marker.h"
#include "wal/wal_fs.h"

enum { FILE_MODE = 0600 };

/* Losing a HINT only costs work, so it is not synced, and its reader must recognize a torn one.
 * It rarely grows, so that it can be overwritten where the disk has no block for a new one. */
enum durability { HINT, DURABLE };

/* A comment says when the marker's user removes it, beside the events. */
static const struct {
    const char *name;
    enum durability durability;
    unsigned removed_at; /* a set of enum snap_marker_event */
} MARKERS[SNAP_MARKERS] = {
    /* A member is added, or the start is forced. */
    [SNAP_MARKER_FOUNDED] = {"founded", DURABLE, SNAP_AT_NEW_WAL},
    [SNAP_MARKER_RESTORED] = {"restored", DURABLE, SNAP_AT_NEW_WAL},
    /* The start is forced. */
    [SNAP_MARKER_DIVERGED] = {"diverged", DURABLE, SNAP_AT_NEW_WAL},
    /* Likewise, or the WAL has an entry of a leader. */
    [SNAP_MARKER_EMPTIED] = {"emptied", DURABLE, SNAP_AT_NEW_WAL},
    [SNAP_MARKER_LINEAGE] = {"history", DURABLE, SNAP_AT_NEW_WAL | SNAP_AT_CONVERSION},
    /* A WAL is created, and gets its own. */
    [SNAP_MARKER_LOG_FLOOR] = {"log-floor", HINT, SNAP_AT_CONVERSION},
    /* The rebuilt store has reached the newest snapshot. */
    [SNAP_MARKER_REBUILDING] = {"rebuilding", DURABLE, 0},
    /* The old data is set aside, or is used after all. */
    [SNAP_MARKER_REJOIN] = {"rejoin", DURABLE, 0},
    /* For both, the alarm ends, or gets another cause. */
    [SNAP_MARKER_DISK_ALARM] = {"disk-alarm", DURABLE, SNAP_AT_CONVERSION},
    [SNAP_MARKER_OTHERS_DISK_ALARMS] = {"disk-alarm-of-others", DURABLE, SNAP_AT_CONVERSION},
    [SNAP_MARKER_COMPACTION] = {"auto-compaction", HINT, SNAP_AT_NEW_WAL | SNAP_AT_CONVERSION},
    [SNAP_MARKER_SCRUB] = {"scrub", HINT, 0},
    [SNAP_MARKER_LAST_START] = {"last-start", DURABLE, SNAP_AT_CONVERSION},
    /* The revision is raised, or cannot be. */
    [SNAP_MARKER_RAISE] = {"raise", DURABLE, SNAP_AT_NEW_WAL | SNAP_AT_CONVERSION},
};

const char *snap_marker_name(enum snap_marker m)
{
    ASSERT(m < SNAP_MARKERS);
    return MARKERS[m].name;
}

bool snap_marker_exists(const struct disk *d, const char *member_dir, enum snap_marker m)
{
    struct wal_path path;
    struct disk_stat ignored;
    return wal_fs_join(member_dir, snap_marker_name(m), &path, NULL) == 0 &&
           d->stat(d->arg, path.text, &ignored) == 0;
}

int snap_marker_read(const struct disk *d, const char *member_dir, enum snap_marker m, void *out,
                     size_t cap, struct errmsg *em)
{
    struct wal_path path;
    struct disk_file *file = NULL;
    size_t got = 0;
    ASSERT(cap <= INT_MAX);
    int rc = wal_fs_join(member_dir, snap_marker_name(m), &path, em);
    if (rc < 0) return rc;
    rc = d->open(d->arg, path.text, DISK_READ, 0, &file);
    if (rc == E_NOENT) return rc;
    if (rc == 0) {
        rc = d->read(d->arg, file, 0, out, cap, &got);
        d->close(d->arg, file);
    }
    return rc < 0 ? wal_fs_fail(em, rc, "read", path.text) : (int)got;
}

int snap_marker_read_line(const struct disk *d, const char *member_dir, enum snap_marker m,
                          char *out, size_t cap, struct errmsg *em)
{
    const int got = snap_marker_read(d, member_dir, m, out, cap, em);
    return got < 0 ? got : (int)small_file_line(bytes_of(out, (size_t)got)).len;
}

/* The reader of a hint takes a higher format for damage, and does without the hint. */
int snap_markers_check(const struct disk *d, const char *member_dir, struct errmsg *em)
{
    int rc = 0;
    for (enum snap_marker m = 0; m < SNAP_MARKERS && rc == 0; m++) {
        uint8_t head[SMALL_FILE_HEAD_BYTES];
        struct wal_path path;
        if (MARKERS[m].durability == HINT) continue;
        const int got = snap_marker_read(d, member_dir, m, head, sizeof head, NULL);
        if (got > 0 && wal_fs_join(member_dir, MARKERS[m].name, &path, NULL) == 0)
            rc = small_file_check(bytes_of(head, (size_t)got), path.text, em);
    }
    return rc;
}

/* Different threads write different markers, so each has its own temporary name. The next write
 * reuses a file that a crash has left. An empty marker needs no block, so it fits a full disk. */
static int replace(const struct disk *d, const char *dir, const char *path, struct bytes content,
                   bool durable)
{
    char temporary[WAL_PATH_BYTES_MAX + sizeof ".tmp"];
    struct disk_file *file = NULL;
    (void)snprintf(temporary, sizeof temporary, "%s.tmp", path);
    int rc = d->open(d->arg, temporary, DISK_WRITE | DISK_CREATE | DISK_TRUNCATE, FILE_MODE, &file);
    if (rc < 0) return rc;
    (void)d->own_like(d->arg, file, dir);
    if (content.len > 0) {
        rc = d->write(d->arg, file, 0, content);
        if (rc == 0 && durable) rc = d->datasync(d->arg, file);
    }
    d->close(d->arg, file);
    if (rc == 0) rc = d->rename(d->arg, temporary, path);
    if (rc < 0) (void)d->unlink(d->arg, temporary);
    return rc == 0 && durable ? d->sync_dir(d->arg, dir) : rc;
}

static int overwrite(const struct disk *d, const char *path, struct bytes content)
{
    struct disk_file *file = NULL;
    int rc = d->open(d->arg, path, DISK_WRITE, 0, &file);
    if (rc < 0) return rc;
    rc = d->write(d->arg, file, 0, content);
    d->close(d->arg, file);
    return rc;
}

int snap_marker_write(const struct disk *d, const char *member_dir, enum snap_marker m,
                      struct bytes content, struct errmsg *em)
{
    struct wal_path path;
    int rc = wal_fs_join(member_dir, snap_marker_name(m), &path, em);
    if (rc < 0) return rc;
    const bool durable = MARKERS[m].durability == DURABLE;
    rc = replace(d, member_dir, path.text, content, durable);
    if (rc == E_NOSPACE && !durable && overwrite(d, path.text, content) == 0) rc = 0;
    return rc < 0 ? wal_fs_fail(em, rc, "write", path.text) : 0;
}

int snap_marker_remove(const struct disk *d, const char *member_dir, enum snap_marker m,
                       struct errmsg *em)
{
    struct wal_path path;
    struct disk_stat ignored;
    int rc = wal_fs_join(member_dir, snap_marker_name(m), &path, em);
    if (rc < 0 || d->stat(d->arg, path.text, &ignored) == E_NOENT) return rc;
    rc = d->unlink(d->arg, path.text);
    if (rc == 0) rc = d->sync_dir(d->arg, member_dir);
    return rc < 0 ? wal_fs_fail(em, rc, "remove", path.text) : 0;
}

int snap_markers_end(const struct disk *d, const char *member_dir, enum snap_marker_event event,
                     struct errmsg *em)
{
    int rc = 0;
    for (enum snap_marker m = 0; m < SNAP_MARKERS && rc == 0; m++) {
        if ((MARKERS[m].removed_at & event) != 0) rc = snap_marker_remove(d, member_dir, m, em);
    }
    return rc;
}
