/* Refills the leaves that a compaction leaves partly empty; see repack.h.
 *
 * LMDB has no call that tells or chooses which leaf a record is in. Leaves are counted by the
 * addresses of their keys, and chosen by placeholders (see put_records()). If either guess about
 * LMDB is wrong, pages are less full than they could be, and the rows are still right. */
#include "backend/repack.h"

#include "backend/backend_int.h"
#include "base/assert.h"
#include "base/err.h"

enum {
    PAGE_BYTES = 4096,
    /* Of a span that is rewritten. With 85, a store of pods is 4 % smaller for 17 % more writes. */
    FILL_PERCENT_MAX = 75,
    PLAN_BYTES_MAX = 2 * REPACK_SPAN_PAGES * PAGE_BYTES
};

void repack_begin(struct repack *p, const struct alloc *alloc)
{
    *p = (struct repack){.alloc = alloc};
}

void repack_skip(struct repack *p)
{
    ASSERT(!p->open);
    p->written_pages = REPACK_TX_PAGES;
}

/* --- measuring -------------------------------------------------------------------------------- */

static int move(MDB_cursor *c, MDB_cursor_op op, struct record *rec)
{
    MDB_val k = backend__val(rec->key);
    MDB_val v = {0, NULL};
    int rc = mdb_cursor_get(c, &k, &v, op);
    if (rc == 0) *rec = (struct record){backend__bytes(&k), backend__bytes(&v)};
    return rc;
}

static int move_to_start(const struct repack *p, MDB_cursor *c, struct record *rec)
{
    rec->key = bytes_of(p->from, sizeof p->from);
    return move(c, MDB_SET_RANGE, rec);
}

static bool is_before_end(const struct repack *p, struct bytes key)
{
    return bytes_cmp(key, bytes_of(p->until, sizeof p->until)) < 0;
}

static size_t overflow_pages(struct record rec)
{
    if (row_leaf_bytes(rec) > rec.key.len + rec.bytes.len) return 0;
    return (rec.bytes.len + (PAGE_BYTES - ROW_PAGE_ROOM) + PAGE_BYTES - 1) / PAGE_BYTES;
}

static size_t count_table_pages(const struct row_tx *x)
{
    MDB_stat stat = {0};
    (void)mdb_stat(x->txn, x->dbi[TABLE_KEY], &stat);
    return stat.ms_leaf_pages + stat.ms_overflow_pages;
}

/* Ends the span before the last revision that begins within REPACK_SPAN_PAGES. If that is the first
 * one, as before a very long row, no span is opened. */
