/* The read side of `struct backend` over a bbolt file.
 *
 * A read transaction has windows of its own into the file, so any number of threads may read. Each page is checked when
 * it is met. A cursor keeps a page a level; with long spans those pages belong to the transaction, which holds each that it
 * met once, with short ones to the cursor, which overwrites them as it moves. Keys that do not rise from leaf to leaf end a
 * cursor, so that no damage makes it go round. */
#include <stdatomic.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/map.h"
#include "bbolt/bbolt_int.h"

/* Bytes that a transaction holds until its end: pages, inline buckets, values. */
struct hold {
    struct hold *next;
    size_t bytes;
    uint8_t data[];
};

struct level {
    const uint8_t *page;
    uint8_t *own; /* short spans: where it lies */
    size_t cap;
    unsigned at, count;
    bool leaf;
};

struct backend_cursor {
    struct backend_read *read;
    uint64_t root;
    struct bytes inlined; /* root 0: the page, or nothing: an empty table */
    unsigned levels;
    bool at_end;
    uint8_t *last; /* the last key of the leaf before */
    size_t last_bytes, last_cap;
    struct level level[BBOLT_DEPTH_MAX];
};

struct backend_read {
    struct bbolt *b;
    struct page_reader reader;
    struct hold *holds;
    struct map_u64 pages; /* held pages by number */
    bool known[TABLE_COUNT];
    struct bbolt_bucket bucket[TABLE_COUNT];
    unsigned cursor_count;
    struct backend_cursor getter; /* of get(), and for the root bucket */
    struct errmsg fault;
};

static int bad(struct backend_read *r, uint64_t page, const char *why)
{
    if (r->fault.text[0] == '\0') {
        errmsg_set(&r->fault, "%s is damaged: page %llu: %s", r->b->path, (unsigned long long)page,
                   why);
    }
    return E_CORRUPT;
}

/* --- memory ------------------------------------------------------------------------------------------ */

static struct hold *hold_new(struct backend_read *r, struct bytes data)
{
    struct hold *h = alloc_new(r->b->alloc, sizeof *h + data.len);
    if (h == NULL) return NULL;
    h->bytes = data.len;
    h->next = r->holds;
    r->holds = h;
    if (data.len > 0) memcpy(h->data, data.data, data.len);
    return h;
}

static int hold_bytes(struct backend_read *r, struct bytes *span)
{
    struct hold *h = hold_new(r, *span);
    if (h == NULL) return E_NOMEM;
    *span = bytes_of(h->data, h->bytes);
    return 0;
}

static int grow(const struct alloc *a, uint8_t **block, size_t *cap, size_t need)
{
    if (need <= *cap) return 0;
    uint8_t *grown = a->resize(a->arg, *block, *cap, need);
    if (grown == NULL) return E_NOMEM;
    *block = grown;
    *cap = need;
    return 0;
}

/* --- pages ------------------------------------------------------------------------------------------- */

/* Reads and checks the run that starts at `number`; valid until the next page is read. */
static int read_run(struct backend_read *r, uint64_t number, struct bytes *run)
{
    const struct bbolt_info *info = &r->b->info;
    uint64_t pages = info->meta[info->current].page_count;
    const uint8_t *data = NULL;
    struct bbolt_head h;
    if (number < 2 || number >= pages) return bad(r, number, "referenced page is outside the file");
    int rc = page_reader_get(&r->reader, number, 1, &data);
    if (rc < 0) return rc;
    bbolt__head(data, &h);
    uint64_t count = (uint64_t)h.overflow + 1;
    if (count > pages - number || count * info->page_bytes > BBOLT_RUN_BYTES_MAX)
        return bad(r, number, "too many overflow pages");
    rc = page_reader_get(&r->reader, number, count, &data);
    if (rc < 0) return rc;
    *run = bytes_of(data, (size_t)(count * info->page_bytes));
    const char *fault = bbolt__page_fault(*run, number);
    return fault == NULL ? 0 : bad(r, number, fault);
}

