/* Opening: both meta pages, and which of them counts.
 *
 * As bbolt does it: a meta page is valid by magic, version and checksum; of two valid ones the later transaction
 * counts, of one valid one that one, silently. When page 0 is lost the size of a page is found by looking for page 1 at
 * every power of two. What bbolt takes on trust is tested here: that the pages it names are in the file. */
#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt_int.h"

#define LMDB_MAGIC 0xBEEFC0DEu

uint64_t bbolt__checksum(const uint8_t *meta)
{
    uint64_t h = UINT64_C(0xcbf29ce484222325);
    for (unsigned i = 0; i < BBOLT_SUM_AT; i++)
        h = (h ^ meta[i]) * UINT64_C(0x100000001b3);
    return h;
}

void bbolt_renumber(uint8_t *page, uint64_t txn_id)
{
    uint8_t *meta = page + BBOLT_HEAD_BYTES;
    endian_store_le64(meta + BBOLT_SUM_AT - sizeof txn_id, txn_id);
    endian_store_le64(meta + BBOLT_SUM_AT, bbolt__checksum(meta));
}

static int failed(const struct bbolt *b, int rc, struct errmsg *em)
{
    errmsg_set(em, "%s: %s", b->path, err_text(rc));
    return rc;
}

static int damaged(const struct bbolt *b, unsigned page, const char *why, struct errmsg *em)
{
    errmsg_set(em, "%s is damaged: page %u: %s", b->path, page, why);
    return E_CORRUPT;
}

static bool page_bytes_ok(uint32_t n)
{
    return n >= BBOLT_PAGE_BYTES_MIN && n <= BBOLT_PAGE_BYTES_MAX && (n & (n - 1)) == 0;
}

/* Reads the meta page at `offset`; one that is not whole is not valid. `*magic` is the word that stands in the place of the
 * magic number. */
static int read_meta(const struct bbolt *b, uint64_t offset, struct bbolt_meta *out,
                     uint32_t *magic)
{
    uint8_t raw[BBOLT_HEAD_BYTES + BBOLT_META_BYTES] = {0};
    size_t got = 0;
    int rc = b->disk->read(b->disk->arg, b->file, offset, raw, sizeof raw, &got);
    if (rc < 0) return rc;
    const uint8_t *m = raw + BBOLT_HEAD_BYTES;
    *magic = endian_load_le32(m);
    out->page_bytes = endian_load_le32(m + 8);
    out->root = endian_load_le64(m + 16);
    out->free_list = endian_load_le64(m + 32);
    out->page_count = endian_load_le64(m + 40);
    out->txn_id = endian_load_le64(m + 48);
    out->valid = got == sizeof raw && *magic == BBOLT_MAGIC &&
                 endian_load_le32(m + 4) == BBOLT_VERSION &&
                 endian_load_le64(m + BBOLT_SUM_AT) == bbolt__checksum(m);
    return 0;
}

/* Page 1, when page 0 does not say how large a page is. */
static int search_second(struct bbolt *b)
{
    uint32_t magic = 0;
    for (uint32_t at = BBOLT_PAGE_BYTES_MIN; at <= BBOLT_PAGE_BYTES_MAX; at *= 2) {
        int rc = read_meta(b, at, &b->info.meta[1], &magic);
        if (rc < 0) return rc;
        if (b->info.meta[1].valid && b->info.meta[1].page_bytes == at) return 0;
    }
    b->info.meta[1] = (struct bbolt_meta){.valid = false};
    return 0;
}

static int no_meta(const struct bbolt *b, uint32_t magic, struct errmsg *em)
{
    uint8_t second[BBOLT_HEAD_BYTES + 4] = {0};
    size_t got = 0;
    bool bbolt = magic == BBOLT_MAGIC;
    for (uint32_t at = BBOLT_PAGE_BYTES_MIN; at <= BBOLT_PAGE_BYTES_MAX && !bbolt; at *= 2) {
        int rc = b->disk->read(b->disk->arg, b->file, at, second, sizeof second, &got);
        if (rc < 0) return failed(b, rc, em);
        bbolt = got == sizeof second && endian_load_le32(second + BBOLT_HEAD_BYTES) == BBOLT_MAGIC;
    }
    if (bbolt) return damaged(b, 0, "neither meta page is valid", em);
    if (magic == LMDB_MAGIC)
        errmsg_set(em, "%s is an LMDB store, not an upstream etcd database (bbolt)", b->path);
    else
        errmsg_set(em, "%s is not an etcd database", b->path);
    return E_UNSUPPORTED;
}

