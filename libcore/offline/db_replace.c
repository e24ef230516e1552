/* A new store in the place of an old one; see db_replace.h. */
#include "offline/db_replace.h"

#include <stdio.h>

#include "base/err.h"
#include "offline/snap_digest.h"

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
    rc = (o->locks_readable ? filelock_take_readable : filelock_take)(out->path, &out->lock);
    if (rc == E_LOCKED)
        errmsg_set(em, "%s is in use by a running server: stop it first", out->path);
    else if (rc < 0)
        errmsg_set(em, "open %s: %s", out->path, err_text(rc));
    if (rc < 0) return rc;
    offline_db_locked(out->db);
    return offline_db_outcome(out->db, 0, em);
}

void offline__target_unlock(struct offline__target *t)
{
    const bool bbolt = t->db != NULL && offline_db_info(t->db)->kind == OFFLINE_BBOLT;
    (bbolt ? filelock_drop_bbolt : filelock_drop)(&t->lock);
}

void offline__target_close(struct offline__target *t)
{
    offline__target_unlock(t);
    offline_db_close(t->db);
    t->db = NULL;
}

int offline__target_check(struct offline__target *t, const struct convert_scan *s,
                          struct errmsg *em)
{
    struct convert_scan scan = *s;
    scan.for_copy = true;
    /* What is written gets a digest of its own, which must not vouch for damage. */
    int rc = offline_db_check_digest(t->db, em);
    return rc < 0 ? rc : offline_db_scan(t->db, &scan, em);
}

struct convert_copy offline__target_copy(const struct offline__target *t)
{
    const struct offline_db_info *info = offline_db_info(t->db);
    return (struct convert_copy){.from = offline_db_source(t->db),
                                 .to_bbolt = info->kind == OFFLINE_BBOLT,
                                 .rows = CONVERT_ROWS_KEPT,
                                 .trailer = info->has_trailer ? &offline_snap_trailer : NULL};
}

int offline__target_replace(struct offline__target *t, const struct convert_copy *c,
                            const char *suffix, uint64_t *bytes, struct errmsg *em)
{
    char temp[sizeof t->found + 32];
    struct convert_result result;
    (void)snprintf(temp, sizeof temp, "%s.tmp.%s", t->path, suffix);
    int rc = convert_publish(c, t->path, temp, &result, em);
    if (rc == 0 && bytes != NULL) *bytes = result.bytes;
    return rc;
}
