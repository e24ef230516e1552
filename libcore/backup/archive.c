/* Archives beside backups; see archive.h.
 *
 * An archive is pruned only on proof. It must be the archiver's, of the same cluster, and hold the
 * entry at which a backup of this lineage was saved. If its lineage is unknown, backups of the
 * cluster's other lineages hold it back too. */
#include "backup/archive.h"

#include <inttypes.h>
#include <stdio.h>

#include "backup/origin.h"
#include "backup/times.h"
#include "base/assert.h"
#include "base/err.h"
#include "wal/wal_fs.h"
#include "wal/wal_read.h"

/* Each may cost the reading of a segment. */
enum { PROOFS_TRIED_MAX = 8 };
/* Of one member ID. */
enum { ASIDE_MAX = 1000 };

static struct wal_opts wal_of(const struct backup_dir *archive)
{
    return (struct wal_opts){.disk = archive->disk, .alloc = archive->alloc};
}

struct pb_metadata backup_archive_owner(const struct backup_dir *archive)
{
    const struct wal_opts o = wal_of(archive);
    struct pb_metadata owner = {0, 0};
    (void)wal_read_owner(&o, archive->path, &owner);
    return owner;
}

/* Stops when the entry is found, or is known to be another. */
static bool finds_entry(struct wal_reader *r, const struct backup_content *content)
{
    struct wal_view v;
    while (wal_reader_next(r, &v, NULL) == 0) {
        struct pb_entry e;
        struct pb_hard_state state;
        if (v.type == WAL_ENTRY && pb_entry_decode(v.data, &e) == 0 &&
            e.index == (uint64_t)content->index && e.term == (uint64_t)content->term)
            return true;
        if (v.type == WAL_STATE && pb_hard_state_decode(v.data, &state) == 0 &&
            state.commit > (uint64_t)content->index)
            return false;
    }
    return false;
}

bool backup_archive_holds(const struct backup_dir *archive, const struct backup_content *content)
{
    const struct wal_opts o = wal_of(archive);
    struct wal_reader *r = NULL;
    bool holds = wal_reader_open(&o, archive->path, (raft_index)content->index, &r, NULL) == 0 &&
                 finds_entry(r, content);
    wal_reader_close(r);
    return holds;
}

int backup_archive_end(const struct backup_dir *archive, int64_t *index, struct errmsg *em)
{
    const struct wal_opts o = wal_of(archive);
    struct wal_reader *r = NULL;
    struct wal_view v;
    int rc = wal_reader_open(&o, archive->path, UINT64_MAX, &r, em);
    if (rc < 0) return rc;
    raft_index last = wal_reader_segment(r, 0).first;
    last -= last > 0;
    while (wal_reader_next(r, &v, NULL) == 0) {
        struct pb_entry e;
        struct pb_hard_state state;
        if (v.type == WAL_ENTRY && pb_entry_decode(v.data, &e) == 0) last = e.index;
        if (v.type == WAL_STATE && pb_hard_state_decode(v.data, &state) == 0 && state.commit > last)
            last = state.commit; /* of an installed snapshot */
    }
    wal_reader_close(r);
    *index = last < INT64_MAX ? (int64_t)last : INT64_MAX;
    return 0;
}

static bool has_times(const struct disk *d, const char *dir)
{
    struct wal_path times;
    struct disk_stat st;
    return wal_fs_join(dir, BACKUP_TIMES_DIR, &times, NULL) == 0 &&
           d->stat(d->arg, times.text, &st) == 0;
}

bool backup_is_archive(const struct backup_dir *d)
{
    return has_times(d->disk, d->path);
}

bool backup_archive_beside(const struct backup_dir *backups, struct wal_path *out)
{
    const struct wal_opts o = wal_of(backups);
    bool has_segments = false;
    if (wal_fs_join(backups->path, "wal", out, NULL) < 0) return false;
    (void)wal_exists(&o, out->text, &has_segments, NULL);
    return has_segments || has_times(backups->disk, out->text);
}

