/* The walk over all pages: what upstream's check looks for, and all rows in order, in one pass.
 *
 * Idea: every page is claimed in a bitmap when it is first met, and claiming one twice is damage; so loops and shared
 * subtrees end by themselves. Keys must rise over a whole bucket, and the key by which a branch leads to a child stands in
 * that sequence between what comes before and after: each key met, in a leaf or a branch, is compared with the one
 * before it only. A branch's page is copied to its level, a leaf's rows are handed out of the read window.
 *
 * The names and values of the root bucket are gathered first, since going down a bucket moves the windows.
 * Rejected: mmap (a file that gets shorter or a bad sector is then a signal, not an error). */
#include <stdatomic.h>

#include "base/assert.h"
#include "base/buf.h"
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt_int.h"

enum {
    ROOT_BUCKET_BYTES_MAX = 16 * 1024 *
                            1024, /* names and values of all buckets: upstream has ten */
    PROGRESS_PAGES = 1024
};

struct level {
    uint8_t *page;
    size_t cap;
    uint64_t number;
    unsigned next, count;
};

struct walk {
    struct bbolt *b;
    const struct bbolt_walk_opts *o;
    struct bbolt_stats stats;
    struct errmsg *em;
    struct page_reader reader;
    uint64_t page_count;
    size_t map_bytes;
    uint8_t *used; /* a bit per page: reached */
    uint8_t *free; /* a bit per page: named by the free list */
    bool free_known;
    uint64_t used_count, told_count;
    struct level level[BBOLT_DEPTH_MAX];
    struct buf
        buckets; /* u32 name length, u32 value length, name, value; of the whole root bucket */

    /* of the bucket at hand */
    struct bytes name; /* empty: the root bucket */
    enum table table;
    bool is_table;
    bool key_met, key_led; /* there is a key before; it was a branch's */
    size_t key_bytes;
    uint8_t key[BBOLT_KEY_BYTES_MAX];
};

/* Tells a fault; 0 when the walk shall go on beside it. */
static int bad(struct walk *w, uint64_t page, const char *why)
{
    if (w->stats.fault_count == 0)
        errmsg_set(w->em, "%s is damaged: page %llu: %s", w->b->path, (unsigned long long)page,
                   why);
    w->stats.fault_count++;
    return w->o->fault == NULL ? E_CORRUPT : w->o->fault(w->o->arg, page, why);
}

static int read_failed(struct walk *w, int rc)
{
    errmsg_set(w->em, "%s: %s", w->b->path, err_text(rc));
    return rc;
}

static bool bit(const uint8_t *map, uint64_t page)
{
    return (map[page / 8] & 1u << page % 8) != 0;
}

static void set_bit(uint8_t *map, uint64_t page)
{
    map[page / 8] = (uint8_t)(map[page / 8] | 1u << page % 8);
}

/* --- pages ----------------------------------------------------------------------------------------- */

static int tell_progress(struct walk *w)
{
    if (w->o->progress == NULL || w->used_count - w->told_count < PROGRESS_PAGES) return 0;
    w->told_count = w->used_count;
    return w->o->progress(w->o->arg, w->used_count * w->b->info.page_bytes);
}

/* NULL when the pages may be used. */
static const char *claim(struct walk *w, uint64_t first, uint64_t count, uint64_t *which)
{
    for (uint64_t page = first; page < first + count; page++) {
        *which = page;
        if (bit(w->used, page)) return "page is used twice";
        set_bit(w->used, page);
        w->used_count++;
        if (bit(w->free, page)) return "page is both in use and in the free list";
    }
    return NULL;
}

