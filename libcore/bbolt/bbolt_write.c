/* The writer: one engine that runs twice, first counting, then making bytes.
 *
 * Idea: an element goes into the open page of its level; when it does not fit, that page is closed, gets the next number, and
 * its first key and number become an element one level up. So the open pages are all the state there is, and since both
 * runs take the same steps, the second finds every page where the first one put it. A small bucket closes no page before its
 * end; then it is known whether it is small enough to lie in the root bucket.
 *
 * A branch has two elements at least, even if its page then overflows: upstream panics when it
 * rebalances an only child. Each level therefore has at most half the pages of the one below. */
#include "bbolt/bbolt_write.h"

#include "base/assert.h"
#include "base/buf.h"
#include "base/endian.h"
#include "base/err.h"
#include "base/unzeroed.h"
#include "bbolt/bbolt_int.h"

enum {
    PAGE_BYTES_DEFAULT = 4096,
    COUNT_MAX = BBOLT_COUNT_IN_LIST - 1,
    FIRST_PAGE = 2,
    VALUE_BYTES_MAX = INT32_MAX - 1,
    WRITE_BYTES = 256 * 1024,
    GAP_OF_PAGE = 10, /* upstream fills nine tenths of a page */
    GAP_OF_RUN = 32,  /* so a leaf takes no further row once it has this many pages */
    PLAN_ROWS = 4096
};

struct level {
    uint64_t count;
    uint64_t bytes; /* of elements, keys and values */
    size_t first_key_bytes;
    bool closed_one;
    /* Making bytes only: elements whose pos counts from the start of `data`. */
    struct buf elements;
    struct buf data;
};

/* What the plan found out about a bucket. */
struct planned {
    bool inlined;
    uint64_t rows;
    uint64_t bytes; /* of its elements */
    uint64_t root;
    uint64_t next_page; /* behind it */
};

/* Where pages go: into the reader's memory while that has room, and then into `rest`. */
struct output {
    uint8_t *at;
    size_t room;
    struct buf rest;
};

enum stage { STAGE_META, STAGE_BUCKET, STAGE_ROOT, STAGE_DONE };

struct bbolt_writer {
    const struct alloc *alloc;
    const struct bbolt_source *source;
    uint32_t page_bytes;
    uint64_t txn_id;
    bool emitting; /* the second run */
    bool planned;
    enum stage stage;
    size_t bucket; /* at hand */
    bool begun;    /* the source is in it */
    uint64_t next_page;
    uint64_t rows;
    uint64_t row_bytes; /* of the bucket so far */
    struct planned *plan;
    uint64_t root, page_count; /* known after the plan */
    struct level level[BBOLT_DEPTH_MAX];
    struct buf last_key;   /* that keys rise is tested in the plan */
    struct output inlined; /* the value of an inline bucket; it has no room */
    struct output out;
    size_t rest_at; /* of `out.rest`, so much has been read */
};

/* --- pages ---------------------------------------------------------------------------------------- */

static uint64_t pages_of(const struct bbolt_writer *w, uint64_t bytes)
{
    return (BBOLT_HEAD_BYTES + bytes + w->page_bytes - 1) / w->page_bytes;
}

static int output_reserve(struct output *o, uint64_t bytes)
{
    return bytes > o->room ? buf_reserve(&o->rest, (size_t)bytes - o->room) : 0;
}

/* Returns where the next `*len` bytes go, which are reserved, and lowers `*len` to what fits. */
static uint8_t *output_take(struct output *o, size_t *len)
{
    if (o->room == 0) {
        ASSERT(*len <= o->rest.cap - o->rest.len);
        o->rest.len += *len;
        return o->rest.data + o->rest.len - *len;
    }
    if (*len > o->room) *len = o->room;
    o->room -= *len;
    o->at += *len;
    return o->at - *len;
}

static void output_put(struct output *o, struct bytes s)
{
    for (size_t done = 0, n = 0; done < s.len; done += n) {
        n = s.len - done;
        uint8_t *to = output_take(o, &n);
        memcpy(to, s.data + done, n);
    }
}

static void output_zeros(struct output *o, size_t len)
{
    for (size_t n = 0; len > 0; len -= n) {
        n = len;
        uint8_t *to = output_take(o, &n);
        memset(to, 0, n);
    }
}