/* --- setting aside ---------------------------------------------------------------------------- */

/* Moves `name`, if it exists, durably and without replacing anything. */
static int move_to(const struct backup_dir *archive, const char *name, const char *directory,
                   struct errmsg *em)
{
    ASSERT(strchr(name, '/') == NULL);
    ASSERT(strcmp(directory, archive->path) != 0);
    const struct disk *d = archive->disk;
    struct wal_path from;
    struct wal_path to;
    struct disk_stat st;
    int rc = wal_fs_join(archive->path, name, &from, em);
    if (rc == 0) rc = wal_fs_join(directory, name, &to, em);
    if (rc < 0 || d->stat(d->arg, from.text, &st) == E_NOENT) return rc;
    if (d->stat(d->arg, to.text, &st) == 0) {
        errmsg_set(em, "%s holds an earlier archive of that member; move it away", directory);
        return E_WAL_METADATA;
    }
    rc = d->rename(d->arg, from.text, to.text);
    if (rc == 0) rc = d->sync_dir(d->arg, directory);
    if (rc == 0) rc = d->sync_dir(d->arg, archive->path);
    return rc < 0 ? wal_fs_fail(em, rc, "move", from.text) : 0;
}

/* The times move first. So an archive without them is on its way into the last subdirectory. */
static int name_aside(const struct backup_dir *archive, uint64_t member, struct wal_path *out,
                      struct errmsg *em)
{
    const bool resumes = !has_times(archive->disk, archive->path);
    for (unsigned n = 1; n <= ASIDE_MAX; n++) {
        char name[BACKUP_TEXT_BYTES];
        struct wal_path path;
        const int len = snprintf(name, sizeof name, BACKUP_ASIDE_PREFIX "%" PRIx64, member);
        if (n > 1) (void)snprintf(name + len, sizeof name - (size_t)len, ".%u", n);
        int rc = wal_fs_join(archive->path, name, &path, em);
        if (rc < 0) return rc;
        const bool taken = has_times(archive->disk, path.text);
        if (taken || n == 1 || !resumes) *out = path;
        if (!taken) break;
    }
    return 0;
}