static int open_span(struct repack *p, MDB_cursor *c)
{
    ASSERT(!p->open);
    struct record rec;
    uintptr_t leaf = 0;
    int rc = move_to_start(p, c, &rec);
    for (size_t pages = 0; rc == 0 && pages < REPACK_SPAN_PAGES; rc = move(c, MDB_NEXT, &rec)) {
        if (pages > 0 && row_is_revision(TABLE_KEY, rec.key)) {
            memcpy(p->until, rec.key.data, sizeof p->until);
            p->span_pages = pages;
            p->open = true;
        }
        pages += overflow_pages(rec) + ((uintptr_t)rec.key.data / PAGE_BYTES != leaf);
        leaf = (uintptr_t)rec.key.data / PAGE_BYTES;
    }
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* Counts the records of the span, and the pages that they would fill. */
static int measure(const struct repack *p, MDB_cursor *c, size_t *records, size_t *pages)
{
    struct record rec;
    size_t bytes = 0;
    int rc = move_to_start(p, c, &rec);
    for (; rc == 0 && is_before_end(p, rec.key); rc = move(c, MDB_NEXT, &rec)) {
        bytes += row_leaf_bytes(rec) + overflow_pages(rec) * ROW_PAGE_ROOM;
        ++*records;
    }
    *pages = (bytes + ROW_PAGE_ROOM - 1) / ROW_PAGE_ROOM;
    return rc == MDB_NOTFOUND ? 0 : rc;
}

/* --- planning --------------------------------------------------------------------------------- */

/* The new records of a span. Each is a `struct planned`, its key and its bytes. */
struct plan {
    struct buf records;
    size_t room;  /* of the leaf that is being filled */
    size_t pages; /* leaves and overflow pages */
};

struct planned {
    uint32_t key_bytes, bytes;
    bool begins_leaf;
};

static int plan_put(void *arg, struct record rec)
{
    struct plan *plan = arg;
    const size_t used = row_leaf_bytes(rec);
    const struct planned head = {.key_bytes = (uint32_t)rec.key.len,
                                 .bytes = (uint32_t)rec.bytes.len,
                                 .begins_leaf = used > plan->room};
    ASSERT(used <= ROW_PAGE_ROOM);
    plan->room = (head.begins_leaf ? ROW_PAGE_ROOM : plan->room) - used;
    plan->pages += head.begins_leaf + overflow_pages(rec);
    int rc = buf_put(&plan->records, &head, sizeof head);
    if (rc == 0) rc = buf_put_bytes(&plan->records, rec.key);
    return rc == 0 ? buf_put_bytes(&plan->records, rec.bytes) : rc;
}

static size_t plan_room(void *arg)
{
    return ((const struct plan *)arg)->room;
}

/* Takes the next record from `*rest`, and returns true if it begins a leaf. */
static bool plan_next(struct bytes *rest, struct record *out)
{
    struct planned head;
    ASSERT(rest->len >= sizeof head);
    memcpy(&head, rest->data, sizeof head);
    out->key = bytes_of(rest->data + sizeof head, head.key_bytes);
    out->bytes = bytes_of(out->key.data + head.key_bytes, head.bytes);
    const size_t n = sizeof head + head.key_bytes + head.bytes;
    *rest = bytes_of(rest->data + n, rest->len - n);
    return head.begins_leaf;
}

/* Returns true if the plan has all `records` of the span. Every one is verified, so that damage
 * gets no new checksum. */
static bool plan_span(const struct repack *p, struct row_tx *x, MDB_cursor *c, size_t records,
                      struct plan *plan)
{
    const struct record_sink sink = {plan_put, plan_room, plan};
    struct row_reader reader;
    struct errmsg ignored;
    struct record rec;
    row_reader_init(&reader, p->alloc);
    reader.format = x->reader.format;
    reader.table = TABLE_KEY;
    reader.want = ROW_WANT_BODY;
    int rc = 0;
    for (size_t i = 0; rc >= 0 && i < records; i++) {
        struct row row;
        if ((i == 0 ? move_to_start(p, c, &rec) : move(c, MDB_NEXT, &rec)) != 0) rc = E_IO;
        if (rc >= 0) rc = row_read(&reader, rec, &row, &ignored);
        if (rc <= 0) continue;
        rc = row.value.in_place
                 ? plan_put(plan, rec)
                 : row_write_body(&x->writer, row.key, &reader.head, row.value.bytes, &sink);
    }
    const bool complete = rc >= 0 && !reader.open;
    row_reader_deinit(&reader);
    return complete;
}

/* --- rewriting -------------------------------------------------------------------------------- */

static int del_records(const struct repack *p, MDB_cursor *c, size_t records)
{
    int rc = 0;
    for (size_t i = 0; rc == 0 && i < records; i++) {
        struct record rec;
        rc = move_to_start(p, c, &rec);
        /* Only a damaged tree gives a search other records than it has given the scan. */
        if (rc == MDB_NOTFOUND || (rc == 0 && !is_before_end(p, rec.key))) return MDB_CORRUPTED;
        if (rc == 0) rc = mdb_cursor_del(c, 0);
    }
    return rc;
}

static int put(MDB_cursor *c, struct record rec)
{
    MDB_val k = backend__val(rec.key);
    MDB_val v = backend__val(rec.bytes);
    return mdb_cursor_put(c, &k, &v, 0);
}

/* A leaf that overflows in the middle of a table is split, and neither part is full. So the first
 * record of each leaf is put beforehand with a value of half a page, which makes LMDB give each its
 * own leaf. The real records then fit without a split. */
static int put_records(MDB_cursor *c, struct bytes plan)
{
    static const uint8_t placeholder[ROW_PAGE_ROOM / 2];
    struct record rec;
    int rc = 0;
    for (struct bytes rest = plan; rc == 0 && rest.len > 0;) {
        if (!plan_next(&rest, &rec)) continue;
        rc = put(c, (struct record){rec.key, bytes_of(placeholder, row_inline_bytes_max(rec.key))});
    }
    for (struct bytes rest = plan; rc == 0 && rest.len > 0;) {
        (void)plan_next(&rest, &rec);
        rc = put(c, rec);
    }
    return rc;
}

static bool frees_enough(size_t pages_before, size_t pages_after)
{
    return 100 * (pages_after + 1) <= FILL_PERCENT_MAX * pages_before;
}

/* Short rows are not split, so the plan can need more pages than their bytes would fill. */
static int close_span(struct repack *p, struct row_tx *x, MDB_cursor *c)
{
    size_t records = 0;
    size_t needed = 0;
    int rc = measure(p, c, &records, &needed);
    /* The table has changed only in the span, where LMDB has freed pages itself. */
    const size_t pages = p->span_pages + count_table_pages(x);
    if (rc != 0 || records == 0 || pages <= p->table_pages) return rc;
    if (!frees_enough(pages - p->table_pages, needed)) return 0;
    struct plan plan = {.room = 0};
    buf_init(&plan.records, p->alloc, PLAN_BYTES_MAX);
    if (plan_span(p, x, c, records, &plan) && frees_enough(pages - p->table_pages, plan.pages)) {
        p->written_pages += plan.pages;
        rc = del_records(p, c, records);
        if (rc == 0) rc = put_records(c, buf_bytes(&plan.records));
    }
    buf_deinit(&plan.records);
    return rc;
}

/* --- interface -------------------------------------------------------------------------------- */

int repack_finish(struct repack *p, struct row_tx *x)
{
    ASSERT(x->txn != NULL);
    MDB_cursor *c = NULL;
    if (!p->open) return 0;
    p->open = false;
    ASSERT(x->changed && x->append == NULL); /* the row that opened the span was deleted */
    row_tx_stop_deleting(x);
    int rc = mdb_cursor_open(x->txn, x->dbi[TABLE_KEY], &c);
    if (rc != 0) return rc;
    rc = close_span(p, x, c);
    mdb_cursor_close(c);
    return rc;
}

int repack_del(struct repack *p, struct row_tx *x, struct bytes key)
{
    ASSERT(x->txn != NULL);
    MDB_cursor *c = NULL;
    if (p->open && is_before_end(p, key) && bytes_cmp(key, bytes_of(p->from, sizeof p->from)) >= 0)
        return row_tx_del(x, TABLE_KEY, key);
    int rc = repack_finish(p, x);
    if (rc == 0) rc = row_tx_del(x, TABLE_KEY, key);
    if (rc != 0 || !x->deleted_compressed || p->written_pages >= REPACK_TX_PAGES) return rc;
    ASSERT(key.len == sizeof p->from);
    memcpy(p->from, key.data, sizeof p->from);
    p->table_pages = count_table_pages(x);
    rc = mdb_cursor_open(x->txn, x->dbi[TABLE_KEY], &c);
    if (rc != 0) return rc;
    rc = open_span(p, c);
    mdb_cursor_close(c);
    return rc;
}
