/* Small batches bypass the page cache, into blocks that were filled with zeros a little earlier.
 *
 * The first write to a preallocated block changes the file system's metadata, which the sync must
 * then write too. The zeros pay that price once for many batches. A direct write covers whole
 * blocks: it repeats the records in the last block, and ends in zeros. The page cache sends the
 * device the same bytes, so a power loss leaves the same states: each sector is old or new, and
 * both have all that was synced.
 *
 * Records that no sync follows go to the page cache instead, and so does the next batch, which then
 * takes them to the device in the same request. Those writes cover whole pages, because the kernel
 * would first read a partial one from the device.
 *
 * While `direct` is set, `blocks` starts with the file's last partial page, and `buffer` points to
 * its end. A write of other bytes clears it, but leaves the zeros beyond it usable. */
#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "wal/wal_int.h"

enum {
    ZEROS_BYTES = 128 * 1024, /* in one write, which a request may have to wait for */
    AHEAD_BYTES_MIN = 32 * 1024,
    AHEAD_BATCHES = 3,
    /* For larger batches, the zeros cost more than the metadata. */
    SMALL_BATCH_BYTES_MAX = 8 * 1024,
    /* A slow disk counts requests, and the metadata takes several. So it gets zeros for larger
     * batches too, and for many of them in one write. */
    SLOW_BATCH_BYTES_MAX = 64 * 1024,
    SLOW_ZEROS_BATCHES = 48,
    SLOW_ZEROS_BYTES_MAX = 1024 * 1024,
    AVERAGED_BATCHES = 16
};

_Static_assert((int)DISK_PAGE_BYTES == WAL__PAGE_BYTES, "the buffer is aligned for any block");

static size_t unit_bytes(const struct wal *w)
{
    ASSERT(w->block_bytes > 0);
    return w->cached ? WAL__PAGE_BYTES : w->block_bytes;
}

static uint64_t block_end(const struct wal *w, uint64_t offset)
{
    return (offset + unit_bytes(w) - 1) / unit_bytes(w) * unit_bytes(w);
}

bool wal__is_direct(const struct wal *w)
{
    return w->direct && w->offset < w->zeroed && block_end(w, wal_offset(w)) <= w->allocated;
}

int wal__write_direct(struct wal *w)
{
    const struct disk *d = w->o.disk;
    const size_t kept = (size_t)(w->buffer - w->blocks);
    const size_t used = kept + w->buffered;
    const size_t from = kept - kept % unit_bytes(w);
    const size_t to = (size_t)block_end(w, used);
    ASSERT(kept == w->offset % WAL__PAGE_BYTES);
    ASSERT(w->blocks + to <= w->memory + WAL__MEMORY_BYTES);
    memset(w->blocks + used, 0, to - used);
    int rc = (w->cached ? d->write : d->write_direct)(
        d->arg, wal__tail(w)->file, w->offset - kept + from, bytes_of(w->blocks + from, to - from));
    if (rc < 0) return rc;
    const size_t partial = used % WAL__PAGE_BYTES;
    memmove(w->blocks, w->blocks + used - partial, partial);
    w->buffer = w->blocks + partial;
    return 0;
}

void wal__note_batch(struct wal *w)
{
    ASSERT(w->written_bytes >= w->synced_bytes);
    w->batch_bytes = w->written_bytes - w->synced_bytes;
    w->synced_bytes = w->written_bytes;
    w->recent_bytes -= w->recent_bytes / AVERAGED_BATCHES;
    w->recent_bytes += w->batch_bytes;
}

uint64_t wal_batch_bytes(const struct wal *w)
{
    return w->batch_bytes;
}

static uint64_t average_batch_bytes(const struct wal *w)
{
    return w->recent_bytes / AVERAGED_BATCHES;
}

static bool wants_direct(const struct wal *w, bool slow)
{
    if (w->failed || w->o.unsafe_no_sync || w->o.disk->direct_block == NULL) return false;
    const uint64_t batch_bytes = average_batch_bytes(w);
    return w->buffered == 0 && batch_bytes <= (slow ? SLOW_BATCH_BYTES_MAX : SMALL_BATCH_BYTES_MAX);
}

static bool has_enough_zeros(const struct wal *w)
{
    const uint64_t bytes = average_batch_bytes(w) * AHEAD_BATCHES;
    return w->zeroed >= w->offset + (bytes > AHEAD_BYTES_MIN ? bytes : AHEAD_BYTES_MIN);
}

static uint64_t zeros_bytes(const struct wal *w, bool slow)
{
    const uint64_t bytes = average_batch_bytes(w) * SLOW_ZEROS_BATCHES;
    if (!slow || bytes < ZEROS_BYTES) return ZEROS_BYTES;
    return bytes < SLOW_ZEROS_BYTES_MAX ? bytes : SLOW_ZEROS_BYTES_MAX;
}

static int write_zeros(struct wal *w, uint64_t from, size_t bytes)
{
    /* Never written, so it takes no memory. As a constant it would take space in each program. */
    static _Alignas(WAL__PAGE_BYTES) uint8_t zeros[SLOW_ZEROS_BYTES_MAX];
    const struct disk *d = w->o.disk;
    ASSERT(bytes <= sizeof zeros);
    return d->write_direct(d->arg, wal__tail(w)->file, from, bytes_of(zeros, bytes));
}

/* Reads the last partial page. Returns false if the segment gets no direct writes. */
static bool begin_direct(struct wal *w)
{
    const struct disk *d = w->o.disk;
    struct disk_file *f = wal__tail(w)->file;
    w->block_bytes = d->direct_block(d->arg, f);
    ASSERT(w->block_bytes <= WAL__PAGE_BYTES);
    if (w->block_bytes == 0) return false;
    const size_t partial = (size_t)(w->offset % WAL__PAGE_BYTES);
    size_t got = 0;
    w->buffer = w->blocks + partial;
    return d->read(d->arg, f, w->offset - partial, w->blocks, partial, &got) == 0 && got == partial;
}

int wal_zero_ahead(struct wal *w, bool slow, struct errmsg *em)
{
    if (!wants_direct(w, slow)) return 0;
    w->direct = w->direct || begin_direct(w);
    if (!w->direct || has_enough_zeros(w)) return 0;
    const uint64_t from = w->offset < w->zeroed ? w->zeroed : block_end(w, w->offset);
    uint64_t to = from + zeros_bytes(w, slow);
    if (to > w->allocated) to = w->allocated;
    to -= to % WAL__PAGE_BYTES;
    if (to <= from) return 0;
    ASSERT(from >= w->offset);
    const int rc = write_zeros(w, from, (size_t)(to - from));
    if (rc == 0) w->zeroed = to;
    /* However much of it was written, the range still reads as zeros. */
    return rc == 0 || err_kind(rc) == E_NOSPACE ? 0 : wal__fail(w, rc, "write", em);
}
