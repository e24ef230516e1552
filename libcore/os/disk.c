/* env/disk.h over Linux system calls.
 *
 * Reads and writes are positional, so threads may share a handle, but for a stream or one with
 * direct writes. A failed fdatasync is not tried again, not even after EINTR: what the kernel
 * then says about the earlier pages is not known. */
#include "os/disk.h"

#include <dirent.h>
#include <errno.h>
#include <fcntl.h>
#include <fts.h>
#include <limits.h>
#include <linux/magic.h>
#include <signal.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/stat.h>
#include <sys/statfs.h>
#include <sys/sysmacros.h>
#include <unistd.h>

#include "base/assert.h"
#include "base/err.h"
#include "base/pace.h"
#include "os/clock.h"
#include "os/disk_reserve.h"
#include "os/file_util.h"
#include "os/flusher.h"
#include "os/heap.h"
#include "os/optional.h"
#include "os/thread.h"

/* A stream is handed to the device in steps, of which a few may be on their way: what a sync of another file may wait behind. */
enum { STREAM_STEP_BYTES = 1024 * 1024, STREAM_AHEAD_BYTES = 4 * STREAM_STEP_BYTES };
enum { STREAM_HELD_BYTES_MAX = 2 * FLUSHER_STEP_BYTES };

/* A paced stream has one step on its way, and pauses after each. */
enum { PACED_PAUSE_NS_MIN = 64 };

enum { ZEROS_BYTES = 64 * 1024, STAT_BLOCK_BYTES = 512 };

struct disk_file {
    int fd;
    bool stream, paced;
    bool direct;    /* the descriptor has O_DIRECT */
    bool no_direct; /* it is not to get it again */
    uint64_t pause_ns;
    uint64_t sent_bytes; /* of a stream: handed to the device */
    uint64_t end_bytes;  /* unless it is paced: written */
    struct flusher flusher;
};

static int open_flags(unsigned flags)
{
    int oflags = O_CLOEXEC | O_NONBLOCK | ((flags & DISK_WRITE) != 0 ? O_RDWR : O_RDONLY);
    if ((flags & DISK_CREATE) != 0) oflags |= O_CREAT;
    if ((flags & DISK_EXCLUSIVE) != 0) oflags |= O_EXCL;
    if ((flags & DISK_TRUNCATE) != 0) oflags |= O_TRUNC;
    return oflags;
}

static int open_retry(const char *path, int oflags, uint32_t mode)
{
    int fd = -1;
    do {
        fd = open(path, oflags, (mode_t)mode);
    } while (fd < 0 && errno == EINTR);
    return fd;
}

/* A pipe in a file's place would block, a folder is none. */
static int check_regular(int fd)
{
    struct stat st;
    if (fstat(fd, &st) < 0) return err_from_errno(errno);
    return S_ISFIFO(st.st_mode) || S_ISDIR(st.st_mode) ? E_NOT_REGULAR : 0;
}

/* A new access time is a write, which the scrubber and the purge would cause on an idle member.
 * Only the owner may prevent it. */
static void keep_access_time(int fd)
{
    (void)fcntl(fd, F_SETFL, O_NOATIME);
}

static int disk_open(void *arg, const char *path, unsigned flags, uint32_t mode,
                     struct disk_file **out)
{
    (void)arg;
    struct disk_file *f = alloc_new(&os_heap, sizeof *f);
    if (f == NULL) return E_NOMEM;
    *f = (struct disk_file){.fd = open_retry(path, open_flags(flags), mode),
                            .stream = (flags & DISK_STREAM) != 0,
                            .paced = (flags & DISK_PACED) != 0};
    int rc = f->fd < 0 ? err_from_errno(errno) : check_regular(f->fd);
    bool exact = (flags & DISK_EXACT_MODE) != 0;
    if (rc == 0 && exact && fchmod(f->fd, (mode_t)mode) < 0) rc = err_from_errno(errno);
    if (rc < 0) {
        if (f->fd >= 0) (void)close(f->fd);
        alloc_free(&os_heap, f, sizeof *f);
        return rc;
    }
    if (flags == DISK_READ) keep_access_time(f->fd);
    *out = f;
    return 0;
}

static void disk_close(void *arg, struct disk_file *f)
{
    (void)arg;
    if (f == NULL) return;
    (void)flusher_wait(&f->flusher);
    (void)close(
        f->fd); /* Linux frees the descriptor whatever it returns; data safety is datasync's */
    alloc_free(&os_heap, f, sizeof *f);
}

