/* Reading a bbolt file front to back (bbolt/bbolt_stream.h).
 *
 * The list of contents says at which page each table ends. Leaves come in key order, so branches
 * are checked and skipped. The root bucket comes last: it holds the small tables, and must agree
 * with the list about the others. */
#include "bbolt/bbolt_stream.h"

#include <inttypes.h>

#include "base/buf.h"
#include "base/crc32c.h"
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt_int.h"

enum { FIRST_PAGE = 2 };

_Static_assert(BBOLT_CONTENTS_SUM_AT + 4 <= (int)BBOLT_STREAM_HEAD_BYTES,
               "the list is in the head");

struct listed {
    uint64_t end_page;
    uint64_t rows_left;
    uint64_t root; /* its latest run of pages; 0: it has none */
};

struct bbolt_stream {
    const struct alloc *alloc;
    bbolt_stream_row_fn row;
    void *arg;
    struct buf held;
    uint32_t page_bytes; /* 0 until the head was read */
    uint64_t page_count, root;
    uint64_t page;         /* the next one */
    unsigned table;        /* to which that page belongs; TABLE_COUNT: to the root bucket */
    unsigned bucket_count; /* met in the root bucket */
    struct listed listed[TABLE_COUNT + 1];
};

uint32_t bbolt__contents_sum(const uint8_t *page)
{
    return crc32c(bytes_of(page, BBOLT_CONTENTS_SUM_AT));
}

bool bbolt_lists_contents(struct bytes head)
{
    return head.len >= BBOLT_STREAM_HEAD_BYTES &&
           endian_load_le64(head.data + BBOLT_CONTENTS_AT) == BBOLT_CONTENTS_MARK &&
           endian_load_le32(head.data + BBOLT_CONTENTS_SUM_AT) == bbolt__contents_sum(head.data);
}

static int damaged(const struct bbolt_stream *s, const char *why, struct errmsg *em)
{
    errmsg_set(em, "the received store is damaged: page %" PRIu64 ": %s", s->page, why);
    return E_CORRUPT;
}

/* --- the head --------------------------------------------------------------------------------- */

static const char *read_head(struct bbolt_stream *s, struct bytes head)
{
    if (!bbolt_lists_contents(head)) return "it has no list of contents";
    const uint8_t *meta = head.data + BBOLT_HEAD_BYTES;
    const uint32_t page_bytes = endian_load_le32(meta + 8);
    if (page_bytes < BBOLT_PAGE_BYTES_MIN || page_bytes > BBOLT_PAGE_BYTES_MAX)
        return "invalid page size";
    s->root = endian_load_le64(meta + 16);
    s->page_count = endian_load_le64(meta + 40);
    uint64_t end_page = FIRST_PAGE;
    for (size_t t = 0; t < TABLE_COUNT; t++) {
        const uint8_t *entry = head.data + BBOLT_CONTENTS_LIST_AT + t * BBOLT_CONTENTS_ENTRY_BYTES;
        if (endian_load_le64(entry) < end_page) return "the tables overlap";
        end_page = endian_load_le64(entry);
        s->listed[t] =
            (struct listed){.end_page = end_page, .rows_left = endian_load_le64(entry + 8)};
    }
    if (s->page_count <= end_page) return "the tables extend outside the file";
    s->listed[TABLE_COUNT].end_page = s->page_count;
    s->page_bytes = page_bytes;
    return NULL;
}

/* --- pages ------------------------------------------------------------------------------------ */

static int read_rows(struct bbolt_stream *s, enum table t, struct bytes leaf, struct errmsg *em)
{
    struct bbolt_head h;
    size_t room = leaf.len;
    bbolt__head(leaf.data, &h);
    if (h.count > s->listed[t].rows_left) return damaged(s, "more rows than are listed", em);
    s->listed[t].rows_left -= h.count;
    for (unsigned i = 0; i < h.count; i++) {
        struct bbolt_element e;
        bbolt__element(leaf.data, i, &e);
        if (e.is_bucket) return damaged(s, "a bucket inside a bucket", em);
        /* The caller has checked the disk for as many bytes as have arrived. */
        if (e.key.len + e.value.len > room) return damaged(s, "rows overlap", em);
        room -= e.key.len + e.value.len;
        int rc = s->row(s->arg, t, e.key, e.value);
        if (rc < 0) return rc;
    }
    return 0;
}

static int read_bucket(struct bbolt_stream *s, const struct bbolt_element *e, struct errmsg *em)
{
    struct bbolt_bucket bucket;
    enum table t;
    if (!e->is_bucket || !bbolt_table_of(e->key, &t) || (unsigned)t != s->bucket_count)
        return damaged(s, "the root bucket does not hold the listed tables", em);
    s->bucket_count++;
    const char *why = bbolt__bucket_fault(e->value, &bucket);
    if (why != NULL) return damaged(s, why, em);
    if (bucket.root != s->listed[t].root)
        return damaged(s, "a table is not where it is listed", em);
    return bucket.root == 0 ? read_rows(s, t, bucket.inlined, em) : 0;
}