static void put_head(struct output *out, uint64_t number, unsigned flags, uint64_t count,
                     uint64_t overflow)
{
    uint8_t head[BBOLT_HEAD_BYTES];
    endian_store_le64(head, number);
    endian_store_le16(head + 8, (uint16_t)flags);
    endian_store_le16(head + 10, (uint16_t)count);
    endian_store_le32(head + 12, (uint32_t)overflow);
    output_put(out, bytes_of(head, sizeof head));
}

/* Elements were gathered with `pos` from the start of the data; it must count from the element itself. */
static void set_positions(struct level *l, bool leaf)
{
    for (uint64_t i = 0; i < l->count; i++) {
        uint8_t *pos = l->elements.data + BBOLT_ELEMENT_BYTES * i + (leaf ? 4 : 0);
        uint64_t behind = (l->count - i) * BBOLT_ELEMENT_BYTES;
        endian_store_le32(pos, (uint32_t)(endian_load_le32(pos) + behind));
    }
}

static int put_page(struct bbolt_writer *w, struct output *out, struct level *l, uint64_t number,
                    bool leaf, bool pad)
{
    const uint64_t pages = pages_of(w, l->bytes);
    const uint64_t used = BBOLT_HEAD_BYTES + l->bytes;
    const uint64_t bytes = pad ? pages * w->page_bytes : used;
    ASSERT(l->elements.len + l->data.len == l->bytes);
    int rc = output_reserve(out, bytes);
    if (rc < 0) return rc;
    set_positions(l, leaf);
    put_head(out, number, leaf ? BBOLT_PAGE_LEAF : BBOLT_PAGE_BRANCH, l->count,
             pad ? pages - 1 : 0);
    output_put(out, buf_bytes(&l->elements));
    output_put(out, buf_bytes(&l->data));
    output_zeros(out, (size_t)(bytes - used));
    return 0;
}

static void level_reset(struct level *l)
{
    l->count = 0;
    l->bytes = 0;
    buf_reset(&l->elements);
    buf_reset(&l->data);
}

/* Gives the open page its number, and in the second run its bytes; its elements stay until level_reset(). */
static int close_page(struct bbolt_writer *w, unsigned depth, uint64_t *number)
{
    struct level *l = &w->level[depth];
    ASSERT(l->count > 0);
    *number = w->next_page;
    w->next_page += pages_of(w, l->bytes);
    l->closed_one = true;
    return w->emitting ? put_page(w, &w->out, l, *number, depth == 0, true) : 0;
}

/* --- elements ------------------------------------------------------------------------------------- */

struct element {
    struct bytes key; /* data may be NULL in the plan */
    struct bytes value;
    uint64_t child;
    bool is_bucket;
};

static uint64_t element_bytes(const struct element *e)
{
    return BBOLT_ELEMENT_BYTES + (uint64_t)e->key.len + e->value.len;
}

static inline bool fits(const struct bbolt_writer *w, unsigned depth, const struct element *e)
{
    const struct level *l = &w->level[depth];
    if (l->count < (depth == 0 ? 1u : 2u)) return true;
    if (l->count == COUNT_MAX) return false;
    if (BBOLT_HEAD_BYTES + l->bytes + element_bytes(e) <= w->page_bytes) return true;
    if (depth > 0) return false;
    /* A leaf grows by further pages rather than end with a large gap. */
    const uint64_t run = pages_of(w, l->bytes) * w->page_bytes;
    const uint64_t gap = run - BBOLT_HEAD_BYTES - l->bytes;
    return element_bytes(e) <= gap || (gap > w->page_bytes / GAP_OF_PAGE && gap > run / GAP_OF_RUN);
}

static int put_element(struct level *l, unsigned depth, const struct element *e)
{
    int rc = buf_reserve(&l->data, e->key.len + e->value.len);
    if (rc == 0) rc = buf_reserve(&l->elements, BBOLT_ELEMENT_BYTES);
    if (rc < 0) return rc;
    uint8_t *raw = l->elements.data + l->elements.len;
    if (depth == 0) {
        endian_store_le32(raw, e->is_bucket ? BBOLT_VALUE_IS_BUCKET : 0);
        endian_store_le32(raw + 4, (uint32_t)l->data.len);
        endian_store_le32(raw + 8, (uint32_t)e->key.len);
        endian_store_le32(raw + 12, (uint32_t)e->value.len);
    } else {
        endian_store_le32(raw, (uint32_t)l->data.len);
        endian_store_le32(raw + 4, (uint32_t)e->key.len);
        endian_store_le64(raw + 8, e->child);
    }
    l->elements.len += BBOLT_ELEMENT_BYTES;
    uint8_t *to = l->data.data + l->data.len;
    if (e->key.len > 0) memcpy(to, e->key.data, e->key.len);
    if (e->value.len > 0) memcpy(to + e->key.len, e->value.data, e->value.len);
    l->data.len += e->key.len + e->value.len;
    return 0;
}

