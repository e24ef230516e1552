/* Either kind of store, opened for reading and walked. */
#include "backend/file.h"
#include "backend/walk.h"
#include "base/endian.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "convert/convert_int.h"
#include "membership/membership.h"
#include "wal/wal_fs.h"

static int open_bbolt(const struct convert_opts *o, struct convert_source *s, struct errmsg *em)
{
    const struct bbolt_opts bo = {
        .alloc = o->alloc, .disk = o->disk, .path = s->path, .short_spans = true};
    int rc = bbolt_open(&bo, &s->bbolt, em);
    if (rc < 0) return rc;
    s->total_bytes = bbolt_info(s->bbolt)->total_bytes;
    s->face = bbolt_face(s->bbolt);
    return 0;
}

static int open_lmdb(const struct convert_opts *o, struct convert_source *s, struct errmsg *em)
{
    const struct backend_file_opts fo = {.alloc = o->alloc, .disk = o->disk, .path = s->path};
    int rc = backend_file_open(&fo, &s->lmdb, em);
    if (rc < 0) return rc;
    const struct backend_file_info *info = backend_file_info(s->lmdb);
    s->total_bytes = info->page_count * info->page_bytes;
    s->face = backend_file_face(s->lmdb);
    return 0;
}

int convert__source_open(const struct convert_opts *o, const char *path, struct convert_source *out,
                         struct errmsg *em)
{
    struct convert_source s = {.path = path};
    int rc = convert_kind(o->disk, path, &s.kind, em);
    if (rc < 0) return rc;
    /* What is neither is best told apart by the readers: they know why. */
    rc = s.kind == CONVERT_LMDB ? open_lmdb(o, &s, em) : open_bbolt(o, &s, em);
    if (rc < 0) return rc;
    *out = s;
    return 0;
}

void convert__source_close(struct convert_source *s)
{
    bbolt_close(s->bbolt);
    backend_file_close(s->lmdb);
    s->bbolt = NULL;
    s->lmdb = NULL;
}

/* --- looking ------------------------------------------------------------------------------------------- */

static int peek_text(const struct convert_source *s, struct backend_read *r, enum table t,
                     const char *key, char out[32])
{
    struct bytes v;
    out[0] = '\0';
    int rc = s->face.get(r, t, bytes_str(key), &v);
    if (rc == 0 && v.len < 32) {
        memcpy(out, v.data, v.len);
        out[v.len] = '\0';
    }
    return rc == E_NOTFOUND ? 0 : rc;
}