static int read_buckets(struct bbolt_stream *s, const uint8_t *leaf, struct errmsg *em)
{
    struct bbolt_head h;
    bbolt__head(leaf, &h);
    int rc = 0;
    for (unsigned i = 0; i < h.count && rc == 0; i++) {
        struct bbolt_element e;
        bbolt__element(leaf, i, &e);
        rc = read_bucket(s, &e, em);
    }
    return rc;
}

static int read_run(struct bbolt_stream *s, struct bytes run, struct errmsg *em)
{
    struct bbolt_head h;
    const char *why = bbolt__page_fault(run, s->page);
    if (why != NULL) return damaged(s, why, em);
    bbolt__head(run.data, &h);
    s->listed[s->table].root = s->page;
    if (h.flags != BBOLT_PAGE_LEAF) return 0;
    return s->table == TABLE_COUNT ? read_buckets(s, run.data, em)
                                   : read_rows(s, (enum table)s->table, run, em);
}

/* --- bytes ------------------------------------------------------------------------------------ */

/* Finds out how long the next run of pages is, as far as its first bytes `start` tell. The meta
 * pages are one run. Returns NULL, or what is wrong. */
static const char *measure(struct bbolt_stream *s, struct bytes start, size_t *bytes)
{
    struct bbolt_head h;
    if (s->page == 0) {
        bool readable = s->page_bytes == 0 && start.len >= BBOLT_STREAM_HEAD_BYTES;
        const char *why = readable ? read_head(s, start) : NULL;
        *bytes = s->page_bytes == 0 ? BBOLT_STREAM_HEAD_BYTES : (size_t)FIRST_PAGE * s->page_bytes;
        return why;
    }
    if (s->page == s->page_count) return "bytes follow the last page";
    *bytes = s->page_bytes;
    if (start.len < BBOLT_HEAD_BYTES) return NULL;
    bbolt__head(start.data, &h);
    const uint64_t pages = 1 + (uint64_t)h.overflow;
    if (pages > s->listed[s->table].end_page - s->page) return "a page extends outside its table";
    if (pages * s->page_bytes > BBOLT_RUN_BYTES_MAX) return "a run of pages is too long";
    *bytes = (size_t)(pages * s->page_bytes);
    return NULL;
}

static int take_run(struct bbolt_stream *s, struct bytes run, struct errmsg *em)
{
    int rc = s->page == 0 ? 0 : read_run(s, run, em);
    s->page += run.len / s->page_bytes;
    while (s->table < TABLE_COUNT && s->page == s->listed[s->table].end_page)
        s->table++;
    return rc;
}

static struct bytes cut(struct bytes *piece, size_t bytes_max)
{
    const struct bytes front =
        bytes_of(piece->data, piece->len < bytes_max ? piece->len : bytes_max);
    *piece = bytes_of(piece->data + front.len, piece->len - front.len);
    return front;
}

/* Consumes a part of `piece`. Only a run that is cut by the end of a piece is copied. */
static int put_some(struct bbolt_stream *s, struct bytes *piece, struct errmsg *em)
{
    size_t bytes = 0;
    const char *why = measure(s, s->held.len == 0 ? *piece : buf_bytes(&s->held), &bytes);
    if (why != NULL) return damaged(s, why, em);
    if (s->held.len == 0 && piece->len >= bytes) return take_run(s, cut(piece, bytes), em);
    int rc = buf_put_bytes(&s->held, cut(piece, bytes - s->held.len));
    if (rc < 0) return rc;
    why = measure(s, buf_bytes(&s->held), &bytes);
    if (why != NULL) return damaged(s, why, em);
    if (s->held.len < bytes) return 0;
    rc = take_run(s, buf_bytes(&s->held), em);
    buf_reset(&s->held);
    return rc;
}

int bbolt_stream_put(struct bbolt_stream *s, struct bytes piece, struct errmsg *em)
{
    int rc = 0;
    while (rc == 0 && piece.len > 0)
        rc = put_some(s, &piece, em);
    return rc;
}

uint64_t bbolt_stream_total_bytes(const struct bbolt_stream *s)
{
    return s->page_count * s->page_bytes;
}

size_t bbolt_stream_held_bytes(const struct bbolt_stream *s)
{
    return s->held.len;
}

int bbolt_stream_end(const struct bbolt_stream *s, struct errmsg *em)
{
    if (s->page == 0 || s->page < s->page_count) return damaged(s, "the file ends here", em);
    if (s->bucket_count < TABLE_COUNT || s->listed[TABLE_COUNT].root != s->root)
        return damaged(s, "the root bucket is incomplete", em);
    for (size_t t = 0; t < TABLE_COUNT; t++) {
        if (s->listed[t].rows_left > 0) return damaged(s, "fewer rows than are listed", em);
    }
    return 0;
}

int bbolt_stream_new(const struct alloc *alloc, struct bbolt_stream **out, bbolt_stream_row_fn row,
                     void *arg)
{
    struct bbolt_stream *s = alloc_new(alloc, sizeof *s);
    if (s == NULL) return E_NOMEM;
    *s = (struct bbolt_stream){.alloc = alloc, .row = row, .arg = arg};
    buf_init(&s->held, alloc, BBOLT_RUN_BYTES_MAX);
    *out = s;
    return 0;
}

void bbolt_stream_free(struct bbolt_stream *s)
{
    if (s == NULL) return;
    buf_deinit(&s->held);
    alloc_free(s->alloc, s, sizeof *s);
}