static inline int add(struct bbolt_writer *w, unsigned depth, const struct element *e)
{
    struct level *l = &w->level[depth];
    if (w->emitting) {
        int rc = put_element(l, depth, e);
        if (rc < 0) return rc;
    }
    if (l->count == 0) l->first_key_bytes = e->key.len;
    l->count++;
    l->bytes += element_bytes(e);
    return 0;
}

/* The element by which the level above leads to the page of `l`. */
static struct element leads_to(const struct level *l, uint64_t number)
{
    return (struct element){.key = bytes_of(l->data.data, l->first_key_bytes), .child = number};
}

/* Puts an element into level `depth`, closing pages from there upwards as far as it takes: first all of them in order, then
 * from the top down each one's element goes into the page that was just made empty above it. */
static int feed(struct bbolt_writer *w, unsigned depth, const struct element *e)
{
    uint64_t number[BBOLT_DEPTH_MAX] UNZEROED;
    struct element up = *e;
    unsigned top = depth;
    while (!fits(w, top, &up)) {
        int rc = close_page(w, top, &number[top]);
        if (rc < 0) return rc;
        up = leads_to(&w->level[top], number[top]);
        top++;
        ASSERT(top < BBOLT_DEPTH_MAX);
    }
    for (unsigned i = top; i > depth; i--) {
        up = leads_to(&w->level[i - 1], number[i - 1]);
        int rc = add(w, i, &up);
        if (rc < 0) return rc;
        level_reset(&w->level[i - 1]);
    }
    return add(w, depth, e);
}

/* Closes all pages of a tree that has rows; its root. */
static int finish_tree(struct bbolt_writer *w, uint64_t *root)
{
    for (unsigned depth = 0;; depth++) {
        struct level *l = &w->level[depth];
        uint64_t number = 0;
        bool was_alone = !l->closed_one;
        ASSERT(l->count > 0);
        int rc = close_page(w, depth, &number);
        if (rc < 0) return rc;
        if (was_alone) {
            *root = number;
            return 0;
        }
        /* The last element joins the open page even if that is full: it must not be alone. */
        struct element up = leads_to(l, number);
        ASSERT(w->level[depth + 1].count > 0);
        rc = add(w, depth + 1, &up);
        if (rc < 0) return rc;
        level_reset(l);
    }
}

static void start_tree(struct bbolt_writer *w)
{
    for (unsigned i = 0; i < BBOLT_DEPTH_MAX; i++) {
        level_reset(&w->level[i]);
        w->level[i].closed_one = false;
    }
}

/* --- buckets --------------------------------------------------------------------------------------- */

static int wrong(struct errmsg *em, const char *why)
{
    errmsg_set(em, "cannot write a bbolt file: %s", why);
    return E_CORRUPT;
}

static int check_row(struct bbolt_writer *w, struct bytes key, struct bytes value,
                     struct errmsg *em)
{
    if (key.len == 0) return wrong(em, "a key is empty");
    if (key.len > BBOLT_KEY_BYTES_MAX) { /* only names can be that long, and it is not damage */
        errmsg_set(em,
                   "the name of a user or role, \"%.32s...\", has %zu bytes, and a snapshot can "
                   "hold at most %d; delete that user or role",
                   key.data, key.len, BBOLT_KEY_BYTES_MAX);
        return E_TOOBIG;
    }
    if (value.len > VALUE_BYTES_MAX) return wrong(em, "a value is too long");
    if (w->rows > 0 && bytes_cmp(buf_bytes(&w->last_key), key) >= 0)
        return wrong(em, "keys are out of order");
    buf_reset(&w->last_key);
    return buf_put_bytes(&w->last_key, key);
}

static int rewind_source(struct bbolt_writer *w, struct errmsg *em)
{
    if (w->source->lengths_only != NULL) *w->source->lengths_only = !w->emitting;
    return w->source->rewind(w->source->arg, w->bucket, em);
}

static int begin_bucket(struct bbolt_writer *w, struct errmsg *em)
{
    start_tree(w);
    w->rows = 0;
    w->row_bytes = 0;
    w->begun = true;
    return rewind_source(w, em);
}

