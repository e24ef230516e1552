/* Files from one kind to the other. The result is written under its own name, which exists for the time being: what is in it counts
 * only when its meta pages are, and those come last. */
#include "convert/convert.h"

#include "backend/build.h"
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "convert/convert_int.h"
#include "wal/wal_fs.h"

enum {
    MAGIC_AT = 16, /* of both kinds, behind the head of a page */
    PAGE_BYTES_MIN = 1024,
    PAGE_BYTES_MAX = 65536,
    OWNER_MODE = 0600 /* what a store needs in any case */
};

#define BBOLT_MAGIC 0xED0CDAEDu
#define LMDB_MAGIC  0xBEEFC0DEu

int convert__sync_folder(const struct disk *disk, const char *path, struct errmsg *em)
{
    struct wal_path folder;
    int rc = wal_fs_parent(path, &folder, em);
    if (rc < 0) return rc;
    rc = disk->sync_dir(disk->arg, folder.text);
    return rc < 0 ? wal_fs_fail(em, rc, "sync", folder.text) : 0;
}

/* --- what a file is ------------------------------------------------------------------------------------ */

static int magic_at(const struct disk *disk, struct disk_file *f, uint64_t offset, uint32_t *out)
{
    uint8_t word[4] = {0};
    size_t got = 0;
    int rc = disk->read(disk->arg, f, offset + MAGIC_AT, word, sizeof word, &got);
    *out = got == sizeof word ? endian_load_le32(word) : 0;
    return rc;
}

/* The first page, or where that is lost, the second: its place depends on the size of a page. */
static int kind_of(const struct disk *disk, struct disk_file *f, enum convert_kind *out)
{
    uint32_t magic = 0;
    *out = CONVERT_OTHER;
    for (uint64_t at = 0; at <= PAGE_BYTES_MAX; at = at == 0 ? PAGE_BYTES_MIN : 2 * at) {
        int rc = magic_at(disk, f, at, &magic);
        if (rc < 0) return rc;
        if (magic == BBOLT_MAGIC) *out = CONVERT_BBOLT;
        if (magic == LMDB_MAGIC) *out = CONVERT_LMDB;
        if (*out != CONVERT_OTHER) break;
    }
    return 0;
}

int convert_kind(const struct disk *disk, const char *path, enum convert_kind *out,
                 struct errmsg *em)
{
    struct disk_file *f = NULL;
    struct disk_stat st;
    int rc = disk->open(disk->arg, path, DISK_READ, 0, &f);
    if (rc == E_NOENT) {
        *out = CONVERT_ABSENT;
        return 0;
    }
    if (rc < 0) return wal_fs_fail(em, rc, "open", path);
    rc = disk->file_stat(disk->arg, f, &st);
    if (rc == 0 && st.size_bytes == 0)
        *out = CONVERT_EMPTY;
    else if (rc == 0)
        rc = kind_of(disk, f, out);
    disk->close(disk->arg, f);
    return rc < 0 ? wal_fs_fail(em, rc, "read", path) : 0;
}

/* --- to LMDB ------------------------------------------------------------------------------------------- */

/* Rows on their way into the new file, and those laid over them. */
struct pusher {
    const struct convert_opts *o;
    struct backend_build *build;
    struct convert_result *result;
    struct errmsg *em;
    uint32_t begun; /* tables: bits */
    bool filling;
    enum table table;
    size_t overlay_at;
};

static int put(struct pusher *p, struct bytes key, struct bytes value)
{
    p->result->row_count[p->table]++;
    return backend_build_put(p->build, p->table, key, value, p->em);
}

/* Puts what lies over the table at hand: up to `key`, or all of it for NULL. `*hidden`: also over `key` itself. */
static int put_overlay(struct pusher *p, const struct bytes *key, bool *hidden)
{
    *hidden = false;
    for (; p->overlay_at < p->o->overlay_count; p->overlay_at++) {
        const struct bbolt_overlay *over = &p->o->overlay[p->overlay_at];
        if (over->table != p->table) break;
        int order = key == NULL ? -1 : bytes_cmp(over->key, *key);
        if (order > 0) break;
        if (order == 0) *hidden = true;
        int rc = over->value.data == NULL ? 0 : put(p, over->key, over->value);
        if (rc < 0) return rc;
    }
    return 0;
}

static int end_table(struct pusher *p)
{
    bool hidden = false;
    int rc = p->filling ? put_overlay(p, NULL, &hidden) : 0;
    p->filling = false;
    return rc;
}

static int begin_table(struct pusher *p, enum table t)
{
    int rc = end_table(p);
    if (rc < 0) return rc;
    p->filling = true;
    p->table = t;
    p->begun |= 1U << t;
    p->overlay_at = 0;
    while (p->overlay_at < p->o->overlay_count && p->o->overlay[p->overlay_at].table != t)
        p->overlay_at++;
    return 0;
}

