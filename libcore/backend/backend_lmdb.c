/* Opening and closing the LMDB store; see backend.h for the order of steps. */
#include <stdio.h>
#include <unistd.h>

#include "backend/backend_int.h"
#include "backend/build.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"

#define ENV_FLAGS (MDB_NOSUBDIR | MDB_NOTLS | MDB_NORDAHEAD) /* backend/read_ahead.h */

enum { KEY_BYTES_MAX = 511 };

int backend_check_library(struct errmsg *em)
{
    int major = 0, minor = 0, patch = 0;
    (void)mdb_version(&major, &minor, &patch);
    if (BACKEND_LMDB_FITS(major, minor, patch)) return 0;
    errmsg_set(em, "LMDB %d.%d.%d is not supported; install LMDB 0.9.x with data format 1", major,
               minor, patch);
    return E_UNSUPPORTED;
}

static int map_mdb_error(int mdb_rc)
{
    switch (mdb_rc) {
    case 0: return 0;
    case MDB_NOTFOUND: return E_NOTFOUND;
    case MDB_MAP_FULL: return E_NOSPACE;
    case MDB_READERS_FULL: return E_BUSY;
    case MDB_TXN_FULL:
    case MDB_BAD_VALSIZE: return E_TOOBIG;
    case MDB_CORRUPTED:
    case MDB_PAGE_NOTFOUND: return E_CORRUPT;
    /* The file has passed our own walk, so the library expects another format. */
    case MDB_INVALID:
    case MDB_VERSION_MISMATCH: return E_UNSUPPORTED;
    default: return mdb_rc > 0 ? err_from_errno(mdb_rc) : E_IO;
    }
}

int backend__error(int mdb_rc, const char *what, struct errmsg *em)
{
    int rc = map_mdb_error(mdb_rc);
    if (rc < 0) errmsg_set(em, "%s: %s", what, mdb_strerror(mdb_rc));
    return rc;
}

/* --- the environment ----------------------------------------------------------------------------- */

/* LMDB's table of readers: its head, and a cache line each. */
enum { LOCK_HEAD_BYTES = 192, LOCK_READER_BYTES = 64 };

/* LMDB maps that table and only sets its length. On a full disk the first touch would be a SIGBUS,
 * so the space is allocated before. */
static int reserve_lock(const struct disk *d, const char *store, unsigned readers,
                        struct errmsg *em)
{
    char path[BACKEND_PATH_BYTES_MAX];
    struct disk_file *f = NULL;
    struct disk_stat st = {.size_bytes = 0};
    int rc = backend__path_join(path, store, "-lock", em);
    if (rc < 0) return rc;
    bool had = d->stat(d->arg, path, &st) == 0;
    rc = d->open(d->arg, path, DISK_WRITE | DISK_CREATE, BACKEND_FILE_MODE, &f);
    if (rc == 0) {
        uint64_t bytes = LOCK_HEAD_BYTES + (uint64_t)(readers - 1) * LOCK_READER_BYTES;
        if (!had) (void)d->own_like(d->arg, f, store); /* a new store is not there yet */
        rc = d->allocate(d->arg, f, bytes > st.size_bytes ? bytes : st.size_bytes);
        d->close(d->arg, f);
        if (rc < 0 && !had) (void)d->unlink(d->arg, path);
    }
    if (rc < 0) errmsg_set(em, "%s: %s", path, err_text(rc));
    return rc;
}