static int take_row(struct bbolt_writer *w, struct errmsg *em)
{
    struct element e = {.child = 0};
    int rc = w->source->next(w->source->arg, &e.key, &e.value, em);
    if (rc == 0 && !w->emitting) rc = check_row(w, e.key, e.value, em);
    if (rc < 0) return rc;
    w->rows++;
    w->row_bytes += element_bytes(&e);
    return fits(w, 0, &e) ? add(w, 0, &e) : feed(w, 0, &e);
}

static bool small(const struct bbolt_writer *w)
{
    return BBOLT_HEAD_BYTES + w->row_bytes <= w->page_bytes / 4;
}

/* The plan of the bucket whose rows have all been taken. */
static int plan_bucket(struct bbolt_writer *w)
{
    struct planned *p = &w->plan[w->bucket];
    p->rows = w->rows;
    p->bytes = w->row_bytes;
    p->inlined = small(w);
    if (!p->inlined) {
        int rc = finish_tree(w, &p->root);
        if (rc < 0) return rc;
    }
    p->next_page = w->next_page;
    return 0;
}

/* The second run has come to the end of a bucket: was it the same? */
static int end_bucket(struct bbolt_writer *w, struct errmsg *em)
{
    const struct planned *p = &w->plan[w->bucket];
    uint64_t root = 0;
    ASSERT(!p->inlined);
    int rc = w->rows == 0 ? 0 : finish_tree(w, &root);
    if (rc < 0) return rc;
    if (w->rows != p->rows || root != p->root || w->next_page != p->next_page)
        return wrong(em, "the store changed while it was being written");
    return 0;
}

static uint64_t root_value_bytes(const struct planned *p)
{
    return BBOLT_BUCKET_BYTES + (p->inlined ? BBOLT_HEAD_BYTES + p->bytes : 0);
}

static int plan_root(struct bbolt_writer *w, struct errmsg *em)
{
    start_tree(w);
    for (size_t i = 0; i < w->source->bucket_count; i++) {
        struct element e = {.key = w->source->names[i], .is_bucket = true};
        e.value.len = (size_t)root_value_bytes(&w->plan[i]);
        if (e.key.len == 0) return wrong(em, "a bucket has no name");
        int rc = feed(w, 0, &e);
        if (rc < 0) return rc;
    }
    int rc = 0;
    if (w->source->bucket_count > 0)
        rc = finish_tree(w, &w->root);
    else
        w->root = w->next_page++;
    w->page_count = w->next_page;
    return rc;
}

/* --- the second run -------------------------------------------------------------------------------- */

static int emit_meta(struct bbolt_writer *w)
{
    for (unsigned i = 0; i < 2; i++) {
        uint8_t meta[BBOLT_META_BYTES] = {0};
        endian_store_le32(meta, BBOLT_MAGIC);
        endian_store_le32(meta + 4, BBOLT_VERSION);
        endian_store_le32(meta + 8, w->page_bytes);
        endian_store_le64(meta + 16, w->root);
        endian_store_le64(meta + 32, BBOLT_NO_FREE_LIST);
        endian_store_le64(meta + 40, w->page_count);
        endian_store_le64(meta + 48, w->txn_id - i);
        endian_store_le64(meta + BBOLT_SUM_AT, bbolt__checksum(meta));
        int rc = output_reserve(&w->out, w->page_bytes);
        if (rc < 0) return rc;
        put_head(&w->out, i, BBOLT_PAGE_META, 0, 0);
        output_put(&w->out, bytes_of(meta, sizeof meta));
        output_zeros(&w->out, w->page_bytes - BBOLT_HEAD_BYTES - sizeof meta);
    }
    return 0;
}

/* The value of the bucket at hand in the root bucket, in `inlined`. */
static int make_root_value(struct bbolt_writer *w, struct errmsg *em)
{
    const struct planned *p = &w->plan[w->bucket];
    uint8_t head[BBOLT_BUCKET_BYTES] = {0};
    endian_store_le64(head, p->root);
    buf_reset(&w->inlined.rest);
    int rc = buf_put(&w->inlined.rest, head, sizeof head);
    if (rc < 0 || !p->inlined) return rc;
    /* The tree of the root bucket is under way, so the rows are laid out in a level of their own. */
    struct level l = {.count = 0};
    buf_init(&l.elements, w->alloc, w->page_bytes);
    buf_init(&l.data, w->alloc, w->page_bytes);
    rc = rewind_source(w, em);
    while (rc == 0) {
        struct element e = {.child = 0};
        rc = w->source->next(w->source->arg, &e.key, &e.value, em);
        if (rc == 0 && l.bytes + element_bytes(&e) > p->bytes)
            rc = wrong(em, "the store changed while it was being written");
        if (rc == 0) rc = put_element(&l, 0, &e);
        if (rc < 0) break;
        l.count++;
        l.bytes += element_bytes(&e);
    }
    if (rc == E_NOTFOUND)
        rc = l.bytes == p->bytes ? put_page(w, &w->inlined, &l, 0, true, false)
                                 : wrong(em, "the store changed while it was being written");
    buf_deinit(&l.elements);
    buf_deinit(&l.data);
    return rc;
}