static int peek_index(const struct convert_source *s, struct backend_read *r, uint64_t *out)
{
    struct bytes v;
    *out = 0;
    int rc = s->face.get(r, TABLE_META, bytes_str("consistent_index"), &v);
    if (rc == 0 && v.len == sizeof *out) *out = endian_load_be64(v.data);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int peek_auth(const struct convert_source *s, struct backend_read *r, bool *out)
{
    struct bytes v;
    *out = false;
    int rc = s->face.get(r, TABLE_AUTH, bytes_str("authEnabled"), &v);
    if (rc == 0) *out = v.len == 1 && v.data[0] == 1;
    return rc == E_NOTFOUND ? 0 : rc;
}

int convert_peek(const struct convert_opts *o, const char *path, struct convert_peek *out,
                 struct errmsg *em)
{
    struct convert_source s;
    struct convert_peek p;
    struct backend_read *r = NULL;
    struct errmsg why = {""}; /* only of a row that does not parse */
    int rc = convert__source_open(o, path, &s, em);
    if (rc < 0) return rc;
    rc = s.face.read_begin(s.face.arg, &r, em);
    if (rc == 0) rc = peek_text(&s, r, TABLE_META, "storageVersion", p.storage_version);
    if (rc == 0) rc = peek_text(&s, r, TABLE_CLUSTER, "clusterVersion", p.cluster_version);
    if (rc == 0) rc = peek_index(&s, r, &p.consistent_index);
    if (rc == 0) rc = peek_auth(&s, r, &p.auth_enabled);
    if (r != NULL) s.face.read_end(r);
    convert__source_close(&s);
    if (rc < 0 && why.text[0] != '\0') {
        errmsg_set(em, "%s: %s", path, why.text);
        return rc;
    }
    if (rc < 0) return wal_fs_fail(em, rc, "read", path);
    *out = p;
    return 0;
}

int convert_count_members(const struct convert_opts *o, const char *path, size_t *count,
                          size_t *voters, struct errmsg *em)
{
    struct convert_source s;
    struct backend_read *r = NULL;
    struct membership *members = NULL;
    int rc = convert__source_open(o, path, &s, em);
    if (rc < 0) return rc;
    rc = s.face.read_begin(s.face.arg, &r, em);
    if (rc == 0) rc = membership_load(o->alloc, &s.face, r, &members, em);
    if (rc == 0) {
        *count = membership_count(members);
        *voters = membership_voter_count(members);
    }
    membership_unref(members);
    if (r != NULL) s.face.read_end(r);
    convert__source_close(&s);
    return rc;
}

/* --- walking ------------------------------------------------------------------------------------------ */

struct walking {
    const struct convert_opts *o;
    const struct convert_source *s;
    convert_row_fn row;
    void *arg;
    struct errmsg *em;
    enum table table; /* of the bucket at hand */
    uint64_t done_bytes, told_bytes;
};

static int on_bucket(void *arg, struct bytes name)
{
    struct walking *w = arg;
    if (bbolt_table_of(name, &w->table)) return 0;
    errmsg_set(w->em, "%s has a bucket that etcd 3.7 does not know: \"%.*s\"", w->s->path,
               (int)(name.len < 100 ? name.len : 100), (const char *)name.data);
    return E_UNSUPPORTED;
}

static int on_bbolt_row(void *arg, struct bytes name, struct bytes key, struct bytes value)
{
    const struct walking *w = arg;
    (void)name;
    return w->row(w->arg, w->table, key, value);
}

enum { TELL_BYTES = 4 * 1024 * 1024 };

static int tell(struct walking *w)
{
    if (w->o->progress == NULL || w->done_bytes - w->told_bytes < TELL_BYTES) return 0;
    w->told_bytes = w->done_bytes;
    uint64_t most = w->s->total_bytes;
    return w->o->progress(w->o->arg, w->done_bytes < most ? w->done_bytes : most, most);
}

static int on_bbolt_progress(void *arg, uint64_t done_bytes)
{
    const struct walking *w = arg;
    return w->o->progress(w->o->arg, done_bytes, w->s->total_bytes);
}

/* Rows by cursor: the walk of an LMDB file meets rows as they are stored, which for long keys is not the order of
 * keys (backend_key.h). */
static int table_rows(struct walking *w, struct backend_read *read, enum table t)
{
    const struct backend *face = &w->s->face;
    struct backend_cursor *c = NULL;
    struct bytes key, value;
    int rc = face->cursor_open(read, t, &c);
    if (rc < 0) return rc;
    for (rc = face->seek(c, BYTES_EMPTY, &key, &value); rc == 0; rc = face->next(c, &key, &value)) {
        rc = w->row(w->arg, t, key, value);
        w->done_bytes += key.len + value.len;
        if (rc == 0) rc = tell(w);
        if (rc != 0) break;
    }
    face->cursor_close(c);
    return rc == E_NOTFOUND ? 0 : rc;
}

static int lmdb_rows(struct walking *w)
{
    const struct backend *face = &w->s->face;
    struct backend_read *read = NULL;
    int rc = face->read_begin(face->arg, &read, w->em);
    for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++)
        rc = table_rows(w, read, (enum table)t);
    if (rc < 0 && backend_file_fault(w->s->lmdb)[0] != '\0')
        (void)backend_read_failed(face, read, rc, w->em);
    if (read != NULL) face->read_end(read);
    return rc;
}

static int walk_lmdb(struct walking *w, uint64_t row_count[TABLE_COUNT])
{
    struct walk_stats stats;
    int rc = backend_walk(w->o->disk, w->s->path, w->o->alloc, NULL, &stats, w->em);
    if (rc < 0) return rc;
    memcpy(row_count, stats.row_count, sizeof stats.row_count);
    return w->row == NULL ? 0 : lmdb_rows(w);
}

static int walk_bbolt(struct walking *w, uint64_t row_count[TABLE_COUNT])
{
    struct bbolt_stats stats;
    const struct bbolt_walk_opts bo = {.bucket = on_bucket,
                                       .row = w->row != NULL ? on_bbolt_row : NULL,
                                       .progress = w->o->progress != NULL ? on_bbolt_progress
                                                                          : NULL,
                                       .arg = w};
    int rc = bbolt_walk(w->s->bbolt, &bo, &stats, w->em);
    if (rc == 0) memcpy(row_count, stats.row_count, sizeof stats.row_count);
    return rc;
}

int convert__source_walk(const struct convert_opts *o, struct convert_source *s, convert_row_fn row,
                         void *arg, bool progress, uint64_t row_count[TABLE_COUNT],
                         struct errmsg *em)
{
    struct convert_opts silent = *o;
    uint64_t unused[TABLE_COUNT];
    if (!progress) silent.progress = NULL;
    if (row_count == NULL) row_count = unused;
    struct walking w = {.o = &silent, .s = s, .row = row, .arg = arg, .em = em};
    return s->kind == CONVERT_LMDB ? walk_lmdb(&w, row_count) : walk_bbolt(&w, row_count);
}
