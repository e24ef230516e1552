/* LD_PRELOAD shim: a disk that is slow, hung or full while a file in the directory BADDISK exists.
 *
 *   slow-wal     each sync of a WAL segment takes 400 ms more
 *   hung-wal     syncs of WAL segments do not return
 *   hung-store   syncs of the store do not return
 *   hung-copy    syncs of a defragmentation's copy do not return
 *   hung-read    reads of the store wait for the lock on this file
 *   hung-rename  rename() does not return
 *   bad-read     the scrubber's reads of the store fail
 *   bad-read-db, bad-read-wal  its next read of that file fails, which ends the fault
 *   full         statvfs() reports no free space; writes still succeed
 *   nearly-full  likewise 256 MiB */
#include <dlfcn.h>
#include <errno.h>
#include <fcntl.h>
#include <limits.h>
#include <lmdb.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/prctl.h>
#include <sys/statfs.h>
#include <sys/statvfs.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static int open_fault(const char *fault)
{
    char path[PATH_MAX];
    const char *dir = getenv("BADDISK");
    (void)snprintf(path, sizeof path, "%s/%s", dir != NULL ? dir : "", fault);
    return dir != NULL ? open(path, O_RDONLY | O_CLOEXEC) : -1;
}

static bool is_set(const char *fault)
{
    int fd = open_fault(fault);
    if (fd >= 0) (void)close(fd);
    return fd >= 0;
}

/* Like a page fault, and unlike polling, this wait takes no CPU time. The store's own thread goes
 * on, so that no commit hangs. */
int mdb_cursor_get(MDB_cursor *cursor, MDB_val *key, MDB_val *data, MDB_cursor_op op)
{
    char thread[16] = "";
    int (*real)(MDB_cursor *, MDB_val *, MDB_val *, MDB_cursor_op) = NULL;
    void *found = dlsym(RTLD_NEXT, "mdb_cursor_get");
    memcpy(&real, &found, sizeof real);
    int fd = open_fault("hung-read");
    if (fd >= 0) {
        (void)prctl(PR_GET_NAME, thread);
        if (strcmp(thread, "store") != 0) (void)flock(fd, LOCK_SH);
        (void)close(fd);
    }
    return real(cursor, key, data, op);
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
    bool copy = name_ends_with(fildes, "/db.tmp.defrag");
    if (wal && is_set("slow-wal")) pause_ms(400);
    while ((wal && is_set("hung-wal")) || (store && is_set("hung-store")) ||
           (copy && is_set("hung-copy")))
        pause_ms(20);
    return (int)syscall(SYS_fdatasync, fildes);
}

static bool take(const char *fault)
{
    char path[PATH_MAX];
    const char *dir = getenv("BADDISK");
    (void)snprintf(path, sizeof path, "%s/%s", dir != NULL ? dir : "", fault);
    return dir != NULL && unlink(path) == 0;
}

/* The scrubber is the one that reads from the store's thread with read-only descriptors. */
static bool read_fails(int fd)
{
    char thread[16] = "";
    (void)prctl(PR_GET_NAME, thread);
    if (strcmp(thread, "store") != 0 || (fcntl(fd, F_GETFL) & O_ACCMODE) != O_RDONLY) return false;
    if (name_ends_with(fd, "/db")) return is_set("bad-read") || take("bad-read-db");
    return name_ends_with(fd, ".wal") && take("bad-read-wal");
}

ssize_t pread(int fd, void *buf, size_t nbytes, off_t offset)
{
    if (!read_fails(fd)) return syscall(SYS_pread64, fd, buf, nbytes, offset);
    errno = EIO;
    return -1;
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
    if (is_set("nearly-full")) fs.f_bavail = (256U << 20) / (unsigned long)fs.f_frsize;
    *out = (struct statvfs){.f_frsize = (unsigned long)fs.f_frsize,
                            .f_blocks = fs.f_blocks,
                            .f_bavail = is_set("full") ? 0 : fs.f_bavail};
    return 0;
}
