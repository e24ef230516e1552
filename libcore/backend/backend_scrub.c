/* Verifying a store in slices (backend/scrub.h). */
#include "backend/backend_int.h"
#include "backend/file_int.h"
#include "base/assert.h"
#include "base/err.h"

enum { ROW_BYTES = 32 /* of a row in its page, beside its value */ };

static struct bytes key_of(const struct backend_scrub_place *place)
{
    return bytes_of(place->key, place->key_bytes);
}

void backend_scrub_seek(struct backend_lmdb *b, const struct backend_scrub_place *place)
{
    const bool valid = place->table <= TABLE_COUNT && place->key_bytes <= sizeof place->key;
    b->scrub = (struct backend_scrub){.lacks_rows = valid && place->key_bytes > 0};
    if (valid) b->scrub.place = *place;
}

/* --- commits ---------------------------------------------------------------------------------- */

static void add_sums(struct table_tally *to, const struct table_tally *more)
{
    to->rows += more->rows;
    to->bytes += more->bytes;
    to->digest += more->digest;
}

void backend__scrub_changed(struct backend_tx *tx, enum table t, struct bytes key,
                            const struct table_tally *before)
{
    const struct backend_scrub_place *place = &tx->store->scrub.place;
    if (t != place->table || bytes_cmp(key, key_of(place)) >= 0) return;
    const struct table_tally *after = &tx->rows.tally.table[t];
    const struct table_tally change = {after->rows - before->rows, after->bytes - before->bytes,
                                       after->digest - before->digest};
    add_sums(&tx->scrubbed, &change);
}

void backend__scrub_committed(struct backend_tx *tx)
{
    add_sums(&tx->store->scrub.seen, &tx->scrubbed);
}

/* --- slices ----------------------------------------------------------------------------------- */

/* Only these two tables are large, and their keys are short and stored in order. */
static bool may_pause_at(enum table t, struct bytes key)
{
    return (t == TABLE_KEY || t == TABLE_LEASE) && key.len > 0 &&
           key.len <= BACKEND_SCRUB_KEY_BYTES_MAX;
}

/* Returns 0 if it has paused, and E_NOTFOUND after the last row. */
static int read_rows(struct backend_scrub *s, struct row_cursor *c, size_t *budget)
{
    int rc = row_cursor_seek(c, key_of(&s->place));
    for (; rc == 0; rc = row_cursor_next(c)) {
        const struct row *row = &c->row;
        if (*budget == 0 && may_pause_at(s->place.table, row->key)) {
            s->place.key_bytes = (uint8_t)row->key.len;
            memcpy(s->place.key, row->key.data, row->key.len);
            return 0;
        }
        const size_t bytes = ROW_BYTES + row->value.whole_bytes;
        *budget -= bytes < *budget ? bytes : *budget;
        tally_add(&s->seen, row);
        s->place.rows++;
    }
    return rc;
}

/* The cursor itself compares a table that it has read from its beginning. */
static int end_table(struct backend_scrub *s, struct backend_file *f)
{
    const enum table t = s->place.table;
    struct errmsg why;
    const bool compares = s->place.key_bytes > 0 && !s->lacks_rows;
    if (compares && tally_check(t, &f->tally.table[t], &s->seen, &why) < 0)
        return file__damaged(f, why.text);
    *s = (struct backend_scrub){.place = {.table = (uint8_t)(t + 1), .rows = s->place.rows}};
    return 0;
}

static int read_table(struct backend_scrub *s, struct backend_file *f, struct backend_read *read,
                      size_t *budget)
{
    struct backend_cursor *cursor = NULL;
    int rc = file__cursor_open(read, s->place.table, &cursor);
    if (rc < 0) return rc;
    struct row_cursor *rows = file__cursor_rows(cursor);
    rows->reader.want = ROW_WANT_VERIFIED;
    s->lacks_rows |= f->info.format < 2;
    rc = read_rows(s, rows, budget);
    file__cursor_close(cursor);
    return rc == E_NOTFOUND ? end_table(s, f) : rc;
}

static int read_slice(struct backend_scrub *s, struct backend_file *f, size_t budget)
{
    struct backend_read *read = NULL;
    int rc = file__read_begin(f, &read, NULL);
    if (rc < 0) return rc;
    while (rc == 0 && budget > 0 && s->place.table < TABLE_COUNT)
        rc = read_table(s, f, read, &budget);
    file__read_end(read);
    return rc;
}

int backend_scrub(struct backend_lmdb *b, const struct disk *disk, size_t bytes,
                  struct backend_scrub_slice *out, struct errmsg *em)
{
    ASSERT(b->tx.rows.txn == NULL);
    const struct backend_file_opts o = {
        .alloc = &b->alloc, .disk = disk, .path = b->path, .scans_itself = true};
    struct backend_file *f = NULL;
    struct backend_scrub next = b->scrub;
    int rc = backend_file_open(&o, &f, em);
    /* It was a store of ours when it was opened. */
    if (rc < 0) return rc == E_UNSUPPORTED || rc == E_EOF ? E_CORRUPT : rc;
    rc = read_slice(&next, f, bytes);
    if (rc == 0) {
        b->scrub = next;
        *out = (struct backend_scrub_slice){.place = next.place};
        for (enum table t = 0; t < TABLE_COUNT; t++)
            out->total_rows += f->info.row_count[t];
    } else if (backend_file_fault(f)[0] != '\0') {
        errmsg_set(em, "%s", backend_file_fault(f));
    } else {
        errmsg_set(em, "%s: %s", b->path, err_text(rc));
    }
    backend_file_close(f);
    return rc;
}