/* The flag stays from one direct write to the next. Its removal cannot fail. */
static void set_direct(struct disk_file *f, bool direct)
{
    if (f->direct == direct) return;
    f->direct = fcntl(f->fd, F_SETFL, direct ? O_DIRECT : 0) == 0 && direct;
    f->no_direct |= f->direct != direct;
}

static int disk_read(void *arg, struct disk_file *f, uint64_t offset, void *data, size_t len,
                     size_t *got)
{
    (void)arg;
    set_direct(f, false);
    return file_read_at(f->fd, offset, data, len, got);
}

/* Waits until the device has written the first `end` bytes. Fails as sync_file_range() does. */
static int stream_wait(struct disk_file *f, uint64_t end)
{
    uint64_t start_ns = os_clock.mono_ns(os_clock.arg);
    int rc = sync_file_range(f->fd, 0, (off_t)end, SYNC_FILE_RANGE_WAIT_BEFORE);
    if (rc != 0 || !f->paced) return rc;
    f->pause_ns = pace_device_pause_ns(f->pause_ns, os_clock.mono_ns(os_clock.arg) - start_ns);
    if (f->pause_ns >= PACED_PAUSE_NS_MIN) thread_pause(f->pause_ns);
    return 0;
}

/* Hands what was written to the device, and waits for earlier steps. A failed write is told once only, here or by the sync. */
static int stream_on(struct disk_file *f, uint64_t end)
{
    end -= end % STREAM_STEP_BYTES;
    if (end <= f->sent_bytes) return 0;
    const uint64_t from = f->sent_bytes;
    f->sent_bytes = end;
    if (!optional_is_safe(OPTIONAL_SYNC_FILE_RANGE)) return 0;
    int rc = sync_file_range(f->fd, (off_t)from, (off_t)(end - from), SYNC_FILE_RANGE_WRITE);
    uint64_t ahead = f->paced ? STREAM_STEP_BYTES : STREAM_AHEAD_BYTES;
    if (rc == 0 && end > ahead) rc = stream_wait(f, end - ahead);
    if (rc == 0) return 0;
    bool unable = errno == ENOSYS || errno == EINVAL || errno == ESPIPE || errno == EPERM;
    return unable ? 0 : err_from_errno(errno);
}

static int stream_catch_up(struct disk_file *f)
{
    int rc = 0;
    while (rc == 0 && f->sent_bytes + STREAM_STEP_BYTES <= f->end_bytes)
        rc = stream_on(f, f->sent_bytes + STREAM_STEP_BYTES);
    return rc;
}

/* A device may take no write during a flush, so the page cache holds them meanwhile. */
static int stream_grown(struct disk_file *f, uint64_t end)
{
    if (f->paced) return stream_on(f, end);
    if (end > f->end_bytes) f->end_bytes = end;
    if (flusher_is_busy(&f->flusher) && end < f->sent_bytes + STREAM_HELD_BYTES_MAX) return 0;
    int rc = stream_catch_up(f);
    return rc < 0 ? rc : flusher_note(&f->flusher, f->fd, end);
}

static int disk_write(void *arg, struct disk_file *f, uint64_t offset, struct bytes data)
{
    (void)arg;
    set_direct(f, false);
    const int rc = file_write_at(f->fd, offset, data);
    return rc == 0 && f->stream ? stream_grown(f, offset + data.len) : rc;
}

/* Returns the least that the device writes without reading first, up to a page. A partition has the
 * queue of its parent. */
static size_t device_block(dev_t device)
{
    char path[96];
    char text[16] = "";
    int fd = -1;
    for (int up = 0; up < 2 && fd < 0; up++) {
        (void)snprintf(path, sizeof path, "/sys/dev/block/%u:%u/%squeue/minimum_io_size",
                       major(device), minor(device), up ? "../" : "");
        fd = open_retry(path, O_RDONLY | O_CLOEXEC, 0);
    }
    if (fd < 0) return DISK_PAGE_BYTES;
    const bool sectors = read(fd, text, sizeof text - 1) > 0 && strcmp(text, "512\n") == 0;
    (void)close(fd);
    return sectors ? 512 : DISK_PAGE_BYTES;
}

/* Only ext4 and XFS are known to overwrite in place, and to keep cached readers up to date. */
static size_t disk_direct_block(void *arg, struct disk_file *f)
{
    struct statfs fs;
    struct stat st;
    if (f->no_direct || fstatfs(f->fd, &fs) != 0 || fstat(f->fd, &st) != 0) return 0;
    f->no_direct = fs.f_type != EXT4_SUPER_MAGIC && fs.f_type != XFS_SUPER_MAGIC;
    return f->no_direct ? 0 : device_block(st.st_dev);
}

