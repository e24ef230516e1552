/* The attribute "no copy-on-write" of btrfs; see nocow.h. */
#include "os/nocow.h"

#include <fcntl.h>
#include <linux/fs.h>
#include <linux/magic.h>
#include <sys/ioctl.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <unistd.h>

void nocow_mark_if_empty(const char *path)
{
    struct statfs fs;
    struct stat st;
    int flags = 0;
    if (statfs(path, &fs) != 0 || fs.f_type != BTRFS_SUPER_MAGIC) return;
    int fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (fd < 0) return;
    /* On btrfs, the size of a directory is that of the names in it. */
    if (fstat(fd, &st) == 0 && st.st_size == 0 && ioctl(fd, FS_IOC_GETFLAGS, &flags) == 0) {
        flags |= FS_NOCOW_FL;
        (void)ioctl(fd, FS_IOC_SETFLAGS, &flags);
    }
    (void)close(fd);
}
