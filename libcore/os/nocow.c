/* The attribute "no copy-on-write" of btrfs; see nocow.h. */
#include "os/nocow.h"

#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

/* Returns a descriptor, or -1 after an error and on other file systems. */
static int open_on_btrfs(const char *path, int flags)
{
    struct statfs fs;
    if (statfs(path, &fs) != 0 || fs.f_type != BTRFS_SUPER_MAGIC) return -1;
    return open(path, O_RDONLY | O_CLOEXEC | flags);
}

bool nocow_is_missing(const char *path)
{
    int flags = 0;
    int fd = open_on_btrfs(path, 0);
    if (fd < 0) return false;
    const bool marked = ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0 && (flags & FS_NOCOW_FL) != 0;
    (void)close(fd);
    return !marked;
}

void nocow_mark_if_empty(const char *path)
{
    struct stat st;
    int flags = 0;
    int fd = open_on_btrfs(path, O_DIRECTORY);
    if (fd < 0) return;
    /* On btrfs, the size of a directory is that of the names in it. */
    if (fstat(fd, &st) == 0 && st.st_size == 0 && ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0) {
        flags |= FS_NOCOW_FL;
        (void)ioctl(fd, FS_IOC_SETFLAGS, &flags);
    }
    (void)close(fd);
}