static int emit_root_row(struct bbolt_writer *w, struct errmsg *em)
{
    if (w->bucket < w->source->bucket_count) {
        int rc = make_root_value(w, em);
        if (rc < 0) return rc;
        struct element e = {.key = w->source->names[w->bucket],
                            .value = buf_bytes(&w->inlined.rest),
                            .is_bucket = true};
        w->bucket++;
        return feed(w, 0, &e);
    }
    uint64_t root = w->root;
    int rc = 0;
    if (w->bucket > 0)
        rc = finish_tree(w, &root);
    else
        rc = put_page(w, &w->out, &w->level[0], w->next_page++, true, true);
    w->stage = STAGE_DONE;
    if (rc == 0 && (root != w->root || w->next_page != w->page_count))
        rc = wrong(em, "the store changed while it was being written");
    return rc;
}

static int emit_bucket_page(struct bbolt_writer *w, struct errmsg *em)
{
    if (w->bucket == w->source->bucket_count) {
        w->stage = STAGE_ROOT;
        w->bucket = 0;
        start_tree(w);
        return 0;
    }
    if (w->plan[w->bucket].inlined) {
        w->bucket++;
        return 0;
    }
    int rc = w->begun ? 0 : begin_bucket(w, em);
    while (rc == 0 && w->out.room > 0)
        rc = take_row(w, em);
    if (rc != E_NOTFOUND) return rc;
    rc = end_bucket(w, em);
    w->begun = false;
    w->bucket++;
    return rc;
}

static int emit_some(struct bbolt_writer *w, struct errmsg *em)
{
    switch (w->stage) {
    case STAGE_META: w->stage = STAGE_BUCKET; return emit_meta(w);
    case STAGE_BUCKET: return emit_bucket_page(w, em);
    case STAGE_ROOT: return emit_root_row(w, em);
    case STAGE_DONE: break;
    }
    return 0;
}

/* --- face ------------------------------------------------------------------------------------------- */

int bbolt_writer_new(const struct bbolt_writer_opts *o, struct bbolt_writer **out)
{
    struct bbolt_writer *w = alloc_zero(o->alloc, sizeof *w);
    if (w == NULL) return E_NOMEM;
    w->alloc = o->alloc;
    w->source = o->source;
    w->page_bytes = o->page_bytes == 0 ? PAGE_BYTES_DEFAULT : o->page_bytes;
    w->txn_id = o->txn_id == 0 ? 2 : o->txn_id;
    w->next_page = FIRST_PAGE;
    ASSERT(w->page_bytes >= BBOLT_PAGE_BYTES_MIN);
    ASSERT(w->page_bytes <= BBOLT_PAGE_BYTES_MAX);
    ASSERT(w->txn_id > 0);
    for (unsigned i = 0; i < BBOLT_DEPTH_MAX; i++) {
        buf_init(&w->level[i].elements, w->alloc, SIZE_MAX);
        buf_init(&w->level[i].data, w->alloc, SIZE_MAX);
    }
    buf_init(&w->last_key, w->alloc, SIZE_MAX);
    buf_init(&w->inlined.rest, w->alloc, SIZE_MAX);
    buf_init(&w->out.rest, w->alloc, SIZE_MAX);
    w->plan = alloc_zero(w->alloc, (w->source->bucket_count + 1) * sizeof *w->plan);
    if (w->plan == NULL) {
        bbolt_writer_free(w);
        return E_NOMEM;
    }
    *out = w;
    return 0;
}

