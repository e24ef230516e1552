/* The server's own pwrite() and writev(), which pass through os/steps.h.
 *
 * LMDB has no hook between writing a commit's pages and syncing them, but it writes with these two
 * functions, and a program's definitions take precedence over the C library's. A build of LMDB that
 * used others would commit as safely, but all at once. */

/* With these in a packager's flags, the header would rename pwrite() to pwrite64(). */
#undef _FILE_OFFSET_BITS
#undef _TIME_BITS

#include <dlfcn.h>
#include <sys/auxv.h>
#include <sys/syscall.h>
#include <unistd.h>

#include "base/assert.h"
#include "os/steps.h"

/* The C library's, or those of a preloaded one. Set before main(); NULL in a static program. */
static ssize_t (*next_pwrite)(int, const void *, size_t, off_t);
static ssize_t (*next_writev)(int, const struct iovec *, int);

__attribute__((constructor)) static void find_next(void)
{
    if (getauxval(AT_BASE) == 0) return;
    *(void **)&next_pwrite = dlsym(RTLD_NEXT, "pwrite");
    *(void **)&next_writev = dlsym(RTLD_NEXT, "writev");
}

static ssize_t put_at(int fd, const struct iovec *v, int count, off_t offset)
{
    ASSERT(count == 1);
    if (next_pwrite != NULL) return next_pwrite(fd, v->iov_base, v->iov_len, offset);
    return syscall(SYS_pwrite64, fd, v->iov_base, v->iov_len, offset);
}

static ssize_t put_on(int fd, const struct iovec *v, int count, off_t offset)
{
    return next_writev != NULL ? next_writev(fd, v, count) : syscall(SYS_writev, fd, v, count);
}

_Static_assert(sizeof(long) == sizeof(off_t), "an offset is one argument of a system call");

#pragma GCC visibility push(default)

ssize_t pwrite(int fd, const void *buf, size_t n, off_t offset)
{
    const struct iovec v = {(void *)(uintptr_t)buf, n};
    return steps_write(put_at, fd, &v, 1, offset);
}

/* For a library that was compiled with _FILE_OFFSET_BITS=64. */
ssize_t pwrite64(int fd, const void *buf, size_t n, off64_t offset)
{
    return pwrite(fd, buf, n, offset);
}

ssize_t writev(int fd, const struct iovec *iovec, int count)
{
    return steps_write(put_on, fd, iovec, count, -1);
}

#pragma GCC visibility pop
