/* Batches of rows for several cores (convert/ring.h). */
#include "convert/ring.h"

#include "base/err.h"

enum { BATCH_BYTES = 1024 * 1024 }; /* some milliseconds of work; the last row may exceed it */

struct item {
    size_t key_bytes, value_bytes;
    struct row_head head;
};

bool convert__batch_next(const struct convert__batch *b, struct convert__place *at)
{
    if (at->index == b->items.len / sizeof(struct item)) return false;
    struct item *item = (struct item *)b->items.data + at->index++;
    at->row.key = bytes_of(b->rows.data + at->offset, item->key_bytes);
    at->row.bytes = bytes_of(at->row.key.data + item->key_bytes, item->value_bytes);
    at->offset += item->key_bytes + item->value_bytes;
    at->head = &item->head;
    return true;
}

void convert__verify_batch(void *batch)
{
    struct convert__batch *b = batch;
    for (struct convert__place at = {0}; b->rc == 0 && convert__batch_next(b, &at);) {
        struct bytes value;
        b->reader.head = *at.head;
        b->rc = row_expand_body(&b->reader, at.row.bytes, &value);
        if (b->rc == E_CORRUPT) (void)row_damaged(TABLE_KEY, at.row, ROW_UNREADABLE, &b->why);
    }
    row_reader_trim(&b->reader);
}

static void await(const struct convert__ring *r, struct convert__batch *b)
{
    if (b->thread != NULL) r->parallel->join(b->thread);
    b->thread = NULL;
}

static int collect(const struct convert__ring *r, struct convert__batch *b, struct errmsg *em)
{
    await(r, b);
    int rc = b->rc;
    if (rc < 0 && b->why.text[0] != '\0') errmsg_set(em, "%s", b->why.text);
    if (rc == 0 && r->collect != NULL) rc = r->collect(r->arg, b, em);
    buf_reset(&b->items);
    buf_reset(&b->rows);
    buf_reset(&b->bodies);
    return rc;
}

/* Starts on the batch that was filling, and empties the oldest. */
static int turn(struct convert__ring *r, struct errmsg *em)
{
    struct convert__batch *b = &r->batch[r->filling];
    if (b->wanted && r->parallel != NULL) b->thread = r->parallel->start(r->work, b);
    if (b->wanted && b->thread == NULL) r->work(b);
    b->wanted = false;
    r->filling = (r->filling + 1) % r->count;
    return collect(r, &r->batch[r->filling], em);
}

int convert__ring_flush(struct convert__ring *r, struct errmsg *em)
{
    int rc = 0;
    for (size_t i = 0; r->waiting && i < r->count && rc == 0; i++)
        rc = turn(r, em);
    r->waiting = false;
    return rc;
}

int convert__ring_put(struct convert__ring *r, struct record row, const struct row_head *head,
                      bool wanted, struct errmsg *em)
{
    struct convert__batch *b = &r->batch[r->filling];
    const struct item item = {row.key.len, row.bytes.len, *head};
    int rc = buf_put_bytes(&b->rows, row.key);
    if (rc == 0) rc = buf_put_bytes(&b->rows, row.bytes);
    if (rc == 0) rc = buf_put(&b->items, &item, sizeof item);
    r->waiting = true;
    b->wanted |= wanted;
    return rc < 0 || b->rows.len + b->items.len < BATCH_BYTES ? rc : turn(r, em);
}

void convert__ring_init(struct convert__ring *r, const struct alloc *alloc)
{
    r->count = 1;
    if (r->parallel != NULL) {
        const size_t wanted = (size_t)r->parallel->cores() + 2; /* one fills, one is collected */
        r->count = wanted < CONVERT__BATCHES_MAX ? wanted : CONVERT__BATCHES_MAX;
        alloc = r->parallel->alloc;
    }
    for (struct convert__batch *b = r->batch; b < r->batch + r->count; b++) {
        buf_init(&b->items, alloc, INT32_MAX);
        buf_init(&b->rows, alloc, INT32_MAX);
        buf_init(&b->bodies, alloc, INT32_MAX);
        row_writer_init(&b->writer, alloc, (struct backend_encoding){0});
        row_reader_init(&b->reader, alloc);
    }
}

void convert__ring_deinit(struct convert__ring *r)
{
    for (struct convert__batch *b = r->batch; b < r->batch + r->count; b++) {
        await(r, b);
        buf_deinit(&b->items);
        buf_deinit(&b->rows);
        buf_deinit(&b->bodies);
        row_writer_deinit(&b->writer);
        row_reader_deinit(&b->reader);
    }
}
