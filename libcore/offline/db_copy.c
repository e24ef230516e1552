/* Copies of stores; see db_copy.h. */
#include "offline/db_copy.h"

#include "backend/build.h"
#include "base/err.h"
#include "os/sha256.h"

enum { STREAM_BYTES = 1 << 20, ROWS_PER_STEP = 4096 };

/* The source's rows with those left out that are to go. */
struct rows {
    const struct offline__copy *c;
    struct bbolt_tables tables;
    struct bbolt_source source;
    struct backend_read *read;
    uint64_t row; /* of table key */
    bool in_key;
};

static int rows_rewind(void *arg, size_t bucket, struct errmsg *em)
{
    struct rows *r = arg;
    r->row = 0;
    r->in_key = bucket == TABLE_KEY;
    return r->tables.source.rewind(&r->tables, bucket, em);
}

static int rows_next(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    struct rows *r = arg;
    for (;;) {
        int rc = r->tables.source.next(&r->tables, key, value, em);
        if (rc < 0 || !r->in_key || r->c->drop == NULL) return rc;
        uint64_t row = r->row++;
        if (row >= r->c->drop_rows || (r->c->drop[row / 8] & 1U << row % 8) == 0) return 0;
    }
}

static int rows_open(struct rows *r, const struct offline__copy *c, struct errmsg *em)
{
    const struct backend *b = offline_db_face(c->db);
    *r = (struct rows){.c = c};
    int rc = b->read_begin(b->arg, &r->read, em);
    if (rc < 0) return rc;
    bbolt_tables_init(&r->tables, b, r->read);
    r->tables.overlay = c->overlay;
    r->tables.overlay_count = c->overlay_count;
    r->source = r->tables.source;
    r->source.rewind = rows_rewind;
    r->source.next = rows_next;
    r->source.arg = r;
    return 0;
}

static void rows_close(struct rows *r)
{
    if (r->read == NULL) return;
    bbolt_tables_deinit(&r->tables);
    offline_db_face(r->c->db)->read_end(r->read);
}

/* --- the new file ------------------------------------------------------------------------------------------ */

static int file_failed(const char *path, int rc, struct errmsg *em)
{
    errmsg_set(em, "%s: %s", path, err_text(rc));
    return rc;
}

static int make_file(const struct offline__copy *c, const char *path, struct disk_file **out,
                     struct errmsg *em)
{
    const struct disk *d = offline_db_opts(c->db)->disk;
    unsigned flags = DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE | DISK_STREAM;
    int rc = c->mode == 0 ? d->open(d->arg, path, flags, 0600, out)
                          : d->open(d->arg, path, flags | DISK_EXACT_MODE, c->mode, out);
    if (rc < 0) return file_failed(path, rc, em);
    if (c->mode != 0) rc = d->own_like(d->arg, *out, offline_db_info(c->db)->path);
    if (rc == 0) return 0;
    d->close(d->arg, *out);
    (void)d->unlink(d->arg, path);
    return file_failed(path, rc, em);
}

/* Closes, and takes it back after an error. */
static int end_file(const struct offline_opts *o, const char *path, struct disk_file *f, int rc,
                    uint64_t *bytes)
{
    struct disk_stat st;
    if (rc == 0 && bytes != NULL) {
        rc = o->disk->file_stat(o->disk->arg, f, &st);
        if (rc == 0) *bytes = st.size_bytes;
    }
    o->disk->close(o->disk->arg, f);
    if (rc < 0) (void)o->disk->unlink(o->disk->arg, path);
    return rc;
}

static void tell(const struct offline__copy *c, uint64_t done)
{
    const struct offline_opts *o = offline_db_opts(c->db);
    uint64_t total = offline_db_info(c->db)->total_bytes;
    if (o->progress != NULL) o->progress(o->progress_arg, done < total ? done : total, total);
}

/* --- LMDB ---------------------------------------------------------------------------------------------------- */

static int build_rows(struct rows *r, struct backend_build *b, struct errmsg *em)
{
    struct bytes key, value;
    int rc = 0;
    for (unsigned t = 0; t < TABLE_COUNT && rc == 0; t++) {
        rc = r->source.rewind(r, t, em);
        for (unsigned n = 1; rc == 0; n++) {
            rc = r->source.next(r, &key, &value, em);
            if (rc == 0) rc = backend_build_put(b, (enum table)t, key, value, em);
            if (n % ROWS_PER_STEP == 0) tell(r->c, backend_build_bytes(b));
        }
        if (rc == E_NOTFOUND) rc = 0;
    }
    return rc == 0 ? backend_build_end(b, em) : rc;
}

