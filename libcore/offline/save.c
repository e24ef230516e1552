/* Snapshots of stopped stores; see save.h. */
#include "offline/save.h"

#include <inttypes.h>

#include "base/err.h"
#include "base/err_kind.h"
#include "offline/db_gaps.h"
#include "offline/db_replace.h"
#include "offline/dir/current.h"
#include "offline/snap_digest.h"
#include "os/part_file.h"
#include "wal/wal_fs.h"

static int append(void *arg, struct bytes piece)
{
    return part_file_append(arg, piece);
}

struct output {
    struct offline_db *db;
    convert_put_fn put;
    void *arg;
};

/* The SHA-256 at the end must not vouch for a store that changed while it was read. */
static int put_if_undisturbed(void *arg, struct bytes piece)
{
    const struct output *out = arg;
    int rc = offline_db_outcome(out->db, 0, NULL);
    return rc < 0 ? rc : out->put(out->arg, piece);
}

static void warn_of_gaps(const struct offline_opts *o, const struct offline__gaps *gaps)
{
    struct errmsg text;
    if (gaps->dropped == 0 || o->warn == NULL) return;
    errmsg_set(&text,
               "left out: superseded revisions before a lost one of the same key (%" PRIu64 ")",
               gaps->dropped);
    o->warn(o->warn_arg, text.text);
}

static int write_backup(const struct offline_opts *o, struct offline_db *db, convert_put_fn put,
                        void *arg, uint64_t *bytes, struct errmsg *em)
{
    struct offline__gaps gaps = {.drop = NULL};
    int rc = o->skips_damaged ? offline__gaps_find(o, db, &gaps, em) : 0;
    if (rc == 0) warn_of_gaps(o, &gaps);
    const struct convert_copy c = {.from = offline_db_source(db),
                                   .to_bbolt = true,
                                   .trailer = &offline_snap_trailer,
                                   .drop = gaps.drop,
                                   .drop_rows = gaps.rows};
    struct output out = {db, put, arg};
    struct convert_result result;
    if (rc == 0) rc = convert_copy_out(&c, &result, em, put_if_undisturbed, &out);
    alloc_free(o->alloc, gaps.drop, gaps.drop_bytes);
    if (rc == 0) *bytes = result.bytes;
    return rc < 0 ? offline_db_outcome(db, rc, em) : 0;
}

static int write_file(const struct offline_opts *o, struct offline_db *db, const char *to,
                      uint64_t *bytes, struct errmsg *em)
{
    struct part_file file;
    int rc = part_file_open(&file, o->disk, to, em);
    if (rc < 0) return rc;
    rc = write_backup(o, db, append, &file, bytes, em);
    if (rc < 0 && em->text[0] == '\0') (void)wal_fs_fail(em, rc, "write", file.name);
    if (rc == 0) rc = part_file_commit(&file, em);
    part_file_close(&file);
    return rc;
}

static int open_checked(const struct offline_opts *o, const char *from, struct offline__target *t,
                        struct errmsg *em)
{
    static const struct convert_scan all = {.row = NULL};
    int rc = offline_db_open_current(o, from, &t->db, em);
    if (rc == 0) t->path = offline_db_info(t->db)->path;
    return rc == 0 ? offline__target_check(t, &all, em) : rc;
}

int offline_save(const struct offline_opts *o, const char *from, const char *to,
                 struct offline_save_result *out, struct errmsg *em)
{
    struct offline__target t = {.lock = FILELOCK_NONE};
    struct offline_save_result r = {0};
    struct disk_stat st;
    if (o->disk->stat(o->disk->arg, to, &st) == 0 && st.is_special) {
        errmsg_set(em, "%s is not a regular file: use - to write the snapshot to a pipe", to);
        return E_NOT_REGULAR;
    }
    struct wal_path directory;
    struct offline_opts beside = *o;
    int rc = open_checked(o, from, &t, em);
    /* The temporary directory may be on the full disk that the backup is meant to leave. */
    const bool has_directory = wal_fs_parent(to, &directory, NULL) == 0;
    if (has_directory) beside.temp_dir = directory.text;
    if (t.db == NULL && (err_kind(rc) == E_NOSPACE || rc == E_READ_ONLY) && has_directory) {
        em->text[0] = '\0';
        rc = open_checked(&beside, from, &t, em);
    }
    if (rc == 0) rc = write_file(&beside, t.db, to, &r.bytes, em);
    offline__target_close(&t);
    if (rc == 0) *out = r;
    return rc;
}

int offline_save_to(const struct offline_opts *o, const char *from, convert_put_fn put, void *arg,
                    struct offline_save_result *out, struct errmsg *em)
{
    struct offline__target t = {.lock = FILELOCK_NONE};
    struct offline_save_result r = {0};
    int rc = open_checked(o, from, &t, em);
    if (rc == 0) rc = write_backup(o, t.db, put, arg, &r.bytes, em);
    offline__target_close(&t);
    if (rc == 0) *out = r;
    if (rc < 0 && em->text[0] == '\0') errmsg_set(em, "%s", err_text(rc));
    return rc;
}
