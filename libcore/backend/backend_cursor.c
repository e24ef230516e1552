/* Look-ups and cursors of the LMDB store: LMDB's cursors as the source of a row_cursor. */
#include "backend/backend_int.h"
#include "backend/row_part.h"
#include "base/assert.h"
#include "base/err.h"
#include "base/poison.h"
#include "base/unzeroed.h"

enum { PAGE_BYTES = 4096, LINE_BYTES = 64 };

/* --- the source of records -------------------------------------------------------------------- */

static void source_damaged(void *arg, const char *what)
{
    const struct backend_cursor *c = arg;
    if (c->read->doubt == NULL) {
        backend__read_damaged(c->read, what);
    } else {
        errmsg_set(c->read->doubt, "%s", what);
    }
}

static void meet_extent(struct backend_cursor *c, const void *key, const void *value)
{
    struct extents *e = c->extents;
    if ((uintptr_t)value / EXTENT_BYTES == e->current) return;
    if (e->end == 0) {
        const struct bytes map = backend__map_around(mdb_txn_env(c->read->txn), key);
        e->start = (uintptr_t)map.data;
        e->end = e->start + map.len;
    }
    extents_meet_map(e, value);
}

static void ask_ahead(const struct backend_cursor *c, const void *key, unsigned blocks)
{
    const struct bytes map = backend__map_around(mdb_txn_env(c->read->txn), key);
    read_ahead_ask(&c->ahead, blocks, (uintptr_t)map.data + map.len);
}

static int move(struct backend_cursor *c, struct bytes key, MDB_cursor_op op, struct record *out)
{
    MDB_val k = backend__val(key);
    MDB_val v = {0, NULL};
    int rc = c->peeked.rc;
    if (c->has_peeked && op == MDB_NEXT) {
        k = c->peeked.key;
        v = c->peeked.value;
    } else {
        rc = mdb_cursor_get(c->mdb, &k, &v, op);
    }
    c->has_peeked = false;
    c->rows.reader.next_page = NULL;
    if (rc == 0) {
        if (c->extents != NULL) meet_extent(c, k.mv_data, v.mv_data);
        const unsigned blocks = read_ahead_note(&c->ahead, v.mv_data);
        if (blocks > 0) ask_ahead(c, k.mv_data, blocks);
        const enum row_want want = c->rows.reader.want;
        if (v.mv_size > READ_AHEAD_BLOCK_BYTES &&
            (row_wants_all(want) || want == ROW_WANT_VERIFIED))
            read_ahead_whole(v.mv_data, v.mv_size);
        *out = (struct record){backend__bytes(&k), backend__bytes(&v)};
        return 0;
    }
    struct errmsg em;
    rc = backend__error(rc, table_name(c->rows.reader.table), &em);
    if (rc == E_CORRUPT) source_damaged(c, em.text);
    return rc;
}

/* The record is verified next. If its row goes on, that is usually at the end of the following
 * page, whose head LMDB reads first. */
__attribute__((always_inline)) static inline void warm_row(const struct backend_cursor *c,
                                                           struct record r)
{
    if (c->rows.reader.want == ROW_WANT_LENGTH) return;
    if (r.bytes.len < (size_t)4 * LINE_BYTES || r.bytes.len > PAGE_BYTES) return;
    const uintptr_t next = ((uintptr_t)r.bytes.data | (PAGE_BYTES - 1)) + 1;
    __builtin_prefetch((const void *)next);
    for (size_t at = 0; at < r.bytes.len; at += LINE_BYTES)
        __builtin_prefetch(r.bytes.data + at);
}

static int source_seek(void *arg, struct bytes key, struct record *out)
{
    int rc = move(arg, key, key.len == 0 ? MDB_FIRST : MDB_SET_RANGE, out);
    if (rc == 0) warm_row(arg, *out);
    return rc;
}

/* LMDB fills a leaf from its end, which defeats the processor's own prefetching. So each record
 * of a scan fetches its place in the following page, which is usually the next leaf. */
__attribute__((always_inline)) static inline void warm_next_leaf(struct record r)
{
    if (r.bytes.len > PAGE_BYTES) return;
    for (size_t at = 0; at < r.bytes.len + LINE_BYTES; at += LINE_BYTES)
        __builtin_prefetch((const void *)((uintptr_t)r.bytes.data - LINE_BYTES + PAGE_BYTES + at));
}

/* A longer record is not in its leaf. */
static bool has_own_page(size_t record_bytes)
{
    return record_bytes > PAGE_BYTES / 2;
}

/* Once pages have been reused, those of long records lie anywhere, and a hash would mostly wait for
 * memory. So the next record is fetched while the present one is verified. An error of that move is
 * reported when the cursor gets there. */
