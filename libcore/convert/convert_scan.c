/* One validating pass over a store of either kind (convert/source.h). */
#include "backend/backend_key.h"
#include "backend/file.h"
#include "backend/row.h"
#include "base/assert.h"
#include "base/crc32c.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "convert/source.h"

enum { PROGRESS_BYTES = 4 * 1024 * 1024, BUCKET_NAME_BYTES_MAX = 100 };

enum { FRONT, OF_KEY, BACK, PART_COUNT };

/* The hash runs over tables in name order, while a walk over LMDB gives `key` last: three parts,
 * put together at the end. */
struct part {
    uint32_t crc;
    uint64_t bytes;
};

struct scan {
    struct convert_source *from;
    const struct convert_scan *s;
    struct errmsg why; /* empty unless the scan itself has failed */
    uint64_t seen_bytes, reported_bytes;
    unsigned named; /* tables whose names are in the hash: those below it, and KEY apart */
    struct part part[PART_COUNT];
    uint32_t finished; /* tables whose remaining rows a cursor has given: bits */
    enum table table;  /* of the bucket at hand, if it is `known` */
    bool known;
};

static int report(void *arg, uint64_t done)
{
    const struct convert_source *from = ((struct scan *)arg)->from;
    const uint64_t total = from->total_bytes;
    if (from->o->progress == NULL) return 0;
    return from->o->progress(from->o->arg, done < total ? done : total, total);
}

static int advance(struct scan *c, size_t bytes)
{
    c->seen_bytes += bytes;
    if (c->seen_bytes - c->reported_bytes < PROGRESS_BYTES) return 0;
    c->reported_bytes = c->seen_bytes;
    return report(c, c->seen_bytes);
}

static int hand_out(const struct scan *c, enum table t, struct bytes key, struct bytes value)
{
    if (c->s->row == NULL || (c->s->tables & 1U << t) == 0) return 0;
    return c->s->row(c->s->arg, t, key, value);
}

static struct part *part_of(struct scan *c, enum table t)
{
    return &c->part[t < TABLE_KEY ? FRONT : t == TABLE_KEY ? OF_KEY : BACK];
}

static void hash_bytes(struct part *p, struct bytes s)
{
    p->crc = crc32c_update(p->crc, s.data, s.len);
    p->bytes += s.len;
}

/* Hashes the names of tables up to and with `t`, empty ones too. */
static void hash_names(struct scan *c, unsigned t)
{
    for (; c->named <= t; c->named++) {
        if (c->named != TABLE_KEY) {
            hash_bytes(part_of(c, (enum table)c->named),
                       bytes_str(table_name((enum table)c->named)));
        }
    }
}

/* --- LMDB ------------------------------------------------------------------------------------- */

static int lmdb_row(struct scan *c, enum table t, struct bytes key, struct bytes value)
{
    if (c->s->hash != NULL) {
        if (t != TABLE_KEY) hash_names(c, t);
        hash_bytes(part_of(c, t), key);
        hash_bytes(part_of(c, t), value);
    }
    int rc = hand_out(c, t, key, value);
    return rc != 0 ? rc : advance(c, key.len + value.len);
}

static int rows_by_cursor(struct scan *c, enum table t, struct bytes first)
{
    const struct backend *face = &c->from->face;
    struct backend_read *read = NULL;
    struct backend_cursor *cursor = NULL;
    struct bytes key, value;
    int stop = 0;
    int rc = face->read_begin(face->arg, &read, &c->why);
    if (rc < 0) return rc;
    rc = face->cursor_open(read, t, &cursor);
    if (rc == 0) {
        rc = face->seek(cursor, first, &key, &value);
        while (rc == 0 && (stop = lmdb_row(c, t, key, value)) == 0)
            rc = face->next(cursor, &key, &value);
        face->cursor_close(cursor);
    }
    if (rc < 0 && rc != E_NOTFOUND) stop = backend_read_failed(face, read, rc, &c->why);
    face->read_end(read);
    return stop;
}

/* The walk meets rows as they are stored, which for long keys is not their order (backend_key.h).
 * From a table's first long key on, a cursor gives its rows, and the walk only validates. */
static int walked_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct scan *c = arg;
    if ((c->finished & 1U << t) != 0) return 0;
    if (key.len < KEY_HEAD_BYTES) return lmdb_row(c, t, key, value);
    c->finished |= 1U << t;
    return rows_by_cursor(c, t, bytes_of(key.data, KEY_HEAD_BYTES));
}

static int walked_packed(void *arg, const struct row *row, const struct row_head *head)
{
    struct scan *c = arg;
    if ((c->finished & 1U << TABLE_KEY) != 0) return 0;
    int rc = c->s->packed(c->s->arg, row, head);
    return rc != 0 ? rc : advance(c, row->key.len + row->value.bytes.len);
}

