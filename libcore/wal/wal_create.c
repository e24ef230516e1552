/* Creation of a WAL: all or nothing.
 *
 * The first segment is written and synced under a temporary name, then renamed; a directory without
 * a segment is not a WAL. Everything happens inside the directory, which may be a mount point or a
 * symbolic link, or have a parent that we cannot write to. Files that a WAL may have left are
 * removed. Hidden ones, such as a file server's .snapshot, stay. With any other file the directory
 * is refused (upstream deletes it). */
#include "base/assert.h"
#include "base/err.h"
#include "wal/wal_int.h"

static const char BUILDING[] = "0.tmp";

static bool is_leftover(const char *name)
{
    if (name[0] == '.') return false;
    return wal_fs_has_suffix(name, ".tmp") || wal_fs_has_suffix(name, ".broken");
}

/* Errors: E_EXIST the directory holds something that a WAL does not leave behind. */
static int check_names(const struct disk *d, const char *dir, const struct wal_fs_names *names,
                       struct errmsg *em)
{
    for (size_t i = 0; i < names->count; i++) {
        struct disk_stat st;
        struct wal_path path;
        if (names->v[i][0] == '.') continue;
        if (wal_fs_is_lost_found(names->v[i]) || wal_fs_is_replaced(names->v[i])) continue;
        if (wal_fs_has_suffix(names->v[i], ".wal")) continue; /* wal_exists() is for those */
        int rc = wal_fs_join(dir, names->v[i], &path, em);
        if (rc < 0) return rc;
        if (is_leftover(names->v[i]) && d->stat(d->arg, path.text, &st) == 0 && !st.is_dir)
            continue;
        errmsg_set(em,
                   "cannot create a WAL in \"%s\": it contains \"%s\"; move that away, or give "
                   "--wal-dir a directory of its own",
                   dir, names->v[i]);
        return E_EXIST;
    }
    return 0;
}

int wal_check_reusable(const struct wal_opts *o, const char *dir, struct errmsg *em)
{
    struct wal_fs_names names = {0};
    int rc = wal_fs_list(o->disk, o->alloc, dir, &names, em);
    if (rc == 0) rc = check_names(o->disk, dir, &names, em);
    wal_fs_names_deinit(&names);
    return rc;
}

int wal_check_space(const struct wal_opts *o, const char *dir, struct errmsg *em)
{
    if (!wal__lacks_space(o, dir, wal__segment_bytes(o))) return 0;
    return wal_fs_fail(em, E_NOSPACE, "create a WAL in", dir);
}

static int remove_leftovers(const struct wal *w, struct errmsg *em)
{
    struct wal_fs_names names = {0};
    int rc = wal_fs_list(w->o.disk, w->o.alloc, w->dir.text, &names, em);
    if (rc == 0) rc = check_names(w->o.disk, w->dir.text, &names, em);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        if (is_leftover(names.v[i])) wal__remove(&w->o, w->dir.text, names.v[i]);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

static int write_first_segment(struct wal *w, const char *path, struct errmsg *em)
{
    struct wal__segment s = {0};
    wal__name_format(0, 0, s.name);
    int rc = wal__segments_reserve(&w->segs);
    const uint64_t bytes = wal_extension_bytes(w);
    if (rc == 0) rc = wal__make_segment(&w->o, w->dir.text, path, bytes, &s.file, em);
    if (rc < 0) return rc;
    w->segs.v[w->segs.count++] = s;
    w->allocated = bytes;
    rc = wal__put_head(w, em);
    if (rc == 0) rc = wal_save_snapshot(w, (struct wal_snapshot){0, 0}, NULL, em);
    return rc < 0 ? rc : wal_sync(w, em);
}

/* The parent of a directory that was already there need not even be readable. */
static int sync_names(const struct wal *w, bool made_dir, struct errmsg *em)
{
    const struct disk *d = w->o.disk;
    struct wal_path parent;
    int rc = d->sync_dir(d->arg, w->dir.text);
    if (rc < 0) return wal_fs_fail(em, rc, "sync directory", w->dir.text);
    rc = wal_fs_parent(w->dir.text, &parent, em);
    if (rc < 0) return rc;
    rc = d->sync_dir(d->arg, parent.text);
    return rc < 0 && made_dir ? wal_fs_fail(em, rc, "sync directory", parent.text) : 0;
}

static int build(struct wal *w, bool made_dir, struct errmsg *em)
{
    const struct disk *d = w->o.disk;
    struct wal_path from;
    struct wal_path to;
    char name[WAL__NAME_BYTES_MAX];
    wal__name_format(0, 0, name);
    int rc = wal_fs_join(w->dir.text, BUILDING, &from, em);
    if (rc == 0) rc = wal_fs_join(w->dir.text, name, &to, em);
    if (rc < 0) return rc;
    rc = write_first_segment(w, from.text, em);
    if (rc == 0) {
        rc = d->rename(d->arg, from.text, to.text);
        if (rc < 0) wal_fs_fail(em, rc, "rename", from.text);
    }
    if (rc == 0) rc = sync_names(w, made_dir, em);
    if (rc == 0) return 0;
    (void)d->unlink(d->arg, from.text); /* the first error is the one to report */
    (void)d->unlink(d->arg, to.text);
    return rc;
}

int wal_create(const struct wal_opts *o, const char *dir, struct bytes metadata, struct wal **out,
               struct errmsg *em)
{
    struct disk_stat st;
    struct wal *w = NULL;
    bool exists = false;
    int rc = wal_exists(o, dir, &exists, em);
    if (rc == 0 && exists) rc = wal_fs_fail(em, E_EXIST, "create a WAL in", dir);
    if (rc == 0) rc = wal__new(o, dir, metadata, &w);
    if (rc != 0) return rc;
    bool made_dir = o->disk->stat(o->disk->arg, dir, &st) == E_NOENT;
    rc = made_dir ? wal_fs_mkdir_all(o->disk, dir, em) : remove_leftovers(w, em);
    if (rc == 0) rc = build(w, made_dir, em);
    if (rc < 0) {
        wal__free(w);
        if (made_dir) (void)o->disk->rmdir(o->disk->arg, dir);
        return rc;
    }
    ASSERT(w->segs.count == 1);
    *out = w;
    return 0;
}
