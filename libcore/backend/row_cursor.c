/* A cursor over verified rows; see row_cursor.h.
 *
 * Two kinds of key are not stored where they sort. The empty key is looked up first, and skipped
 * where it lies. Keys that share their first KEY_HEAD_BYTES form a group, in which stand-ins sort
 * by hash. Each step in a group searches it for the next larger key: that is quadratic, but it
 * takes two user names that are equal in 479 bytes to make a group of more than one. */
#include "backend/row_cursor.h"

#include "base/assert.h"
#include "base/err.h"
#include "base/unzeroed.h"

void row_cursor_init(struct row_cursor *c, const struct alloc *alloc,
                     const struct record_source *source, void *arg)
{
    *c = (struct row_cursor){.source = source, .arg = arg};
    row_reader_init(&c->reader, alloc);
    buf_init(&c->given, alloc, INT32_MAX);
    buf_init(&c->best, alloc, INT32_MAX);
}

void row_cursor_deinit(struct row_cursor *c)
{
    row_reader_deinit(&c->reader);
    buf_deinit(&c->given);
    buf_deinit(&c->best);
}

void row_cursor_reset(struct row_cursor *c, unsigned format, enum table t)
{
    ASSERT((unsigned)t < TABLE_COUNT);
    c->reader.format = format;
    c->reader.table = t;
    c->reader.want = ROW_WANT_VALUE;
    c->at = AT_START;
}

/* --- one row ---------------------------------------------------------------------------------- */

static int report(struct row_cursor *c, int rc, const struct errmsg *em)
{
    if (rc == E_CORRUPT) c->source->damaged(c->arg, em->text);
    return rc;
}

static int damaged(struct row_cursor *c, struct record rec, const char *why)
{
    struct errmsg em;
    return report(c, row_damaged(c->reader.table, rec, why, &em), &em);
}

/* Reads the stored row that begins with `rec`. The source stays at the last record that was
 * needed. */
static int decode(struct row_cursor *c, struct record rec)
{
    struct errmsg em UNZEROED;
    em.text[0] = '\0';
    c->reader.open = false;
    for (;;) {
        int rc = row_read(&c->reader, rec, &c->row, &em);
        if (rc != 0) return rc > 0 ? 0 : report(c, rc, &em);
        rc = c->source->next(c->arg, &rec);
        if (rc == E_NOTFOUND) return report(c, row_read_end(&c->reader, &em), &em);
        if (rc < 0) return rc;
    }
}

/* Replaces a stand-in's row by the one that it stands for. */
static int unwrap(struct row_cursor *c)
{
    const struct record stored = {c->row.key, c->row.value.bytes};
    struct bytes value = BYTES_EMPTY;
    if (stored.key.len != KEY_STORED_BYTES_MAX) return 0;
    if (backend__key_load(stored.key, stored.bytes, &c->row.key, &value) < 0)
        return damaged(c, stored, "a long key does not match its row");
    c->row.value = backend_brief_of(value);
    return 0;
}

int row_cursor_find(struct row_cursor *c, struct bytes stored_key)
{
    struct record rec;
    ASSERT(stored_key.len > 0);
    c->at = AT_START;
    if (c->reader.format >= 2 && row_is_piece(c->reader.table, stored_key)) return E_NOTFOUND;
    int rc = c->source->seek(c->arg, stored_key, &rec);
    if (rc < 0) return rc;
    return bytes_eq(rec.key, stored_key) ? decode(c, rec) : E_NOTFOUND;
}

int row_cursor_get(struct row_cursor *c, struct bytes key)
{
    if (!backend__needs_stand_in(key.len)) return row_cursor_find(c, key);
    struct stored_key s;
    backend__key_store(&s, key);
    int rc = row_cursor_find(c, s.key);
    if (rc < 0) return rc;
    rc = unwrap(c);
    return rc == 0 && !bytes_eq(c->row.key, key) ? E_NOTFOUND : rc;
}

/* --- groups of long keys ---------------------------------------------------------------------- */

/* A place in the order of keys: at `key`, or just after it. */
struct bound {
    struct bytes key;
    bool after;
};

/* Returns the part of `key` that decides which group it is in. */
static struct bytes head_of(struct bytes key)
{
    return bytes_of(key.data, key.len < KEY_HEAD_BYTES ? key.len : KEY_HEAD_BYTES);
}

static bool reaches(struct bytes key, struct bound from)
{
    int order = bytes_cmp(key, from.key);
    return order > 0 || (order == 0 && !from.after);
}

/* Puts the row's key into `c->best` if it is the least so far that reaches `from`. */
static int consider(struct row_cursor *c, struct bound from)
{
    const struct bytes key = c->row.key;
    if (key.len == 0 || !reaches(key, from)) return 0;
    if (c->best.len > 0 && bytes_cmp(key, buf_bytes(&c->best)) > 0) return 0;
    buf_reset(&c->best);
    return buf_put_bytes(&c->best, key);
}

/* Searches the group of `c->last` for its least key that reaches `from`; `c->best` is empty if
 * there is none. Returns as the source does for the record after the group, which is in `*rec`. */
