/* Opening a store of either kind; see db_file.h. */
#include "offline/db_file.h"

#include <stdio.h>

#include "backend/file.h"
#include "backend/walk.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "offline/advice.h"
#include "offline/snap_digest.h"
#include "offline/spool.h"
#include "os/filelock.h"
#include "snap/datadir.h"

#define LMDB_MARK  0xBEEFC0DEU
#define BBOLT_MARK 0xED0CDAEDU
enum { META_PAGE_BYTES = 4096, MARK_AT = 16 };

struct offline_db {
    const struct offline_opts *o;
    char path[DATADIR_PATH_BYTES_MAX];
    const char *name;           /* in messages */
    struct offline_spool plain; /* of a compressed file */
    struct disk_file *file;
    struct offline_db_info info;
    struct backend_file *lmdb; /* one of the two */
    struct bbolt *bbolt;
    struct backend face;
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
    int n =
        snprintf(out, DATADIR_PATH_BYTES_MAX, "%s%s", given, st.is_dir ? "/member/snap/db" : "");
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

static int open_lmdb(struct offline_db *db, struct errmsg *em)
{
    const struct backend_file_opts o = {.alloc = db->o->alloc,
                                        .disk = db->o->disk,
                                        .path = db->name,
                                        .file = db->file,
                                        .salvages = db->o->skips_damaged};
    int rc = backend_file_open(&o, &db->lmdb, em);
    if (rc < 0) return rc;
    const struct backend_file_info *info = backend_file_info(db->lmdb);
    db->info.kind = OFFLINE_LMDB;
    db->info.format = info->format;
    db->info.plain_bytes = info->plain_bytes;
    db->info.page_bytes = info->page_bytes;
    db->info.total_bytes = info->page_count * info->page_bytes;
    db->face = backend_file_face(db->lmdb);
    return 0;
}

static int open_bbolt(struct offline_db *db, struct errmsg *em)
{
    const struct bbolt_opts o = {.alloc = db->o->alloc,
                                 .disk = db->o->disk,
                                 .path = db->name,
                                 .file = db->file,
                                 .short_spans = true};
    int rc = bbolt_open(&o, &db->bbolt, em);
    if (rc < 0) return rc;
    const struct bbolt_info *info = bbolt_info(db->bbolt);
    db->info.kind = OFFLINE_BBOLT;
    db->info.page_bytes = info->page_bytes;
    db->info.total_bytes = info->total_bytes;
    db->info.has_trailer = info->file_bytes % BBOLT_TRAILER_MODULO == BBOLT_SHA256_BYTES;
    db->face = bbolt_face(db->bbolt);
    return 0;
}

/* Whether a kind's mark is in one of the places of a meta page; the other one may be damaged. */
static bool has_mark(const struct offline_db *db, uint32_t wanted)
{
    const struct disk *d = db->o->disk;
    for (unsigned i = 0; i < 2; i++) {
        uint8_t mark[4] = {0};
        size_t got = 0;
        uint64_t at = (uint64_t)i * META_PAGE_BYTES + MARK_AT;
        if (d->read(d->arg, db->file, at, mark, sizeof mark, &got) == 0 && got == sizeof mark &&
            endian_load_le32(mark) == wanted) {
            return true;
        }
    }
    return false;
}

static int open_kind(struct offline_db *db, struct errmsg *em)
{
    if (has_mark(db, LMDB_MARK)) return open_lmdb(db, em);
    struct errmsg why = {{0}};
    int rc = open_bbolt(db, &why);
    bool foreign = rc == E_UNSUPPORTED || rc == E_EOF || rc == E_CORRUPT;
    if (foreign && !has_mark(db, BBOLT_MARK)) {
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

static int open_file(struct offline_db *db, struct errmsg *em)
{
    const struct disk *d = db->o->disk;
    struct disk_stat st;
    int rc = filelock_wait(db->path, db->o->lock_wait_ns);
    if (rc == E_LOCKED) {
        errmsg_set(em, "%s is in use by a running server: use etcd-ctl, or stop the server first",
                   db->path);
        return rc;
    }
    rc = offline_spool_unpack(db->o, db->path, db->name, &db->plain, em);
    if (rc < 0) return rc;
    db->info.compressed = rc > 0;
    rc = d->open(d->arg, content_path(db), DISK_READ, 0, &db->file);
    if (rc == 0) rc = d->file_stat(d->arg, db->file, &st);
    if (rc < 0) {
        errmsg_set(em, "open %s: %s", db->path, err_text(rc));
        return rc;
    }
    db->info.file_bytes = st.size_bytes;
    db->info.mode = st.mode;
    return open_kind(db, em);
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
    backend_file_close(db->lmdb);
    bbolt_close(db->bbolt);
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
    return &db->face;
}

int offline_db_check_digest(struct offline_db *db, struct errmsg *em)
{
    if (!db->info.has_trailer) return 0;
    uint64_t bytes = db->info.file_bytes - BBOLT_SHA256_BYTES;
    int rc = offline_snap_digest(db->o->disk, db->o->alloc, db->file, bytes, em);
    if (rc < 0 && rc != E_CORRUPT) errmsg_set(em, "%s: %s", db->name, err_text(rc));
    return rc;
}

/* --- scanning ------------------------------------------------------------------------------------------ */

enum { FRONT, OF_KEY, BACK, PART_COUNT };

/* The hash runs over tables in name order, while a walk over LMDB gives `key` last: three parts, put together at the end. */
struct part {
    uint32_t crc;
    uint64_t bytes;
};

struct scan {
    struct offline_db *db;
    const struct offline_scan *s;
    uint64_t rows, seen_bytes;
    unsigned named; /* tables whose names are in the hash: those below it, and KEY apart */
    struct part part[PART_COUNT];
    enum table table; /* of the bucket at hand, when its rows are `wanted` */
    bool wanted;
};

enum { ROWS_PER_PROGRESS = 4096 };

static void tell(struct offline_db *db, uint64_t done)
{
    uint64_t total = db->info.total_bytes;
    if (db->o->progress == NULL) return;
    db->o->progress(db->o->progress_arg, done < total ? done : total, total);
}

static struct part *part_of(struct scan *c, enum table t)
{
    return &c->part[t < TABLE_KEY ? FRONT : t == TABLE_KEY ? OF_KEY : BACK];
}

static void hash_bytes(struct part *p, struct bytes s)
{
    p->crc = crc32c_update(p->crc, s.data, s.len);
    p->bytes += s.len;
}

/* Hashes the names of tables up to and with `t`, empty ones too. */
static void hash_names(struct scan *c, unsigned t)
{
    for (; c->named <= t; c->named++) {
        if (c->named != TABLE_KEY) {
            hash_bytes(part_of(c, (enum table)c->named),
                       bytes_str(table_name((enum table)c->named)));
        }
    }
}

static int lmdb_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct scan *c = arg;
    c->seen_bytes += key.len + value.len;
    if (++c->rows % ROWS_PER_PROGRESS == 0) tell(c->db, c->seen_bytes);
    if (c->s->hash != NULL) {
        if (t != TABLE_KEY) hash_names(c, t);
        hash_bytes(part_of(c, t), key);
        hash_bytes(part_of(c, t), value);
    }
    if (c->s->row == NULL || (c->s->tables & 1U << t) == 0) return 0;
    return c->s->row(c->s->arg, t, key, value);
}

static int scan_lmdb(struct offline_db *db, struct scan *c, struct errmsg *em)
{
    struct errmsg why = {{0}};
    uint32_t tables = c->s->hash != NULL ? OFFLINE_ALL_TABLES : c->s->tables;
    const struct walk_opts o = {.row = lmdb_row, .arg = c, .tables = tables};
    hash_bytes(&c->part[OF_KEY], bytes_str(table_name(TABLE_KEY)));
    int rc = backend_walk_file(db->o->disk, db->file, db->name, db->o->alloc, &o, NULL, &why);
    if (rc == E_CORRUPT && why.text[0] != 0 && c->s->fault != NULL) {
        int told = c->s->fault(c->s->arg, why.text);
        if (told != 0) return told;
    }
    if (rc < 0 && why.text[0] != 0) errmsg_set(em, "%s", why.text);
    if (rc != 0 || c->s->hash == NULL) return rc;
    hash_names(c, TABLE_COUNT - 1);
    uint32_t crc = crc32c_combine(c->part[FRONT].crc, c->part[OF_KEY].crc, c->part[OF_KEY].bytes);
    *c->s->hash = crc32c_combine(crc, c->part[BACK].crc, c->part[BACK].bytes);
    return 0;
}

static void warn_of_loss(void *arg, const char *what)
{
    const struct offline_db *db = arg;
    struct errmsg text;
    errmsg_set(&text, "left out: %s", what);
    if (db->o->warn != NULL) db->o->warn(db->o->warn_arg, text.text);
}

/* The other tables were verified when the file was opened. */
static int scan_for_losses(struct offline_db *db, const struct offline_scan *s, struct errmsg *em)
{
    ASSERT(s->row == NULL && s->hash == NULL);
    int rc = backend_file_losses(db->lmdb, warn_of_loss, db);
    if (rc < 0) errmsg_set(em, "%s: %s", db->name, err_text(rc));
    return rc;
}

static int bbolt_bucket(void *arg, struct bytes name)
{
    struct scan *c = arg;
    hash_bytes(&c->part[FRONT], name);
    c->wanted = c->s->row != NULL && bbolt_table_of(name, &c->table) &&
                (c->s->tables & 1U << c->table) != 0;
    return 0;
}

static int bbolt_row(void *arg, struct bytes name, struct bytes key, struct bytes value)
{
    struct scan *c = arg;
    if (c->s->hash != NULL) {
        hash_bytes(&c->part[FRONT], key);
        hash_bytes(&c->part[FRONT], value);
    }
    return c->wanted ? c->s->row(c->s->arg, c->table, key, value) : 0;
}

static int bbolt_fault_met(void *arg, uint64_t page, const char *why)
{
    struct scan *c = arg;
    struct errmsg text;
    errmsg_set(&text, "page %llu: %s", (unsigned long long)page, why);
    return c->s->fault(c->s->arg, text.text);
}

static int bbolt_progress(void *arg, uint64_t done)
{
    struct scan *c = arg;
    tell(c->db, done);
    return 0;
}

int offline_db_scan(struct offline_db *db, const struct offline_scan *s, struct errmsg *em)
{
    struct scan c = {.db = db, .s = s};
    if (db->o->skips_damaged && db->info.format == 2) return scan_for_losses(db, s, em);
    if (db->lmdb != NULL) return scan_lmdb(db, &c, em);
    ASSERT(db->bbolt != NULL);
    struct bbolt_stats stats = {0};
    const struct bbolt_walk_opts o = {.bucket = bbolt_bucket,
                                      .row = bbolt_row,
                                      .fault = s->fault != NULL ? bbolt_fault_met : NULL,
                                      .progress = bbolt_progress,
                                      .arg = &c,
                                      .key_last = s->hash == NULL};
    int rc = bbolt_walk(db->bbolt, &o, &stats, em);
    if (s->other_rows != NULL) *s->other_rows = stats.other_row_count;
    if (rc == 0 && s->hash != NULL) *s->hash = c.part[FRONT].crc;
    return rc;
}
