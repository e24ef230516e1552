/* A cursor over verified rows, on top of any source of records: LMDB, or our own page reader.
 *
 * It undoes the stand-ins of backend_key.h and the encoding of row.h, and checks that keys rise. A
 * scan from the first row to beyond the last is also compared with the table's tally, so that it
 * ends with E_CORRUPT, and not with E_NOTFOUND, if a page was lost or is stale.
 *
 * Thread: one at a time. */
#ifndef BACKEND_ROW_CURSOR_H
#define BACKEND_ROW_CURSOR_H

#include "backend/backend_key.h"
#include "backend/row.h"

/* The records of one table. Spans are valid at least until the source moves. */
struct record_source {
    /* Moves to the first key >= `key` (empty: the first). E_NOTFOUND after the last. */
    int (*seek)(void *arg, struct bytes key, struct record *out);
    int (*next)(void *arg, struct record *out);
    int (*tally)(void *arg, struct table_tally *out); /* format 2 only */
    void (*damaged)(void *arg, const char *what);     /* precedes the cursor's own E_CORRUPT */
};

struct row_cursor {
    const struct record_source *source;
    void *arg;
    struct row_reader reader;
    enum { AT_START, AT_EMPTY_KEY, AT_ROW, AT_GROUP, AT_END } at;
    int end_rc;     /* AT_END: what further steps return */
    struct row row; /* the last one given, with the key and value that the caller has put */
    bool scans;     /* `seen` has every row so far */
    struct table_tally seen;
    uint8_t last[KEY_HEAD_BYTES]; /* the key given last; AT_GROUP: what its group has in common */
    size_t last_bytes;
    struct buf given, best; /* AT_GROUP: the key given last; the next, while it is searched for */
};

/* Borrows `alloc`, `source` and `arg` until deinit. */
void row_cursor_init(struct row_cursor *c, const struct alloc *alloc,
                     const struct record_source *source, void *arg);
void row_cursor_deinit(struct row_cursor *c);

/* Prepares for a table of a store in `format`. Rows come with their whole values. */
void row_cursor_reset(struct row_cursor *c, unsigned format, enum table t);

/* These put a row into `c->row`, valid until the next call, and follow env/backend.h. A seek must
 * come between a get or a find and the next row_cursor_next().
 * Errors: E_NOTFOUND; E_CORRUPT; E_NOMEM; those of the source. */
int row_cursor_seek(struct row_cursor *c, struct bytes key);
int row_cursor_next(struct row_cursor *c);
int row_cursor_get(struct row_cursor *c, struct bytes key);
/* Like row_cursor_get(), but the key and the row are the stored ones of backend_key.h. */
int row_cursor_find(struct row_cursor *c, struct bytes stored_key);

/* Copies the spans of `c->row` to those of `k` and `v` that are not NULL, if `rc` is 0. */
static inline int row_cursor_give(const struct row_cursor *c, int rc, struct bytes *k,
                                  struct bytes *v)
{
    if (rc == 0 && k != NULL) *k = c->row.key;
    if (rc == 0 && v != NULL) *v = c->row.value.bytes;
    return rc;
}

#endif
