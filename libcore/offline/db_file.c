/* Opening a store of either kind; see db_file.h. */
#include "offline/db_file.h"

#include <stdio.h>

#include "base/crc32c.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "offline/advice.h"
#include "offline/dir/paths.h"
#include "offline/snap_digest.h"
#include "offline/spool.h"
#include "os/filelock.h"
#include "os/parallel.h"
#include "snap/datadir.h"

struct offline_db {
    const struct offline_opts *o;
    char path[DATADIR_PATH_BYTES_MAX];
    const char *name;           /* in messages */
    struct offline_spool plain; /* of a compressed file */
    struct disk_file *file;
    uint32_t metas_crc; /* when it was opened */
    bool locked;        /* by this process */
    struct offline_db_info info;
    struct convert_opts reading;
    struct convert_source source;
};

/* --- where and what ------------------------------------------------------------------------------- */

static int no_file(const char *path, int rc, struct errmsg *em)
{
    errmsg_set(em, "stat %s: %s", path, err_text(rc));
    return rc;
}

int offline_db_path(const struct disk *disk, const char *given, char *out, struct errmsg *em)
{
    struct disk_stat st;
    int rc = disk->stat(disk->arg, given, &st);
    if (rc < 0) return no_file(given, rc, em);
    struct datadir dir;
    if (st.is_dir && offline_dir_paths(disk, given, NULL, &dir, em) < 0) return E_TOOBIG;
    const int n = snprintf(out, DATADIR_PATH_BYTES_MAX, "%s", st.is_dir ? dir.db : given);
    if (n < 0 || n >= DATADIR_PATH_BYTES_MAX) {
        errmsg_set(em, "the path is too long: %s", given);
        return E_TOOBIG;
    }
    if (!st.is_dir) return 0;
    rc = disk->stat(disk->arg, out, &st);
    return rc < 0 ? no_file(out, rc, em) : 0;
}

static const char *content_path(const struct offline_db *db)
{
    return db->info.compressed ? db->plain.path : db->path;
}

static void warn_of_loss(void *arg, const char *what)
{
    struct offline_db *db = arg;
    struct errmsg text;
    db->info.has_losses = true;
    errmsg_set(&text, "left out: %s", what);
    if (db->o->warn != NULL) db->o->warn(db->o->warn_arg, text.text);
}

static int tell_progress(void *arg, uint64_t done_bytes, uint64_t total_bytes)
{
    const struct offline_db *db = arg;
    if (db->o->progress != NULL) db->o->progress(db->o->progress_arg, done_bytes, total_bytes);
    return 0;
}

static int open_source(struct offline_db *db, struct errmsg *em)
{
    struct convert_source *s = &db->source;
    db->reading = (struct convert_opts){.disk = db->o->disk,
                                        .alloc = db->o->alloc,
                                        .parallel = &os_parallel,
                                        .progress = tell_progress,
                                        .arg = db};
    *s = (struct convert_source){.o = &db->reading,
                                 .path = db->name,
                                 .file = db->file,
                                 .lost = db->o->skips_damaged ? warn_of_loss : NULL};
    int rc = convert_source_open(s, em);
    if (rc < 0) return rc;
    db->info.kind = s->kind == CONVERT_LMDB ? OFFLINE_LMDB : OFFLINE_BBOLT;
    db->info.format = s->format;
    db->info.page_bytes = s->page_bytes;
    db->info.total_bytes = s->total_bytes;
    db->info.has_trailer = s->kind != CONVERT_LMDB &&
                           db->info.file_bytes % BBOLT_TRAILER_MODULO == BBOLT_SHA256_BYTES;
    return 0;
}

static int open_kind(struct offline_db *db, struct errmsg *em)
{
    struct errmsg why = {{0}};
    int rc = open_source(db, &why);
    bool foreign = rc == E_UNSUPPORTED || rc == E_EOF || rc == E_CORRUPT;
    if (foreign && db->source.kind != CONVERT_LMDB && db->source.kind != CONVERT_BBOLT) {
        if (offline_check_file_type_as(db->o->disk, content_path(db), db->name, em) < 0)
            return E_FILE_TYPE;
        errmsg_set(em, "invalid database");
        if (!db->o->unnamed || db->name != db->path) errmsg_prefix(em, "%s", db->name);
        return E_FILE_TYPE;
    }
    if (rc < 0) errmsg_set(em, "%s", why.text);
    return rc;
}

