/* Writes a store as bbolt: one pass that validates, one that plans, and one that writes. */
#include "base/assert.h"
#include "base/err.h"
#include "bbolt/bbolt.h"
#include "convert/check.h"
#include "convert/convert_int.h"

enum { STREAM_BYTES = 1 << 20, ROWS_PER_STEP = 4096 };

/* The source's rows with those left out that are to go. */
struct rows {
    const struct convert_copy *c;
    struct convert__expected *expected;
    struct convert_result *result;
    struct bbolt_tables tables;
    struct bbolt_source source;
    struct bbolt_writer_opts writer;
    struct backend_read *read;
    size_t table;
    uint64_t row; /* of that table */
};

static int rows_rewind(void *arg, size_t bucket, struct errmsg *em)
{
    struct rows *r = arg;
    r->table = bucket;
    convert__expect_again(r->expected, (enum table)bucket);
    r->row = r->result->row_count[bucket] = 0;
    return r->tables.source.rewind(&r->tables, bucket, em);
}

static int rows_next(void *arg, struct bytes *key, struct bytes *value, struct errmsg *em)
{
    struct rows *r = arg;
    do {
        int rc = r->tables.source.next(&r->tables, key, value, em);
        if (rc < 0) return rc;
        if (!r->tables.lengths_only)
            convert__expect(r->expected, (enum table)r->table, *key, *value);
    } while (r->table == TABLE_KEY && convert__drops(r->c, r->row++));
    r->result->row_count[r->table]++;
    return 0;
}

static int rows_open(struct rows *r, struct errmsg *em)
{
    static const struct convert_scan validate = {.for_copy = true};
    const struct convert_copy *c = r->c;
    const struct backend *b = &c->from->face;
    int rc = c->from->copyable ? 0 : convert_scan(c->from, &validate, em);
    if (rc == 0) rc = b->read_begin(b->arg, &r->read, em);
    if (rc < 0) return rc;
    bbolt_tables_init(&r->tables, b, r->read);
    r->tables.overlay = c->overlay;
    r->tables.overlay_count = c->overlay_count;
    r->source = r->tables.source;
    r->source.rewind = rows_rewind;
    r->source.next = rows_next;
    r->source.arg = r;
    r->writer = (struct bbolt_writer_opts){.alloc = c->from->o->alloc, .source = &r->source};
    return 0;
}

static void rows_close(struct rows *r)
{
    bbolt_tables_deinit(&r->tables);
    r->c->from->face.read_end(r->read);
}

/* --- as a stream ------------------------------------------------------------------------------ */

struct sink {
    convert_put_fn put;
    void *arg;
    void *digest; /* NULL without a trailer */
};

static int pour(struct rows *r, struct bbolt_writer *w, const struct sink *to, struct errmsg *em)
{
    const struct convert_opts *o = r->c->from->o;
    uint8_t *piece = alloc_new(o->alloc, STREAM_BYTES);
    int rc = piece == NULL ? E_NOMEM : 1;
    while (rc > 0)
        rc = bbolt_writer_plan(w, ROWS_PER_STEP, em);
    while (rc == 0) {
        size_t got = 0;
        rc = bbolt_writer_read(w, piece, STREAM_BYTES, &got, em);
        if (rc < 0 || got == 0) break;
        if (to->digest != NULL) r->c->trailer->put(to->digest, bytes_of(piece, got));
        rc = to->put(to->arg, bytes_of(piece, got));
        r->result->bytes += got;
        if (rc == 0 && o->progress != NULL)
            rc = o->progress(o->arg, r->result->bytes, bbolt_writer_bytes(w));
    }
    alloc_free(o->alloc, piece, STREAM_BYTES);
    return rc;
}

static int stream(struct rows *r, struct errmsg *em, convert_put_fn put, void *arg)
{
    const struct convert_digest *trailer = r->c->trailer;
    const struct sink to = {put, arg, trailer != NULL ? trailer->begin() : NULL};
    struct bbolt_writer *w = NULL;
    uint8_t digest[BBOLT_SHA256_BYTES];
    if (trailer != NULL && to.digest == NULL) return E_NOMEM;
    int rc = bbolt_writer_new(&r->writer, &w);
    if (rc == 0) rc = pour(r, w, &to, em);
    bbolt_writer_free(w);
    if (trailer == NULL) return rc;
    trailer->end(to.digest, digest);
    r->result->bytes += sizeof digest;
    return rc < 0 ? rc : put(arg, bytes_of(digest, sizeof digest));
}

int convert_copy_out(const struct convert_copy *c, struct convert_result *result, struct errmsg *em,
                     convert_put_fn put, void *arg)
{
    ASSERT(c->to_bbolt);
    struct convert_result counted = {.bytes = 0};
    struct rows r = {.c = c, .result = &counted};
    int rc = rows_open(&r, em);
    if (rc < 0) return rc;
    rc = stream(&r, em, put, arg);
    rows_close(&r);
    if (rc == 0 && result != NULL) *result = counted;
    return rc;
}

/* --- into a file ------------------------------------------------------------------------------ */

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

/* A trailer shows that the file is whole. Without one, the meta pages are written last. */
int convert__fill_bbolt(const struct convert_copy *c, struct disk_file *file,
                        struct convert__expected *expected, struct convert_result *result,
                        struct convert__faults *why)
{
    const struct convert_opts *o = c->from->o;
    struct rows r = {.c = c, .expected = expected, .result = result};
    struct disk_stat st;
    int rc = rows_open(&r, &why->source);
    if (rc < 0) return rc;
    if (c->trailer == NULL) {
        rc = bbolt_write_file(&r.writer, o->disk, file, o->progress, o->arg, &why->target);
    } else {
        rc = stream(&r, &why->target, into_file, &(struct file_end){o->disk, file, 0});
        if (rc == 0) rc = o->disk->datasync(o->disk->arg, file);
    }
    rows_close(&r);
    if (rc == 0) rc = o->disk->file_stat(o->disk->arg, file, &st);
    if (rc == 0) result->bytes = st.size_bytes;
    return rc;
}