/* What the file system refuses, or a short write leaves, goes through the page cache. */
static int disk_write_direct(void *arg, struct disk_file *f, uint64_t offset, struct bytes data)
{
    set_direct(f, !f->no_direct);
    const ssize_t n = pwrite(f->fd, data.data, data.len, (off_t)offset);
    if (n == (ssize_t)data.len) return 0;
    if (n < 0 && errno != EINVAL && errno != EINTR) return err_from_errno(errno);
    f->no_direct |= n < 0 && errno == EINVAL;
    const size_t done = n < 0 ? 0 : (size_t)n;
    return disk_write(arg, f, offset + done, bytes_of(data.data + done, data.len - done));
}

static int disk_datasync(void *arg, struct disk_file *f)
{
    (void)arg;
    int rc = f->stream ? flusher_wait(&f->flusher) : 0;
    if (rc == 0) rc = stream_catch_up(f);
    if (rc < 0) return rc;
    return fdatasync(f->fd) == 0 ? 0 : err_from_errno(errno);
}

static int disk_truncate(void *arg, struct disk_file *f, uint64_t size_bytes)
{
    (void)arg;
    while (ftruncate(f->fd, (off_t)size_bytes) != 0) {
        if (errno != EINTR) return err_from_errno(errno);
    }
    if (f->stream && size_bytes == 0) f->sent_bytes = f->end_bytes = 0; /* it begins again */
    return 0;
}

static struct disk_stat stat_of(const struct stat *st)
{
    return (struct disk_stat){.size_bytes = (uint64_t)st->st_size,
                              .mode = st->st_mode & 07777U,
                              .is_dir = S_ISDIR(st->st_mode),
                              .is_special = !S_ISDIR(st->st_mode) && !S_ISREG(st->st_mode)};
}

static int disk_file_stat(void *arg, struct disk_file *f, struct disk_stat *out)
{
    (void)arg;
    struct stat st;
    if (fstat(f->fd, &st) != 0) return err_from_errno(errno);
    *out = stat_of(&st);
    return 0;
}

/* Only root may give a file away; its owner may give it to another of its own groups. */
static int disk_own_like(void *arg, struct disk_file *f, const char *path)
{
    (void)arg;
    struct stat like, own;
    if (stat(path, &like) < 0 || fstat(f->fd, &own) < 0) return err_from_errno(errno);
    if (like.st_uid == own.st_uid && like.st_gid == own.st_gid) return 0;
    if (!optional_is_safe(OPTIONAL_CHOWN)) return 0;
    if (fchown(f->fd, like.st_uid, like.st_gid) == 0) return 0;
    if (errno == EPERM && fchown(f->fd, (uid_t)-1, like.st_gid) == 0) return 0;
    return errno == EPERM || errno == EINVAL ? 0 : err_from_errno(errno);
}

static int write_zeros(struct disk_file *f, uint64_t from, uint64_t to)
{
    static const uint8_t zeros[ZEROS_BYTES];
    struct disk_file plain = {.fd = f->fd};
    int rc = 0;
    set_direct(f, false);
    for (; from < to && rc == 0; from += sizeof zeros) {
        size_t n = to - from < sizeof zeros ? (size_t)(to - from) : sizeof zeros;
        rc = disk_write(NULL, &plain, from, bytes_of(zeros, n));
    }
    return rc;
}

/* Without fallocate, only writing takes blocks: zeros go into every hole and after the end. */
static int fill_holes(struct disk_file *f, uint64_t from, uint64_t to)
{
    int rc = 0;
    while (from < to && rc == 0) {
        off_t hole = lseek(f->fd, (off_t)from, SEEK_HOLE);
        if (hole < 0 && errno != ENXIO) return err_from_errno(errno);
        if (hole >= 0) from = (uint64_t)hole;
        off_t data = lseek(f->fd, (off_t)from, SEEK_DATA);
        if (data < 0 && errno != ENXIO) return err_from_errno(errno);
        uint64_t end = data < 0 || (uint64_t)data > to ? to : (uint64_t)data;
        if (from < to && end <= from) return E_IO; /* the file changed meanwhile */
        rc = write_zeros(f, from, end);
        from = end;
    }
    return rc;
}

static bool is_unsupported(int error)
{
    return error == EOPNOTSUPP || error == ENOSYS;
}