/* --- opening and closing ---------------------------------------------------------------------------- */

int offline_db_wait(const struct offline_opts *o, const char *path, struct errmsg *em)
{
    if (filelock_wait(path, o->lock_wait_ns) != E_LOCKED) return 0;
    errmsg_set(em, "%s is in use by a running server: use etcd-ctl, or stop the server first",
               path);
    return E_LOCKED;
}

/* Every commit, in both kinds of store, rewrites the start of page 0 or 1, whatever their size. */
static int read_metas_crc(const struct offline_db *db, uint32_t *out)
{
    enum { META_BYTES = 512, PAGE_BYTES_MIN = 1024, PAGE_BYTES_MAX = 65536 };
    const struct disk *d = db->o->disk;
    uint8_t meta[META_BYTES];
    int rc = 0;
    *out = 0;
    for (uint64_t at = 0; at <= PAGE_BYTES_MAX && rc == 0; at = at == 0 ? PAGE_BYTES_MIN : 2 * at) {
        size_t got = 0;
        rc = d->read(d->arg, db->file, at, meta, sizeof meta, &got);
        if (rc == 0) *out = crc32c_update(*out, meta, got);
    }
    return rc;
}

int offline_db_outcome(struct offline_db *db, int rc, struct errmsg *em)
{
    uint32_t crc = 0;
    if (db->info.compressed) return rc;
    bool changed = read_metas_crc(db, &crc) == 0 && crc != db->metas_crc;
    if (!changed && (db->locked || filelock_test(db->path) != E_LOCKED)) return rc;
    errmsg_set(em,
               "a server opened %s while it was being read; use etcd-ctl, or stop the server and "
               "repeat the command",
               db->path);
    return E_LOCKED;
}

void offline_db_locked(struct offline_db *db)
{
    db->locked = true;
}

static int open_file(struct offline_db *db, struct errmsg *em)
{
    const struct disk *d = db->o->disk;
    struct disk_stat st;
    int rc = offline_db_wait(db->o, db->path, em);
    if (rc < 0) return rc;
    rc = offline_spool_unpack(db->o, db->path, db->name, &db->plain, em);
    if (rc < 0) return rc;
    db->info.compressed = rc > 0;
    rc = d->open(d->arg, content_path(db), DISK_READ, 0, &db->file);
    if (rc == 0) rc = d->file_stat(d->arg, db->file, &st);
    if (rc == 0) rc = read_metas_crc(db, &db->metas_crc);
    if (rc < 0) {
        errmsg_set(em, "open %s: %s", db->path, err_text(rc));
        return rc;
    }
    db->info.file_bytes = st.size_bytes;
    rc = open_kind(db, em);
    return rc < 0 ? offline_db_outcome(db, rc, em) : 0;
}

int offline_db_open(const struct offline_opts *o, const char *path, struct offline_db **out,
                    struct errmsg *em)
{
    return offline_db_open_as(o, path, NULL, out, em);
}

int offline_db_open_as(const struct offline_opts *o, const char *path, const char *name,
                       struct offline_db **out, struct errmsg *em)
{
    struct offline_db *db = alloc_zero(o->alloc, sizeof *db);
    if (db == NULL) {
        errmsg_set(em, "%s", err_text(E_NOMEM));
        return E_NOMEM;
    }
    db->o = o;
    db->info.path = db->path;
    db->name = name != NULL ? name : db->path;
    int rc = offline_db_path(o->disk, path, db->path, em);
    if (rc == 0) rc = open_file(db, em);
    if (rc < 0) {
        offline_db_close(db);
        return rc;
    }
    *out = db;
    return 0;
}

void offline_db_close(struct offline_db *db)
{
    if (db == NULL) return;
    convert_source_close(&db->source);
    if (db->file != NULL) db->o->disk->close(db->o->disk->arg, db->file);
    offline_spool_close(&db->plain);
    alloc_free(db->o->alloc, db, sizeof *db);
}

