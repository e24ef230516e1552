/* Changes of a directory of backups; see change.h. While a backup comes or goes, its manifest has
 * another name, which tells the next writer what to finish.
 *
 * The directory is synced after each step.
 * - To add: write and sync FILE.part, then MANIFEST.part; rename FILE.part; rename MANIFEST.part.
 * - To delete: rename the manifest to MANIFEST.deleted; delete the file; delete MANIFEST.deleted.
 *
 * A manifest under its final name therefore always has its file. After a crash, the next run
 * deletes FILE.part. It gives MANIFEST.part and MANIFEST.deleted the final name if their file
 * exists, and deletes them otherwise. */
#include "backup/change.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"

static const char COMING[] = ".part";
static const char GOING[] = ".deleted";

static struct backup_name with_suffix(const char *name, const char *suffix)
{
    struct backup_name out;
    int len = snprintf(out.text, sizeof out.text, "%s%s", name, suffix);
    ASSERT(len > 0 && (size_t)len < sizeof out.text);
    return out;
}

struct backup_name backup_part_name(const struct backup_manifest *m)
{
    return with_suffix(m->file, COMING);
}

/* --- steps, each durable ---------------------------------------------------------------------- */

static int sync_dir(const struct backup_dir *d, struct errmsg *em)
{
    int rc = d->disk->sync_dir(d->disk->arg, d->path);
    return rc < 0 ? wal_fs_fail(em, rc, "sync directory", d->path) : 0;
}

static int move(const struct backup_dir *d, const char *from, const char *to, struct errmsg *em)
{
    ASSERT(strchr(from, '/') == NULL);
    ASSERT(strchr(to, '/') == NULL);
    struct wal_path old;
    struct wal_path path;
    int rc = wal_fs_join(d->path, from, &old, em);
    if (rc == 0) rc = wal_fs_join(d->path, to, &path, em);
    if (rc < 0) return rc;
    rc = d->disk->rename(d->disk->arg, old.text, path.text);
    return rc < 0 ? wal_fs_fail(em, rc, "rename", old.text) : sync_dir(d, em);
}

static int drop(const struct backup_dir *d, const char *name, struct errmsg *em)
{
    ASSERT(name[0] != '\0');
    ASSERT(strchr(name, '/') == NULL);
    struct wal_path path;
    int rc = wal_fs_join(d->path, name, &path, em);
    if (rc < 0) return rc;
    rc = d->disk->unlink(d->disk->arg, path.text);
    return rc < 0 && rc != E_NOENT ? wal_fs_fail(em, rc, "delete", path.text) : sync_dir(d, em);
}

static int write_manifest(const struct backup_dir *d, const char *name,
                          const struct backup_manifest *m, struct errmsg *em)
{
    const struct disk *disk = d->disk;
    struct disk_file *f = NULL;
    struct wal_path path;
    struct buf json;
    int rc = wal_fs_join(d->path, name, &path, em);
    if (rc < 0) return rc;
    buf_init(&json, d->alloc, BACKUP_MANIFEST_BYTES_MAX);
    rc = backup_manifest_put(m, &json);
    if (rc == 0)
        rc = disk->open(disk->arg, path.text, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE, 0600, &f);
    if (rc == 0) rc = disk->write(disk->arg, f, 0, buf_bytes(&json));
    if (rc == 0) rc = disk->datasync(disk->arg, f);
    if (f != NULL) disk->close(disk->arg, f);
    if (f != NULL && rc < 0) (void)disk->unlink(disk->arg, path.text);
    buf_deinit(&json);
    return rc < 0 ? wal_fs_fail(em, rc, "write", path.text) : sync_dir(d, em);
}

/* --- interface -------------------------------------------------------------------------------- */

