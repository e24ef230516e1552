/* What the commands that only read make of a data directory; see current.h. */
#include "offline/dir/current.h"

#include <inttypes.h>

#include "base/err.h"
#include "offline/dir/dir.h"
#include "offline/dir/paths.h"

static void warn_of_rest(const struct offline_dir *d)
{
    const size_t rest = offline_dir_requests_after(d, d->applied.index);
    if (!d->has_wal) {
        offline_dir_warn(d,
                         "no WAL found in %s, so the latest writes may be missing; name its "
                         "directory with --wal-dir",
                         d->paths.wal);
    } else if (d->refusal.rc < 0) {
        offline_dir_warn(d, "the server does not start on %s: %s", d->paths.root,
                         d->refusal.em.text);
    }
    if (rest == 0) return;
    offline_dir_warn(d,
                     "%s: entries that this member does not know to be committed are left out "
                     "(%zu); another member may have committed them",
                     d->paths.root, rest);
}

static int catch_up(struct offline_dir *d, struct errmsg *em)
{
    const struct offline_catch_up how = {.keeps_kind = d->o->keeps_kind};
    static const struct convert_scan all = {.row = NULL};
    int rc = offline_dir_catch_up(d, how, em);
    if (rc == 0) warn_of_rest(d);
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

int offline_db_open_current(const struct offline_opts *o, const char *path, struct offline_db **out,
                            struct errmsg *em)
{
    struct offline_dir d;
    struct disk_stat st;
    char root[DATADIR_PATH_BYTES_MAX];
    if (!o->store_only) path = offline_generation_or_file(path, o->wal_dir, root);
    if (o->disk->stat(o->disk->arg, path, &st) < 0 || !st.is_dir) {
        if (o->warn != NULL && !o->store_only && offline_ignores_wal_dir(o->disk, path, o->wal_dir))
            o->warn(o->warn_arg, OFFLINE_WAL_DIR_IGNORED);
        return offline_db_open(o, path, out, em);
    }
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