static int held_page(struct backend_read *r, uint64_t number, const uint8_t **page)
{
    struct hold *h = map_u64_get(&r->pages, number);
    if (h == NULL) {
        struct bytes run;
        int rc = map_u64_reserve(&r->pages, 1);
        if (rc == 0) rc = read_run(r, number, &run);
        if (rc < 0) return rc;
        h = hold_new(r, run);
        if (h == NULL) return E_NOMEM;
        (void)map_u64_put(&r->pages, number, h);
    }
    *page = h->data;
    return 0;
}

static int own_page(struct backend_read *r, uint64_t number, struct level *l)
{
    struct bytes run;
    int rc = read_run(r, number, &run);
    if (rc == 0) rc = grow(r->b->alloc, &l->own, &l->cap, run.len);
    if (rc < 0) return rc;
    memcpy(l->own, run.data, run.len);
    l->page = l->own;
    return 0;
}

static void level_set(struct level *l)
{
    struct bbolt_head h;
    bbolt__head(l->page, &h);
    l->count = h.count;
    l->leaf = h.flags == BBOLT_PAGE_LEAF;
    l->at = 0;
}

/* Puts the page `number` below the others. */
static int push(struct backend_cursor *c, uint64_t number)
{
    struct backend_read *r = c->read;
    if (c->levels == BBOLT_DEPTH_MAX) return bad(r, number, "the tree is too deep");
    struct level *l = &c->level[c->levels];
    int rc = r->b->short_spans ? own_page(r, number, l) : held_page(r, number, &l->page);
    if (rc < 0) return rc;
    level_set(l);
    c->levels++;
    return l->leaf && l->count == 0 && c->levels > 1
               ? bad(r, number, "an empty leaf below a branch")
               : 0;
}

static int push_root(struct backend_cursor *c)
{
    c->levels = 0;
    c->at_end = false;
    if (c->root != 0) return push(c, c->root);
    c->at_end = c->inlined.len == 0;
    if (c->at_end) return 0;
    c->level[0].page = c->inlined.data;
    level_set(&c->level[0]);
    c->levels = 1;
    return 0;
}

/* From the branch at hand to the child it stands at. */
static int push_child(struct backend_cursor *c)
{
    struct level *l = &c->level[c->levels - 1];
    struct bbolt_element e, first;
    bbolt__element(l->page, l->at, &e);
    int rc = push(c, e.child);
    if (rc < 0) return rc;
    bbolt__element(c->level[c->levels - 1].page, 0, &first);
    return bytes_cmp(first.key, e.key) < 0 ? bad(c->read, e.child, "keys are out of order") : 0;
}

/* --- moving ------------------------------------------------------------------------------------------- */

static int keep_last(struct backend_cursor *c)
{
    const struct level *l = &c->level[c->levels - 1];
    struct bbolt_element e;
    if (l->count == 0) return 0;
    bbolt__element(l->page, l->count - 1, &e);
    int rc = grow(c->read->b->alloc, &c->last, &c->last_cap, e.key.len);
    if (rc < 0) return rc;
    memcpy(c->last, e.key.data, e.key.len);
    c->last_bytes = e.key.len;
    return 0;
}

/* The leaf at hand is used up: to the first row of the next one. */
static int next_leaf(struct backend_cursor *c)
{
    int rc = keep_last(c);
    if (rc < 0) return rc;
    do {
        c->levels--;
        if (c->levels == 0) {
            c->at_end = true;
            return E_NOTFOUND;
        }
    } while (c->level[c->levels - 1].at + 1 >= c->level[c->levels - 1].count);
    c->level[c->levels - 1].at++;
    while (rc == 0 && !c->level[c->levels - 1].leaf)
        rc = push_child(c);
    if (rc < 0) return rc;
    struct bbolt_element e;
    bbolt__element(c->level[c->levels - 1].page, 0, &e);
    if (bytes_cmp(bytes_of(c->last, c->last_bytes), e.key) >= 0)
        return bad(c->read, c->root, "keys are out of order");
    return 0;
}