int backup_lock(const struct backup_dir *d, struct disk_file **lock, struct errmsg *em)
{
    struct disk_file *f = NULL;
    struct wal_path path;
    int rc = wal_fs_join(d->path, ".lock", &path, em);
    if (rc < 0) return rc;
    rc = d->disk->open(d->disk->arg, path.text, DISK_WRITE | DISK_CREATE, 0600, &f);
    if (rc < 0) return wal_fs_fail(em, rc, "create", path.text);
    rc = d->disk->lock(d->disk->arg, f, false);
    if (rc == 0) {
        *lock = f;
        return 0;
    }
    d->disk->close(d->disk->arg, f);
    if (rc != E_LOCKED) return wal_fs_fail(em, rc, "lock", path.text);
    errmsg_set(em, "another backup into %s is running; wait for it to end", d->path);
    return rc;
}

int backup_publish(const struct backup_dir *d, const struct backup_manifest *m, struct errmsg *em)
{
    ASSERT(m->sha256[0] != '\0'); /* backup_file_measure() has read the file back */
    ASSERT(!m->suspect || !m->accepted);
    const struct backup_name name = backup_manifest_name(m);
    const struct backup_name coming = with_suffix(name.text, COMING);
    int rc = write_manifest(d, coming.text, m, em);
    if (rc == 0) rc = move(d, backup_part_name(m).text, m->file, em);
    return rc < 0 ? rc : move(d, coming.text, name.text, em);
}

int backup_delete(const struct backup_dir *d, const struct backup_manifest *m, struct errmsg *em)
{
    int64_t sequence = 0;
    const char *suffix = backup_name_suffix(m->file, &sequence);
    ASSERT(suffix != NULL); /* the catalog has no file with a name of another form */
    const struct backup_name name = backup_manifest_name(m);
    const struct backup_name going = with_suffix(name.text, GOING);
    int rc = move(d, name.text, going.text, em);
    if (rc == 0) rc = drop(d, m->file, em);
    return rc < 0 ? rc : drop(d, going.text, em);
}

/* `name` is a manifest's, with `suffix` after it. */
static int recover_manifest(const struct backup_dir *d, const char *name, const char *suffix,
                            struct errmsg *em)
{
    ASSERT(suffix == COMING || suffix == GOING);
    struct backup_manifest m;
    struct wal_path file;
    struct disk_stat st;
    int rc = backup_manifest_read(d, name, &m, NULL);
    if (rc == E_CORRUPT && suffix == COMING) return drop(d, name, em);
    if (rc < 0) return rc == E_NOMEM ? wal_fs_fail(em, rc, "read", name) : 0;
    const struct backup_name final = backup_manifest_name(&m);
    if (strcmp(with_suffix(final.text, suffix).text, name) != 0) return 0;
    rc = wal_fs_join(d->path, m.file, &file, em);
    if (rc < 0) return rc;
    rc = d->disk->stat(d->disk->arg, file.text, &st);
    if (rc == E_NOENT) return drop(d, name, em);
    /* A backup that was about to be deleted comes back, and is judged again by the next pruning. */
    return rc < 0 ? wal_fs_fail(em, rc, "stat", file.text) : move(d, name, final.text, em);
}

static int recover_one(const struct backup_dir *d, const char *name, struct errmsg *em)
{
    static const char *const PARTS[] = {".db.part", ".db.zst.part", ".db.filtered.part",
                                        ".db.zst.filtered.part"};
    int64_t sequence = 0;
    const char *suffix = backup_name_suffix(name, &sequence);
    if (suffix == NULL) return 0;
    if (strcmp(suffix, ".json.part") == 0) return recover_manifest(d, name, COMING, em);
    if (strcmp(suffix, ".json.deleted") == 0) return recover_manifest(d, name, GOING, em);
    for (size_t i = 0; i < sizeof PARTS / sizeof *PARTS; i++) {
        if (strcmp(suffix, PARTS[i]) == 0) return drop(d, name, em);
    }
    return 0;
}

int backup_recover(const struct backup_dir *d, struct errmsg *em)
{
    struct wal_fs_names names = {0};
    int rc = wal_fs_list(d->disk, d->alloc, d->path, &names, em);
    for (size_t i = 0; i < names.count && rc == 0; i++)
        rc = recover_one(d, names.v[i], em);
    wal_fs_names_deinit(&names);
    return rc;
}