bool os_disk_allocates_slowly(const struct disk_file *f)
{
    return fallocate(f->fd, 0, 0, 1) != 0 && is_unsupported(errno);
}

static int reserve_range(struct disk_file *f, uint64_t from, uint64_t to)
{
    while (fallocate(f->fd, 0, (off_t)from, (off_t)(to - from)) != 0) {
        if (is_unsupported(errno)) return fill_holes(f, from, to);
        if (errno != EINTR) return err_from_errno(errno);
    }
    return 0;
}

/* A range that has its blocks is left out, because XFS wants free space for all that is asked. */
static int disk_allocate(void *arg, struct disk_file *f, uint64_t size_bytes)
{
    struct stat st;
    if (fstat(f->fd, &st) != 0) return err_from_errno(errno);
    uint64_t old_bytes = (uint64_t)st.st_size;
    uint64_t from = (uint64_t)st.st_blocks * STAT_BLOCK_BYTES >= old_bytes ? old_bytes : 0;
    int rc = from < size_bytes ? reserve_range(f, from, size_bytes) : 0;
    /* A call that fails keeps what it got, which is all the space that the disk had left. */
    if (rc < 0 && size_bytes > old_bytes) (void)disk_truncate(arg, f, old_bytes);
    return rc;
}

/* bbolt's programs see only this kind of lock. A program that tests it holds it for a moment, and
 * a file system may lack it. */
static int add_flock(int fd)
{
    enum { TRIES_MAX = 50, PAUSE_NS = 20 * 1000 * 1000 };
    for (int tries = 0; flock(fd, LOCK_EX | LOCK_NB) != 0 && errno == EWOULDBLOCK; tries++) {
        if (tries == TRIES_MAX) return E_LOCKED;
        thread_pause(PAUSE_NS);
    }
    return 0;
}

/* For a system without open-file-description locks, such as an older gVisor. */
static int flock_alone(int fd, bool wait)
{
    if (!wait && add_flock(fd) == E_LOCKED) return E_LOCKED;
    return TEMP_FAILURE_RETRY(flock(fd, LOCK_EX)) == 0 ? 0 : err_from_errno(errno);
}

static int disk_lock(void *arg, struct disk_file *f, bool wait)
{
    (void)arg;
    struct flock whole = {.l_type = F_WRLCK, .l_whence = SEEK_SET};
    while (fcntl(f->fd, wait ? F_OFD_SETLKW : F_OFD_SETLK, &whole) != 0) {
        if (errno == EINTR) continue;
        if (errno == EAGAIN || errno == EACCES) return E_LOCKED;
        return errno == EINVAL ? flock_alone(f->fd, wait) : err_from_errno(errno);
    }
    return add_flock(f->fd);
}

static int disk_stat_path(void *arg, const char *path, struct disk_stat *out)
{
    (void)arg;
    struct stat st;
    if (stat(path, &st) != 0) return err_from_errno(errno);
    *out = stat_of(&st);
    return 0;
}

static int result(int rc)
{
    return rc == 0 ? 0 : err_from_errno(errno);
}

static int disk_mkdir(void *arg, const char *path, uint32_t mode)
{
    (void)arg;
    return result(mkdir(path, (mode_t)mode));
}

static int disk_rename(void *arg, const char *from, const char *to)
{
    (void)arg;
    return result(rename(from, to));
}

static int disk_unlink(void *arg, const char *path)
{
    (void)arg;
    return result(unlink(path));
}

static int disk_rmdir(void *arg, const char *path)
{
    (void)arg;
    return result(rmdir(path));
}

static int disk_list(void *arg, const char *path, disk_list_fn fn, void *fn_arg)
{
    (void)arg;
    DIR *dir = opendir(path);
    if (dir == NULL) return err_from_errno(errno);
    keep_access_time(dirfd(dir));
    int rc = 0;
    while (rc == 0) {
        errno = 0;
        const struct dirent *e = readdir(dir);
        if (e == NULL) {
            if (errno != 0) rc = err_from_errno(errno);
            break;
        }
        if (strcmp(e->d_name, ".") == 0 || strcmp(e->d_name, "..") == 0) continue;
        rc = fn(fn_arg, e->d_name);
    }
    (void)closedir(dir);
    return rc;
}

static int disk_sync_dir(void *arg, const char *path)
{
    (void)arg;
    int fd = open_retry(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC, 0);
    if (fd < 0) return err_from_errno(errno);
    int rc = fsync(fd) == 0 ? 0 : E_IO;
    if (rc < 0 && errno == EINVAL) rc = E_INVAL; /* a read-only image has no syncs */
    (void)close(fd);
    return rc;
}

