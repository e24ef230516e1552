/* A row stream that is arriving becomes a store (convert/convert_stream.h). */
#include "convert/convert_stream.h"

#include "backend/build.h"
#include "base/err.h"
#include "convert/packer.h"
#include "convert/ring.h"
#include "wal/wal_fs.h"

enum { FILE_MODE = 0600 };

struct target {
    const struct convert_opts *o;
    struct row_stream_reader reader;
    struct backend_build *build; /* compresses nothing */
    /* The rows go through one of these three. Each verifies the compressed ones. */
    struct convert__ring verifier;
    struct convert__packer *packer; /* NULL until needed */
    struct row_reader expander;
    struct errmsg why;
};

static int put_plain(struct target *target, enum table t, struct record row)
{
    return backend_build_put(target->build, t, row.key, row.bytes, &target->why);
}

static int put_as_stored(struct target *target, const struct row *row, const struct row_head *head)
{
    const struct record rec = {row->key, row->value.bytes};
    const int rc = backend_build_put_packed(target->build, row, head, &target->why);
    return rc < 0 ? rc : convert__ring_put(&target->verifier, rec, head, true, &target->why);
}

static int put_expanded(struct target *target, struct record rec, const struct row_head *head)
{
    struct bytes value;
    target->expander.head = *head;
    const int rc = row_expand_body(&target->expander, rec.bytes, &value);
    if (rc == E_CORRUPT) return row_damaged(TABLE_KEY, rec, ROW_UNREADABLE, &target->why);
    return rc < 0 ? rc : put_plain(target, TABLE_KEY, (struct record){rec.key, value});
}

/* The store's size is not known before its end, and only dense rows are sure to fit the quota if
 * any do. */
static int put_densely(struct target *target, enum table t, const struct row *row,
                       const struct row_head *head)
{
    const struct convert_opts *o = target->o;
    const struct convert__packing how = {
        {BACKEND_FORMAT_MAX, o->compression}, BACKEND_DENSE, BACKEND_DENSE};
    if (target->packer == NULL && convert__packer_new(o, target->build, how, &target->packer) < 0)
        return E_NOMEM;
    if (head != NULL) return convert__packer_put_packed(target->packer, row, head, &target->why);
    return convert__packer_put(target->packer, t, row->key, row->value.bytes, &target->why);
}

static int put_row(void *arg, enum table t, const struct row *row, const struct row_head *head)
{
    struct target *target = arg;
    const struct convert_opts *o = target->o;
    const struct row_stream_settings sender = target->reader.sender;
    const struct record rec = {row->key, row->value.bytes};
    const bool suits = sender.compression == o->compression && sender.dense_bytes <= o->dense_bytes;
    if (!suits && o->compression != BACKEND_COMPRESSION_NONE)
        return put_densely(target, t, row, head);
    if (head == NULL) return put_plain(target, t, rec);
    return suits ? put_as_stored(target, row, head) : put_expanded(target, rec, head);
}

static int read_rows(struct target *target, convert_piece_fn next)
{
    const struct tally *built = NULL;
    struct bytes piece;
    int rc = 0;
    while (rc == 0) {
        rc = next(target->o->arg, target->reader.held.len, &piece);
        if (rc < 0 || piece.len == 0) break;
        rc = row_stream_read(&target->reader, piece, &target->why);
    }
    if (rc == 0) rc = convert__ring_flush(&target->verifier, &target->why);
    if (rc == 0 && target->packer != NULL) rc = convert__packer_flush(target->packer, &target->why);
    if (rc == 0) rc = backend_build_tally(target->build, &built, &target->why);
    return rc < 0 ? rc : row_stream_read_end(&target->reader, built, &target->why);
}

static int fill_from_rows(struct target *target, convert_piece_fn next)
{
    const struct convert_opts *o = target->o;
    target->verifier.parallel = o->parallel;
    target->verifier.work = convert__verify_batch;
    convert__ring_init(&target->verifier, o->alloc);
    row_reader_init(&target->expander, o->alloc);
    row_stream_reader_init(&target->reader, o->alloc, put_row, target);
    const int rc = read_rows(target, next);
    if (rc == E_CORRUPT || rc == E_PROTO)
        errmsg_prefix(&target->why, "the received store is damaged");
    row_stream_reader_deinit(&target->reader);
    row_reader_deinit(&target->expander);
    convert__packer_free(target->packer);
    convert__ring_deinit(&target->verifier);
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