int offline__copy_lmdb(const struct offline__copy *c, const char *path, uint64_t *bytes,
                       struct errmsg *em)
{
    const struct offline_opts *o = offline_db_opts(c->db);
    struct disk_file *f = NULL;
    struct backend_build *b = NULL;
    struct rows r;
    int rc = make_file(c, path, &f, em);
    if (rc < 0) return rc;
    struct errmsg why = {{0}};
    rc = rows_open(&r, c, &why);
    if (rc == 0) rc = backend_build_new(o->alloc, o->disk, f, c->encoding, &b);
    if (rc == 0) rc = build_rows(&r, b, &why);
    backend_build_free(b);
    rows_close(&r);
    rc = end_file(o, path, f, rc, bytes);
    if (rc < 0) errmsg_set(em, "%s: %s", path, why.text[0] != 0 ? why.text : err_text(rc));
    return rc;
}

/* --- bbolt ---------------------------------------------------------------------------------------------------- */

/* The file's content to `put`, hashed on its way, and the hash behind it if that is wanted. */
static int stream(const struct offline__copy *c, struct bbolt_writer *w, struct sha256 *sha,
                  offline_put_fn put, void *arg, uint64_t *bytes, struct errmsg *em)
{
    const struct alloc *a = offline_db_opts(c->db)->alloc;
    uint8_t digest[SHA256_BYTES];
    uint8_t *piece = alloc_new(a, STREAM_BYTES);
    if (piece == NULL) return E_NOMEM;
    int rc = 0;
    *bytes = 0;
    for (;;) {
        size_t got = 0;
        rc = bbolt_writer_read(w, piece, STREAM_BYTES, &got, em);
        if (rc < 0 || got == 0) break;
        if (sha != NULL) sha256_put(sha, bytes_of(piece, got));
        rc = put(arg, bytes_of(piece, got));
        if (rc < 0) break;
        *bytes += got;
        tell(c, *bytes);
    }
    alloc_free(a, piece, STREAM_BYTES);
    if (rc < 0 || sha == NULL) return rc;
    sha256_end(sha, digest);
    *bytes += sizeof digest;
    return put(arg, bytes_of(digest, sizeof digest));
}

static int plan(struct bbolt_writer *w, struct errmsg *em)
{
    int rc = 1;
    while (rc > 0)
        rc = bbolt_writer_plan(w, ROWS_PER_STEP, em);
    return rc;
}

int offline__put_bbolt(const struct offline__copy *c, bool trailer, offline_put_fn put, void *arg,
                       uint64_t *bytes, struct errmsg *em)
{
    struct bbolt_writer *w = NULL;
    struct sha256 *sha = trailer ? sha256_new() : NULL;
    struct rows r;
    if (trailer && sha == NULL) return E_NOMEM;
    int rc = rows_open(&r, c, em);
    const struct bbolt_writer_opts wo = {.alloc = offline_db_opts(c->db)->alloc,
                                         .source = &r.source};
    if (rc == 0) rc = bbolt_writer_new(&wo, &w);
    if (rc == 0) rc = plan(w, em);
    if (rc == 0) rc = stream(c, w, sha, put, arg, bytes, em);
    bbolt_writer_free(w);
    rows_close(&r);
    sha256_free(sha);
    return rc;
}

struct file_end {
    const struct disk *disk;
    struct disk_file *file;
    uint64_t at;
};

static int into_file(void *arg, struct bytes piece)
{
    struct file_end *e = arg;
    int rc = e->disk->write(e->disk->arg, e->file, e->at, piece);
    e->at += piece.len;
    return rc;
}

int offline__copy_bbolt(const struct offline__copy *c, const char *path, bool trailer,
                        uint64_t *bytes, struct errmsg *em)
{
    const struct offline_opts *o = offline_db_opts(c->db);
    struct file_end end = {.disk = o->disk};
    struct errmsg why = {{0}};
    uint64_t written = 0;
    int rc = make_file(c, path, &end.file, em);
    if (rc < 0) return rc;
    rc = offline__put_bbolt(c, trailer, into_file, &end, &written, &why);
    if (rc == 0) rc = o->disk->datasync(o->disk->arg, end.file);
    rc = end_file(o, path, end.file, rc, bytes);
    if (rc < 0) errmsg_set(em, "%s: %s", path, why.text[0] != 0 ? why.text : err_text(rc));
    return rc;
}
