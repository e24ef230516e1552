/* Writing the unconfirmed end of a log again (wal_rewrite() in wal/wal_read.h).
 *
 * After a failed write-back, Linux keeps the pages in its cache as clean ones, and reports the
 * error once. The next process reads intact records, and its sync succeeds without writing them.
 * Records that it appends would follow a hole on the device.
 *
 * The records may also have been acknowledged, so they are never truncated away. The same bytes go
 * to the same place, which a power loss cannot harm. */
#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "wal/wal_int.h"

/* Writes `frames`, which end at `end`. Where a full disk cannot overwrite, the log must still open
 * for the deletions that free it. */
static int put_back(const struct disk *d, struct disk_file *f, struct buf *frames, uint64_t end)
{
    const int rc = frames->len > 0 ? d->write(d->arg, f, end - frames->len, buf_bytes(frames)) : 0;
    buf_reset(frames);
    return err_kind(rc) == E_NOSPACE ? 0 : rc;
}

/* The cache may drop a page at any time, so only what the reader has just verified is written. */
static int rewrite_records(struct wal_reader *r, const struct wal_rewrite *job, struct buf *frames)
{
    const struct disk *d = r->o.disk;
    struct wal_view v;
    int rc = 0;
    while ((rc = wal_reader_next(r, &v, NULL)) == 0) {
        if (v.end_offset <= job->confirmed) continue;
        rc = buf_put_bytes(frames, wal_reader_frame(r));
        if (rc == 0 && frames->len >= WAL__BUFFER_BYTES)
            rc = put_back(d, job->file, frames, v.end_offset);
        if (rc < 0) return rc;
    }
    if (rc != E_NOTFOUND && rc != E_EOF) return rc;
    if (wal_reader_offset(r) < job->end) return E_IO;
    return put_back(d, job->file, frames, wal_reader_offset(r));
}

int wal_rewrite(const struct wal_opts *o, const char *dir, const struct wal_rewrite *job,
                struct errmsg *em)
{
    ASSERT(job->file != NULL);
    struct wal_opts quiet = *o;
    struct wal_reader *r = NULL;
    struct buf frames;
    quiet.log = NULL; /* the caller's own reading has warned of stray files */
    int rc = wal_reader_open(&quiet, dir, UINT64_MAX, &r, em);
    if (rc < 0) return rc;
    if (job->start.seq == wal_reader_seq(r))
        wal_reader_seek(r, 0, job->start.offset, job->start.crc);
    buf_init(&frames, o->alloc, SIZE_MAX / 2); /* WAL__BUFFER_BYTES and one record */
    rc = rewrite_records(r, job, &frames);
    buf_deinit(&frames);
    wal_reader_close(r);
    return rc < 0 ? wal_fs_fail(em, rc, "rewrite the end of the WAL in", dir) : 0;
}
