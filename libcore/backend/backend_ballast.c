/* The ballast: a file that is only there to be removed; see backend.h. */
#include "backend/backend.h"
#include "base/assert.h"
#include "base/err.h"

enum { PIECES_MAX = 32 /* so that a size far above the disk's fails before the disk is full */ };

static int fail(int rc, const char *path, struct errmsg *em)
{
    if (rc < 0) errmsg_set(em, "%s: %s", path, err_text(rc));
    return rc;
}

/* btrfs frees an allocation only as a whole, so a ballast of one piece would give nothing back
 * until its last byte was gone. */
static int grow(const struct disk *disk, struct disk_file *f, uint64_t from, uint64_t to)
{
    ASSERT(from <= to);
    uint64_t piece = BACKEND_BALLAST_PIECE_BYTES;
    while ((to - from) / piece > PIECES_MAX)
        piece *= 2;
    uint64_t size = from;
    int rc;
    do {
        size += piece - size % piece;
        rc = disk->allocate(disk->arg, f, size < to ? size : to);
    } while (rc == 0 && size < to);
    if (rc < 0) (void)disk->truncate(disk->arg, f, from);
    return rc;
}

int backend_ballast_resize(const struct disk *disk, const char *path, uint64_t bytes,
                           struct errmsg *em)
{
    ASSERT(path != NULL);
    struct disk_stat st;
    struct disk_file *f = NULL;
    int rc = disk->open(disk->arg, path, DISK_WRITE | DISK_CREATE, 0600, &f);
    if (rc < 0) return fail(rc, path, em);
    rc = disk->file_stat(disk->arg, f, &st);
    if (rc == 0 && bytes < st.size_bytes)
        rc = disk->truncate(disk->arg, f, bytes);
    else if (rc == 0)
        rc = grow(disk, f, st.size_bytes, bytes);
    disk->close(disk->arg, f);
    return fail(rc, path, em);
}