static int scan_lmdb(struct scan *c)
{
    const struct convert_source *from = c->from;
    const struct walk_opts o = {.row = walked_row,
                                .packed = c->s->packed != NULL ? walked_packed : NULL,
                                .kept_codecs = c->s->kept_codecs,
                                .arg = c,
                                .tables = c->s->hash != NULL ? CONVERT_ALL_TABLES : c->s->tables};
    hash_bytes(&c->part[OF_KEY], bytes_str(table_name(TABLE_KEY)));
    int rc =
        backend_walk_file(from->o->disk, from->file, from->path, from->o->alloc, &o, NULL, &c->why);
    if (rc == E_CORRUPT && c->why.text[0] != 0 && c->s->fault != NULL) {
        int told = c->s->fault(c->s->arg, c->why.text);
        if (told != 0) return told;
    }
    if (rc != 0 || c->s->hash == NULL) return rc;
    hash_names(c, TABLE_COUNT - 1);
    uint32_t crc = crc32c_combine(c->part[FRONT].crc, c->part[OF_KEY].crc, c->part[OF_KEY].bytes);
    *c->s->hash = crc32c_combine(crc, c->part[BACK].crc, c->part[BACK].bytes);
    return 0;
}

/* The other tables were verified when the file was opened. */
static int salvage(struct scan *c)
{
    const struct convert_source *from = c->from;
    int rc = 0;
    ASSERT(c->s->hash == NULL);
    if (c->s->row == NULL) {
        rc = backend_file_losses(from->lmdb, from->lost, from->o->arg);
        if (rc < 0) errmsg_set(&c->why, "%s: %s", from->path, err_text(rc));
        return rc;
    }
    for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++) {
        if (t != TABLE_KEY) rc = rows_by_cursor(c, (enum table)t, BYTES_EMPTY);
    }
    return rc != 0 ? rc : rows_by_cursor(c, TABLE_KEY, BYTES_EMPTY);
}

/* --- bbolt ------------------------------------------------------------------------------------ */

static int bbolt_bucket(void *arg, struct bytes name)
{
    struct scan *c = arg;
    hash_bytes(&c->part[FRONT], name);
    c->known = bbolt_table_of(name, &c->table);
    return 0;
}

static int bbolt_row(void *arg, struct bytes name, struct bytes key, struct bytes value)
{
    struct scan *c = arg;
    if (c->s->hash != NULL) {
        hash_bytes(&c->part[FRONT], key);
        hash_bytes(&c->part[FRONT], value);
    }
    if (c->known) return hand_out(c, c->table, key, value);
    if (!c->s->for_copy) return 0;
    errmsg_set(
        &c->why, "%s has a bucket that etcd " UPSTREAM_API_VERSION " does not know: \"%.*s\"",
        c->from->path, (int)(name.len < BUCKET_NAME_BYTES_MAX ? name.len : BUCKET_NAME_BYTES_MAX),
        (const char *)name.data);
    return E_UNSUPPORTED;
}

static int bbolt_fault_met(void *arg, uint64_t page, const char *why)
{
    struct scan *c = arg;
    struct errmsg text;
    errmsg_set(&text, "page %llu: %s", (unsigned long long)page, why);
    return c->s->fault(c->s->arg, text.text);
}

static int scan_bbolt(struct scan *c)
{
    const struct bbolt_walk_opts o = {.bucket = bbolt_bucket,
                                      .row = bbolt_row,
                                      .fault = c->s->fault != NULL ? bbolt_fault_met : NULL,
                                      .progress = report,
                                      .arg = c,
                                      .key_last = c->s->hash == NULL};
    struct bbolt_stats stats = {0};
    int rc = bbolt_walk(c->from->bbolt, &o, &stats, &c->why);
    if (stats.lone_branch_count > 0) c->from->has_lone_branch = true;
    if (rc == 0 && c->s->hash != NULL) *c->s->hash = c->part[FRONT].crc;
    return rc;
}

int convert_scan(struct convert_source *s, const struct convert_scan *scan, struct errmsg *em)
{
    ASSERT(scan->packed == NULL || scan->hash == NULL);
    struct scan c = {.from = s, .s = scan};
    const bool salvages = s->lost != NULL && s->format >= 2;
    int rc = s->bbolt != NULL ? scan_bbolt(&c) : salvages ? salvage(&c) : scan_lmdb(&c);
    if (rc < 0 && c.why.text[0] != '\0') errmsg_set(em, "%s", c.why.text);
    if (rc == 0 && scan->for_copy) s->copyable = true;
    return rc;
}
