/* What the commands that only read make of a data directory; see current.h. */
#include "offline/dir/current.h"

#include <inttypes.h>

#include "base/err.h"
#include "offline/dir/backups.h"
#include "offline/dir/dir.h"
#include "offline/dir/dir_int.h"
#include "offline/dir/paths.h"
#include "v2/takeover.h"

void offline__dir_warn_of_rest(const struct offline_dir *d)
{
    if (!d->has_wal) {
        offline_dir_warn(d,
                         "no WAL found in %s, so the latest writes may be missing; name its "
                         "directory with --wal-dir",
                         d->paths.wal);
    } else if (d->refusal.rc < 0) {
        offline_dir_warn(d, "the server does not start on %s: %s", d->paths.root,
                         d->refusal.em.text);
    }
    if (d->o->lists_members && d->members_error.rc < 0)
        offline_dir_warn(d, V2_TAKEOVER_DOUBT ": %s", d->members_error.em.text);
    offline_dir_warn_of_uncommitted(d);
}

static int catch_up(struct offline_dir *d, struct errmsg *em)
{
    const struct offline_catch_up how = {
        .takes_all = true, .keeps_kind = d->o->keeps_kind, .corrects = d->o->lists_members};
    static const struct convert_scan all = {.row = NULL};
    int rc = offline_dir_catch_up(d, how, em);
    if (rc == 0) offline__dir_warn_of_rest(d);
    if (rc == 0 || rc == E_INTR || rc == E_LOCKED) return rc;
    if (offline_db_info(d->store.db)->has_losses) {
        errmsg_set(em,
                   "%s; add --store-only, and repeat the writes that `etcd-wal dump "
                   "--start-index=%" PRIu64 "` lists",
                   em->text, d->stored.index + 1);
        return rc;
    }
    struct errmsg damage = {""};
    if (d->tail_error.rc == 0 && offline__target_check(&d->store, &all, &damage) < 0) return rc;
    errmsg_set(em, "%s; use --store-only to read the store without the WAL", em->text);
    return rc;
}

static int open_file(const struct offline_opts *o, const char *file, struct offline_db **out,
                     struct errmsg *em)
{
    int rc = o->store_only ? 0 : offline_check_no_wal_dir(file, o->wal_dir, em);
    if (rc == 0) rc = offline_db_open(o, file, out, em);
    if (rc == 0 && !o->store_only) offline_warn_of_wal(o, file);
    return rc;
}

int offline_db_open_current(const struct offline_opts *o, const char *path, struct offline_db **out,
                            struct errmsg *em)
{
    struct offline_dir d;
    struct disk_stat st;
    char root[DATADIR_PATH_BYTES_MAX];
    struct wal_path backup;
    const int found = offline_find_backup(o, path, &backup, em);
    if (found != 0) return found < 0 ? found : open_file(o, backup.text, out, em);
    if (!o->store_only) path = offline_generation_or_file(path, o->wal_dir, root);
    if (o->disk->stat(o->disk->arg, path, &st) < 0) return offline_db_open(o, path, out, em);
    if (!st.is_dir) return open_file(o, path, out, em);
    const enum offline_dir_use use = o->store_only ? OFFLINE_DIR_STORE : OFFLINE_DIR_READ;
    int rc = offline_dir_open(&d, o, path, o->wal_dir, use, em);
    if (rc == 0 && !o->store_only) rc = catch_up(&d, em);
    if (rc == 0) {
        offline_dir_warn_of_marks(&d);
        *out = offline_dir_take(&d);
    }
    offline_dir_close(&d);
    return rc;
}

/* The flags of a restore describe its target, so `snapshot save` has to read any other source. */
static int catch_up_for_restore(struct offline_dir *d, bool replays, struct errmsg *em)
{
    const struct offline_catch_up how = {.takes_all = !replays, .corrects = true};
    const bool lacks_wal = !replays && !d->has_wal && d->tail_error.rc == 0;
    const int rc = lacks_wal ? E_NOENT : offline_dir_catch_up(d, how, em);
    if (lacks_wal) errmsg_set(em, "no WAL found in %s", d->paths.wal);
    if (lacks_wal || d->tail_error.rc < 0) {
        errmsg_set(
            em,
            "%s; run `etcd-utl snapshot save FILE --data-dir %s` with the member's --wal-dir, "
            "or else with --store-only, and restore that file",
            em->text, d->paths.root);
    }
    if (rc == 0 && d->has_wal) offline__dir_warn_of_rest(d);
    return rc;
}

int offline_db_open_member(const struct offline_opts *o, const char *root, bool replays,
                           struct offline_db **out, bool *knows_members, struct errmsg *em)
{
    struct offline_dir d;
    int rc = offline_dir_open(&d, o, root, NULL, OFFLINE_DIR_READ, em);
    if (rc == 0) rc = catch_up_for_restore(&d, replays, em);
    if (rc == 0) {
        offline_dir_warn_of_marks(&d);
        *knows_members = d.members_error.rc == 0;
        *out = offline_dir_take(&d);
    }
    offline_dir_close(&d);
    return rc;
}

/* --- a member's store that is named as a file ------------------------------------------------- */

static void compare_with_wal(const struct offline_dir *d, const char *file)
{
    const bool lacks = d->work == OFFLINE_DIR_INSTALLING || offline_dir_requests_after(d, 0) > 0;
    if (!lacks && d->tail_error.rc == 0) return;
    offline_dir_warn(d,
                     "%s %s the last writes of its member's WAL; to include them, name the "
                     "directory %s instead",
                     file, lacks ? "lacks" : "may lack", d->paths.root);
}

void offline_warn_of_wal(const struct offline_opts *o, const char *file)
{
    const struct offline_opts plain = {
        .disk = o->disk, .alloc = o->alloc, .warn = o->warn, .warn_arg = o->warn_arg};
    char root[DATADIR_PATH_BYTES_MAX];
    struct offline_dir d;
    struct errmsg ignored = {""};
    if (o->warn == NULL) return;
    if (!offline_dir_of(o->disk, file, root)) return;
    if (offline_dir_open(&d, &plain, root, o->wal_dir, OFFLINE_DIR_READ, &ignored) == 0)
        compare_with_wal(&d, file);
    offline_dir_close(&d);
}
