/* Keeping the owner of a member's files; see owner.h. */
#include "os/owner.h"

#include <errno.h>
#include <sys/stat.h>

#include "base/err.h"
#include "os/disk.h"

static int compare(const struct stat *own, const char *like)
{
    struct stat old;
    if (stat(like, &old) != 0) return err_from_errno(errno);
    return old.st_uid == own->st_uid || old.st_uid == 0 ? 0 : E_ACCES;
}

static int own_like(void *arg, struct disk_file *f, const char *like)
{
    struct stat own;
    const int rc = os_disk()->own_like(arg, f, like);
    if (rc < 0) return rc;
    return fstat(os_disk_fd(f), &own) == 0 ? compare(&own, like) : err_from_errno(errno);
}

void owner_insist(struct disk *d)
{
    d->own_like = own_like;
}

int owner_check(const char *path, const char *like)
{
    struct stat own;
    return stat(path, &own) == 0 ? compare(&own, like) : err_from_errno(errno);
}