int backend__env_open(const struct backend_lmdb *b, const char *path, size_t map_bytes,
                      unsigned reader_count, MDB_env **out, struct errmsg *em)
{
    MDB_env *env = NULL;
    int rc = reserve_lock(b->disk, path, reader_count, em);
    if (rc < 0) return rc;
    rc = mdb_env_create(&env);
    if (rc != 0) return backend__error(rc, path, em);
    if (mdb_env_get_maxkeysize(env) != KEY_BYTES_MAX) {
        errmsg_set(em, "LMDB was built with another key size limit; install a default build");
        mdb_env_close(env);
        return E_UNSUPPORTED;
    }
    rc = mdb_env_set_mapsize(env, map_bytes);
    if (rc == 0) rc = mdb_env_set_maxreaders(env, reader_count);
    if (rc == 0) rc = mdb_env_set_maxdbs(env, TABLE_COUNT);
    if (rc == 0) rc = mdb_env_open(env, path, ENV_FLAGS, BACKEND_FILE_MODE);
    if (rc != 0) {
        mdb_env_close(env);
        return backend__error(rc, path, em);
    }
    backend__lock_detach(path, b->log);
    *out = env;
    return 0;
}

/* LMDB keeps only a pointer for us, so the format is its distance from `env`, plus one. */
void backend__env_set_format(MDB_env *env, unsigned format)
{
    ASSERT(format >= 1 && format <= BACKEND_FORMAT_MAX);
    (void)mdb_env_set_userctx(env, (char *)env + (format - 1));
}

unsigned backend__env_format(MDB_env *env)
{
    const char *mark = mdb_env_get_userctx(env);
    ASSERT(mark != NULL);
    return (unsigned)(mark - (const char *)env) + 1;
}

/* LMDB's own order, found sooner: two revisions mostly differ in their first eight bytes. */
static int revisions_cmp(const MDB_val *a, const MDB_val *b)
{
    if (a->mv_size >= sizeof(uint64_t) && b->mv_size >= sizeof(uint64_t)) {
        uint64_t x = endian_load_be64(a->mv_data), y = endian_load_be64(b->mv_data);
        if (x != y) return x < y ? -1 : 1;
    }
    if (a->mv_size >= ROW_REVISION_BYTES && b->mv_size >= ROW_REVISION_BYTES) {
        const uint8_t *p = a->mv_data;
        const uint8_t *q = b->mv_data;
        const uint64_t x = endian_load_be64(p + 9); /* the number within a transaction */
        const uint64_t y = endian_load_be64(q + 9);
        if (p[8] == q[8] && x != y) return x < y ? -1 : 1;
    }
    return bytes_cmp(backend__bytes(a), backend__bytes(b));
}

int backend__tables_open(MDB_env *env, MDB_dbi *dbi, const char *path, struct errmsg *em)
{
    MDB_txn *txn = NULL;
    int rc = mdb_txn_begin(env, NULL, 0, &txn);
    for (unsigned t = 0; rc == 0 && t < TABLE_COUNT; t++)
        rc = mdb_dbi_open(txn, table_name((enum table)t), MDB_CREATE, &dbi[t]);
    if (rc == 0) rc = mdb_set_compare(txn, dbi[TABLE_KEY], revisions_cmp);
    if (rc != 0) {
        if (txn != NULL) mdb_txn_abort(txn);
        return backend__error(rc, path, em);
    }
    return backend__error(mdb_txn_commit(txn), path, em);
}

/* --- a new store --------------------------------------------------------------------------------- */

int backend__path_join(char *out, const char *path, const char *suffix, struct errmsg *em)
{
    int n = snprintf(out, BACKEND_PATH_BYTES_MAX, "%s%s", path, suffix);
    if (n > 0 && n < BACKEND_PATH_BYTES_MAX) return 0;
    errmsg_set(em, "%s: the path is too long", path);
    return E_INVAL;
}

int backend__sync_folder_of(const struct disk *disk, const char *path, struct errmsg *em)
{
    char folder[BACKEND_PATH_BYTES_MAX];
    int rc = backend__path_join(folder, path, "", em);
    if (rc < 0) return rc;
    char *slash = strrchr(folder, '/');
    if (slash == NULL) {
        folder[0] = '.';
        folder[1] = 0;
    } else {
        slash[slash == folder ? 1 : 0] = 0;
    }
    rc = disk->sync_dir(disk->arg, folder);
    if (rc < 0) errmsg_set(em, "%s: cannot sync the directory: %s", folder, err_text(rc));
    return rc;
}

