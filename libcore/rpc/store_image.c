/* An image of the store (rpc/store_image.h). */
#include "rpc/store_image.h"

#include "base/assert.h"
#include "base/err.h"
#include "mvcc/compact.h"

/* Upstream takes a missing auth revision for 1 at a start, but for 0 in a leader's snapshot, and
 * then accepts requests that the other members refuse. */
static void supply_auth_revision(struct store_image *image)
{
    static const uint8_t key[] = MVCC_AUTH_REVISION_KEY;
    static const uint8_t first[] = MVCC_AUTH_REVISION_FIRST;
    static const struct bbolt_overlay row = {
        TABLE_AUTH, {key, sizeof key - 1}, {first, MVCC_AUTH_REVISION_BYTES}};
    struct bytes stored;
    if (image->hold.backend->get(image->read, row.table, row.key, &stored) != E_NOTFOUND) return;
    image->tables.overlay = &row;
    image->tables.overlay_count = 1;
}

int store_image_open(struct store_image *image, struct mvcc *mvcc, const struct alloc *alloc,
                     struct errmsg *em)
{
    int rc = mvcc_hold_open(mvcc, &image->hold);
    if (rc < 0) return rc;
    const struct backend *b = image->hold.backend;
    rc = b->read_begin(b->arg, &image->read, em);
    if (rc < 0) return rc;
    bbolt_tables_init(&image->tables, b, image->read);
    supply_auth_revision(image);
    const struct bbolt_writer_opts o = {.alloc = alloc, .source = &image->tables.source};
    return bbolt_writer_new(&o, &image->writer);
}

struct bbolt_writer *store_image_writer(const struct store_image *image)
{
    ASSERT(image->read != NULL);
    ASSERT(image->hold.pin != NULL);
    return image->writer;
}

struct bytes store_image_meta(const struct store_image *image, const char *name)
{
    struct bytes value;
    int rc = image->hold.backend->get(image->read, TABLE_META, bytes_str(name), &value);
    return rc == 0 ? value : BYTES_EMPTY;
}

void store_image_close(struct store_image *image)
{
    bbolt_writer_free(image->writer);
    if (image->read != NULL) {
        bbolt_tables_deinit(&image->tables);
        image->hold.backend->read_end(image->read);
    }
    mvcc_hold_close(&image->hold);
    *image = (struct store_image){.read = NULL};
}