static int search_group(struct row_cursor *c, struct bound from, struct record *rec)
{
    buf_reset(&c->best);
    int rc = c->source->seek(c->arg, bytes_of(c->last, KEY_HEAD_BYTES), rec);
    while (rc == 0 && rec->key.len >= KEY_HEAD_BYTES &&
           memcmp(rec->key.data, c->last, KEY_HEAD_BYTES) == 0) {
        rc = decode(c, *rec);
        if (rc == 0) rc = unwrap(c);
        if (rc == 0) rc = consider(c, from);
        if (rc == 0) rc = c->source->next(c->arg, rec);
    }
    /* A damaged tree could otherwise lead back to this group for ever. */
    if (rc == 0 && bytes_cmp(rec->key, bytes_of(c->last, KEY_HEAD_BYTES)) < 0)
        return damaged(c, *rec, "keys are out of order");
    return rc;
}

/* Gives the row of `key`, which is empty or in a group. */
static int give_long(struct row_cursor *c, struct bytes key)
{
    struct stored_key s;
    backend__key_store(&s, key);
    int rc = row_cursor_find(c, s.key);
    if (rc < 0) return rc;
    if (c->scans) tally_add(&c->seen, &c->row);
    c->at = key.len == 0 ? AT_EMPTY_KEY : AT_GROUP;
    return unwrap(c);
}

static int give_best(struct row_cursor *c)
{
    const struct buf best = c->best;
    c->best = c->given;
    c->given = best;
    int rc = give_long(c, buf_bytes(&best));
    if (rc != E_NOTFOUND) return rc;
    return damaged(c, (struct record){buf_bytes(&best), BYTES_EMPTY}, "keys are out of order");
}

/* --- moving ----------------------------------------------------------------------------------- */

static int check_scan(struct row_cursor *c)
{
    struct table_tally committed;
    struct errmsg em;
    int rc = c->source->tally(c->arg, &committed);
    if (rc == 0) rc = report(c, tally_check(c->reader.table, &committed, &c->seen, &em), &em);
    return rc < 0 ? rc : E_NOTFOUND;
}

static int ended(struct row_cursor *c, int rc)
{
    if (rc == 0) return 0;
    if (rc == E_NOTFOUND && c->scans && c->reader.format >= 2) rc = check_scan(c);
    c->at = AT_END;
    c->end_rc = rc;
    return rc;
}

static inline int give_short(struct row_cursor *c, struct record rec, struct bound from)
{
    ASSERT(rec.key.len < KEY_HEAD_BYTES);
    if (!reaches(rec.key, from)) return damaged(c, rec, "keys are out of order");
    memcpy(c->last, rec.key.data, rec.key.len);
    c->last_bytes = rec.key.len;
    int rc = decode(c, rec);
    if (rc < 0) return rc;
    if (c->scans) tally_add(&c->seen, &c->row);
    c->at = AT_ROW;
    return 0;
}

/* Gives the first row that reaches `from`. The source has returned `rc` and `rec`. */
static int settle(struct row_cursor *c, int rc, struct record rec, struct bound from)
{
    /* A seek may land inside a row, and a brief row leaves its later pieces unread. */
    const bool skips = c->reader.format >= 2 &&
                       (c->at == AT_START ||
                        (!row_wants_all(c->reader.want) && c->reader.want != ROW_WANT_VERIFIED));
    while (rc == 0) {
        if (skips && row_is_piece(c->reader.table, rec.key)) {
            rc = c->source->next(c->arg, &rec);
            continue;
        }
        if (rec.key.len < KEY_HEAD_BYTES) return ended(c, give_short(c, rec, from));
        if (bytes_cmp(head_of(rec.key), head_of(from.key)) < 0)
            return ended(c, damaged(c, rec, "keys are out of order"));
        /* A short `from` may lie in `c->last`, and the whole group is after it. */
        if (from.key.len < KEY_HEAD_BYTES) from = (struct bound){BYTES_EMPTY, false};
        memmove(c->last, rec.key.data, KEY_HEAD_BYTES);
        rc = search_group(c, from, &rec);
        if ((rc == 0 || rc == E_NOTFOUND) && c->best.len > 0) return ended(c, give_best(c));
    }
    return ended(c, rc);
}

static int settle_from(struct row_cursor *c, struct bound from)
{
    struct record rec = {BYTES_EMPTY, BYTES_EMPTY};
    int rc = c->source->seek(c->arg, head_of(from.key), &rec);
    return settle(c, rc, rec, from);
}

int row_cursor_seek(struct row_cursor *c, struct bytes key)
{
    c->at = AT_START;
    c->scans = key.len == 0 && c->reader.want != ROW_WANT_LENGTH;
    c->seen = (struct table_tally){0, 0, 0};
    int rc = key.len == 0 ? give_long(c, key) : E_NOTFOUND;
    return rc == E_NOTFOUND ? settle_from(c, (struct bound){key, false}) : ended(c, rc);
}

int row_cursor_next(struct row_cursor *c)
{
    ASSERT(c->at != AT_START);
    if (c->at == AT_END) return c->end_rc;
    if (c->at == AT_EMPTY_KEY) return settle_from(c, (struct bound){BYTES_EMPTY, false});
    if (c->at == AT_GROUP) return settle_from(c, (struct bound){buf_bytes(&c->given), true});
    struct record rec = {BYTES_EMPTY, BYTES_EMPTY};
    int rc = c->source->next(c->arg, &rec);
    const struct bound from = {bytes_of(c->last, c->last_bytes), true};
    const bool plain = rc == 0 && row_is_revision(c->reader.table, rec.key);
    return plain ? ended(c, give_short(c, rec, from)) : settle(c, rc, rec, from);
}