/* To the first element whose key is >= `key`. */
static int move_to(struct backend_cursor *c, struct bytes key)
{
    int rc = push_root(c);
    if (rc == 0 && c->at_end) return E_NOTFOUND;
    while (rc == 0) {
        struct level *l = &c->level[c->levels - 1];
        l->at = bbolt__find(l->page, key);
        if (l->leaf) return l->at < l->count ? 0 : next_leaf(c);
        struct bbolt_element e;
        if (l->at < l->count) bbolt__element(l->page, l->at, &e);
        bool hit = l->at < l->count && bytes_eq(e.key, key);
        if (!hit && l->at > 0) l->at--;
        rc = push_child(c);
    }
    return rc;
}

/* An error leaves the cursor behind the last row. */
static int ended(struct backend_cursor *c, int rc)
{
    if (rc < 0) c->at_end = true;
    return rc;
}

static int give(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    const struct level *l = &c->level[c->levels - 1];
    struct bbolt_element e;
    bbolt__element(l->page, l->at, &e);
    if (e.is_bucket) return ended(c, bad(c->read, c->root, "a bucket inside a bucket"));
    if (k != NULL) *k = e.key;
    if (v != NULL) *v = e.value;
    return 0;
}

static int face_seek(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v)
{
    int rc = ended(c, move_to(c, key));
    return rc < 0 ? rc : give(c, k, v);
}

static int face_next(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    if (c->at_end) return E_NOTFOUND;
    ASSERT(c->levels > 0);
    struct level *l = &c->level[c->levels - 1];
    l->at++;
    int rc = l->at < l->count ? 0 : ended(c, next_leaf(c));
    return rc < 0 ? rc : give(c, k, v);
}

static void cursor_deinit(struct backend_cursor *c)
{
    const struct alloc *a = c->read->b->alloc;
    for (unsigned i = 0; i < BBOLT_DEPTH_MAX; i++)
        alloc_free(a, c->level[i].own, c->level[i].cap);
    alloc_free(a, c->last, c->last_cap);
}

/* --- buckets ------------------------------------------------------------------------------------------ */

static int find_bucket(struct backend_read *r, enum table t, struct bbolt_bucket *out)
{
    struct backend_cursor *c = &r->getter;
    const struct bbolt_info *info = &r->b->info;
    struct bytes name = bytes_str(table_name(t));
    *out = (struct bbolt_bucket){0, BYTES_EMPTY};
    c->root = info->meta[info->current].root;
    int rc = move_to(c, name);
    if (rc < 0) return rc == E_NOTFOUND ? 0 : rc;
    struct bbolt_element e;
    bbolt__element(c->level[c->levels - 1].page, c->level[c->levels - 1].at, &e);
    if (!bytes_eq(e.key, name)) return 0;
    if (!e.is_bucket) return bad(r, c->root, "a row is outside any bucket");
    rc = hold_bytes(r, &e.value);
    if (rc < 0) return rc;
    const char *fault = bbolt__bucket_fault(e.value, out);
    return fault == NULL ? 0 : bad(r, c->root, fault);
}

/* Sets a cursor to a table, which is looked up once. */
static int use_table(struct backend_cursor *c, struct backend_read *r, enum table t)
{
    if (!r->known[t]) {
        int rc = find_bucket(r, t, &r->bucket[t]);
        if (rc < 0) return rc;
        r->known[t] = true;
    }
    c->root = r->bucket[t].root;
    c->inlined = r->bucket[t].inlined;
    return 0;
}

static int face_get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    struct backend_cursor *c = &r->getter;
    struct bytes k, v;
    int rc = use_table(c, r, t);
    if (rc == 0) rc = face_seek(c, key, &k, &v);
    if (rc == 0 && !bytes_eq(k, key)) rc = E_NOTFOUND;
    if (rc == 0 && r->b->short_spans) rc = hold_bytes(r, &v);
    if (rc == 0) *value = v;
    return rc;
}

