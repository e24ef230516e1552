/* A bbolt file that is arriving becomes a store (convert/convert_stream.h). */
#include "convert/convert_stream.h"

#include "backend/build.h"
#include "base/err.h"
#include "convert/convert_int.h"
#include "wal/wal_fs.h"

enum { FILE_MODE = 0600 };

struct target {
    struct backend_build *build;
    const struct bbolt_stream *stream;
    const struct convert_opts *o;
    struct errmsg why;
};

static int put_row(void *arg, enum table t, struct bytes key, struct bytes value)
{
    struct target *target = arg;
    backend_build_set_effort(target->build,
                             convert__effort(target->o, bbolt_stream_total_bytes(target->stream)));
    return backend_build_put(target->build, t, key, value, &target->why);
}

static int fill(const struct convert_opts *o, struct target *target, convert_piece_fn next)
{
    struct bbolt_stream *stream = NULL;
    struct bytes piece;
    int rc = bbolt_stream_new(o->alloc, &stream, put_row, target);
    target->stream = stream;
    while (rc == 0) {
        rc = next(o->arg, bbolt_stream_held_bytes(stream), &piece);
        if (rc < 0 || piece.len == 0) break;
        rc = bbolt_stream_put(stream, piece, &target->why);
    }
    if (rc == 0) rc = bbolt_stream_end(stream, &target->why);
    bbolt_stream_free(stream);
    return rc < 0 ? rc : backend_build_end(target->build, &target->why);
}

int convert_stream_to_lmdb(const struct convert_opts *o, const char *to, struct errmsg *em,
                           convert_piece_fn next)
{
    const unsigned flags = DISK_WRITE | DISK_CREATE | DISK_EXCLUSIVE | DISK_STREAM |
                           (o->paced ? DISK_PACED : 0);
    struct disk_file *file = NULL;
    struct target target = {.o = o};
    int rc = o->disk->open(o->disk->arg, to, flags, FILE_MODE, &file);
    if (rc < 0) return wal_fs_fail(em, rc, "create", to);
    rc = backend_build_new(o->alloc, o->disk, file, o->encoding, &target.build);
    if (rc == 0) rc = fill(o, &target, next);
    backend_build_free(target.build);
    o->disk->close(o->disk->arg, file);
    if (rc < 0)
        errmsg_set(em, "%s: %s", to, target.why.text[0] != '\0' ? target.why.text : err_text(rc));
    return rc;
}