static int push(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct pusher *p = arg;
    bool hidden = false;
    int rc = p->filling && t == p->table ? 0 : begin_table(p, t);
    if (rc == 0) rc = put_overlay(p, &key, &hidden);
    if (rc == 0 && !hidden) rc = put(p, key, value);
    return rc;
}

/* Tables that had no row of their own. */
static int push_rest(struct pusher *p)
{
    int rc = 0;
    for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++) {
        if ((p->begun & 1U << t) == 0) rc = begin_table(p, (enum table)t);
    }
    return rc == 0 ? end_table(p) : rc;
}

static int fill_lmdb(const struct convert_opts *o, struct convert_source *s, struct disk_file *file,
                     struct convert_result *result, struct errmsg *em)
{
    struct pusher p = {.o = o, .result = result, .em = em};
    int rc = backend_build_new(o->alloc, o->disk, file, o->encoding, &p.build);
    if (rc == 0) rc = convert__source_walk(o, s, push, &p, true, NULL, em);
    if (rc == 0) rc = push_rest(&p);
    if (rc == 0) rc = backend_build_end(p.build, em);
    if (rc == 0) result->bytes = backend_build_bytes(p.build);
    backend_build_free(p.build);
    return rc;
}

/* --- to bbolt ------------------------------------------------------------------------------------------ */

static int fill_bbolt(const struct convert_opts *o, struct convert_source *s,
                      struct disk_file *file, struct convert_result *result, struct errmsg *em)
{
    struct backend_read *read = NULL;
    struct bbolt_tables tables;
    struct disk_stat st = {.size_bytes = 0};
    int rc = convert__source_walk(o, s, NULL, NULL, false, result->row_count, em);
    if (rc == 0) rc = s->face.read_begin(s->face.arg, &read, em);
    if (rc < 0) return rc;
    bbolt_tables_init(&tables, &s->face, read);
    tables.overlay = o->overlay;
    tables.overlay_count = o->overlay_count;
    const struct bbolt_writer_opts wo = {.alloc = o->alloc, .source = &tables.source};
    rc = bbolt_write_file(&wo, o->disk, file, o->progress, o->arg, em);
    bbolt_tables_deinit(&tables);
    s->face.read_end(read);
    if (rc == 0) rc = o->disk->file_stat(o->disk->arg, file, &st);
    result->bytes = st.size_bytes;
    return rc;
}

/* --- both ------------------------------------------------------------------------------------------------ */

typedef int (*fill_fn)(const struct convert_opts *o, struct convert_source *s,
                       struct disk_file *file, struct convert_result *result, struct errmsg *em);

static int make(const struct convert_opts *o, struct convert_source *s, const char *to,
                fill_fn fill, struct convert_result *result, struct errmsg *em)
{
    struct disk_file *file = NULL;
    const unsigned flags = DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE | DISK_EXACT_MODE |
                           DISK_STREAM | (o->paced ? DISK_PACED : 0);
    struct disk_stat st;
    int rc = o->disk->stat(o->disk->arg, s->path, &st);
    if (rc == 0) rc = o->disk->open(o->disk->arg, to, flags, st.mode | OWNER_MODE, &file);
    if (rc < 0) return wal_fs_fail(em, rc, "create", to);
    struct errmsg why = {""};
    rc = o->disk->own_like(o->disk->arg, file, s->path);
    if (rc == 0) rc = fill(o, s, file, result, &why);
    o->disk->close(o->disk->arg, file);
    if (rc == 0) rc = convert__sync_folder(o->disk, to, &why);
    if (rc == 0) return 0;
    if (em != NULL) *em = why;
    if (why.text[0] == '\0') (void)wal_fs_fail(em, rc, "write", to);
    (void)o->disk->unlink(o->disk->arg, to);
    return rc;
}

static int convert(const struct convert_opts *o, const char *from, const char *to, fill_fn fill,
                   struct convert_result *result, struct errmsg *em)
{
    struct convert_source s;
    struct convert_result counted = {.bytes = 0};
    int rc = convert__source_open(o, from, &s, em);
    if (rc < 0) return rc;
    rc = make(o, &s, to, fill, &counted, em);
    convert__source_close(&s);
    if (rc == 0 && result != NULL) *result = counted;
    return rc;
}

int convert_to_lmdb(const struct convert_opts *o, const char *from, const char *to,
                    struct convert_result *result, struct errmsg *em)
{
    return convert(o, from, to, fill_lmdb, result, em);
}

int convert_to_bbolt(const struct convert_opts *o, const char *from, const char *to,
                     struct convert_result *result, struct errmsg *em)
{
    return convert(o, from, to, fill_bbolt, result, em);
}
