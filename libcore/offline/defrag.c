/* Defragmentation of a stopped store; see defrag.h. */
#include "offline/defrag.h"

#include "apply/apply.h"
#include "convert/convert.h"
#include "offline/dir/dir.h"

static const struct convert_scan all = {.row = NULL};

static struct convert_copy copy_of(const struct offline__target *t, struct offline_defrag_how how)
{
    const int64_t quota = apply_quota_bytes(how.quota_bytes);
    struct convert_copy c = offline__target_copy(t);
    /* The file may be mostly free pages, which the uncompressed size does not count. */
    uint64_t bytes = c.from->total_bytes;
    if (c.from->format >= 2 && c.from->plain_bytes < bytes) bytes = c.from->plain_bytes;
    c.rows = CONVERT_ROWS_SMALLEST;
    c.compression = how.compression;
    c.densely = quota > 0 && bytes > (uint64_t)quota / 2;
    c.quota_bytes = how.quota_bytes > 0 ? (uint64_t)quota : 0;
    return c;
}

static int defrag(struct offline_dir *d, struct offline_defrag_how how,
                  struct offline_defrag_result *out, struct errmsg *em)
{
    struct offline__target *t = &d->store;
    /* The copy validates the store, unless there is none. */
    int rc = how.dry_run ? offline__target_check(t, &all, em) : offline_db_check_digest(t->db, em);
    if (rc < 0) return rc;
    const struct convert_copy c = copy_of(t, how);
    struct offline_defrag_result r = {.before_bytes = offline_db_info(t->db)->file_bytes};
    r.after_bytes = r.before_bytes;
    if (!how.dry_run) rc = offline__target_replace(t, &c, "defrag", &r.after_bytes, em);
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