bool backend__free_below(const struct disk *disk, const char *path, uint64_t bytes)
{
    struct disk_space space;
    return disk->space != NULL && disk->space(disk->arg, path, &space) == 0 &&
           space.free_bytes < bytes;
}

static int fill_new(const struct backend_lmdb_opts *o, const char *path, struct errmsg *em)
{
    const struct disk *disk = o->disk;
    struct disk_file *f = NULL;
    struct backend_build *b = NULL;
    int rc = disk->open(disk->arg, path, DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE,
                        BACKEND_FILE_MODE, &f);
    if (rc < 0) return rc;
    rc = backend_build_new(o->alloc, disk, f, o->encoding, &b);
    if (rc == 0) rc = backend_build_end(b, em);
    backend_build_free(b);
    disk->close(disk->arg, f);
    return rc;
}

/* The builder makes it, so that its pages have 4 KiB on every machine. */
static int create_store(const struct backend_lmdb_opts *o, struct errmsg *em)
{
    const struct disk *disk = o->disk;
    char made[BACKEND_PATH_BYTES_MAX];
    int rc = backend__path_join(made, o->path, ".tmp.new", em);
    if (rc < 0) return rc;
    (void)disk->unlink(disk->arg, made); /* of a start that was cut short */
    rc = fill_new(o, made, em);
    if (rc == 0) rc = disk->rename(disk->arg, made, o->path);
    if (rc == 0) return backend__sync_folder_of(disk, o->path, em);
    errmsg_set(em, "%s: %s", made, err_text(rc));
    (void)disk->unlink(disk->arg, made);
    return rc;
}

/* --- open and close ------------------------------------------------------------------------------- */

static int open_file(const struct backend_lmdb_opts *o, struct disk_file **out, struct errmsg *em)
{
    const struct disk *disk = o->disk;
    int rc = disk->open(disk->arg, o->path, DISK_WRITE, 0, out);
    if (rc == E_NOENT && o->create) {
        rc = create_store(o, em);
        if (rc < 0) return rc;
        rc = disk->open(disk->arg, o->path, DISK_WRITE, 0, out);
    }
    if (rc < 0) {
        errmsg_set(em, "%s: %s", o->path, err_text(rc));
        return rc;
    }
    rc = disk->lock(disk->arg, *out, false);
    if (rc == 0) return 0;
    errmsg_set(em, "%s: %s", o->path, rc == E_LOCKED ? "in use by another process" : err_text(rc));
    disk->close(disk->arg, *out);
    return rc;
}

static int open_env(struct backend_lmdb *b, const struct backend_lmdb_opts *o, struct errmsg *em)
{
    struct walk_stats stats;
    int rc = backend_walk_file(b->disk, b->file, o->path, &b->alloc, &o->walk, &stats, em);
    if (rc != 0) return rc;
    unsigned readers = o->reader_count_max != 0 ? o->reader_count_max : BACKEND_READERS_DEFAULT;
    MDB_env *env = NULL;
    /* A file that is larger than the map asked for still gets room to grow. */
    uint64_t used = stats.page_count * stats.page_bytes;
    uint64_t wanted = o->map_fixed ? 2 * used : backend_map_bytes(used);
    size_t map_bytes = 0;
    rc = backend__map_fit(o->path, used, o->map_bytes > wanted ? o->map_bytes : wanted, &map_bytes,
                          em);
    if (rc < 0) return rc;
    rc = backend__env_open(b, o->path, map_bytes / stats.page_bytes * stats.page_bytes, readers + 1,
                           &env, em);
    if (rc < 0) return rc;
    backend__env_set_format(env, stats.format);
    b->env = env;
    rc = backend__tables_open(env, b->dbi, o->path, em);
    if (rc < 0) return rc;
    backend__map_locate(b);
    rc = backend__readers_init(b, readers);
    if (rc < 0) errmsg_set(em, "%s: %s", o->path, err_text(rc));
    return rc;
}