/* The last segment, which shows the owner, goes last. */
int backup_archive_set_aside(const struct backup_dir *archive, uint64_t member,
                             struct wal_path *out, struct errmsg *em)
{
    ASSERT(member != 0);
    struct wal_fs_names names = {.count = 0};
    int rc = name_aside(archive, member, out, em);
    if (rc == 0) rc = wal_fs_mkdir_all(archive->disk, out->text, em);
    if (rc == 0) rc = move_to(archive, BACKUP_TIMES_DIR, out->text, em);
    if (rc == 0) rc = wal_fs_list(archive->disk, archive->alloc, archive->path, &names, em);
    if (rc < 0) return rc;
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (wal_fs_has_suffix(names.v[i], ".wal")) rc = move_to(archive, names.v[i], out->text, em);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

/* --- pruning ---------------------------------------------------------------------------------- */

/* A member's own WAL has no times, and must never be pruned from outside. */
static int check_owner(const struct backup_dir *archive, uint64_t cluster_id, struct errmsg *em)
{
    if (!has_times(archive->disk, archive->path)) {
        errmsg_set(em, "it has no subdirectory " BACKUP_TIMES_DIR
                       "; name the destination of `etcd-wal archive`");
        return E_WAL_METADATA;
    }
    const struct pb_metadata owner = backup_archive_owner(archive);
    if (owner.cluster_id == cluster_id) return 0;
    errmsg_set(em, "it is of cluster %" PRIx64 ", not %" PRIx64 "; archive into a new directory",
               owner.cluster_id, cluster_id);
    return E_WAL_METADATA;
}

/* A cluster that is founded again may have the same ID. The archiver may not have reached the
 * newest backup yet, so an earlier one of its lineage is proof too. */
static int check_lineage(const struct backup_dir *archive, const struct backup_catalog *c,
                         const struct backup_entry *newest, struct errmsg *em)
{
    const struct backup_origin origin = backup_origin_read(archive);
    size_t tried = 0;
    if (backup_origin_match(&origin, &newest->manifest) == BACKUP_MATCH_NO) {
        errmsg_set(em, "it is of another lineage; run `etcd-wal archive` with --set-aside");
        return E_NOTFOUND;
    }
    for (size_t i = c->count; i-- > 0 && tried < PROOFS_TRIED_MAX;) {
        if (c->v[i].lineage != newest->lineage) continue;
        if (backup_archive_holds(archive, &c->v[i].manifest.content)) return 0;
        tried++;
    }
    errmsg_set(em, "it continues none of the latest backups; check that `etcd-wal archive` runs");
    return E_NOTFOUND;
}

/* Finds the backup with the lowest index among those that the archive, which begins at `first`, may
 * serve. Other lineages count unless their IDs rule it out. */
static int find_oldest(const struct backup_dir *archive, const struct backup_catalog *c,
                       raft_index first, const struct backup_entry **oldest, struct errmsg *em)
{
    const struct backup_origin origin = backup_origin_read(archive);
    for (size_t i = 0; i < c->count; i++) {
        const struct backup_manifest *m = &c->v[i].manifest;
        if (c->v[i].state == BACKUP_UNDESCRIBED) {
            errmsg_set(em, "%s is unreadable; repair or delete it", c->v[i].name.text);
            return E_NOTFOUND;
        }
        if (c->v[i].expired || backup_origin_match(&origin, m) == BACKUP_MATCH_NO) continue;
        if (m->content.index >= (int64_t)first &&
            m->content.index <= (*oldest)->manifest.content.index)
            *oldest = &c->v[i];
    }
    return 0;
}

static int delete_before(const struct backup_dir *archive, raft_index index, size_t *count,
                         struct errmsg *em)
{
    const struct wal_opts o = wal_of(archive);
    struct wal_reader *r = NULL;
    int rc = wal_purge_before(&o, archive->path, 1, index > 0 ? index : 1, count, em);
    if (rc >= 0) rc = wal_reader_open_all(&o, archive->path, &r, em);
    if (rc == 0) rc = backup_times_prune(archive, wal_reader_segment(r, 0).name, em);
    wal_reader_close(r);
    return rc;
}

int backup_archive_prune(const struct backup_dir *archive, const struct backup_catalog *c,
                         const struct backup_entry *newest, struct backup_pruned *out,
                         struct errmsg *em)
{
    ASSERT(newest->state != BACKUP_UNDESCRIBED);
    const struct wal_opts o = wal_of(archive);
    struct wal_reader *r = NULL;
    *out = (struct backup_pruned){.held_by = newest};
    int rc = wal_reader_open_all(&o, archive->path, &r, em);
    if (rc == E_NOENT || rc == E_WAL_FILE_NOT_FOUND) {
        errmsg_set(em, "it has no WAL segments; check that `etcd-wal archive` runs");
        return E_NOTFOUND;
    }
    if (rc < 0) return rc;
    const raft_index first = wal_reader_segment(r, 0).first;
    wal_reader_close(r);
    rc = check_owner(archive, newest->manifest.cluster_id, em);
    if (rc == 0) rc = check_lineage(archive, c, newest, em);
    if (rc == 0) rc = find_oldest(archive, c, first, &out->held_by, em);
    if (rc < 0) return rc;
    /* The segments that stay serve a backup that stays, and the newest one. */
    ASSERT(!out->held_by->expired);
    ASSERT(out->held_by->manifest.content.index <= newest->manifest.content.index);
    return delete_before(archive, (raft_index)out->held_by->manifest.content.index, &out->segments,
                         em);
}
