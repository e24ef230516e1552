/* Opening an LMDB file for reading, and its pages through a cache; see file.h.
 *
 * The cache is direct-mapped: a page has one slot. Branches are few and read often, so they mostly stay; a leaf costs one
 * read of a page, which the system mostly has in memory. Where pages are missed in their order, some are read ahead.
 * Rejected: windows as the walk has them, since rows are
 * asked for in the order of keys, which is none in the file. */
#include "backend/file_int.h"

#include <stdio.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"

int file__damaged(struct backend_file *f, const char *what)
{
    if (f->fault.text[0] == 0) errmsg_set(&f->fault, "%s is damaged: %s", f->path, what);
    return E_CORRUPT;
}

int file__bad(struct backend_file *f, uint64_t page, const char *why)
{
    struct errmsg what;
    errmsg_set(&what, "page %llu: %s", (unsigned long long)page, why);
    return file__damaged(f, what.text);
}

/* --- pages ------------------------------------------------------------------------------------------ */

static int read_pages(struct backend_file *f, uint64_t number, uint64_t count, uint8_t *to)
{
    size_t got = 0, len = (size_t)count * f->meta.page_bytes;
    if (f->scans) extents_meet_file(&f->extents, f->disk, f->file, number * f->meta.page_bytes);
    int rc = f->disk->read(f->disk->arg, f->file, number * f->meta.page_bytes, to, len, &got);
    if (rc == 0 && got != len) rc = E_IO; /* somebody made the file shorter */
    if (rc < 0 && f->fault.text[0] == 0) errmsg_set(&f->fault, "%s: %s", f->path, err_text(rc));
    return rc;
}

enum { AHEAD_PAGES = 32 };

/* In `cache_page`: read, but not looked at yet. What was read ahead may be a free page, or the middle of a value. */
#define UNCHECKED (UINT64_C(1) << 63)

static int fill_cache(struct backend_file *f, uint64_t number)
{
    size_t slot = number % BACKEND_FILE_CACHE_PAGES;
    uint64_t count = number == f->read_until ? AHEAD_PAGES - number % AHEAD_PAGES : 1;
    _Static_assert(BACKEND_FILE_CACHE_PAGES % AHEAD_PAGES == 0, "a read ends with the cache");
    if (count > f->pages_in_file - number) count = f->pages_in_file - number;
    int rc = read_pages(f, number, count, f->cache + slot * f->meta.page_bytes);
    for (uint64_t i = 0; i < count; i++)
        f->cache_page[slot + i] = rc < 0 ? 0 : (number + i) | UNCHECKED;
    f->read_until = number + count;
    return rc;
}

int file__page(struct backend_file *f, uint64_t number, uint16_t kind, const uint8_t **out)
{
    if (number < 2 || number > f->meta.last_page || number >= f->pages_in_file) {
        return file__bad(f, number, "page is outside the file");
    }
    size_t slot = number % BACKEND_FILE_CACHE_PAGES;
    uint8_t *page = f->cache + slot * f->meta.page_bytes;
    if (f->cache_page[slot] != number) {
        int rc = f->cache_page[slot] == (number | UNCHECKED) ? 0 : fill_cache(f, number);
        if (rc < 0) return rc;
        const char *fault = walk__page_fault(page, f->meta.page_bytes, number, kind);
        if (fault != NULL) return file__bad(f, number, fault);
        f->cache_page[slot] = number;
    } else if (endian_load_le16(page + 10) != kind) {
        return file__bad(f, number, "wrong page type");
    }
    *out = page;
    return 0;
}

/* The pieces of long rows are single pages that mostly follow each other, so they gain from reading
 * ahead. */
static int copy_page(struct backend_file *f, uint64_t number, uint8_t *to)
{
    size_t slot = number % BACKEND_FILE_CACHE_PAGES;
    int rc = (f->cache_page[slot] & ~UNCHECKED) == number ? 0 : fill_cache(f, number);
    if (rc == 0) memcpy(to, f->cache + slot * f->meta.page_bytes, f->meta.page_bytes);
    return rc;
}