static int disk_space(void *arg, const char *path, struct disk_space *out)
{
    const uint64_t wanted_bytes = UINT64_C(128) << 20; /* a WAL segment, and a member's reserves */
    return disk_reserve_space(path, wanted_bytes, out);
}

/* A directory is given away after its content, so its new owner cannot redirect the walk. */
static int disk_own_tree_like(void *arg, const char *path, const char *like)
{
    struct stat owner;
    char *const roots[] = {(char *)(uintptr_t)path, NULL};
    if (geteuid() != 0 || !optional_is_safe(OPTIONAL_CHOWN)) return 0;
    if (stat(like, &owner) != 0) return err_from_errno(errno);
    FTS *walk = fts_open(roots, FTS_PHYSICAL | FTS_NOCHDIR, NULL);
    if (walk == NULL) return err_from_errno(errno);
    int rc = 0;
    for (const FTSENT *e = fts_read(walk); e != NULL && rc == 0; e = fts_read(walk)) {
        if (e->fts_info == FTS_D || lchown(e->fts_path, owner.st_uid, owner.st_gid) == 0) continue;
        if (errno != EPERM && errno != EINVAL) rc = err_from_errno(errno);
    }
    (void)fts_close(walk);
    return rc;
}

static void disk_prefetch(void *arg, struct disk_file *f, uint64_t offset, size_t len)
{
    if (!optional_is_safe(OPTIONAL_FADVISE)) return;
    (void)posix_fadvise(os_disk_fd(f), (off_t)offset, (off_t)len, POSIX_FADV_WILLNEED);
}

static const struct disk real = {
    .open = disk_open,
    .close = disk_close,
    .read = disk_read,
    .write = disk_write,
    .datasync = disk_datasync,
    .truncate = disk_truncate,
    .allocate = disk_allocate,
    .file_stat = disk_file_stat,
    .own_like = disk_own_like,
    .lock = disk_lock,
    .stat = disk_stat_path,
    .mkdir = disk_mkdir,
    .rename = disk_rename,
    .unlink = disk_unlink,
    .rmdir = disk_rmdir,
    .list = disk_list,
    .sync_dir = disk_sync_dir,
    .space = disk_space,
    .own_tree_like = disk_own_tree_like,
    .prefetch = disk_prefetch,
    .direct_block = disk_direct_block,
    .write_direct = disk_write_direct,
    .arg = NULL,
};

const struct disk *os_disk(void)
{
    return &real;
}

bool os_disk_dir_is_fixed(const char *path)
{
    char name[PATH_MAX];
    struct statx self;
    struct stat dir, parent;
    size_t len = strlen(path);
    while (len > 1 && path[len - 1] == '/')
        len--;
    if (len + sizeof "/.." > sizeof name) return false;
    (void)snprintf(name, sizeof name, "%.*s", (int)len, path);
    if (statx(AT_FDCWD, name, AT_SYMLINK_NOFOLLOW, STATX_TYPE, &self) != 0) return false;
    if (S_ISLNK(self.stx_mode) || (self.stx_attributes & STATX_ATTR_MOUNT_ROOT) != 0) return true;
    memcpy(name + len, "/..", sizeof "/..");
    if (stat(path, &dir) != 0 || stat(name, &parent) != 0) return false;
    return dir.st_dev != parent.st_dev || access(name, W_OK) != 0;
}

int os_disk_fd(const struct disk_file *f)
{
    ASSERT(f != NULL);
    return f->fd;
}

/* A write lease is granted to a file's only user. Should somebody open it through /proc in this very moment, we get a signal: one
 * that ends no process. */
static int check_only_user(int fd)
{
    if (fcntl(fd, F_SETSIG, SIGURG) < 0 || fcntl(fd, F_SETLEASE, F_WRLCK) < 0)
        return errno == EAGAIN ? E_BUSY : E_UNSUPPORTED;
    (void)fcntl(fd, F_SETLEASE, F_UNLCK);
    return 0;
}

int os_disk_shrink_orphan(struct disk_file *f, uint64_t bytes)
{
    struct stat st;
    if (fstat(f->fd, &st) < 0) return E_IO;
    int rc = st.st_nlink > 0 ? E_EXIST : check_only_user(f->fd);
    if (rc < 0) return rc;
    uint64_t left = (uint64_t)st.st_size > bytes ? (uint64_t)st.st_size - bytes : 0;
    return disk_truncate(NULL, f, left) < 0 ? E_IO : left > 0;
}
