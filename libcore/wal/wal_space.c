/* The WAL's disk space: reserved before it is written, and returned when others need it. */
#include "base/assert.h"
#include "base/err.h"
#include "base/err_kind.h"
#include "wal/wal_int.h"

enum {
    RECORD_OVERHEAD_BYTES = 128, /* frame, record head, entry head and padding, rounded up */
    GROW_BYTES = 1024 * 1024     /* allocated beyond the need, when the disk has it */
};

void wal__remove(const struct wal_opts *o, const char *dir, const char *name)
{
    struct wal_path path;
    if (wal_fs_join(dir, name, &path, NULL) == 0) (void)o->disk->unlink(o->disk->arg, path.text);
}

void wal__remove_prepared(const struct wal_opts *o, const char *dir)
{
    wal__remove(o, dir, "0.tmp");
    wal__remove(o, dir, "1.tmp");
}

bool wal__lacks_space(const struct wal_opts *o, const char *dir, uint64_t bytes)
{
    struct disk_space space;
    return o->disk->space != NULL && o->disk->space(o->disk->arg, dir, &space) == 0 &&
           space.free_bytes < bytes;
}

/* --- at opening ------------------------------------------------------------------------------- */

/* Keeps the blocks, which a full disk would not return. */
static int zero_in_place(struct wal *w, struct disk_file *f, uint64_t size_bytes)
{
    const struct disk *d = w->o.disk;
    ASSERT(w->buffered == 0);
    int rc = d->allocate(d->arg, f, size_bytes);
    for (uint64_t at = w->offset; at < size_bytes && rc == 0; at += WAL__BUFFER_BYTES) {
        size_t got = 0;
        rc = d->read(d->arg, f, at, w->buffer, WAL__BUFFER_BYTES, &got);
        if (rc < 0 || wal__all_zero(w->buffer, got)) continue;
        memset(w->buffer, 0, got);
        rc = d->write(d->arg, f, at, bytes_of(w->buffer, got));
    }
    return rc;
}

static int zero_by_truncation(struct wal *w, struct disk_file *f, uint64_t size_bytes)
{
    const struct disk *d = w->o.disk;
    int rc = d->truncate(d->arg, f, w->offset);
    if (rc == 0) rc = d->allocate(d->arg, f, size_bytes);
    if (err_kind(rc) != E_NOSPACE) return rc;
    w->allocated = w->offset;
    return 0;
}

/* After the last record there may be remains of later ones, hidden by a zero length word. They were
 * never synced, and overwriting a part of them would make a WAL that reads as corrupt. */
int wal__zero_tail(struct wal *w, struct errmsg *em)
{
    const struct disk *d = w->o.disk;
    struct disk_file *f = wal__tail(w)->file;
    struct disk_stat st;
    int rc = d->file_stat(d->arg, f, &st);
    if (rc < 0) return wal__fail(w, rc, "stat", em);
    w->allocated = st.size_bytes;
    if (st.size_bytes <= w->offset) return 0;
    bool tight = wal__lacks_space(&w->o, w->dir.text, st.size_bytes);
    if (tight) rc = zero_in_place(w, f, st.size_bytes);
    if (!tight || err_kind(rc) == E_NOSPACE) rc = zero_by_truncation(w, f, st.size_bytes);
    if (rc == 0) rc = d->datasync(d->arg, f);
    return rc < 0 ? wal__fail(w, rc, "zero the rest of", em) : 0;
}

/* --- while writing ---------------------------------------------------------------------------- */

static uint64_t tail_room(const struct wal *w)
{
    return w->allocated > wal_offset(w) ? w->allocated - wal_offset(w) : 0;
}

static int allocate(struct wal *w, uint64_t end, struct errmsg *em)
{
    const struct disk *d = w->o.disk;
    ASSERT(end >= w->allocated);
    int rc = d->allocate(d->arg, wal__tail(w)->file, end);
    if (rc < 0) return wal_fs_fail(em, rc, "extend the WAL in", w->dir.text);
    w->allocated = end;
    return 0;
}

int wal_reserve(struct wal *w, uint64_t data_bytes, size_t record_count, struct errmsg *em)
{
    uint64_t bytes = data_bytes + record_count * RECORD_OVERHEAD_BYTES;
    if (bytes <= tail_room(w)) return 0;
    uint64_t end = wal_offset(w) + bytes;
    if (!wal__lacks_space(&w->o, w->dir.text, end - w->allocated + GROW_BYTES)) end += GROW_BYTES;
    return allocate(w, end, em);
}

uint64_t wal_extension_bytes(const struct wal *w)
{
    const uint64_t whole = wal__segment_bytes(&w->o);
    if (w->next_limit != 0 || w->allocated >= whole) return 0;
    return whole - w->allocated < WAL_STEP_BYTES ? whole - w->allocated : WAL_STEP_BYTES;
}

int wal_extend(struct wal *w, struct errmsg *em)
{
    return allocate(w, w->allocated + wal_extension_bytes(w), em);
}

uint64_t wal_room(const struct wal *w)
{
    return tail_room(w) + (w->next != NULL ? w->next_bytes : 0);
}

void wal_shrink(struct wal *w, uint64_t keep_bytes)
{
    const struct disk *d = w->o.disk;
    wal__drop_next(w);
    if (w->failed || tail_room(w) <= keep_bytes) return;
    /* The length may be either one after an error; the shorter is the safe one to assume. */
    w->allocated = wal_offset(w) + keep_bytes;
    w->zeroed = 0;
    (void)d->truncate(d->arg, wal__tail(w)->file, w->allocated);
}

int wal_set_segment_bytes(struct wal *w, uint64_t bytes, struct errmsg *em)
{
    w->o.segment_bytes = bytes;
    return w->failed || w->offset < wal__segment_bytes(&w->o) ? 0 : wal__cut(w, em);
}

void wal_limit_preallocation(struct wal *w, uint64_t bytes)
{
    ASSERT(bytes >= GROW_BYTES);
    w->next_limit = bytes;
}

raft_index wal_release_index(const struct wal *w)
{
    ASSERT(w->segs.count > 0);
    return w->segs.count == 1 ? 0 : w->segs.v[1].first;
}
