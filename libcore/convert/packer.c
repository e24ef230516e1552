/* Compresses rows in a ring of batches, and builds from the oldest (convert/packer.h). */
#include "convert/packer.h"

#include "backend/row_again.h"
#include "base/err.h"
#include "convert/ring.h"

struct convert__packer {
    const struct alloc *alloc;
    struct backend_build *build;
    struct convert__ring ring; /* a head has ROW_CODEC_NONE unless its row has a body */
};

/* Appends the smaller of a compressed row's old and new body. */
static int pack_again(struct convert__batch *b, const struct convert__place *at)
{
    const size_t start = b->bodies.len;
    const int rc = row_pack_again(&b->writer, &b->reader, at->row.bytes, at->head, &b->bodies);
    if (rc == E_CORRUPT) return row_damaged(TABLE_KEY, at->row, ROW_UNREADABLE, &b->why);
    return rc < 0 || b->bodies.len > start ? rc : buf_put_bytes(&b->bodies, at->row.bytes);
}

static void pack(void *arg)
{
    struct convert__batch *b = arg;
    for (struct convert__place at = {0}; b->rc == 0 && convert__batch_next(b, &at);) {
        if (at.head->codec != ROW_CODEC_NONE)
            b->rc = pack_again(b, &at);
        else if (row_may_shrink(TABLE_KEY, at.row))
            b->rc = row_pack(&b->writer, at.row.bytes, at.head, &b->bodies);
    }
    row_reader_trim(&b->reader);
}

static int build_batch(void *arg, struct convert__batch *b, struct errmsg *em)
{
    const struct convert__packer *p = arg;
    size_t body_at = 0;
    int rc = 0;
    for (struct convert__place at = {0}; rc == 0 && convert__batch_next(b, &at);) {
        const struct row_head *head = at.head;
        if (head->codec == ROW_CODEC_NONE) {
            rc = backend_build_put(p->build, TABLE_KEY, at.row.key, at.row.bytes, em);
            continue;
        }
        const struct row row =
            row_of_body(at.row.key, head, bytes_of(b->bodies.data + body_at, head->body_bytes));
        body_at += head->body_bytes;
        rc = backend_build_put_packed(p->build, &row, head, em);
    }
    return rc;
}

int convert__packer_flush(struct convert__packer *p, struct errmsg *em)
{
    return convert__ring_flush(&p->ring, em);
}

int convert__packer_put(struct convert__packer *p, enum table t, struct bytes key,
                        struct bytes value, struct errmsg *em)
{
    const struct record row = {key, value};
    const bool shrinks = row_may_shrink(t, row);
    if (t != TABLE_KEY || (!shrinks && !p->ring.waiting)) {
        int rc = convert__packer_flush(p, em);
        return rc < 0 ? rc : backend_build_put(p->build, t, key, value, em);
    }
    return convert__ring_put(&p->ring, row, &(struct row_head){0}, shrinks, em);
}

int convert__packer_put_packed(struct convert__packer *p, const struct row *row,
                               const struct row_head *head, struct errmsg *em)
{
    return convert__ring_put(&p->ring, (struct record){row->key, row->value.bytes}, head, true, em);
}

int convert__packer_new(const struct convert_opts *o, struct backend_build *build,
                        struct convert__packing how, struct convert__packer **out)
{
    const struct alloc *alloc = o->parallel != NULL ? o->parallel->alloc : o->alloc;
    struct convert__packer *p = alloc_zero(alloc, sizeof *p);
    if (p == NULL) return E_NOMEM;
    p->alloc = alloc;
    p->build = build;
    p->ring.parallel = o->parallel;
    p->ring.work = pack;
    p->ring.collect = build_batch;
    p->ring.arg = p;
    convert__ring_init(&p->ring, alloc);
    for (size_t i = 0; i < p->ring.count; i++) {
        p->ring.batch[i].writer.encoding = how.encoding;
        p->ring.batch[i].writer.effort = how.effort;
        p->ring.batch[i].writer.retry_effort = how.retry_effort;
    }
    *out = p;
    return 0;
}

void convert__packer_free(struct convert__packer *p)
{
    if (p == NULL) return;
    convert__ring_deinit(&p->ring);
    alloc_free(p->alloc, p, sizeof *p);
}
