/* Both kinds of file locks; see filelock.h. */
#include "os/filelock.h"

#include <errno.h>
#include <fcntl.h>
#include <stdbool.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <time.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"

/* How often a lock that is held is looked at again. */
#define TRY_AGAIN_NS 20000000

static int open_file(const char *path, int flags, int *out)
{
    int fd = -1;
    do {
        fd = open(path, flags | O_CLOEXEC | O_NONBLOCK);
    } while (fd < 0 && errno == EINTR);
    if (fd < 0) return err_from_errno(errno);
    *out = fd;
    return 0;
}

static int flock_now(int fd, int how)
{
    while (flock(fd, how | LOCK_NB) != 0) {
        if (errno == EINTR) continue;
        return errno == EWOULDBLOCK ? E_LOCKED : err_from_errno(errno);
    }
    return 0;
}

/* Asks for the lock of another without taking one. EINVAL: the system has only flock(). */
static int range_held(int fd)
{
    struct flock whole = {.l_type = F_RDLCK, .l_whence = SEEK_SET};
    if (fcntl(fd, F_OFD_GETLK, &whole) != 0) return errno == EINVAL ? 0 : err_from_errno(errno);
    return whole.l_type == F_UNLCK ? 0 : E_LOCKED;
}

int filelock_test(const char *path)
{
    int fd = -1;
    int rc = open_file(path, O_RDONLY, &fd);
    if (rc == E_NOENT) return 0;
    if (rc < 0) return rc;
    rc = range_held(fd);
    if (rc == 0) rc = flock_now(fd, LOCK_SH);
    (void)close(fd);
    return rc;
}

/* A range can be locked for writing only through a writable descriptor, but a lock for reading
 * keeps a server out too. */
static int take(const char *path, int flags, struct filelock *out)
{
    int fd = -1;
    int rc = open_file(path, flags, &fd);
    if (rc < 0) return rc;
    struct flock whole = {.l_type = flags == O_RDWR ? F_WRLCK : F_RDLCK, .l_whence = SEEK_SET};
    while (rc == 0 && fcntl(fd, F_OFD_SETLK, &whole) != 0) {
        if (errno == EINTR) continue;
        if (errno == EINVAL) break; /* the system has only flock() */
        rc = errno == EAGAIN || errno == EACCES ? E_LOCKED : err_from_errno(errno);
    }
    if (rc == 0) rc = flock_now(fd, LOCK_EX);
    /* On NFS, flock() has the same rule. */
    if (rc < 0 && rc != E_LOCKED && flags == O_RDONLY) rc = flock_now(fd, LOCK_SH);
    if (rc < 0) {
        (void)close(fd);
        return rc;
    }
    struct stat st;
    *out = (struct filelock){.fd = fd, .had_links = fstat(fd, &st) == 0 && st.st_nlink > 0};
    return 0;
}

int filelock_take(const char *path, struct filelock *out)
{
    return take(path, O_RDWR, out);
}

int filelock_take_readable(const char *path, struct filelock *out)
{
    const int rc = filelock_take(path, out);
    return rc == E_ACCES || rc == E_READ_ONLY ? take(path, O_RDONLY, out) : rc;
}

int filelock_take_dir(const char *path, struct filelock *out)
{
    int rc = open_file(path, O_RDONLY | O_DIRECTORY, &out->fd);
    if (rc < 0 || flock_now(out->fd, LOCK_EX) != E_LOCKED) return rc;
    filelock_drop(out);
    return E_LOCKED;
}

void filelock_drop(struct filelock *l)
{
    if (l->fd >= 0) (void)close(l->fd);
    *l = FILELOCK_NONE;
}

void filelock_drop_bbolt(struct filelock *l)
{
    enum { PAGE_BYTES_MIN = 1024, PAGE_BYTES_MAX = 65536 };
    static const char zeros[32]; /* a page's header, and the magic and version of a meta page */
    struct stat st;
    bool deleted = l->had_links && fstat(l->fd, &st) == 0 && st.st_nlink == 0;
    for (off_t at = 0; deleted && at <= PAGE_BYTES_MAX; at = at == 0 ? PAGE_BYTES_MIN : 2 * at) {
        if (at >= st.st_size || pwrite(l->fd, zeros, sizeof zeros, at) < 0) break;
    }
    filelock_drop(l);
}

/* --- waiting ----------------------------------------------------------------------------------------- */

static int64_t now_ns(void)
{
    struct timespec t;
    int rc = clock_gettime(CLOCK_MONOTONIC, &t);
    ASSERT(rc == 0);
    return (int64_t)t.tv_sec * 1000000000 + t.tv_nsec;
}

/* Sleeps a moment; false when the time is up. */
static bool wait_a_moment(int64_t start_ns, int64_t wait_ns)
{
    int64_t left = wait_ns < 0 ? TRY_AGAIN_NS : wait_ns - (now_ns() - start_ns);
    if (left <= 0) return false;
    struct timespec t = {.tv_nsec = left < TRY_AGAIN_NS ? left : TRY_AGAIN_NS};
    (void)nanosleep(&t, NULL);
    return true;
}

int filelock_wait(const char *path, int64_t wait_ns)
{
    int64_t start_ns = now_ns();
    int rc = filelock_test(path);
    while (rc == E_LOCKED && wait_a_moment(start_ns, wait_ns))
        rc = filelock_test(path);
    return rc;
}