const struct offline_db_info *offline_db_info(const struct offline_db *db)
{
    return &db->info;
}

const struct offline_opts *offline_db_opts(const struct offline_db *db)
{
    return db->o;
}

struct disk_file *offline_db_handle(const struct offline_db *db)
{
    return db->file;
}

const struct backend *offline_db_face(const struct offline_db *db)
{
    return &db->source.face;
}

struct convert_source *offline_db_source(struct offline_db *db)
{
    return &db->source;
}

enum { OWN_TXN_ID = 2 };

/* A snapshot has transaction N in page 0 and N - 1 in page 1; in ours, N is 2. Upstream commits
 * whenever it opens a file for writing, even without a change, and puts N in page N % 2. So its own
 * snapshots with an even N cannot be told from files that it has written to. */
static bool may_be_rewritten(const struct offline_db *db)
{
    if (!db->info.has_trailer) return false;
    const struct bbolt_meta *meta = bbolt_info(db->source.bbolt)->meta;
    if (!meta[0].valid || !meta[1].valid) return false;
    const uint64_t n = meta[0].txn_id;
    return n != meta[1].txn_id + 1 || (n % 2 == 0 && n != OWN_TXN_ID);
}

static bool began_with(const struct offline_db *db, uint64_t txn_id)
{
    const struct offline_snap_origin origin = {txn_id, db->info.page_bytes};
    const uint64_t bytes = db->info.file_bytes - BBOLT_SHA256_BYTES;
    return offline_snap_was(db->o->disk, db->o->alloc, db->file, bytes, origin);
}

/* Each number costs a pass over the file, and a damaged file is refused only after the last. An old
 * cluster has millions of them, so the search needs an end. */
enum { UNDONE_COMMITS_MIN = 32, UNDONE_COMMITS_MAX = 2000, SEARCH_BYTES = 1 << 30 };

/* `etcdutl hashkv` commits once or twice, and changes only the numbers. So where they prove
 * nothing, the digest is tried with earlier ones, and with those of our snapshots. */
bool offline_db_was_rewritten(const struct offline_db *db)
{
    if (!may_be_rewritten(db)) return false;
    const struct bbolt_meta *meta = bbolt_info(db->source.bbolt)->meta;
    const uint64_t n = meta[0].txn_id;
    if (n != meta[1].txn_id + 1 || meta[0].root != meta[1].root) return true;
    uint64_t commits_max = UNDONE_COMMITS_MIN + SEARCH_BYTES / db->info.file_bytes;
    if (commits_max > UNDONE_COMMITS_MAX) commits_max = UNDONE_COMMITS_MAX;
    bool found = began_with(db, OWN_TXN_ID);
    for (uint64_t back = 2; !found && back <= commits_max && back + OWN_TXN_ID < n; back++)
        found = began_with(db, n - back);
    return found;
}

int offline_db_check_digest(struct offline_db *db, struct errmsg *em)
{
    const uint64_t rest = db->info.file_bytes % BBOLT_TRAILER_MODULO;
    if (db->info.kind != OFFLINE_BBOLT || rest == 0) return 0;
    /* A snapshot that was copied into a member's place keeps its SHA-256 while upstream writes. */
    if (may_be_rewritten(db) && offline_is_members_store(db->o->disk, db->path)) return 0;
    if (!db->info.has_trailer) {
        errmsg_set(em, "the snapshot does not end with its SHA-256: it was cut short, or has bytes "
                       "after its end");
        return E_CORRUPT;
    }
    uint64_t bytes = db->info.file_bytes - BBOLT_SHA256_BYTES;
    int rc = offline_snap_digest(db->o->disk, db->o->alloc, db->file, bytes, em);
    if (rc < 0 && rc != E_CORRUPT) errmsg_set(em, "%s: %s", db->name, err_text(rc));
    return rc;
}

int offline_db_scan(struct offline_db *db, const struct convert_scan *s, struct errmsg *em)
{
    return offline_db_outcome(db, convert_scan(&db->source, s, em), em);
}