int file__run(struct backend_file *f, const struct walk_node *n, struct buf *run,
              struct bytes *value)
{
    uint64_t first = endian_load_le64(n->value);
    uint64_t count = (WALK_HEAD_BYTES - 1 + n->value_bytes) / f->meta.page_bytes + 1;
    if (first < 2 || first >= f->pages_in_file || count > f->pages_in_file - first) {
        return file__bad(f, first, "overflow pages extend outside the file");
    }
    size_t len = (size_t)count * f->meta.page_bytes;
    buf_reset(run);
    int rc = buf_reserve(run, len);
    if (rc == 0)
        rc = count == 1 ? copy_page(f, first, run->data) : read_pages(f, first, count, run->data);
    if (rc < 0) return rc;
    const uint8_t *head = run->data;
    if (endian_load_le64(head) != first || endian_load_le16(head + 10) != WALK_PAGE_OVERFLOW ||
        endian_load_le32(head + 12) < count) {
        return file__bad(f, first, "not the expected overflow page");
    }
    *value = bytes_of(head + WALK_HEAD_BYTES, (size_t)n->value_bytes);
    return 0;
}

/* --- trees ------------------------------------------------------------------------------------------ */

int file__tree_init(struct file_tree *t, struct backend_file *f, const struct walk_record *record)
{
    *t = (struct file_tree){.f = f, .record = record, .behind = true};
    buf_init(&t->run, f->alloc, FILE_VALUE_BYTES_MAX);
    t->leaf = alloc_new(f->alloc, f->meta.page_bytes);
    return t->leaf == NULL ? E_NOMEM : 0;
}

void file__tree_deinit(struct file_tree *t)
{
    if (t->f == NULL) return;
    buf_deinit(&t->run);
    alloc_free(t->f->alloc, t->leaf, t->f->meta.page_bytes);
}

/* Goes down from the page of level `depth` to a leaf: where `key` is, or (NULL) to the first row. */
static int go_down(struct file_tree *t, unsigned depth, uint64_t number, const struct bytes *key)
{
    for (unsigned d = depth;; d++) {
        bool leaf = d + 1 == t->record->depth;
        uint16_t kind = leaf ? WALK_PAGE_LEAF : WALK_PAGE_BRANCH;
        const uint8_t *page = NULL;
        int rc = file__page(t->f, number, kind, &page);
        if (rc < 0) return rc;
        struct file_level *l = &t->level[d];
        *l = (struct file_level){.page = number, .count = walk__node_count(page)};
        if (leaf) {
            if (key != NULL)
                l->at = walk__count_below(page, t->f->meta.page_bytes, kind, *key, false);
            memcpy(t->leaf, page, t->f->meta.page_bytes);
            return 0;
        }
        if (key != NULL)
            l->at = walk__count_below(page, t->f->meta.page_bytes, kind, *key, true) - 1;
        struct walk_node n;
        walk__node(page, l->at, kind, &n);
        number = n.child;
    }
}

/* From a leaf that is used up to the next one. */
static int next_leaf(struct file_tree *t)
{
    for (unsigned d = t->record->depth - 1; d > 0; d--) {
        struct file_level *up = &t->level[d - 1];
        if (++up->at >= up->count) continue;
        const uint8_t *page = NULL;
        int rc = file__page(t->f, up->page, WALK_PAGE_BRANCH, &page);
        if (rc < 0) return rc;
        struct walk_node n;
        walk__node(page, up->at, WALK_PAGE_BRANCH, &n);
        return go_down(t, d, n.child, NULL);
    }
    return E_NOTFOUND;
}

static int placed(struct file_tree *t, int rc)
{
    struct file_level *leaf = &t->level[t->record->depth - 1];
    if (rc == 0 && leaf->at >= leaf->count) rc = next_leaf(t);
    t->behind = rc != 0;
    return rc;
}

int file__tree_seek(struct file_tree *t, struct bytes key)
{
    t->behind = true;
    if (t->record->root == WALK_ROOT_NONE) return E_NOTFOUND;
    return placed(t, go_down(t, 0, t->record->root, key.len == 0 ? NULL : &key));
}

