/* The committed state of the store as a bbolt file: for Maintenance.Snapshot and for followers.
 *
 * An image is one read transaction, which keeps the store from reusing pages while it is open. It
 * belongs to one thread at a time. */
#ifndef RPC_STORE_IMAGE_H
#define RPC_STORE_IMAGE_H

#include "bbolt/bbolt_write.h"
#include "mvcc/replace.h"

/* In the caller's storage, zeroed before use, and not to be moved while it is open. */
struct store_image {
    struct mvcc_hold hold;
    struct backend_read *read;
    struct bbolt_tables tables;
    struct bbolt_writer *writer; /* to be planned and read: bbolt/bbolt_write.h */
};

/* Opens an image of what is committed now. store_image_close() follows, also after an error.
 * Errors: E_NOMEM, and those of the backend. */
int store_image_open(struct store_image *image, struct mvcc *mvcc, const struct alloc *alloc,
                     struct errmsg *em);

/* Returns the writer for the next step, and asserts that the image still has its read transaction,
 * and the hold that keeps a replaced store open for it. */
struct bbolt_writer *store_image_writer(const struct store_image *image);

/* Returns a row of the meta table, valid until the close; empty if there is none. */
struct bytes store_image_meta(const struct store_image *image, const char *name);

void store_image_close(struct store_image *image);

#endif
