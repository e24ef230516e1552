/* The length of the store's file, which is made durable before LMDB writes up to it.
 *
 * ext4 without a journal may write an extent before the inode with the new length. After a power
 * loss, e2fsck then drops that whole extent, with the committed pages in it. The added part is a
 * hole, so it takes no space, and LMDB and all reported sizes go by the last page in use. */
#include "backend/backend_int.h"
#include "base/assert.h"
#include "base/err.h"

enum {
    COPIED_BYTES = 2 * 4096,  /* for changing a row in place: its leaf, and a branch or neighbour */
    SLACK_BYTES = 128 * 1024, /* for the roots and the list of free pages */
    STEP_BYTES_MIN = 512 * 1024,
    STEP_BYTES_MAX = 16 * 1024 * 1024,
    STEP_PART = 4 /* of the store, between those two */
};

/* LMDB does not report how many pages a transaction has taken, so this is a generous estimate. New
 * rows may leave half of a page empty, and no page is copied twice. */
static uint64_t reach_of(const struct backend_tx *tx, uint64_t used)
{
    const uint64_t copied = tx->changed_rows * COPIED_BYTES;
    return used + (copied < used ? copied : used) + 2 * tx->bytes + SLACK_BYTES;
}

static uint64_t step_of(uint64_t used)
{
    const uint64_t step = used / STEP_PART / STEP_BYTES_MIN * STEP_BYTES_MIN;
    if (step < STEP_BYTES_MIN) return STEP_BYTES_MIN;
    return step < STEP_BYTES_MAX ? step : STEP_BYTES_MAX;
}

int backend__lengthen(struct backend_tx *tx, struct errmsg *em)
{
    struct backend_lmdb *b = tx->store;
    const struct disk *d = b->disk;
    struct disk_stat st;
    ASSERT(tx->rows.txn != NULL);
    if (!b->lengthens || !tx->rows.changed) return 0;
    const uint64_t used = backend__used_bytes(b->env);
    const uint64_t reach = reach_of(tx, used);
    if (reach <= b->length_bytes || d->file_stat(d->arg, b->file, &st) < 0) return 0;
    uint64_t length = reach - reach % STEP_BYTES_MIN + STEP_BYTES_MIN + step_of(used);
    /* A very large transaction has written some of its pages already. */
    if (length < st.size_bytes) length = st.size_bytes;
    /* The commit may still fit a full disk or a limit on the size of files. */
    if (d->truncate(d->arg, b->file, length) < 0) return 0;
    const int rc = d->datasync(d->arg, b->file);
    b->length_bytes = rc == 0 ? length : 0;
    if (rc == 0) return 0;
    errmsg_set(em, "backend commit: cannot sync the new length: %s", err_text(rc));
    return E_IO;
}

void backend__shorten(struct backend_lmdb *b)
{
    const struct disk *d = b->disk;
    if (b->length_bytes != 0 && backend__used_bytes(b->env) == b->used_bytes)
        (void)d->truncate(d->arg, b->file, b->used_bytes);
    b->length_bytes = 0;
}