static int face_cursor_open(struct backend_read *r, enum table t, struct backend_cursor **out)
{
    struct backend_cursor *c = alloc_zero(r->b->alloc, sizeof *c);
    if (c == NULL) return E_NOMEM;
    c->read = r;
    int rc = use_table(c, r, t);
    if (rc < 0) {
        alloc_free(r->b->alloc, c, sizeof *c);
        return rc;
    }
    c->at_end = true;
    r->cursor_count++;
    *out = c;
    return 0;
}

static void face_cursor_close(struct backend_cursor *c)
{
    ASSERT(c->read->cursor_count > 0);
    c->read->cursor_count--;
    const struct alloc *a = c->read->b->alloc;
    cursor_deinit(c);
    alloc_free(a, c, sizeof *c);
}

/* --- transactions --------------------------------------------------------------------------------------- */

static void free_read(struct backend_read *r)
{
    const struct alloc *a = r->b->alloc;
    while (r->holds != NULL) {
        struct hold *h = r->holds;
        r->holds = h->next;
        alloc_free(a, h, sizeof *h + h->bytes);
    }
    map_u64_deinit(&r->pages);
    cursor_deinit(&r->getter);
    page_reader_deinit(&r->reader);
    alloc_free(a, r, sizeof *r);
}

static int face_read_begin(void *arg, struct backend_read **out, struct errmsg *em)
{
    struct bbolt *b = arg;
    const struct bbolt_info *info = &b->info;
    struct backend_read *r = alloc_zero(b->alloc, sizeof *r);
    if (r == NULL) return E_NOMEM;
    r->b = b;
    r->getter.read = r;
    map_u64_init(&r->pages, b->alloc, info->txn_id);
    int rc = page_reader_init(&r->reader, b->disk, b->file, b->alloc, info->page_bytes,
                              info->meta[info->current].page_count);
    if (rc < 0) {
        errmsg_set(em, "%s: %s", b->path, err_text(rc));
        free_read(r);
        return rc;
    }
    *out = r;
    return 0;
}

static void face_read_end(struct backend_read *r)
{
    ASSERT(r->cursor_count == 0);
    free_read(r);
}

const char *bbolt_fault(const struct backend_read *r)
{
    return r->fault.text;
}

static int face_size(void *arg, struct backend_size *out)
{
    struct bbolt *b = arg;
    out->total_bytes = b->info.total_bytes;
    out->in_use_bytes = b->info.total_bytes -
                        atomic_load(&b->free_count) * (uint64_t)b->info.page_bytes;
    return 0;
}

/* --- what is not there ---------------------------------------------------------------------------------- */

static int face_begin(void *arg, struct backend_tx **out, struct errmsg *em)
{
    const struct bbolt *b = arg;
    (void)out;
    errmsg_set(em, "%s is open read-only", b->path);
    return E_UNSUPPORTED;
}

static int face_put(struct backend_tx *tx, enum table t, struct bytes key, struct bytes value,
                    struct errmsg *em)
{
    (void)tx, (void)t, (void)key, (void)value, (void)em;
    return E_UNSUPPORTED;
}

static int face_del(struct backend_tx *tx, enum table t, struct bytes key, struct errmsg *em)
{
    (void)tx, (void)t, (void)key, (void)em;
    return E_UNSUPPORTED;
}

static int face_commit(struct backend_tx *tx, struct errmsg *em)
{
    (void)tx, (void)em;
    return E_UNSUPPORTED;
}

static void face_abort(struct backend_tx *tx)
{
    (void)tx;
}

struct backend bbolt_face(struct bbolt *b)
{
    return (struct backend){.begin = face_begin,
                            .put = face_put,
                            .del = face_del,
                            .commit = face_commit,
                            .abort = face_abort,
                            .read_begin = face_read_begin,
                            .read_end = face_read_end,
                            .get = face_get,
                            .cursor_open = face_cursor_open,
                            .cursor_close = face_cursor_close,
                            .seek = face_seek,
                            .next = face_next,
                            .size = face_size,
                            .arg = b};
}
