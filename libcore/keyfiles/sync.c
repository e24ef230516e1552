/* Syncing the changes of an export; see sync.h. */
#include "keyfiles/sync.h"

#include <errno.h>
#include <fcntl.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/err.h"
#include "os/optional.h"

void keyfiles_sync_init(struct keyfiles_sync *s)
{
    const size_t share = (size_t)sysconf(_SC_OPEN_MAX) / 4;
    *s = (struct keyfiles_sync){.count_max = KEYFILES_SYNC_HELD_MAX};
    if (share < s->count_max) s->count_max = share;
}

void keyfiles_sync_reset(struct keyfiles_sync *s)
{
    while (s->count > 0)
        (void)close(s->held[--s->count].fd);
    s->by_device = s->has_unreadable = false;
}

static bool covers(const struct keyfiles_sync *s, dev_t device, ino_t inode)
{
    for (const struct keyfiles_held *h = s->held; h < s->held + s->count; h++) {
        if (h->device == device && (s->by_device || h->inode == inode)) return true;
    }
    return false;
}

/* Keeps the oldest descriptor of each, since syncfs() reports the errors since that was opened. */
static void reduce_to_devices(struct keyfiles_sync *s)
{
    const size_t count = s->count;
    s->by_device = true;
    s->count = 0;
    for (size_t i = 0; i < count; i++) {
        const struct keyfiles_held h = s->held[i];
        if (covers(s, h.device, h.inode)) {
            (void)close(h.fd);
        } else {
            s->held[s->count++] = h;
        }
    }
}

int keyfiles_sync_add(struct keyfiles_sync *s, int fd)
{
    struct stat st;
    if (fstat(fd, &st) < 0) return err_from_errno(errno);
    if (covers(s, st.st_dev, st.st_ino)) return 0;
    const int own = S_ISDIR(st.st_mode) ? openat(fd, ".", O_RDONLY | O_CLOEXEC)
                                        : fcntl(fd, F_DUPFD_CLOEXEC, 0);
    s->has_unreadable |= own < 0 && errno == EACCES;
    if (own < 0) return errno == EACCES || errno == ENOENT ? 0 : err_from_errno(errno);
    s->held[s->count++] = (struct keyfiles_held){own, st.st_dev, st.st_ino};
    if (s->count >= s->count_max) reduce_to_devices(s);
    return s->count >= s->count_max ? keyfiles_sync_run(s) : 0;
}

int keyfiles_sync_run(struct keyfiles_sync *s)
{
    int rc = 0;
    if (s->has_unreadable) sync();
    /* With all writes under way, a file system commits its journal once for them. */
    for (size_t i = 0; i < s->count && optional_is_safe(OPTIONAL_SYNC_FILE_RANGE); i++)
        (void)sync_file_range(s->held[i].fd, 0, 0, SYNC_FILE_RANGE_WRITE);
    for (size_t i = 0; i < s->count && rc == 0; i++) {
        const int fd = s->held[i].fd;
        if ((s->by_device ? syncfs(fd) : fsync(fd)) < 0 && errno != EINVAL)
            rc = err_from_errno(errno);
    }
    keyfiles_sync_reset(s);
    return rc;
}