int backend_lmdb_open(const struct backend_lmdb_opts *o, struct backend_lmdb **out,
                      struct errmsg *em)
{
    ASSERT(o->alloc != NULL && o->disk != NULL && o->path != NULL);
    struct backend_lmdb *b = alloc_zero(o->alloc, sizeof *b);
    if (b == NULL) return E_NOMEM;
    b->alloc = *o->alloc;
    b->disk = o->disk;
    b->pid = getpid();
    b->tx.store = b;
    b->quota = o->quota;
    b->dense_bytes = o->dense_bytes;
    b->roomy_bytes = o->roomy_bytes;
    b->map_fixed = o->map_fixed;
    b->lengthens = o->lengthens;
    b->compression = o->encoding.compression;
    b->damaged = o->damaged;
    b->damaged_arg = o->damaged_arg;
    b->log = o->log;
    b->pages_freed = o->pages_freed;
    b->map_blocked = o->map_blocked;
    b->shown_path = b->opened_as;
    row_tx_init(&b->tx.rows, &b->alloc);
    atomic_flag_clear(&b->size_busy);
    int rc = backend_check_library(em);
    if (rc == 0) rc = backend__path_join(b->path, o->path, "", em);
    if (rc == 0) rc = backend__path_join(b->opened_as, o->path, "", em);
    if (rc == 0) rc = open_file(o, &b->file, em);
    if (rc == 0) {
        rc = open_env(b, o, em);
        if (rc == 0) {
            *out = b;
            return 0;
        }
        backend_lmdb_close(b);
        return rc;
    }
    alloc_free(o->alloc, b, sizeof *b);
    return rc;
}

void backend__env_close(const struct backend_lmdb *b, MDB_env *env)
{
    if (env == NULL) return;
    mdb_env_close(env);
    if (b->pages_freed != NULL) *b->pages_freed = true;
}

void backend_lmdb_close(struct backend_lmdb *b)
{
    if (b == NULL) return;
    ASSERT(b->tx.rows.txn == NULL);
    ASSERT(b->pid == getpid());
    backend__readers_deinit(b);
    backend__shorten(b);
    row_tx_deinit(&b->tx.rows);
    backend__env_close(b, b->retired);
    backend__env_close(b, b->retired_auto);
    backend__env_close(b, b->env);
    b->disk->close(b->disk->arg, b->file);
    struct alloc a = b->alloc;
    alloc_free(&a, b, sizeof *b);
}

bool backend_lmdb_is_as_built(const struct backend_lmdb *b)
{
    MDB_envinfo info = {0};
    (void)mdb_env_info(b->env, &info);
    return info.me_last_txnid == 1;
}

unsigned backend_lmdb_format(const struct backend_lmdb *b)
{
    return backend__env_format(b->env);
}

struct backend backend_lmdb_face(struct backend_lmdb *b)
{
    ASSERT(b != NULL);
    return (struct backend){
        .begin = backend__begin,
        .put = backend__put,
        .del = backend__del,
        .commit = backend__commit,
        .abort = backend__abort,
        .read_begin = backend__read_begin,
        .read_end = backend__read_end,
        .get = backend__get,
        .cursor_open = backend__cursor_open,
        .cursor_close = backend__cursor_close,
        .seek = backend__seek,
        .next = backend__next,
        .size = backend__size,
        .get_brief = backend__get_brief,
        .get_part = backend__get_part,
        .ask = backend__ask,
        .is_cached = backend__is_cached,
        .cursor_brief = backend__cursor_brief,
        .cursor_whole = backend__cursor_whole,
        .fault = backend__fault,
        .damaged = backend__read_damaged,
        .arg = b,
    };
}
