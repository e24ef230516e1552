/* A new store in the place of an old one; see db_replace.h. */
#include "offline/db_replace.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/err.h"
#include "wal/wal_fs.h"

int offline__target_open(const struct offline_opts *o, const char *file,
                         struct offline__target *out, struct errmsg *em)
{
    *out = (struct offline__target){.lock = FILELOCK_NONE};
    int rc = offline_db_path(o->disk, file, out->found, em);
    if (rc < 0) return rc;
    out->path = out->found;
    rc = offline_db_open(o, out->path, &out->db, em);
    if (rc < 0) return rc;
    if (offline_db_info(out->db)->compressed) {
        errmsg_set(em, "%s is zstd-compressed; to change it, decompress it first with unzstd",
                   file);
        return E_FILE_TYPE;
    }
    /* Opening looked for a server; from here on none can come. */
    rc = filelock_take(out->path, &out->lock);
    if (rc == E_LOCKED)
        errmsg_set(em, "%s is in use by a running server: stop it first", out->path);
    else if (rc < 0)
        errmsg_set(em, "open %s: %s", out->path, err_text(rc));
    return rc;
}

void offline__target_close(struct offline__target *t)
{
    offline_db_close(t->db);
    filelock_drop(&t->lock);
    t->db = NULL;
}

int offline__target_check(struct offline__target *t, const struct offline_scan *s,
                          struct errmsg *em)
{
    uint64_t other = 0;
    struct offline_scan scan = *s;
    scan.other_rows = &other;
    /* What is written gets a digest of its own, which must not vouch for damage. */
    int rc = offline_db_check_digest(t->db, em);
    if (rc == 0) rc = offline_db_scan(t->db, &scan, em);
    if (rc == 0 && other > 0) {
        errmsg_set(em, "%s contains unknown buckets", t->path);
        return E_UNSUPPORTED;
    }
    return rc;
}

int offline__target_replace(struct offline__target *t, const struct offline__copy *c,
                            const char *suffix, uint64_t *bytes, struct errmsg *em)
{
    const struct offline_db_info *info = offline_db_info(t->db);
    const struct disk *d = offline_db_opts(t->db)->disk;
    char temp[sizeof t->found + 32];
    struct wal_path folder;
    ASSERT(c->db == t->db);
    (void)snprintf(temp, sizeof temp, "%s.tmp.%s", t->path, suffix);
    (void)d->unlink(d->arg, temp); /* of a run that was killed */
    int rc = wal_fs_parent(t->path, &folder, em);
    if (rc < 0) return rc;
    struct offline__copy copy = *c;
    copy.mode = info->mode | 0600; /* a file that was made read-only is written, too */
    if (!c->converts) copy.encoding = backend_encoding_in(info->format, c->encoding);
    rc = info->kind == OFFLINE_LMDB
             ? offline__copy_lmdb(&copy, temp, bytes, em)
             : offline__copy_bbolt(&copy, temp, info->has_trailer, bytes, em);
    if (rc < 0) return rc;
    rc = d->rename(d->arg, temp, t->path);
    if (rc < 0) {
        (void)d->unlink(d->arg, temp);
        return wal_fs_fail(em, rc, "rename", temp);
    }
    rc = d->sync_dir(d->arg, folder.text);
    return rc < 0 ? wal_fs_fail(em, rc, "sync directory", folder.text) : 0;
}
