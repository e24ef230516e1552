/* A row stream that is arriving becomes a store (convert/convert_stream.h). */
#include "convert/convert_stream.h"

#include "backend/build.h"
#include "base/err.h"
#include "convert/ring.h"
#include "wal/wal_fs.h"

enum { FILE_MODE = 0600 };

struct target {
    struct backend_build *build;
    struct convert__ring *verifier;
    const struct convert_opts *o;
    struct errmsg why;
};

static int put_stored_row(void *arg, enum table t, const struct row *row,
                          const struct row_head *head)
{
    struct target *target = arg;
    const struct record rec = {row->key, row->value.bytes};
    if (head == NULL) return backend_build_put(target->build, t, rec.key, rec.bytes, &target->why);
    const int rc = backend_build_put_packed(target->build, row, head, &target->why);
    return rc < 0 ? rc : convert__ring_put(target->verifier, rec, head, true, &target->why);
}

static int fill_from_rows(struct target *target, convert_piece_fn next)
{
    const struct convert_opts *o = target->o;
    struct convert__ring verifier = {.parallel = o->parallel, .work = convert__verify_batch};
    struct row_stream_reader reader;
    const struct tally *built = NULL;
    struct bytes piece;
    int rc = 0;
    convert__ring_init(&verifier, o->alloc);
    row_stream_reader_init(&reader, o->alloc, put_stored_row, target);
    target->verifier = &verifier;
    while (rc == 0) {
        rc = next(o->arg, reader.held.len, &piece);
        if (rc < 0 || piece.len == 0) break;
        rc = row_stream_read(&reader, piece, &target->why);
    }
    if (rc == 0) rc = convert__ring_flush(&verifier, &target->why);
    if (rc == 0) rc = backend_build_tally(target->build, &built, &target->why);
    if (rc == 0) rc = row_stream_read_end(&reader, built, &target->why);
    if (rc == E_CORRUPT || rc == E_PROTO)
        errmsg_prefix(&target->why, "the received store is damaged");
    target->verifier = NULL;
    row_stream_reader_deinit(&reader);
    convert__ring_deinit(&verifier);
    return rc;
}

int convert_rows_to_lmdb(const struct convert_opts *o, const char *to, struct errmsg *em,
                         convert_piece_fn next)
{
    const unsigned flags = DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE | DISK_STREAM |
                           (o->paced ? DISK_PACED : 0);
    struct disk_file *file = NULL;
    struct target target = {.o = o};
    int rc = o->disk->open(o->disk->arg, to, flags, FILE_MODE, &file);
    if (rc < 0) return wal_fs_fail(em, rc, "create", to);
    const struct backend_encoding encoding = {BACKEND_FORMAT_MAX, BACKEND_COMPRESSION_NONE};
    rc = backend_build_new(o->alloc, o->disk, file, encoding, &target.build);
    if (rc == 0) rc = fill_from_rows(&target, next);
    if (rc == 0) rc = backend_build_end(target.build, &target.why);
    backend_build_free(target.build);
    o->disk->close(o->disk->arg, file);
    if (rc < 0)
        errmsg_set(em, "%s: %s", to, target.why.text[0] != '\0' ? target.why.text : err_text(rc));
    return rc;
}