static void peek(struct backend_cursor *c)
{
    struct lmdb_move *next = &c->peeked;
    next->rc = mdb_cursor_get(c->mdb, &next->key, &next->value, MDB_NEXT);
    c->has_peeked = true;
    if (next->rc != 0 && next->rc != MDB_NOTFOUND) c->read->met_damage = true;
    if (next->rc != 0 || !has_own_page(next->value.mv_size)) return;
    c->rows.reader.next_page =
        (const uint8_t *)((uintptr_t)next->value.mv_data / PAGE_BYTES * PAGE_BYTES);
}

static int source_next(void *arg, struct record *out)
{
    struct backend_cursor *c = arg;
    const int rc = move(c, BYTES_EMPTY, MDB_NEXT, out);
    if (rc < 0) return rc;
    const bool verifies_all = c->extents != NULL && c->rows.reader.want == ROW_WANT_VERIFIED;
    if (verifies_all) peek(c);
    if (c->rows.at == AT_START) {
        warm_row(c, *out);
    } else if (!verifies_all || !has_own_page(out->bytes.len)) {
        warm_next_leaf(*out);
    }
    return 0;
}

static int source_tally(void *arg, struct table_tally *out)
{
    const struct backend_cursor *c = arg;
    struct tally tally;
    int rc = backend__read_tally(c->read, &tally);
    if (rc == 0) *out = tally.table[c->rows.reader.table];
    return rc;
}

static const struct record_source lmdb_source = {source_seek, source_next, source_tally,
                                                 source_damaged};

/* --- life ------------------------------------------------------------------------------------- */

void backend__cursor_free(struct backend_cursor *c)
{
    if (c == NULL) return;
    poison_lift(c, sizeof *c);
    if (c->mdb != NULL) mdb_cursor_close(c->mdb);
    row_cursor_deinit(&c->rows);
    alloc_free(&c->read->store->alloc, c, sizeof *c);
}

/* Binds the cursor in `*slot`, or a new one, to the present transaction of `r`. */
static int bind(struct backend_read *r, enum table t, struct backend_cursor **slot)
{
    ASSERT((unsigned)t < TABLE_COUNT);
    struct backend_cursor *c = *slot;
    if (c == NULL) {
        c = alloc_zero(&r->store->alloc, sizeof *c);
        if (c == NULL) return E_NOMEM;
        c->read = r;
        row_cursor_init(&c->rows, &r->store->alloc, &lmdb_source, c);
        c->rows.reader.decompressed_bytes = &r->decompressed_bytes;
    }
    poison_lift(c, sizeof *c);
    int rc = c->mdb != NULL ? mdb_cursor_renew(r->txn, c->mdb)
                            : mdb_cursor_open(r->txn, r->store->dbi[t], &c->mdb);
    if (rc != 0) {
        backend__cursor_free(c);
        *slot = NULL;
        return backend__error(rc, "backend cursor", NULL);
    }
    row_cursor_reset(&c->rows, backend__env_format(mdb_txn_env(r->txn)), t);
    *slot = c;
    return 0;
}

int backend__cursor_open(struct backend_read *r, enum table t, struct backend_cursor **out)
{
    int rc = bind(r, t, &r->spare[t]);
    if (rc < 0) return rc;
    *out = r->spare[t];
    r->spare[t] = NULL;
    r->cursor_count++;
    return 0;
}

void backend__cursor_close(struct backend_cursor *c)
{
    struct backend_read *r = c->read;
    struct backend_cursor **spare = &r->spare[c->rows.reader.table];
    ASSERT(r->cursor_count > 0);
    r->cursor_count--;
    alloc_free(&r->store->alloc, c->extents, sizeof *c->extents);
    c->extents = NULL;
    if (*spare != NULL) {
        backend__cursor_free(c);
        return;
    }
    row_reader_trim(&c->rows.reader);
    poison(c, sizeof *c);
    *spare = c;
}

/* --- rows ------------------------------------------------------------------------------------- */

void backend__cursor_brief(struct backend_cursor *c, enum backend_need need,
                           const struct backend_brief **current)
{
    ASSERT(c->rows.at == AT_START);
    c->rows.reader.want = row_want_of(need);
    *current = &c->rows.row.value;
}

static int look_up(struct backend_read *r, enum table t, struct bytes key, enum row_want want,
                   struct backend_brief *out)
{
    int rc = (r->bound & 1U << t) != 0 ? 0 : bind(r, t, &r->getter[t]);
    if (rc < 0) return rc;
    r->bound |= 1U << t;
    struct row_cursor *rows = &r->getter[t]->rows;
    rows->reader.want = want;
    rc = row_cursor_get(rows, key);
    if (rc == 0) *out = rows->row.value;
    return rc;
}

/* Calling the store damaged halts the member, so a new transaction repeats the read first. */
static void doubt_begin(struct backend_read *r, struct errmsg *doubt)
{
    doubt->text[0] = '\0';
    r->doubt = doubt;
}

/* A look-up of `key`, or what `walk` has done since its seek. */
struct reading {
    enum table table;
    struct bytes key;
    const struct backend_cursor *walk;
};

