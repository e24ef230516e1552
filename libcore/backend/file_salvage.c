/* Reads on after damage; see file_salvage.h. */
#include "backend/file_salvage.h"

#include <inttypes.h>

#include "base/assert.h"
#include "base/endian.h"
#include "base/err.h"

static void report(struct file_salvage *s, const struct errmsg *what)
{
    s->in_loss = true;
    if (s->lost != NULL) s->lost(s->arg, what->text);
}

/* Reports the page that the file has found damaged, and lets the file forget it. */
static void report_page(struct file_salvage *s)
{
    struct errmsg *fault = &s->tree->f->fault;
    struct errmsg what;
    const uint64_t after = s->last_bytes == 0 ? 0 : endian_load_be64(s->last);
    if (s->reader->table == TABLE_KEY) {
        errmsg_set(&what, "table \"key\", after revision %" PRIu64 ": %s", after, fault->text);
    } else {
        errmsg_set(&what, "table \"%s\": %s", table_name(s->reader->table), fault->text);
    }
    fault->text[0] = '\0';
    report(s, &what);
}

/* Gives the next record that can be reached. */
static int next_record(struct file_salvage *s, struct record *out)
{
    for (;;) {
        uint16_t flags = 0;
        int rc = 0;
        if (!s->stays)
            rc = s->begun ? file__tree_next(s->tree) : file__tree_seek(s->tree, BYTES_EMPTY);
        s->begun = true;
        s->stays = false;
        if (rc == 0) rc = file__tree_row(s->tree, &out->key, &out->bytes, &flags);
        if (rc != E_CORRUPT) return rc;
        report_page(s);
        /* The levels below the damaged page are used up, so a step leads to its sibling. */
        s->tree->behind = false;
    }
}

/* Returns as row_read() does. */
static int take(struct file_salvage *s, struct record rec, struct row *out, struct errmsg *em)
{
    const bool piece = row_is_piece(s->reader->table, rec.key);
    if (s->reader->open && !piece) {
        s->stays = true;
        return row_read_end(s->reader, em);
    }
    if (!s->reader->open && piece && s->in_loss) return 0;
    int rc = row_read(s->reader, rec, out, em);
    if (rc <= 0) return rc;
    if (s->reader->table != TABLE_KEY) {
        tally_add(&s->seen, out);
        return 1;
    }
    if (out->key.len > sizeof s->last || bytes_cmp(out->key, bytes_of(s->last, s->last_bytes)) <= 0)
        return row_damaged(TABLE_KEY, (struct record){out->key, out->value.bytes},
                           "keys are out of order", em);
    memcpy(s->last, out->key.data, out->key.len);
    s->last_bytes = out->key.len;
    s->in_loss = false;
    tally_add(&s->seen, out);
    return 1;
}

static int end(struct file_salvage *s)
{
    struct errmsg what;
    if (row_read_end(s->reader, &what) < 0) report(s, &what);
    const enum table t = s->reader->table;
    if (tally_check(t, &s->tree->f->tally.table[t], &s->seen, &what) < 0) report(s, &what);
    return E_NOTFOUND;
}

int file__salvage_next(struct file_salvage *s, struct row *out)
{
    ASSERT(s->reader->format >= 2 && s->reader->want == ROW_WANT_VALUE);
    for (;;) {
        struct record rec = {BYTES_EMPTY, BYTES_EMPTY};
        struct errmsg what;
        int rc = next_record(s, &rec);
        if (rc < 0) return rc == E_NOTFOUND ? end(s) : rc;
        rc = take(s, rec, out, &what);
        if (rc == E_CORRUPT) {
            report(s, &what);
        } else if (rc != 0) {
            return rc > 0 ? 0 : rc;
        }
    }
}