/* Claims and reads the run that starts at `number`, which page `from` names. `run->len` is 0 after a fault. */
static int load(struct walk *w, uint64_t from, uint64_t number, struct bytes *run)
{
    uint32_t page_bytes = w->b->info.page_bytes;
    uint64_t which = number;
    *run = BYTES_EMPTY;
    if (number < 2 || number >= w->page_count)
        return bad(w, from, "refers to a page outside the file");
    const char *fault = claim(w, number, 1, &which);
    if (fault != NULL) return bad(w, which, fault);
    const uint8_t *data = NULL;
    int rc = page_reader_get(&w->reader, number, 1, &data);
    if (rc < 0) return read_failed(w, rc);
    struct bbolt_head h;
    bbolt__head(data, &h);
    if (h.number != number) return bad(w, number, "wrong page number in the header");
    uint64_t count = (uint64_t)h.overflow + 1;
    if (count > w->page_count - number)
        return bad(w, number, "overflow pages extend outside the file");
    if (count * page_bytes > BBOLT_RUN_BYTES_MAX)
        return bad(w, number, "more overflow pages than any etcd row needs");
    fault = claim(w, number + 1, count - 1, &which);
    if (fault != NULL) return bad(w, which, fault);
    rc = page_reader_get(&w->reader, number, count, &data);
    if (rc < 0) return read_failed(w, rc);
    *run = bytes_of(data, (size_t)(count * page_bytes));
    return tell_progress(w);
}

/* --- the free list ----------------------------------------------------------------------------------- */

static int list_pages(struct walk *w, uint64_t at, const uint8_t *list, uint64_t count)
{
    uint64_t before = 0;
    for (uint64_t i = 0; i < count; i++) {
        uint64_t page = endian_load_le64(list + 8 * i);
        const char *fault = NULL;
        if (page < 2 || page >= w->page_count)
            fault = "the free list refers to a page outside the file";
        else if (page <= before)
            fault = "the free list is out of order";
        if (fault != NULL) {
            w->free_known = false;
            return bad(w, at, fault);
        }
        if (bit(w->used, page)) {
            int rc = bad(w, page, "page is both in use and in the free list");
            if (rc != 0) return rc;
        }
        set_bit(w->free, page);
        before = page;
    }
    return 0;
}

static int load_free_list(struct walk *w)
{
    const struct bbolt_info *info = &w->b->info;
    uint64_t at = info->meta[info->current].free_list;
    if (at == BBOLT_NO_FREE_LIST) return 0;
    struct bytes run;
    int rc = load(w, info->current, at, &run);
    if (rc != 0 || run.len == 0) return rc;
    struct bbolt_head h;
    bbolt__head(run.data, &h);
    if (h.flags != BBOLT_PAGE_FREE_LIST) return bad(w, at, "not a free list page");
    uint64_t count = h.count, first = BBOLT_HEAD_BYTES, room = (run.len - first) / 8;
    if (h.count == BBOLT_COUNT_IN_LIST) {
        count = endian_load_le64(run.data + first);
        first += 8;
        room--;
    }
    if (count > room) return bad(w, at, "the free list is longer than its pages");
    w->free_known = true;
    return list_pages(w, at, run.data + first, count);
}

/* --- rows ------------------------------------------------------------------------------------------ */

/* Puts `key` in the sequence; `led`: it is a branch's. */
static const char *next_key(struct walk *w, struct bytes before, struct bytes key, bool led)
{
    if (w->key_met) {
        int order = bytes_cmp(before, key);
        if (order > 0 || (order == 0 && !w->key_led)) return "keys are out of order";
    }
    w->key_met = true;
    w->key_led = led;
    return NULL;
}

static void keep_key(struct walk *w, struct bytes key)
{
    ASSERT(key.len <= sizeof w->key);
    memcpy(w->key, key.data, key.len);
    w->key_bytes = key.len;
}

/* A row of the root bucket: remembers the bucket. */
static int note_bucket(struct walk *w, uint64_t page, const struct bbolt_element *e)
{
    struct bbolt_bucket unused;
    if (!e->is_bucket) return bad(w, page, "a row is outside any bucket");
    const char *fault = bbolt__bucket_fault(e->value, &unused);
    if (fault != NULL) return bad(w, page, fault);
    uint8_t lengths[8];
    endian_store_le32(lengths, (uint32_t)e->key.len);
    endian_store_le32(lengths + 4, (uint32_t)e->value.len);
    int rc = buf_reserve(&w->buckets, sizeof lengths + e->key.len + e->value.len);
    if (rc == E_TOOBIG) return bad(w, page, "too many buckets for an etcd database");
    if (rc < 0) return read_failed(w, rc);
    (void)buf_put(&w->buckets, lengths, sizeof lengths);
    (void)buf_put_bytes(&w->buckets, e->key);
    (void)buf_put_bytes(&w->buckets, e->value);
    return 0;
}

