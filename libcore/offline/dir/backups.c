/* Directories of backups for the commands that read; see backups.h. */
#include "offline/dir/backups.h"

#include <string.h>

#include "backup/archive.h"
#include "backup/choose.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "convert/convert.h"
#include "offline/dir/paths.h"

/* --- what a directory has --------------------------------------------------------------------- */

/* A compressed or encrypted snapshot is known only by its name. */
static bool is_backup(const struct backup_dir *d, const char *name)
{
    enum convert_kind kind = CONVERT_OTHER;
    struct wal_path path;
    struct disk_stat st;
    int64_t sequence = 0;
    if (wal_fs_join(d->path, name, &path, NULL) < 0 ||
        d->disk->stat(d->disk->arg, path.text, &st) < 0 || st.is_dir || st.is_special)
        return false;
    if (backup_name_suffix(name, &sequence) != NULL || strstr(name, ".db.") != NULL) return true;
    return st.size_bytes % BBOLT_TRAILER_MODULO == BBOLT_SHA256_BYTES &&
           convert_kind(d->disk, path.text, &kind, NULL) == 0 && kind == CONVERT_BBOLT;
}

static bool has_backups(const struct backup_dir *d)
{
    struct wal_fs_names names = {0};
    bool any = false;
    (void)wal_fs_list(d->disk, d->alloc, d->path, &names, NULL);
    for (size_t i = 0; i < names.count && !any; i++)
        any = is_backup(d, names.v[i]);
    wal_fs_names_deinit(&names);
    return any;
}

int offline_check_unmixed(const struct offline_opts *o, const char *path, struct errmsg *em)
{
    const struct backup_dir d = {o->disk, o->alloc, path};
    if (o->names_member || !backup_dir_is_member(&d) || !has_backups(&d)) return 0;
    errmsg_set(em,
               "%s has both backups and a member's data; for the backups, move %s/member elsewhere "
               "or name a backup's file; for the member's data, name %s/member",
               path, path, path);
    return E_INVAL;
}

bool offline_is_data_dir(const struct offline_opts *o, const char *path)
{
    const struct backup_dir d = {o->disk, o->alloc, path};
    struct backup_catalog backups;
    struct datadir paths;
    if (backup_dir_is_member(&d)) return true;
    if (offline_dir_paths(d.disk, path, NULL, &paths, NULL) < 0 ||
        strcmp(paths.member, paths.root) != 0)
        return false;
    const bool has_manifests = backup_catalog_read(&d, &backups, NULL) == 0 && backups.count > 0;
    backup_catalog_deinit(&backups);
    return !has_manifests;
}

/* --- the choice ------------------------------------------------------------------------------- */

static void warn_of_skipped(void *arg, bool expected, const char *text)
{
    const struct offline_opts *o = arg;
    if (o->warn != NULL) o->warn(o->warn_arg, text);
}

static void offer_nothing(void *arg, struct backup_option option)
{
}

static int choose(const struct offline_opts *o, const struct backup_dir *d, struct wal_path *out,
                  struct errmsg *em)
{
    struct offline_opts opts = *o;
    const struct backup_wish wish = {
        .skipped = warn_of_skipped, .offer = offer_nothing, .arg = &opts};
    struct backup_manifest m;
    if (o->takes_newest) return backup_newest(d, out, em);
    const int rc = backup_choose(d, &wish, &m, em);
    if (rc == E_INVAL) errmsg_advise(em, rc, "name one of the files");
    return rc < 0 ? rc : wal_fs_join(d->path, m.file, out, em);
}

int offline_find_backup(const struct offline_opts *o, const char *path, struct wal_path *out,
                        struct errmsg *em)
{
    const struct backup_dir d = {o->disk, o->alloc, path};
    struct disk_stat st;
    struct errmsg text;
    if (d.disk->stat(d.disk->arg, path, &st) < 0 || !st.is_dir) return 0;
    if (offline_is_data_dir(o, path)) return offline_check_unmixed(o, path, em);
    if (backup_is_archive(&d)) {
        errmsg_set(em,
                   "%s is a WAL archive, which has no store; read it with etcd-wal, or give it to "
                   "`etcd-utl snapshot restore BACKUP --replay`",
                   path);
        return E_INVAL;
    }
    if (!has_backups(&d)) return 0;
    const int rc = choose(o, &d, out, em);
    if (rc < 0) return rc;
    errmsg_set(&text, "reading the backup %s", out->text);
    if (o->note != NULL) o->note(o->warn_arg, text.text);
    return 1;
}

int offline_check_no_wal_dir(const char *file, const char *wal_dir, struct errmsg *em)
{
    if (wal_dir == NULL || wal_dir[0] == '\0') return 0;
    errmsg_set(em,
               "--wal-dir needs a data directory, but %s is a file; name the member's directory, "
               "or apply a WAL to a backup with `etcd-utl snapshot restore --replay`",
               file);
    return E_INVAL;
}
