/* Repair of the end of a log. */
#include "offline/wal_fix.h"

#include <stdio.h>
#include <string.h>

#include "base/err.h"
#include "offline/wal_voters.h"
#include "wal/wal_fs.h"

/* Copies of earlier repairs that are kept; a member that was repaired more often has other troubles. */
enum { COPIES_MAX = 1000 };

/* ---- the segment ------------------------------------------------------------------------------------ */

/* The path of the last segment. */
static int last_path(const struct offline_wal_fix *f, struct wal_path *path, struct errmsg *em)
{
    struct wal_reader *r;
    int rc = wal_reader_open_all(f->wal, f->dir, &r, em);
    if (rc < 0) return rc;
    size_t last = wal_reader_segment_count(r) - 1;
    rc = wal_fs_join(f->dir, wal_reader_segment(r, last).name, path, em);
    wal_reader_close(r);
    return rc;
}

static int hold(const struct offline_wal_fix *f, const char *path, struct disk_file **out,
                struct errmsg *em)
{
    const struct disk *d = f->wal->disk;
    struct disk_file *file;
    int rc = d->open(d->arg, path, DISK_WRITE, 0600, &file);
    if (rc < 0) return wal_fs_fail(em, rc, "open", path);
    rc = d->lock(d->arg, file, false);
    if (rc == 0) {
        *out = file;
        return 0;
    }
    d->close(d->arg, file);
    if (rc != E_LOCKED) return wal_fs_fail(em, rc, "lock", path);
    errmsg_set(em, "\"%s\" is in use by a running server: stop it first", path);
    return rc;
}

/* ---- the copy of an earlier repair ------------------------------------------------------------------ */

static bool exists(const struct disk *d, const char *path)
{
    struct disk_stat st;
    return d->stat(d->arg, path, &st) == 0;
}

/* Makes room for PATH.broken. */
static int step_aside(const struct offline_wal_fix *f, const char *copy, struct errmsg *em)
{
    const struct disk *d = f->wal->disk;
    struct wal_path old;
    if (!exists(d, copy)) return 0;
    for (int i = 1; i <= COPIES_MAX; i++) {
        int n = snprintf(old.text, sizeof old.text, "%s.%d", copy, i);
        if (n < 0 || (size_t)n >= sizeof old.text) break;
        if (exists(d, old.text)) continue;
        int rc = d->rename(d->arg, copy, old.text);
        if (rc == 0) rc = d->sync_dir(d->arg, f->dir);
        return rc < 0 ? wal_fs_fail(em, rc, "rename", copy) : 0;
    }
    return wal_fs_fail(em, E_TOOBIG, "keep", copy);
}

/* ---- the repair ------------------------------------------------------------------------------------- */

static enum offline_wal_fixed judge(const struct offline_wal_fix *f,
                                    const struct offline_wal_report *r)
{
    if (r->fault == OFFLINE_WAL_SOUND) return OFFLINE_WAL_NOTHING;
    if (r->fault == OFFLINE_WAL_TORN) return OFFLINE_WAL_CUT;
    if (!f->force || !r->in_last) return OFFLINE_WAL_REFUSED;
    switch (r->fault) {
    case OFFLINE_WAL_LOST:
    case OFFLINE_WAL_CRC:
    case OFFLINE_WAL_PARSE:
    case OFFLINE_WAL_SIZE: return OFFLINE_WAL_CUT;
    /* No cut of the last segment mends these. */
    case OFFLINE_WAL_SHORT:
    case OFFLINE_WAL_ZEROS:
    case OFFLINE_WAL_SEQUENCE:
    case OFFLINE_WAL_HEAD:
    case OFFLINE_WAL_METADATA:
    case OFFLINE_WAL_HOLE:
    case OFFLINE_WAL_TERM:
    case OFFLINE_WAL_VOTE:
    case OFFLINE_WAL_COMMIT:
    case OFFLINE_WAL_SNAPSHOT:
    case OFFLINE_WAL_START:
    case OFFLINE_WAL_SOUND:
    case OFFLINE_WAL_TORN:
    case OFFLINE_WAL_FAULTS: break;
    }
    return OFFLINE_WAL_REFUSED;
}

static int note_content(void *arg, const struct offline_wal_segment *s)
{
    *(bool *)arg = s->sum.records > s->sum.by_type[WAL_CRC];
    return 0;
}

/* A repair must leave a whole header: upstream would append without one, and later fail to start
 * from that segment. So a damaged header is cut off whole, and rewritten from the one before. */
static int find_damage(const struct offline_wal_fix *f, struct offline_wal_report *r,
                       bool *has_content, struct errmsg *em)
{
    int rc = offline_wal_check(f->wal, f->dir, f->committed, note_content, has_content, r, em);
    if (rc < 0 || *has_content || judge(f, r) != OFFLINE_WAL_CUT) return rc;
    if (r->has_metadata) {
        r->offset = 0;
    } else {
        r->fault = OFFLINE_WAL_HEAD;
    }
    return 0;
}

static int cut(const struct offline_wal_fix *f, const char *path, struct disk_file *file,
               const struct offline_wal_report *r, struct errmsg *em)
{
    struct wal_path copy;
    int n = snprintf(copy.text, sizeof copy.text, "%s.broken", path);
    if (n < 0 || (size_t)n >= sizeof copy.text) return wal_fs_fail(em, E_TOOBIG, "copy", path);
    int rc = step_aside(f, copy.text, em);
    bool torn = r->fault == OFFLINE_WAL_TORN;
    return rc < 0 ? rc : wal_cut_off(f->wal, f->dir, path, file, r->offset, torn, em);
}

/* Writes the header of a segment that this repair, or an interrupted one, has emptied. Takes the
 * segment's lock itself. */
static int restore_header(const struct offline_wal_fix *f, enum offline_wal_fixed done,
                          struct errmsg *em)
{
    const bool accepted = done == OFFLINE_WAL_CUT || done == OFFLINE_WAL_NOTHING;
    return accepted && !f->dry_run ? wal_complete_head(f->wal, f->dir, em) : 0;
}

int offline_wal_repair(const struct offline_wal_fix *f, struct offline_wal_report *report,
                       enum offline_wal_fixed *done, char kept[OFFLINE_WAL_NAME_BYTES],
                       struct errmsg *em)
{
    const struct disk *d = f->wal->disk;
    struct wal_path path;
    struct disk_file *file = NULL;
    bool has_content = false;
    kept[0] = '\0';
    int rc = last_path(f, &path, em);
    if (rc == 0 && !f->dry_run) rc = hold(f, path.text, &file, em);
    if (rc < 0) return rc;
    rc = find_damage(f, report, &has_content, em);
    if (rc == 0) *done = judge(f, report);
    /* A voter that forgets what it has acknowledged can make the whole cluster lose it. */
    size_t voters = 0;
    if (rc == 0 && *done == OFFLINE_WAL_CUT && report->fault != OFFLINE_WAL_TORN)
        rc = offline_wal_voters(f, report, &voters, em);
    if (voters > 1) *done = OFFLINE_WAL_SHARED;
    if (rc == 0 && *done == OFFLINE_WAL_CUT) {
        (void)snprintf(kept, OFFLINE_WAL_NAME_BYTES, "%.*s.broken", OFFLINE_WAL_NAME_BYTES - 8,
                       report->file);
        if (!f->dry_run) rc = cut(f, path.text, file, report, em);
    }
    if (file != NULL) d->close(d->arg, file);
    return rc < 0 || has_content ? rc : restore_header(f, *done, em);
}