static int one_row(struct walk *w, uint64_t page, const struct bbolt_element *e)
{
    if (w->name.len == 0) return note_bucket(w, page, e);
    if (e->is_bucket) return bad(w, page, "a bucket inside a bucket, which etcd never creates");
    if (w->is_table)
        w->stats.row_count[w->table]++;
    else
        w->stats.other_row_count++;
    return w->o->row == NULL ? 0 : w->o->row(w->o->arg, w->name, e->key, e->value);
}

/* The rows of a leaf that was found sound by itself. */
static int leaf_rows(struct walk *w, uint64_t number, const uint8_t *page)
{
    struct bytes before = bytes_of(w->key, w->key_bytes);
    struct bbolt_head h;
    bbolt__head(page, &h);
    for (unsigned i = 0; i < h.count; i++) {
        struct bbolt_element e;
        bbolt__element(page, i, &e);
        /* Inside of the page the order is known; the first one stands for all. */
        const char *fault = i == 0 ? next_key(w, before, e.key, false) : NULL;
        if (fault != NULL) return bad(w, number, fault);
        int rc = one_row(w, number, &e);
        if (rc != 0) return rc;
        before = e.key;
    }
    if (h.count > 0) keep_key(w, before);
    return 0;
}

/* --- trees ----------------------------------------------------------------------------------------- */

static int keep_branch(struct walk *w, unsigned depth, uint64_t number, struct bytes run,
                       unsigned count)
{
    struct level *l = &w->level[depth];
    if (l->cap < run.len) {
        uint8_t *grown = w->b->alloc->resize(w->b->alloc->arg, l->page, l->cap, run.len);
        if (grown == NULL) return read_failed(w, E_NOMEM);
        l->page = grown;
        l->cap = run.len;
    }
    memcpy(l->page, run.data, run.len);
    l->number = number;
    l->next = 0;
    l->count = count;
    return 0;
}

/* Goes into the page `number`, which page `from` names: hands out a leaf's rows, or makes a branch level `depth`, of which
 * `*is_branch` tells. */
static int enter(struct walk *w, unsigned depth, uint64_t from, uint64_t number, bool *is_branch)
{
    struct bytes run;
    struct bbolt_head h;
    *is_branch = false;
    if (depth == BBOLT_DEPTH_MAX) return bad(w, from, "the tree is too deep");
    int rc = load(w, from, number, &run);
    if (rc != 0 || run.len == 0) return rc;
    const char *fault = bbolt__page_fault(run, number);
    bbolt__head(run.data, &h);
    if (fault == NULL && depth > 0 && h.count == 0) fault = "an empty leaf below a branch";
    if (fault != NULL) return bad(w, number, fault);
    if (h.flags == BBOLT_PAGE_LEAF) return leaf_rows(w, number, run.data);
    *is_branch = true;
    if (h.count == 1) w->stats.lone_branch_count++;
    return keep_branch(w, depth, number, run, h.count);
}

/* From the branch at `depth` to its next child. */
static int descend(struct walk *w, unsigned depth, bool *is_branch)
{
    struct level *l = &w->level[depth];
    struct bbolt_element e;
    bbolt__element(l->page, l->next++, &e);
    const char *fault = next_key(w, bytes_of(w->key, w->key_bytes), e.key, true);
    *is_branch = false;
    if (fault != NULL) return bad(w, l->number, fault);
    keep_key(w, e.key);
    return enter(w, depth + 1, l->number, e.child, is_branch);
}

static int walk_tree(struct walk *w, uint64_t from, uint64_t root)
{
    bool is_branch = false;
    w->key_met = false;
    w->key_bytes = 0;
    int rc = enter(w, 0, from, root, &is_branch);
    unsigned levels = is_branch ? 1 : 0;
    while (rc == 0 && levels > 0) {
        const struct level *l = &w->level[levels - 1];
        if (l->next == l->count) {
            levels--;
            continue;
        }
        rc = descend(w, levels - 1, &is_branch);
        if (is_branch) levels++;
    }
    return rc;
}

/* --- buckets ----------------------------------------------------------------------------------------- */

