/* LD_PRELOAD shim: a disk that is slow, hung or full while a file in the directory BADDISK exists.
 *
 *   slow-wal     each sync of a WAL segment takes 400 ms more
 *   hung-wal     syncs of WAL segments do not return
 *   hung-store   syncs of the store do not return
 *   hung-rename  rename() does not return
 *   full         statvfs() reports no free space; writes still succeed */
#include <fcntl.h>
#include <limits.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static bool is_set(const char *fault)
{
    char path[PATH_MAX];
    const char *dir = getenv("BADDISK");
    (void)snprintf(path, sizeof path, "%s/%s", dir != NULL ? dir : "", fault);
    return dir != NULL && access(path, F_OK) == 0;
}

static bool name_ends_with(int fd, const char *end)
{
    char link[64];
    char path[PATH_MAX];
    (void)snprintf(link, sizeof link, "/proc/self/fd/%d", fd);
    ssize_t len = readlink(link, path, sizeof path);
    return len >= (ssize_t)strlen(end) && memcmp(path + len - strlen(end), end, strlen(end)) == 0;
}

static void pause_ms(long ms)
{
    const struct timespec t = {0, ms * 1000000};
    (void)nanosleep(&t, NULL);
}

int fdatasync(int fildes)
{
    bool wal = name_ends_with(fildes, ".wal");
    bool store = name_ends_with(fildes, "/db");
    if (wal && is_set("slow-wal")) pause_ms(400);
    while ((wal && is_set("hung-wal")) || (store && is_set("hung-store")))
        pause_ms(20);
    return (int)syscall(SYS_fdatasync, fildes);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int rename(const char *from, const char *to)
{
    while (is_set("hung-rename"))
        pause_ms(20);
    return renameat(AT_FDCWD, from, AT_FDCWD, to);
}

/* NOLINTNEXTLINE(readability-inconsistent-declaration-parameter-name) */
int statvfs(const char *path, struct statvfs *out)
{
    struct statfs fs;
    if (statfs(path, &fs) != 0) return -1;
    *out = (struct statvfs){.f_frsize = (unsigned long)fs.f_frsize,
                            .f_blocks = fs.f_blocks,
                            .f_bavail = is_set("full") ? 0 : fs.f_bavail};
    return 0;
}
