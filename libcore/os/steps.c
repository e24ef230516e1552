/* Writing back in steps (os/steps.h).
 *
 * Each step ends with sync_file_range(). Linux reports a failed write-back only once, so a failed
 * step fails the write.
 *
 * Only small syncs show whether a disk is fast. So a commit of large values alone is not paced on a
 * throttled volume with quick syncs, and can delay another write. */
#include "os/steps.h"

#include <errno.h>
#include <fcntl.h>

#include "env/disk.h"
#include "os/optional.h"

static _Thread_local struct {
    const struct pace_steps *steps;
    int fd;         /* of the last write */
    unsigned units; /* written to it since the last step */
    uint64_t written_bytes;
} own;

void steps_follow(const struct pace_steps *steps)
{
    own.steps = steps;
    own.units = 0;
}

uint64_t steps_written_bytes(void)
{
    return own.written_bytes;
}

/* Returns false if the device has failed. Linux reports that once to a descriptor, so the caller's
 * sync would succeed. A call without flags does nothing, and shows whether all are refused. */
static bool write_back(int fd)
{
    const unsigned flags = SYNC_FILE_RANGE_WAIT_BEFORE | SYNC_FILE_RANGE_WRITE |
                           SYNC_FILE_RANGE_WAIT_AFTER;
    own.units = 0;
    if (!optional_is_safe(OPTIONAL_SYNC_FILE_RANGE)) return true;
    own.steps->begin(own.steps->arg);
    if (sync_file_range(fd, 0, 0, flags) != 0) return sync_file_range(fd, 0, 0, 0) != 0;
    own.steps->end(own.steps->arg, PACE_WRITES);
    return true;
}

/* What is left of a write. */
struct rest {
    const struct iovec *v;
    int count;
    size_t skipped; /* of the first buffer */
};

/* Writes the next buffers that fit into `*bytes`, or else a part of the first one. Sets `*bytes`
 * to their size, and advances `r` past them. */
static ssize_t put_next(steps_write_fn put, int fd, off_t offset, struct rest *r, size_t *bytes)
{
    const size_t bytes_max = *bytes;
    const struct iovec *first = r->v;
    if (r->skipped > 0 || first->iov_len > bytes_max) {
        const size_t left = first->iov_len - r->skipped;
        *bytes = left < bytes_max ? left : bytes_max;
        const struct iovec part = {(char *)first->iov_base + r->skipped, *bytes};
        *r = *bytes < left ? (struct rest){first, r->count, r->skipped + *bytes}
                           : (struct rest){first + 1, r->count - 1, 0};
        return put(fd, &part, 1, offset);
    }
    for (*bytes = 0; r->count > 0 && *bytes + r->v->iov_len <= bytes_max; r->count--)
        *bytes += r->v++->iov_len;
    return put(fd, first, (int)(r->v - first), offset);
}

static ssize_t write_in_steps(steps_write_fn put, int fd, off_t offset, struct rest r)
{
    ssize_t done = 0;
    if (fd != own.fd) own.units = 0;
    own.fd = fd;
    while (r.count > 0) {
        const unsigned units = own.steps->units(own.steps->arg, PACE_WRITES);
        size_t bytes = units == 0
                           ? SIZE_MAX
                           : (size_t)(units > own.units ? units - own.units : 1) * PACE_UNIT_BYTES;
        const ssize_t n = put_next(put, fd, offset < 0 ? offset : offset + done, &r, &bytes);
        if (n < 0) return done > 0 ? done : n;
        done += n;
        own.written_bytes += (uint64_t)n;
        if ((size_t)n < bytes) break;
        if (units == 0) continue;
        own.units += (unsigned)((bytes + PACE_UNIT_BYTES - 1) / PACE_UNIT_BYTES);
        if (own.units >= units && !write_back(fd)) {
            errno = EIO;
            return -1;
        }
    }
    return done;
}

/* Less than a page, such as LMDB's meta record, is passed on as it is. */
ssize_t steps_write(steps_write_fn put, int fd, const struct iovec *v, int count, off_t offset)
{
    if (own.steps == NULL || count <= 0 || v[0].iov_len < DISK_PAGE_BYTES)
        return put(fd, v, count, offset);
    return write_in_steps(put, fd, offset, (struct rest){v, count, 0});
}
