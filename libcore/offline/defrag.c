/* Defragmentation of a stopped store; see defrag.h. */
#include "offline/defrag.h"

#include <stdio.h>

#include "apply/apply.h"
#include "base/err.h"
#include "convert/convert.h"
#include "offline/dir/dir.h"
#include "snap/marker.h"
#include "wal/wal_fs.h"

static const struct convert_scan all = {.row = NULL};

static struct convert_copy copy_of(const struct offline__target *t, struct offline_defrag_how how)
{
    const int64_t quota = how.quota_bytes != 0 ? how.quota_bytes : APPLY_QUOTA_BYTES_DEFAULT;
    struct convert_copy c = offline__target_copy(t);
    /* The file may be mostly free pages, which the uncompressed size does not count. */
    uint64_t bytes = c.from->total_bytes;
    if (c.from->format >= 2 && c.from->plain_bytes < bytes) bytes = c.from->plain_bytes;
    if (how.encoding.format != BACKEND_FORMAT_AUTO) c.encoding.format = how.encoding.format;
    c.encoding.compression = how.encoding.compression;
    c.densely = quota > 0 && bytes > (uint64_t)quota / 2;
    c.quota_bytes = how.quota_bytes > 0 ? (uint64_t)quota : 0;
    return c;
}

static int convert_received(const struct offline_opts *o, const char *path,
                            struct offline_defrag_how how, struct errmsg *em)
{
    struct offline__target t;
    enum convert_kind kind = CONVERT_OTHER;
    uint64_t bytes = 0;
    int rc = convert_kind(o->disk, path, &kind, em);
    if (rc < 0 || kind != CONVERT_LMDB) return rc;
    rc = offline__target_open(o, path, &t, em);
    if (rc == 0) {
        const struct convert_copy c = copy_of(&t, how);
        rc = offline__target_replace(&t, &c, "defrag", &bytes, em);
    }
    offline__target_close(&t);
    return rc;
}

/* After a crash during an installation, the next start puts INDEX.snap.db in the place of db. */
static int convert_all_received(const struct offline_opts *o, const char *snap,
                                struct offline_defrag_how how, struct errmsg *em)
{
    struct wal_fs_names names = {.count = 0};
    int rc = wal_fs_list(o->disk, o->alloc, snap, &names, em);
    for (size_t i = 0; i < names.count && rc == 0; i++) {
        struct wal_path path;
        if (!wal_fs_has_suffix(names.v[i], ".snap.db")) continue;
        rc = wal_fs_join(snap, names.v[i], &path, em);
        if (rc == 0) rc = convert_received(o, path.text, how, em);
    }
    wal_fs_names_deinit(&names);
    return rc;
}

static int defrag(struct offline_dir *d, struct offline_defrag_how how,
                  struct offline_defrag_result *out, struct errmsg *em)
{
    struct offline__target *t = &d->store;
    const bool converts = how.encoding.format != BACKEND_FORMAT_AUTO;
    if (converts && offline_db_info(t->db)->kind != OFFLINE_LMDB) {
        errmsg_set(em, "%s is upstream's store; run `etcd-utl migrate --to-storage lmdb` first",
                   t->path);
        return E_UNSUPPORTED;
    }
    /* The copy validates the store, unless there is none or other files change before it. */
    int rc = how.dry_run || converts ? offline__target_check(t, &all, em)
                                     : offline_db_check_digest(t->db, em);
    if (rc == 0 && converts && !how.dry_run)
        rc = convert_all_received(d->o, d->paths.snap, how, em);
    if (rc < 0) return rc;
    const struct convert_copy c = copy_of(t, how);
    struct offline_defrag_result r = {.before_bytes = offline_db_info(t->db)->file_bytes};
    r.after_bytes = r.before_bytes;
    if (!how.dry_run) rc = offline__target_replace(t, &c, "defrag", &r.after_bytes, em);
    /* An earlier release may run next, and would leave the marker for a later upgrade to find. */
    if (rc == 0 && converts && !how.dry_run && how.encoding.format < 3)
        rc = snap_marker_remove(d->o->disk, d->paths.member, SNAP_MARKER_FORMAT_3, em);
    if (rc == 0) *out = r;
    return rc;
}

int offline_defrag(const struct offline_opts *o, const char *data_dir,
                   struct offline_defrag_how how, struct offline_defrag_result *out,
                   struct errmsg *em)
{
    struct offline_dir d;
    int rc = offline_dir_open(&d, o, data_dir, NULL, OFFLINE_DIR_REWRITE, em);
    if (rc == 0) rc = defrag(&d, how, out, em);
    offline_dir_close(&d);
    return rc;
}