static int walk_bucket(struct walk *w, uint64_t from, struct bytes name, struct bytes value)
{
    struct bbolt_bucket bucket;
    const char *fault = bbolt__bucket_fault(value, &bucket);
    ASSERT(fault == NULL); /* note_bucket() looked */
    w->name = name;
    w->is_table = bbolt_table_of(name, &w->table);
    if (w->is_table) w->stats.bucket_met[w->table] = true;
    w->stats.bucket_count++;
    int rc = w->o->bucket == NULL ? 0 : w->o->bucket(w->o->arg, name);
    if (rc != 0) return rc;
    if (bucket.root != 0) return walk_tree(w, from, bucket.root);
    w->key_met = false;
    w->key_bytes = 0;
    return leaf_rows(w, from, bucket.inlined.data);
}

static bool is_key(struct bytes name)
{
    return bytes_eq(name, bytes_str(table_name(TABLE_KEY)));
}

/* All gathered buckets, or with `key_last` in one of two rounds: all but "key", then "key". */
static int bucket_round(struct walk *w, uint64_t root, bool all, bool key)
{
    int rc = 0;
    for (size_t at = 0; at < w->buckets.len && rc == 0;) {
        const uint8_t *p = w->buckets.data + at;
        struct bytes name = bytes_of(p + 8, endian_load_le32(p));
        struct bytes value = bytes_of(name.data + name.len, endian_load_le32(p + 4));
        at += 8 + name.len + value.len;
        if (all || is_key(name) == key) rc = walk_bucket(w, root, name, value);
    }
    return rc;
}

static int walk_buckets(struct walk *w)
{
    const struct bbolt_info *info = &w->b->info;
    uint64_t root = info->meta[info->current].root;
    w->name = BYTES_EMPTY;
    int rc = walk_tree(w, info->current, root);
    if (rc == 0) rc = bucket_round(w, root, !w->o->key_last, false);
    if (rc == 0 && w->o->key_last) rc = bucket_round(w, root, false, true);
    return rc;
}

/* --- the whole ------------------------------------------------------------------------------------- */

/* Without a stored list what nothing reaches is free by definition. */
static int look_for_lost(struct walk *w)
{
    int rc = 0;
    for (uint64_t page = 2; page < w->page_count && rc == 0; page++) {
        if (bit(w->used, page)) continue;
        w->stats.free_count++;
        if (w->free_known && !bit(w->free, page))
            rc = bad(w, page, "page is neither in use nor free");
    }
    return rc;
}

static int start(struct walk *w)
{
    const struct bbolt_info *info = &w->b->info;
    w->page_count = info->meta[info->current].page_count;
    w->map_bytes = (size_t)(w->page_count / 8 + 1);
    w->used = alloc_zero(w->b->alloc, w->map_bytes);
    w->free = alloc_zero(w->b->alloc, w->map_bytes);
    if (w->used == NULL || w->free == NULL) return read_failed(w, E_NOMEM);
    buf_init(&w->buckets, w->b->alloc, ROOT_BUCKET_BYTES_MAX);
    int rc = page_reader_init(&w->reader, w->b->disk, w->b->file, w->b->alloc, info->page_bytes,
                              w->page_count);
    return rc < 0 ? read_failed(w, rc) : 0;
}

static void finish(struct walk *w)
{
    const struct alloc *a = w->b->alloc;
    for (unsigned i = 0; i < BBOLT_DEPTH_MAX; i++)
        alloc_free(a, w->level[i].page, w->level[i].cap);
    alloc_free(a, w->used, w->map_bytes);
    alloc_free(a, w->free, w->map_bytes);
    page_reader_deinit(&w->reader);
    if (w->buckets.alloc != NULL) buf_deinit(&w->buckets);
    alloc_free(a, w, sizeof *w);
}

int bbolt_walk(struct bbolt *b, const struct bbolt_walk_opts *o, struct bbolt_stats *stats,
               struct errmsg *em)
{
    struct walk *w = alloc_zero(b->alloc, sizeof *w);
    if (w == NULL) return E_NOMEM;
    w->b = b;
    w->o = o;
    w->em = em;
    int rc = start(w);
    if (rc == 0) rc = load_free_list(w);
    if (rc == 0) rc = walk_buckets(w);
    if (rc == 0) rc = look_for_lost(w);
    if (rc == 0 && w->stats.fault_count > 0) rc = E_CORRUPT;
    if (rc == 0) atomic_store(&b->free_count, w->stats.free_count);
    if (stats != NULL) *stats = w->stats;
    finish(w);
    return rc;
}
