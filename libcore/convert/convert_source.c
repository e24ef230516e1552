/* Recognizes and opens a store of either kind (convert/source.h). */
#include "backend/file.h"
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "convert/source.h"
#include "wal/wal_fs.h"

enum {
    MAGIC_AT = 16, /* of both kinds, behind the head of a page */
    PAGE_BYTES_MIN = 1024,
    PAGE_BYTES_MAX = 65536
};

#define BBOLT_MAGIC 0xED0CDAEDu
#define LMDB_MAGIC  0xBEEFC0DEu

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
    struct disk_stat st;
    int rc = disk->file_stat(disk->arg, f, &st);
    if (rc < 0) return rc;
    *out = st.size_bytes == 0 ? CONVERT_EMPTY : CONVERT_OTHER;
    for (uint64_t at = 0; at <= PAGE_BYTES_MAX; at = at == 0 ? PAGE_BYTES_MIN : 2 * at) {
        rc = magic_at(disk, f, at, &magic);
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
    int rc = disk->open(disk->arg, path, DISK_READ, 0, &f);
    if (rc == E_NOENT) {
        *out = CONVERT_ABSENT;
        return 0;
    }
    if (rc < 0) return wal_fs_fail(em, rc, "open", path);
    rc = kind_of(disk, f, out);
    disk->close(disk->arg, f);
    return rc < 0 ? wal_fs_fail(em, rc, "read", path) : 0;
}

/* --- opening ---------------------------------------------------------------------------------- */

static int open_bbolt(struct convert_source *s, struct errmsg *em)
{
    const struct bbolt_opts bo = {.alloc = s->o->alloc,
                                  .disk = s->o->disk,
                                  .path = s->path,
                                  .file = s->file,
                                  .short_spans = true};
    int rc = bbolt_open(&bo, &s->bbolt, em);
    if (rc < 0) return rc;
    s->page_bytes = bbolt_info(s->bbolt)->page_bytes;
    s->total_bytes = s->in_use_bytes = bbolt_info(s->bbolt)->total_bytes;
    s->face = bbolt_face(s->bbolt);
    return 0;
}

static int open_lmdb(struct convert_source *s, struct errmsg *em)
{
    const struct backend_file_opts fo = {.alloc = s->o->alloc,
                                         .disk = s->o->disk,
                                         .path = s->path,
                                         .file = s->file,
                                         .salvages = s->lost != NULL};
    int rc = backend_file_open(&fo, &s->lmdb, em);
    if (rc < 0) return rc;
    const struct backend_file_info *info = backend_file_info(s->lmdb);
    s->format = info->format;
    s->page_bytes = info->page_bytes;
    s->total_bytes = info->page_count * info->page_bytes;
    s->in_use_bytes = info->used_pages * info->page_bytes;
    s->plain_bytes = info->plain_bytes;
    s->face = backend_file_face(s->lmdb);
    return 0;
}

int convert_source_open(struct convert_source *s, struct errmsg *em)
{
    const struct disk *d = s->o->disk;
    if (s->file == NULL) {
        int rc = d->open(d->arg, s->path, DISK_READ, 0, &s->file);
        if (rc < 0) return wal_fs_fail(em, rc, "open", s->path);
        s->owns_file = true;
    }
    int rc = kind_of(d, s->file, &s->kind);
    if (rc < 0) (void)wal_fs_fail(em, rc, "read", s->path);
    /* What is neither is best told apart by the readers: they know why. */
    if (rc == 0) rc = s->kind == CONVERT_LMDB ? open_lmdb(s, em) : open_bbolt(s, em);
    if (rc < 0) convert_source_close(s);
    return rc;
}

void convert_source_close(struct convert_source *s)
{
    bbolt_close(s->bbolt);
    backend_file_close(s->lmdb);
    if (s->owns_file) s->o->disk->close(s->o->disk->arg, s->file);
    s->bbolt = NULL;
    s->lmdb = NULL;
    s->file = NULL;
    s->owns_file = false;
}