int file__tree_next(struct file_tree *t)
{
    if (t->behind) return E_NOTFOUND;
    t->level[t->record->depth - 1].at++;
    return placed(t, 0);
}

int file__tree_row(struct file_tree *t, struct bytes *key, struct bytes *value, uint16_t *flags)
{
    ASSERT(!t->behind);
    const struct file_level *leaf = &t->level[t->record->depth - 1];
    struct walk_node n;
    walk__node(t->leaf, leaf->at, WALK_PAGE_LEAF, &n);
    if ((n.flags & WALK_NODE_BIG) != 0) {
        int rc = file__run(t->f, &n, &t->run, value);
        if (rc < 0) return rc;
    } else {
        *value = bytes_of(n.value, (size_t)n.value_bytes);
    }
    *key = n.key;
    *flags = n.flags;
    return 0;
}

/* --- opening ---------------------------------------------------------------------------------------- */

static int take_tally(struct backend_file *f, struct bytes value)
{
    struct errmsg why;
    int rc = tally_read(value, f->meta.txn_id, &f->tally, &why);
    if (rc == E_CORRUPT) return file__damaged(f, why.text);
    if (rc < 0) errmsg_set(&f->fault, "%s: %s", f->path, why.text);
    if (rc == 0) f->info.format = f->tally.format;
    return rc;
}

static int take_record(struct backend_file *f, struct bytes name, struct bytes value,
                       uint16_t flags)
{
    if (flags == 0 && bytes_eq(name, bytes_str(TALLY_KEY))) return take_tally(f, value);
    unsigned i = 0;
    while (i < TABLE_COUNT && !bytes_eq(name, bytes_str(table_name((enum table)i))))
        i++;
    if (i == TABLE_COUNT || flags != WALK_NODE_TABLE) return E_UNSUPPORTED;
    if (value.len != WALK_RECORD_BYTES)
        return file__bad(f, f->meta.main.root, "a table's record is damaged");
    struct walk_record r;
    walk__record(value.data, &r);
    bool none = r.root == WALK_ROOT_NONE;
    if (r.flags != 0 || r.depth > WALK_DEPTH_MAX || none != (r.depth == 0))
        return file__bad(f, f->meta.main.root, "a table's record is damaged");
    f->table[i] = r;
    f->info.row_count[i] = r.rows;
    f->info.used_pages += r.branch_pages + r.leaf_pages + r.overflow_pages;
    return 0;
}

static int read_tables(struct backend_file *f)
{
    struct file_tree t;
    int rc = file__tree_init(&t, f, &f->meta.main);
    uint64_t count = 0;
    if (rc == 0) rc = file__tree_seek(&t, BYTES_EMPTY);
    for (; rc == 0; count++) {
        struct bytes name, value;
        uint16_t flags = 0;
        rc = file__tree_row(&t, &name, &value, &flags);
        if (rc == 0) rc = take_record(f, name, value, flags);
        if (rc == 0) rc = file__tree_next(&t);
    }
    file__tree_deinit(&t);
    if (rc != E_NOTFOUND) return rc;
    if (count != f->meta.main.rows)
        return file__bad(f, f->meta.main.root, "the table's row count is wrong");
    f->info.plain_bytes = tally_plain_bytes(&f->tally);
    for (unsigned i = 0; f->info.format >= 2 && i < TABLE_COUNT; i++)
        f->info.row_count[i] = f->tally.table[i].rows;
    return 0;
}

static int get_cache(struct backend_file *f)
{
    f->cache = alloc_lined(f->alloc, (size_t)BACKEND_FILE_CACHE_PAGES * f->meta.page_bytes);
    f->cache_page = alloc_zero(f->alloc, BACKEND_FILE_CACHE_PAGES * sizeof *f->cache_page);
    return f->cache == NULL || f->cache_page == NULL ? E_NOMEM : 0;
}

