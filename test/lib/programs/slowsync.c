/* LD_PRELOAD shim: a disk whose syncs take longer. While the file named by SLOWSYNC_FILE is there (always, without the
 * variable), each sync of a file waits SLOWSYNC_MS milliseconds (50) before it is done. */
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/syscall.h>
#include <time.h>
#include <unistd.h>

static void wait_a_while(void)
{
    const char *file = getenv("SLOWSYNC_FILE");
    const char *ms = getenv("SLOWSYNC_MS");
    long delay = ms != NULL ? strtol(ms, NULL, 10) : 50;
    if (file != NULL && access(file, F_OK) != 0) return;
    struct timespec t = {delay / 1000, delay % 1000 * 1000000};
    (void)nanosleep(&t, NULL);
}

int fsync(int fd)
{
    wait_a_while();
    return (int)syscall(SYS_fsync, fd);
}

int fdatasync(int fd)
{
    wait_a_while();
    return (int)syscall(SYS_fdatasync, fd);
}

int msync(void *at, size_t len, int flags)
{
    if ((flags & MS_SYNC) != 0) wait_a_while();
    return (int)syscall(SYS_msync, at, len, flags);
}
