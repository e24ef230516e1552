/* The ballast: a file that is only there to be removed; see backend.h. */
#include "backend/backend.h"
#include "base/assert.h"
#include "base/err.h"

static int fail(int rc, const char *path, struct errmsg *em)
{
    if (rc < 0) errmsg_set(em, "%s: %s", path, err_text(rc));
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
        rc = disk->allocate(disk->arg, f, bytes);
    disk->close(disk->arg, f);
    return fail(rc, path, em);
}