static int open_state(struct backend_file *f, bool scans, struct errmsg *em)
{
    struct disk_stat st;
    int rc = f->disk->file_stat(f->disk->arg, f->file, &st);
    if (rc < 0) {
        errmsg_set(em, "%s: %s", f->path, err_text(rc));
        return rc;
    }
    rc = walk__meta(f->disk, f->file, f->path, st.size_bytes, &f->meta, em);
    if (rc < 0) return rc;
    f->pages_in_file = st.size_bytes / f->meta.page_bytes;
    f->info.format = 1;
    f->info.page_bytes = f->meta.page_bytes;
    f->info.page_count = f->meta.last_page + 1;
    f->info.txn_id = f->meta.txn_id;
    for (unsigned i = 0; i < TABLE_COUNT; i++)
        f->table[i].root = WALK_ROOT_NONE;
    rc = get_cache(f);
    if (rc == 0) rc = read_tables(f);
    if (rc == 0 && scans && f->info.format >= 2) rc = file__scan_small_tables(f);
    if (rc == 0) return 0;
    const char *why = rc == E_UNSUPPORTED ? "not an etcd store" : err_text(rc);
    errmsg_set(em, "%s", f->fault.text[0] != 0 ? f->fault.text : "");
    if (f->fault.text[0] == 0) errmsg_set(em, "%s: %s", f->path, why);
    return rc;
}

int backend_file_open(const struct backend_file_opts *o, struct backend_file **out,
                      struct errmsg *em)
{
    ASSERT(o->alloc != NULL && o->disk != NULL && o->path != NULL);
    struct backend_file *f = alloc_zero(o->alloc, sizeof *f);
    if (f == NULL) return E_NOMEM;
    f->alloc = o->alloc;
    f->disk = o->disk;
    f->file = o->file;
    int n = snprintf(f->path, sizeof f->path, "%s", o->path);
    int rc = n < 0 || (size_t)n >= sizeof f->path ? E_INVAL : 0;
    if (rc == 0 && f->file == NULL) {
        rc = o->disk->open(o->disk->arg, o->path, DISK_READ, 0, &f->file);
        f->own_file = rc == 0;
    }
    if (rc < 0)
        errmsg_set(em, "%s: %s", o->path, err_text(rc));
    else
        rc = open_state(f, !o->scans_itself, em);
    if (rc < 0) {
        backend_file_close(f);
        return rc;
    }
    f->salvages = o->salvages && f->info.format >= 2;
    *out = f;
    return 0;
}

void backend_file_close(struct backend_file *f)
{
    if (f == NULL) return;
    ASSERT(f->reads == 0);
    const struct alloc *a = f->alloc;
    if (f->own_file) f->disk->close(f->disk->arg, f->file);
    alloc_lined_free(a, f->cache, (size_t)BACKEND_FILE_CACHE_PAGES * f->meta.page_bytes);
    alloc_free(a, f->cache_page, BACKEND_FILE_CACHE_PAGES * sizeof *f->cache_page);
    alloc_free(a, f, sizeof *f);
}

const struct backend_file_info *backend_file_info(const struct backend_file *f)
{
    return &f->info;
}

const char *backend_file_fault(const struct backend_file *f)
{
    return f->fault.text;
}

/* --- the face ----------------------------------------------------------------------------------------- */

static int refuse_begin(void *arg, struct backend_tx **out, struct errmsg *em)
{
    const struct backend_file *f = arg;
    (void)out;
    errmsg_set(em, "%s: the store is open read-only", f->path);
    return E_UNSUPPORTED;
}

static int size_of(void *arg, struct backend_size *out)
{
    const struct backend_file *f = arg;
    out->total_bytes = f->info.page_count * f->info.page_bytes;
    out->in_use_bytes = out->total_bytes;
    out->plain_bytes = f->info.plain_bytes;
    return 0;
}

struct backend backend_file_face(struct backend_file *f)
{
    return (struct backend){.begin = refuse_begin,
                            .read_begin = file__read_begin,
                            .read_end = file__read_end,
                            .get = file__get,
                            .cursor_open = file__cursor_open,
                            .cursor_close = file__cursor_close,
                            .seek = file__seek,
                            .next = file__next,
                            .size = size_of,
                            .cursor_brief = f->salvages ? NULL : file__cursor_brief,
                            .fault = file__fault,
                            .arg = f};
}
