/* A ring of batches: one fills, the others are being compressed, and the oldest is built when its
 * place is needed (convert/packer.h). */
#include "convert/packer.h"

#include "backend/row.h"
#include "base/err.h"

enum {
    BATCH_BYTES = 1024 * 1024, /* some milliseconds of zstd; the last row may exceed it */
    BATCHES_MAX = 8            /* by then, reading and building are the limit */
};

struct item {
    size_t key_bytes, value_bytes;
    struct row_head head; /* has ROW_CODEC_NONE unless the row has a body */
};

struct batch {
    struct buf items, rows, bodies;
    struct row_writer writer;
    void *thread;
    int rc;
};

struct convert__packer {
    const struct parallel *parallel;
    struct backend_build *build;
    size_t count, filling;
    bool waiting; /* some batch has rows */
    bool wanted;  /* the one that fills has a row that may shrink */
    struct batch batch[BATCHES_MAX];
};

static size_t item_count(const struct batch *b)
{
    return b->items.len / sizeof(struct item);
}

/* Returns item `i`, and its row, which begins at `*at`. Moves `*at` to the next. */
static struct item *item_at(const struct batch *b, size_t i, size_t *at, struct record *row)
{
    struct item *item = (struct item *)b->items.data + i;
    row->key = bytes_of(b->rows.data + *at, item->key_bytes);
    row->bytes = bytes_of(row->key.data + item->key_bytes, item->value_bytes);
    *at += item->key_bytes + item->value_bytes;
    return item;
}

static void pack(void *arg)
{
    struct batch *b = arg;
    for (size_t i = 0, at = 0; i < item_count(b) && b->rc == 0; i++) {
        struct record row;
        struct item *item = item_at(b, i, &at, &row);
        if (row_may_shrink(TABLE_KEY, row))
            b->rc = row_pack(&b->writer, row.bytes, &item->head, &b->bodies);
    }
}

static void await(const struct convert__packer *p, struct batch *b)
{
    if (b->thread != NULL) p->parallel->join(b->thread);
    b->thread = NULL;
}

static int build(const struct convert__packer *p, struct batch *b, struct errmsg *em)
{
    await(p, b);
    int rc = b->rc;
    for (size_t i = 0, at = 0, body_at = 0; i < item_count(b) && rc == 0; i++) {
        struct record plain;
        const struct row_head *head = &item_at(b, i, &at, &plain)->head;
        if (head->codec == ROW_CODEC_NONE) {
            rc = backend_build_put(p->build, TABLE_KEY, plain.key, plain.bytes, em);
            continue;
        }
        const struct row row = {
            .key = plain.key,
            .value = {.bytes = bytes_of(b->bodies.data + body_at, head->body_bytes),
                      .whole_bytes = head->value_bytes},
            .sum = row_sum(TABLE_KEY, plain.key, head->value_crc)};
        body_at += head->body_bytes;
        rc = backend_build_put_packed(p->build, &row, head, em);
    }
    buf_reset(&b->items);
    buf_reset(&b->rows);
    buf_reset(&b->bodies);
    return rc;
}

/* Starts on the batch that was filling, and empties the oldest. */
static int turn(struct convert__packer *p, struct errmsg *em)
{
    struct batch *b = &p->batch[p->filling];
    if (p->wanted) b->thread = p->parallel->start(pack, b);
    if (p->wanted && b->thread == NULL) pack(b);
    p->wanted = false;
    p->filling = (p->filling + 1) % p->count;
    return build(p, &p->batch[p->filling], em);
}

int convert__packer_flush(struct convert__packer *p, struct errmsg *em)
{
    int rc = 0;
    for (size_t i = 0; p->waiting && i < p->count && rc == 0; i++)
        rc = turn(p, em);
    p->waiting = false;
    return rc;
}

int convert__packer_put(struct convert__packer *p, enum table t, struct bytes key,
                        struct bytes value, struct errmsg *em)
{
    const bool shrinks = row_may_shrink(t, (struct record){key, value});
    if (t != TABLE_KEY || (!shrinks && !p->waiting)) {
        int rc = convert__packer_flush(p, em);
        return rc < 0 ? rc : backend_build_put(p->build, t, key, value, em);
    }
    struct batch *b = &p->batch[p->filling];
    const struct item item = {.key_bytes = key.len, .value_bytes = value.len};
    int rc = buf_put_bytes(&b->rows, key);
    if (rc == 0) rc = buf_put_bytes(&b->rows, value);
    if (rc == 0) rc = buf_put(&b->items, &item, sizeof item);
    p->waiting = true;
    p->wanted |= shrinks;
    return rc < 0 || b->rows.len + b->items.len < BATCH_BYTES ? rc : turn(p, em);
}

int convert__packer_new(const struct parallel *parallel, struct backend_build *build,
                        struct backend_encoding encoding, enum backend_effort effort,
                        struct convert__packer **out)
{
    struct convert__packer *p = alloc_zero(parallel->alloc, sizeof *p);
    if (p == NULL) return E_NOMEM;
    const size_t wanted = (size_t)parallel->cores() + 2; /* one fills, and one is built */
    p->parallel = parallel;
    p->build = build;
    p->count = wanted < BATCHES_MAX ? wanted : BATCHES_MAX;
    for (struct batch *b = p->batch; b < p->batch + p->count; b++) {
        buf_init(&b->items, parallel->alloc, INT32_MAX);
        buf_init(&b->rows, parallel->alloc, INT32_MAX);
        buf_init(&b->bodies, parallel->alloc, INT32_MAX);
        row_writer_init(&b->writer, parallel->alloc, encoding);
        b->writer.effort = effort;
    }
    *out = p;
    return 0;
}

void convert__packer_free(struct convert__packer *p)
{
    if (p == NULL) return;
    for (struct batch *b = p->batch; b < p->batch + p->count; b++) {
        await(p, b);
        buf_deinit(&b->items);
        buf_deinit(&b->rows);
        buf_deinit(&b->bodies);
        row_writer_deinit(&b->writer);
    }
    alloc_free(p->parallel->alloc, p, sizeof *p);
}
