/* Writes what a store holds into a new file of either kind, with some rows put over it or left out. Inside of the module.
 *
 * The source has been scanned before, so what is read here is sound. The new file is written once, front to back, and is durable at
 * the end; it gets its name from whoever made it. */
#ifndef OFFLINE_DB_COPY_H
#define OFFLINE_DB_COPY_H

#include "backend/encoding.h"
#include "bbolt/bbolt_write.h"
#include "offline/db_file.h"

/* Takes the next piece of a file; 0, or an error that ends the copying. Borrows it. */
typedef int (*offline_put_fn)(void *arg, struct bytes piece);

struct offline__copy {
    struct offline_db *db;
    /* Rows put in place of (or beside) the store's: as in bbolt_write.h. Borrowed. */
    const struct bbolt_overlay *overlay;
    size_t overlay_count;
    /* Rows of `key` that are left out: a bit for each of the first `drop_rows`, in their order. NULL: none. Borrowed. */
    const uint8_t *drop;
    uint64_t drop_rows;
    uint32_t mode; /* of the new file, whatever the umask; 0: 0600 less the umask */
    enum backend_encoding encoding; /* of a new LMDB file */
    bool converts;                  /* a store that is replaced may change its format */
};

/* Makes `path`, which must not exist, and syncs it, but not its folder. On an error it is deleted again.
 * `*bytes` (may be NULL) is its size. */
int offline__copy_lmdb(const struct offline__copy *c, const char *path, uint64_t *bytes,
                       struct errmsg *em);
/* `trailer`: with the SHA-256 behind it, as `snapshot save` writes it. */
int offline__copy_bbolt(const struct offline__copy *c, const char *path, bool trailer,
                        uint64_t *bytes, struct errmsg *em);
/* The same bytes, handed to `put` in order instead; an error of `put` ends it and is returned. */
int offline__put_bbolt(const struct offline__copy *c, bool trailer, offline_put_fn put, void *arg,
                       uint64_t *bytes, struct errmsg *em);

#endif
