/* The tables of a store as a source for the writer, with rows put over them. */
#include "base/assert.h"
#include "base/err.h"
#include "bbolt/bbolt_write.h"

static int tables_rewind(void *arg, size_t bucket, struct errmsg *em)
{
    struct bbolt_tables *t = arg;
    ASSERT(bucket < TABLE_COUNT);
    if (t->cursor != NULL) t->backend->cursor_close(t->cursor);
    t->cursor = NULL;
    t->table = (enum table)bucket;
    t->begun = t->held = false;
    t->overlay_at = 0;
    while (t->overlay_at < t->overlay_count && t->overlay[t->overlay_at].table < t->table)
        t->overlay_at++;
    int rc = t->backend->cursor_open(t->read, t->table, &t->cursor);
    if (rc < 0) return backend_read_failed(t->backend, t->read, rc, em);
    t->brief = NULL;
    /* The writer's second run verifies each row before any byte of it leaves. */
    if (t->lengths_only && t->table == TABLE_KEY && t->backend->cursor_brief != NULL)
        t->backend->cursor_brief(t->cursor, BACKEND_NEED_LENGTH, &t->brief);
    return 0;
}

static inline int read_row(struct bbolt_tables *t, struct bytes *key, struct bytes *value)
{
    int rc = t->begun ? t->backend->next(t->cursor, key, value)
                      : t->backend->seek(t->cursor, BYTES_EMPTY, key, value);
    t->begun = true;
    if (rc == 0 && t->brief != NULL && !t->brief->in_place)
        *value = (struct bytes){.data = NULL, .len = t->brief->whole_bytes};
    return rc;
}

/* Makes the store's next row wait, if there is one. */
static int hold(struct bbolt_tables *t)
{
    if (t->held) return 0;
    int rc = read_row(t, &t->held_key, &t->held_value);
    t->held = rc == 0;
    return rc == E_NOTFOUND ? 0 : rc;
}

static const struct bbolt_overlay *laid_over(const struct bbolt_tables *t)
{
    if (t->overlay_at == t->overlay_count) return NULL;
    const struct bbolt_overlay *o = &t->overlay[t->overlay_at];
    return o->table == t->table ? o : NULL;
}

static int tables_next(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    struct bbolt_tables *t = arg;
    if (!t->held && laid_over(t) == NULL) {
        int rc = read_row(t, key, value);
        return rc == 0 || rc == E_NOTFOUND ? rc : backend_read_failed(t->backend, t->read, rc, em);
    }
    for (;;) {
        int rc = hold(t);
        if (rc < 0) return backend_read_failed(t->backend, t->read, rc, em);
        const struct bbolt_overlay *o = laid_over(t);
        int order = o == NULL ? 1 : t->held ? bytes_cmp(o->key, t->held_key) : -1;
        if (order > 0) {
            if (!t->held) return E_NOTFOUND;
            t->held = false;
            *key = t->held_key;
            *value = t->held_value;
            return 0;
        }
        t->overlay_at++;
        if (order == 0) t->held = false;
        if (o->value.data == NULL) continue;
        *key = o->key;
        *value = o->value;
        return 0;
    }
}

void bbolt_tables_init(struct bbolt_tables *t, const struct backend *b, struct backend_read *r)
{
    *t = (struct bbolt_tables){.backend = b, .read = r};
    for (unsigned i = 0; i < TABLE_COUNT; i++)
        t->names[i] = bytes_str(table_name((enum table)i));
    t->source = (struct bbolt_source){.bucket_count = TABLE_COUNT,
                                      .names = t->names,
                                      .rewind = tables_rewind,
                                      .next = tables_next,
                                      .arg = t,
                                      .lengths_only = &t->lengths_only};
}

void bbolt_tables_deinit(struct bbolt_tables *t)
{
    if (t->cursor != NULL) t->backend->cursor_close(t->cursor);
    t->cursor = NULL;
}
