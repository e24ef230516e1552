/* Transactions, look-ups and cursors of the reader of LMDB files: a position in a tree as the
 * source of a row_cursor. */
#include "backend/file_int.h"

#include "backend/file_salvage.h"
#include "backend/row_cursor.h"
#include "base/assert.h"
#include "base/err.h"

struct backend_read {
    struct backend_file *f;
    struct backend_cursor *getter[TABLE_COUNT]; /* made when first used */
    unsigned cursor_count;                      /* those included */
};

struct backend_cursor {
    struct backend_read *read;
    struct file_tree tree;
    struct row_cursor rows;
    struct file_salvage salvage; /* moves the cursor if it has a tree */
};

/* --- the source of records -------------------------------------------------------------------- */

static int record_at(struct backend_cursor *c, int rc, struct record *out)
{
    uint16_t flags = 0;
    return rc < 0 ? rc : file__tree_row(&c->tree, &out->key, &out->bytes, &flags);
}

static int source_seek(void *arg, struct bytes key, struct record *out)
{
    struct backend_cursor *c = arg;
    return record_at(c, file__tree_seek(&c->tree, key), out);
}

static int source_next(void *arg, struct record *out)
{
    struct backend_cursor *c = arg;
    return record_at(c, file__tree_next(&c->tree), out);
}

static int source_tally(void *arg, struct table_tally *out)
{
    const struct backend_cursor *c = arg;
    *out = c->read->f->tally.table[c->rows.reader.table];
    return 0;
}

static void source_damaged(void *arg, const char *what)
{
    const struct backend_cursor *c = arg;
    (void)file__damaged(c->read->f, what);
}

static const struct record_source file_source = {source_seek, source_next, source_tally,
                                                 source_damaged};

/* --- transactions and cursors ----------------------------------------------------------------- */

int file__read_begin(void *arg, struct backend_read **out, struct errmsg *em)
{
    struct backend_file *f = arg;
    struct backend_read *r = alloc_zero(f->alloc, sizeof *r);
    if (r == NULL) {
        errmsg_set(em, "%s: %s", f->path, err_text(E_NOMEM));
        return E_NOMEM;
    }
    r->f = f;
    f->reads++;
    *out = r;
    return 0;
}

void file__read_end(struct backend_read *r)
{
    struct backend_file *f = r->f;
    for (unsigned t = 0; t < TABLE_COUNT; t++) {
        if (r->getter[t] != NULL) file__cursor_close(r->getter[t]);
    }
    ASSERT(r->cursor_count == 0);
    f->reads--;
    alloc_free(f->alloc, r, sizeof *r);
}

const char *file__fault(struct backend_read *r)
{
    return backend_file_fault(r->f);
}

int file__cursor_open(struct backend_read *r, enum table t, struct backend_cursor **out)
{
    ASSERT((unsigned)t < TABLE_COUNT);
    struct backend_cursor *c = alloc_zero(r->f->alloc, sizeof *c);
    if (c == NULL) return E_NOMEM;
    c->read = r;
    row_cursor_init(&c->rows, r->f->alloc, &file_source, c);
    row_cursor_reset(&c->rows, r->f->info.format, t);
    r->cursor_count++;
    int rc = file__tree_init(&c->tree, r->f, &r->f->table[t]);
    if (rc < 0) {
        file__cursor_close(c);
        return rc;
    }
    if (r->f->salvages && t == TABLE_KEY)
        c->salvage = (struct file_salvage){.tree = &c->tree, .reader = &c->rows.reader};
    *out = c;
    return 0;
}

void file__cursor_close(struct backend_cursor *c)
{
    struct backend_read *r = c->read;
    ASSERT(r->cursor_count > 0);
    r->cursor_count--;
    file__tree_deinit(&c->tree);
    row_cursor_deinit(&c->rows);
    alloc_free(r->f->alloc, c, sizeof *c);
}

void file__cursor_brief(struct backend_cursor *c, enum backend_need need,
                        const struct backend_brief **current)
{
    ASSERT(c->rows.at == AT_START);
    c->rows.reader.want = row_want_of(need);
    *current = &c->rows.row.value;
}

struct row_cursor *file__cursor_rows(struct backend_cursor *c)
{
    ASSERT(c->salvage.tree == NULL);
    return &c->rows;
}

int file__seek(struct backend_cursor *c, struct bytes key, struct bytes *k, struct bytes *v)
{
    if (key.len == 0 && c->rows.reader.table == TABLE_KEY) c->read->f->scans = true;
    if (c->salvage.tree == NULL)
        return row_cursor_give(&c->rows, row_cursor_seek(&c->rows, key), k, v);
    ASSERT(key.len == 0 && !c->salvage.begun);
    return file__next(c, k, v);
}

int file__next(struct backend_cursor *c, struct bytes *k, struct bytes *v)
{
    int rc = c->salvage.tree == NULL ? row_cursor_next(&c->rows)
                                     : file__salvage_next(&c->salvage, &c->rows.row);
    return row_cursor_give(&c->rows, rc, k, v);
}

static int losses_of(struct backend_read *r, enum table t,
                     void (*lost)(void *arg, const char *what), void *arg)
{
    struct backend_cursor *c = NULL;
    int rc = file__cursor_open(r, t, &c);
    if (rc < 0) return rc;
    c->salvage = (struct file_salvage){
        .tree = &c->tree, .reader = &c->rows.reader, .lost = lost, .arg = arg};
    while (rc == 0)
        rc = file__next(c, NULL, NULL);
    file__cursor_close(c);
    return rc == E_NOTFOUND ? 0 : rc;
}

int backend_file_losses(struct backend_file *f, void (*lost)(void *arg, const char *what),
                        void *arg)
{
    ASSERT(f->salvages);
    struct backend_read *r = NULL;
    int rc = file__read_begin(f, &r, NULL);
    if (rc < 0) return rc;
    for (enum table t = 0; t < TABLE_COUNT && rc == 0; t++)
        rc = losses_of(r, t, lost, arg);
    file__read_end(r);
    return rc;
}

/* --- look-ups --------------------------------------------------------------------------------- */

static int getter_of(struct backend_read *r, enum table t, struct row_cursor **out)
{
    int rc = r->getter[t] == NULL ? file__cursor_open(r, t, &r->getter[t]) : 0;
    if (rc == 0) *out = &r->getter[t]->rows;
    return rc;
}

static int scan(struct backend_read *r, enum table t)
{
    struct row_cursor *rows = NULL;
    int rc = getter_of(r, t, &rows);
    if (rc == 0) rc = row_cursor_seek(rows, BYTES_EMPTY);
    while (rc == 0)
        rc = row_cursor_next(rows);
    return rc == E_NOTFOUND ? 0 : rc;
}

int file__scan_small_tables(struct backend_file *f)
{
    struct backend_read *r = NULL;
    int rc = file__read_begin(f, &r, NULL);
    if (rc < 0) return rc;
    for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++) {
        if (t != TABLE_KEY) rc = scan(r, (enum table)t);
    }
    file__read_end(r);
    return rc;
}

int file__get(struct backend_read *r, enum table t, struct bytes key, struct bytes *value)
{
    struct row_cursor *rows = NULL;
    int rc = getter_of(r, t, &rows);
    return rc < 0 ? rc : row_cursor_give(rows, row_cursor_get(rows, key), NULL, value);
}

int file__find(struct backend_read *r, enum table t, struct bytes stored_key, struct bytes *value)
{
    struct row_cursor *rows = NULL;
    int rc = getter_of(r, t, &rows);
    return rc < 0 ? rc : row_cursor_give(rows, row_cursor_find(rows, stored_key), NULL, value);
}