void bbolt_writer_free(struct bbolt_writer *w)
{
    if (w == NULL) return;
    for (unsigned i = 0; i < BBOLT_DEPTH_MAX; i++) {
        buf_deinit(&w->level[i].elements);
        buf_deinit(&w->level[i].data);
    }
    buf_deinit(&w->last_key);
    buf_deinit(&w->inlined.rest);
    buf_deinit(&w->out.rest);
    alloc_free(w->alloc, w->plan, (w->source->bucket_count + 1) * sizeof *w->plan);
    alloc_free(w->alloc, w, sizeof *w);
}

static int end_plan(struct bbolt_writer *w, struct errmsg *em)
{
    int rc = plan_root(w, em);
    if (rc < 0) return rc;
    w->planned = true;
    w->emitting = true;
    w->bucket = 0;
    w->next_page = FIRST_PAGE;
    return 0;
}

int bbolt_writer_plan(struct bbolt_writer *w, size_t rows_max, struct errmsg *em)
{
    ASSERT(!w->planned);
    for (size_t i = 0; i < rows_max; i++) {
        if (w->bucket == w->source->bucket_count) return end_plan(w, em);
        int rc = w->begun ? 0 : begin_bucket(w, em);
        if (rc == 0) rc = take_row(w, em);
        if (rc == E_NOTFOUND) {
            rc = plan_bucket(w);
            w->begun = false;
            w->bucket++;
        }
        if (rc < 0) return rc;
    }
    return 1;
}

uint64_t bbolt_writer_bytes(const struct bbolt_writer *w)
{
    ASSERT(w->planned);
    return w->page_count * w->page_bytes;
}

int bbolt_writer_read(struct bbolt_writer *w, void *data, size_t cap, size_t *got,
                      struct errmsg *em)
{
    ASSERT(w->planned);
    struct output *o = &w->out;
    const size_t waiting = o->rest.len - w->rest_at;
    const size_t n = waiting < cap ? waiting : cap;
    o->at = data;
    o->room = cap;
    if (n > 0) output_put(o, bytes_of(o->rest.data + w->rest_at, n));
    w->rest_at += n;
    if (n == waiting) {
        buf_reset(&o->rest);
        w->rest_at = 0;
    }
    int rc = 0;
    while (rc == 0 && o->room > 0 && w->stage != STAGE_DONE)
        rc = emit_some(w, em);
    if (rc == 0) *got = cap - o->room;
    return rc;
}

/* --- into a file ------------------------------------------------------------------------------------ */

struct filler {
    struct bbolt_writer *w;
    const struct disk *disk;
    struct disk_file *file;
    bbolt_progress_fn progress;
    void *arg;
    struct errmsg *em;
};

static int fill(struct filler *f, uint8_t *block)
{
    uint64_t total = bbolt_writer_bytes(f->w), at = 0;
    size_t meta = (size_t)2 * f->w->page_bytes, got = 0;
    uint8_t *metas = block + WRITE_BYTES;
    int rc = bbolt_writer_read(f->w, metas, meta, &got, f->em);
    ASSERT(rc < 0 || got == meta);
    for (at = meta; rc == 0 && at < total; at += got) {
        rc = bbolt_writer_read(f->w, block, WRITE_BYTES, &got, f->em);
        if (rc == 0) rc = f->disk->write(f->disk->arg, f->file, at, bytes_of(block, got));
        if (rc == 0 && f->progress != NULL) rc = f->progress(f->arg, at + got, total);
    }
    if (rc == 0) rc = f->disk->datasync(f->disk->arg, f->file);
    if (rc == 0) rc = f->disk->write(f->disk->arg, f->file, 0, bytes_of(metas, meta));
    if (rc == 0) rc = f->disk->datasync(f->disk->arg, f->file);
    return rc;
}

int bbolt_write_file(const struct bbolt_writer_opts *o, const struct disk *disk,
                     struct disk_file *file, bbolt_progress_fn progress, void *arg,
                     struct errmsg *em)
{
    struct filler f = {.disk = disk, .file = file, .progress = progress, .arg = arg, .em = em};
    int rc = bbolt_writer_new(o, &f.w);
    if (rc < 0) return rc;
    size_t block_bytes = WRITE_BYTES + (size_t)2 * f.w->page_bytes;
    uint8_t *block = alloc_new(o->alloc, block_bytes);
    rc = block == NULL ? E_NOMEM : 1;
    while (rc == 1)
        rc = bbolt_writer_plan(f.w, PLAN_ROWS, em);
    if (rc == 0) rc = fill(&f, block);
    alloc_free(o->alloc, block, block_bytes);
    bbolt_writer_free(f.w);
    return rc;
}