static const char *meta_fault(const struct bbolt *b, const struct bbolt_meta *m)
{
    if (!page_bytes_ok(m->page_bytes)) return "invalid page size";
    if (m->page_count < 3 || m->page_count > b->info.file_bytes / m->page_bytes)
        return "the file is shorter than its page count";
    if (m->root < 2 || m->root >= m->page_count) return "the root page is outside the file";
    if (m->free_list == BBOLT_NO_FREE_LIST) return NULL;
    if (m->free_list < 2 || m->free_list >= m->page_count)
        return "the free list is outside the file";
    return NULL;
}

static int load_metas(struct bbolt *b, struct errmsg *em)
{
    struct bbolt_info *info = &b->info;
    uint32_t magic = 0, second_magic = 0;
    int rc = read_meta(b, 0, &info->meta[0], &magic);
    if (rc == 0 && info->meta[0].valid && page_bytes_ok(info->meta[0].page_bytes))
        rc = read_meta(b, info->meta[0].page_bytes, &info->meta[1], &second_magic);
    else if (rc == 0)
        rc = search_second(b);
    if (rc < 0) return failed(b, rc, em);
    if (!info->meta[0].valid && !info->meta[1].valid) return no_meta(b, magic, em);
    bool second = info->meta[1].valid &&
                  (!info->meta[0].valid || info->meta[1].txn_id > info->meta[0].txn_id);
    info->current = second ? 1 : 0;
    const struct bbolt_meta *m = &info->meta[info->current];
    const char *fault = meta_fault(b, m);
    if (fault != NULL) return damaged(b, info->current, fault, em);
    info->page_bytes = m->page_bytes;
    info->total_bytes = m->page_count * m->page_bytes;
    info->txn_id = m->txn_id;
    return 0;
}

static int open_file(struct bbolt *b, const struct bbolt_opts *o, struct errmsg *em)
{
    struct disk_stat st;
    int rc = 0;
    b->file = o->file;
    if (b->file == NULL) {
        rc = b->disk->open(b->disk->arg, o->path, DISK_READ, 0, &b->file);
        b->own_file = rc == 0;
    }
    if (rc == 0) rc = b->disk->file_stat(b->disk->arg, b->file, &st);
    if (rc < 0) return failed(b, rc, em);
    b->info.file_bytes = st.size_bytes;
    if (st.size_bytes == 0) {
        errmsg_set(em, "%s is empty", b->path);
        return E_EOF;
    }
    return load_metas(b, em);
}

int bbolt_open(const struct bbolt_opts *o, struct bbolt **out, struct errmsg *em)
{
    size_t path_bytes = strlen(o->path) + 1;
    if (path_bytes > sizeof((struct bbolt *)0)->path) return E_TOOBIG;
    struct bbolt *b = alloc_zero(o->alloc, sizeof *b);
    if (b == NULL) return E_NOMEM;
    b->alloc = o->alloc;
    b->disk = o->disk;
    b->short_spans = o->short_spans;
    memcpy(b->path, o->path, path_bytes);
    int rc = open_file(b, o, em);
    if (rc < 0) {
        bbolt_close(b);
        return rc;
    }
    *out = b;
    return 0;
}

void bbolt_close(struct bbolt *b)
{
    if (b == NULL) return;
    if (b->own_file) b->disk->close(b->disk->arg, b->file);
    alloc_free(b->alloc, b, sizeof *b);
}

const struct bbolt_info *bbolt_info(const struct bbolt *b)
{
    return &b->info;
}

bool bbolt_table_of(struct bytes name, enum table *out)
{
    for (unsigned t = 0; t < TABLE_COUNT; t++) {
        if (!bytes_eq(name, bytes_str(table_name((enum table)t)))) continue;
        *out = (enum table)t;
        return true;
    }
    return false;
}