/* A walk of a whole table goes on to the end, where the tally is checked. */
static int walk_again(struct backend_read *fresh, const struct backend_cursor *was)
{
    struct backend_cursor *c = NULL;
    int rc = backend__cursor_open(fresh, was->rows.reader.table, &c);
    if (rc < 0) return rc;
    c->rows.reader.want = was->rows.reader.want;
    rc = row_cursor_seek(&c->rows, bytes_of(was->from, was->from_bytes));
    for (uint64_t n = 0; rc == 0 && (was->from_bytes == 0 || n < was->steps); n++)
        rc = row_cursor_next(&c->rows);
    backend__cursor_close(c);
    return rc == E_NOTFOUND ? 0 : rc;
}

static bool is_intact_now(struct backend_lmdb *b, struct reading what)
{
    struct backend_read *fresh = NULL;
    struct backend_brief whole;
    struct errmsg ignored;
    if (backend__read_begin(b, &fresh, NULL) < 0) return false;
    doubt_begin(fresh, &ignored);
    const int rc = what.walk != NULL ? walk_again(fresh, what.walk)
                                     : look_up(fresh, what.table, what.key, ROW_WANT_VALUE, &whole);
    fresh->doubt = NULL;
    fresh->met_damage = rc == E_CORRUPT;
    backend__read_end(fresh);
    return rc == 0;
}

/* Returns `rc`, or E_INTR in place of E_CORRUPT if the new transaction meets no damage. */
static inline int doubt_end(struct backend_read *r, struct reading what, int rc)
{
    const struct errmsg *doubt = r->doubt;
    r->doubt = NULL;
    if (rc != E_CORRUPT || doubt->text[0] == '\0') return rc;
    r->met_damage = true;
    if (is_intact_now(r->store, what)) return E_INTR;
    backend__read_damaged(r, doubt->text);
    return rc;
}

static inline int step_end(struct backend_cursor *c, int rc, struct bytes *k, struct bytes *v)
{
    rc = doubt_end(c->read, (struct reading){.walk = c}, rc);
    if (rc == E_INTR) c->rows.end_rc = rc;
    return row_cursor_give(&c->rows, rc, k, v);
}

int backend__seek(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v)
{
    struct errmsg doubt UNZEROED;
    ASSERT(c->read->cursor_count > 0);
    if (key.len == 0 && c->rows.reader.table == TABLE_KEY && c->extents == NULL)
        c->extents = alloc_zero(&c->read->store->alloc, sizeof *c->extents); /* may be NULL */
    c->from_bytes = key.len <= sizeof c->from ? key.len : 0;
    if (c->from_bytes > 0) memcpy(c->from, key.data, key.len);
    c->steps = 0;
    doubt_begin(c->read, &doubt);
    return step_end(c, row_cursor_seek(&c->rows, key), k, v);
}

int backend__next(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    struct errmsg doubt UNZEROED;
    c->steps++;
    doubt_begin(c->read, &doubt);
    return step_end(c, row_cursor_next(&c->rows), k, v);
}

int backend__cursor_whole(struct backend_cursor *c, uint8_t *to)
{
    struct errmsg doubt UNZEROED;
    doubt_begin(c->read, &doubt);
    const int rc = row_part_read_all(&c->rows, to);
    return doubt_end(c->read, (struct reading){TABLE_KEY, c->rows.row.key, NULL}, rc);
}

int backend__get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    struct backend_brief whole;
    struct errmsg doubt UNZEROED;
    doubt_begin(r, &doubt);
    int rc = look_up(r, t, key, ROW_WANT_VALUE, &whole);
    if (rc == 0) *value = whole.bytes;
    return doubt_end(r, (struct reading){t, key, NULL}, rc);
}

int backend__get_brief(struct backend_read *r, struct bytes key, enum backend_need need,
                       struct backend_brief *out)
{
    struct errmsg doubt UNZEROED;
    doubt_begin(r, &doubt);
    const int rc = look_up(r, TABLE_KEY, key, row_want_of(need), out);
    return doubt_end(r, (struct reading){TABLE_KEY, key, NULL}, rc);
}

int backend__get_part(struct backend_read *r, struct bytes key, size_t offset,
                      struct backend_part *part)
{
    struct backend_brief start;
    struct errmsg doubt UNZEROED;
    doubt_begin(r, &doubt);
    int rc = look_up(r, TABLE_KEY, key, part->glance ? ROW_WANT_BRIEF : ROW_WANT_SHORT, &start);
    if (rc == 0 && offset == 0 && !part->glance && start.in_place &&
        start.bytes.len > READ_AHEAD_BLOCK_BYTES)
        read_ahead_whole(start.bytes.data, start.bytes.len);
    if (rc == 0) rc = row_part_read(&r->getter[TABLE_KEY]->rows, offset, part);
    return doubt_end(r, (struct reading){TABLE_KEY, key, NULL}, rc);
}
