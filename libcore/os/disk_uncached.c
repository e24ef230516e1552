/* A disk whose reads bypass the page cache (os/disk.h). */
#include <errno.h>
#include <fcntl.h>
#include <string.h>
#include <unistd.h>

#include "base/err.h"
#include "os/disk.h"

/* O_DIRECT needs whole blocks, in an aligned buffer. */
enum { BLOCK_BYTES = 4096, BUFFER_BYTES = 128 * 1024 };

static void set_direct(int fd, bool direct)
{
    const int flags = fcntl(fd, F_GETFL);
    if (flags >= 0) (void)fcntl(fd, F_SETFL, direct ? flags | O_DIRECT : flags & ~O_DIRECT);
}

static int open_uncached(void *arg, const char *path, unsigned flags, uint32_t mode,
                         struct disk_file **out)
{
    int rc = os_disk()->open(arg, path, flags, mode, out);
    if (rc == 0 && flags == DISK_READ) set_direct(os_disk_fd(*out), true);
    return rc;
}

/* A file system may take the flag and still refuse the read, for instance for larger blocks. */
static ssize_t read_blocks(int fd, uint8_t *to, size_t bytes, uint64_t offset)
{
    bool refused = false;
    for (;;) {
        const ssize_t n = pread(fd, to, bytes, (off_t)offset);
        if (n >= 0 || (errno != EINTR && (errno != EINVAL || refused))) return n;
        refused |= errno == EINVAL;
        if (refused) set_direct(fd, false);
    }
}

static int read_uncached(void *arg, struct disk_file *f, uint64_t offset, void *data, size_t len,
                         size_t *got)
{
    _Alignas(BLOCK_BYTES) uint8_t buffer[BUFFER_BYTES];
    size_t done = 0;
    while (done < len) {
        const size_t skipped = (size_t)((offset + done) % BLOCK_BYTES);
        size_t bytes = (skipped + len - done + BLOCK_BYTES - 1) / BLOCK_BYTES * BLOCK_BYTES;
        if (bytes > sizeof buffer) bytes = sizeof buffer;
        const ssize_t n = read_blocks(os_disk_fd(f), buffer, bytes, offset + done - skipped);
        if (n < 0) return err_from_errno(errno);
        if ((size_t)n <= skipped) break;
        const size_t useful = (size_t)n - skipped < len - done ? (size_t)n - skipped : len - done;
        memcpy((uint8_t *)data + done, buffer + skipped, useful);
        done += useful;
    }
    *got = done;
    return 0;
}

struct disk os_disk_uncached(void)
{
    struct disk d = *os_disk();
    d.open = open_uncached;
    d.read = read_uncached;
    d.prefetch = NULL;
    return d;
}
